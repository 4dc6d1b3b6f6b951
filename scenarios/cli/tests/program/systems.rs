//! Checks that one command line serves both the store and installed programs.

use crate::{QUIET, read, reenact, stdout, write};

/// A program that ends by itself.
const ENDS: &str = "[node.db]\ncommand = 'sleep 3; exit 7'\n[run]\ntime = '5s'\nfaults = ['clock']\n";

#[test]
fn help_and_lists_have_both_systems() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    write(folder.path(), "ends.toml", ENDS);
    let run = |args: &[&str]| stdout(&reenact(folder.path(), args), 0);
    assert!(run(&["help"]).starts_with("Finds bugs") && run(&["help"]).contains("\n  open "));
    assert!(run(&["help", "open"]).contains("--only-files"));
    let has =
        |args: &[&str]| ["tombstone-store", "slow-link"].map(|step| run(args).contains(&format!("do = \"{step}\"")));
    assert_eq!(has(&["list", "steps"]), [true, true]);
    assert_eq!(has(&["list", "steps", "ends.toml"]), [false, true]);
    assert!(run(&["list", "scenarios", "ends.toml"]).contains("> cargo reenact run ends.toml faults"));
}

#[test]
fn only_the_files_that_a_command_tests_choose_its_system() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    write(folder.path(), "ends.toml", ENDS);
    write(folder.path(), "quiet.toml", QUIET);
    write(folder.path(), "snapshot-gc", ENDS);
    let run = |args: &[&str], status| stdout(&reenact(folder.path(), args), status);
    run(&["run", "ends.toml", "--seed", "1", "--out", "out"], 1);
    assert!(read(folder.path(), "out/faults-1.toml").contains("\ntests = \"installed\"\n"));
    assert!(run(&["run", "snapshot-gc", "--seed", "1", "--out", "out"], 0).contains(" snapshot-gc "));

    let both = run(&["replay", "out/faults-1.toml", "quiet.toml"], 1);
    assert!(both.starts_with("crash, as recorded: ") && both.contains("\npass: quiet.toml"), "{both}");
    write(folder.path(), "other.toml", &format!("tests = \"stone\"\n{QUIET}"));
    for (args, message) in [
        (
            &["fuzz", "--plan", "quiet.toml", "--plan", "out/faults-1.toml"][..],
            "tests the system `installed`, not `store`",
        ),
        (&["replay", "other.toml"], "other.toml:1:9: unknown system `stone`, did you mean `store`?"),
        (&["bench", "ends.toml", "--baseline"], "cannot be used with"),
    ] {
        let refused = reenact(folder.path(), args);
        stdout(&refused, 2);
        assert!(String::from_utf8_lossy(&refused.stderr).contains(message), "{refused:?}");
    }
}

#[test]
fn one_replay_runs_the_plans_of_both_systems_with_other_seeds() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    write(folder.path(), "store.toml", QUIET);
    let header = "reenact = 1\nscenario = 'hand-written'\nseed = '1'\n";
    write(folder.path(), "test.toml", &format!("{header}system = \"[test]\\ncommand = 'true'\"\n"));
    let arguments = ["replay", "store.toml", "test.toml", "--present", "--seeds", "1..1"];
    let text = stdout(&reenact(folder.path(), &arguments), 0);
    assert!(text.contains("store.toml:") && text.contains("test.toml:"), "{text}");
}
