//! Assertions inside of programs, and test templates.

use serde_json::json;

use crate::{
    folder::Folder,
    image::{self, Item, expect},
};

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
    for (kind, must_hit, condition, status, text) in [
        ("always", true, Some(true), 0, "always `m` held in 1 run"),
        ("always", true, Some(false), 1, "`m` is false at db.sh:7 in main: {\"sum\":9}"),
        ("always", false, Some(false), 1, "`m` is false"),
        ("always", true, None, 0, "always `m` NEVER held"),
        ("always", false, None, 0, "`m` was not reached"),
        ("sometimes", true, Some(false), 0, "sometimes `m` NEVER held"),
        ("reachability", true, Some(true), 0, "reachable `m` held"),
        ("reachability", false, Some(false), 1, "`m` is reached"),
        ("often", true, Some(false), 3, "a message that cannot be read"),
    ] {
        folder.expect(&system(&send(kind, must_hit, "m", condition)), "", status, text);
    }
    folder.expect(&system("echo '{\"antithesis_assert' >>$ANTITHESIS_SDK_LOCAL_OUTPUT"), "", 3, "cannot be read");
}

#[test]
fn a_step_strikes_at_an_assertion() {
    let script = format!(
        "test -e begun && {}; : >begun; {}; sleep 0.001; rm begun",
        send("reachability", false, "half done", Some(false)),
        send("reachability", true, "begun", Some(true))
    );
    let folder = Folder::new("");
    folder.expect(&system(&script), "{ at = '2s', do = 'kill', node = 'db' }", 0, "");
    let step =
        "{ on = { fact = 'assertion-held', message = 'begun' }, within = '3s', do = 'kill', node = 'db', down = '0s' }";
    folder.expect(&system(&script).replace("'3s'", "'5s'"), step, 1, "`half done` is reached");
}

#[test]
#[ignore = "night: it needs 400 runs"]
fn a_large_campaign_fails_if_a_sometimes_never_holds() {
    let folder = Folder::new("");
    for (holds, seeds, status, text) in
        [(false, "1..3", 0, "NEVER held"), (false, "1..200", 3, "NEVER held"), (true, "1..200", 0, "held in 200 runs")]
    {
        let text_of_system = system(&send("sometimes", true, "<b>rare", Some(holds))) + "faults = []\n";
        folder.write("system.toml", &text_of_system);
        let corpus = format!("target/{holds}");
        expect(folder.run(&["fuzz", "system.toml", "--seeds", seeds, "--corpus", &corpus]), status, &[text]);
        expect(folder.run(&["report", &corpus]), 0, &[]);
        let page = std::fs::read_to_string(folder.path(&corpus).join("index.html")).unwrap();
        assert!(page.contains("&lt;b&gt;rare") && page.contains(text));
    }
}

/// Runs a template with these commands, beside a server.
fn with_template(commands: &[(&str, &str)], steps: &str) -> (i32, String) {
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
    let held = commands[..5].iter().map(|(name, _)| format!("command `t/{name}` held in 1 run")).collect::<Vec<_>>();
    expect(with_template(&commands, ""), 0, &held.iter().map(String::as_str).collect::<Vec<_>>());
}

#[test]
fn a_command_that_fails_is_a_failure_unless_a_step_has_killed_it() {
    let kill = "{ at = '1s', do = 'kill', node = 'db' }";
    let commands = [("singleton_driver_a", "sleep 2; echo the sum is wrong; exit 4"), ("finally_b", "exit 1")];
    expect(with_template(&commands, ""), 1, &["`t/singleton_driver_a` fails: exit status: 4: the sum is wrong"]);
    expect(with_template(&commands, kill), 3, &["pass: ", "`t/finally_b` NEVER held", "no command ended"]);
    let waits = [("singleton_driver_a", "sleep 1d"), ("eventually_b", "exit 1")];
    expect(with_template(&waits, kill), 1, &["`t/eventually_b` fails"]);
    expect(with_template(&[("first_a", "")], ""), 3, &["has no driver"]);
    expect(with_template(&[("../finally_a", "")], ""), 3, &["`finally_a` is in no template"]);
    let misnamed = [("singleton_driver_a", ""), ("final_b", "exit 1")];
    expect(with_template(&misnamed, ""), 0, &["not checked: `t/final_b`: its name is not that of a command"]);
}

#[test]
fn a_command_can_stop_faults_for_a_while() {
    let commands = [("singleton_driver_a", "$ANTITHESIS_STOP_FAULTS 5 && sleep 4"), ("eventually_b", "")];
    let steps = "{ at = '1s', do = 'kill', node = 'db' }, { at = '6s', do = 'kill', node = 'db' }";
    expect(with_template(&commands, steps), 0, &["`t/singleton_driver_a` held", "a program has stopped faults"]);
}
