//! Tests the steps that order a plan or check the system mid-run, and the knobs that shape the client load.

use crate::{
    folder::{Folder, SERVER},
    outcome::{
        Sign::{EndsAt, Excuse, Fact, Fingerprint, Gap, Idle, Machine, Not, Operations, Says, Subject},
        expect,
    },
    wording,
};

const RUN: &str = "[run]\ntime = '4s'\nrecovery = '2s'\n";
const WRITE: &str = "[client]\nwrite = './keeper set db $KEY $VALUE'\nkeys = 1\nevery = '40ms'\n";
const DUMP: &str = "dump = './keeper dump db'\n";
const KILL: &str = "{ at = '1s', do = 'kill', node = 'db', down = '100ms' }";
const CHECK: &str = "{ after = 1, do = 'check' }";

fn server(switch: &str) -> String {
    format!("[node.db]\ncommand = '/here/keeper serve log --{switch}'\n")
}

#[test]
fn a_check_finds_a_loss_that_later_writes_hide() {
    // Without fresh reads, the check cannot tell a loss from a lag, and keeps it for the last checks.
    let stale = "linearizable = false\n";
    for reading in [DUMP.to_owned(), format!("{DUMP}{stale}"), format!("read = './keeper get db $KEY'\n{stale}")] {
        let replay =
            |switch, steps: &str| Folder::new("").replay(&format!("{}{WRITE}{reading}{RUN}", server(switch)), steps);
        expect(replay("loses", KILL), 0, &[]);
        expect(replay("loses", &format!("{KILL}, {CHECK}")), 1, &[Fingerprint("acknowledged/lost-write")]);
        expect(replay("", &format!("{KILL}, {CHECK}")), 0, &[Fact("checked", 1)]);
    }
}

#[test]
fn a_check_does_nothing_while_a_fault_lasts() {
    let (system, pause) = (format!("{SERVER}{WRITE}{DUMP}{RUN}"), "{ at = '1s', do = 'pause', node = 'db' }");
    let signs = [Idle(2), Says(wording::FAULT_LASTED), Fact("checked", 0)];
    expect(Folder::new("").replay(&system, &format!("{pause}, {CHECK}")), 3, &signs);
}

#[test]
fn a_check_keeps_the_state_in_which_an_invariant_fails() {
    // A start breaks the invariant, and some writes repair it.
    let system = |start: &str| {
        format!(
            "[node.db]\ncommand = '[ ! -e log ] || {start}; exec /here/keeper serve log'\n{WRITE}{DUMP}{RUN}\
             [invariant.grows]\nlocal = true\nevery = '1h'\ncommand = '[ ! -e old ] || [ $(wc -l < log) -gt $(($(wc -l < old) + 5)) ]'"
        )
    };
    let replay = |start, steps: &str| Folder::new("").replay(&system(start), steps);
    expect(replay("cp log old", KILL), 0, &[]);
    expect(replay("cp log old", &format!("{KILL}, {CHECK}")), 1, &[Fingerprint("invariants/objection")]);
    expect(replay("true", &format!("{KILL}, {CHECK}")), 0, &[Fact("checked", 1)]);
}

#[test]
fn a_question_before_a_crash_shows_that_a_number_falls() {
    let system = |switch| {
        let invariant = "[invariant.size]\nlocal = true\nevery = '1h'\nholds = 'never-falls'\ncommand = 'cat size'";
        let start =
            format!("echo 1 > new; if [ -e log ]; then {switch}; else mv new size; (sleep 2; echo 2 > size) & fi");
        format!("[node.db]\ncommand = '''{start}\nexec /here/keeper serve log'''\n{RUN}{invariant}")
    };
    let (kill, ask) = ("{ at = '3s', do = 'kill', node = 'db' }", "{ at = '2.9s', do = 'ask', node = 'db' }");
    expect(Folder::new("").replay(&system("mv new size"), kill), 0, &[]);
    expect(
        Folder::new("").replay(&system("mv new size"), &format!("{ask}, {kill}")),
        1,
        &[Fingerprint("invariants/falls")],
    );
    expect(Folder::new("").replay(&system("true"), &format!("{ask}, {kill}")), 0, &[]);
}

#[test]
fn overtime_lasts_only_while_steps_are_left() {
    let system = format!(
        "[node.db]\ncommand = '(sleep 50; echo late) & exec /here/keeper serve log'\n{WRITE}{DUMP}{RUN}alarms = ['late']"
    );
    let (idle, long) = (format!("{KILL}, {{ after = 1, do = 'idle', for = '1m' }}"), "overtime = '2m'");
    expect(Folder::with_knobs(long).replay(&system, &idle), 1, &[Subject("late")]);
    expect(Folder::with_knobs(long).replay(&system, KILL), 0, &[]);
    expect(Folder::new("").replay(&system, &idle), 0, &[]);
}

#[test]
fn the_step_work_waits_for_writes_and_heal_ends_an_outage() {
    let system = format!(
        "[node.db]\ncommand = '[ ! -e log ] || echo has $(grep -c ^set log); exec /here/keeper serve log'\n\
         {WRITE}{DUMP}{RUN}"
    );
    let count = |writes: u64| {
        let folder = Folder::new("");
        let steps = "{ after = 1, do = 'kill', node = 'db', down = '1h' }, { after = 2, do = 'heal' }";
        folder.write_plan(&system, &format!("{{ at = '0s', do = 'work', writes = {writes} }}, {steps}"));
        let (_, log) = folder.run(&["replay", "plan.toml", "--log", "info"]);
        let (before, after) = log.split_once("db: has ").unwrap_or_else(|| panic!("{log}"));
        assert!(!before.contains(wording::FAULTS_END), "{log}");
        after.lines().next().and_then(|count| count.parse::<u64>().ok()).unwrap_or_else(|| panic!("{log}"))
    };
    assert!(count(1) < 40 && count(40) >= 40);
}

#[test]
fn steps_can_name_the_machines_that_send_the_most() {
    let sender = |name, value: &str| {
        format!(
            "[node.{name}]\nholds = 'nothing'\ncommand = '''[ ! -e ran ] || echo {name} again; touch ran\n\
             while sleep 0.1; do /here/keeper set db k {value} >/dev/null; done'''\n"
        )
    };
    let system = format!(
        "{SERVER}{}{}{RUN}alarms = ['again']",
        sender("low", &"x".repeat(50)),
        sender("high", &"x".repeat(200))
    );
    for (target, name) in [("busiest", "high"), ("second-busiest", "low")] {
        expect(
            Folder::new("").replay(&system, &format!("{{ at = '2s', do = 'kill', node = '{target}' }}")),
            1,
            &[Subject("again"), Machine(name)],
        );
    }
}

#[test]
fn an_isolation_cuts_only_the_links_that_it_names() {
    // The client writes to `db`. It fails only if it goes with the other machine.
    let system = format!("{SERVER}[node.other]\nholds = 'nothing'\ncommand = 'sleep infinity'\n{WRITE}{DUMP}{RUN}");
    for (how, fails) in [("alone", false), ("deaf", false), ("with-clients", true)] {
        let step = format!("{{ at = '0s', do = 'isolate', node = 'other', for = '3s', how = '{how}' }}");
        let found = expect(Folder::new("").replay(&system, &step), 0, &[]);
        assert_ne!(found.has(Operations("unknown", 0)), fails, "{how}: {found}");
    }
    // Only bytes that arrive count, and the first of two silent machines is the busiest one.
    let pair = "[node.b]\ncommand = '[ ! -e ran ] || echo b again; touch ran; sleep infinity'\n\
                [node.a]\ncommand = 'bash -c \"while sleep 0.1; do echo > /dev/udp/b/9; done\"'\n";
    for (how, status) in [("deaf", 0), ("alone", 1)] {
        let steps = format!(
            "{{ at = '0s', do = 'isolate', node = 'a', for = '4s', how = '{how}' }}, {{ at = '3s', do = 'kill', node = 'busiest' }}"
        );
        expect(Folder::new("").replay(&format!("{pair}{RUN}alarms = ['b again']"), &steps), status, &[]);
    }
}

#[test]
fn operations_meet_if_clients_begin_together_on_a_hot_key() {
    // A compare-and-set in two requests.
    let cas = "[ \"$(./keeper get db $KEY)\" = $OLD ] || exit 0; sleep 0.005; ./keeper set db $KEY $VALUE; echo 1";
    let system = |cas: &str| {
        format!(
            "{SERVER}[client]\ncount = 2\nwrite = 'sleep 0.002; ./keeper set db $KEY $VALUE'\nread = './keeper get db $KEY'\n\
             cas = '{cas}'\nlinearizable = true\n[run]\ntime = '2s'\n"
        )
    };
    let hot = Folder::with_knobs("pace = 3, hot-keys = 4, burst = 4");
    expect(hot.replay(&system(cas), KILL), 1, &[Fingerprint("linearizable/no-order")]);
    expect(hot.replay(&system("./keeper cas db $KEY $OLD $VALUE"), KILL), 0, &[]);
    expect(Folder::new("").replay(&system(cas), KILL), 0, &[]);
}

#[test]
fn a_check_leaves_the_question_after_a_restart() {
    // The number is low only for a moment, while `dump` still waits.
    let system = |low: u32| {
        format!(
            "[node.db]\ncommand = '''if [ -e log ]; then echo {low} > size; (sleep 0.3; echo 2 > size) & else echo 2 > size; fi\n\
             exec /here/keeper serve log'''\n{WRITE}dump = 'sleep 0.5; ./keeper dump db'\n{RUN}\
             [invariant.size]\nlocal = true\nevery = '1h'\nholds = 'never-falls'\ncommand = 'cat size'"
        )
    };
    expect(Folder::new("").replay(&system(1), &format!("{KILL}, {CHECK}")), 1, &[Fingerprint("invariants/falls")]);
    expect(Folder::new("").replay(&system(2), &format!("{KILL}, {CHECK}")), 0, &[Fact("checked", 1)]);
}

#[test]
fn a_lasting_difference_ends_the_overtime_without_further_writes() {
    let system = format!("{}{WRITE}{DUMP}linearizable = false\n{RUN}", server("loses"));
    let found = Folder::with_knobs("overtime = '1h'").replay(&system, &format!("{KILL}, {CHECK}"));
    expect(found, 1, &[Fingerprint("acknowledged/lost-write"), EndsAt(&(0..60_000))]);
}

#[test]
fn the_summary_names_a_check_whose_difference_the_last_write_repairs() {
    let system = |start: &str| {
        format!(
            "[node.db]\ncommand = '[ ! -e log ] || {start}; exec /here/keeper serve log'\n{WRITE}{DUMP}{RUN}\
             [invariant.grows]\nlocal = true\nevery = '1h'\ncommand = '! cmp -s log old'"
        )
    };
    for (start, is_named) in [("cp log old", true), ("true", false)] {
        let found = expect(
            Folder::new("").replay(&system(start), &format!("{KILL}, {CHECK}")),
            if is_named { 3 } else { 0 },
            &[],
        );
        assert_eq!(found.has(Gap(&["unfinished-check"])), is_named, "{found}");
    }
}

#[test]
fn a_check_without_keys_and_invariants_does_not_count() {
    let set = "[workload.set]\nadd = './keeper add $NODE $VALUE'\nread = './keeper elements $NODE'\n";
    let system = format!("[node.db]\ncommand = '/here/keeper member'\n{set}{RUN}");
    expect(
        Folder::new("").replay(&system, &format!("{KILL}, {CHECK}")),
        0,
        &[Fact("checked", 0), Not(&Idle(1)), Not(&Idle(2))],
    );
}

#[test]
fn a_check_finds_a_loss_after_an_allowed_one_and_with_a_restart_policy() {
    let wipe = "[admin.reset]\nsteps = [{ do = 'wipe', may-lose = true }, { do = 'start' }]\n";
    let before =
        "{ at = '0.2s', do = 'admin', name = 'reset' }, { at = '2s', do = 'kill', node = 'db', down = '100ms' }";
    let replay = |switch, check: &str| {
        let system = format!("{}restart = 'always'\n{WRITE}{DUMP}{RUN}{wipe}", server(switch));
        Folder::new("").replay(&system, &format!("{before}{check}"))
    };
    let check = ", { after = 2, do = 'check' }";
    expect(replay("loses", ""), 0, &[Excuse(&["loss", "reset"])]);
    expect(replay("loses", check), 1, &[Fingerprint("acknowledged/lost-write")]);
    expect(replay("", check), 0, &[Fact("checked", 1), Excuse(&["loss", "reset"])]);
}
