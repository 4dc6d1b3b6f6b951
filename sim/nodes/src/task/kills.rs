//! Ends a process after a panic in one of its madsim-tokio tasks.
//!
//! madsim catches such a panic, kills the task's node, and tells its plugins. It also restarts the node later, but that
//! starts no task.

use std::sync::{Arc, OnceLock, Weak};

use madsim::{Config, plugin::Simulator, rand::GlobalRng, task::NodeId, time::TimeHandle};

use crate::{
    event::Cause,
    event_queue::QueuedEvent,
    panics::{self, Panic},
    simulation::Core,
};

/// The plugin.
#[derive(Default)]
pub(crate) struct Kills(OnceLock<Weak<Core>>);

impl Kills {
    pub(crate) fn report_to(core: &Arc<Core>) {
        madsim::plugin::simulator::<Self>().0.get_or_init(|| Arc::downgrade(core));
    }
}

impl Simulator for Kills {
    fn new(_: &GlobalRng, _: &TimeHandle, _: &Config) -> Self {
        Self::default()
    }

    fn reset_node(&self, node: NodeId) {
        // If the simulator has killed the node, its incarnation has already ended.
        if let Some(core) = self.0.get().and_then(Weak::upgrade)
            && let Some((process, incarnation)) = core.running_on(node)
        {
            // `resume_unwind` bypasses the panic hook.
            let unknown =
                || Panic { message: "a task unwound, or killed its node".into(), location: "unknown place".into() };
            let Panic { message, location } = panics::take_last().unwrap_or_else(unknown);
            incarnation.tasks.kill();
            // madsim holds its locks during this call.
            let end = move || process.end(&incarnation, Cause::Panicked { message, location });
            core.queue.push(core.queue.now_ns(), QueuedEvent::Call(Box::new(end)));
        }
    }
}
