//! Chooses the processes that count their jumps, and records that choice in the plan.
//!
//! A test counts wherever it may poll. Servers do not, because that makes them slower. If a loop needs the counter all
//! the same, `machine` starts the run again with it in all processes. That can depend on the host's speed, so a plan
//! that is saved or run a second time must settle the choice.

use harness::{Outcome, Plan, RunOptions, plan::Vocabulary};
use machine::cluster::HostId;

use super::{used::RunNotes, world::World};
use crate::spec::{Installed, knobs};

/// Turns on the counter where the plan asks for it. Call it before the first program starts.
#[expect(clippy::print_stderr, reason = "the log goes to standard error")]
pub(super) fn configure(world: &mut World<'_>, options: &RunOptions) {
    if world.system().test.is_some() {
        let test_machine = if world.system().has_servers() { world.machines().client(0) } else { 0 };
        world.cluster().count_jumps_on(test_machine as HostId);
    }
    if world.cluster().counts_all_jumps() && options.log.is_some() {
        eprintln!("a program is in a busy loop, so the run starts again with `count-jumps = true`");
    }
    match knobs::explicit_value(&world.plan().knobs, knobs::COUNT_JUMPS) {
        Some(true) => world.cluster().count_all_jumps(),
        Some(false) => world.cluster().expect_no_restart(),
        None => {}
    }
}

/// Returns the plan that repeats a run of `plan` without starting again. `counted_all` says whether all processes
/// counted in that run.
pub fn plan_as_run(mut plan: Plan<Installed>, counted_all: bool) -> Plan<Installed> {
    plan.knobs.set(knobs::COUNT_JUMPS, counted_all);
    plan
}

/// Returns the text of the plan that checks whether `result` repeats, which is the plan as it would be saved. Returns
/// `None` if `text` is a plan for another system.
pub fn plan_for_second_run(text: &str, result: &Outcome) -> Option<String> {
    let plan = Plan::<Installed>::parse(text, &Vocabulary::of::<Installed>()).ok()?;
    Some(plan_as_run(plan, result.notes.typed::<RunNotes>().counts_all_jumps).to_string())
}
