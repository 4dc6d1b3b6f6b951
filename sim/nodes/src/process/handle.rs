//! Gives code inside a process access to the simulation, and runs its tasks.

use std::{
    fmt,
    future::Future,
    pin::Pin,
    sync::{Arc, atomic::Ordering},
    task::{Context, Poll},
};

use super::{Cell, Exit, Incarnation, Process, ProcessId};
use crate::{
    clock::Clock,
    disk::Disk,
    event::{Cause, Event, Stamp, SystemEvent},
    executor,
    fabric::Net,
    panics,
    seed::Stream,
    simulation::Core,
    task::{self, TaskId},
};

/// Gives the code inside a process access to the simulation. It belongs to one incarnation.
///
/// After the incarnation has ended, asynchronous calls never complete and synchronous calls return
/// an error.
#[derive(Clone)]
pub struct Handle {
    pub(super) core: Arc<Core>,
    pub(super) cell: Arc<Cell>,
    pub(super) incarnation: Arc<Incarnation>,
}

impl Handle {
    /// The number of the process.
    pub fn id(&self) -> ProcessId {
        self.cell.id
    }

    /// The name of the process.
    pub fn name(&self) -> &Arc<str> {
        &self.cell.name
    }

    /// The number of this incarnation, counted from 1.
    pub fn incarnation(&self) -> u32 {
        self.incarnation.number
    }

    /// Whether this incarnation still runs.
    pub fn is_alive(&self) -> bool {
        self.incarnation.is_alive()
    }

    /// The clock of the process.
    pub fn clock(&self) -> Clock {
        Clock { cell: self.cell.clock.clone(), incarnation: self.incarnation.clone() }
    }

    /// The disk of the process.
    pub fn disk(&self) -> Disk {
        Disk { core: self.core.clone(), cell: self.cell.disk.clone(), incarnation: self.incarnation.clone() }
    }

    /// The network as this process sees it.
    pub fn net(&self) -> Net {
        Net { core: self.core.clone(), incarnation: self.incarnation.clone() }
    }

    /// A random stream of this incarnation. The same name returns the same stream from its
    /// beginning.
    pub fn stream(&self, name: &str) -> Stream {
        self.cell.seed.split(name).split(self.incarnation.number).stream()
    }

    /// Starts a task. It ends with the incarnation, and a panic in it ends the incarnation. A dead
    /// incarnation starts no tasks.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> Task {
        self.spawn_boxed(Box::pin(task))
    }

    /// Like [`spawn`](Handle::spawn), for a boxed task.
    pub fn spawn_boxed(&self, task: Pin<Box<dyn Future<Output = ()> + Send>>) -> Task {
        self.spawn_named("", task)
    }

    /// Starts a task that [`Process::hold_task`] finds by its name.
    pub(crate) fn spawn_named(&self, name: &'static str, task: Pin<Box<dyn Future<Output = ()> + Send>>) -> Task {
        if let Some(names) = self.core.task_names.get() {
            names.lock().insert((name, self.id()));
        }
        let process = Process { core: self.core.clone(), cell: self.cell.clone() };
        Task(spawn_on(&process, &self.incarnation, name, task))
    }

    /// Records an event of this incarnation in the trace and returns its stamp. Returns `None` if
    /// the incarnation is dead; the event is then not recorded.
    pub fn record(&self, fact: SystemEvent) -> Option<Stamp> {
        self.record_with(|| fact)
    }

    /// Like [`record`](Handle::record), but builds the event only if the trace needs it.
    pub(crate) fn record_with(&self, fact: impl FnOnce() -> SystemEvent) -> Option<Stamp> {
        if !self.incarnation.is_alive() {
            return None;
        }
        if !self.core.hashing {
            return self.core.count_step();
        }
        self.core.step(self.incarnation.process, self.incarnation.number, Event::System(task::outside_process(fact)))
    }

    /// The stamp of the newest step of the simulation.
    pub fn stamp(&self) -> Stamp {
        self.core.stamp()
    }

    /// Whether the test has asked this incarnation to stop.
    pub fn is_stop_requested(&self) -> bool {
        self.incarnation.stop.lock().0
    }

    /// Completes when the test asks this incarnation to stop.
    pub async fn stop_requested(&self) {
        std::future::poll_fn(|context| {
            let mut stop = self.incarnation.stop.lock();
            if stop.0 {
                return Poll::Ready(());
            }
            if !stop.1.iter().any(|waker| waker.will_wake(context.waker())) {
                stop.1.push(context.waker().clone());
            }
            Poll::Pending
        })
        .await;
    }

    /// Sends Ctrl-C as madsim-tokio's `signal` sees it. Returns false if there is no handler, and all tasks must end.
    pub(crate) fn interrupt(&self) -> bool {
        self.core.runtime.send_ctrl_c(self.incarnation.node);
        !self.core.runtime.is_exit(self.incarnation.node)
    }

    /// Ends this incarnation at once. The calling task continues until its next `await`.
    pub fn exit(&self, exit: Exit) {
        let cause = match exit {
            Exit::Done => Cause::Done,
            Exit::Failed(why) => Cause::Failed(why),
        };
        Process { core: self.core.clone(), cell: self.cell.clone() }.end(&self.incarnation, cause);
    }
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Handle({} {:?}.{})", self.cell.id, self.cell.name, self.incarnation.number)
    }
}

/// A started task. It continues if this handle is dropped.
#[derive(Debug)]
pub struct Task(executor::Task);

impl Task {
    /// Stops the task at its next `await`.
    pub fn abort(&self) {
        self.0.abort();
    }

    /// Whether the task has ended.
    pub fn is_finished(&self) -> bool {
        self.0.is_finished()
    }
}

/// Starts a task in an incarnation, unless the incarnation is dead.
pub(super) fn spawn_on(
    process: &Process,
    incarnation: &Arc<Incarnation>,
    name: &'static str,
    task: Pin<Box<dyn Future<Output = ()> + Send>>,
) -> executor::Task {
    if !incarnation.is_alive() {
        panics::catch(move || drop(task)).ok();
        return executor::Task::NONE;
    }
    let number = incarnation.spawned.fetch_add(1, Ordering::Relaxed);
    let guarded =
        Guarded { process: process.clone(), incarnation: incarnation.clone(), name, number, task: Some(task) };
    incarnation.tasks.spawn(Box::pin(guarded))
}

/// A task of an incarnation. A panic in it, or in a destructor when it is dropped, ends the
/// incarnation.
struct Guarded {
    process: Process,
    incarnation: Arc<Incarnation>,
    name: &'static str,
    number: u32,
    task: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl Future for Guarded {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let this = &mut *self;
        let Some(task) = &mut this.task else { return Poll::Ready(()) };
        if this.process.cell.holds.keep(this.name, (this.incarnation.number, this.number), context.waker()) {
            return Poll::Pending;
        }
        task::enter(TaskId {
            process: this.incarnation.process,
            incarnation: this.incarnation.number,
            name: this.name,
        });
        let polled = panics::catch(|| task.as_mut().poll(context));
        task::leave();
        match polled {
            Ok(polled) => polled,
            Err(panic) => {
                this.end_by(panic);
                Poll::Ready(())
            }
        }
    }
}

impl Guarded {
    fn end_by(&self, panic: panics::Panic) {
        self.process.end(&self.incarnation, Cause::Panicked { message: panic.message, location: panic.location });
    }
}

impl Drop for Guarded {
    fn drop(&mut self) {
        let task = self.task.take();
        // Destructors may spawn tasks or log, so they need their process too.
        let outer = task::polled();
        task::enter(TaskId {
            process: self.incarnation.process,
            incarnation: self.incarnation.number,
            name: self.name,
        });
        let dropped = panics::catch(move || drop(task));
        outer.map_or_else(task::leave, task::enter);
        if let Err(panic) = dropped {
            self.end_by(panic);
        }
    }
}
