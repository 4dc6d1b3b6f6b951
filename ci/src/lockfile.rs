//! The rules for `Cargo.lock`: banned crates, sources of crates, and dependency trees.
//!
//! These rules need only Rust and a C compiler. `ci/jobs/advisories` checks security advisories with `cargo deny`.

use std::collections::{BTreeSet, VecDeque};

use serde::Deserialize;

use crate::finding::Finding;
use crate::layers::{CRATES, DEPENDENCIES, dependencies, short_name};
use crate::workspace::{File, Workspace};

/// Crates that no crate may depend on, even indirectly, and the reasons.
const BANNED: [(&str, &str); 3] = [
    ("fail", "it has one registry per process and blocks threads; use the crate `failpoints`"),
    ("openssl-sys", "it needs a C library that many machines lack"),
    ("protobuf-src", "it compiles protoc; the messages of this workspace do not need protoc"),
];

/// The exception: `adapters` tests libraries of others, which may use this crate.
const ALLOWED: (&str, &str) = ("adapters", "fail");

const CRATES_IO: &str = "registry+https://github.com/rust-lang/crates.io-index";

#[derive(Deserialize)]
struct Lockfile {
    #[serde(rename = "package")]
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    version: String,
    /// `None` if the package is in a local folder.
    source: Option<String>,
    /// `NAME`, or `NAME VERSION` if the file contains several versions.
    #[serde(default)]
    dependencies: Vec<String>,
}

pub fn check(workspace: &Workspace) -> Vec<Finding> {
    let Some(file) = workspace.lockfile() else { return Vec::new() };
    let mut packages = match toml::from_str(&file.text) {
        Ok(Lockfile { packages }) => packages,
        Err(error) => return vec![Finding::new(file, 1, error.to_string(), "run `cargo generate-lockfile`")],
    };
    for name in packages.iter_mut().flat_map(|package| package.dependencies.iter_mut().chain([&mut package.name])) {
        *name = short_name(name).to_owned();
    }
    workspace.manifests().for_each(|manifest| leave_out_tests(manifest, &mut packages));
    let foreign = packages.iter().filter_map(|package| foreign_source(file, package));
    foreign.chain(forbidden_in_trees(file, &packages)).collect()
}

/// Removes the dependencies that only the tests of a crate have. `Cargo.lock` does not mark them, and other
/// crates do not get them.
fn leave_out_tests(manifest: &File, packages: &mut [Package]) {
    let Ok(manifest) = manifest.text.parse::<toml::Table>() else { return };
    let name = manifest.get("package").and_then(|package| package.get("name")).and_then(toml::Value::as_str);
    let Some(package) = packages.iter_mut().find(|package| Some(&*package.name) == name.map(short_name)) else {
        return;
    };
    let [used @ .., tests] = &DEPENDENCIES;
    let (used, tests) = (dependencies(&manifest, used), dependencies(&manifest, &[tests]));
    package.dependencies.retain(|entry| {
        let name = entry.split(' ').next().unwrap_or_default();
        used.iter().any(|used| used == name) || !tests.iter().any(|test| test == name)
    });
}

/// Returns the line that names the package.
fn line(file: &File, package: &Package) -> usize {
    let names_it = |line: &str| Some(short_name(line.strip_prefix("name = \"")?.strip_suffix('"')?) == package.name);
    file.text.lines().position(|line| names_it(line) == Some(true)).map_or(1, |line| line + 1)
}

fn foreign_source(file: &File, package: &Package) -> Option<Finding> {
    let is_allowed = match &package.source {
        Some(source) => source == CRATES_IO,
        None => CRATES.iter().any(|ours| ours.name == package.name),
    };
    let source = package.source.as_deref().unwrap_or("a folder outside of the workspace");
    let problem = format!("`{}` comes from {source}", package.name);
    (!is_allowed).then(|| Finding::new(file, line(file, package), problem, "use a release from crates.io"))
}

/// Reports crates of the workspace that depend, even indirectly, on a crate that they must never use.
fn forbidden_in_trees(file: &File, packages: &[Package]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for ours in CRATES {
        let Some(package) = packages.iter().find(|package| package.name == ours.name) else { continue };
        let layer = ours.never.iter().map(|name| (*name, "its layer forbids it"));
        let banned = BANNED.into_iter().filter(|(name, _)| (ours.name, *name) != ALLOWED);
        for (name, reason) in layer.chain(banned) {
            if let Some(chain) = chain(packages, package, name) {
                let problem = format!("`{}` depends on `{name}`: {reason}", ours.name);
                let remedy = format!("break this chain of dependencies: {}", chain.join(" -> "));
                findings.push(Finding::new(file, line(file, package), problem, remedy));
            }
        }
    }
    findings
}

/// Returns the names of the shortest chain of dependencies from one package to another.
fn chain<'a>(packages: &'a [Package], from: &'a Package, to: &str) -> Option<Vec<&'a str>> {
    let mut seen = BTreeSet::new();
    let mut queue = VecDeque::from([(from, vec![&*from.name])]);
    while let Some((package, chain)) = queue.pop_front() {
        if package.name == to {
            return Some(chain);
        }
        for next in packages.iter().filter(|next| package.dependencies.iter().any(|entry| is_entry_for(entry, next))) {
            if seen.insert((&next.name, &next.version)) {
                queue.push_back((next, [&chain[..], &[&*next.name]].concat()));
            }
        }
    }
    None
}

/// Whether an entry in a list of dependencies means this package.
fn is_entry_for(entry: &str, package: &Package) -> bool {
    let mut parts = entry.split(' ');
    parts.next() == Some(&package.name) && parts.next().is_none_or(|version| version == package.version)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a file with these packages: name, source and dependencies.
    fn problems(packages: &[(&str, Option<&str>, &[&str])]) -> Vec<String> {
        let mut text = String::new();
        for (name, source, dependencies) in packages {
            let source = source.map_or(String::new(), |source| format!("source = \"{source}\"\n"));
            text += &format!(
                "[[package]]\nname = \"{name}\"\nversion = \"1.0.0\"\n{source}dependencies = {dependencies:?}\n\n"
            );
        }
        let findings = check(&Workspace::of(&[("Cargo.lock", &text)]));
        findings.into_iter().map(|finding| format!("{}: {}", finding.line, finding.problem)).collect()
    }

    #[test]
    fn crates_from_crates_io_and_the_workspace_are_allowed() {
        let packages: [(_, _, &[_]); 3] =
            [("harness", None, &["failpoints", "clap"]), ("failpoints", None, &[]), ("clap", Some(CRATES_IO), &[])];
        assert_eq!(problems(&packages), [""; 0]);
    }

    #[test]
    fn banned_crates_are_reported() {
        for (name, reason) in BANNED {
            let used_by = |ours| problems(&[(name, Some(CRATES_IO), &[]), (ours, None, &[name])]);
            assert_eq!(used_by("harness"), [format!("8: `harness` depends on `{name}`: {reason}")]);
            assert_eq!(used_by("adapters").is_empty(), ("adapters", name) == ALLOWED);
        }
    }

    #[test]
    fn other_sources_are_reported() {
        let git = "git+https://example.org/raft#0123";
        assert_eq!(problems(&[("raft", Some(git), &[])]), [format!("2: `raft` comes from {git}")]);
        assert_eq!(problems(&[("raft", None, &[])]), ["2: `raft` comes from a folder outside of the workspace"]);
    }

    #[test]
    fn dependencies_of_tests_are_left_out() {
        let lock = |used: &str| {
            let package = |name, dependencies| {
                format!("[[package]]\nname = \"{name}\"\nversion = \"1.0.0\"\ndependencies = [{dependencies}]\n")
            };
            let manifest = format!("[package]\nname = \"engine\"\n[{used}]\nsim.workspace = true\n");
            let lock = [package("node", "\"engine\""), package("engine", "\"sim\""), package("sim", "\"madsim\"")];
            let lock = lock.concat()
                + &package("madsim", "").replace("dependencies", &format!("source = \"{CRATES_IO}\"\ndependencies"));
            check(&Workspace::of(&[("Cargo.lock", &lock), ("node/engine/Cargo.toml", &manifest)]))
        };
        assert_eq!(lock("dev-dependencies"), []);
        assert_eq!(lock("dependencies").len(), 1);
    }

    #[test]
    fn indirect_dependencies_are_reported() {
        let packages: [(_, _, &[_]); 4] = [
            ("harness", None, &["runtime 1.0.0"]),
            ("runtime", Some(CRATES_IO), &["harmless 2.0.0", "madsim"]),
            ("harmless", Some(CRATES_IO), &["raft"]),
            ("madsim", Some(CRATES_IO), &[]),
        ];
        assert_eq!(problems(&packages), ["2: `harness` depends on `madsim`: its layer forbids it"]);
    }
}
