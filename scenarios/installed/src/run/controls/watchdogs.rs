//! Decides by a control whether an exit during a long hold is that of a watchdog.
//!
//! The control is the same run up to the hold, and then nothing else happens. If the program exits in the same way
//! while its thread is still held, the stall alone is the cause, and the plan runs again with that exit allowed. A race
//! needs the steps during the hold, or it needs the thread to go on, so it stays a failure.

use harness::{Plan, plan::Nanos};

use crate::{
    run::parts::faults::WATCHDOG,
    spec::{Installed, steps::Action},
};

pub use crate::run::parts::servers::Stall;

/// The most different watchdogs in one run.
pub const WATCHDOGS_MAX: usize = 4;

/// Returns the plan in which no step acts after the hold. The steps keep their numbers and their events.
pub fn control(plan: &Plan<Installed>, stall: &Stall) -> Plan<Installed> {
    let mut control = Plan { trigger: Vec::new(), ..plan.clone() };
    // A watchdog that has fired just after the hold now fires during it.
    if let Action::Hold { lasting } = &mut control.steps[stall.hold].action {
        *lasting = Nanos(lasting.0.saturating_add(2 * WATCHDOG.0));
    }
    let steps = control.steps.iter_mut().enumerate();
    for (_, step) in steps.filter(|(position, _)| *position != stall.hold && !stall.earlier.contains(position)) {
        // These steps begin before their effect counts, so they may have begun before the hold.
        if !matches!(step.action, Action::Work { .. } | Action::Idle { .. } | Action::Check { .. } | Action::Await {}) {
            step.action = Action::Mark {};
        }
    }
    control
}

/// Whether the exit in a control shows that the hold alone has caused the one of `stall`.
pub fn is_confirmed(stall: &Stall, alone: &Stall) -> bool {
    alone.is_held && (alone.hold, &alone.site) == (stall.hold, &stall.site)
}

/// Whether a plan has a hold that can trip a watchdog.
pub fn may_trip(plan: &Plan<Installed>) -> bool {
    plan.steps.iter().any(|step| matches!(step.action, Action::Hold { lasting } if lasting >= WATCHDOG))
}
