//! Prints a plan as TOML text, which parses back to an equal plan.
//!
//! The output is canonical: each step has its own line, keys have a fixed order, and default values are omitted. So a
//! diff of two printed plans shows only real differences.

use std::fmt;

use super::{
    FORMAT, Plan, SYSTEM_NAME_KEY,
    field::{quote, write_list},
};
use crate::system::{Setup, System};

impl<S: System> fmt::Display for Plan<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = format!("reenact = {FORMAT}\n");
        if let Some(name) = S::test_name().or((!S::NAME.is_empty()).then_some(S::NAME)) {
            write_key(&mut out, SYSTEM_NAME_KEY, |out| quote(name, out));
        }
        write_key(&mut out, "scenario", |out| quote(&self.scenario, out));
        if let Some(history) = &self.history {
            write_key(&mut out, "history", |out| quote(history, out));
        }
        write_key(&mut out, "seed", |out| quote(&self.seed.to_string(), out));
        for (key, names) in
            [("defects", &self.defects), ("test-defects", &self.test_defects), ("without-checks", &self.without_checks)]
        {
            if !names.is_empty() {
                write_key(&mut out, key, |out| write_list(names, out, |name, out| quote(name, out)));
            }
        }

        for key in S::Setup::KEYS {
            let mut value = String::new();
            self.setup.write(key, &mut value);
            if !value.is_empty() {
                write_key(&mut out, key, |out| out.push_str(&value));
            }
        }

        let knobs: Vec<String> = self.knobs.iter().map(|(name, value)| format!("\"{name}\" = {value}")).collect();
        if !knobs.is_empty() {
            write_key(&mut out, "knobs", |out| out.push_str(&format!("{{ {} }}", knobs.join(", "))));
        }
        if !self.trigger.is_empty() {
            write_key(&mut out, "trigger", |out| write_list(&self.trigger, out, |name, out| quote(name, out)));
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
    /// Prints the plan with `text` above it as a TOML comment. `text` may contain any characters.
    pub fn with_comment(&self, text: &str) -> String {
        format!("{}\n{self}", to_toml_comment(text))
    }
}

/// Turns arbitrary text into TOML comment lines, each starting with `#`.
pub fn to_toml_comment(text: &str) -> String {
    let mut out = String::new();
    // TOML forbids control characters in comments. Line breaks start a new comment line, and the others become spaces.
    for line in text.trim_end().split(['\n', '\r', '\u{2028}', '\u{2029}']) {
        let line: String = line.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
        out.push_str(format!("# {line}").trim_end());
        out.push('\n');
    }
    out
}

/// Appends the line `key = value`, using `write_value` to print the value.
fn write_key(out: &mut String, key: &str, write_value: impl FnOnce(&mut String)) {
    out.push_str(key);
    out.push_str(" = ");
    write_value(out);
    out.push('\n');
}
