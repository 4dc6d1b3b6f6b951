//! The types in the hooks that a system offers to the `defects` command.

use crate::verdict::Verdict;

/// The result of a command: its exit status, or the error that stopped it.
pub type Ended = anyhow::Result<u8>;

/// The options of `defects --mutations`, which plants small artificial bugs (mutations) in the system and checks
/// whether random plans catch them.
#[derive(Clone, Debug)]
pub struct Mutations {
    /// The number of mutations to try.
    pub count: u32,
    /// The seed that selects the mutations.
    pub seed: u64,
    /// The CPU seconds to spend searching for each mutation.
    pub seconds: u64,
    /// The number of processes that search in parallel.
    pub jobs: usize,
    /// Whether to print the results as JSON.
    pub json: bool,
    /// In a child process, selects the part of the mutations that it searches for. `None` in the main process.
    pub part: Option<usize>,
}

impl Mutations {
    /// Returns the command-line arguments that make another executable run the same search. They omit `part`.
    pub fn arguments(&self) -> Vec<String> {
        let options = [
            ("--mutations", u64::from(self.count)),
            ("--seed", self.seed),
            ("--seconds", self.seconds),
            ("--jobs", self.jobs as u64),
        ];
        let mut arguments = vec!["defects".to_owned()];
        for (name, value) in options {
            arguments.extend([name.to_owned(), value.to_string()]);
        }
        if self.json {
            arguments.push("--json".to_owned());
        }
        arguments
    }
}

/// The result of running a plan with one defect enabled.
#[derive(Clone, Debug)]
pub struct Tried {
    /// The verdict of the run.
    pub verdict: Verdict,
    /// The CPU time that the run would need on its own, even if it shared work with the runs of other defects.
    pub cpu_seconds: f64,
}
