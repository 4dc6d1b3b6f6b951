//! The table `[recorded.failure]` of a plan: what its failure was about.
//!
//! Plans of releases up to 0.5.0 lack the table, and so do those of the store and those that people write.

use super::{
    Recorded, Vocabulary,
    error::PlanError,
    field::{Fields, Spot, quoted},
    parse::read_file,
};
use crate::failure::{About, Subject, SubjectKind};

/// The failure that a plan records.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordedFailure {
    /// The table `[recorded]`.
    pub verdict: Recorded,
    /// The table `[recorded.failure]`, if the plan has it.
    pub about: Option<About>,
}

impl From<Recorded> for RecordedFailure {
    fn from(verdict: Recorded) -> Self {
        Self { verdict, about: None }
    }
}

impl About {
    /// Reads the table in the text of a plan, if it has one.
    pub(crate) fn of_plan(text: &str) -> Result<Option<Self>, PlanError> {
        read_file(text, "the plan", &Vocabulary::default(), |plan| match plan.spot("recorded") {
            Some(recorded) => Self::read(&recorded.fields("[recorded]")?),
            None => Ok(None),
        })
    }

    pub(super) fn read(recorded: &Fields<'_, '_>) -> Result<Option<Self>, PlanError> {
        let Some(spot) = recorded.spot("failure") else { return Ok(None) };
        let table = spot.fields("[recorded.failure]")?;
        table.only(&["rule", "subject", "machine", "machine-kind", "exit-status", "signal", "step"])?;
        let small = |number: u64| i32::try_from(number).unwrap_or(i32::MAX);
        Ok(Some(Self {
            rule: table.optional("rule")?,
            subject: table.spot("subject").map(|spot| read_subject(&spot)).transpose()?,
            machine: table.optional("machine")?,
            machine_kind: table.optional("machine-kind")?,
            exit_status: table.optional("exit-status")?.map(small),
            signal: table.optional("signal")?.map(small),
            step: table.optional::<u64>("step")?.map(|step| step as usize),
        }))
    }

    /// Appends the table to a plan that ends with `[recorded]`. A system that returns only an `Outcome` names no more
    /// than the rule, which the fingerprint has, too. Its plans get no table.
    pub(crate) fn write(&self, out: &mut String) {
        if *self == (Self { rule: self.rule.clone(), ..Self::default() }) {
            return;
        }
        let values = [
            ("rule", self.rule.as_deref().map(quoted)),
            ("subject", self.subject.as_ref().map(subject_text)),
            ("machine", self.machine.as_deref().map(quoted)),
            ("machine-kind", self.machine_kind.as_deref().map(quoted)),
            ("exit-status", self.exit_status.map(|status| status.to_string())),
            ("signal", self.signal.map(|signal| signal.to_string())),
            ("step", self.step.map(|step| step.to_string())),
        ];
        out.push_str("\n[recorded.failure] # what the failure was about\n");
        out.extend(values.into_iter().filter_map(|(key, value)| Some(format!("{key} = {}\n", value?))));
    }
}

fn read_subject(spot: &Spot<'_, '_>) -> Result<Subject, PlanError> {
    let table = spot.fields("the subject")?;
    table.only(&["kind", "name", "invariant"])?;
    let kind = table.spot("kind").ok_or_else(|| spot.wrong_value("it needs a `kind`, such as \"key\""))?;
    let word = kind.word("kind of subject", &SubjectKind::NAMES.map(|(_, name)| name))?;
    let (kind, _) = SubjectKind::NAMES.into_iter().find(|(_, name)| *name == word).expect("the word is in this list");
    Ok(Subject { kind, name: table.required("name", Some("name = \"k1\""))?, invariant: table.optional("invariant")? })
}

fn subject_text(subject: &Subject) -> String {
    let (_, kind) = SubjectKind::NAMES.into_iter().find(|(kind, _)| *kind == subject.kind).expect("each has a name");
    let invariant = subject.invariant.as_deref().map(|name| format!(", invariant = {}", quoted(name)));
    format!("{{ kind = \"{kind}\", name = {}{} }}", quoted(&subject.name), invariant.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_keeps_each_field_and_each_kind_of_subject() {
        assert_eq!(About::of_plan("[recorded]\n"), Ok(None));
        for (kind, name) in SubjectKind::NAMES {
            assert_eq!(serde_json::json!(kind), name);
            let about = About {
                rule: Some("lost".to_owned()),
                subject: Some(Subject { kind, ..Subject::line("dump", "a \"b\"\n") }),
                machine: Some("db-2".to_owned()),
                machine_kind: Some("db".to_owned()),
                exit_status: Some(127),
                signal: Some(11),
                step: Some(3),
            };
            let mut text = "[recorded]\n".to_owned();
            about.write(&mut text);
            assert_eq!(About::of_plan(&text), Ok(Some(about)));
        }
    }
}
