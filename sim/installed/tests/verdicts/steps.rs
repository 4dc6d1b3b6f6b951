//! Tests the steps and events that the search grammar relies on: waits with a timeout, messages, writes, and faults of
//! single processes.

use crate::{
    folder::{CLIENT, Folder, SERVER},
    functions::with_store,
    outcome::{
        Sign::{All, Checked, CheckedTimes, Class, EndsAt, Excuse, Fingerprint, Idle, Is, Not, Prints, Subject},
        expect,
    },
    promises::LOST,
};

const LOSES: &str = "[node.db]\ncommand = '/here/keeper serve log loses'\n";

fn short() -> Folder {
    Folder::with_knobs("time = '3s'")
}

/// The log of a plan.
fn log(system: &str, steps: &str) -> String {
    short().log(system, steps).text
}

#[test]
fn the_steps_after_an_await_come_with_its_event_or_after_its_time() {
    let steps = |kind: &str, fact: &str| {
        format!("{{ on = {{ {fact} }}, within = '2s', do = '{kind}' }}, {{ after = 1, do = 'kill', node = 'same' }}")
    };
    let (system, never) = (format!("{LOSES}{CLIENT}"), "fact = 'log', line = 'never'");
    short().expect(&system, &steps("mark", never), 3, All(&[Class("unarmed"), Idle(1)]));
    expect(short().log(&system, &steps("await", never)), 1, &[LOST, Prints("2.000000 plan: step 2: kill")]);
    let log = log(&system, &steps("await", "fact = 'file-synced'"));
    assert!(log.matches("plan: step 2: kill").count() == 1 && !log.contains("2.000000 plan: step"), "{log}");
}

#[test]
fn a_fault_comes_between_a_request_its_write_and_its_answer() {
    let system = |switch: &str| format!("[node.db]\ncommand = '/here/keeper serve log {switch}'\n{CLIENT}");
    let steps = |fact: &str| {
        format!(
            "{{ on = {{ fact = 'file-written', path = 'log', nth = 3 }}, within = '3s', do = 'mark' }}, \
             {{ after = 1, on = {{ {fact} }}, within = '3s', do = 'power-loss', node = 'same', disk = 'posix' }}, \
             {{ after = 2, do = 'finish' }}"
        )
    };
    let sent = steps("fact = 'message-sent', to = 'client'");
    expect(short().log(&system("lazy"), &sent), 1, &[LOST, Prints("db: <message-sent> client")]);
    short().expect(&system(""), &sent, 0, Checked("acknowledged"));
    short().expect(&system(""), &steps("fact = 'message-sent', to = 'operator'"), 3, All(&[Class("unarmed"), Idle(2)]));
    let log = log(&system(""), &steps("fact = 'message-received', from = 'cl*'"));
    let next = log.lines().skip_while(|line| !line.ends_with("<message-received> client")).nth(1);
    assert!(log.contains("<file-written> log") && next.is_some_and(|it| it.ends_with("step 2: power-loss")), "{log}");
}

#[test]
fn a_hold_follows_an_await() {
    let system = "[node.db]\nfiles.a = ''\ncommand = '''(sleep 2; mv a b && mv b a) & (sleep 2.5; [ -e a ] || echo missing) &\n\
                  exec /here/keeper serve log'''\n[run]\nalarms = ['missing']";
    let steps = |to| {
        format!(
            "{{ on = {{ fact = 'file-renamed', to = '{to}' }}, within = '2s', do = 'await' }}, {{ after = 1, do = 'hold' }}"
        )
    };
    short().expect(system, &steps("b"), 1, Subject("missing"));
    short().expect(system, &steps("c"), 3, All(&[Class("unarmed"), Idle(2)]));
}

#[test]
fn heal_ends_the_faults_of_one_machine() {
    let steps = "{ at = '0s', do = 'kill', node = 'db-1', down = '1h' }, { at = '0s', do = 'pause', node = 'db-2', for = '1h' }, \
                 { at = '0s', do = 'kill', node = 'db-3', down = '1h' }, \
                 { at = '1s', do = 'heal', node = 'db-1' }, { at = '2s', do = 'heal', node = 'db-2' }";
    let log = log(&format!("{SERVER}count = 3\n"), steps);
    let second = |start: &str| {
        let later = log.lines().skip_while(|line| !line.contains("step 3: kill"));
        later.map(str::trim).find(|line| line.contains(start)).and_then(|line| line.chars().next())
    };
    assert_eq!(["db-1: ready", "db-2: <", "db-3: ready"].map(second), ['1', '2', '3'].map(Some), "{log}");
}

#[test]
fn an_isolation_cuts_one_direction_or_one_link() {
    let probes = "for peer in db-2 db-3; do timeout 0.2 /here/keeper get $peer a && echo reaches $peer; done";
    let system = format!(
        "[node.db]\ncount = 3\ncommand = '(sleep 2; [ $NODE = db-1 ] && {probes}) & exec /here/keeper serve log'\n"
    );
    let reached = |how: &str| {
        let step = format!("{{ at = '0s', do = 'isolate', node = 'db-1', how = '{how}' }}");
        log(&system, &step).matches("reaches db-").count()
    };
    assert_eq!(["one-link", "mute"].map(reached), [1, 0]);
}

#[test]
fn a_program_may_exit_after_one_of_its_processes_was_killed_but_must_keep_its_data() {
    let system = |switch: &str| format!("[node.db]\ncommand = '/here/keeper serve log {switch}; exit 1'\n{CLIENT}");
    let step = |younger| format!("{{ at = '1s', do = 'kill-process', node = 'db', younger = {younger} }}");
    short().expect(&system(""), &step(0), 0, Excuse(&["killed-process", "db"]));
    short().expect(&system("loses"), &step(0), 1, LOST);
    short().expect(&system(""), &step(1), 0, All(&[CheckedTimes("programs-go-on", 4), Not(&Excuse(&[]))]));
    // No one starts the server again.
    let orphaned = format!("[node.db]\ncommand = '/here/keeper serve log; exec sleep 1d'\n{CLIENT}recovery = '2s'\n");
    short().expect(&orphaned, &step(0), 1, Fingerprint("comes-back/"));
}

#[test]
fn a_delay_after_an_unlock_shows_a_race_without_a_system_call() {
    let folder = with_store(&[]);
    let replay = |arguments: &str, switches: bool, command: &[&str]| {
        let system = format!(
            "[node.db]\ncommand = 'exec /here/store {arguments}'\n[run]\ntime = '700ms'\n\
             [client]\nwrite = '/here/store ask $KEY $VALUE'\nread = '/here/store ask $KEY'\nevery = '10ms'\n"
        );
        folder.write_plan(&system, "");
        let plan = std::fs::read_to_string(folder.path("plan.toml")).expect("it was just written");
        folder.write(
            "plan.toml",
            &format!("{plan}knobs = {{ delay = '100ms', delay-percent = 100, switches = {switches} }}\n"),
        );
        folder.outcome(command)
    };
    let seeds = ["replay", "plan.toml", "--seeds", "1..12"];
    let found = expect(
        replay("", true, &[&seeds[..], &["--fail-fast", "--jobs", "1"]].concat()),
        1,
        &[Fingerprint("acknowledged/lost-write")],
    );
    let seed =
        found.runs.iter().find(|run| run["class"] == "safety").and_then(|run| run["seed"].as_str()).expect("it failed");
    let log = replay("", true, &["replay", "plan.toml", "--bisect", "--log", "info", "--seeds", seed]);
    expect(log, 1, &[Prints("`pthread_mutex_unlock`")]);
    let same_seed = ["replay", "plan.toml", "--seeds", seed];
    expect(replay("", false, &same_seed), 0, &[]);
    expect(replay("mended", true, &same_seed), 0, &[]);
    let [first, second] = [(); 2].map(|()| replay("mended", true, &["replay", "plan.toml"]));
    assert!(first.run()["trace"].is_string() && first == second, "{first} {second}");
}

#[test]
fn a_stuck_procedure_ends_the_faults_early_unless_a_fault_explains_it() {
    let system = |check: &str| {
        let table = format!("[admin.join]\nsteps = [{{ do = 'check', command = '{check}' }}]\n");
        format!("{SERVER}{table}[run]\nrecovery = '5s'\n")
    };
    let folder = Folder::with_knobs("time = '3s', overtime = '60s', patience = '2s'");
    let admin = "{ at = '1s', do = 'admin', name = 'join' }";
    expect(folder.replay(&system("false"), admin), 1, &[Fingerprint("invariants/check-fails"), EndsAt(&(8000..9000))]);
    let steps = format!(
        "{{ at = '0s', do = 'pause', node = 'db', for = '9s' }}, {admin}, {{ at = '12s', do = 'kill', node = 'db' }}"
    );
    folder.expect(&system("timeout 0.2 /here/keeper get db a"), &steps, 0, Is("/plans/0/runs/0/idle_steps", "[]"));
}

#[test]
fn a_hand_written_check_reads_every_machine_and_must_compare_something() {
    let replay = |system: &str| {
        let folder = Folder::new("");
        folder.write_plan(system, "{ at = '1s', do = 'check' }");
        let plan = std::fs::read_to_string(folder.path("plan.toml")).unwrap();
        folder.write("plan.toml", &plan.replace("'faults'", "'hand-written'"));
        folder.line("replay plan.toml")
    };
    // The machine `wrong` returns an invented value, but only to the step, which reads from `operator`.
    let system = |wrong: &str| {
        format!(
            "{SERVER}[node.copy]\ncount = 2\nready = 'true'\ncommand = 'exec sleep 1d'\n[client]\nkeys = 2\n\
             linearizable = false\nroutes = true\nwrite = '/here/keeper set db $KEY $VALUE'\n\
             read = 'if [ $NODE = {wrong} ] && [ $(hostname) = operator ]; then echo junk; else /here/keeper get db $KEY; fi'\n\
             [run]\ntime = '3s'\nrecovery = '2s'\n"
        )
    };
    for (wrong, status) in [("db", 1), ("copy-1", 1), ("copy-2", 1), ("none", 0)] {
        expect(replay(&system(wrong)), status, &[]);
        let scenario = system(wrong) + "[scenario.own]\nsteps = [{ at = '1s', do = 'check' }]\n";
        expect(Folder::new(&scenario).line("run system.toml own --seed 1"), status, &[]);
    }
    expect(replay(&format!("{SERVER}[run]\ntime = '2s'\n")), 3, &[Idle(1)]);
}

#[test]
fn heal_ends_the_stall_of_a_sync_that_is_waiting() {
    // The server exits if a sync takes more than three seconds.
    let server = "while sleep 0.1; do t=$(date +%s); echo >>f; sync f; [ $(($(date +%s) - t)) -le 3 ] || exit 1; done";
    let system = format!("[node.db]\ncommand = '{server}'\nready = 'true'\n[run]\ntime = '8s'\n");
    for (healed, status) in [("1s", 0), ("6s", 1)] {
        let steps =
            format!("{{ at = '0s', do = 'stall', node = 'db', for = '7s' }}, {{ at = '{healed}', do = 'heal' }}");
        expect(Folder::new("").replay(&system, &steps), status, &[]);
    }
}
