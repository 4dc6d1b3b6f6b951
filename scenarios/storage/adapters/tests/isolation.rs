//! Checks that a store which runs on the real kernel cannot change the host's other files.

use std::process::Command;

#[test]
fn open_and_bench_change_only_the_files_of_the_store() {
    let folder = tempfile::tempdir().expect("a temporary folder can be created");
    let outside = folder.path().join("outside");
    let run = |commit: &str, args: &[&str], status| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_commands"));
        command.env("REENACT_OPEN", format!("touch log; touch {}; true", outside.display()));
        command.env("REENACT_COMMIT", commit);
        command.env("REENACT_READ", "awk '{ v[$1] = $2 } END { for (k in v) if (v[k] != \"\") print k, v[k] }' log");
        let output = command.args(args).current_dir(folder.path()).output().expect("the program starts");
        assert_eq!((output.status.code(), outside.exists()), (Some(status), false), "{output:?}");
    };
    run("true", &["run", "kill", "--seed", "6"], 1);
    run("true", &["open", "target/reenact/kill-6.state", "--out", "store"], 1);
    assert!(folder.path().join("store/log").exists());
    run("cat log - >new && sync && mv new log && sync", &["bench", "--plans", "1", "--repeat", "1"], 0);
}
