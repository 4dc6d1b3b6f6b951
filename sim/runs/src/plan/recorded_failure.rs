//! Reads and writes a saved plan's `[recorded.failure]` table, which holds the details of its failure: the violated
//! rule, the subject (such as a key), the machine, the exit status and the step.
//!
//! The table is optional. Hand-written plans, plans for the store, and plans saved by releases up to 0.5.0 lack it.

use super::{
    Recorded, Vocabulary,
    error::PlanError,
    field::{Fields, Spot, quoted},
    parse::read_file,
};
use crate::failure::{FailureDetails, FailureSubject, SubjectKind};

/// The failure that a saved plan reproduces, as its `[recorded]` table describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedFailure {
    /// The verdict, from the `[recorded]` table itself.
    pub verdict: Recorded,
    /// The rule, subject, machine and step from the `[recorded.failure]` table, if the plan has one.
    pub about: Option<FailureDetails>,
}

impl From<Recorded> for RecordedFailure {
    fn from(verdict: Recorded) -> Self {
        Self { verdict, about: None }
    }
}

impl FailureDetails {
    /// Reads only the `[recorded.failure]` table from a plan's text. Returns `None` if there is no such table.
    pub fn from_plan_text(text: &str) -> Result<Option<Self>, PlanError> {
        read_file(text, "the plan", &Vocabulary::default(), |plan| match plan.spot("recorded") {
            Some(recorded) => Self::read(&recorded.fields("[recorded]")?),
            None => Ok(None),
        })
    }

    /// Reads the `failure` subtable of the given `[recorded]` table, if there is one.
    pub(super) fn read(recorded: &Fields<'_, '_>) -> Result<Option<Self>, PlanError> {
        let Some(spot) = recorded.spot("failure") else { return Ok(None) };
        let table = spot.fields("[recorded.failure]")?;
        table.only(&["rule", "subject", "machine", "machine-kind", "exit-status", "signal", "step"])?;

        let saturating_i32 = |number: u64| i32::try_from(number).unwrap_or(i32::MAX);
        Ok(Some(Self {
            rule: table.optional("rule")?,
            subject: table.spot("subject").map(|spot| read_subject(&spot)).transpose()?,
            machine: table.optional("machine")?,
            machine_kind: table.optional("machine-kind")?,
            exit_status: table.optional("exit-status")?.map(saturating_i32),
            signal: table.optional("signal")?.map(saturating_i32),
            step: table.optional::<u64>("step")?.map(|step| step as usize),
        }))
    }

    /// Appends the `[recorded.failure]` table to plan text that ends with `[recorded]`.
    ///
    /// Writes nothing if only the rule is known, because the fingerprint already contains it.
    pub fn write(&self, out: &mut String) {
        let only_rule = Self { rule: self.rule.clone(), ..Self::default() };
        if *self == only_rule {
            return;
        }

        let values = [
            ("rule", self.rule.as_deref().map(quoted)),
            ("subject", self.subject.as_ref().map(format_subject)),
            ("machine", self.machine.as_deref().map(quoted)),
            ("machine-kind", self.machine_kind.as_deref().map(quoted)),
            ("exit-status", self.exit_status.map(|status| status.to_string())),
            ("signal", self.signal.map(|signal| signal.to_string())),
            ("step", self.step.map(|step| step.to_string())),
        ];
        out.push_str("\n[recorded.failure] # what the failure was about\n");
        for (key, value) in values {
            if let Some(value) = value {
                out.push_str(&format!("{key} = {value}\n"));
            }
        }
    }
}

/// Parses a failure's subject (the thing that is wrong) from an inline table such as `{ kind = "key", name = "k1" }`.
fn read_subject(spot: &Spot<'_, '_>) -> Result<FailureSubject, PlanError> {
    let table = spot.fields("the subject")?;
    table.only(&["kind", "name", "invariant"])?;

    let kind_spot = table.spot("kind").ok_or_else(|| spot.wrong_value("it needs a `kind`, such as \"key\""))?;
    let word = kind_spot.word("kind of subject", &SubjectKind::NAMES.map(|(_, name)| name))?;
    let (kind, _) = SubjectKind::NAMES.into_iter().find(|(_, name)| *name == word).expect("the word is in this list");

    Ok(FailureSubject {
        kind,
        name: table.required("name", Some("name = \"k1\""))?,
        invariant: table.optional("invariant")?,
    })
}

/// Formats a failure's subject (the thing that is wrong) as an inline TOML table, such as
/// `{ kind = "key", name = "k1" }`.
fn format_subject(subject: &FailureSubject) -> String {
    let (_, kind) = SubjectKind::NAMES.into_iter().find(|(kind, _)| *kind == subject.kind).expect("each has a name");
    let invariant = subject.invariant.as_deref().map(|name| format!(", invariant = {}", quoted(name)));
    format!("{{ kind = \"{kind}\", name = {}{} }}", quoted(&subject.name), invariant.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_field_and_subject_kind_round_trips() {
        assert_eq!(FailureDetails::from_plan_text("[recorded]\n"), Ok(None));
        for (kind, name) in SubjectKind::NAMES {
            assert_eq!(serde_json::json!(kind), name);
            let about = FailureDetails {
                rule: Some("lost".to_owned()),
                subject: Some(FailureSubject { kind, ..FailureSubject::line("dump", "a \"b\"\n") }),
                machine: Some("db-2".to_owned()),
                machine_kind: Some("db".to_owned()),
                exit_status: Some(127),
                signal: Some(11),
                step: Some(3),
            };
            let mut text = "[recorded]\n".to_owned();
            about.write(&mut text);
            assert_eq!(FailureDetails::from_plan_text(&text), Ok(Some(about)));
        }
    }
}
