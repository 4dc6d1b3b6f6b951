//! Tests invariants with `survives`, and operations that Reenact has no model for, using the `records` server of
//! `keeper`.

use std::process::Command;

use crate::{
    folder::Folder,
    outcome::{
        Sign::{
            All, Checked, CheckedTimes, Doubt, Excuse, Fingerprint, Gap, Is, Machine, NoVerdict, Not, Passed, Prints,
            Quotes, Says, Unmet,
        },
        expect,
    },
    wording,
};

const APPLY: &str = "{ at = '0s', do = 'apply', operations = ['put a colour=red size=1', 'put b size=?'] }";
const RESTART: &str = "{ after = 1, do = 'restart', node = 'db' }";
const ROLLBACK: &str =
    "{ after = 1, do = 'upgrade', node = 'db' }, { after = 2, wait = '1s', do = 'upgrade', node = 'db', back = true }";

/// A shell script that draws 12 operations, of which the fifth is the only one with a colour.
const GENERATOR: &str = r#"read -r field; for n in $(seq 12); do
    echo "put r$((SEED % 100 + n)) $field=$n weight=?$([ $n != 5 ] || echo ' colour=red')"; done"#;

/// A system file with these switches of the server, and further lines for its invariant.
fn system(switches: &str, more: &str) -> String {
    format!(
        "[node.db]\ncommand = '/here/keeper records {switches}'\nupgrade = 'RELEASE=new /here/keeper records {switches}'\n\
         [admin.compact]\ncommand = './keeper compact $NODE'\n\
         [workload.operations]\napply = './keeper apply $NODE'\ngenerate = 'sh generate.sh'\n\
         learn = './keeper fields $NODE >&2 && echo size'\n\
         [run]\nrecovery = '3s'\nfaults = ['kill', 'restart', 'power-loss', 'upgrade']\n\
         [invariant.state]\ncommand = './keeper fields $NODE'\nholds = 'survives'\n{more}"
    )
}

fn project(system: &str) -> Folder {
    let folder = Folder::new(system);
    folder.write("generate.sh", GENERATOR);
    folder
}

/// The steps that begin an operation of two fields, and kill the server at an event.
fn interrupted(event: &str) -> String {
    format!(
        "{APPLY}, {{ after = 1, do = 'begin', operation = 'put a size=? weight=?' }}, \
         {{ after = 2, on = {{ {event} }}, within = '1s', do = 'await', optional = true }}, \
         {{ after = 3, do = 'kill', node = 'db' }}"
    )
}

#[test]
fn a_field_that_a_restart_a_rollback_or_an_admin_command_loses_is_found() {
    let folder = Folder::new("");
    for (switch, steps, sign) in [
        ("restart", RESTART, All(&[Fingerprint("survives/lost/state: colour"), Quotes("- colour a red")])),
        ("rollback", ROLLBACK, Fingerprint("survives/lost/state: size")),
        (
            "compact",
            "{ after = 1, do = 'admin', name = 'compact' }",
            All(&[Fingerprint("survives/lost/state: size"), Quotes("- size a 1")]),
        ),
        (
            "lazy",
            // This draw loses all unsynced writes.
            "{ after = 1, do = 'power-loss', node = 'db', disk = 'posix', draw = 5 }",
            Fingerprint("survives/lost/state: colour"),
        ),
    ] {
        folder.expect(&system(switch, ""), &format!("{APPLY}, {steps}"), 1, sign);
        folder.expect(&system("", ""), &format!("{APPLY}, {steps}"), 0, Checked("survives"));
    }
}

#[test]
fn a_start_that_goes_wrong_later_or_for_ever_is_found() {
    let steps = format!("{APPLY}, {RESTART}, {{ after = 2, do = 'compare-state' }}");
    for (second_start, sign) in [
        ("(sleep 1; /here/keeper compact db) &", Fingerprint("survives/lost/state: size")),
        ("exit 1;", Fingerprint("comes-back/")),
        ("exec timeout 2 /here/keeper records restart;", Fingerprint("survives/lost/state: colour")),
    ] {
        let command = format!("restart = 'always'\ncommand = 'if [ -e records ]; then {second_start} fi; exec /here/");
        Folder::new("").expect(&system("compact", "").replace("command = '/here/", &command), &steps, 1, sign);
    }
}

#[test]
fn only_text_on_the_standard_output_is_a_state() {
    let steps = format!("{APPLY}, {RESTART}");
    for (more, status, sign) in [
        ("echo $(date +%N) >&2; echo $(date +%N) >/dev/stderr", 0, Checked("survives")),
        ("ls /none$(date +%N) 2>&1 || true", 1, Fingerprint("survives/")),
        ("printf \"byte \\376\"", 0, Checked("survives")),
    ] {
        let system = system("", "").replace("fields $NODE'", &format!("fields $NODE; {more}'"));
        Folder::new("").expect(&system, &steps, status, sign);
    }
}

#[test]
fn a_crash_must_leave_all_of_an_operation_or_nothing() {
    let (folder, at_write) = (Folder::new(""), interrupted("fact = 'file-written'"));
    folder.expect(&system("halves", ""), &at_write, 1, Fingerprint("survives/half-done/state: weight"));
    // The values are random, so only the control knows the state after the operation.
    for event in ["fact = 'message-received'", "fact = 'file-written'", "fact = 'file-written', nth = 9"] {
        folder.expect(&system("", ""), &interrupted(event), 0, Checked("survives"));
    }
    let in_two = |switches| {
        let other = "[invariant.other]\ncommand = './keeper fields $NODE | sed /^size/d'\nholds = 'survives'";
        system(switches, other).replace("fields $NODE'", "fields $NODE | sed /^weight/d'")
    };
    folder.expect(&in_two("halves"), &at_write, 1, Fingerprint("survives/half-done/other: weight"));
    folder.expect(&in_two(""), &at_write, 0, Checked("survives"));
    let excused = system("halves", "").replace("[run]", "not-atomic = 'put *=* *=*'\n[run]");
    // The only comparison is excused, so the plan neither fails nor passes.
    folder.expect(&excused, &at_write, 3, Excuse(&["not-atomic"]));
    // An operation that was acknowledged before the crash must stay, whether it is atomic or not.
    let late = interrupted("fact = 'file-written', nth = 9").replace("size=? ", "colour=blue ");
    folder.expect(
        &excused.replace("halves", "restart"),
        &late.replace("colour=red ", ""),
        1,
        Quotes("- colour a blue"),
    );
}

#[test]
fn deadlines_ignored_lines_and_admin_tables_excuse_only_their_own_lines() {
    let folder = Folder::new("");
    let expiring = |seconds| {
        let apply = APPLY.replace("'put b size=?'", &format!("'put b size=2', 'expire a {seconds}'"));
        format!("{apply}, {}", RESTART.replace("do =", "wait = '2s', do ="))
    };
    folder.expect(&system("restart", ""), &expiring(1), 0, Checked("survives"));
    folder.expect(&system("restart", ""), &expiring(4), 0, Gap(&["expired-lines", "state"]));
    folder.expect(&system("restart", ""), &expiring(100), 1, Fingerprint("survives/lost/state: colour"));
    let steps = format!("{APPLY}, {RESTART}");
    folder.expect(&system("restart", "ignore = 'colour *'"), &steps, 0, Excuse(&["ignored-lines", "state", "colour"]));
    folder.expect(
        &system("restart", "ignore = ['colour b *', 'size *']"),
        &steps,
        1,
        All(&[Fingerprint("survives/lost/state: colour"), Quotes("- colour a red")]),
    );
    let changing = system("compact restart", "").replace("compact $NODE'", "compact $NODE'\nchanges-state = true");
    let compact = format!("{APPLY}, {{ after = 1, do = 'admin', name = 'compact' }}");
    folder.expect(&changing, &compact, 3, Excuse(&["changed-state", "compact"]));
    let then = "{ after = 2, do = 'read-state' }, { after = 3, do = 'restart', node = 'db' }";
    folder.expect(
        &changing,
        &format!("{compact}, {then}"),
        1,
        All(&[Fingerprint("survives/lost/state: colour"), Quotes("- colour a red")]),
    );
}

#[test]
fn a_run_goes_on_after_a_known_difference() {
    let folder = Folder::new("");
    let known = |switches, entry| system(switches, "").replace("[run]", &format!("[run]\nknown = '{entry}'"));
    let steps = format!(
        "{APPLY}, {RESTART}, {{ after = 2, do = 'compare-state' }}, {{ after = 3, do = 'admin', name = 'compact' }}"
    );
    for entry in ["state: colour", "state: colour when restart"] {
        folder.expect(&known("restart compact", entry), &steps, 1, Fingerprint("survives/lost/state: size"));
    }
    folder.expect(&known("restart", "state: colour when kill"), &steps, 1, Fingerprint("survives/lost/state: colour"));
    let found = expect(project(&known("restart", "state: colour")).line("run system.toml faults --seeds 1..3"), 0, &[]);
    assert!(found.json["evidence"]["known"]["survives/lost/state: colour"].is_u64(), "{found}");
}

#[test]
fn operations_that_test_nothing_do_not_pass() {
    let many = format!("{{ at = '0s', do = 'apply', operations = {:?} }}, {RESTART}", ["put a size=1"; 10]);
    for (from, to, sign) in [
        ("./keeper apply $NODE", "true", All(&[Says(wording::STATE_UNCHANGED), Quotes("10 ")])),
        ("./keeper apply $NODE", "echo no access; false", All(&[NoVerdict("apply-works"), Quotes("no access")])),
        ("command = './keeper fields $NODE'", "command = 'echo fixed line'", Says(wording::STATE_UNCHANGED)),
        (
            "command = './keeper fields $NODE'",
            "command = 'false'",
            All(&[NoVerdict("invariant-works"), Quotes("`state`")]),
        ),
        ("holds = 'survives'", "holds = 'survives'\nignore = '*'", Says(wording::STATE_UNCHANGED)),
    ] {
        Folder::new("").expect(&system("restart", "").replace(from, to), &many, 3, sign);
    }
    let objecting = system("", "").replace("./keeper apply $NODE", "echo two answers; exit 99");
    Folder::new("").expect(&objecting, &many, 1, Fingerprint("invariants/objection/apply: two answers"));
}

#[test]
fn the_state_of_other_clients_survives_too() {
    let system = |switch: &str, state: &str| {
        format!(
            "[node.db]\ncommand = '/here/keeper serve log {switch}'\n\
             [client]\nwrite = './keeper set db $KEY $VALUE'\nread = './keeper get db $KEY'\nevery = '50ms'\n\
             [invariant.state]\ncommand = '{state}'\nholds = 'survives'\n[run]\ntime = '6s'\nrecovery = '3s'\n"
        )
    };
    let (folder, dump) = (Folder::new(""), "./keeper dump $NODE");
    let steps = format!("{{ at = '1s', do = 'read-state' }}, {RESTART}, {{ after = 2, do = 'compare-state' }}");
    folder.expect(&system("", dump), &steps, 0, CheckedTimes("survives", 1));
    // No client asks for the key that this server invents.
    folder.expect(&system("--invents", dump), &steps, 1, Quotes("+ ghost ghost"));
    folder.expect(&system("", "date +now%N"), &steps, 3, Says(wording::STATE_KEEPS_CHANGING));
}

#[test]
fn a_comparison_of_states_outlasts_time_with_a_client_that_prints_its_history() {
    let system = |switch: &str| {
        format!(
            "[node.db]\ncommand = '/here/keeper serve log {switch}'\n\
             [client]\ncommand = './keeper work'\nread = './keeper get db \"$KEY\"'\n\
             [invariant.state]\ncommand = './keeper dump $NODE'\nholds = 'survives'\n\
             [run]\ntime = '2s'\nrecovery = '3s'\n"
        )
    };
    let steps = "{ at = '1s', do = 'read-state' }, { after = 1, wait = '5s', do = 'restart', node = 'db' }, \
                 { after = 2, do = 'compare-state' }";
    let folder = Folder::with_knobs("overtime = '30s'");
    folder.expect(&system(""), steps, 0, CheckedTimes("survives", 1));
    folder.expect(&system("--invents"), steps, 1, Quotes("+ ghost ghost"));
}

#[test]
fn copies_are_compared_line_by_line() {
    // The two servers know nothing of each other.
    let two = system("", "").replace("[node.db]", "[node.db]\ncount = 2");
    let equal = two.replace("'survives'", "['survives', 'equal-at-rest']");
    Folder::new("").expect(
        &equal,
        APPLY,
        1,
        All(&[Fingerprint("survives/lost/state: colour"), Machine("db-2"), Quotes("- colour a red")]),
    );
    Folder::new("").expect(
        &two,
        &format!("{APPLY}, {}", RESTART.replace("db", "db-1")),
        0,
        CheckedTimes("survives", 4),
    );
}

#[test]
#[ignore = "night: it searches many seeds"]
fn random_plans_find_each_switch_and_pass_the_sound_server() {
    for (switch, scenario, seeds, fingerprint) in [
        ("restart", "faults", "1..4", "survives/lost/state: colour"),
        ("rollback", "upgrade-rollback", "1..4", "survives/lost/state: size"),
        ("halves", "faults", "1..40", "survives/half-done/state: "),
    ] {
        let arguments = ["run", "system.toml", scenario, "--seeds", seeds, "--fail-fast", "--jobs", "1"];
        expect(project(&system(switch, "")).outcome(&arguments), 1, &[Fingerprint(fingerprint)]);
    }
    // Only a new reading after this table can show what the next start loses.
    let changing = system("", "").replace("compact $NODE'", "compact $NODE'\nchanges-state = true");
    let (_, plan) = project(&changing).run(&["plan", "system.toml", "compact", "--seed", "1"]);
    assert!(plan.contains("do = \"read-state\""), "{plan}");
    let signs = [Checked("survives"), Not(&Gap(&[])), Not(&Unmet(&[], &[]))];
    expect(project(&system("", "")).line("run system.toml --seeds 1..12"), 0, &signs);
}

#[test]
#[ignore = "night: it shrinks a failure, and measures its rate"]
fn a_failure_shrinks_to_its_operation_and_its_fix_needs_the_check() {
    let folder = project(&system("restart", ""));
    expect(folder.line("run system.toml faults --seed 1"), 1, &[]);
    let (_, text) = folder.run(&["shrink", "target/reenact/faults-1.toml", "-o", "target/small.toml"]);
    let operations: Vec<&str> = text.lines().filter(|line| line.contains("\"put ")).collect();
    assert!(operations.len() == 1 && operations[0].contains("colour=red"), "{text}");
    // The script is valid for a shell, and has that operation.
    let script = text.lines().skip_while(|line| !line.contains(wording::SCRIPT_FOLLOWS)).skip(1);
    let script: Vec<&str> = script.take_while(|line| line.starts_with("    ")).collect();
    let is_valid = Command::new("sh").args(["-nc", &script.join("\n")]).status().is_ok_and(|status| status.success());
    assert!(is_valid && script.iter().any(|line| line.contains("apply 'put r")), "{text}");
    // It stops before its first request unless the user names a server.
    let preamble: Vec<&str> = script.iter().copied().take_while(|line| !line.contains("apply()")).collect();
    for (node, starts) in [("", false), ("db", true)] {
        let output = Command::new("sh").args(["-c", &preamble.join("\n")]).env("NODE", node).output().unwrap();
        assert_eq!(output.status.success(), starts, "{output:?}");
    }
    let known = system("restart", "").replace("[run]", "[run]\nknown = 'colour'");
    for (file, wanted, sign) in [
        (system("", ""), 0, Passed(2)),
        (
            system("restart", ""),
            1,
            All(&[Is("/plans/0/runs/0/class", "safety"), Is("/plans/0/runs/1/class", "safety")]),
        ),
        (
            system("restart", "ignore = 'colour *'"),
            3,
            All(&[Doubt("hidden"), Excuse(&["ignored-lines", "state", "colour"])]),
        ),
        (known, 3, All(&[Doubt("hidden"), Says(wording::KNOWN_ACCEPTS)])),
    ] {
        folder.write("system.toml", &file);
        expect(folder.line("replay target/small.toml --system system.toml --seeds 1..2"), wanted, &[sign]);
    }
}

#[test]
fn the_script_compares_the_same_lines_as_the_run() {
    let folder = project(&system("restart", "ignore = 'idle [a].*'"));
    let (_, text) = folder.run(&["run", "system.toml", "faults", "--seed", "1"]);
    let state = text.lines().find(|line| line.contains("state() {")).expect("the report has a script");
    let state = state.replace("./keeper fields $NODE", "echo idle [a].1; echo idle a.2; echo key k until=1.5");
    let output = Command::new("sh").args(["-c", &format!("{state}; state")]).output().expect("the shell starts");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "idle a.2\nkey k\n");
}

#[test]
fn files_give_the_same_operations_however_they_were_saved() {
    let of_files = system("", "").replace("generate = 'sh generate.sh'", "files = 'ops/*.txt'\navoid = '* slow=*'");
    let folder = Folder::new(&of_files.replace("learn =", "# learn ="));
    let plan = |text: &[u8]| {
        std::fs::create_dir_all(folder.path("ops"))
            .and_then(|()| std::fs::write(folder.path("ops/a.txt"), text))
            .expect("the folder is writable");
        folder.run(&["plan", "system.toml", "--seed", "1"])
    };
    let clean = plan(b"put a size=1\nput b size=2\n");
    assert!(clean.0 == 0 && clean.1.contains("\"put b size=2\""), "{clean:?}");
    assert_eq!(plan("\u{feff}# Sizes\r\n\r\n put a size=1 \r\nput c slow=1\r\nput b size=2".as_bytes()), clean);
    for (text, sign) in [
        (&b"# none\n"[..], Says(wording::FILE_WITHOUT_OPERATION)),
        (b"put a\nput \xe9\n", Prints("ops/a.txt:2:")),
        (b"p\0u\0t\0", Prints("ops/a.txt:1:")),
        (&b"put a\n".repeat(20_001), Prints("20000")),
    ] {
        expect(plan(text), 3, &[sign]);
    }
}

#[test]
fn a_generator_that_fails_gives_no_verdict() {
    for (from, to, sign) in [
        ("sh generate.sh", "echo no words >&2; false", All(&[Quotes("`generate`"), Quotes("no words")])),
        ("sh generate.sh", "true", Says(wording::NOTHING_GENERATED)),
        ("echo size", "echo no schema; false", All(&[Quotes("`learn`"), Quotes("no schema")])),
    ] {
        expect(project(&system("", "").replace(from, to)).line("run system.toml --seeds 1..2"), 3, &[sign]);
    }
}
