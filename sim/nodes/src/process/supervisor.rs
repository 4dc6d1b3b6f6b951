//! The supervisor: restarts a process that exits or panics.
//!
//! The delay before a restart doubles with each exit. After too many exits within a time window,
//! the supervisor reports a crash loop and gives up. It does not restart a process that the test
//! has killed or stopped.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use super::{Incarnation, Process};
use crate::{
    event::{Cause, Event, ProcessEvent},
    event_queue::QueuedEvent,
};

/// When and how often the supervisor restarts a process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Supervision {
    /// The delay after the first exit.
    pub backoff_min: Duration,
    /// The longest delay.
    pub backoff_max: Duration,
    /// This many exits within the window are a crash loop.
    pub loop_exits: u32,
    /// The length of the window.
    pub loop_window: Duration,
}

impl Default for Supervision {
    fn default() -> Self {
        Supervision {
            backoff_min: Duration::from_millis(100),
            backoff_max: Duration::from_secs(5),
            loop_exits: 5,
            loop_window: Duration::from_secs(60),
        }
    }
}

pub(super) struct Watch {
    supervision: Supervision,
    /// True times of the exits within the window.
    exits_ns: VecDeque<u64>,
}

impl Process {
    /// Restarts the process from now on when it exits or panics.
    pub fn set_supervised(&self, supervision: Supervision) {
        self.cell.state.lock().supervised = Some(Watch { supervision, exits_ns: VecDeque::new() });
    }

    /// Earlier exits no longer count towards a crash loop, nor towards the delay of the next restart.
    pub fn forget_exits(&self) {
        self.cell.state.lock().supervised.iter_mut().for_each(|watch| watch.exits_ns.clear());
    }

    /// No longer restarts the process.
    pub fn stop_supervising(&self) {
        let mut state = self.cell.state.lock();
        state.supervised = None;
        state.touched += 1;
    }

    /// Handles the end of an incarnation. Returns whether the process will be restarted.
    pub(super) fn supervise(&self, incarnation: &Arc<Incarnation>, cause: &Cause) -> bool {
        if matches!(cause, Cause::Killed | Cause::StopOverdue) || incarnation.stop.lock().0 {
            return false;
        }
        let now_ns = self.core.queue.now_ns();
        let mut state = self.cell.state.lock();
        let Some(watch) = &mut state.supervised else { return false };
        let Supervision { backoff_min, backoff_max, loop_exits, loop_window } = watch.supervision;
        watch.exits_ns.push_back(now_ns);
        let window_ns = loop_window.as_nanos() as u64;
        while watch.exits_ns.front().is_some_and(|&exit_ns| now_ns - exit_ns > window_ns) {
            watch.exits_ns.pop_front();
        }
        let exits = watch.exits_ns.len() as u32;
        if exits >= loop_exits {
            state.supervised = None;
            drop(state);
            self.core.step(incarnation.process, incarnation.number, Event::Process(ProcessEvent::CrashLoop { exits }));
            return false;
        }
        let backoff_ns = (backoff_min.as_nanos() << (exits - 1).min(32)).min(backoff_max.as_nanos()) as u64;
        state.touched += 1;
        let token = state.touched;
        drop(state);
        self.core.queue.push(now_ns + backoff_ns, QueuedEvent::Restart(incarnation.process, token));
        true
    }

    pub(crate) fn restart_after_backoff(&self, token: u64) {
        let fresh = {
            let state = self.cell.state.lock();
            state.touched == token && state.incarnation.is_none()
        };
        if fresh {
            self.begin();
        }
    }
}
