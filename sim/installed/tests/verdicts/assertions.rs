//! Tests the assertions that programs make through an SDK, and test templates.

use serde_json::json;

use crate::{
    folder::Folder,
    image::{self, Item},
    outcome::{
        Outcome,
        Sign::{All, Class, Doubt, Fingerprint, Gap, Held, Idle, Impossible, Is, NoVerdict, Passed, Quotes, Says},
        expect,
    },
    wording,
};

const IS_NEEDED: &str = "/plans/0/runs/0/evidence/assertions/0/is_needed";

/// A command for the shell that sends an assertion. Without a condition, it only declares it.
fn send(kind: &str, must_hit: bool, message: &str, condition: Option<bool>) -> String {
    let location = json!({ "file": "db.sh", "begin_line": 7, "function": "main" });
    let assertion = json!({ "message": message, "assert_type": kind, "must_hit": must_hit, "hit": condition.is_some(),
        "condition": condition.unwrap_or(false), "location": location, "details": { "sum": 9 } });
    format!("echo '{}' >$ANTITHESIS_OUTPUT_DIR/sdk.jsonl", json!({ "antithesis_assert": assertion }))
}

fn system(script: &str) -> String {
    format!("[node.db]\ncommand = {}\n[run]\ntime = '3s'\n", json!(format!("sleep 2; {script}; exec sleep 1d")))
}

#[test]
fn only_a_false_always_and_a_reached_unreachable_fail_a_run() {
    let folder = Folder::new("");
    for (kind, must_hit, condition, status, sign) in [
        ("always", true, Some(true), 0, Held("always", "m", 1)),
        (
            "always",
            true,
            Some(false),
            1,
            All(&[Fingerprint("assertions/false/m"), Quotes("db.sh:7"), Quotes("main"), Quotes("{\"sum\":9}")]),
        ),
        ("always", false, Some(false), 1, Fingerprint("assertions/false/m")),
        ("always", true, None, 0, All(&[Held("always", "m", 0), Is(IS_NEEDED, "true")])),
        ("always", false, None, 0, All(&[Held("always-or-unreachable", "m", 0), Is(IS_NEEDED, "false")])),
        ("sometimes", true, Some(false), 0, All(&[Held("sometimes", "m", 0), Is(IS_NEEDED, "true")])),
        ("reachability", true, Some(true), 0, Held("reachable", "m", 1)),
        ("reachability", false, Some(false), 1, Fingerprint("assertions/reached/m")),
        ("often", true, Some(false), 3, NoVerdict("messages")),
    ] {
        folder.expect(&system(&send(kind, must_hit, "m", condition)), "", status, sign);
    }
    folder.expect(&system("echo '{\"antithesis_assert' >>$ANTITHESIS_SDK_LOCAL_OUTPUT"), "", 3, NoVerdict("messages"));
}

#[test]
fn a_step_strikes_at_an_assertion() {
    let script = format!(
        "test -e begun && {}; : >begun; {}; sleep 0.001; rm begun",
        send("reachability", false, "half done", Some(false)),
        send("reachability", true, "begun", Some(true))
    );
    let folder = Folder::new("");
    folder.expect(&system(&script), "{ at = '2s', do = 'kill', node = 'db' }", 0, Passed(1));
    let step =
        "{ on = { fact = 'assertion-held', message = 'begun' }, within = '3s', do = 'kill', node = 'db', down = '0s' }";
    folder.expect(&system(&script).replace("'3s'", "'5s'"), step, 1, Fingerprint("assertions/reached/half done"));
}

#[test]
#[ignore = "night: it needs 400 runs"]
fn a_large_campaign_fails_if_a_sometimes_never_holds() {
    let folder = Folder::new("");
    for (holds, seeds, status, sign, text) in [
        (false, "1..3", 0, Held("sometimes", "<b>rare", 0), wording::NEVER_HELD),
        (false, "1..200", 3, Doubt("never-held"), wording::NEVER_HELD),
        (true, "1..200", 0, Held("sometimes", "<b>rare", 200), wording::HELD_IN_200_RUNS),
    ] {
        let text_of_system = system(&send("sometimes", true, "<b>rare", Some(holds))) + "faults = []\n";
        folder.write("system.toml", &text_of_system);
        let corpus = format!("target/{holds}");
        expect(folder.outcome(&["fuzz", "system.toml", "--seeds", seeds, "--corpus", &corpus]), status, &[sign]);
        expect(folder.run(&["report", &corpus]), 0, &[]);
        let page = std::fs::read_to_string(folder.path(&corpus).join("index.html")).unwrap();
        assert!(page.contains("&lt;b&gt;rare") && page.contains(text));
    }
}

/// Runs a template with these commands, beside a server.
fn with_template(commands: &[(&str, &str)], steps: &str) -> Outcome {
    let texts: Vec<_> = commands
        .iter()
        .map(|(name, text)| {
            (format!("/opt/antithesis/test/v1/t/{name}").replace("t/../", ""), format!("#!/bin/sh\n{text}\n"))
        })
        .collect();
    let items: Vec<Item<'_>> = texts.iter().map(|(path, text)| (&path[..], 0o755, [0; 2], &text[..])).collect();
    let setup = "sleep 3; : >up; echo '{\"antithesis_setup\": {}}' >$$ANTITHESIS_OUTPUT_DIR/sdk.jsonl; exec sleep 1d";
    let entrypoint = json!(["sh", "-c", setup]);
    let text = format!(
        "services:\n  db: {{image: target/db.tar, entrypoint: {entrypoint}}}\nx-reenact: {{run: {{time: 20s}}}}"
    );
    image::folder(&items).compose(&text, steps)
}

#[test]
fn commands_of_a_template_run_in_their_order() {
    let commands = [
        ("first_prepare", "test -e up && test -s /usr/lib/libvoidstar.so && sleep 1 && mkdir first"),
        ("parallel_driver_work", "test -d first && ! test -s serial && sleep 0.05 && ! test -s serial"),
        ("serial_driver_alone", "test -d first && ! test -s serial && echo x >serial && sleep 0.3 && : >serial"),
        ("anytime_look", "test -d first && ! test -e ended"),
        ("finally_judge", ": >ended; ! test -s serial && sleep 1"),
        ("helper_unused", "exit 1"),
    ];
    let names: Vec<String> = commands[..5].iter().map(|(name, _)| format!("t/{name}")).collect();
    expect(with_template(&commands, ""), 0, &Vec::from_iter(names.iter().map(|name| Held("command", name, 1))));
}

#[test]
fn a_command_that_fails_is_a_failure_unless_a_step_has_killed_it() {
    let kill = "{ at = '1s', do = 'kill', node = 'db' }";
    let commands = [("singleton_driver_a", "sleep 2; echo the sum is wrong; exit 4"), ("finally_b", "exit 1")];
    expect(
        with_template(&commands, ""),
        1,
        &[Fingerprint("assertions/command-fails/t/singleton_driver_a"), Quotes("exit status: 4: the sum is wrong")],
    );
    expect(
        with_template(&commands, kill),
        3,
        &[Class("pass"), Held("command", "t/finally_b", 0), Impossible(&["templates"], &["no-end-in-time"])],
    );
    let waits = [("singleton_driver_a", "sleep 1d"), ("eventually_b", "exit 1")];
    expect(with_template(&waits, kill), 1, &[Fingerprint("assertions/command-fails/t/eventually_b")]);
    expect(with_template(&[("first_a", "")], ""), 3, &[NoVerdict("template"), Says(wording::NO_DRIVER)]);
    expect(
        with_template(&[("../finally_a", "")], ""),
        3,
        &[NoVerdict("template"), Says(wording::COMMAND_OUTSIDE_TEMPLATE)],
    );
    let misnamed = [("singleton_driver_a", ""), ("final_b", "exit 1")];
    expect(with_template(&misnamed, ""), 0, &[Gap(&["no-command", "t/final_b"])]);
}

#[test]
fn a_command_can_stop_faults_for_a_while() {
    let commands = [("singleton_driver_a", "$ANTITHESIS_STOP_FAULTS 5 && sleep 4"), ("eventually_b", "")];
    let steps = "{ at = '1s', do = 'kill', node = 'db', optional = true }, { at = '6s', do = 'kill', node = 'db' }";
    expect(
        with_template(&commands, steps),
        0,
        &[Held("command", "t/singleton_driver_a", 1), Idle(1), Says(wording::FAULTS_STOPPED)],
    );
}
