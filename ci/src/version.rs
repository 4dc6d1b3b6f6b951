//! Keeps the three places consistent that name releases: the changelog, the manifest, and the tool `interface`.
//!
//! The first section of the changelog is the version that the program reports. Each other one names its commit.

use crate::finding::Finding;
use crate::tokens::{Kind, tokens};
use crate::workspace::File;

/// The files of [`check`], in the order of its parameters.
pub const FILES: [&str; 3] = ["CHANGELOG.md", "Cargo.toml", "ci/interface/src/main.rs"];

/// A heading of the changelog: `## 0.5.0 (commit 57989555)`, or `## 0.6.0 (unreleased)`.
struct Section<'a> {
    line: usize,
    version: &'a str,
    numbers: Vec<u64>,
    commit: Option<&'a str>,
}

pub fn check(changelog: &File, manifest: &File, interface: &File) -> Vec<Finding> {
    let mut sections: Vec<Section<'_>> = Vec::new();
    for (index, heading) in changelog.text.lines().enumerate().filter(|(_, line)| line.starts_with("## ")) {
        let is_next = |section: &Section<'_>| match sections.last() {
            None => section.commit.is_none(),
            Some(newer) => section.commit.is_some() && section.numbers < newer.numbers,
        };
        let Some(section) = section(index + 1, heading).filter(is_next) else {
            let remedy = "begin with `## VERSION (unreleased)`, and give each older one `## VERSION (commit HASH)`";
            return vec![Finding::new(changelog, index + 1, "the heading is malformed or out of order", remedy)];
        };
        sections.push(section);
    }
    let mut findings = Vec::new();
    let version = version(manifest).unwrap_or_default();
    if sections.first().is_none_or(|next| next.version != version) {
        let line = sections.first().map_or(1, |next| next.line);
        let problem = format!("the first section is not `{version}`, which the program reports");
        findings.push(Finding::new(changelog, line, problem, "set the same version in Cargo.toml"));
    }
    let commits: Vec<&str> = sections.iter().filter_map(|section| section.commit).collect();
    if releases(interface) != commits {
        let problem = format!("`RELEASES` differs from the commits of the changelog: {}", commits.join(", "));
        findings.push(Finding::new(interface, 1, problem, "list these commits, as its comment says"));
    }
    findings
}

fn section(line: usize, heading: &str) -> Option<Section<'_>> {
    let (version, state) = heading.strip_prefix("## ")?.strip_suffix(')')?.split_once(" (")?;
    let numbers = version.split('.').map(|number| number.parse().ok()).collect::<Option<_>>()?;
    let commit = if state == "unreleased" { None } else { Some(state.strip_prefix("commit ")?) };
    Some(Section { line, version, numbers, commit })
}

fn version(manifest: &File) -> Option<String> {
    let table: toml::Table = manifest.text.parse().ok()?;
    Some(table.get("workspace")?.get("package")?.get("version")?.as_str()?.to_owned())
}

/// Returns the strings of the constant `RELEASES`.
fn releases(interface: &File) -> Vec<&str> {
    let kinds = tokens(&interface.text).into_iter().map(|token| token.kind);
    let value =
        kinds.skip_while(|kind| *kind != Kind::Ident("RELEASES")).skip_while(|it| *it != Kind::Punctuation('='));
    let literal = |kind| if let Kind::Literal(commit) = kind { Some(commit) } else { None };
    value.take_while(|kind| *kind != Kind::Punctuation(';')).filter_map(literal).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXTS: [&str; 3] = [
        "# Changelog\n## 0.10.0 (unreleased)\n### New\n## 0.9.0 (commit bbb)\n## 0.8.0 (commit aaa)\n",
        "[workspace.package]\nversion = \"0.10.0\"\n",
        "const RELEASES: [&str; 2] = [\"bbb\", \"aaa\"];\nconst PAGE: &str = \"page\";",
    ];

    /// Returns the lines of the findings after a change of one of the files.
    fn lines(file: usize, from: &str, to: &str) -> Vec<usize> {
        let text = |at: usize| if at == file { TEXTS[at].replace(from, to) } else { TEXTS[at].to_owned() };
        let [changelog, manifest, interface] = [0, 1, 2].map(|at| File { path: FILES[at].to_owned(), text: text(at) });
        check(&changelog, &manifest, &interface).iter().map(|finding| finding.line).collect()
    }

    #[test]
    fn consistent_files_have_no_findings() {
        assert_eq!(lines(0, "### New", "### Fixed"), [0; 0]);
    }

    #[test]
    fn each_inconsistency_is_reported() {
        assert_eq!(lines(1, "0.10.0", "0.8.0"), [2], "the program reports an old version");
        assert_eq!(lines(0, "(unreleased)", "(commit ccc)"), [2], "the program reports a released version");
        assert_eq!(lines(0, "0.10.0 (unreleased)", "Unreleased"), [2], "the next version has no number");
        assert_eq!(lines(0, "0.9.0", "0.10.0"), [4], "a version appears twice");
        assert_eq!(lines(0, "(commit bbb)", "(unreleased)"), [4], "a release names no commit");
        assert_eq!(lines(2, "\"bbb\", ", ""), [1], "the interface of a release is not kept");
    }
}
