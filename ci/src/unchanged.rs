//! Finds the extra builds and the costly guides that have passed with their present sources, for `--skip-unchanged`.
//!
//! CI does not know which commit it checked last, so it compares with the one in [`FULL_CHECK`]. The rules name only a
//! check's own sources. A change elsewhere can still break the check, so the nightly workflow skips nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};
use toml::{Table, Value};

use crate::changed::git;
use crate::step::Name;
use crate::suite::Test;

/// The file with the hash of a commit that passed `SKIP_NOTHING=1 .ci/run`. That script writes it.
const FULL_CHECK: &str = "ci/last-full-check";

/// Steps with a build of their own, and the pathspecs of their sources.
const BUILDS: [(&[Name], &[&str]); 4] = [
    (
        &[Name::Production, Name::ProductionTests, Name::ProductionSystem],
        &["node", "failpoints", "sim/env", "sim/events", "scenarios/src", "scenarios/installed/systems/store*"],
    ),
    (
        &[Name::Profiles, Name::WithoutMachine],
        &[
            "node",
            "failpoints",
            "sim/env",
            "sim/events",
            "sim/seeds",
            "sim/src",
            "sim/Cargo.toml",
            "scenarios/src",
            "scenarios/Cargo.toml",
            "scenarios/reenact/src",
        ],
    ),
    (&[Name::Libraries], &["scenarios/storage"]),
    (&[Name::Tools], &["ci/interface/src", "ci/interface/Cargo.toml", "ci/mutator"]),
];

/// The files that define these builds.
const BUILD_SETTINGS: [&str; 7] = [
    ".cargo",
    ".github/actions/prepare",
    "rust-toolchain.toml",
    "clippy.toml",
    "ci/production.toml",
    "ci/src/production.rs",
    "ci/src/step/builds.rs",
];

/// The tests of [`GUIDE_RUNNER`] that take over ten CPU seconds, and their pages. The other guides always run, and so
/// does the README.
const GUIDES: &[(&str, &[&str])] = &[
    ("the_guide_for_bug_reports_prints_what_it_shows", &["docs/reproduce.md"]),
    ("a_cargo_project_keeps_its_failure_as_a_test", &["docs/cargo.md"]),
    ("a_flaky_test_goes_from_its_failure_to_a_confirmed_fix", &["docs/tests.md"]),
    ("the_guide_for_campaigns_prints_what_it_shows", &["docs/campaigns.md"]),
    ("the_guide_for_clusters_prints_what_it_shows", &["docs/clusters.md", "docs/known-failures.md"]),
    ("the_guide_for_compose_files_prints_what_it_shows", &["docs/compose.md"]),
    ("the_guide_for_functions_prints_what_it_shows", &["docs/functions.md"]),
    ("the_guide_for_operations_prints_what_it_shows", &["docs/operator.md"]),
    ("the_guide_for_states_prints_what_it_shows", &["docs/state.md"]),
    ("the_guide_for_the_store_prints_what_it_shows", &["docs/store.md"]),
    ("the_tutorial_goes_from_init_to_a_confirmed_fix", &["docs/tutorial.md"]),
    ("the_shop_goes_from_its_failure_to_a_confirmed_fix", &["docs/fixes.md"]),
];

const GUIDE_RUNNER: &str = "scenarios/reenact/tests/program/guides.rs";

/// The steps and tests that a check skips.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Unchanged {
    pub steps: Vec<Name>,
    guides: Vec<&'static str>,
}

impl Unchanged {
    /// Compares the working tree with the last full check, and prints the result. If that fails, nothing is unchanged.
    pub fn since_full_check(root: &Path) -> Self {
        let compare = |text: String| anyhow::Ok((Self::since(root, text.trim())?, text.trim().to_owned()));
        match fs::read_to_string(root.join(FULL_CHECK)).context("read it").and_then(compare) {
            Ok((unchanged, commit)) => {
                let steps = unchanged.steps.iter().map(|step| format!("step {step}"));
                for name in steps.chain(unchanged.guides.iter().map(|guide| format!("test guides::{guide}"))) {
                    println!("skipped, because its sources are unchanged since {commit}: {name}");
                }
                unchanged
            }
            Err(error) => {
                println!("skipping nothing, because the comparison with {FULL_CHECK} failed: {error:#}");
                Self::default()
            }
        }
    }

    pub fn contains_test(&self, test: &Test) -> bool {
        test.name.strip_prefix("guides::").is_some_and(|name| self.guides.contains(&name))
    }

    fn since(root: &Path, commit: &str) -> anyhow::Result<Self> {
        // A name such as `HEAD` would skip everything for ever.
        ensure!(commit.len() == 40 && commit.bytes().all(|byte| byte.is_ascii_hexdigit()), "it has no commit hash");
        let is_same = |paths: &[&str]| {
            let diff = ["diff", "--no-ext-diff", "--no-color", "--name-only", commit, "--"];
            let new_files = git(root, &[&["ls-files", "--others", "--exclude-standard", "--"], paths].concat())?;
            anyhow::Ok(new_files.is_empty() && git(root, &[&diff, paths].concat())?.is_empty())
        };
        let versions = |path: &str| {
            let now = fs::read_to_string(root.join(path)).with_context(|| format!("read {path}"))?;
            anyhow::Ok([git(root, &["show", &format!("{commit}:{path}")])?, now])
        };
        let tables = |path| versions(path).map(|texts| texts.map(|text| text.parse::<Table>()));
        let ([old_manifest, manifest], [old_lock, lock]) = (tables("Cargo.toml")?, tables("Cargo.lock")?);

        let mut unchanged = Self::default();
        if is_same(&BUILD_SETTINGS)? && keeps_settings(old_manifest?, manifest?) && keeps_versions(&old_lock?, &lock?) {
            for (steps, sources) in BUILDS {
                if is_same(sources)? {
                    unchanged.steps.extend(steps);
                }
            }
        }
        if is_same(&[GUIDE_RUNNER, &GUIDE_RUNNER.replace(".rs", "")])? {
            let has_same_examples =
                |page: &&str| versions(page).is_ok_and(|[old, new]| examples(&old) == examples(&new));
            let guides = GUIDES.iter().filter(|(_, pages)| pages.iter().all(has_same_examples));
            unchanged.guides.extend(guides.map(|(test, _)| test));
        }
        Ok(unchanged)
    }
}

/// Whether two workspace manifests are equal, except for added and removed dependencies. Those also change the manifest
/// of each crate that uses them.
fn keeps_settings(mut old: Table, mut new: Table) -> bool {
    let take = |manifest: &mut Table| manifest.get_mut("workspace")?.as_table_mut()?.remove("dependencies");
    let (Some(Value::Table(before)), Some(Value::Table(now))) = (take(&mut old), take(&mut new)) else { return false };
    old == new && before.iter().all(|(name, old)| now.get(name).is_none_or(|new| new == old))
}

/// Whether each registry crate that is in both lock files has the same versions in them.
fn keeps_versions(old: &Table, new: &Table) -> bool {
    let versions = |lock: &Table| {
        let mut versions: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        let packages = lock.get("package").and_then(Value::as_array).into_iter().flatten();
        for package in packages.filter(|package| package.get("source").is_some()) {
            versions.entry(package["name"].to_string()).or_default().insert(package["version"].to_string());
        }
        versions
    };
    let now = versions(new);
    versions(old).iter().all(|(name, old)| now.get(name).is_none_or(|new| new == old))
}

/// Returns the parts of a page that its test follows: the commands, and the files and diffs with the paragraphs that
/// name them.
fn examples(page: &str) -> Vec<&str> {
    let parts: Vec<&str> = page.split("```").collect();
    let mut examples = Vec::new();
    for pair in parts.chunks_exact(2) {
        let (paragraph, block) = (pair[0].trim_end().rsplit("\n\n").next().unwrap_or_default(), pair[1]);
        if block.starts_with("console\n") {
            examples.push(block);
        } else if block.starts_with("diff\n") || paragraph.replace('\n', " ").to_lowercase().contains("save this") {
            examples.extend([paragraph, block]);
        }
    }
    examples
}

#[cfg(test)]
mod tests {
    use super::*;

    const MANIFEST: &str = "[workspace.dependencies]\nraft = '1'\n[profile.sim]\nopt-level = 2\n";
    const LOCK: &str = "[[package]]\nname = 'raft'\nversion = '1.0.0'\nsource = 'registry'\n";
    const PAGE: &str = "Prose.\n\nSave this as `a`:\n\n```sh\ntrue\n```\n\nRun it:\n\n```console\n$ sh a\n```\n";

    /// Commits a small repository that has passed all checks, writes one file, and returns what is unchanged.
    fn after_writing(path: &str, text: &str) -> Unchanged {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let root = directory.path();
        let write = |path: &str, text: &str| {
            fs::create_dir_all(root.join(path).with_file_name("")).expect("it is writable");
            fs::write(root.join(path), text).expect("it is writable");
        };
        write("Cargo.toml", MANIFEST);
        write("Cargo.lock", LOCK);
        write("node/src/main.rs", "fn main() {}\n");
        write(GUIDES[0].1[0], PAGE);
        let commit = "-c user.name=a -c user.email=a@example.org -c commit.gpgsign=false commit --message=checked";
        for line in ["init", "add .", commit] {
            git(root, &line.split(' ').collect::<Vec<_>>()).expect("git works");
        }
        write(FULL_CHECK, &git(root, &["rev-parse", "HEAD"]).expect("git works"));
        write(path, text);
        Unchanged::since_full_check(root)
    }

    #[test]
    fn a_build_is_skipped_only_if_its_sources_and_its_settings_are_unchanged() {
        for (path, text, is_skipped) in [
            ("sim/shim/src/lib.rs", "new".to_owned(), true),
            ("node/src/main.rs", "changed".to_owned(), false),
            ("node/src/new.rs", "new".to_owned(), false),
            (".cargo/config.toml", "new".to_owned(), false),
            ("Cargo.toml", MANIFEST.replace("raft", "other = '1'\nraft"), true),
            ("Cargo.toml", MANIFEST.replace("'1'", "'2'"), false),
            ("Cargo.toml", MANIFEST.replace("= 2", "= 3"), false),
            ("Cargo.lock", LOCK.to_owned() + &LOCK.replace("raft", "other"), true),
            ("Cargo.lock", LOCK.replace("1.0.0", "1.0.1"), false),
        ] {
            assert_eq!(after_writing(path, &text).steps.contains(&Name::Production), is_skipped, "{path}: {text}");
        }
    }

    #[test]
    fn a_guide_is_skipped_only_if_its_examples_and_its_test_are_unchanged() {
        let (name, &[page]) = GUIDES[0] else { panic!("the first guide has one page") };
        let test = Test::example("program", &format!("guides::{name}"), true);
        for (path, text, is_skipped) in [
            (page, PAGE.replace("Prose", "Other prose"), true),
            (page, format!("{PAGE}\nElsewhere:\n\n```sh\nls\n```\n"), true),
            (page, PAGE.replace("true", "false"), false),
            (page, PAGE.replace("sh a", "sh b"), false),
            (page, PAGE.replace("`a`", "`b`"), false),
            (GUIDE_RUNNER, "new".to_owned(), false),
        ] {
            assert_eq!(after_writing(path, &text).contains_test(&test), is_skipped, "{path}: {text}");
        }
    }

    #[test]
    fn nothing_is_skipped_if_the_clone_lacks_the_commit() {
        for text in ["0123456789".repeat(4).as_str(), "HEAD", ""] {
            assert_eq!(after_writing(FULL_CHECK, text), Unchanged::default(), "{text}");
        }
    }

    #[test]
    fn the_rules_name_files_and_tests_that_exist() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        for path in BUILDS.iter().flat_map(|(_, sources)| *sources).chain(&BUILD_SETTINGS) {
            assert_ne!(git(&root, &["ls-files", "--", path]).expect("git works"), "", "{path}");
        }
        let runner = fs::read_to_string(root.join(GUIDE_RUNNER)).expect("the file exists");
        for (name, pages) in GUIDES {
            let test = runner.split("#[test]").find(|test| test.contains(&format!("fn {name}()"))).expect(name);
            let followed: Vec<&str> = test.split('"').filter(|text| text.ends_with(".md")).collect();
            assert_eq!(followed, *pages, "{name}");
        }
    }
}
