//! Runs jobs in parallel, and delivers them in order.

use std::{
    collections::VecDeque,
    io,
    ops::ControlFlow,
    sync::{
        atomic::{AtomicBool, Ordering},
        mpsc,
    },
    time::{Duration, Instant},
};

use super::Executor;
use crate::pool::{FinishedJob, interrupt, worker::Job};

/// A slow run lets each other lane get this many runs ahead of it. That bounds the memory, and the wasted work.
const RUNS_AHEAD_MAX: usize = 16;

/// The runs that finished ahead of their turn, with the tags of their jobs.
type Early<T> = Vec<(T, FinishedJob)>;

/// Passes the result of each job to `on_done`, until it breaks. A job is pulled only when a lane is free, and no
/// undelivered result `is_last`. Returns `Some` if the deadline or an interrupt ended the runs.
pub fn run_in_order<T>(
    executor: &dyn Executor,
    deadline: Option<Instant>,
    jobs: &mut dyn Iterator<Item = (Job, T)>,
    is_last: &dyn Fn(&FinishedJob) -> bool,
    on_done: &mut dyn FnMut(T, FinishedJob) -> ControlFlow<()>,
) -> io::Result<Option<Early<T>>> {
    let time_left = || deadline.map_or(Duration::MAX, |deadline| deadline.saturating_duration_since(Instant::now()));
    let stop = &AtomicBool::new(false);
    let mut jobs = jobs.fuse();
    // The undelivered jobs in order. The first one has the index `delivered`.
    let mut open = VecDeque::<(T, Option<FinishedJob>)>::new();
    let mut delivered = 0;

    let is_out_of_time = std::thread::scope(|scope| -> io::Result<bool> {
        let _stop = StopOnDrop(stop);
        let (result_sender, results) = mpsc::channel();
        let mut lanes = Vec::<mpsc::Sender<(usize, Job)>>::new();
        let mut free = Vec::new();
        loop {
            while (!free.is_empty() || lanes.len() < executor.lanes())
                && open.len() < executor.lanes() * RUNS_AHEAD_MAX
                && !open.iter().any(|(_, done)| done.as_ref().is_some_and(is_last))
                && let Some((job, tag)) = jobs.next()
            {
                if interrupt::happened() || time_left().is_zero() {
                    return Ok(true);
                }
                let lane = free.pop().unwrap_or_else(|| {
                    let (lane, results, (sender, assigned)) = (lanes.len(), result_sender.clone(), mpsc::channel());
                    scope.spawn(move || {
                        for (index, job) in assigned {
                            // A panic must not leave the caller waiting.
                            let execute = std::panic::AssertUnwindSafe(|| executor.execute(lane, &job, stop));
                            let _ = results.send((lane, index, std::panic::catch_unwind(execute)));
                        }
                        executor.leave(lane);
                    });
                    lanes.push(sender);
                    lane
                });
                lanes[lane].send((delivered + open.len(), job)).expect("a lane ends only after its sender");
                open.push_back((tag, None));
            }
            if open.is_empty() {
                return Ok(false);
            }

            let Ok((lane, index, result)) = results.recv_timeout(time_left()) else { return Ok(true) };
            let Some(done) = result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))? else { return Ok(true) };
            free.push(lane);
            open[index - delivered].1 = Some(done);
            while let Some((tag, Some(done))) = open.pop_front_if(|(_, done)| done.is_some()) {
                delivered += 1;
                if on_done(tag, done).is_break() {
                    return Ok(false);
                }
            }
        }
    })?;
    Ok(is_out_of_time.then(|| open.into_iter().filter_map(|(tag, done)| Some((tag, done?))).collect()))
}

/// Makes the lanes abandon their runs, on every way out.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
