//! Tests which admin tables may run at the same time, and what a loss or a retry may hide.

use crate::{
    folder::Folder,
    outcome::{
        Sign::{Asks, Excuse, Fingerprint, Gap, Not},
        expect,
    },
};

const MACHINES: &str =
    "[node.db]\ncount = 3\ncommand = 'exec sleep 1d'\nready = 'true'\n[run]\ntime = '6s'\nrecovery = '3s'\n";
const BOTH: &str =
    "{ at = '1s', do = 'admin', name = 'slow' }, { at = '1.5s', do = 'admin', name = 'replace', node = 'db-2' }";

/// `slow` exits with `status` if `replace` runs meanwhile. Each table gets further keys.
fn system(status: u32, slow: &str, replace: &str, first_step: &str) -> String {
    format!(
        "{MACHINES}[admin.slow]\n{slow}\ncommand = 'rm -f /tmp/gone; sleep 2; [ ! -e /tmp/gone ] || exit {status}'\n\
         [admin.replace]\n{replace}\n\
         steps = [{{ {first_step} }}, {{ do = 'run', command = 'touch /tmp/gone' }}, {{ do = 'start' }}]\n"
    )
}

#[test]
fn a_machine_is_lost_during_a_command_unless_a_table_is_exclusive() {
    let found = [Fingerprint("invariants/check-fails/slow")];
    for first_step in ["do = 'lose'", "do = 'wipe'", "do = 'kill'"] {
        expect(Folder::new("").replay(&system(99, "", "", first_step), BOTH), 1, &found);
    }
    expect(Folder::new("").replay(&system(99, "", "", "do = 'stop'"), BOTH), 0, &[]);
    expect(Folder::new("").replay(&system(99, "exclusive = true", "", "do = 'lose'"), BOTH), 0, &[]);
    expect(Folder::new("").replay(&system(99, "", "exclusive = true", "do = 'lose'"), BOTH), 0, &[]);
}

#[test]
fn only_a_loss_excuses_a_command() {
    let excused = Excuse(&["command-in-loss", "slow"]);
    expect(Folder::new("").replay(&system(1, "", "", "do = 'lose'"), BOTH), 0, &[excused]);
    expect(Folder::new("").replay(&system(99, "", "", "do = 'lose', may-lose = true"), BOTH), 0, &[excused]);
    expect(Folder::new("").replay(&system(1, "", "", "do = 'kill'"), BOTH), 0, &[Not(&excused)]);
}

#[test]
fn exclusive_commands_run_one_after_another() {
    let steps = "{ at = '1s', do = 'admin', name = 'a' }, { at = '1.5s', do = 'admin', name = 'b' }";
    let command = "command = 'mkdir /tmp/lock || exit 99; sleep 1; rmdir /tmp/lock'";
    for (a, b, status) in [("", "", 1), ("exclusive = true", "", 0), ("", "exclusive = true", 0)] {
        let system = format!("{MACHINES}[admin.a]\n{command}\n{a}\n[admin.b]\n{command}\n{b}\n");
        expect(Folder::new("").replay(&system, steps), status, &[]);
    }
}

#[test]
fn a_retry_does_not_hide_replicas_that_disagree() {
    // The first attempt changes `changed` and fails. The second changes all machines.
    let system = |changed: &str, atomic: &str| {
        format!(
            "{MACHINES}[admin.demote]\n{atomic}\ncommand = 'cd /tmp; mkdir tried || exec touch db-1 db-2 db-3; \
             touch {changed}; false'\n[invariant.voters]\ncommand = 'ls /tmp | grep -c $NODE; true'\n\
             property = 'equal-at-rest'\n"
        )
    };
    let step = "{ at = '1s', do = 'admin', name = 'demote' }";
    let gap = Gap(&["differed-until-retry", "voters", "demote"]);
    let differs = Fingerprint("invariants/differs/voters");
    expect(Folder::new("").replay(&system("db-1", "atomic = true"), step), 1, &[differs]);
    expect(Folder::new("").replay(&system("db-1", "atomic = false"), step), 0, &[gap]);
    expect(Folder::new("").replay(&system("db-1", ""), step), 3, &[Asks("admin.demote.atomic")]);
    expect(Folder::new("").replay(&system("nothing", "atomic = true"), step), 0, &[Not(&gap)]);
    expect(Folder::new("").replay(&system("nothing", ""), step), 0, &[Not(&gap)]);
}
