//! Suspends individual tasks.
//!
//! A held task is not polled, as if its thread got no CPU time. All other tasks in its process keep running. Its
//! timers, frames and disk calls still complete, and it sees the results when the hold ends.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::Waker,
};

use crate::lock::Mutex;

use super::{Cell, Process};

/// A task, by the number of its incarnation and its own number there.
pub(super) type TaskId = (u32, u32);

/// The holds of one process.
#[derive(Default)]
pub(super) struct Holds {
    /// Whether the process has a hold. Without one, no poll takes the lock.
    is_any: AtomicBool,
    all: Mutex<Vec<Arc<Hold>>>,
}

struct Hold {
    name: String,
    held: Mutex<Option<(TaskId, Waker)>>,
}

impl Holds {
    /// Whether a task must not run now. If so, the end of the hold wakes it.
    #[inline]
    pub(super) fn keep(&self, name: &str, task: TaskId, waker: &Waker) -> bool {
        self.is_any.load(Relaxed) && self.all.lock().iter().any(|hold| hold.name == name && hold.takes(task, waker))
    }
}

impl Hold {
    /// A hold keeps its task. It takes another one only after a restart of the process.
    fn takes(&self, task: TaskId, waker: &Waker) -> bool {
        let mut held = self.held.lock();
        let takes = held.as_ref().is_none_or(|(other, _)| *other == task || other.0 != task.0);
        if takes {
            *held = Some((task, waker.clone()));
        }
        takes
    }
}

impl Process {
    /// Holds the next task that wants to run and was started with this name, until the guard is dropped.
    pub fn hold_task(&self, name: &str) -> TaskHold {
        let hold = Arc::new(Hold { name: name.to_owned(), held: Mutex::new(None) });
        self.cell.holds.all.lock().push(hold.clone());
        self.cell.holds.is_any.store(true, Relaxed);
        TaskHold { cell: self.cell.clone(), hold }
    }
}

/// Keeps a task from running. Dropping it lets the task go on.
#[must_use = "dropping the guard ends the hold"]
pub struct TaskHold {
    cell: Arc<Cell>,
    hold: Arc<Hold>,
}

impl TaskHold {
    /// Whether a task has wanted to run since the hold began.
    pub fn has_held(&self) -> bool {
        self.hold.held.lock().is_some()
    }
}

impl Drop for TaskHold {
    fn drop(&mut self) {
        let mut all = self.cell.holds.all.lock();
        all.retain(|other| !Arc::ptr_eq(other, &self.hold));
        self.cell.holds.is_any.store(!all.is_empty(), Relaxed);
        drop(all);
        let held = self.hold.held.lock().take();
        held.into_iter().for_each(|(_, waker)| waker.wake());
    }
}
