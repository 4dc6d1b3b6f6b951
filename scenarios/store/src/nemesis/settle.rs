//! Keeps a run going until the work in progress has finished or missed its deadline.
//!
//! Otherwise a run would often end before a stuck job reached its deadline.

use std::time::Duration;

use crate::{
    check::deadlines::{self, Work},
    cluster::{Cluster, OPERATOR},
    event::SimulatorEvent,
};

/// The pause between two looks at the work.
const POLL: Duration = Duration::from_millis(100);

/// How often the end of a run waits for work that follows from earlier work. A cluster may balance its load for ever.
const ROUNDS_MAX: u32 = 64;

/// Waits for the work that runs now. It is an error if there is none.
pub(super) async fn running_work(cluster: &Cluster) -> Result<(), String> {
    if wait(cluster).await == Waited::ForNothing { Err("no deadline was running".to_owned()) } else { Ok(()) }
}

/// Waits for the work that runs now, and for all that follows from it. Clients must have stopped.
pub(crate) async fn all_work(cluster: &Cluster) {
    for _ in 0..ROUNDS_MAX {
        if wait(cluster).await != Waited::UntilProgress {
            return;
        }
    }
}

#[derive(PartialEq, Eq)]
enum Waited {
    ForNothing,
    UntilProgress,
    UntilDeadline,
}

async fn wait(cluster: &Cluster) -> Waited {
    let open = || cluster.recorder().with_context(deadlines::open_work);
    // The checker looks at the work only when it gets an event, and an idle cluster has none.
    let show = || cluster.record(cluster.id(OPERATOR), SimulatorEvent::FaultInjected { kind: "settle".into() });
    let (sim, mut waiting) = (cluster.sim(), open());
    if waiting.is_empty() {
        return Waited::ForNothing;
    }
    show();
    let since_ns = sim.true_ns();
    while !waiting.is_empty() {
        let is_late = |work: &Work| sim.true_ns() > work.deadline_ns(since_ns);
        if waiting.iter().any(is_late) {
            show();
            return Waited::UntilDeadline;
        }
        sim.sleep(POLL).await;
        let before: std::collections::BTreeSet<_> = waiting.iter().map(Work::identity).collect();
        waiting = open().into_iter().filter(|work| before.contains(&work.identity())).collect();
    }
    Waited::UntilProgress
}
