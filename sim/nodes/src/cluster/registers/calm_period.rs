//! The *calm period*, in which the clients keep working after their final reads and writes.
//!
//! A later fault excuses a call that hangs. So only this period shows whether a node that has restarted answers every
//! request.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use env::event::Facts;

use super::{CALM_CALLS, Client, Context, PAUSE};
use crate::cluster::system::installed;

/// The longest mean pause between two operations, at the pace 1.
const PAUSE_MAX: Duration = Duration::from_millis(20);

impl<F: Facts> Client<F> {
    pub(super) async fn work_calmly(&mut self, keys: u64) {
        let Context { runner, workload, handle, env } = &*self.context.clone();
        let plan = &runner.run.plan;
        let (clients, _) = installed::<F>().cluster.registers.as_ref().expect("the cluster has such clients");
        let calls = plan.knobs.get(CALM_CALLS).div_ceil(*clients);
        if calls == 0 {
            return;
        }

        let pause = plan.knobs.get(PAUSE).duration().min(PAUSE_MAX * plan.setup.pace as u32);
        let (mut stream, began) = (handle.stream("calm-period"), env.now());
        for _ in 0..calls {
            if env.now().since(began) >= runner.times.patience.duration() {
                break;
            }
            env.sleep(Duration::from_nanos(stream.range(1..=2 * pause.as_nanos() as u64))).await;
            self.doublings = 0;
            // The checker sees the outcome.
            let _ = self.perform(stream.below(keys), stream.ratio(1, 2)).await;
            workload.final_steps.fetch_add(1, Relaxed);
        }
    }
}
