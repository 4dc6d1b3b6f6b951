//! Decides whether a program's watchdog caused its exit during a long hold, which is a step that suspends one thread.
//!
//! The control run is the same as the original run up to the hold, and after that, nothing else happens. If the program
//! exits in the same way while its thread is still suspended, the hold alone is the cause, and the plan runs again with
//! that exit allowed. A race remains a failure, because it shows only if other steps run during the hold, or after the
//! thread resumes.

use harness::{Plan, plan::Nanos};

use crate::{
    run::components::faults::WATCHDOG_THRESHOLD,
    spec::{Installed, steps::Action},
};

pub use crate::run::components::servers::ExitDuringHold;

/// The maximum number of different exits that one run may attribute to a server's own watchdog, which fires while a
/// step suspends a thread. Any further exit is a failure.
pub const WATCHDOGS_MAX: usize = 4;

/// Returns a plan that shows whether suspending a thread is enough to cause a server's `exit`. Its `hold` step lasts
/// longer, and the steps that had not taken effect before it do nothing. All steps keep their numbers, and wait for the
/// same events.
pub fn control_plan(plan: &Plan<Installed>, exit: &ExitDuringHold) -> Plan<Installed> {
    let mut control = Plan { trigger: Vec::new(), ..plan.clone() };
    // The watchdog may have fired just after the thread resumed. Extend the hold, so that the thread is still suspended
    // at that time.
    if let Action::Hold { lasting } = &mut control.steps[exit.hold].action {
        *lasting = Nanos(lasting.0.saturating_add(2 * WATCHDOG_THRESHOLD.0));
    }

    for (position, step) in control.steps.iter_mut().enumerate() {
        let is_up_to_hold = position == exit.hold || exit.earlier.contains(&position);
        // These steps start some time before they count as having taken effect, so they may have started before the
        // hold.
        let may_have_started =
            matches!(step.action, Action::Work { .. } | Action::Idle { .. } | Action::Check { .. } | Action::Await {});
        if !is_up_to_hold && !may_have_started {
            step.action = Action::Mark {};
        }
    }
    control
}

/// Whether the control run shows that suspending a thread was enough to cause `exit`: the program exited in the same
/// way during the same `hold` step, before the thread resumed.
pub fn is_caused_by_hold(exit: &ExitDuringHold, control_exit: &ExitDuringHold) -> bool {
    control_exit.is_held && control_exit.hold == exit.hold && control_exit.site == exit.site
}

/// Whether a plan suspends a thread for long enough to trip a program's watchdog.
pub fn may_trip(plan: &Plan<Installed>) -> bool {
    plan.steps.iter().any(|step| matches!(step.action, Action::Hold { lasting } if lasting >= WATCHDOG_THRESHOLD))
}
