//! The `[scenario.NAME]` tables, whose plans have the steps that the user wrote.

use harness::plan::{Fields, PlanError, vocabulary::HAND_WRITTEN};

use super::operator::{entry_fields, named_entries};

#[derive(Clone, Debug)]
pub struct NamedScenario {
    pub name: String,
    /// The `steps` key as a line of a plan, or the command that prints such lines.
    pub source: String,
    pub is_generated: bool,
}

pub fn read(file: &Fields<'_, '_>, text: &str) -> Result<Vec<NamedScenario>, PlanError> {
    let mut scenarios = Vec::new();
    for spot in named_entries(file, "scenario", &["faults", HAND_WRITTEN])? {
        let fields = entry_fields(&spot, "scenario", "failover")?;
        let (source, is_generated) = match (fields.spot("steps"), fields.optional("generate")?) {
            (Some(steps), None) if text[steps.value.span()].starts_with("[[") => {
                return Err(steps.wrong_value("write the steps as in a plan, as one list: `steps = [{ … }]`"));
            }
            (Some(steps), None) => (format!("steps = {}\n", &text[steps.value.span()]), false),
            (None, Some(command)) => (command, true),
            _ => return Err(spot.wrong_value("a scenario needs either `steps` or `generate`")),
        };
        scenarios.push(NamedScenario { name: spot.key.to_owned(), source, is_generated });
    }
    Ok(scenarios)
}
