//! Tests that each call gets an answer, and that calls succeed, while no fault is active.

use crate::{
    folder::{Folder, SERVER},
    outcome::{
        Sign::{self, Asks, Fingerprint, Passed},
        expect,
    },
};

const HANGS: Sign = Fingerprint("comes-back/silent/a call gets no answer");

const KILL: &str = "{ at = '1s', do = 'kill', node = 'db', down = '100ms' }";

fn system(switch: &str) -> String {
    format!(
        "[node.db]\ncommand = '/here/keeper serve log --{switch}'\n[client]\nenv = {{ NO_TIMEOUT = 'yes' }}\n\
         write = './keeper set db $KEY $VALUE'\ndump = './keeper dump db'\n\
         [run]\ntime = '2s'\nfaults = ['kill']\nwithout = ['aimed-faults']\n"
    )
}

#[test]
fn the_first_seed_finds_a_server_that_ignores_some_requests_after_a_restart() {
    expect(Folder::new(&system("")).line("run system.toml --seed 1"), 0, &[Passed(1)]);
    expect(Folder::new(&system("ignores")).line("run system.toml --seed 1"), 1, &[HANGS]);
}

/// A command that hangs in its 25th call.
fn hanging(command: &str) -> String {
    format!("echo >> /tmp/calls; [ $(wc -l < /tmp/calls) != 25 ] || sleep 1d; ./keeper {command}")
}

#[test]
fn a_fault_excuses_a_call_that_is_open_meanwhile() {
    let write = hanging("set db $KEY $VALUE");
    let system = format!(
        "{SERVER}[client]\nwrite = '{write}'\ndump = './keeper dump db'\nevery = '20ms'\ntimeout = '8s'\n\
         [run]\ntime = '10s'\nrecovery = '3s'"
    );
    let folder = Folder::new("");
    folder.expect(&system, KILL, 0, Passed(1));
    folder.expect(
        &system,
        "{ at = '0s', do = 'slow-link', from = 'client', to = 'db', delay = '1ms', for = '5s' }",
        0,
        Passed(1),
    );
    folder.expect(&system, "{ at = '6s', do = 'kill', node = 'db', down = '100ms' }", 1, HANGS);
}

#[test]
fn a_call_of_a_workload_may_block_only_by_design() {
    for (put, take, status, sign) in [
        (hanging("put db $VALUE"), "./keeper take db".to_owned(), 1, HANGS),
        ("./keeper put db $VALUE".to_owned(), hanging("take db"), 0, Passed(1)),
    ] {
        let system = format!(
            "[node.db]\ncommand = '/here/keeper member'\n[workload.queue]\nput = '{put}'\ntake = '{take}'\n\
             acknowledge = './keeper acknowledge db $RECEIPT'\nno-redelivery = false\n[run]\ntime = '100ms'"
        );
        let step = "{ at = '0s', do = 'clock', node = 'db', by = '1s' }";
        Folder::with_knobs("calm-calls = 120").expect(&system, step, status, sign);
    }
}

#[test]
fn calls_that_keep_failing_without_a_fault_raise_a_question() {
    let folder = Folder::with_knobs("calm-calls = 30");
    let late = "{ at = '1.99s', do = 'kill', node = 'db', down = '100ms' }";
    for (key, status, sign) in [
        ("", 3, Asks("client.may-fail")),
        ("may-fail = true", 0, Passed(1)),
        ("may-fail = false", 1, Fingerprint("comes-back/silent/calls keep failing")),
    ] {
        folder.expect(&system("sheds").replace("[run]", &format!("{key}\n[run]")), late, status, sign);
    }
}

#[test]
fn a_follower_may_refuse_all_writes() {
    let system = "[node.db]\ncount = 3\ncommand = '/here/keeper member'\n[client]\ndump = './keeper dump $NODE'\n\
                  write = '[ $NODE = db-1 ] || exit 98; ./keeper set $NODE $KEY $VALUE'\n[run]\ntime = '2s'";
    Folder::with_knobs("calm-calls = 30").expect(
        system,
        "{ at = '0s', do = 'clock', node = 'db-1', by = '1s' }",
        0,
        Passed(1),
    );
}

#[test]
fn a_client_that_has_given_up_starts_again() {
    // Its second start fails, because it expects an empty system.
    let program = "[ -z $(./keeper get db a) ] || exit 1; while ./keeper set db a b; do sleep 0.01; done";
    for (switch, status, sign) in
        [("", 0, Passed(1)), ("mute", 1, Fingerprint("comes-back/silent/a fresh client gets no answer"))]
    {
        let system = format!(
            "[node.db]\ncommand = '/here/keeper serve log --{switch}'\n[client]\nprograms = ['{program}']\n\
             [run]\ntime = '2s'\nrecovery = '5s'"
        );
        Folder::new("").expect(&system, KILL, status, sign);
    }
}

#[test]
fn a_working_program_does_not_hide_another_one_on_its_machine() {
    let gives_up = "while ./keeper set db a b; do sleep 0.01; done";
    let goes_on = "while sleep 0.1; do ./keeper get other a; done; exit 1";
    for (switch, status, sign) in
        [("", 0, Passed(1)), ("mute", 1, Fingerprint("comes-back/silent/a fresh client gets no answer"))]
    {
        let system = format!(
            "[node.db]\ncommand = '/here/keeper serve log --{switch}'\n[node.other]\ncommand = '/here/keeper serve log'\n\
             [client]\nprograms = ['{gives_up}', '{goes_on}']\n[run]\ntime = '2s'\nrecovery = '5s'"
        );
        Folder::new("").expect(&system, KILL, status, sign);
    }
}
