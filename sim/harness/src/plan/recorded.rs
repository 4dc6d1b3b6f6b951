//! The `[recorded]` table at the end of a plan: what happened when the plan was kept.
//!
//! `replay` compares a new run with the table: class, checker and fingerprint always, step and trace only if the build
//! is the same. Its values never affect a run. But in a plan without the key `kernel`, the table shows that an earlier
//! release wrote the plan; see `kernel`.

use super::{
    error::PlanError,
    field::{Spot, quote},
    files::UsedFiles,
    needs::Needs,
};
use crate::{
    failure::About,
    verdict::{Class, Verdict},
};

/// The outcome of a run, as a plan keeps it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recorded {
    /// The class of its verdict.
    pub class: Class,
    /// The checker that reported the violation, empty if none did.
    pub check: String,
    /// The fingerprint, by which failures are grouped.
    pub fingerprint: String,
    /// The step of the trace at which the verdict was reached.
    pub step: u64,
    /// The rolling hash of the whole trace.
    pub trace: u64,
    /// The build that ran the plan.
    pub build: String,
}

impl Recorded {
    /// The record of a verdict of this build.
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

    /// Whether a verdict has this fingerprint. A later build may tell more failures apart, with further clauses at the
    /// end. It may also hide a secret behind `*`.
    pub(crate) fn is_failure_of(&self, verdict: &Verdict) -> bool {
        let recorded = &self.fingerprint;
        let now = &verdict.fingerprint;
        let shorter = now.match_indices(": ").map(|(end, _)| &now[..end]);
        shorter.chain([&now[..]]).any(|now| crate::event::path_matches(now, recorded))
    }

    /// The differences of a new verdict, each as `key: recorded, now`. Empty if nothing
    /// differs.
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
        if self.build == build || !self.is_failure_of(verdict) {
            compare("fingerprint", format!("`{}`", self.fingerprint), format!("`{}`", now.fingerprint));
        }
        if self.build == build {
            compare("step", self.step.to_string(), now.step.to_string());
            compare("trace", format!("{:016x}", self.trace), format!("{:016x}", now.trace));
        }
        differences
    }

    pub(super) fn read(spot: &Spot<'_, '_>) -> Result<Self, PlanError> {
        let fields = spot.fields("[recorded]")?;
        fields.only(&["class", "check", "fingerprint", "step", "trace", "build", "failure", "needs", "files"])?;
        About::read(&fields)?;
        Needs::read(&fields)?;
        UsedFiles::read(&fields)?;
        let class = fields.spot("class");
        let names: Vec<&str> = Class::ALL.iter().map(|class| class.as_str()).collect();
        let class = match class {
            Some(spot) => spot.word("class", &names)?,
            None => fields.required::<String>("class", Some("class = \"safety\"")).map(|_| "")?,
        };
        let class = Class::ALL.iter().copied().find(|candidate| candidate.as_str() == class);
        let trace = match fields.spot("trace") {
            Some(spot) => {
                let text = spot.text("sixteen hexadecimal digits")?;
                let hex = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
                let hash = if hex { u64::from_str_radix(text, 16).ok() } else { None };
                hash.ok_or_else(|| spot.wrong_value("it should be sixteen hexadecimal digits"))?
            }
            None => 0,
        };
        Ok(Self {
            class: class.expect("the word was just found in the same list"),
            check: fields.optional("check")?.unwrap_or_default(),
            fingerprint: fields.optional("fingerprint")?.unwrap_or_default(),
            step: fields.optional("step")?.unwrap_or_default(),
            trace,
            build: fields.optional("build")?.unwrap_or_default(),
        })
    }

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
