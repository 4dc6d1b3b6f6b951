//! Runs a simulation in a process that exists only for it, and reports a task that ends that process or never yields.
//!
//! If a task aborts, exits or takes too long, the run's thread stops for good in a signal handler. The calling thread
//! then names the task. A process that restores its memory needs none of this, because a fork repeats such a run.
#![allow(unsafe_code)]

use std::{
    backtrace::Backtrace,
    ffi::c_int,
    mem, ptr,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering::SeqCst},
        mpsc::{self, RecvTimeoutError},
    },
    time::Duration,
};

use harness::pool::worker::{OwnProcess, layout};

use crate::{
    caller, heap,
    panics::{self, Panic},
    task::{self, TaskId},
};

/// The stack for signal handlers. Capturing a backtrace needs a large one.
const SIGNAL_STACK_BYTES: usize = 256 << 10;

/// The signal that stops the run at its time limit.
const PROBE: c_int = libc::SIGXCPU;

/// How often the calling thread looks whether the run has stopped.
const LOOK: Duration = Duration::from_millis(20);

/// A task counts as stuck if it has not yielded in the last quarter of the time limit.
const STUCK_SHARE: u32 = 4;

static IS_STACK_TAKEN: AtomicBool = AtomicBool::new(false);
static STOPPED: OnceLock<Stopped> = OnceLock::new();
static BACKTRACE: OnceLock<Backtrace> = OnceLock::new();

thread_local! {
    static IS_WATCHED: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// A run that cannot continue.
#[derive(Clone, Debug)]
pub(crate) struct Stopped {
    pub(crate) reason: Reason,
    /// The task that ran last.
    pub(crate) task: Option<TaskId>,
    /// The function of the user's code that the task was in, if it is known.
    pub(crate) function: String,
}

#[derive(Clone, Debug)]
pub(crate) enum Reason {
    Exit(c_int),
    /// The task's last poll had this panic, which could not unwind.
    Abort(Option<Panic>),
    /// SIGSEGV or a similar signal.
    Fault(c_int),
    /// The limit has passed, within one poll.
    Stuck(Duration),
    /// The limit has passed, while tasks kept yielding.
    Slow(Duration),
}

/// Whether [`run`] has its stacks. Only one simulation at a time can use them.
pub(super) fn take_stack() -> bool {
    layout::has_stacks() && !IS_STACK_TAKEN.swap(true, SeqCst)
}

/// Calls `simulate` with fresh thread-local variables, after [`take_stack`]. It must not panic.
pub(super) fn run<T: Send + 'static>(
    OwnProcess { limit, is_restored }: OwnProcess,
    simulate: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Stopped> {
    let simulate = move || {
        let (mut simulate, mut result) = (Some(simulate), None);
        // SAFETY: both calls below are on the thread of `layout::spawn`, and have taken the stack.
        unsafe {
            layout::on_run_stack(&mut || {
                heap::own();
                result = simulate.take().map(|simulate| simulate());
            });
        }
        result.expect("the simulation has run")
    };
    if is_restored {
        let result = simulate();
        IS_STACK_TAKEN.store(false, SeqCst);
        return Ok(result);
    }

    let (sender, result) = mpsc::channel();
    let main = move || {
        handle_signals();
        let _ = sender.send(simulate());
        IS_WATCHED.set(false);
    };
    // SAFETY: `take_stack` has reserved the stacks.
    let thread = unsafe { layout::spawn(Box::new(main)) };
    #[expect(clippy::disallowed_methods, reason = "this thread runs no simulation")]
    let (now, began) = (std::time::Instant::now, std::time::Instant::now());
    let (mut polls, mut polled_at) = (task::polls(), began);
    loop {
        match result.recv_timeout(LOOK) {
            Ok(value) => {
                // SAFETY: the thread is joined once.
                unsafe { libc::pthread_join(thread, ptr::null_mut()) };
                IS_STACK_TAKEN.store(false, SeqCst);
                return Ok(value);
            }
            Err(RecvTimeoutError::Disconnected) => unreachable!("a panic on that thread aborts"),
            Err(RecvTimeoutError::Timeout) => {}
        }
        if polls != task::polls() {
            (polls, polled_at) = (task::polls(), now());
        }
        if let Some(stopped) = STOPPED.get() {
            // The handler has had no time for the backtrace yet, or is stuck in it.
            (0..50).take_while(|_| BACKTRACE.get().is_none()).for_each(|_| drop(result.recv_timeout(LOOK)));
            let function = BACKTRACE.get().map(caller::task_function).unwrap_or_default();
            let reason = match (&stopped.reason, limit) {
                (Reason::Stuck(_), Some(limit)) if now() - polled_at >= limit / STUCK_SHARE => Reason::Stuck(limit),
                (Reason::Stuck(_) | Reason::Slow(_), Some(limit)) => Reason::Slow(limit),
                (other, _) => other.clone(),
            };
            return Err(Stopped { reason, function, task: stopped.task });
        }
        if limit.is_some_and(|limit| now() - began >= limit) {
            // SAFETY: the thread has not been joined.
            unsafe { libc::pthread_kill(thread, PROBE) };
        }
    }
}

fn handle_signals() {
    IS_WATCHED.set(true);
    let stack = Vec::<u8>::with_capacity(SIGNAL_STACK_BYTES).leak();
    // SAFETY: the stack is never freed, and the handler has the type that these flags require.
    unsafe {
        let stack = libc::stack_t { ss_sp: stack.as_mut_ptr().cast(), ss_flags: 0, ss_size: SIGNAL_STACK_BYTES };
        libc::sigaltstack(&stack, ptr::null_mut());
        let mut action: libc::sigaction = mem::zeroed();
        (action.sa_sigaction, action.sa_flags) = (on_signal as extern "C" fn(c_int) as usize, libc::SA_ONSTACK);
        for signal in [libc::SIGABRT, libc::SIGSEGV, libc::SIGBUS, libc::SIGILL, libc::SIGFPE, libc::SIGTRAP, PROBE] {
            libc::sigaction(signal, &action, ptr::null_mut());
        }
    }
}

extern "C" fn on_signal(signal: c_int) {
    let is_of_process = task::is_in_process() && !heap::is_exhausted();
    match signal {
        // The run has just ended.
        PROBE if !IS_WATCHED.get() => {}
        PROBE if task::is_in_process() => stop(Reason::Stuck(Duration::ZERO)),
        PROBE => stop(Reason::Slow(Duration::ZERO)),
        libc::SIGABRT if is_of_process => stop(Reason::Abort(panics::take_first())),
        _ if is_of_process => stop(Reason::Fault(signal)),
        // SAFETY: the default action runs no code of this process.
        _ => unsafe {
            libc::signal(signal, libc::SIG_DFL);
            libc::raise(signal);
        },
    }
}

/// Stops the run if a process has called `exit`.
pub(crate) fn on_exit(status: c_int) {
    if IS_WATCHED.get() && task::is_in_process() {
        stop(Reason::Exit(status));
    }
}

/// Never continues the interrupted code, so the worst result of an unsafe call here is a missing backtrace.
fn stop(reason: Reason) -> ! {
    // After a stack overflow, a backtrace would be huge.
    let wants_backtrace = task::is_in_process() && !matches!(reason, Reason::Fault(_));
    task::outside_process(|| {
        let _ = STOPPED.set(Stopped { reason, task: task::last(), function: String::new() });
        let _ = BACKTRACE.set(if wants_backtrace { Backtrace::force_capture() } else { Backtrace::disabled() });
        // SAFETY: the set is filled before its use. With all signals blocked, `pause` never returns.
        unsafe {
            let mut all = mem::zeroed();
            libc::sigfillset(&mut all);
            libc::pthread_sigmask(libc::SIG_BLOCK, &all, ptr::null_mut());
            loop {
                libc::pause();
            }
        }
    })
}
