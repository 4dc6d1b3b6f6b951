//! The section about a failure's cause, which the terminal, the text file and the HTML report show under the headline.

use crate::outcome::{Outcome, cause::Cause};

/// Appends the confirmed cause to the name of a failure, because two bugs may differ in nothing else.
pub(crate) fn add_to_label(label: &str, cause: Option<&Cause>) -> String {
    cause.map_or_else(|| label.to_owned(), |cause| format!("{label} [{cause}]"))
}

/// Returns the unescaped lines of the section: the damage, the plan's choices, and the results of any experiments.
pub(crate) fn lines(result: &Outcome) -> Vec<String> {
    let mut lines = headline(result);
    lines.extend(result.story.iter().flat_map(|story| story.experiments.iter().cloned()));
    lines
}

/// Returns the section without the experiments. A tested cause replaces the guess.
pub(crate) fn headline(result: &Outcome) -> Vec<String> {
    let mut lines = Vec::new();
    let mut add = |heading: &str, body: Vec<String>| {
        if !body.is_empty() {
            lines.push(heading.to_owned());
            lines.extend(body.iter().map(|line| format!("  {line}")));
        }
    };
    let proof = result.proof.as_deref().cloned().unwrap_or_default();
    let mut likely = result.guilty_step().map(|guilty| guilty.lines.clone()).unwrap_or_default();
    let mut confirmed = if proof.has_guilty_step { std::mem::take(&mut likely) } else { Vec::new() };
    if proof.is_about_cut && !proof.other_steps.is_empty() {
        confirmed.push("in the cut plan:".to_owned());
    }
    confirmed.extend(proof.other_steps);
    if !confirmed.is_empty() {
        confirmed.push(proof.counts);
    }

    let has_tested_step = !confirmed.is_empty() || !likely.is_empty();
    add("cause (confirmed by experiment):", confirmed);
    add("likely cause (one run passes without it):", likely);
    if let Some(story) = result.story.as_ref().filter(|_| !has_tested_step) {
        add("possible cause (a guess from this run alone):", story.damage.clone());
    }
    if !proof.remark.is_empty() {
        lines.push(proof.remark);
    }
    if let Some(story) = result.story.as_ref().filter(|story| !story.settings.is_empty()) {
        lines.push(format!("this run has: {}", story.settings.join(", ")));
    }
    lines
}
