//! Prints a plan as text that the parser reads back to an equal plan.
//!
//! Each step has its own line, keys have a fixed order, and defaults are left out. A difference
//! between two printed plans is thus a difference between the plans.

use std::fmt;

use super::{
    FORMAT, Plan, TESTS,
    field::{quote, write_list},
    kernel,
};
use crate::system::{Setup, System};

impl<S: System> fmt::Display for Plan<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = format!("reenact = {FORMAT}\n");
        if !S::NAME.is_empty() {
            line(&mut out, TESTS, |out| quote(S::NAME, out));
        }
        if let Some(version) = self.knobs.kernel() {
            line(&mut out, kernel::KEY, |out| out.push_str(&version.to_string()));
        }
        line(&mut out, "scenario", |out| quote(&self.scenario, out));
        if let Some(history) = &self.history {
            line(&mut out, "history", |out| quote(history, out));
        }
        line(&mut out, "seed", |out| quote(&self.seed.to_string(), out));
        for (key, names) in [("defects", &self.defects), ("test-defects", &self.test_defects)] {
            if !names.is_empty() {
                line(&mut out, key, |out| write_list(names, out, |name, out| quote(name, out)));
            }
        }
        for key in S::Setup::KEYS {
            let mut value = String::new();
            self.setup.write(key, &mut value);
            if !value.is_empty() {
                line(&mut out, key, |out| out.push_str(&value));
            }
        }
        let knobs: Vec<_> = self.knobs.iter().collect();
        if !knobs.is_empty() {
            line(&mut out, "knobs", |out| {
                let keys: Vec<String> = knobs.iter().map(|(name, value)| format!("\"{name}\" = {value}")).collect();
                out.push_str(&format!("{{ {} }}", keys.join(", ")));
            });
        }
        if !self.trigger.is_empty() {
            line(&mut out, "trigger", |out| write_list(&self.trigger, out, |name, out| quote(name, out)));
        }
        if !self.steps.is_empty() {
            out.push_str("steps = [\n");
            for step in &self.steps {
                out.push_str("  ");
                step.write(&mut out);
                out.push_str(",\n");
            }
            out.push_str("]\n");
        }
        if let Some(recorded) = &self.recorded {
            recorded.write(&mut out);
        }
        f.write_str(&out)
    }
}

impl<S: System> Plan<S> {
    /// The text of the plan below a comment. The comment may be any text.
    pub fn with_comment(&self, text: &str) -> String {
        format!("{}\n{self}", comment(text))
    }
}

/// Any text as a comment.
pub(crate) fn comment(text: &str) -> String {
    let mut out = String::new();
    // TOML allows no control characters in a comment, and some of them end a line.
    for line in text.trim_end().split(['\n', '\r', '\u{2028}', '\u{2029}']) {
        let line: String = line.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
        out.push_str(format!("# {line}").trim_end());
        out.push('\n');
    }
    out
}

fn line(out: &mut String, key: &str, write: impl FnOnce(&mut String)) {
    out.push_str(key);
    out.push_str(" = ");
    write(out);
    out.push('\n');
}
