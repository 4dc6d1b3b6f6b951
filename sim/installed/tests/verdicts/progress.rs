//! Checks that the first verdict appears early, and that a signal interrupts a long run.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    path::Path,
    process::{Command, Stdio},
};

use crate::{
    folder::{CLIENT, Folder},
    outcome::{Outcome, Sign::Is, expect},
};

/// Its server makes calls without end, so a run would last until its timeout.
pub const BUSY: &str = "[node.db]\ncommand = 'sleep 3; exec dd if=/dev/zero of=/dev/null bs=1'\n[run]\ntime = '10h'\n";

#[test]
fn the_first_verdict_comes_before_the_recording_runs() {
    // The set-up fails, so the first run is the only one, and its report says which kind of run it was.
    let folder = Folder::new("[node.db]\ncommand = 'echo bad flag; exit 1'\n");
    let is_recorded = |seed: &u64| folder.run(&["plan", "system.toml", "--seed", &seed.to_string()]).0 != 0;
    let aimed = (1..20).find(is_recorded).expect("some plans need a recording run");
    expect(folder.line(&format!("run system.toml --seeds {aimed}..40")), 3, &[Is("/failures/0/scenario", "faults")]);
    expect(folder.line(&format!("run system.toml --seed {aimed}")), 3, &[Is("/failures/0/scenario", "hand-written")]);
}

#[test]
fn an_interrupted_test_has_no_verdict() {
    let folder = Folder::new(BUSY);
    let mut command = folder.command(&["test", "--json", "--", "dd", "if=/dev/zero", "of=/dev/null", "bs=1M"]);
    command.env("REENACT_PROGRESS", "200ms").stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the program starts");
    let mut lines = BufReader::new(child.stderr.take().expect("it is a pipe")).lines().map_while(Result::ok);
    lines.find(|line| line.contains("`dd`")).expect("a line names the program");
    Command::new("kill").args(["-INT", &child.id().to_string()]).status().expect("the test needs `kill`");
    lines.for_each(drop);
    let output = child.wait_with_output().expect("the program was started");
    expect(Outcome::of_json(&output), 130, &[Is("/test_verdict", "interrupted"), Is("/runs", "0")]);
}

#[test]
fn fail_fast_starts_no_recording_run_after_the_failure() {
    let folder =
        Folder::new(&format!("[node.db]\ncommand = '/here/keeper serve log --loses'\n{CLIENT}faults = ['kill']\n"));
    // The cache keeps the result of each recording run.
    let cached = |name: &str, seeds: &str| {
        let mut command =
            folder.command(&["run", "system.toml", "--json", "--fail-fast", "--jobs", "1", "--seeds", seeds]);
        let found = Folder::finish_json(command.env("REENACT_CACHE", folder.path(name)));
        expect(found, 1, &[Is("/runs", "1")]);
        files_below(&folder.path(name))
    };
    assert_eq!(cached("target/many", "1..20"), cached("target/one", "1..1"));
    Folder::finish(
        folder.command(&["run", "system.toml", "--seeds", "1..2"]).env("REENACT_CACHE", folder.path("target/two")),
    );
    assert!(files_below(&folder.path("target/two")) > files_below(&folder.path("target/one")));
}

fn files_below(path: &Path) -> usize {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    entries.map(|entry| if entry.path().is_dir() { files_below(&entry.path()) } else { 1 }).sum()
}

#[test]
fn a_worker_sends_a_violation_before_its_control_runs() {
    let folder = Folder::new("");
    let system = "[node.db]\ncommand = 'exec /here/keeper serve log'\n[admin.typo]\ncommand = 'false'";
    folder.write_plan(system, "{ at = '0s', do = 'admin', name = 'typo' }");
    let plan = std::fs::read_to_string(folder.path("plan.toml")).unwrap();
    let job = serde_json::json!({ "number": 1, "plan": plan, "options": harness::RunOptions::default() });
    folder.write("job", &format!("{job}\n"));
    let (_, text) = Folder::finish(folder.command(&["worker"]).stdin(std::fs::File::open(folder.path("job")).unwrap()));
    // The controls then blame the system file.
    assert!(text.lines().any(|line| line.starts_with("provisional: ") && line.contains("procedures-end")), "{text}");
    assert!(text.lines().last().unwrap().contains("admin-works"), "{text}");
}
