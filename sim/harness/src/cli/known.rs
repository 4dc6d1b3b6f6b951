//! The option `--known`, which lists known failures for a system without a system file.
//!
//! The entry for a bug is its shrunk plan, with a comment that explains the cause. So no bug is accepted without a
//! reproduction and an explanation.

use std::path::{Path, PathBuf};

use crate::{
    any::{AnySystem, Systems},
    cli::{
        campaign::known::KnownEntry,
        input::{self, Refused},
    },
    verdict::Class,
};

/// Begins the comment that explains a known failure.
const CAUSE: &str = "cause:";

/// The values of `--known`.
#[derive(clap::Args, Clone, Default)]
pub(super) struct Known {
    /// Reports, but tolerates, failures that match this saved plan or the plans in this directory; `liveness`, `crash`
    /// or `safety` tolerates a whole class; repeatable
    #[arg(long = "known", value_name = "PLAN|DIR|CLASS")]
    known: Vec<PathBuf>,
}

impl Known {
    /// Reads the plans, and returns the entries.
    pub(super) fn entries(&self, systems: Systems, system: &AnySystem) -> Result<Vec<KnownEntry>, Refused> {
        if system.needs_file && !self.known.is_empty() {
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
            // A directory is empty when all bugs are fixed.
            let files = if value.is_dir() { input::plans_in(value)? } else { vec![value.clone()] };
            for file in files {
                entries.push(entry(systems, system, &file)?);
            }
        }
        Ok(entries)
    }
}

fn entry(systems: Systems, system: &AnySystem, file: &Path) -> Result<KnownEntry, Refused> {
    let refused = |why: &str| Refused(format!("--known: {} {why}", file.display()));
    let plan = input::any_plan_file(systems, file)?;
    if !plan.system.is(system) {
        return Err(refused(&format!("tests the system `{}`, not `{}`", plan.system.name, system.name)));
    }
    let Some(recorded) = plan.recorded.as_ref().filter(|recorded| recorded.class.is_violation()) else {
        return Err(refused("records no failure; name the plan that `shrink` or `fuzz` saved"));
    };
    let text = std::fs::read_to_string(file).map_err(|error| refused(&format!("cannot be read: {error}")))?;
    if !text.trim_start_matches('\u{feff}').lines().any(explains) {
        return Err(refused("does not explain its failure; add a comment that begins with `# Cause:`"));
    }
    Ok(KnownEntry::exact(&recorded.fingerprint, plan.kinds_of_steps()))
}

/// Whether a line is a comment that states a cause.
fn explains(line: &str) -> bool {
    let comment = line.trim_start().strip_prefix('#').unwrap_or_default().trim().to_lowercase();
    comment.strip_prefix(CAUSE).is_some_and(|cause| !cause.is_empty())
}
