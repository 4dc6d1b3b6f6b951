//! Makes a test runner run only some of its cases, or run them in another order.

use std::collections::BTreeSet;

use super::{Runner, TestCommands, TestPart};
use crate::spec::test::{Test, shell_join};

/// The way in which Reenact selects and shuffles a runner's cases.
#[derive(Clone, Copy, PartialEq)]
pub enum Selector {
    Go,
    Libtest,
    Python,
}

impl Selector {
    /// The error for a test that asks for shuffling, but has no selector.
    pub const CANNOT_SHUFFLE: &str = "`shuffle` needs a direct call of `go test`, `cargo test`, unittest or pytest \
        (without `-n`), and no servers; leave it out, and use your runner's own option";

    /// Returns the selector for a test's runner, or `None` if it can only run as a whole.
    pub fn for_test(test: &Test) -> Option<Self> {
        let selector = Runner::detect(test).0.selector?;
        // The workers of pytest-xdist collect the cases themselves, without Reenact's plugin.
        let starts_workers = |word: &String| word != "-n0" && (word.starts_with("-n") || word.starts_with("--numproc"));
        let has_workers = selector == Self::Python && test.command_words.iter().any(starts_workers);
        (test.is_standalone && !has_workers).then_some(selector)
    }

    /// Limits `commands` to `cases`, unless that list is empty, and shuffles them, unless `shuffle_seed` is 0.
    pub fn apply(self, commands: &mut TestCommands, cases: &[String], shuffle_seed: u64) {
        if cases.is_empty() && shuffle_seed == 0 {
            return;
        }
        if self == Self::Python {
            let names = serde_json::Value::from(cases);
            commands.python_selection =
                format!("{}\narrange_cases({names}, {shuffle_seed})\n", include_str!("selection.py"));
            return;
        }

        // If no program has any of the cases, all programs run, because a run without programs would pass.
        let is_selected = |part: &TestPart| cases.contains(&part.name) || !self.local_names(part, cases).is_empty();
        if commands.parts.iter().any(is_selected) {
            commands.parts.retain(is_selected);
        }
        for part in commands.parts.iter_mut().filter(|part| part.has_cases) {
            let names = self.local_names(part, cases);
            let mut options = Vec::new();
            if shuffle_seed != 0 {
                let option = if self == Self::Go { "-test.shuffle" } else { "--shuffle-seed" };
                options.push(format!("{option}={shuffle_seed}"));
            }
            if !names.is_empty() && self == Self::Go {
                options.push(format!("-test.run=^({})$", names.join("|")));
            } else if !names.is_empty() {
                // libtest rejects a repeated option.
                if !part.line.split(' ').any(|word| word == "--exact") {
                    options.push("--exact".to_owned());
                }
                options.extend(names.into_iter().map(str::to_owned));
            }
            part.line = format!("{} {}", part.line, shell_join(&options));
        }
    }

    /// Makes a Python runner report it if its cases cannot be shuffled.
    pub fn verify_shuffle(self, commands: &mut TestCommands) {
        if self == Self::Python {
            commands.python_selection += concat!(include_str!("workers.py"), "\nreport_workers()\n");
        }
    }

    /// Returns the names by which a compiled program knows its share of `cases`. A Go subtest selects its whole
    /// top-level test, because subtests often build on each other.
    fn local_names<'a>(self, part: &TestPart, cases: &'a [String]) -> Vec<&'a str> {
        let prefix = format!("{}{}", part.name, if self == Self::Go { '.' } else { ' ' });
        let names = cases.iter().filter_map(|case| case.strip_prefix(&prefix)?.split(['/', ' ']).next());
        names.collect::<BTreeSet<_>>().into_iter().collect()
    }
}
