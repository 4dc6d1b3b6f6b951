//! Tests faults in admin commands that are themselves under test, such as migrations.

use crate::{
    folder::{Folder, SERVER},
    outcome::{
        Sign::{self, All, Fact, Fingerprint, Idle, NoVerdict, Not, Says},
        expect,
    },
    wording,
};

const DAMAGED: Sign<'_> = Fingerprint("invariants/objection");
const CALL: &str = "{ at = '1s', do = 'admin', name = 'tool' }";
const CALL_AGAIN: &str = "{ at = '3s', do = 'admin', name = 'tool' }";
const FAILED_WRITE: &str = "{ on = { fact = 'calls', call = 'write' }, within = '2s', do = 'failed-call' }";
const IN_PLACE: &str = "{ sleep 1; echo 2; } > data";
const ATOMIC: &str = "{ sleep 1; echo 2; } > new && sync new && mv new data";

/// Returns a system whose `command` must never leave the file `data` empty. `node_keys` are further lines of its node.
fn system(command: &str, node_keys: &str) -> String {
    format!(
        "[node.pc]\nsetup = 'echo 1 > data && sync'\ncommand = 'exec sleep infinity'\nready = 'true'\n{node_keys}\n\
         [admin.tool]\nlocal = true\ncommand = '{command}'\n\
         [invariant.kept]\nlocal = true\ncommand = 'grep . data'\n\
         [run]\ntime = '8s'\nrecovery = '2s'\n"
    )
}

/// Returns steps that call the command, and inject a fault while it sleeps.
fn interrupted_by(fault: &str) -> String {
    format!("{CALL}, {{ at = '1.5s', node = 'pc', do = {fault} }}")
}

#[test]
fn a_rerun_cannot_hide_the_damage_of_an_interrupted_command() {
    let folder = Folder::new("");
    for fault in ["'kill', down = '1s'", "'power-loss', down = '1s'", "'restart'", "'disk-full', for = '1s'"] {
        for rerun in ["", CALL_AGAIN] {
            let steps = format!("{}, {rerun}", interrupted_by(fault));
            folder.expect(&system(&format!("true > data; sync; {IN_PLACE}"), ""), &steps, 1, DAMAGED);
            folder.expect(&system(ATOMIC, ""), &steps, 0, All(&[Fact("admin-ended", 1), Not(&Idle(3))]));
        }
    }
}

#[test]
fn a_procedure_that_calls_the_command_cannot_hide_the_damage() {
    let system = system(IN_PLACE, "") + "[admin.outer]\nsteps = [{ do = 'admin', name = 'tool' }]";
    let steps = interrupted_by("'kill', down = '1s'") + ", { at = '3s', do = 'admin', name = 'outer' }";
    Folder::new("").expect(&system, &steps, 1, DAMAGED);
}

#[test]
fn an_invariant_that_cannot_answer_during_a_fault_only_holds_the_command_back() {
    let system = format!(
        "{SERVER}[admin.tool]\ncommand = './keeper set db a 1'\n[invariant.up]\ncommand = './keeper dump db'\n\
         [run]\ntime = '9s'\nrecovery = '1s'\n"
    );
    let steps = format!("{{ at = '0.5s', do = 'kill', node = 'db', down = '8s' }}, {CALL}, {CALL_AGAIN}");
    Folder::new("").expect(&system, &steps, 3, All(&[Idle(3), Fact("admin-ended", 1)]));
}

#[test]
fn a_command_may_report_a_failed_call_but_not_ignore_it() {
    let folder = Folder::new("");
    let steps = format!("{CALL}, {FAILED_WRITE}");
    let careful = system("echo 2 > new && mv new data", "");
    folder.expect(&careful, &steps, 0, All(&[Fact("call-failed", 1), Fact("admin-ended", 1)]));
    folder.expect(&system("echo 2 > new; mv new data", ""), &format!("{steps}, {CALL_AGAIN}"), 1, DAMAGED);
}

#[test]
fn a_command_gets_the_stop_signal_and_time_to_clean_up() {
    let folder = Folder::new("");
    let steps = interrupted_by("'restart'");
    for grace in ["", "stop-grace = '5s'"] {
        let handling = |signal| {
            let command = format!("trap \"sleep 1; echo 1 > data; exit 1\" {signal}; {IN_PLACE}");
            system(&command, &format!("stop-signal = 'SIGINT'\n{grace}"))
        };
        folder.expect(&handling("INT"), &steps, 0, Fact("admin-ended", 1));
        folder.expect(&handling("TERM"), &steps, 1, DAMAGED);
    }
}

#[test]
fn a_tool_in_place_of_a_server_gets_a_hint() {
    let folder = Folder::new("");
    let hint = Says(wording::TOOL_TEMPLATE);
    folder.expect("node.pc.command = 'true'", "", 3, All(&[NoVerdict("system-starts"), hint]));
    folder.expect("node.pc.command = 'false'", "", 3, Not(&hint));
}

#[test]
fn the_command_template_passes_unless_it_ignores_errors() {
    let folder = Folder::new("");
    expect(folder.run(&["init", "command"]), 0, &[]);
    let read = |name| std::fs::read_to_string(folder.path(name)).expect("`init` has written it");
    let steps = format!("{{ at = '1s', do = 'admin', name = 'migrate' }}, {FAILED_WRITE}");
    folder.expect(&read("command.toml"), &steps, 0, Fact("call-failed", 1));
    folder.write("command-migrate.sh", &read("command-migrate.sh").replace("set -e\n", ""));
    folder.expect(&read("command.toml"), &steps, 1, DAMAGED);
}
