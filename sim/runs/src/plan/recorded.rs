//! The `[recorded]` table at the end of a saved plan: the verdict of the run that saved it.
//!
//! `replay` compares a new run with this table. It always compares the class, checker and fingerprint. It compares the
//! step and trace hash only if the build is the same.
//!
//! The table's values never affect a run.

use super::{
    error::{PlanError, Problem},
    field::{Fields, Spot, quote},
    file_times::FileTimes,
    files::UsedFiles,
    measured::MeasuredTest,
    needs::Needs,
    written::WrittenBytes,
};
use crate::{
    failure::FailureDetails,
    verdict::{Class, Verdict},
};

/// The verdict of the run that saved a plan, as stored in its `[recorded]` table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recorded {
    /// The class of the verdict, such as `safety`.
    pub class: Class,
    /// The checker that reported the violation, or an empty string if none did.
    pub check: String,
    /// The fingerprint, by which failures are grouped.
    pub fingerprint: String,
    /// The step of the simulator's trace at which the verdict was reached. This is not a step of the plan.
    pub step: u64,
    /// The rolling hash of the whole trace.
    pub trace: u64,
    /// The Reenact build that ran the plan.
    pub build: String,
}

impl Recorded {
    /// Creates the `[recorded]` table for a verdict that the Reenact build `build` produced.
    pub fn of(verdict: &Verdict, build: &str) -> Self {
        Self {
            class: verdict.class,
            check: verdict.check.clone(),
            fingerprint: verdict.fingerprint.clone(),
            step: verdict.step,
            trace: verdict.trace,
            build: build.to_owned(),
        }
    }

    /// Returns whether `verdict` is the recorded failure, judging by its fingerprint.
    ///
    /// The match need not be exact. A later build may tell more failures apart by appending `: clause` to a
    /// fingerprint, and it may replace a secret with `*`.
    pub fn matches_fingerprint(&self, verdict: &Verdict) -> bool {
        let current = verdict.fingerprint.as_str();
        // The new fingerprint is the pattern, because it is the one that may contain `*`. Try it without its later
        // clauses, too.
        let prefixes = current.match_indices(": ").map(|(end, _)| &current[..end]);
        prefixes.chain([current]).any(|pattern| crate::event::path_matches(pattern, &self.fingerprint))
    }

    /// Compares the saved verdict with a new one from the Reenact build `build`. Returns a line of the form
    /// `key: recorded X, now Y` for each difference.
    pub fn differences(&self, verdict: &Verdict, build: &str) -> Vec<String> {
        let now = Self::of(verdict, build);
        let mut differences = Vec::new();
        let mut compare = |key: &str, recorded: String, now: String| {
            if recorded != now {
                differences.push(format!("{key}: recorded {recorded}, now {now}"));
            }
        };

        compare("class", self.class.to_string(), now.class.to_string());
        compare("check", format!("`{}`", self.check), format!("`{}`", now.check));
        // The same build must give the exact fingerprint, but another build only needs to give a matching one.
        if self.build == build || !self.matches_fingerprint(verdict) {
            compare("fingerprint", format!("`{}`", self.fingerprint), format!("`{}`", now.fingerprint));
        }
        if self.build == build {
            compare("step", self.step.to_string(), now.step.to_string());
            compare("trace", format!("{:016x}", self.trace), format!("{:016x}", now.trace));
        }
        differences
    }

    /// Parses a plan's `[recorded]` table. Only `class` is required.
    pub(super) fn read(spot: &Spot<'_, '_>) -> Result<Self, PlanError> {
        let fields = spot.fields("[recorded]")?;
        fields.only(&[
            "class",
            "check",
            "fingerprint",
            "step",
            "trace",
            "build",
            "failure",
            "needs",
            "test",
            "written",
            "times",
            "files",
        ])?;

        // `Recorded` has no fields for the subtables, so they are only validated here.
        FailureDetails::read(&fields)?;
        Needs::read(&fields)?;
        MeasuredTest::read(&fields)?;
        WrittenBytes::read(&fields)?;
        FileTimes::read(&fields)?;
        UsedFiles::read(&fields)?;

        let class = read_class(&fields)?;
        let trace = match fields.spot("trace") {
            Some(spot) => read_trace_hash(&spot)?,
            None => 0,
        };
        Ok(Self {
            class,
            check: fields.optional("check")?.unwrap_or_default(),
            fingerprint: fields.optional("fingerprint")?.unwrap_or_default(),
            step: fields.optional("step")?.unwrap_or_default(),
            trace,
            build: fields.optional("build")?.unwrap_or_default(),
        })
    }

    /// Appends the `[recorded]` table, without its subtables, to the text of a plan.
    pub(super) fn write(&self, out: &mut String) {
        out.push_str("\n[recorded] # what happened when this file was kept; it never affects a run\n");
        out.push_str("class = ");
        quote(self.class.as_str(), out);
        for (key, text) in [("check", &self.check), ("fingerprint", &self.fingerprint)] {
            out.push_str(&format!("\n{key} = "));
            quote(text, out);
        }
        out.push_str(&format!("\nstep = {}\ntrace = \"{:016x}\"\nbuild = ", self.step, self.trace));
        quote(&self.build, out);
        out.push('\n');
    }
}

/// Parses the required `class` key of a `[recorded]` table, which names the class of the verdict.
fn read_class(recorded: &Fields<'_, '_>) -> Result<Class, PlanError> {
    let Some(spot) = recorded.spot("class") else {
        let example = Some("class = \"safety\"");
        return Err(recorded.error(Problem::Missing { what: recorded.inside.clone(), key: "class", example }));
    };

    let names: Vec<&str> = Class::ALL.iter().map(|class| class.as_str()).collect();
    let name = spot.word("class", &names)?;
    let class = Class::ALL.iter().copied().find(|class| class.as_str() == name);
    Ok(class.expect("the word was just found in the same list"))
}

/// Parses the `trace` key of a `[recorded]` table: a 64-bit hash, written as exactly sixteen hex digits.
fn read_trace_hash(spot: &Spot<'_, '_>) -> Result<u64, PlanError> {
    let text = spot.text("sixteen hexadecimal digits")?;
    let is_hex = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let hash = if is_hex { u64::from_str_radix(text, 16).ok() } else { None };
    hash.ok_or_else(|| spot.wrong_value("it should be sixteen hexadecimal digits"))
}
