//! Tests the `sweep` step, which tries a power loss at many earlier points of one run.

use std::fs;

use crate::{
    folder::{CLIENT, Folder, SERVER},
    outcome::{
        Sign::{All, Checked, CheckedTimes, Class, Gap, Idle, Not, Prints, Quotes, Says},
        expect,
    },
    promises::LOST,
    wording,
};

/// By this time, the client has written often enough for six states, so one of them loses a write.
const SWEEP: &str = "{ at = '2900ms', do = 'sweep', states = 6 }";

fn folder() -> Folder {
    Folder::with_knobs("time = '3s', sync-time = '2ms', settled = true")
}

fn lazy(client: &str) -> String {
    format!("[node.db]\ncommand = '/here/keeper serve log lazy'\n{client}")
}

#[test]
fn a_sweep_finds_a_lost_write_and_shrinks_to_one_power_loss() {
    let folder = folder();
    folder.expect(&format!("{SERVER}{CLIENT}"), SWEEP, 0, CheckedTimes("sweep-states", 6));
    folder.expect(&lazy(CLIENT), "{ at = '2s', do = 'kill', node = 'db' }", 0, Checked("acknowledged"));
    expect(folder.replay(&lazy(CLIENT), SWEEP), 1, &[LOST, Says(wording::SWEEP_OF_ALL)]);
    expect(folder.run(&["shrink", "plan.toml", "-o", "small.toml"]), 0, &[]);
    let small = fs::read_to_string(folder.path("small.toml")).expect("`shrink` writes it");
    assert!(small.matches("do = \"power-loss\"").count() == 1 && !small.contains("do = \"sweep\""), "{small}");
    expect(folder.outcome(&["replay", "small.toml", "--bisect"]), 1, &[LOST]);
}

#[test]
fn a_sweep_reads_each_key_if_there_is_no_dump() {
    let client = CLIENT.replace("dump = ", "# ");
    folder().expect(&format!("{SERVER}{client}"), SWEEP, 0, CheckedTimes("sweep-states", 6));
    folder().expect(&lazy(&client), SWEEP, 1, All(&[LOST, Says(wording::FOUND_BY_SWEEP)]));
}

#[test]
fn a_sweep_takes_the_power_of_one_machine_in_the_middle_of_a_write() {
    let system = |replace: &str| {
        format!(
            "[node.db]\ncount = 2\nfiles.state = 'x'\ncommand = '''[ -s state ] || {{ echo no state; exit 1; }}\n\
             [ $NODE = db-1 ] || while sleep 0.3; do {replace}; done &\nexec /here/keeper serve log'''\n"
        )
    };
    let step = "{ at = '2s', do = 'sweep', node = 'db-2', states = 6 }";
    expect(
        folder().replay(&system(": > state; sync state; echo y > state"), step),
        1,
        &[Quotes("no state"), Says(wording::SWEEP_OF_ONE)],
    );
    folder().expect(&system("echo y > new; sync new; mv new state"), step, 0, CheckedTimes("sweep-states", 6));
    folder().expect(&system("true"), step, 3, All(&[Class("unarmed"), Idle(1)]));
}

#[test]
fn a_state_that_fails_only_because_the_clock_has_gone_on_is_no_failure() {
    let start = "[ -e born ] || date +%s > born; [ $(($(date +%s) - $(cat born))) -lt 5 ] || exit 1";
    let system = format!("[node.db]\ncommand = '{start}; exec /here/keeper serve log'\n{CLIENT}");
    folder().expect(&system, SWEEP, 0, Gap(&["unfinished-sweep"]));
}

#[test]
fn a_lost_key_that_the_rerun_does_not_confirm_is_no_pass() {
    let start = "[ -e born ] || date +%s > born; [ $(($(date +%s) - $(cat born))) -lt 5 ] || rm log";
    let system = format!("[node.db]\ncommand = '{start}; exec /here/keeper serve log'\n{CLIENT}");
    folder().expect(&system, SWEEP, 3, Class("inconclusive"));
}

#[test]
fn random_plans_have_sweeps() {
    let folder = Folder::new(&format!("{SERVER}{CLIENT}faults = ['power-loss']\n"));
    let run = || folder.line("run system.toml --seed 4");
    expect(run(), 0, &[CheckedTimes("sweep-states", 16)]);
    folder.write("system.toml", &format!("{SERVER}{CLIENT}faults = ['power-loss']\nwithout = ['sweeps']\n"));
    expect(run(), 0, &[Not(&Checked("sweep-states"))]);
    let alone = "without = ['rounds', 'crash-points', 'holds', 'hot-loads']";
    folder.write("system.toml", &format!("{SERVER}{CLIENT}faults = ['power-loss']\n{alone}\n"));
    expect(folder.run(&["plan", "system.toml", "--seed", "1"]), 0, &[Prints("do = \"sweep\", states = 200")]);
}
