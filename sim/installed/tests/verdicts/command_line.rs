//! Tests the command line with system files: how it finds them, how it reports known failures, and what it lists.

use std::{fs, os::unix::fs::symlink};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::wording;

pub const IDLE: &str = "[node.db]\ncommand = 'sleep infinity'\n[run]\ntime = '1s'\nfaults = ['clock']\n";

/// A program that never starts again, with a setting that some seeds draw.
pub const FRAGILE: &str = "[choices]\nMARK = ['started', 'other']\n\
                       [node.db]\ncommand = 'test -e started && exit 7; touch $MARK; exec sleep infinity'\n\
                       [run]\ntime = '2s'\nrecovery = '20s'\nfaults = ['kill', 'clock', 'pause']\n";

/// A directory in which commands run as on GitHub.
pub struct Folder(pub TempDir);

impl Folder {
    pub fn new(system: &str) -> Self {
        let folder = Self(tempfile::tempdir().expect("a folder can be made"));
        folder.write("system.toml", system);
        folder
    }

    pub fn write(&self, name: &str, text: &str) {
        let path = self.0.path().join(name);
        fs::create_dir_all(path.with_file_name(""))
            .and_then(|()| fs::write(path, text))
            .expect("the folder is writable");
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.path().join(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
    }

    /// All output of a command on GitHub, after a check of its status.
    pub fn run(&self, arguments: &str, status: i32) -> String {
        let mut command = crate::tested::command();
        command.args(arguments.split(' ')).current_dir(self.0.path()).env("REENACT_CACHE_SIZE", "0");
        command.env("GITHUB_ACTIONS", "true").env("GITHUB_STEP_SUMMARY", "summary.md").env("CLICOLOR_FORCE", "1");
        let output = command.output().expect("the program starts");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert_eq!(output.status.code(), Some(status), "{arguments}: {text}");
        text
    }

    /// The last JSON object of a command.
    pub fn json(&self, arguments: &str, status: i32) -> Value {
        let text = self.run(&format!("{arguments} --json"), status);
        text.lines().rev().find_map(|line| serde_json::from_str(line).ok()).expect("a line is JSON")
    }
}

pub fn assert_contains(text: &str, words: &[&str]) {
    for word in words {
        assert!(text.contains(word), "`{word}` is missing in:\n{text}");
    }
}

#[test]
fn any_valid_toml_is_a_system_file() {
    let folder = Folder::new(IDLE);
    let clean = folder.run("plan system.toml --seed 1", 0);
    for name in ["S.TOML", "no-ending", "system.conf"] {
        folder.write(name, &format!("\u{feff}{}", IDLE.replace('\n', "\r\n")));
        assert_eq!(folder.run(&format!("plan {name} --seed 1"), 0), clean, "{name}");
    }
    for text in [
        "node.db.command = 'sleep infinity'\n",
        "[ node.db ]\ncommand = '''\nreenact=1 sleep infinity'''\n",
        "node = { db = { command = 'sleep infinity' } }\n",
    ] {
        folder.write("other.toml", text);
        assert_contains(&folder.run("plan other.toml --seed 1", 0), &["scenario = \"faults\""]);
    }
}

#[test]
fn the_program_without_the_store_runs_system_files_and_needs_one() {
    let folder = Folder::new(IDLE);
    for (arguments, status, message) in
        [("run", 2, wording::NO_SYSTEM_FILE), ("run system.toml --seed 1 --json", 0, "\"runs\":1,")]
    {
        let mut command = crate::tested::clean_command(env!("CARGO_BIN_EXE_installed"));
        let output = command.args(arguments.split(' ')).current_dir(folder.0.path()).output().expect("it starts");
        assert_eq!(output.status.code(), Some(status), "{output:?}");
        assert_contains(&String::from_utf8_lossy(&[output.stdout, output.stderr].concat()), &[message]);
    }
}

#[test]
fn a_link_finds_the_scripts_beside_its_target() {
    let folder = Folder::new("");
    folder.write("real/system.toml", &IDLE.replace("sleep infinity", "sh /here/serve.sh"));
    folder.write("real/serve.sh", "exec sleep infinity");
    folder.write("links/other", "");
    symlink("../real/system.toml", folder.0.path().join("links/first.toml")).expect("the folder is writable");
    symlink("links/first.toml", folder.0.path().join("second.toml")).expect("the folder is writable");
    folder.run("run second.toml --seed 1", 0);
}

#[test]
fn known_failures_are_reported_and_fail_nothing() {
    let folder = Folder::new(FRAGILE);
    let first = folder.json("run system.toml --seeds 1..8", 1);
    let fingerprint = first["failures"][0]["fingerprint"].to_string();
    let failed = first["failures"].as_array().expect("a list").len();
    let seed = first["failures"][0]["seed"].as_str().expect("a text");
    assert!((1..8).contains(&failed), "{first}");
    assert_contains(&folder.run(&format!("run system.toml --seed {seed} -v"), 1), &[wording::SHRINK_FIRST]);

    folder.write("system.toml", &format!("{FRAGILE}known = [{fingerprint}, 'mended*long ago']\n"));
    let text = folder.run("run system.toml --seeds 1..8 --fail-fast --junit runs.xml", 0);
    let totals = wording::totals_with_known(8, failed);
    assert_contains(&text, &[&totals, wording::KNOWN_FAILURE_LINE, wording::KNOWN_NOT_MET, "::notice "]);
    assert!(!text.contains("::error"), "{text}");
    assert_contains(&folder.read("runs.xml"), &["failures=\"0\"", wording::SKIPPED_AS_KNOWN]);
    assert_eq!(folder.json(&format!("run system.toml --seed {seed}"), 3)["doubts"], json!(["only-known"]));

    let text = folder.run("fuzz system.toml --seeds 1..8 --junit runs.xml --json", 0);
    assert_eq!(text.matches("\"known\":true").count(), failed, "{text}");
    assert!(!text.contains("\"event\":\"shrunk\"") && !text.contains("::error"), "{text}");
    assert_contains(&folder.read("runs.xml"), &["failures=\"0\"", wording::SKIPPED_AS_KNOWN]);
    assert_eq!(folder.json("fuzz system.toml --seeds 1..8", 0)["known_not_met"], json!(["mended*long ago"]));
    assert_eq!(folder.json("corpus list system.toml", 0)["failures"][0]["status"], "known");
    folder.run("report target/reenact/corpus-of/system --out page.html", 0);
    assert_contains(&folder.read("page.html"), &[wording::KNOWN_ON_PAGE]);
    folder.run(&format!("fuzz system.toml --seeds {seed} --corpus one"), 3);

    // Without the entry, the seeds of the campaign prove nothing about the new file.
    folder.write("system.toml", FRAGILE);
    assert_contains(&folder.run("fuzz system.toml --seeds 1..8", 2), &[wording::OTHER_SYSTEM_FILE, "--new-build"]);
    folder.run("fuzz system.toml --seeds 1..8 --new-build --no-shrink", 1);
}

#[test]
fn a_merge_that_cannot_copy_a_failure_counts_no_seed() {
    let folder = Folder::new(FRAGILE);
    let report = folder.json("fuzz system.toml --seeds 1..4 --no-shrink --corpus part", 1);
    let kept = report["failures"][0]["folder"].as_str().expect("a path");
    assert_contains(&folder.run("corpus merge part --corpus all", 1), &[wording::FOUR_SEEDS_MERGED]);
    folder.run(&format!("replay --as-recorded {}/original.toml", kept.replace("part/", "all/")), 0);

    let plan = format!("{kept}/original.toml");
    folder.write(&plan, &folder.read(&plan).replace("\"kill\"", "\"step-of-a-later-build\""));
    assert_contains(
        &folder.run("corpus merge part --corpus other", 2),
        &[wording::NO_SEEDS_MERGED, wording::CANNOT_COPY, kept],
    );
    assert_eq!(folder.json("corpus list --corpus other", 0)["campaign"], Value::Null);
}

#[test]
fn the_list_of_scenarios_has_those_of_the_system_file() {
    let folder = Folder::new(&format!("[admin.compact]\ncommand = 'true'\n{IDLE}"));
    assert_contains(&folder.run("list scenarios system.toml", 0), &["system.toml faults", "system.toml compact"]);
    assert!(!folder.run("list scenarios system.toml --matching c*", 0).contains("system.toml faults"));
}

#[test]
fn the_list_of_calls_says_how_far_each_is_supported() {
    let calls: Value = serde_json::from_str(&Folder::new(IDLE).run("list calls --json", 0)).expect("it is JSON");
    let support = |name: &str| {
        let mut calls = calls.as_array().expect("a list").iter();
        calls.find(|call| call["name"] == name).and_then(|call| call["doc"].as_str()?.split([' ', '.', ':']).next())
    };
    let found = ["read", "futex", "mount", "ptrace"].map(support);
    assert_eq!(found, wording::LEVELS_OF_SUPPORT.map(Some));
}

#[test]
fn init_writes_whole_systems_and_replaces_nothing() {
    let list = Folder::new("").run("init", 0);
    let names: Vec<&str> = list.lines().map_while(|line| line.split_whitespace().next()).collect();
    assert!(names.contains(&"etcd") && names.contains(&"valkey-cluster"), "{list}");
    let findings = include_str!("../../../../FINDINGS.md");
    let headings = findings.lines().filter_map(|line| line.split_once("## "));
    let mut anchors: Vec<String> =
        headings.map(|(_, title)| format!("#{}", title.to_lowercase().replace('\'', "").replace(' ', "-"))).collect();
    anchors.extend(findings.split("<a id=\"").skip(1).map(|rest| format!("#{}", rest.split('"').next().unwrap())));
    for name in names {
        let folder = Folder::new("");
        folder.run(&format!("init {name}"), 0);
        folder.run(&format!("init {name}"), 0);
        assert_contains(&folder.run(&format!("list steps {name}.toml"), 0), &["power-loss"]);
        let system = folder.read(&format!("{name}.toml"));
        let words = system.lines().filter(|line| !line.starts_with('#')).flat_map(|line| line.split([' ', '"', '/']));
        for script in words.filter(|word| word.ends_with(".py") || word.ends_with(".sh")) {
            assert!(!folder.read(script).is_empty(), "{name}: {script}");
        }
        for word in system.split_whitespace() {
            match word.strip_prefix("(FINDINGS.md").and_then(|link| link.split(')').next()) {
                Some(anchor) => assert!(anchors.iter().any(|known| known == anchor), "{name}: {word}"),
                None => assert!(!name.starts_with("valkey") || !word.contains("redis"), "{system}"),
            }
        }
        assert!(name != "valkey" || folder.read("valkey-admin.py").contains("return server.call("));
    }
    let folder = Folder::new("");
    folder.write("etcd.py", "mine");
    assert_contains(&folder.run("init etcd", 2), &["etcd.py"]);
    assert!(folder.read("etcd.py") == "mine" && !folder.0.path().join("etcd.toml").exists());
    assert_contains(&folder.run("init etcetera", 2), &["etcd, "]);
}

#[test]
fn bench_runs_a_system_on_both_kernels() {
    let client = "[client]\ncommand = './keeper set db a 1'\n";
    let folder = crate::folder::Folder::new(&format!("{}{client}[run]\ntime = '1s'\n", crate::folder::SERVER));
    let (status, text) = folder.run(&["bench", "system.toml", "--repeat", "1"]);
    let rows = wording::ROWS_OF_BENCH;
    assert!(status == 0 && rows.iter().all(|row| text.contains(row)), "{text}");
}
