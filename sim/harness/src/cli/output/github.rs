//! Annotations and a job summary for GitHub.
//!
//! GitHub shows only ten errors of a step, and silently drops the summary of a step that exceeds
//! 1 MiB, whichever commands wrote it. So each fingerprint appears once, and the last line counts the
//! failures that do not fit.
//!
//! Annotations go to standard error, because another program may read standard output. GitHub reads
//! both.

use std::{collections::BTreeMap, io::Write as _, path::PathBuf};

use anyhow::Context as _;

use super::{any_failure::label, case::Case};

/// The number of annotations that GitHub shows for a step.
const ANNOTATIONS: usize = 10;

/// The limit of the summary of a step, in bytes. GitHub's own limit is 1 MiB.
const SUMMARY_BYTES: usize = 1_000_000;

/// The least that a summary needs for its title and the number of failures, in bytes.
const SUMMARY_BYTES_MIN: usize = 1_000;

/// The limit of the text of one failure in a summary, in bytes.
const TEXT_BYTES: usize = 16_000;

/// The GitHub job that runs this program, if there is one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Job {
    annotates: bool,
    summary: Option<PathBuf>,
}

impl Job {
    /// Reads the environment variables that GitHub sets.
    pub fn of(variable: impl Fn(&str) -> Option<String>) -> Self {
        let summary = variable("GITHUB_STEP_SUMMARY").filter(|path| !path.is_empty()).map(PathBuf::from);
        Self { annotates: variable("GITHUB_ACTIONS").as_deref() == Some("true"), summary }
    }

    /// Annotates the failures and appends to the job summary. Does nothing outside of GitHub.
    pub fn report(&self, title: &str, table: &str, cases: &[Case]) -> anyhow::Result<()> {
        if self.annotates {
            // A closed standard error must not fail the command.
            let _ = anstream::stderr().write_all(annotations(cases).as_bytes());
        }
        if let Some(path) = &self.summary {
            let append = || {
                let mut file = std::fs::OpenOptions::new().append(true).create(true).open(path)?;
                // Earlier commands of this step may have written to the same summary.
                let written = usize::try_from(file.metadata()?.len()).unwrap_or(usize::MAX);
                let left = SUMMARY_BYTES.saturating_sub(written);
                match left >= SUMMARY_BYTES_MIN {
                    true => file.write_all(summary(title, table, cases, left).as_bytes()),
                    false => Ok(()),
                }
            };
            append().with_context(|| format!("cannot write the job summary to {}", path.display()))?;
        }
        Ok(())
    }
}

/// The first failure of each fingerprint, with the number of failures.
fn kinds(cases: &[Case], is_wanted: fn(&Case) -> bool) -> Vec<(&Case, usize)> {
    let mut order = BTreeMap::<&str, usize>::new();
    let mut kinds = Vec::<(&Case, usize)>::new();
    for case in cases.iter().filter(|case| is_wanted(case)) {
        let at = *order.entry(&case.fingerprint).or_insert(kinds.len());
        match kinds.get_mut(at) {
            Some((_, count)) => *count += 1,
            None => kinds.push((case, 1)),
        }
    }
    kinds
}

fn annotations(cases: &[Case]) -> String {
    let kinds = kinds(cases, Case::is_failure);
    // If not all fit, the last annotation counts the rest.
    let shown = if kinds.len() > ANNOTATIONS { ANNOTATIONS - 1 } else { kinds.len() };
    let mut text = String::new();
    for (case, count) in &kinds[..shown] {
        let times = if *count > 1 { format!(" ({count} runs)") } else { String::new() };
        let title = property(&format!("{} {}: {}", case.suite, case.name, label(case.class)));
        let message = data(&format!("{}{times}\n{}", case.headline, case.commands.trim_end()));
        text.push_str(&format!("::error title={title}::{message}\n"));
    }
    if shown < kinds.len() {
        text.push_str(&format!("::error title=Reenact::{} more kinds of failure\n", kinds.len() - shown));
    }
    for (case, _) in self::kinds(cases, Case::is_known).iter().take(ANNOTATIONS) {
        let message = data(&format!("{}\n{}", case.headline, case.commands.trim_end()));
        text.push_str(&format!("::notice title=Reenact::{message}\n"));
    }
    text
}

/// Escapes the message of a workflow command.
fn data(text: &str) -> String {
    text.replace('%', "%25").replace('\r', "%0D").replace('\n', "%0A")
}

/// Escapes a property of a workflow command.
fn property(text: &str) -> String {
    data(text).replace(':', "%3A").replace(',', "%2C")
}

/// The summary in at most `most` bytes.
fn summary(title: &str, table: &str, cases: &[Case], most: usize) -> String {
    let kinds = kinds(cases, Case::is_failure);
    let mut text = format!("## {title}\n\n{}\n", fenced(table.trim_end(), most / 2));
    for (at, (case, count)) in kinds.iter().enumerate() {
        let times = if *count > 1 { format!(", {count} runs") } else { String::new() };
        let entry = format!(
            "### {}: {}, {}{times}\n\n{}\n<details><summary>Report</summary>\n\n{}\n</details>\n\n",
            label(case.class),
            case.suite,
            plain(&case.name),
            fenced(&format!("{}\n{}", case.headline, case.commands.trim_end()), TEXT_BYTES),
            fenced(case.text.trim_end(), TEXT_BYTES),
        );
        // The line that counts the rest needs space, too.
        if text.len() + entry.len() > most - 100 {
            text.push_str(&format!("{} more kinds of failure do not fit here.\n", kinds.len() - at));
            break;
        }
        text.push_str(&entry);
    }
    text
}

/// The text as a part of a line of Markdown.
fn plain(text: &str) -> String {
    text.chars().flat_map(|c| "\\`*_[]<>&~|!$@:".contains(c).then_some('\\').into_iter().chain([c])).collect()
}

/// The text as a Markdown code block, cut at `most` bytes.
fn fenced(text: &str, most: usize) -> String {
    let mut end = text.len().min(most);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    let rest = if end < text.len() { "\n…" } else { "" };
    format!("```text\n{}{rest}\n```\n", text[..end].replace("```", "'''"))
}

#[cfg(test)]
mod tests {
    use crate::verdict::Class;

    use super::*;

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
        assert_eq!(annotations.lines().count(), ANNOTATIONS);
        assert!(annotations.ends_with("::error title=Reenact::991 more kinds of failure\n"), "{annotations}");
        let summary = summary("Reenact", &"row\n".repeat(500_000), &cases, SUMMARY_BYTES);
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
        let summary = summary("Reenact", "table", &cases, SUMMARY_BYTES);
        assert_eq!(summary.matches("### safety: ").count(), 2);
    }

    #[test]
    fn nothing_is_reported_outside_of_github() {
        assert_eq!(Job::of(|_| None), Job::default());
        assert!(Job::default().report("Reenact", "table", &[case(1, 1, "text")]).is_ok());
    }

    #[test]
    fn a_summary_is_appended_to_the_file() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let path = folder.path().join("summary.md");
        std::fs::write(&path, "before\n").expect("the folder is writable");
        let value = path.to_str().expect("the path is UTF-8").to_owned();
        let job = Job::of(|name| (name == "GITHUB_STEP_SUMMARY").then(|| value.clone()));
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
