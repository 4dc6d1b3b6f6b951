//! The option `--known`, which lists the failures to tolerate for a system that has no system file.
//!
//! The user names a bug by its shrunk plan, which must have a comment that explains the cause. Tolerating a single bug
//! therefore requires a reproduction and an explanation.

use std::path::{Path, PathBuf};

use crate::{
    any::{AnySystem, Systems},
    cli::input,
    error::Refused,
    known::KnownEntry,
    verdict::Class,
};

/// The prefix, in lower case, of the `# Cause:` comment that a plan must contain before `--known` accepts it.
const CAUSE_PREFIX: &str = "cause:";

/// The values of `--known`.
#[derive(clap::Args, Clone, Default)]
pub(super) struct Known {
    /// Reports, but tolerates, failures that match this saved plan or the plans in this directory; `liveness`, `crash`
    /// or `safety` tolerates a whole class; repeatable
    #[arg(long = "known", value_name = "PLAN|DIR|CLASS")]
    known: Vec<PathBuf>,
}

impl Known {
    pub(super) fn is_given(&self) -> bool {
        !self.known.is_empty()
    }

    /// Converts the values of `--known` (verdict classes, plan files and plan directories) into matchers for known
    /// failures. Rejects the option for a system with a system file, which lists its known failures itself.
    pub(super) fn entries(&self, systems: Systems, system: &AnySystem) -> Result<Vec<KnownEntry>, Refused> {
        if system.needs_system_file && !self.known.is_empty() {
            return Err(Refused("--known: a system file lists its known failures in `known` of `[run]`".to_owned()));
        }
        let mut entries = Vec::new();
        for value in &self.known {
            if let Some(class) = Class::ALL.iter().find(|class| class.is_violation() && value == class.as_str()) {
                entries.push(KnownEntry::class(*class));
                continue;
            }
            if !value.exists() {
                let value = value.display();
                let forms = "a saved plan, a directory of plans, or `liveness`, `crash` or `safety`";
                return Err(Refused(format!("--known: there is no file `{value}`; name {forms}")));
            }
            // An empty directory is fine: it means that all bugs are fixed.
            let files = if value.is_dir() { input::plans_in(value)? } else { vec![value.clone()] };
            for file in files {
                entries.push(read_entry(systems, system, &file)?);
            }
        }
        Ok(entries)
    }
}

/// Reads a saved plan, and returns a matcher for failures with its fingerprint and its kinds of steps. The plan must
/// belong to `system`, record a violation, and contain a `# Cause:` comment.
fn read_entry(systems: Systems, system: &AnySystem, file: &Path) -> Result<KnownEntry, Refused> {
    let refused = |why: &str| Refused(format!("--known: {} {why}", file.display()));
    let plan = input::any_plan_file(systems, file)?;
    if !plan.system.is(system) {
        return Err(refused(&format!("tests the system `{}`, not `{}`", plan.system.name, system.name)));
    }
    let Some(recorded) = plan.recorded.as_ref().filter(|recorded| recorded.class.is_violation()) else {
        return Err(refused("records no failure; name the plan that `shrink` or `fuzz` saved"));
    };
    let text = text_files::read(file).map_err(|error| refused(&format!("cannot be read: {error}")))?;
    if !text.lines().any(is_cause_comment) {
        return Err(refused("does not explain its failure; add a comment that begins with `# Cause:`"));
    }
    Ok(KnownEntry::exact(&recorded.fingerprint, plan.step_kinds()))
}

/// Whether a line of a plan is a `# Cause: …` comment with some text after the colon, ignoring case.
fn is_cause_comment(line: &str) -> bool {
    let comment = line.trim_start().strip_prefix('#').unwrap_or_default().trim().to_lowercase();
    comment.strip_prefix(CAUSE_PREFIX).is_some_and(|cause| !cause.is_empty())
}
