//! Passes the turn, which is the right to run, between the harness and the programs' threads.
//!
//! Each thread sleeps on its own futex word until it is given the turn, and so does the harness. While the harness
//! waits, it also handles the shim's requests, and watches for a thread that keeps the turn without making system
//! calls.

use std::{sync::atomic::Ordering, time::Duration};

use rustix::thread::futex;

use super::Memory;
use crate::{
    isolate::{self, PidFd},
    kernel::{
        process::PROCESSES,
        schedule::{
            CHECKS_HANDLERS, EXECUTES, HARNESS, LISTS_FUNCTIONS, LISTS_PAGES, LISTS_STALL_POINTS, NAMES_CRASH, SCANS,
            State, THREADS, TRANSCRIBES, TURN,
        },
    },
    watchdog::{Action, Watchdog},
};

/// The value of the scheduler's `leaving_thread` while no thread is exiting.
const NO_THREAD: u32 = u32::MAX;

/// A sample of what the programs are doing. If two samples are equal, the running thread has made no visible progress.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Activity {
    /// The number of system calls so far, plus the function entries that were counted or waited for. With
    /// the jump counter, this includes time slices, and leaves out the calls that only allocate memory.
    events: u64,
    /// The running process.
    pid: u32,
    /// The running thread, or `None` if the shim has not started intercepting its calls yet.
    tid: Option<u32>,
}

/// A thread for which [`Memory::wait`] has given up waiting.
pub struct StuckThread {
    /// Its ID, or `None` if the shim has not started intercepting its calls yet.
    pub tid: Option<u32>,
    /// Whether it has used too much CPU time, as opposed to none for too long.
    pub is_computing: bool,
}

impl Memory {
    /// Lets the thread in slot `next` run in place of the harness. The harness must then [`wait`](Memory::wait) until
    /// it may run again.
    pub fn hand_to(&mut self, next: u32) {
        let schedule = &mut self.kernel().schedule;
        schedule.switches += 1;
        schedule.holder = next;
        self.wake(next);
    }

    /// Lets the thread in `slot` run, by setting its futex word to [`TURN`] and waking it.
    pub(super) fn wake(&self, slot: u32) {
        let word = &self.shared_thread(slot).go;
        word.store(TURN, Ordering::Release);
        let _ = futex::wake(word, futex::Flags::empty(), 1);
    }

    /// Blocks while programs run, until the scheduler lets the harness run again or `is_over` returns true. `is_over`
    /// is polled with the current simulated time.
    ///
    /// A thread that uses `grace + check_interval` of CPU time without a system call is interrupted, so that the shim
    /// can check whether it is spinning. If the thread continues for much longer, this gives up.
    pub fn wait(
        &mut self,
        [grace, check_interval]: [Duration; 2],
        is_over: impl Fn(u64) -> bool,
    ) -> Result<(), StuckThread> {
        let mut last_activity = None;
        let mut watchdog = Watchdog::new(Duration::ZERO, check_interval);
        while !self.wait_for_turn(watchdog.sleep_time()) && !is_over(self.sample_now_ns()) {
            let activity = self.sample_activity();
            let cpu_time = cpu_time(activity.pid);
            if last_activity != Some(activity) {
                last_activity = Some(activity);
                watchdog = Watchdog::new(cpu_time, check_interval).with_grace(grace);
                continue;
            }
            match watchdog.poll(cpu_time, self.sample_stuck_cpu_time()) {
                Action::Wait => {}
                Action::Interrupt => {
                    if let Some(tid) = activity.tid {
                        isolate::interrupt(tid);
                    }
                }
                Action::GiveUp { is_computing } => return Err(StuckThread { tid: activity.tid, is_computing }),
            }
        }
        Ok(())
    }

    /// Sleeps on the harness's futex word for up to `timeout`, and handles a request from the shim if one arrives.
    ///
    /// Returns true if it is the harness's turn to run, or if the run cannot continue. Returns false after a timeout or
    /// a handled request, in which case a program is still running.
    fn wait_for_turn(&mut self, timeout: Duration) -> bool {
        let word = &self.shared_thread(HARNESS).go;
        let mut message = word.swap(0, Ordering::Acquire);
        if message == 0 {
            let _ = futex::wait(word, futex::Flags::empty(), 0, timeout.try_into().ok().as_ref());
            message = word.swap(0, Ordering::Acquire);
        }
        match message {
            0 => {}
            EXECUTES => return self.handle_exec().is_err(),
            TRANSCRIBES => self.handle_full_transcript(),
            SCANS => self.handle_patch_request(),
            LISTS_FUNCTIONS => self.handle_breakpoint_request(),
            LISTS_PAGES => self.handle_page_request(),
            LISTS_STALL_POINTS => self.handle_stall_point_request(),
            NAMES_CRASH => self.handle_crash(),
            CHECKS_HANDLERS => self.handle_crash_handler_request(),
            // `TURN`
            _ => {
                self.wait_for_pending_exit();
                return true;
            }
        }
        false
    }

    /// If a thread or process just exited or was just killed, waits until the real kernel has finished with it. Until
    /// then, its exit could still have effects at a time that depends on the host.
    pub fn wait_for_pending_exit(&mut self) {
        let slot = self.kernel().schedule.leaving_thread;
        if slot != NO_THREAD {
            // The real kernel zeroes this word when the thread is gone.
            let alive = &self.shared_thread(slot).alive;
            while let value @ 1.. = alive.load(Ordering::Acquire) {
                let _ = futex::wait(alive, futex::Flags::empty(), value, None);
            }
            self.kernel().schedule.set_state(slot, State::Free);
            self.kernel().schedule.leaving_thread = NO_THREAD;
        }

        let pid = std::mem::take(&mut self.kernel().schedule.leaving_process);
        if pid != 0 {
            // The exit closes the process's sockets.
            self.net().has_closed = true;
            if let Ok(process) = PidFd::open(pid) {
                while !process.exits_within(Duration::from_secs(1)) {}
            }
        }
    }

    /// Returns the CPU time after which to give up on the running thread. A thread that has nothing to wait for gets
    /// more, because it is most likely just computing.
    fn sample_stuck_cpu_time(&self) -> Duration {
        const ALONE_FACTOR: u32 = 3;
        // SAFETY: the pointer is valid, and the shim writes only valid values to it.
        let is_alone =
            unsafe { (&raw const (*self.shared).kernel.schedule.counter.is_interrupted_thread_alone).read_volatile() };
        if is_alone { self.stuck_cpu_time * ALONE_FACTOR } else { self.stuck_cpu_time }
    }

    /// Reads the simulated time while a program is running, so the result can be out of date.
    fn sample_now_ns(&self) -> u64 {
        // SAFETY: the pointer is valid and aligned, and any bit pattern is a valid integer.
        unsafe { (&raw const (*self.shared).kernel.schedule.now_ns).read_volatile() }
    }

    /// Reads which thread is running and how many system calls were made, while a program is running. The fields can be
    /// out of date, and inconsistent with each other.
    fn sample_activity(&self) -> Activity {
        // SAFETY: the pointers are valid and aligned, and any bit pattern is a valid integer.
        unsafe {
            let schedule = &raw const (*self.shared).kernel.schedule;
            let holder = (&raw const (*schedule).holder).read_volatile() as usize % THREADS;
            let tid = (&raw const (*schedule).threads[holder].tid).read_volatile();
            let is_intercepted = (*self.shared).turns[holder].selector.load(Ordering::Relaxed) == 1;
            let process = (&raw const (*schedule).threads[holder].process).read_volatile() as usize % PROCESSES;
            let pid = (&raw const (*schedule).processes[process].pid).read_volatile();
            let function_entries = (&raw const (*self.shared).breakpoints.progress).read_volatile();
            let calls = (&raw const (*schedule).calls).read_volatile();
            let allocations = (&raw const (*schedule).counter.allocation_calls).read_volatile();
            Activity {
                events: (calls + function_entries).wrapping_sub(allocations),
                pid,
                tid: is_intercepted.then_some(tid),
            }
        }
    }
}

/// Returns the CPU time that a process has used, or zero if it has exited. Only one of its threads runs at a time, so
/// any increase is due to the thread that the scheduler lists as running.
fn cpu_time(pid: u32) -> Duration {
    let mut clock = 0;
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the calls write only to `clock` and `time`, which outlive them.
    unsafe {
        if libc::clock_getcpuclockid(pid as i32, &mut clock) == 0 {
            libc::clock_gettime(clock, &mut time);
        }
    }
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
