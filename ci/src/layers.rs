//! The rules for dependencies between crates and between modules.
//!
//! `CRATES` says which crates a crate may depend on. `NAME_RULES` forbids names in some files of a crate, although the
//! crate as a whole may use them. `harness` and `installed` check the layers within the crates of those names.

mod harness;
mod installed;

use crate::finding::Finding;
use crate::lockfile;
use crate::tokens::{Kind, begins_path, tokens};
use crate::workspace::{File, Workspace};

/// A crate of the workspace. Dependencies include those of tests and build scripts.
pub struct Crate {
    folder: &'static str,
    pub name: &'static str,
    /// The crates of the workspace that it may depend on.
    may_use: &'static [&'static str],
    /// Crates that it must not depend on, not even indirectly. `lockfile` checks this.
    pub never: &'static [&'static str],
}

/// The store, its simulator and what they need. The crates below them work for every system.
const STORE: &[&str] = &["madsim", "node", "raft", "scenarios", "sim"];

/// The crates that simulate a machine know neither plans nor a command line.
const NO_HARNESS: &[&str] = &["harness", "madsim", "node", "raft", "scenarios", "sim"];

pub const CRATES: &[Crate] = &[
    Crate { folder: "failpoints", name: "failpoints", may_use: &[], never: &["madsim", "tokio"] },
    Crate { folder: "sim/seeds", name: "seeds", may_use: &[], never: NO_HARNESS },
    Crate { folder: "sim/text-files", name: "text-files", may_use: &[], never: NO_HARNESS },
    Crate { folder: "sim/disks", name: "disks", may_use: &["seeds"], never: NO_HARNESS },
    Crate { folder: "sim/env", name: "env", may_use: &["events", "failpoints"], never: &["madsim", "raft"] },
    Crate { folder: "sim/events", name: "events", may_use: &[], never: &["clap", "madsim", "raft", "tokio"] },
    Crate {
        folder: "sim/harness",
        name: "harness",
        may_use: &["disks", "events", "failpoints", "histories", "runs", "seeds", "text-files"],
        never: STORE,
    },
    Crate {
        folder: "sim/runs",
        name: "runs",
        may_use: &["disks", "events", "failpoints", "seeds", "text-files"],
        never: &["clap", "harness", "madsim", "node", "raft", "scenarios", "sim"],
    },
    Crate {
        folder: "sim/histories",
        name: "histories",
        may_use: &["text-files"],
        never: &["clap", "madsim", "node", "raft", "scenarios", "sim"],
    },
    Crate {
        folder: "sim/nodes",
        name: "sim",
        may_use: &["cluster", "disks", "env", "failpoints", "harness", "histories"],
        never: &[],
    },
    Crate {
        folder: "sim/installed",
        name: "installed",
        may_use: &["compose", "failpoints", "functions", "harness", "histories", "images", "machine", "text-files"],
        never: STORE,
    },
    Crate { folder: "sim/compose", name: "compose", may_use: &["seeds", "text-files"], never: NO_HARNESS },
    Crate { folder: "sim/images", name: "images", may_use: &[], never: NO_HARNESS },
    Crate { folder: "sim/cluster", name: "cluster", may_use: &["env", "failpoints", "runs"], never: STORE },
    Crate {
        folder: "sim/processes",
        name: "processes",
        may_use: &["cluster", "env", "failpoints", "runs"],
        never: NO_HARNESS,
    },
    Crate {
        folder: "sim/reenact",
        name: "reenact",
        may_use: &["cluster", "env", "failpoints", "harness", "processes", "runs", "sim"],
        never: &["node"],
    },
    Crate { folder: "sim/functions", name: "functions", may_use: &["events"], never: NO_HARNESS },
    Crate { folder: "sim/shim", name: "shim", may_use: &[], never: NO_HARNESS },
    Crate {
        folder: "sim/machine",
        name: "machine",
        may_use: &["disks", "events", "functions", "seeds", "shim"],
        never: NO_HARNESS,
    },
    Crate { folder: "sim/storage", name: "storage", may_use: &["failpoints", "harness", "machine"], never: STORE },
    Crate {
        folder: "scenarios/storage/adapters",
        name: "adapters",
        may_use: &["harness", "storage"],
        never: &["madsim", "node", "scenarios", "sim"],
    },
    Crate {
        folder: "node",
        name: "node",
        may_use: &["engine", "env", "events", "failpoints", "raftlog", "release"],
        never: &["madsim"],
    },
    Crate {
        folder: "node/engine",
        name: "engine",
        // Its tests run on simulated disks.
        may_use: &["env", "events", "failpoints", "release", "sim"],
        never: &["node", "scenarios"],
    },
    Crate {
        folder: "node/raftlog",
        name: "raftlog",
        may_use: &["env", "events", "failpoints", "release"],
        never: &["madsim"],
    },
    Crate { folder: "node/release", name: "release", may_use: &["failpoints"], never: &["madsim", "raft"] },
    Crate {
        folder: "scenarios/store",
        name: "scenarios",
        may_use: &["env", "failpoints", "harness", "node", "sim"],
        never: &["installed"],
    },
    Crate { folder: "scenarios/raft-kv", name: "raft-kv", may_use: &["reenact"], never: &["node"] },
    Crate {
        folder: "scenarios/cli",
        name: "cli",
        may_use: &["cluster", "env", "failpoints", "harness", "installed", "processes", "scenarios"],
        never: &[],
    },
    Crate { folder: "ci", name: "ci", may_use: &[], never: &["madsim"] },
];

/// Names that some files must not use.
struct NameRule {
    /// Prefixes of the paths to which the rule applies.
    files: &'static [&'static str],
    /// Prefixes of the paths that are exempt.
    except: &'static [&'static str],
    /// Crates, or top-level modules of the same crate.
    names: &'static [&'static str],
    /// Whether the rule also forbids other uses of the names, such as `#[cfg(name)]`.
    anywhere: bool,
    remedy: &'static str,
}

const NAME_RULES: &[NameRule] = &[
    NameRule {
        files: &["sim/harness/src/"],
        except: &["sim/harness/src/cli"],
        names: &["anstream", "clap", "comfy_table", "indicatif"],
        anywhere: false,
        remedy: "move it to `cli`; the code below reports through `notices`",
    },
    NameRule {
        files: &["sim/harness/src/"],
        except: &["sim/harness/src/cli", "sim/harness/src/pool"],
        names: &["eprint", "eprintln", "println"],
        anywhere: true,
        remedy: "return the text, or use `notices`; only `cli` prints",
    },
    NameRule {
        files: &["sim/harness/src/"],
        // `overwrite` only compares a file with the stream, and `called` and `invocation` read a child's output.
        except: &[
            "sim/harness/src/cli",
            "sim/harness/src/pool",
            "sim/harness/src/called",
            "sim/harness/src/invocation",
            "sim/harness/src/campaign/overwrite",
        ],
        names: &["stdout"],
        anywhere: true,
        remedy: "return the text, or use `notices`; only `cli` prints",
    },
    NameRule {
        files: &["sim/installed/src/"],
        except: &["sim/installed/src/bin", "sim/installed/src/commands", "sim/installed/src/lib"],
        names: &["cli"],
        anywhere: true,
        remedy: "import it from the module of `harness` that defines it; only commands use the command line",
    },
    NameRule {
        files: &["node/src/", "node/engine/src/", "node/raftlog/src/"],
        except: &[],
        names: &["sim"],
        anywhere: false,
        remedy: "move it to the folder `tests`; the store must not know the simulator",
    },
    NameRule {
        files: &["failpoints/", "node/", "sim/env/", "sim/events/", "sim/harness/", "sim/runs/"],
        except: &[],
        names: &["madsim"],
        anywhere: true,
        remedy: "remove it; this crate must be the same with and without the simulator",
    },
    NameRule {
        files: &["sim/nodes/src/", "sim/nodes/examples/"],
        except: &[],
        names: &["raft"],
        anywhere: false,
        remedy: "move it to sim/nodes/tests; the simulator must work for every system",
    },
    NameRule {
        files: &["scenarios/store/src/", "sim/nodes/src/", "sim/nodes/examples/"],
        except: &["scenarios/store/src/program", "scenarios/store/src/bench"],
        names: &["anyhow", "clap"],
        anywhere: false,
        remedy: "use typed errors and `harness::cli`; only programs need more",
    },
    NameRule {
        files: &["scenarios/", "sim/installed/", "sim/storage/", "sim/nodes/src/", "sim/nodes/examples/"],
        // It only removes the colours from a program's output.
        except: &["sim/installed/src/runners/report.rs"],
        names: &["anstream", "comfy_table", "indicatif"],
        anywhere: false,
        remedy: "use `harness::cli::output`, which prints all tables and progress",
    },
    NameRule {
        files: &["scenarios/store/src/"],
        except: &["scenarios/store/src/sim_env"],
        names: &["sim"],
        anywhere: false,
        remedy: "import it from `crate::sim_env`, the only module that uses the simulator directly",
    },
    NameRule {
        files: &["scenarios/store/src/check.rs", "scenarios/store/src/check/"],
        except: &[],
        names: &["cluster", "nemesis", "sim_env"],
        anywhere: false,
        remedy: "use recorded events instead; checkers see nothing else",
    },
];

pub fn check(workspace: &Workspace) -> Vec<Finding> {
    let mut findings = lockfile::check(workspace);
    findings.extend(workspace.manifests().flat_map(forbidden_dependencies));
    for file in workspace.rust_files() {
        findings.extend(NAME_RULES.iter().flat_map(|rule| forbidden_names(file, rule)));
    }
    findings.extend(harness::check(workspace));
    findings.extend(installed::check(workspace));
    findings
}

fn forbidden_dependencies(file: &File) -> Vec<Finding> {
    let folder = file.path.trim_end_matches("/Cargo.toml");
    let Some(package) = CRATES.iter().find(|package| package.folder == folder) else {
        let problem = format!("the crate in `{folder}` has no layer");
        return vec![Finding::new(file, 1, problem, "add it to the table `CRATES` in ci/src/layers.rs")];
    };
    let manifest = match file.text.parse::<toml::Table>() {
        Ok(manifest) => manifest,
        Err(error) => return vec![Finding::new(file, 1, error.to_string(), "correct the syntax")],
    };
    let is_forbidden =
        |name: &str| CRATES.iter().any(|package| package.name == name) && !package.may_use.contains(&name);
    let line = |name: &str| {
        let declares =
            |line: &str| line.trim_start().strip_prefix(name).is_some_and(|rest| rest.starts_with(['.', ' ', '=']));
        file.text.lines().position(declares).map_or(1, |line| line + 1)
    };
    let finding = |name: String| {
        let problem = format!("`{}` depends on `{name}`", package.name);
        Finding::new(file, line(&name), problem, "remove it; the table `CRATES` in ci/src/layers.rs forbids it")
    };
    dependencies(&manifest, &DEPENDENCIES).into_iter().filter(|name| is_forbidden(name)).map(finding).collect()
}

/// The tables of a manifest that list dependencies. The last one is for tests.
pub const DEPENDENCIES: [&str; 3] = ["dependencies", "build-dependencies", "dev-dependencies"];

/// Returns the name of a package without the prefix that all of ours have.
pub fn short_name(package: &str) -> &str {
    package.strip_prefix("reenact-").unwrap_or(package)
}

/// Returns the names of the dependencies in these tables, including those of single platforms.
pub fn dependencies(manifest: &toml::Table, tables: &[&str]) -> Vec<String> {
    let platforms = manifest.get("target").and_then(toml::Value::as_table);
    let platforms = platforms.into_iter().flat_map(|tables| tables.values().filter_map(toml::Value::as_table));
    let mut names = Vec::new();
    for table in std::iter::once(manifest).chain(platforms) {
        for kind in tables {
            let entries = table.get(*kind).and_then(toml::Value::as_table);
            for (key, value) in entries.into_iter().flatten() {
                let renamed = value.get("package").and_then(toml::Value::as_str);
                names.push(short_name(renamed.unwrap_or(key)).to_owned());
            }
        }
    }
    names
}

fn forbidden_names(file: &File, rule: &NameRule) -> Vec<Finding> {
    let is_in = |places: &[&str]| places.iter().any(|place| file.path.starts_with(place));
    // Lexing is slow, and most files do not even contain the word.
    let is_in_word = |letter: char| letter.is_alphanumeric() || letter == '_';
    let has_word = |name: &&str| {
        file.text.match_indices(name).any(|(at, _)| !file.text[at + name.len()..].starts_with(is_in_word))
    };
    if !is_in(rule.files) || is_in(rule.except) || !rule.names.iter().any(has_word) {
        return Vec::new();
    }
    let tokens = tokens(&file.text);
    let mut findings = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        let Kind::Ident(name) = token.kind else { continue };
        if rule.names.contains(&name) && (rule.anywhere || begins_path(&tokens, at)) {
            findings.push(Finding::new(file, token.line, format!("uses `{name}`"), rule.remedy));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(path: &str, text: &str) -> Vec<(usize, String)> {
        check(&Workspace::of(&[(path, text)])).into_iter().map(|finding| (finding.line, finding.problem)).collect()
    }

    #[test]
    fn the_architecture_page_says_which_crates_a_crate_may_use() {
        let page = include_str!("../../ARCHITECTURE.md");
        for Crate { name, may_use, .. } in CRATES {
            let names: Vec<String> = may_use.iter().map(|name| format!("`{name}`")).collect();
            let cell = if names.is_empty() { "–".to_owned() } else { names.join(", ") };
            let begin = format!("| `{name}` | ");
            let end = format!(" | {cell} |");
            let has_row = page.lines().any(|line| line.starts_with(&begin) && line.ends_with(&end));
            assert!(has_row, "ARCHITECTURE.md does not say that `{name}` may use {cell}");
        }
    }

    #[test]
    fn allowed_dependencies_and_names_have_no_findings() {
        for (path, text) in [
            ("node/Cargo.toml", "[dependencies]\nfailpoints.workspace = true\ntokio.workspace = true\n"),
            ("sim/env/Cargo.toml", "[dependencies]\nfailpoints.workspace = true\n"),
            ("scenarios/store/Cargo.toml", "[dependencies]\nsim.workspace = true\nnode = { workspace = true }\n"),
            ("sim/harness/Cargo.toml", "[dependencies]\nfailpoints.workspace = true\nclap.workspace = true\n"),
            ("node/src/env.rs", "//! Does not use madsim.\nfn a(sim: u8) -> u8 { sim }\n"),
            ("sim/nodes/tests/raft.rs", "use raft::Raft;"),
            ("scenarios/store/src/sim_env/disk.rs", "use node::env::Disk;\nuse sim::Disk as Simulated;"),
            ("scenarios/store/src/cluster.rs", "use node::Store;\nuse crate::sim_env::World;\nuse harness::Stream;"),
            ("scenarios/store/src/check/raft.rs", "use node::Fact;\nlet cluster = 1;"),
            ("scenarios/store/src/program.rs", "use clap::Parser;\nuse crate::plan;"),
        ] {
            assert_eq!(problems(path, text), [], "{path}");
        }
    }

    #[test]
    fn forbidden_dependencies_are_reported_with_their_line() {
        for (path, text, line, problem) in [
            ("node/Cargo.toml", "[dependencies]\nsim.workspace = true\n", 2, "`node` depends on `sim`"),
            ("sim/env/Cargo.toml", "[dependencies]\nnode.workspace = true\n", 2, "`env` depends on `node`"),
            ("node/Cargo.toml", "[dev-dependencies]\nscenarios.workspace = true\n", 2, "`node` depends on `scenarios`"),
            (
                "node/Cargo.toml",
                "[target.'cfg(unix)'.dependencies]\nsim.workspace = true\n",
                2,
                "`node` depends on `sim`",
            ),
            (
                "sim/nodes/Cargo.toml",
                "[dependencies]\nx = { package = \"node\", path = \"y\" }\n",
                1,
                "`sim` depends on `node`",
            ),
            ("sim/harness/Cargo.toml", "[dev-dependencies]\nsim.workspace = true\n", 2, "`harness` depends on `sim`"),
            ("extra/Cargo.toml", "[dependencies]\n", 1, "the crate in `extra` has no layer"),
        ] {
            assert_eq!(problems(path, text), [(line, problem.to_owned())], "{path}");
        }
    }

    #[test]
    fn forbidden_names_are_reported_with_their_line() {
        for (path, text, line, problem) in [
            ("node/src/a.rs", "#[cfg(madsim)]\nfn a() {}", 1, "uses `madsim`"),
            ("sim/nodes/src/a.rs", "fn a() { raft::new() }", 1, "uses `raft`"),
            ("scenarios/store/src/run.rs", "use clap::Parser;", 1, "uses `clap`"),
            ("scenarios/store/src/run.rs", "use node::Store;\nuse sim::World;", 2, "uses `sim`"),
            ("scenarios/store/src/check/raft.rs", "use crate::sim_env::World;", 1, "uses `sim_env`"),
        ] {
            assert_eq!(problems(path, text), [(line, problem.to_owned())], "{path}");
        }
    }
}
