//! Tests procedures that may lose writes, such as restores and failovers, together with workloads. Each broken
//! procedure has a correct counterpart.

use crate::{
    folder::Folder,
    outcome::{
        Sign::{self, Asks, Checked, Class, Excuse, ExcusedOnce, Fingerprint, Gap, Idle, Is, Machine, Not, Says},
        expect,
    },
    wording,
};

const KINDS: [(&str, &str); 2] = [
    ("transactions", "isolation = 'serializable'\nclients = 2\ntransact = './keeper transact $NODE $STEPS'"),
    ("log", "append = './keeper append $NODE $VALUE'\nfollow = './keeper follow $NODE $POSITION'"),
];

const UNREAD: Sign = Gap(&["kept-without-reads", "p"]);
const EXCUSED: Sign = ExcusedOnce(&["loss"]);

const BACKUP: &str = "{ do = 'remember' }, { do = 'run', command = './keeper backup $NODE > /tmp/backup' }, \
                      { do = 'wait', for = '600ms' }";

/// Both start an empty machine as the primary: with the backup, or without it.
const RESTORE: &str = "{ do = 'start' }, { do = 'run', command = './keeper restore $NODE \"$(cat /tmp/backup)\"' }";
const EMPTY: &str = "{ do = 'start', env = { PROMOTE = 'yes' } }";

/// Runs the procedure `p` for `node`, with each kind of workload. `more` has further tables.
#[track_caller]
fn run((count, node): (u8, &str), more: &str, steps: &str, status: i32, signs: &[Sign]) {
    for (kind, table) in KINDS {
        let system = format!(
            "[node.db]\ncount = {count}\ncommand = 'STALE=yes /here/keeper member'\n{more}\n[admin.p]\nsteps = [{steps}]\n\
             [workload.{kind}]\n{table}\nevery = '60ms'\n[run]\ntime = '2s'\nrecovery = '3s'\n"
        );
        let found =
            Folder::new("").replay(&system, &format!("{{ at = '1s', do = 'admin', name = 'p', node = '{node}' }}"));
        let found = expect(found, status, signs);
        assert!(status != 1 || found.failure()["check"] == kind, "{system}\n{found}");
        // A pass has checked the writes before the loss, unless the test expects a gap.
        let is_unchecked =
            ["kept-unreadable", "kept-without-reads", "kept-no-write"].iter().any(|it| found.has(Gap(&[it])));
        let expects_gap = signs.iter().any(|sign| matches!(sign, Gap(_)));
        assert!(status != 0 || expects_gap || !is_unchecked, "{system}\n{found}");
    }
}

#[test]
fn nested_tables_share_what_a_procedure_remembers() {
    let tables =
        format!("[admin.backup]\nsteps = [{BACKUP}]\n[admin.reseed]\nsteps = [{{ do = 'wipe' }}, {{ do = 'start' }}]");
    let steps = |end: &str| {
        format!(
            "{{ do = 'admin', name = 'backup' }}, {{ do = 'admin', name = 'reseed', node = 'db-2' }}, \
             {{ do = 'wipe', node = 'all' }}, {end}, {{ do = 'start', node = 'db-2' }}"
        )
    };
    run((2, "db-1"), &tables, &steps(RESTORE), 0, &[Excuse(&["loss", "reseed"]), Excuse(&["loss", "p"])]);
    run((2, "db-1"), &tables, &steps(EMPTY), 1, &[]);
}

#[test]
fn a_second_loss_keeps_what_the_first_had_to() {
    // The broken procedure lets the empty machine lead, and then wipes the only copy.
    let steps = |middle: &str| {
        format!("{{ do = 'wipe' }}, {middle}, {{ do = 'wipe', node = 'db-2' }}, {{ do = 'start', node = 'db-2' }}")
    };
    let failback = "{ do = 'run', node = 'db-2', command = './keeper promote $NODE' }, { do = 'start' }, \
                    { do = 'run', command = './keeper catch-up $NODE && ./keeper promote $NODE' }";
    run((2, "db-1"), "", &steps(failback), 0, &[]);
    run((2, "db-1"), "", &steps(EMPTY), 1, &[]);
}

#[test]
fn machines_that_are_wiped_one_after_the_other_are_a_majority() {
    let steps = |end: &str| {
        format!(
            "{BACKUP}, {{ do = 'wipe', node = 'db-3' }}, {{ do = 'wipe', node = 'db-2' }}, {{ do = 'wipe' }}, {end}, \
             {{ do = 'start', node = 'others' }}"
        )
    };
    run((3, "db-1"), "", &steps(RESTORE), 0, &[]);
    run((3, "db-1"), "", &steps(EMPTY), 1, &[]);
}

#[test]
fn remember_does_not_excuse_what_the_only_copy_has_lost_before() {
    let steps = |command: &str| {
        format!(
            "{{ do = 'stop' }}, {{ do = 'run', local = true, command = '{command}' }}, {EMPTY}, \
             {{ do = 'remember' }}, {{ do = 'run', command = './keeper backup $NODE > /tmp/backup' }}, \
             {{ do = 'wipe' }}, {RESTORE}"
        )
    };
    run((1, "db-1"), "", &steps("true"), 0, &[]);
    run((1, "db-1"), "", &steps("rm log"), 1, &[]);
}

#[test]
fn remember_accepts_an_empty_replica_only_if_another_one_has_data() {
    for (emptied, status, sign) in [("db-1", 3, Asks("admin.p.steps.may-lose")), ("all", 1, Class("safety"))] {
        let system = format!(
            "[node.db]\ncount = 2\ncommand = 'STALE=yes /here/keeper member'\n[admin.p]\nsteps = [\
             {{ do = 'stop', node = 'all' }}, {{ do = 'run', node = '{emptied}', local = true, command = 'rm log' }}, \
             {{ do = 'start', node = 'all', env = {{ PROMOTE = 'yes' }} }}, {{ do = 'remember' }}, \
             {{ do = 'wipe', node = 'all' }}, {EMPTY}, {{ do = 'start', node = 'db-2' }}]\n\
             [workload.transactions]\n{}\nevery = '1h'\n[run]\ntime = '2s'\nrecovery = '3s'\n",
            KINDS[0].1
        );
        let step = "{ at = '1s', do = 'admin', name = 'p', node = 'db-1' }";
        expect(Folder::new("").replay(&system, step), status, &[sign]);
    }
}

#[test]
fn a_backup_may_be_restored_on_a_new_machine() {
    run((1, "db-1"), "", &format!("{BACKUP}, {{ do = 'lose' }}, {RESTORE}"), 0, &[]);
    run((1, "db-1"), "", &format!("{BACKUP}, {{ do = 'lose' }}, {EMPTY}"), 1, &[]);
    run((1, "db-1"), "", &format!("{BACKUP}, {{ do = 'lose' }}"), 3, &[Says(wording::LAST_COPY_LOST)]);
}

#[test]
fn the_old_primary_may_be_wiped_after_the_promotion() {
    let steps = |command: &str| {
        format!(
            "{{ do = 'kill', node = 'db-1' }}, {{ do = 'run', command = './keeper promote $NODE' }}, \
             {{ do = 'wait', for = '600ms' }}, {{ do = 'wipe', node = 'db-1' }}, {{ do = 'stop' }}, \
             {{ do = 'run', local = true, command = '{command}' }}, {EMPTY}, {{ do = 'start', node = 'db-1' }}"
        )
    };
    run((2, "db-2"), "", &steps("true"), 0, &[]);
    run((2, "db-2"), "", &steps("rm log"), 1, &[]);
}

#[test]
fn a_promotion_before_the_wipe_must_keep_what_the_survivor_had() {
    let steps = |command: &str| {
        format!(
            "{{ do = 'kill', node = 'db-1' }}, {{ do = 'run', command = '{command}' }}, \
             {{ do = 'wipe', node = 'db-1' }}, {{ do = 'start', node = 'db-1' }}"
        )
    };
    run((2, "db-2"), "", &steps("./keeper promote $NODE"), 0, &[]);
    run((2, "db-2"), "", &steps("./keeper restore $NODE"), 1, &[]);
}

#[test]
fn the_steps_of_a_failover_may_be_in_nested_tables() {
    let tables =
        "[admin.fence]\nsteps = [{ do = 'kill' }]\n[admin.reseed]\nsteps = [{ do = 'wipe' }, { do = 'start' }]";
    let (kill, fence) = ("{ do = 'kill', node = 'db-1' }", "{ do = 'admin', name = 'fence', node = 'db-1' }");
    let wipe = "{ do = 'wipe', node = 'db-1' }, { do = 'start', node = 'db-1' }";
    for (first, last) in [(kill, "{ do = 'admin', name = 'reseed', node = 'db-1' }"), (fence, wipe)] {
        let steps = |command: &str| {
            format!("{first}, {{ do = 'run', command = '{command}' }}, {{ do = 'wait', for = '600ms' }}, {last}")
        };
        run((2, "db-2"), tables, &steps("./keeper promote $NODE"), 0, &[EXCUSED]);
        run((2, "db-2"), tables, &steps("./keeper restore $NODE"), 1, &[]);
    }
}

#[test]
fn the_summary_says_if_no_survivor_is_known_or_the_workers_stand_still() {
    let failover = "{ do = 'lose', may-lose = true }, { do = 'wipe', node = 'db-2', may-lose = false }, \
                    { do = 'run', node = 'db-3', command = './keeper promote $NODE' }, { do = 'start', node = 'db-2' }";
    run((3, "db-1"), "", failover, 0, &[UNREAD, Gap(&["workload-in-later-steps", "p"])]);
}

#[test]
fn a_survivor_that_reads_from_the_primary_shows_nothing_to_keep() {
    let failover = "{ do = 'lose', node = 'db-1' }, { do = 'run', command = './keeper promote $NODE' }";
    run((2, "db-2"), "", failover, 0, &[EXCUSED]);
    run((2, "db-2"), "env = { FRESH = 'yes' }", failover, 0, &[UNREAD]);
}

#[test]
fn the_summary_says_if_the_survivor_had_nothing_to_keep() {
    let spare = "[node.new]\nspare = true\ncommand = 'PROMOTE=yes /here/keeper member'";
    let migration = "{ do = 'start', node = 'new' }, { do = 'lose' }";
    run((1, "db-1"), spare, migration, 3, &[Asks("admin.p.steps.may-lose")]);
    let migration = migration.replace("'lose'", "'lose', may-lose = true");
    run((1, "db-1"), spare, &migration, 0, &[Gap(&["kept-no-write", "p"])]);
}

#[test]
fn a_fault_for_a_lost_machine_tests_the_restore_on_a_spare_one() {
    let replay = |spare: &str| {
        let system = format!(
            "[node.db]\ncount = 1\ncommand = '/here/keeper member'\n[node.new]\nspare = true\n{spare}\n\
             [client]\nwrite = './keeper set $NODE $KEY $VALUE'\ndump = './keeper dump $NODE'\n\
             [admin.p]\nsteps = [{BACKUP}, {{ do = 'lose' }}, {{ do = 'start', node = 'new' }}, \
             {{ do = 'run', node = 'new', command = './keeper restore $NODE \"$(cat /tmp/backup)\"' }}]\n\
             [run]\ntime = '3s'\nrecovery = '3s'\n"
        );
        let steps =
            "{ at = '500ms', do = 'admin', name = 'p', node = 'db-1' }, { at = '2.5s', do = 'kill', node = 'db-1' }";
        Folder::new("").replay(&system, steps)
    };
    let sound = "command = '/here/keeper member'";
    expect(replay(sound), 0, &[EXCUSED]);
    expect(
        replay("command = 'rm -f log; exec /here/keeper member'"),
        1,
        &[Fingerprint("comes-back/"), Machine("new"), Is("/plans/0/runs/0/failures/0/step", "2")],
    );
    expect(replay(&format!("{sound}\nkeep-up = true")), 3, &[Class("unarmed"), Idle(2)]);
}

#[test]
fn a_backup_of_parts_excuses_newer_writes() {
    let steps = |end: &str| format!("{BACKUP}, {{ do = 'wipe' }}, {end}");
    run((1, "db-1"), "holds = 'part'", &steps(RESTORE), 0, &[EXCUSED]);
    run((1, "db-1"), "holds = 'part'", &steps(EMPTY), 1, &[]);
}

#[test]
fn a_backup_of_one_part_excuses_nothing() {
    let system = format!(
        "[node.db]\ncount = 3\ncommand = '/here/keeper member'\nholds = 'part'\n[workload.log]\n{}\n\
         [admin.p]\nnode = 'db-3'\nsteps = [{{ do = 'remember' }}, {{ do = 'stop', node = 'others' }}, {{ do = 'wipe' }}, \
         {{ do = 'start', node = 'all' }}]\n[run]\ntime = '2s'\n",
        KINDS[1].1
    );
    Folder::new("").expect(&system, "{ at = '500ms', do = 'admin', name = 'p' }", 0, Not(&Excuse(&[])));
}

#[test]
fn a_copy_gets_time_to_go_back_after_a_restore() {
    // `db-2` keeps the newer log, until a key says that it has followed.
    let follow = "from=$NODE; [ $NODE = db-2 ] && [ \"$(./keeper get db-2 followed)\" ] && from=db-1; ./keeper follow $from $POSITION";
    let system = |key: &str| {
        format!(
            "[node.db]\ncount = 2\ncommand = '/here/keeper member'\n[admin.p]\nnode = 'db-1'\nsteps = [{BACKUP}, \
             {{ do = 'run', command = './keeper catch-up db-2 && ./keeper promote db-2' }}, {{ do = 'wipe' }}, {RESTORE}, \
             {{ do = 'run', command = '(sleep 1; ./keeper set db-2 {key} yes) > /dev/null 2>&1 &' }}]\n\
             [workload.log]\nappend = './keeper append db-1 $VALUE'\nfollow = '{follow}'\nevery = '30ms'\n\
             [run]\ntime = '12s'\nrecovery = '2s'\n"
        )
    };
    let step = "{ at = '300ms', do = 'admin', name = 'p' }";
    Folder::new("").expect(&system("followed"), step, 0, Checked("log"));
    expect(
        Folder::new("").replay(&system("other"), step),
        1,
        &[Fingerprint("log/"), Gap(&["workload-after-loss", "p"])],
    );
}

#[test]
#[ignore = "slow: it needs Python"]
fn a_slow_follower_shows_all_that_a_loss_must_keep() {
    let client = "import subprocess, time, reenact\n\
        ask = lambda name, word: subprocess.check_output(['./keeper', name, reenact.node(), str(word or '')], text=True)\n\
        def follow(position):\n  lines = ask('follow', position).splitlines()\n  time.sleep(0.6)\n  \
        yield from (line.split() for line in lines if line)\n\
        reenact.run_log(lambda value: ask('append', value), follow)\n";
    for (count, end, status) in [(1, RESTORE, 0), (1, EMPTY, 1), (2, RESTORE, 0), (2, EMPTY, 1)] {
        let folder = Folder::new("");
        folder.write("client.py", client);
        let system = format!(
            "[node.db]\ncount = {count}\ncommand = '/here/keeper member'\n[admin.p]\nsteps = [{BACKUP}, \
             {{ do = 'wipe', node = 'all' }}, {end}]\n[workload.log]\ncommand = 'python3 -S client.py'\n[run]\ntime = '2s'\n"
        );
        folder.expect(&system, "{ at = '1s', do = 'admin', name = 'p' }", status, EXCUSED);
    }
}

#[test]
fn a_loss_demands_no_order_of_keys_that_the_file_does_not_promise() {
    let system = |promise: &str| {
        format!(
            "[node.db]\ncount = 2\ncommand = '/here/keeper member'\n[client]\nwrite = './keeper set db-1 $KEY $VALUE'\n\
             read = './keeper get $NODE $KEY'\nkeys = 2\nevery = '30ms'\n{promise}\n\
             [admin.p]\nnode = 'db-2'\nsteps = [{{ do = 'wipe' }}, {{ do = 'start' }}]\n[run]\ntime = '2s'\n"
        )
    };
    let step = "{ at = '1s', do = 'admin', name = 'p' }";
    Folder::new("").expect(&system("linearizable = false"), step, 0, EXCUSED);
    Folder::new("").expect(&system("linearizable = true"), step, 1, Fingerprint("linearizable/no-order"));
}

#[test]
#[ignore = "slow: it needs Python"]
fn workers_start_again_after_all_have_failed_to() {
    // The program fails in its first two starts after the loss.
    let folder = Folder::new("");
    let start =
        "echo >> /tmp/starts; case $(wc -l < /tmp/starts) in 3 | 4) exit 1;; esac; exec python3 -S workloads.py";
    folder.write("workloads.py", include_str!("../programs/keeper/workloads.py"));
    let system = format!(
        "[node.db]\ncommand = '/here/keeper services log --'\n[workload.set]\ncommand = '{start}'\nevery = '50ms'\n\
         [admin.p]\nsteps = [{{ do = 'wipe', may-lose = true }}, {{ do = 'start' }}]\n[run]\ntime = '3s'\n"
    );
    folder.write_plan(&system, "{ at = '200ms', do = 'admin', name = 'p' }");
    let (status, log) = folder.run(&["replay", "plan.toml", "--log", "info"]);
    let rounds = log.split("<admin-ended>").nth(1).and_then(|rest| rest.split(wording::FAULTS_END).next());
    assert!(status == 0 && rounds.is_some_and(|rounds| rounds.contains(wording::CALLS_ADD)), "{log}");
}

#[test]
fn a_step_that_may_lose_writes_hides_no_earlier_loss() {
    let failover =
        "{ do = 'lose', may-lose = true }, { do = 'run', node = 'db-2', command = './keeper promote $NODE' }";
    let drop = "{ do = 'run', command = './keeper break db-1' }, { do = 'wait', for = '300ms' }";
    let before = "{ at = '500ms', do = 'admin', name = 'drop' }, ";
    for (switch, status, sign) in [("", 0, Checked("set")), ("drops add operator", 1, Fingerprint("set/lost"))] {
        for (earlier_step, steps) in [(before, failover.to_owned()), ("", format!("{drop}, {failover}"))] {
            let system = format!(
                "[node.db]\ncount = 2\ncommand = '/here/keeper member'\nenv = {{ SWITCH = '{switch}' }}\n\
                 [admin.p]\nsteps = [{steps}]\n[admin.drop]\nsteps = [{drop}]\n[workload.set]\nlinearizable = false\n\
                 add = './keeper add $NODE $VALUE'\nread = './keeper elements $NODE'\nevery = '60ms'\n\
                 [run]\ntime = '3s'\nrecovery = '3s'\n"
            );
            let plan = format!("{earlier_step}{{ at = '1.5s', do = 'admin', name = 'p', node = 'db-1' }}");
            Folder::new("").expect(&system, &plan, status, sign);
        }
    }
}
