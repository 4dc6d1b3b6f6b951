//! The situation in which one store stays unavailable until the others have finished their work without it.

use harness::Stream;

use super::{commands::admin_command, focus::Focus, step_group::*};
use crate::plan::{Action, General, Nanos, knobs};

/// A store that leads a region fails until all faults end. Commands follow, and the run waits for their deadlines.
pub fn outage(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    if focus.plan.setup.cluster.stores.min(focus.plan.knobs.get(knobs::PD_REPLICAS)) < 3 {
        return None;
    }
    let (node, key) = (focus.store(stream), focus.key(stream));
    let lead = Action::TransferLeader { key: key.clone(), to: node.clone() };
    let fault = match stream.below(5) {
        0 => General::Crash { node, keep: keep(stream) }.into(),
        1 => General::Isolate { node, lasting: None }.into(),
        2 => General::Pause { node, lasting: None }.into(),
        _ => General::HangDisk { node, lasting: None }.into(),
    };
    // The command appends an entry even if no client writes.
    let at = Nanos::millis(stream.range(100..=400));
    let mut steps = vec![(Nanos::ZERO, lead), (at, fault), (at, Action::ComputeHash { key })];
    let later = Nanos(at.0 + Nanos::millis(stream.range(100..=1_000)).0);
    steps.extend(admin_command(focus, None, stream).map(|command| (later, command)));
    steps.push((Nanos(later.0 + Nanos::millis(100).0), General::Settle {}.into()));
    Some(steps.into())
}
