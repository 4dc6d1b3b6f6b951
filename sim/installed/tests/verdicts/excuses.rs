//! Tests excuses, the events that relax a checker's rule. Each must relax it only as far as its cause requires, and the
//! summary must count it.

use crate::{
    folder::{Folder, SERVER},
    outcome::{
        Outcome,
        Sign::{Cause, Checked, Excuse, ExcusedOnce, Fingerprint, Is, Not},
        expect,
    },
    promises::CLOCK,
    workloads,
};

const RUN: &str = "[run]\ntime = '4s'\nrecovery = '3s'\n";
const CLIENT: &str = "[client]\nwrite = './keeper set db $KEY $VALUE'\nread = './keeper get $NODE $KEY'\nkeys = 4\n";
const SERVICES: &str = "command = '/here/keeper services log --'\n";

fn replay(system: &str, steps: &str) -> Outcome {
    Folder::new("").replay(system, steps)
}

fn kill(at: &str, node: &str, down: &str) -> String {
    format!("{{ at = '{at}', do = 'kill', node = '{node}', down = '{down}' }}")
}

#[test]
fn a_claim_ends_with_its_program() {
    // `db-1` is active whenever it runs, and `db-2` in its second start. No question meets a kill.
    let system = format!(
        r#"[node.db]
        count = 2
        command = '''echo >> starts; : > log
          case $NODE/$(wc -l < starts) in db-1/* | db-2/2) printf 'set\trole\tactive\n' > log;; esac
          exec /here/keeper serve log'''
        [invariant.active]
        command = './keeper get $NODE role'
        holds = 'at-most-one'
        every = '200ms'
        {RUN}"#
    );
    let takeover = format!("{}, {}", kill("1.3s", "db-2", "50ms"), kill("2.5s", "db-2", "1s"));
    expect(replay(&system, &format!("{}, {takeover}", kill("1.1s", "db-1", "1.95s"))), 0, &[Checked("invariants")]);
    expect(replay(&system, &takeover), 1, &[Fingerprint("invariants/held-twice")]);
}

#[test]
fn an_answer_to_a_question_from_before_a_wipe_does_not_count() {
    // Each question raises the number. The command ends a second after the machine has answered.
    let system = |step: &str| {
        format!(
            "[node.db]\ncount = 3\n{SERVICES}[admin.replace]\nsteps = [{step}, {{ do = 'start' }}]\n\
             [invariant.age]\ncommand = './keeper add $NODE 1 && sleep 1'\nholds = 'never-falls'\nevery = '100ms'\n{RUN}"
        )
    };
    let step = "{ at = '2.5s', do = 'admin', name = 'replace', node = 'db-3' }";
    expect(replay(&system("{ do = 'wipe' }"), step), 0, &[Checked("invariants"), ExcusedOnce(&["empty-disk", "db"])]);
    let secretly = "{ do = 'kill' }, { do = 'run', local = true, command = 'rm -f log' }";
    expect(replay(&system(secretly), step), 1, &[Fingerprint("invariants/falls")]);
}

#[test]
fn a_restore_may_lose_transfers_but_not_change_the_sum() {
    // The counter of the server is a surplus on each account.
    let read = "more=$(./keeper sum db) && all=$(./keeper balances db) && \
                echo \"$all\" | while read account sum; do echo $account $((sum + more)); done";
    let system = |surplus: u8| {
        let restore = format!("{{ do = 'run', local = true, command = 'echo add {surplus} > log' }}");
        workloads::system("bank", "", None).replace("./keeper balances $NODE", read)
            + &format!("[admin.restore]\nsteps = [{{ do = 'wipe', may-lose = true }}, {restore}, {{ do = 'start' }}]\n")
    };
    let step = "{ at = '1s', do = 'admin', name = 'restore' }";
    expect(replay(&system(0), step), 0, &[Checked("bank"), ExcusedOnce(&["loss", "restore"])]);
    expect(replay(&system(7), step), 1, &[Fingerprint("bank/wrong-total")]);
}

#[test]
fn the_wipe_of_a_replica_does_not_hide_a_loss_on_the_primary() {
    // The machine `keys` only gives `dump` something to show.
    let system = |command: &str| {
        format!(
            "[node.db]\n{SERVICES}[node.replica]\n{SERVICES}\
             [node.keys]\ncommand = '/here/keeper serve log'\nholds = 'nothing'\n\
             [client]\nwrite = './keeper set keys $KEY $VALUE'\ndump = './keeper dump keys'\nkeys = 4\nroutes = true\n\
             [workload.set]\nadd = './keeper add db $VALUE'\nread = './keeper elements db'\nlinearizable = true\n\
             [admin.replace]\nnode = 'replica'\nsteps = [{{ do = 'wipe' }}, {{ do = 'start' }}, \
             {{ do = 'kill', node = 'db' }}, {{ do = 'run', node = 'db', local = true, command = '{command}' }}, \
             {{ do = 'start', node = 'db' }}]\n{RUN}"
        )
    };
    let step = "{ at = '2s', do = 'admin', name = 'replace', node = 'replica' }";
    expect(replay(&system("true"), step), 0, &[Checked("set"), ExcusedOnce(&["loss", "replace"])]);
    expect(replay(&system("rm -f log"), step), 1, &[Fingerprint("set/")]);
}

#[test]
fn a_damaged_machine_may_refuse_reads_also_without_a_dump() {
    // The machine `cache` keeps its port, but refuses all requests if its check fails.
    let system = |check: &str| {
        format!(
            "{SERVER}[node.cache]\nsetup = 'echo intact > file'\ncommand = '''echo >> starts\n\
             {check} && exec /here/keeper relay db; exec /here/keeper relay nowhere'''\n{CLIENT}{RUN}"
        )
    };
    let damage = "{ at = '1s', do = 'damage', node = 'cache', path = 'file' }";
    expect(
        replay(&system("grep -qx intact file"), damage),
        0,
        &[Checked("acknowledged"), ExcusedOnce(&["damaged-file", "cache"])],
    );
    expect(
        replay(&system("[ $(wc -l < starts) = 1 ]"), &kill("1s", "cache", "100ms")),
        1,
        &[Fingerprint("comes-back/silent")],
    );
}

#[test]
fn a_lease_may_last_longer_than_the_recovery() {
    // No `release` frees the lease, so it is held at the end of each run.
    let system = |switch| {
        let system = workloads::system("lease", switch, None).replace("release $NODE $HOLDER", "sum $NODE");
        system.replace("recovery = '3s'", "recovery = '200ms'").replace("time = '2s'", "time = '3.5s'")
    };
    let last_kill = kill("3.499s", "db", "10ms");
    expect(replay(&system(""), &last_kill), 0, &[Checked("lease")]);
    expect(replay(&system("refuses"), &last_kill), 1, &[Cause("no acquire works")]);
}

#[test]
fn the_summary_counts_the_exits_that_are_excused() {
    let ends_once = "echo >> starts; [ $(wc -l < starts) != 2 ] || exit 1; exec /here/keeper serve log";
    let system = |policy: &str| format!("[node.db]\nrestart = '{policy}'\ncommand = '{ends_once}'\n{RUN}");
    expect(replay(&system("on-failure"), &kill("1s", "db", "100ms")), 0, &[ExcusedOnce(&["restart", "db"])]);
    expect(replay(&system("never"), &kill("1s", "db", "100ms")), 1, &[Fingerprint("programs-go-on/")]);

    let full = "{ at = '1s', do = 'disk-full', node = 'db', for = '500ms' }";
    // A full disk refuses only the writes that need a new block.
    let folder = Folder::with_knobs("value-size = '8KiB', fill = 1000");
    folder.expect(&format!("{SERVER}{CLIENT}every = '20ms'\n{RUN}"), full, 0, Excuse(&["disk-error", "db"]));
}

#[test]
fn the_summary_counts_early_ends_and_nothing_in_a_run_without_an_excuse() {
    let system = format!("{SERVER}{CLIENT}[run]\ntime = '10s'\n");
    expect(Folder::with_knobs("rest = '3s'").replay(&system, CLOCK), 0, &[ExcusedOnce(&["early-end"])]);
    expect(replay(&system, &kill("1s", "db", "100ms")), 0, &[Not(&Excuse(&[]))]);
}

#[test]
fn a_failed_sync_of_a_directory_does_not_fail_again_in_the_next_start() {
    // Each start syncs the new log, and then its directory.
    let fault = "{ at = '550ms', do = 'disk-fault', node = 'db', kind = 'sync-eio', skip = 1 }";
    let system = format!("[node.db]\ncommand = '/here/keeper member'\n{RUN}");
    expect(
        replay(&system, &format!("{}, {fault}", kill("500ms", "db", "100ms"))),
        0,
        &[ExcusedOnce(&["disk-error", "db"])],
    );
}

#[test]
fn the_short_summary_quotes_each_distinct_excused_message_once() {
    let server = "echo >> starts; n=$(wc -l < starts); case $n in 1 | 2) sleep 2; echo lease $n is gone;; \
                  3) echo no quorum;; *) exec sleep 1000;; esac; exit 1";
    let folder = Folder::new(&format!(
        "[node.db]\nrestart = 'always'\nready = 'true'\ncommand = '{server}'\n[run]\ntime = '9s'\nfaults = []\n"
    ));
    let (status, text) = folder.run(&["run", "system.toml", "--seed", "1"]);
    let counts = ["lease # is gone", "no quorum"].map(|message| text.matches(message).count());
    assert_eq!((status, counts), (0, [1, 1]), "{text}");
}

#[test]
fn neither_a_full_disk_nor_restart_excuses_corruption_or_a_failed_assertion() {
    let full = "{ at = '1s', do = 'disk-full', node = 'db', for = '500ms' }";
    for (message, status) in [
        ("FATAL: the journal is corrupt", 1),
        ("ASSERT failed in the journal", 1),
        ("FATAL: cannot write corrupt.log, stopping to avoid data corruption", 0),
    ] {
        let server = format!(
            "[ -e old ] && exec sleep 1d; touch old; while echo a > file; do sleep 0.1; done 2>&-; \
             echo {message}; exit 1"
        );
        for restart in ["never", "always"] {
            let system = format!("[node.db]\ncommand = '{server}'\nready = 'true'\nrestart = '{restart}'\n{RUN}");
            expect(replay(&system, full), status, &[if status == 0 { Excuse(&[]) } else { Cause("journal") }]);
        }
    }
}

#[test]
fn an_alarm_about_an_injected_disk_error_fails_with_advice() {
    let full = "{ at = '1s', do = 'disk-full', node = 'db', for = '500ms' }";
    let advice = Is("/plans/0/runs/0/evidence/notices/0/term/0", "injected-alarm");
    for (message, sign) in [("No space left on device", advice), ("bad index", Not(&advice))] {
        let server = format!("while echo a > file; do sleep 0.1; done; echo PANIC {message}; sleep 100");
        let system = format!("[node.db]\ncommand = '{server}'\n{RUN}alarms = ['PANIC']");
        expect(replay(&system, full), 1, &[Fingerprint("no-alarms/"), sign]);
    }
}
