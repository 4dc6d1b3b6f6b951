//! Tests the final checks of a run, and the obligations that report what its operations may have failed to exercise.

use crate::{
    folder::Folder,
    outcome::{
        Outcome,
        Sign::{Cause, Checked, CheckedTimes, Excuse, Fingerprint, Gap, Met, Not, Operations, Unmet},
        expect,
    },
    promises::CLOCK,
};

const RUN: &str = "[run]\ntime = '2s'\nrecovery = '3s'\nwithout = ['aimed-faults']\n";
const DUMP: &str = "[client]\nwrite = './keeper set db $KEY $VALUE'\ndump = './keeper dump db'\n";
const SET: &str = "[workload.set]\nadd = './keeper add $NODE $VALUE'\nread = './keeper elements $NODE'\n";

fn replay(system: &str, steps: &str) -> Outcome {
    Folder::new("").replay(&format!("{system}{RUN}"), steps)
}

fn member(switch: &str) -> String {
    format!("[node.db]\ncommand = '/here/keeper member'\nenv = {{ SWITCH = '{switch}' }}\n")
}

#[test]
fn dump_shows_whether_the_last_write_stays() {
    let system = |switch| format!("[node.db]\ncommand = '/here/keeper serve log --{switch}'\n{DUMP}");
    let kill = "{ at = '1.999s', do = 'kill', node = 'db', down = '100ms' }";
    expect(replay(&system(""), kill), 0, &[]);
    expect(replay(&system("forgets"), kill), 1, &[Cause("no read returns it")]);
}

#[test]
fn a_removal_without_an_answer_does_not_hide_that_the_last_write_is_lost() {
    // The first removal after the trial gets no answer, so `k0` may be missing at any time.
    let remove = "remove = './keeper del db $KEY && { mkdir /tmp/1 || ! mkdir /tmp/2; }'\nkeys = 1\nevery = '20ms'\n";
    let system = |switch| format!("[node.db]\ncommand = '/here/keeper serve log --{switch}'\n{DUMP}{remove}");
    let steps = "{ at = '1.999s', do = 'kill', node = 'db', down = '100ms' }";
    let emptied = |switch| system(switch).replace("command = '", "command = '[ ! -e log ] || : > log; ");
    expect(replay(&emptied(""), steps), 0, &[]);
    expect(replay(&emptied("forgets"), steps), 1, &[Cause("no read returns it")]);
}

#[test]
fn the_data_is_judged_after_a_repeated_command() {
    let system =
        |command| format!("{}{DUMP}[admin.clean]\ncommand = './keeper {command} db'\n", member("drops set clean"));
    let steps =
        "{ at = '1s', do = 'kill', node = 'db', down = '500ms' }, { at = '1.1s', do = 'admin', name = 'clean' }";
    expect(replay(&system("compact"), steps), 0, &[CheckedTimes("procedures-end", 1)]);
    expect(replay(&system("break"), steps), 1, &[Fingerprint("acknowledged/lost-write")]);
}

#[test]
fn a_lease_gets_a_rival_also_if_the_rounds_had_none() {
    let lease = "[workload.lease]\nacquire = './keeper acquire db $HOLDER'\nrenew = './keeper renew db $HOLDER'\n\
                 release = './keeper release db $HOLDER'\nttl = '1s'\n";
    let outage = "{ at = '0s', do = 'kill', node = 'db', down = '3s' }";
    expect(replay(&(member("") + lease), outage), 0, &[Checked("lease")]);
    expect(replay(&(member("shares acquire trial") + lease), outage), 1, &[Fingerprint("lease/two-holders")]);
}

#[test]
fn a_cas_gets_a_wrong_value_also_if_no_other_had_one() {
    let system = |switch| {
        format!(
            "[node.db]\ncommand = '/here/keeper serve log --{switch}'\n[client]\nwrite = './keeper set db $KEY $VALUE'\n\
             read = './keeper get db $KEY'\ncas = './keeper cas db $KEY $OLD $VALUE'\nlinearizable = true\n"
        )
    };
    let outage = "{ at = '0s', do = 'kill', node = 'db', down = '3s' }";
    expect(replay(&system(""), outage), 0, &[Checked("linearizable")]);
    expect(replay(&system("careless"), outage), 1, &[Fingerprint("linearizable/no-order")]);
}

#[test]
fn operations_may_fail_while_a_program_starts() {
    let system =
        format!("[node.db]\ncommand = '[ ! -e log ] || sleep 2; exec /here/keeper serve log'\n{DUMP}every = '40ms'\n");
    expect(replay(&system, "{ at = '0s', do = 'kill', node = 'db', down = '1ms' }"), 0, &[Checked("acknowledged")]);
}

#[test]
fn a_damaged_machine_may_refuse_the_reads_of_a_workload() {
    let system = format!(
        "[node.db]\ncount = 3\ncommand = '/here/keeper member'\nenv = {{ STAYS = 'yes' }}\n{SET}linearizable = false\n"
    );
    expect(
        replay(&system, "{ at = '1s', do = 'damage', node = 'db-3', path = 'log' }"),
        0,
        &[Excuse(&["damaged-file"])],
    );
}

#[test]
fn the_summary_names_a_machine_on_which_no_take_works() {
    let queue = "[workload.queue]\nput = './keeper put db $VALUE'\ntake = '[ $NODE = db ] || exit 98; ./keeper take db'\n\
                 acknowledge = './keeper acknowledge db $RECEIPT'\n";
    let system = format!("{}[node.other]\ncommand = 'sleep 1d'\n{queue}", member(""));
    expect(replay(&system, CLOCK), 0, &[Gap(&["copy-without-take", "other"])]);
}

#[test]
fn the_summary_names_a_workload_that_never_met_an_admin_table() {
    let counter = "[workload.counter]\nadd = './keeper increase db $VALUE'\nread = './keeper sum db'\n";
    let folder = Folder::new(&format!(
        "{}{SET}{counter}[admin.a]\ncommand = './keeper compact db'\n{RUN}faults = []\n",
        member("")
    ));
    let pairs = |found: &Outcome| found.unmet("lacking", &["pair"]).filter(|row| row["term"][2] == "a").count();
    let one = expect(folder.line("run system.toml a --seed 1"), 0, &[]);
    assert_eq!(pairs(&one), 1, "{one}");
    expect(
        folder.line("run system.toml a --seeds 1..2"),
        0,
        &[Not(&Unmet(&["pair"], &[])), Not(&Unmet(&["workload"], &[]))],
    );
}

#[test]
fn a_release_that_never_listens_was_not_ready() {
    let system = |upgrade: &str| {
        format!(
            "[node.db]\ncommand = '/here/keeper serve log'\nready = '/here/keeper get db k'\nupgrade = '{upgrade}'\n{RUN}"
        )
    };
    let run = |upgrade| {
        let folder =
            Folder::new(&system(upgrade).replace("'2s'", "'20s'").replace("[run]", "[run]\nfaults = ['upgrade']"));
        let goes_back = |seed: &String| {
            folder.run(&["plan", "system.toml", "upgrade-rollback", "--seed", seed]).1.contains("back = true")
        };
        let seed = (1..20).map(|seed: u64| seed.to_string()).find(goes_back).expect("some plan goes back");
        folder.outcome(&["run", "system.toml", "upgrade-rollback", "--seed", &seed])
    };
    assert!(run("/here/keeper serve log --sound").has(Met(&["upgrade", "db"])));
    assert!(run("sleep 1000").has(Unmet(&["upgrade", "db"], &["never-ready"])));
}

#[test]
fn a_damaged_machine_may_break_off_a_log() {
    // After its restart, `db-3` gives the first entry, and then refuses.
    let follow = "[ $NODE = db-3 ] && ! ./keeper get db-3 k > /dev/null || \
                  exec ./keeper follow $NODE $POSITION; [ -z $POSITION ] && ./keeper follow db-1 | head -n 1";
    let system = format!(
        "[node.db]\ncount = 3\ncommand = '/here/keeper member'\nenv = {{ STAYS = 'yes' }}\n\
         [workload.log]\nappend = './keeper append db-1 $VALUE'\nfollow = '{follow}'\n"
    );
    expect(
        replay(&system, "{ at = '1s', do = 'damage', node = 'db-3', path = 'log' }"),
        0,
        &[Excuse(&["damaged-file"])],
    );
}

#[test]
fn the_keys_of_a_damaged_machine_are_judged_although_it_refuses_a_log() {
    let system = |switch| {
        format!(
            "[node.db]\ncount = 3\ncommand = '/here/keeper member'\nenv = {{ STAYS = 'yes', SWITCH = '{switch}' }}\n\
             [client]\nwrite = './keeper set $NODE $KEY $VALUE'\nread = './keeper get $NODE $KEY'\n\
             [workload.log]\nappend = './keeper append $NODE $VALUE'\nfollow = './keeper follow $NODE $POSITION'\n"
        )
    };
    let damage = "{ at = '1.999s', do = 'damage', node = 'db-3', path = 'log' }";
    expect(replay(&system(""), damage), 0, &[Checked("log"), Gap(&["damaged-copy", "db-3"])]);
    expect(replay(&system("trusts set damage"), damage), 1, &[Fingerprint("acknowledged/")]);
}

/// A counter whose only copy is restored whole, although nothing says that it must be. The procedure ends with
/// `command` after the last round. From then on, a read runs `late` first.
fn restore_counter(command: &str, late: &str) -> Outcome {
    let system = format!(
        "{}[workload.counter]\nadd = './keeper increase db $VALUE'\nevery = '50ms'\n\
         read = '[ \"$(./keeper get db late)\" != 1 ] || {late}; ./keeper sum db'\n\
         [admin.p]\nsteps = [{{ do = 'run', command = './keeper backup db > /tmp/all' }}, {{ do = 'wipe' }}, \
         {{ do = 'start' }}, {{ do = 'wait', for = '1s' }}, {{ do = 'run', command = \
         './keeper restore db \"$(cat /tmp/all)\" && ./keeper set db late 1 && ./keeper {command} db' }}]\n",
        member("forgets increase p")
    );
    replay(&system, "{ at = '1.5s', do = 'admin', name = 'p' }")
}

#[test]
fn excused_additions_do_not_stand_in_for_later_ones() {
    expect(restore_counter("compact", "true"), 0, &[Checked("counter")]);
    expect(restore_counter("break", "true"), 1, &[Cause("the sum does not rise")]);
}

#[test]
fn a_failed_read_does_not_skip_the_rise_of_a_counter() {
    let fails_once = "! mkdir /tmp/failed || exit 1";
    expect(restore_counter("compact", fails_once), 0, &[Checked("counter"), Operations("unknown", 1)]);
    expect(restore_counter("break", fails_once), 1, &[Cause("the sum does not rise")]);
}

#[test]
fn a_copy_that_lags_behind_a_restore_does_not_hide_the_rise_of_a_counter() {
    // The restore loses additions. The first read on each `lagging` machine still gives the sum from before it.
    let restore = |command: &str, lagging: &str| {
        let system = format!(
            "{}count = 2\n[client]\nroutes = true\n\
             [workload.counter]\nadd = './keeper increase db-1 $VALUE'\nevery = '50ms'\nlinearizable = false\n\
             read = '''old=$(./keeper get db-1 old); case $NODE in {lagging}) ;; *) old=;; esac\n\
             if [ -n \"$old\" ] && mkdir /tmp/$NODE; then echo $old; else ./keeper sum db-1; fi'''\n\
             [admin.p]\nsteps = [{{ do = 'run', command = './keeper backup db-1 > /tmp/all' }}, \
             {{ do = 'wait', for = '1s' }}, {{ do = 'run', command = './keeper sum db-1 > /tmp/old' }}, \
             {{ do = 'wipe', node = 'all', may-lose = true }}, {{ do = 'start', node = 'all' }}, \
             {{ do = 'run', command = \
             './keeper restore db-1 \"$(cat /tmp/all)\" && ./keeper set db-1 old $(cat /tmp/old) && \
             ./keeper {command} db-1' }}]\n",
            member("forgets increase p")
        );
        // The check of the replicas delays the backup, and clients must still add after it.
        replay(&system, "{ at = '600ms', do = 'admin', name = 'p', node = 'db-1' }")
    };
    expect(restore("compact", "db-2"), 0, &[Checked("counter")]);
    expect(restore("break", "db-2"), 1, &[Cause("the sum does not rise")]);
    // No lag explains a sum that falls on all copies.
    expect(restore("compact", "db-*"), 1, &[Cause("the sum does not rise")]);
}

#[test]
fn the_summary_says_if_no_read_could_show_the_rise_of_a_counter() {
    let is_late = "{ [ -e /tmp/since ] || date +%s > /tmp/since; [ $(date +%s) -gt $(($(cat /tmp/since) + 4)) ]; }";
    let result = restore_counter("compact", &format!("{is_late} || exit 1"));
    expect(result, 0, &[Gap(&["counter-after-loss"])]);
}
