//! Remembers the errors that faults injected into an incarnation, and restarts it if they explain its exit.

use std::{io, sync::Arc, time::Duration};

use harness::failure::reports_broken_state;

use super::{Handle, Incarnation, Process};
use crate::{event::Cause, event_queue::QueuedEvent, lock::Mutex, task::outside_process};

/// The time from an excused exit to the restart.
const RESTART_DELAY: Duration = Duration::from_millis(100);

/// Decides whether the injected errors excuse an exit. It gets the text of the exit's error, if there is one.
pub(super) type Excuse = Arc<dyn Fn(&InjectedErrors, Option<&str>) -> bool + Send + Sync>;

/// An error that a fault has shown to a process.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Injected {
    /// A disk call failed.
    Errno(i32),
    /// A read returned wrong bytes.
    Damage,
    /// The failpoint with this name returned.
    Failpoint(&'static str),
}

/// The distinct errors of one incarnation, each with the time of its last injection.
#[derive(Default)]
pub(crate) struct InjectedErrors(Mutex<Vec<(Injected, u64)>>);

impl InjectedErrors {
    pub(crate) fn add(&self, error: Injected, now_ns: u64) {
        let mut errors = self.0.lock();
        errors.retain(|(other, _)| *other != error);
        errors.push((error, now_ns));
    }

    /// Whether an exit with `message` names one of the errors, or follows one whose time `is_recent`. Only damaged
    /// bytes explain a report of corruption.
    pub(crate) fn explain(&self, message: &str, is_recent: impl Fn(u64) -> bool) -> bool {
        let is_broken = reports_broken_state(message);
        self.0.lock().iter().any(|(error, time_ns)| match error {
            Injected::Damage => is_broken || is_recent(*time_ns),
            _ if is_broken => false,
            Injected::Errno(errno) => {
                is_recent(*time_ns) || message.contains(&io::Error::from_raw_os_error(*errno).to_string())
            }
            Injected::Failpoint(site) => is_recent(*time_ns) || message.contains(site),
        })
    }
}

impl Handle {
    pub(crate) fn note_injected(&self, error: Injected) {
        self.incarnation.injected.add(error, self.core.queue.now_ns());
    }
}

impl Process {
    pub(crate) fn set_excuse(&self, excuse: Excuse) {
        self.cell.state.lock().excuse = Some(excuse);
    }

    /// Returns whether the end of an incarnation is excused. The process then restarts, unless it was asked to stop.
    pub(super) fn excuse(&self, incarnation: &Incarnation, cause: &Cause) -> bool {
        let message = match cause {
            Cause::Failed(message) => Some(&**message),
            Cause::Done if !incarnation.stop.lock().0 => None,
            Cause::Done | Cause::Panicked { .. } | Cause::Killed | Cause::StopOverdue => return false,
        };
        let excuse = self.cell.state.lock().excuse.clone();
        let is_excused = excuse.is_some_and(|excuse| outside_process(|| excuse(&incarnation.injected, message)));
        if is_excused && !incarnation.stop.lock().0 {
            let due_ns = self.core.queue.now_ns() + RESTART_DELAY.as_nanos() as u64;
            self.core.queue.push(due_ns, QueuedEvent::Restart(incarnation.process, self.cell.state.lock().touched));
        }
        is_excused
    }
}
