//! The agenda of scheduled tasks.

use harness::plan::Nanos;

use super::{RunState, Task};

impl RunState<'_> {
    /// Schedules `task` to run once `delay` has passed in simulated time.
    pub fn schedule(&mut self, delay: Nanos, task: Task) {
        self.last_task_number += 1;
        let at_ns = self.deadline_after(delay);
        self.agenda.insert((at_ns, self.last_task_number), task);
    }

    /// Returns the scheduled tasks with their due times, the earliest first.
    pub fn tasks(&self) -> impl Iterator<Item = (u64, Task)> {
        self.agenda.iter().map(|((at_ns, _), task)| (*at_ns, *task))
    }

    /// Moves each scheduled task to the time that `new_time` returns for its current due time.
    pub fn reschedule(&mut self, new_time: impl Fn(u64, Task) -> u64) {
        for ((at_ns, number), task) in std::mem::take(&mut self.agenda) {
            self.agenda.insert((new_time(at_ns, task), number), task);
        }
    }

    /// Removes the scheduled tasks for which `should_cancel` returns true.
    pub fn cancel_tasks(&mut self, should_cancel: impl Fn(Task) -> bool) {
        self.agenda.retain(|_, task| !should_cancel(*task));
    }

    /// Removes and returns the next task that is due now. Steps whose awaited event has happened come first.
    pub fn take_due(&mut self) -> Option<Task> {
        let due_step = self.due_steps.lock().pop_front();
        let now_ns = self.now_ns();
        if let Some(position) = due_step {
            return Some(Task::Step(position));
        }
        let earliest = self.agenda.first_entry()?;
        let (at_ns, _) = *earliest.key();
        if at_ns <= now_ns { Some(earliest.remove()) } else { None }
    }

    /// Whether a start of the node's server is scheduled.
    pub fn will_start(&self, node: usize) -> bool {
        self.tasks().any(|(_, task)| task == Task::StartServer(node))
    }
}
