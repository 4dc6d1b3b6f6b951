//! Tests that seeds vary the same things wherever a file is.

use crate::{folder::Folder, outcome::expect, own_tests::project};

/// Prints the order of six new files in the current directory.
const LIST: &str = "touch a b c d e f; echo order $(ls -U)";

/// Returns the lines with `marker` in the log of a run.
fn logged(folder: &Folder, seed: u64, marker: &str) -> Vec<String> {
    folder.write("plan.toml", &folder.run(&["plan", "system.toml", "faults", "--seed", &seed.to_string()]).1);
    let found = expect(folder.run(&["replay", "plan.toml", "--log", "info"]), 0, &[]);
    let lines: Vec<String> =
        found.text.lines().filter_map(|line| Some(line.split_once(marker)?.1.to_owned())).collect();
    assert!(!lines.is_empty(), "{found}");
    lines
}

/// Returns a project whose test runs `script` in a new directory on the host's file system.
fn with_test_in_var_tmp(script: &str) -> Folder {
    let folder = project(&format!("cd $(mktemp -d -p /var/tmp) && {script}"));
    folder.write("system.toml", "[test]\ncommand = 'sh check.sh'\nsurroundings = 'shell'\n");
    folder
}

#[test]
fn directory_order_varies_outside_the_simulated_disk() {
    let server = format!("[node.db]\ncommand = 'cd $(mktemp -d); {LIST}; exec sleep 99'\nready = 'true'\n");
    let server = Folder::new(&format!("{server}[run]\ntime = '1s'\nfaults = ['pause']\nwithout = ['aimed-faults']"));
    for folder in [with_test_in_var_tmp(LIST), server] {
        assert_ne!(logged(&folder, 1, "order "), logged(&folder, 2, "order "));
    }
}

#[test]
fn a_busy_host_has_slow_syncs_outside_the_simulated_disk() {
    let script = "cd /var/tmp; : > a; start=$(date +%s); sync a a a a a a a a a a; [ $(date +%s) = $start ]";
    for (knobs, status) in [("", 0), ("sync-time = '1s'", 1)] {
        let folder = Folder::with_knobs(knobs);
        folder.write("check.sh", script);
        expect(folder.replay("[test]\ncommand = 'sh check.sh'\nsurroundings = 'shell'\n", ""), status, &[]);
    }
}
