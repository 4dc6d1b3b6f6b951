//! Checks that the changelog, the binaries and the `interface` tool agree on the releases.
//!
//! The first section of the changelog must be the release that the binaries report. Every other section names its
//! commit. The libraries keep the same version in all releases, because Cargo treats 0.6 and 0.7 as incompatible.

use std::path::Path;

use crate::finding::Finding;
use crate::tokens::{Kind, tokens};
use crate::workspace::File;

/// The files that name a version, in the order in which `compare` expects them.
const FILES: [&str; 6] = [
    "CHANGELOG.md",
    "Cargo.toml",
    "ci/interface/src/main.rs",
    "scenarios/reenact/Cargo.toml",
    "sim/harness/src/version.rs",
    "node/src/main.rs",
];

/// The version of the libraries. Users' manifests require it.
const LIBRARY_VERSION: &str = "0.6.0";

/// A heading of the changelog: `## 0.5.0 (commit 57989555)`, or `## 0.6.0 (unreleased)`.
struct Section<'a> {
    version: &'a str,
    numbers: Vec<u64>,
    commit: Option<&'a str>,
}

pub fn check(root: &Path) -> anyhow::Result<Vec<Finding>> {
    let [changelog, workspace, interface, package, harness, node] = FILES.map(|path| File::read(root, path.to_owned()));
    Ok(compare(&[changelog?, workspace?, interface?, package?, harness?, node?]))
}

fn compare([changelog, workspace, interface, package, harness, node]: &[File; 6]) -> Vec<Finding> {
    let mut sections: Vec<Section<'_>> = Vec::new();
    for (index, heading) in changelog.text.lines().enumerate().filter(|(_, line)| line.starts_with("## ")) {
        let is_next = |section: &Section<'_>| match sections.last() {
            None => section.commit.is_none(),
            Some(newer) => section.commit.is_some() && section.numbers < newer.numbers,
        };
        let Some(section) = section(heading).filter(is_next) else {
            let remedy = "begin with `## VERSION (unreleased)`, and give each older one `## VERSION (commit HASH)`";
            return vec![Finding::new(changelog, index + 1, "the heading is malformed or out of order", remedy)];
        };
        sections.push(section);
    }
    let mut findings = Vec::new();
    let next = sections.first().map_or("", |section| section.version);
    let reported = [
        (package, manifest_version(package, &["package"])),
        (harness, constant(harness, "RELEASE").concat()),
        (node, constant(node, "RELEASE").concat()),
    ];
    for (file, version) in reported {
        if version != next {
            let problem = format!("the release is `{version}` here, but the changelog begins with `{next}`");
            findings.push(Finding::new(file, 1, problem, "set the same version in both files"));
        }
    }
    if manifest_version(workspace, &["workspace", "package"]) != LIBRARY_VERSION {
        let problem = format!("the version of the libraries is not {LIBRARY_VERSION}");
        findings.push(Finding::new(workspace, 1, problem, "restore it, or users' manifests no longer resolve"));
    }
    let commits: Vec<&str> = sections.iter().filter_map(|section| section.commit).collect();
    if constant(interface, "RELEASES") != commits {
        let problem = format!("`RELEASES` differs from the commits of the changelog: {}", commits.join(", "));
        findings.push(Finding::new(interface, 1, problem, "list these commits, as its comment says"));
    }
    findings
}

fn section(heading: &str) -> Option<Section<'_>> {
    let (version, state) = heading.strip_prefix("## ")?.strip_suffix(')')?.split_once(" (")?;
    let numbers = version.split('.').map(|number| number.parse().ok()).collect::<Option<_>>()?;
    let commit = if state == "unreleased" { None } else { Some(state.strip_prefix("commit ")?) };
    Some(Section { version, numbers, commit })
}

/// Returns the key `version` of a table in a manifest, or an empty string if it is missing.
fn manifest_version(manifest: &File, table: &[&str]) -> String {
    let root = toml::Value::Table(manifest.text.parse().unwrap_or_default());
    let version = table.iter().chain(&["version"]).try_fold(&root, |value, key| value.get(key));
    version.and_then(toml::Value::as_str).unwrap_or_default().to_owned()
}

/// Returns the string literals in the definition of a constant.
fn constant<'a>(source: &'a File, name: &str) -> Vec<&'a str> {
    let kinds: Vec<Kind<'_>> = tokens(&source.text).into_iter().map(|token| token.kind).collect();
    let start = kinds.windows(2).position(|pair| pair == [Kind::Ident("const"), Kind::Ident(name)]);
    let definition = kinds.into_iter().skip(start.unwrap_or(usize::MAX));
    let value = definition.skip_while(|kind| *kind != Kind::Punctuation('='));
    let literal = |kind| if let Kind::Literal(text) = kind { Some(text) } else { None };
    value.take_while(|kind| *kind != Kind::Punctuation(';')).filter_map(literal).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXTS: [&str; 6] = [
        "# Changelog\n## 0.10.0 (unreleased)\n### New\n## 0.9.0 (commit bbb)\n## 0.8.0 (commit aaa)\n",
        "[workspace.package]\nversion = \"0.6.0\"\n",
        "const RELEASES: [&str; 2] = [\"bbb\", \"aaa\"];\nconst PAGE: &str = \"page\";",
        "[package]\nversion = \"0.10.0\"\n",
        "const RELEASE: &str = \"0.10.0\";",
        "#[command(version = RELEASE)]\nstruct Program;\nconst RELEASE: &str = \"0.10.0\";",
    ];

    /// Returns the file and the line of each finding after a change to one of the files.
    fn places(changed: usize, from: &str, to: &str) -> Vec<(usize, usize)> {
        let files = std::array::from_fn(|at| {
            let text = if at == changed { TEXTS[at].replace(from, to) } else { TEXTS[at].to_owned() };
            File { path: FILES[at].to_owned(), text }
        });
        let number = |finding: &Finding| FILES.iter().position(|path| finding.to_string().starts_with(path)).unwrap();
        compare(&files).iter().map(|finding| (number(finding), finding.line)).collect()
    }

    #[test]
    fn consistent_files_have_no_findings() {
        assert_eq!(places(0, "### New", "### Fixed"), []);
    }

    #[test]
    fn each_inconsistency_is_reported() {
        for file in 3..6 {
            assert_eq!(places(file, "0.10.0", "0.8.0"), [(file, 1)], "a program reports an old version");
        }
        assert_eq!(places(1, "0.6.0", "0.10.0"), [(1, 1)], "the libraries follow the release");
        assert_eq!(places(0, "(unreleased)", "(commit ccc)"), [(0, 2)], "the program reports a released version");
        assert_eq!(places(0, "0.10.0 (unreleased)", "Unreleased"), [(0, 2)], "the next version has no number");
        assert_eq!(places(0, "0.9.0", "0.10.0"), [(0, 4)], "a version appears twice");
        assert_eq!(places(0, "(commit bbb)", "(unreleased)"), [(0, 4)], "a release names no commit");
        assert_eq!(places(2, "\"bbb\", ", ""), [(2, 1)], "the interface of a release is not kept");
    }
}
