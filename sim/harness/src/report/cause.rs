//! The section about a failure's cause, which the terminal, the text file and the HTML report show under the headline.

use crate::result::{RunResult, cause::Cause};

/// Appends the confirmed cause to the name of a failure, because two bugs may differ in nothing else.
pub(crate) fn add_to_label(label: &str, cause: Option<&Cause>) -> String {
    cause.map_or_else(|| label.to_owned(), |cause| format!("{label} [{cause}]"))
}

/// Returns the unescaped lines of the section: the damage, the plan's choices, and the results of any experiments.
/// There are none unless the system tells the story of its failures.
pub(crate) fn lines(result: &RunResult) -> Vec<String> {
    let mut lines = headline(result);
    lines.extend(result.story.iter().flat_map(|story| story.experiments.iter().cloned()));
    lines
}

/// Returns the section without the experiments. A confirmed cause replaces the guess.
pub(crate) fn headline(result: &RunResult) -> Vec<String> {
    let Some(story) = &result.story else { return Vec::new() };
    let mut lines = Vec::new();
    if let Some(guilty) = &story.guilty {
        lines.push("cause (confirmed by experiment):".to_owned());
        lines.extend(guilty.lines.iter().map(|line| format!("  {line}")));
    } else if !story.damage.is_empty() {
        lines.push("possible cause (a guess from this run alone):".to_owned());
        lines.extend(story.damage.iter().map(|line| format!("  {line}")));
    }
    if !story.settings.is_empty() {
        lines.push(format!("this run has: {}", story.settings.join(", ")));
    }
    lines
}
