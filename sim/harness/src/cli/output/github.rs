//! Reports failures to GitHub Actions, as annotations and as a job summary.
//!
//! GitHub shows only ten errors per step, and silently drops a step's summary if all its commands together write more
//! than 1 MiB. So each fingerprint appears only once, and the last line counts the failures that do not fit.
//!
//! Annotations go to standard error, because another program may parse standard output. GitHub reads both.

use std::{
    collections::BTreeMap,
    io::Write as _,
    path::{Path, PathBuf},
};

use anyhow::Context as _;

use super::case::Case;
use crate::campaign::failure_text::class_label;

/// The number of annotations that GitHub shows for one workflow step.
const ANNOTATIONS_MAX: usize = 10;

/// The size limit for the job summary of one workflow step. It stays below GitHub's own limit of 1 MiB.
const SUMMARY_BYTES_MAX: usize = 1_000_000;

/// The space that a GitHub job summary needs for its title and the count of failures. If less is left, nothing is
/// appended.
const SUMMARY_BYTES_MIN: usize = 1_000;

/// The size at which one failure's report, or its commands, are truncated in the job summary.
const REPORT_BYTES_MAX: usize = 16_000;

/// The space reserved at the end of a job summary for the line that counts the omitted failures.
const LAST_LINE_BYTES: usize = 100;

/// The ways of reporting to the GitHub Actions job that runs this program. Outside of GitHub, both are off.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GithubJob {
    /// Whether to print annotations, because `GITHUB_ACTIONS` is `true`.
    annotates: bool,
    /// The Markdown file for the job summary, from `GITHUB_STEP_SUMMARY`.
    summary: Option<PathBuf>,
}

impl GithubJob {
    /// Detects GitHub Actions from its environment variables, which `variable` looks up.
    pub fn from_environment(variable: impl Fn(&str) -> Option<String>) -> Self {
        let summary = variable("GITHUB_STEP_SUMMARY").filter(|path| !path.is_empty()).map(PathBuf::from);
        Self { annotates: variable("GITHUB_ACTIONS").as_deref() == Some("true"), summary }
    }

    /// Annotates the failures among `cases`, and appends them to the job summary below `title` and the totals in
    /// `table`. Does nothing outside of GitHub.
    pub fn report(&self, title: &str, table: &str, cases: &[Case]) -> anyhow::Result<()> {
        if self.annotates {
            // A closed standard error must not fail the command.
            let _ = anstream::stderr().write_all(annotations(cases).as_bytes());
        }
        if let Some(path) = &self.summary {
            append_summary(path, title, table, cases)
                .with_context(|| format!("cannot write the job summary to {}", path.display()))?;
        }
        Ok(())
    }
}

/// Appends the totals and the failures to the job summary file, as far as GitHub's size limit allows.
fn append_summary(path: &Path, title: &str, table: &str, cases: &[Case]) -> std::io::Result<()> {
    let mut file = std::fs::OpenOptions::new().append(true).create(true).open(path)?;
    // Earlier commands of this workflow step may have written to the same summary.
    let written = usize::try_from(file.metadata()?.len()).unwrap_or(usize::MAX);
    let left = SUMMARY_BYTES_MAX.saturating_sub(written);
    if left >= SUMMARY_BYTES_MIN {
        file.write_all(summary(title, table, cases, left).as_bytes())?;
    }
    Ok(())
}

/// Groups the cases that `is_wanted` selects by fingerprint. Returns the first case and the size of each group, in
/// order of first appearance.
fn group_by_fingerprint(cases: &[Case], is_wanted: fn(&Case) -> bool) -> Vec<(&Case, usize)> {
    let mut positions = BTreeMap::<&str, usize>::new();
    let mut groups = Vec::<(&Case, usize)>::new();
    for case in cases.iter().filter(|case| is_wanted(case)) {
        let position = *positions.entry(&case.fingerprint).or_insert(groups.len());
        match groups.get_mut(position) {
            Some((_, count)) => *count += 1,
            None => groups.push((case, 1)),
        }
    }
    groups
}

/// Returns GitHub workflow commands: an `::error` for each distinct failure and a `::notice` for each distinct known
/// failure, at most [`ANNOTATIONS_MAX`] of each.
fn annotations(cases: &[Case]) -> String {
    let groups = group_by_fingerprint(cases, Case::is_failure);
    // If not all fit, the last annotation counts the rest.
    let shown = if groups.len() > ANNOTATIONS_MAX { ANNOTATIONS_MAX - 1 } else { groups.len() };
    let mut text = String::new();
    for (case, count) in &groups[..shown] {
        let times = if *count > 1 { format!(" ({count} runs)") } else { String::new() };
        let title = escape_property(&format!("{} {}: {}", case.suite, case.name, class_label(case.class)));
        let message = escape_message(&format!("{}{times}\n{}", case.headline, case.commands.trim_end()));
        text.push_str(&format!("::error title={title}::{message}\n"));
    }
    if shown < groups.len() {
        text.push_str(&format!("::error title=Reenact::{} more kinds of failure\n", groups.len() - shown));
    }
    for (case, _) in group_by_fingerprint(cases, Case::is_known).iter().take(ANNOTATIONS_MAX) {
        let message = escape_message(&format!("{}\n{}", case.headline, case.commands.trim_end()));
        text.push_str(&format!("::notice title=Reenact::{message}\n"));
    }
    text
}

/// Escapes text for use as the message of a GitHub workflow command, such as `::error::`.
fn escape_message(text: &str) -> String {
    text.replace('%', "%25").replace('\r', "%0D").replace('\n', "%0A")
}

/// Escapes text for use as a property of a GitHub workflow command, such as `title=`.
fn escape_property(text: &str) -> String {
    escape_message(text).replace(':', "%3A").replace(',', "%2C")
}

/// Renders the Markdown job summary: the totals in `table`, and a section for each distinct failure for as long as the
/// text fits into `bytes_max`.
fn summary(title: &str, table: &str, cases: &[Case], bytes_max: usize) -> String {
    let groups = group_by_fingerprint(cases, Case::is_failure);
    let mut text = format!("## {title}\n\n{}\n", code_block(table.trim_end(), bytes_max / 2));
    for (position, (case, count)) in groups.iter().enumerate() {
        let times = if *count > 1 { format!(", {count} runs") } else { String::new() };
        let entry = format!(
            "### {}: {}, {}{times}\n\n{}\n<details><summary>Report</summary>\n\n{}\n</details>\n\n",
            class_label(case.class),
            case.suite,
            escape_markdown(&case.name),
            code_block(&format!("{}\n{}", case.headline, case.commands.trim_end()), REPORT_BYTES_MAX),
            code_block(case.text.trim_end(), REPORT_BYTES_MAX),
        );
        if text.len() + entry.len() > bytes_max - LAST_LINE_BYTES {
            text.push_str(&format!("{} more kinds of failure do not fit here.\n", groups.len() - position));
            break;
        }
        text.push_str(&entry);
    }
    text
}

/// Escapes Markdown's special characters with backslashes, so that the text appears literally within a line.
fn escape_markdown(text: &str) -> String {
    let mut escaped = String::new();
    for c in text.chars() {
        if "\\`*_[]<>&~|!$@:".contains(c) {
            escaped.push('\\');
        }
        escaped.push(c);
    }
    escaped
}

/// Wraps the text in a Markdown code block, after truncating it to `bytes_max` bytes. Fences within the text are
/// replaced, so that they cannot end the block.
fn code_block(text: &str, bytes_max: usize) -> String {
    let end = text.floor_char_boundary(bytes_max);
    let rest = if end < text.len() { "\n…" } else { "" };
    format!("```text\n{}{rest}\n```\n", text[..end].replace("```", "'''"))
}

#[cfg(test)]
mod tests {
    use crate::verdict::Class;

    use super::*;

    /// Builds the failed case for the seed `number`, with `text` as its report. Equal `kind`s give equal fingerprints.
    fn case(number: usize, kind: usize, text: &str) -> Case {
        Case {
            suite: "snapshot-gc".to_owned(),
            name: format!("seed {number}, events of tikv-994"),
            class: Class::Safety,
            fingerprint: format!("check: kind {kind}"),
            headline: format!("check: 100% of {kind}"),
            text: text.to_owned(),
            commands: format!("Reproduce: cargo reenact replay {number}.toml\n"),
            simulated_ns: 0,
        }
    }

    #[test]
    fn a_thousand_failures_stay_within_the_limits_of_github() {
        let cases: Vec<Case> = (0..1_000).map(|i| case(i, i, &"what happened\n".repeat(4_000))).collect();
        let annotations = annotations(&cases);
        assert_eq!(annotations.lines().count(), ANNOTATIONS_MAX);
        assert!(annotations.ends_with("::error title=Reenact::991 more kinds of failure\n"), "{annotations}");
        let summary = summary("Reenact", &"row\n".repeat(500_000), &cases, SUMMARY_BYTES_MAX);
        assert!(summary.len() < 1 << 20, "{} bytes", summary.len());
        assert!(summary.ends_with(" more kinds of failure do not fit here.\n"));
    }

    #[test]
    fn each_fingerprint_is_annotated_once_with_its_number_of_runs() {
        let cases: Vec<Case> = (0..10).map(|i| case(i, i % 2, "text")).collect();
        let text = annotations(&cases);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(
            lines[0],
            "::error title=snapshot-gc seed 0%2C events of tikv-994%3A safety::check: 100%25 of 0 (5 runs)%0A\
             Reproduce: cargo reenact replay 0.toml"
        );
        assert_eq!(lines.len(), 2);
        let summary = summary("Reenact", "table", &cases, SUMMARY_BYTES_MAX);
        assert_eq!(summary.matches("### safety: ").count(), 2);
    }

    #[test]
    fn nothing_is_reported_outside_of_github() {
        assert_eq!(GithubJob::from_environment(|_| None), GithubJob::default());
        assert!(GithubJob::default().report("Reenact", "table", &[case(1, 1, "text")]).is_ok());
    }

    #[test]
    fn a_summary_is_appended_to_the_file() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let path = folder.path().join("summary.md");
        std::fs::write(&path, "before\n").expect("the folder is writable");
        let value = path.to_str().expect("the path is UTF-8").to_owned();
        let job = GithubJob::from_environment(|name| (name == "GITHUB_STEP_SUMMARY").then(|| value.clone()));
        job.report("Reenact", "table", &[]).expect("the summary is writable");
        job.report("Reenact", "table", &[]).expect("the summary is writable");
        let text = std::fs::read_to_string(&path).expect("the summary exists");
        assert!(text.starts_with("before\n") && text.matches("## Reenact").count() == 2, "{text}");
        let cases: Vec<Case> = (0..200).map(|i| case(i, i, &"what happened\n".repeat(4_000))).collect();
        for _ in 0..3 {
            job.report("Reenact", "table", &cases).expect("the summary is writable");
        }
        let bytes = std::fs::metadata(&path).expect("the summary exists").len();
        assert!((900_000..1 << 20).contains(&bytes), "{bytes} bytes of all commands together");
    }
}
