//! Decides by a control whether an exit during a long hold is that of a watchdog.
//!
//! The control is the same run up to the hold, and then nothing else happens. If the program exits in the same way, the
//! stall alone is the cause, and the plan runs again with that exit allowed. A race also needs the steps during the
//! hold, so it stays a failure.

use harness::Plan;

use crate::spec::{Installed, steps::Action};

pub use crate::run::parts::servers::Stall;

/// The most different watchdogs in one run.
pub const WATCHDOGS_MAX: usize = 4;

/// Returns the plan in which no step acts after the hold. The steps keep their numbers and their events.
pub fn control(plan: &Plan<Installed>, stall: &Stall) -> Plan<Installed> {
    let mut control = Plan { trigger: Vec::new(), ..plan.clone() };
    let steps = control.steps.iter_mut().enumerate();
    for (_, step) in steps.filter(|(position, _)| *position != stall.hold && !stall.earlier.contains(position)) {
        // These steps begin before their effect counts, so they may have begun before the hold.
        if !matches!(step.action, Action::Work { .. } | Action::Idle { .. } | Action::Check { .. } | Action::Await {}) {
            step.action = Action::Mark {};
        }
    }
    control
}
