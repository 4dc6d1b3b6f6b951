//! The section about a failure's cause, which the terminal, the text file and the HTML report show under the headline.

use crate::result::RunResult;

/// Returns the unescaped lines of the section: the damage, the plan's choices, and the results of any experiments.
/// There are none unless the system tells the story of its failures.
pub(crate) fn lines(result: &RunResult) -> Vec<String> {
    let Some(story) = &result.story else { return Vec::new() };
    let mut lines = Vec::new();
    if !story.damage.is_empty() {
        lines.push("possible cause (a guess from this run alone):".to_owned());
        lines.extend(story.damage.iter().map(|line| format!("  {line}")));
    }
    if !story.settings.is_empty() {
        lines.push(format!("this run has: {}", story.settings.join(", ")));
    }
    lines.extend_from_slice(&story.experiments);
    lines
}
