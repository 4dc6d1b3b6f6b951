//! Tests the invariants that read the events of a run.

use crate::{
    folder::Folder,
    outcome::{
        Sign::{All, Class, Fingerprint, Impossible, Is, Machine, Met, NoVerdict, Prints, Quotes},
        expect,
    },
};

/// Each machine leads a term at each start. With `$FORGETS`, it reuses the term of the first machine after a restart.
const SERVER: &str = r#"
case $NODE in db-1) term=10 ;; *) term=20 ;; esac
echo >> starts
starts=$(wc -l < starts)
[ -n "$FORGETS" ] && [ $starts -gt 1 ] && term=10 starts=1
echo "{\"level\":\"INFO\",\"fields\":{\"message\":\"leads\",\"term\":$((term + starts))}}"
exec sleep 1d
"#;

const AWK: &str = r#"
/"message":"leads"/ {
    match($0, /"number":[0-9]+/); number = substr($0, RSTART + 9, RLENGTH - 9)
    match($0, /"term":[0-9]+/); term = substr($0, RSTART, RLENGTH)
    if (seen[term]++) { broken = number " a term has two leaders"; exit }
    checked++
}
END { print broken ? broken : checked + 0; exit broken ? 99 : 0 }
"#;

const PYTHON: &str = r#"
import reenact

leaders = {}
for event in reenact.events():
    if event.fields.get("message") == "leads":
        first = leaders.setdefault(event.fields["term"], event.machine)
        event.check(first == event.machine, f"{first} has led the term")
"#;

const KILL: &str = "{ at = '300ms', do = 'kill', node = 'db-2', down = '100ms' }";

fn folder() -> Folder {
    let folder = Folder::new("");
    for (name, text) in [("server.sh", SERVER), ("leaders.awk", AWK), ("leaders.py", PYTHON)] {
        folder.write(name, text);
    }
    folder
}

fn without_invariant(forgets: &str) -> String {
    format!(
        "[node.db]\ncount = 2\ncommand = 'FORGETS={forgets} exec sh /here/server.sh'\nready = 'true'\n\
         [run]\ntime = '1s'\nfaults = ['kill']\nwithout = ['aimed-faults']\n"
    )
}

fn system(forgets: &str, command: &str) -> String {
    format!("[invariant.one-leader]\ncommand = '{command}'\nproperty = 'events'\n{}", without_invariant(forgets))
}

#[test]
fn the_report_points_at_the_event_that_breaks_the_rule() {
    let folder = folder();
    folder.expect(&system("", "awk -f leaders.awk"), KILL, 0, Met(&["invariant", "one-leader"]));
    let signs = [Class("safety"), Machine("db-2"), Quotes("a term has two leaders"), Quotes("\"term\":11")];
    expect(folder.replay(&system("yes", "awk -f leaders.awk"), KILL), 1, &signs);
    expect(folder.run(&["replay", "plan.toml"]), 1, &[Prints("400ms: `one-leader`")]);
}

#[test]
#[ignore = "slow: it needs Python"]
fn the_python_module_reads_the_events() {
    let folder = folder();
    folder.expect(&system("", "python3 leaders.py"), KILL, 0, Met(&["invariant", "one-leader"]));
    folder.expect(&system("yes", "python3 leaders.py"), KILL, 1, Quotes("db-1 has led the term"));
    folder.write("leaders.py", &PYTHON.replace("\"term\"", "\"epoch\""));
    folder.expect(&system("yes", "python3 leaders.py"), KILL, 3, All(&[NoVerdict("invariant-works"), Quotes("epoch")]));
}

#[test]
#[ignore = "slow: it needs Python"]
fn a_second_loop_or_an_unusual_json_line_hides_no_event() {
    let folder = folder();
    let first_loop = "import reenact\nfor event in reenact.events(): event.check(True)\n";
    folder.write("leaders.py", &format!("{first_loop}{PYTHON}"));
    folder.write("server.sh", &SERVER.replace(r#"\"INFO\""#, "NaN"));
    folder.expect(&system("", "python3 leaders.py"), KILL, 0, Met(&["invariant", "one-leader"]));
    folder.expect(&system("yes", "python3 leaders.py"), KILL, 1, Quotes("db-1 has led the term"));
    folder.write("server.sh", &SERVER.replace(r#"\"INFO\""#, "INFO"));
    folder.expect(&system("yes", "python3 leaders.py"), KILL, 3, NoVerdict("invariant-works"));
}

#[test]
fn a_rule_passes_over_an_invalid_json_line_only_if_it_says_so() {
    let folder = folder();
    let with_last_line = |line: &str| SERVER.replace("exec sleep", &format!("echo '{line}'\nexec sleep"));
    folder.write("server.sh", &with_last_line(r#"{"term": nil}"#));
    folder.expect(&system("", "echo 3"), KILL, 3, NoVerdict("invariant-works"));
    folder.expect(&system("", "echo 3 handles-null"), KILL, 0, Met(&["invariant", "one-leader"]));
    folder.write("server.sh", &with_last_line(r#"{"term": "cut o"#));
    folder.expect(&system("", "echo 3"), KILL, 0, Met(&["invariant", "one-leader"]));
}

#[test]
fn a_command_that_crashes_hangs_or_matches_nothing_gives_no_pass() {
    let folder = folder();
    for command in ["echo 3; exit 1", "kill -SEGV $$", "sleep 1d", "true", "echo fine", "echo 9999 no; exit 99"] {
        folder.expect(&system("", command), KILL, 3, NoVerdict("invariant-works"));
    }
    folder.write("system.toml", &system("", "echo 0"));
    expect(folder.line("run system.toml --seeds 1..2"), 3, &[Impossible(&["invariant", "one-leader"], &["no-event"])]);
}

#[test]
fn the_command_sees_faults_and_does_not_change_the_run() {
    let folder = folder();
    let kinds = "grep -cE \"kind.:.(fault|process-exited|process-started|healed).,\" | grep -x 6";
    let checked = expect(folder.log(&system("", kinds), KILL), 0, &[]);
    let plain = expect(folder.log(&without_invariant(""), KILL), 0, &[]);
    assert!(checked.run()["trace"].is_string() && checked.run()["trace"] == plain.run()["trace"], "{checked}");
}

#[test]
fn a_broken_rule_shrinks_is_known_and_serves_as_a_regression_test() {
    let folder = folder();
    let broken = system("yes", "awk -f leaders.awk");
    folder.write_plan(&broken, &format!("{KILL}, {{ at = '100ms', do = 'pause', node = 'db-1', for = '50ms' }}"));
    expect(folder.line("shrink plan.toml -o small.toml"), 0, &[Prints("a term has two leaders")]);
    assert!(!std::fs::read_to_string(folder.path("small.toml")).unwrap().contains("pause"));

    folder.accept_weak("small.toml");
    folder.write("system.toml", &broken);
    let found = expect(folder.line("replay small.toml --system system.toml"), 1, &[Fingerprint("invariants/")]);
    folder.write("system.toml", &format!("{broken}known = [{:?}]\n", found.fingerprint()));
    expect(folder.line("replay small.toml --system system.toml"), 3, &[Is("/plans/0/runs/0/known", "true")]);
    folder.write("system.toml", &system("", "awk -f leaders.awk"));
    expect(folder.line("replay small.toml --system system.toml"), 0, &[Class("pass")]);
}

#[test]
fn the_lines_of_a_log_file_come_before_the_exit_of_their_server() {
    let folder = Folder::new("");
    folder.write(
        "alive.awk",
        r#"/"process-started"/ { up = 1 } /"process-exited"/ { up = 0 }
        /tick/ { if (!up) { broken = NR " a dead server prints"; exit }; checked++ }
        END { print broken ? broken : checked + 0; exit broken ? 99 : 0 }"#,
    );
    let system = "[node.db]\ncommand = 'while sleep 0.005; do echo tick >> db.log; done'\nready = 'true'\n\
        logs = ['db.log']\n[invariant.alive]\ncommand = 'awk -f alive.awk'\nproperty = 'events'\n[run]\ntime = '1s'\n";
    let steps = "{ at = '318ms', do = 'kill', node = 'db', down = '100ms' }, \
        { at = '643ms', do = 'power-loss', node = 'db', down = '100ms' }";
    folder.expect(system, steps, 0, Met(&["invariant", "alive"]));
}
