//! Checks that `shrink` takes its shortcuts, and keeps a plan that fails with many seeds.

use std::fs;

use crate::{
    folder::Folder,
    outcome::{
        Sign::{Prints, Says},
        expect,
    },
    wording,
};

/// A server that cannot start again once the file `armed` exists. `arms` makes that file.
fn system(arms: &str) -> String {
    format!(
        "[node.db]\ncommand = '''[ ! -e armed ] || exit 1; ({arms}) & exec sleep 1000'''\n\
         [run]\ntime = '9s'\nrecovery = '3s'\n"
    )
}

#[test]
fn shrinking_begins_with_the_last_round() {
    let folder = Folder::new("");
    let pauses = (0..12).map(|at| format!("{{ at = '{at}00ms', do = 'pause', node = 'db', for = '1ms' }}, "));
    let steps = format!(
        "{}{{ at = '2s', do = 'check' }}, {{ after = 13, do = 'kill', node = 'db' }}, {{ after = 14, do = 'mark' }}",
        pauses.collect::<String>()
    );
    folder.write_plan(&system("touch armed"), &steps);
    let (status, text) = folder.run(&["shrink", "plan.toml", "--jobs", "1"]);
    expect((status, text.clone()), 0, &[Says(wording::ONE_STEP_LEFT), Prints("do = \"kill\"")]);
    // One attempt finds the kill, and one takes back the early end of its run.
    let attempts = |text: &str| -> u64 {
        text.split(wording::BEFORE_ATTEMPTS).nth(1).and_then(|rest| rest.split(' ').next()?.parse().ok()).expect(text)
    };
    folder.write_plan(&system("touch armed"), "{ at = '2s', do = 'kill', node = 'db' }");
    assert_eq!(attempts(&text), attempts(&folder.run(&["shrink", "plan.toml", "--jobs", "1"]).1) + 2, "{text}");
}

#[test]
fn the_regression_test_keeps_the_time_that_fails_with_more_seeds() {
    // With one seed in eight, any kill fails. With the others, only a late one does.
    let system = system("[ $(od -An -N1 -tu1 /dev/urandom) -lt 32 ] || sleep 7; touch armed");
    let folder = Folder::new("");
    folder.write_plan(&system, "{ at = '0s', do = 'kill', node = 'db' }");
    let fails =
        |seed: &u64| folder.run(&["replay", "plan.toml", "--bisect", "--seeds", &format!("{seed}..{seed}")]).0 == 1;
    let lucky = (1..=100).find(fails).expect("an early kill fails with some seeds");
    folder.write_plan(&system, "{ at = '8s', do = 'kill', node = 'db' }");
    let plan = fs::read_to_string(folder.path("plan.toml")).expect("it was just written");
    folder.write("plan.toml", &plan.replace("seed = '1'", &format!("seed = '{lucky}'")));
    let folder = folder.explaining();
    expect(folder.run(&["shrink", "plan.toml", "-o", "kept.toml"]), 0, &[]);
    let kept = fs::read_to_string(folder.path("kept.toml")).expect("a shrunk plan");
    assert!(kept.split_once("stronger =").is_some_and(|(_, test)| test.contains("\"8s\"")), "{kept}");
}
