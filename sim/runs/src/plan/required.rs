//! Decides which steps of a plan without a recorded outcome must take effect.
//!
//! A pass of a hand-written plan proves nothing if one of its steps did nothing. A random plan has many such steps, so
//! `plan` prints each of them as optional, and a step that the user then adds is required.

use std::collections::BTreeSet;

use super::{PlanError, Vocabulary, read_file, step::OPTIONAL_KEY, vocabulary::HAND_WRITTEN};

/// Returns the numbers of the steps that must take effect in the plan with this text.
pub fn required_steps(text: &str) -> Result<BTreeSet<usize>, PlanError> {
    read_file(text, "the plan", &Vocabulary::default(), |plan| {
        let Some(steps) = plan.spot("steps") else { return Ok(BTreeSet::new()) };
        let marks = steps.items("a list of steps")?.map(|step| step.fields("a step")?.optional::<bool>(OPTIONAL_KEY));
        let marks = marks.collect::<Result<Vec<_>, _>>()?;

        // Stored random plans have no marks, but they have knobs.
        let is_random = marks.iter().all(Option::is_none)
            && plan.spot("knobs").is_some()
            && plan.optional::<String>("scenario")?.as_deref() != Some(HAND_WRITTEN);
        let required = (1..).zip(marks).filter(|(_, is_optional)| !is_random && *is_optional != Some(true));
        Ok(required.map(|(number, _)| number).collect())
    })
}

/// Marks each of the `step_count` steps of a printed plan as optional. They are its last lines before the bracket.
pub fn with_optional_steps(printed: &str, step_count: usize) -> String {
    let lines: Vec<&str> = printed.split_terminator('\n').collect();
    let first_step = lines.len() - 1 - step_count;
    let mark = |(index, line): (usize, &&str)| match line.strip_suffix(" },") {
        Some(step) if index >= first_step => format!("{step}, {OPTIONAL_KEY} = true }},\n"),
        _ => format!("{line}\n"),
    };
    lines.iter().enumerate().map(mark).collect()
}
