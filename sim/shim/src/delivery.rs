//! Delivers signals to the program at deterministic points, such as the end of a system call.
//!
//! All signals except [`FAULT_SIGNALS`] are permanently blocked in the real kernel, so they stay pending there. The
//! shim dequeues them and runs the program's handlers itself; see `frames`. The signal mask that the program sees
//! exists only in the kernel model.

use crate::{
    calls::maps,
    kernel::{
        crash::FUNCTION_NAME_BYTES,
        record::{DIED, Kind},
        schedule::NAMES_CRASH,
        signal::{Effect, FREE, Notice},
    },
    prelude::*,
};

/// The signals that the shim handles itself, and therefore leaves unblocked in the real kernel, as a bit set.
///
/// These cannot be postponed: they are the signals that a thread's own instructions raise, and the harness's
/// [`INTERRUPT`] for a thread that makes no system calls.
pub const FAULT_SIGNALS: u64 =
    bit(SIGILL) | bit(SIGTRAP) | bit(SIGBUS) | bit(SIGFPE) | bit(SIGSEGV) | bit(SIGSYS) | bit(INTERRUPT);

/// The signals that a program can block, as a bit set.
pub const BLOCKABLE: u64 = !(bit(SIGKILL) | bit(SIGSTOP));

/// The signals that the real kernel generates on its own, without the shim sending them, as a bit set.
const KERNEL_GENERATED: u64 = bit(SIGCHLD) | bit(SIGPIPE) | bit(SIGURG) | bit(SIGIO);

/// The outcome of trying to deliver one pending signal to the running thread.
enum Delivery {
    /// No unblocked signal was pending.
    NonePending,
    /// A signal was consumed without running a handler.
    Discarded,
    /// The program's handler ran and returned. `allows_restart` says whether it was installed with `SA_RESTART`.
    Handled { allows_restart: bool },
}

impl From<Notice> for Siginfo {
    fn from(Notice { signal, code, details, value, .. }: Notice) -> Self {
        Self { si_signo: signal, si_code: code, details, value, ..Self::ZERO }
    }
}

/// Delivers all pending, unblocked signals to the running thread, and runs the program's handlers for them.
///
/// Returns `None` if no handler ran. Otherwise, returns whether the first signal's handler lets an interrupted system
/// call restart (`SA_RESTART`).
pub fn deliver(task: &mut Task) -> Option<bool> {
    deliver_with_rewind(task, 0)
}

/// Delivers pending signals in the middle of a blocking system call that may restart afterwards. Returns `None` if no
/// handler ran, and otherwise whether the call may restart.
///
/// As on Linux, handlers see `rip` pointing at the `syscall` instruction. musl relies on that to cancel a thread: its
/// handler looks for this address and replaces it. The call does not restart if a handler changes `rip`.
pub fn deliver_before_restart(task: &mut Task) -> Option<bool> {
    /// The length of the `syscall` instruction.
    const SYSCALL_BYTES: usize = 2;
    deliver_with_rewind(task, SYSCALL_BYTES)
}

/// Delivers all pending, unblocked signals, with the program's `rip` moved back by `rewind_bytes` while each handler
/// runs. If the process is stopped, the thread first waits until it is continued.
///
/// Returns `None` if no handler ran, and otherwise whether an interrupted system call may restart.
fn deliver_with_rewind(task: &mut Task, rewind_bytes: usize) -> Option<bool> {
    let mut first_allows_restart = None;
    loop {
        queue_in_real_kernel(task, !FAULT_SIGNALS);
        while task.schedule().is_stopped() {
            turn::pass(task);
        }
        if task.schedule().open_signals() == 0 {
            return first_allows_restart;
        }
        forget_consumed_signals(task);

        task.context().registers.rip -= rewind_bytes;
        let rip_before_handler = task.context().registers.rip;
        if let Delivery::Handled { allows_restart } = deliver_next(task) {
            first_allows_restart.get_or_insert(allows_restart);
        }
        if task.context().registers.rip == rip_before_handler {
            task.context().registers.rip += rewind_bytes;
        } else if rewind_bytes > 0 {
            // The handler redirected the thread, so the call must end.
            return Some(false);
        }
    }
}

/// Delivers the next pending, unblocked signal to the running thread. Does not return if the signal is fatal.
///
/// As on Linux, the handlers for any further pending signals run before this signal's handler, unless it blocks them.
fn deliver_next(task: &mut Task) -> Delivery {
    let Some(signal) = task.schedule().take_signal() else { return Delivery::NonePending };
    match task.process().effect(signal) {
        Effect::Ignored | Effect::Stops => {
            let _ = real::take_signal(bit(signal));
            task.schedule().take_notice(bit(signal) & FAULT_SIGNALS);
            Delivery::Discarded
        }
        Effect::Fatal => die(task, signal),
        Effect::Handled => {
            let action = task.local.actions[signal as usize];
            let previous_mask = task.thread().blocked;
            if bit(signal) & FAULT_SIGNALS == 0 {
                apply_handler_flags(task, signal, &action);
                while !matches!(deliver_next(task), Delivery::NonePending) {}
            }
            let info = take_siginfo(task, signal);
            frames::run_handler(task, signal, &action, &info, previous_mask);
            Delivery::Handled { allows_restart: action.sa_flags & SA_RESTART != 0 }
        }
    }
}

/// Dequeues the `siginfo` for a signal that is being delivered. If none is queued, returns one that contains only the
/// signal number.
fn take_siginfo(task: &mut Task, signal: u32) -> Siginfo {
    let info = if bit(signal) & FAULT_SIGNALS != 0 {
        // Fault signals are not blocked in the real kernel, so only the model can queue them.
        task.schedule().take_notice(bit(signal)).map(Siginfo::from)
    } else {
        queue_in_real_kernel(task, bit(signal));
        real::take_signal(bit(signal)).ok().map(|info| simulate_siginfo(task, info))
    };
    info.unwrap_or(Siginfo { si_signo: signal, ..Plain::ZERO })
}

/// Converts a `siginfo` that the real kernel dequeued into the one that the program sees.
pub fn simulate_siginfo(task: &mut Task, mut info: Siginfo) -> Siginfo {
    if info.si_signo == SIGCHLD && info.si_code > 0 {
        // These fields hold the child's real CPU time.
        info.rest = Plain::ZERO;
    }
    if info.si_code == SI_TIMER {
        let [timer, _] = info.details;
        info.details = [timer, task.schedule().take_overruns(timer)];
    }
    info
}

/// Dequeues a pending signal that is both in `set` and one of the [`FAULT_SIGNALS`], such as a `SIGSEGV` sent with
/// `kill`. Such signals are queued only in the model, never in the real kernel.
pub fn take_fault(task: &mut Task, set: u64) -> Option<Siginfo> {
    let notice = task.schedule().take_notice(set & FAULT_SIGNALS)?;
    task.schedule().forget_signals(bit(notice.signal));
    Some(notice.into())
}

/// Passes a fault or trap that the program's own instruction raised to the program's signal handler. As on Linux, the
/// process dies if the signal is unhandled, ignored or blocked.
pub fn on_fault(task: &mut Task, signal: u32, info: &Siginfo) {
    let action = task.local.actions[signal as usize];
    let previous_mask = task.thread().blocked;
    let has_handler = action.sa_handler > SIG_IGN;
    if !has_handler || previous_mask & bit(signal) != 0 {
        die(task, signal);
    }
    apply_handler_flags(task, signal, &action);
    frames::redirect_to_handler(task, signal, &action, info, previous_mask);
}

/// Updates the simulated signal state for a handler that is about to run. It blocks `sa_mask` and, without
/// `SA_NODEFER`, the signal itself. With `SA_RESETHAND`, it also restores the default action.
fn apply_handler_flags(task: &mut Task, signal: u32, action: &Sigaction) {
    task.thread().blocked |= action.sa_mask;
    if action.sa_flags & SA_NODEFER == 0 {
        task.thread().blocked |= bit(signal);
    }
    if action.sa_flags & SA_RESETHAND != 0 {
        set_action(task, signal, Sigaction { sa_handler: SIG_DFL, ..*action });
    }
}

/// Stores the program's new action for a signal in the simulation, without telling the real kernel. If the signal is
/// ignored as a result, its pending instances are removed from the model.
pub fn set_action(task: &mut Task, signal: u32, action: Sigaction) {
    task.process().set_handler(signal, action.sa_handler);
    if signal == SIGCHLD {
        task.process().wants_no_news = action.sa_flags & SA_NOCLDSTOP != 0;
    }
    if task.process().effect(signal) == Effect::Ignored {
        task.schedule().forget_signals(bit(signal));
        while take_fault(task, bit(signal)).is_some() {}
    }
    // A `vfork` child must not overwrite its parent's handlers.
    if task.owns_memory() {
        task.local.actions[signal as usize] = action;
    }
}

/// Hands signals that the model generated for this thread, such as a timer's, to the real kernel. Only those in the bit
/// set `signals` are moved. They stay pending there, where the shim, `signalfd` and `sigwait` can dequeue them.
pub fn queue_in_real_kernel(task: &mut Task, signals: u64) {
    // Exclude `SIGKILL`, because the real kernel would kill this thread before it could let another one run.
    while let Some(notice @ Notice { thread, signal, .. }) = task.schedule().take_notice(signals & !bit(SIGKILL)) {
        let info = Siginfo::from(notice);
        let pid = real::getpid();
        // SAFETY: the calls below only read the structure.
        let info = unsafe { lend(&info) };
        // A process-directed fault signal could go to another thread, which is not allowed to run.
        let is_for_this_thread = thread != FREE || bit(signal) & FAULT_SIGNALS != 0;
        let _ = if is_for_this_thread {
            real::rt_tgsigqueueinfo(pid as i32, real::gettid() as i32, signal, info)
        } else {
            // Linux lets only the main thread use some `si_code` values, so fall back to a plain `kill`.
            real::rt_sigqueueinfo(pid as i32, signal, info).or_else(|_| real::kill(pid as i32, signal))
        };
    }
}

/// Discards kernel-generated signals in `set`, such as `SIGCHLD`, that are pending in the real kernel but not in the
/// model. The program was ignoring them when they arrived, but the real kernel keeps blocked signals pending.
pub fn discard_stale_signals(task: &mut Task, set: u64) {
    let stale = set & KERNEL_GENERATED & !(task.thread().pending | task.process().pending);
    while stale != 0 && real::take_signal(stale).is_ok() {}
}

/// Clears the model's pending bit for each signal that is not pending in the real kernel, for example because the
/// program read it from a `signalfd`. Fault signals are unaffected, because only the model queues them.
pub fn forget_consumed_signals(task: &mut Task) {
    // SAFETY: the call writes one signal set of the given size.
    let really_pending = unsafe { real::call_with_output::<u64>(|set| sys!(__NR_rt_sigpending, set, u64::BYTES)) };
    task.schedule().forget_signals(!(really_pending.unwrap_or(0) | FAULT_SIGNALS));
}

/// Runs `wait` with the thread's signal mask temporarily replaced by `*mask`, as `ppoll` does. If `mask` is null, the
/// mask stays unchanged.
pub fn with_mask(task: &mut Task, mask: Ptr<u64>, wait: impl FnOnce(&mut Task) -> Result) -> Result {
    let Some(mask) = mask.load_optional()? else { return wait(task) };
    let previous_mask = core::mem::replace(&mut task.thread().blocked, mask & BLOCKABLE);
    let result = wait(task);
    task.thread().blocked = previous_mask;
    result
}

/// Sends one simulated `SIGPIPE` to the running thread, which wrote to a pipe or socket whose other end is closed.
pub fn raise_sigpipe(task: &mut Task) {
    let sender = task.process().pid;
    let schedule = task.schedule();
    let process = schedule.process();
    let thread = schedule.holder;
    // The real kernel may also have sent one. Discard it, to avoid a duplicate.
    while real::take_signal(bit(SIGPIPE)).is_ok() {}
    schedule.running().pending &= !bit(SIGPIPE);
    schedule.notify(Notice { process, thread, signal: SIGPIPE, details: [sender, 0], ..Notice::NONE });
}

/// Terminates the running process with a fatal signal, both in the model and in the real kernel.
pub fn die(task: &mut Task, signal: u32) -> ! {
    /// Shells report death by a signal as this value plus the signal number.
    const SIGNAL_STATUS_BASE: u32 = 128;

    maps::record_changes(task);
    if !is_crash(signal) {
        let process = task.schedule().process();
        crash_handlers::check_process(task, process);
    }
    if task.kernel.settings.cluster {
        record_death(task, signal);
    }
    turn::exit_process(task, || {
        // SAFETY: the new handler is `SIG_DFL`.
        unsafe {
            real::sigaction(signal, Some(&Sigaction { sa_handler: SIG_DFL, sa_flags: SA_RESTORER, ..Plain::ZERO }))
        };
        real::raise(signal);
        real::sigprocmask(SIG_SETMASK, 0);
        // This is reached only if the signal failed to kill the process.
        SIGNAL_STATUS_BASE + signal
    })
}

/// Tells the harness which signal is killing this process, along with the executable's path and the function that
/// crashed. Otherwise only the parent process would learn the cause.
fn record_death(task: &mut Task, signal: u32) {
    let mut path_buffer = [0; 256];
    let mut name_buffer = [0; FUNCTION_NAME_BYTES];
    let digits = [b'0' + (signal / 10) as u8, b'0' + (signal % 10) as u8, b' '];
    let function = crashed_function(task, signal, &mut name_buffer);
    let executable = real::readlink(c"/proc/self/exe", &mut path_buffer);
    record::push_without_mmap_check(
        task,
        Kind::Note,
        record::NO_FIELDS,
        &[DIED.as_bytes(), &digits, executable, b"\0", function],
    );
}

/// Asks the harness for the name of the function in which this process crashed, and copies it into `buffer`. The result
/// is empty if the name is unknown, or if `signal` is neither a fault nor `SIGABRT`.
fn crashed_function<'a>(task: &mut Task, signal: u32, buffer: &'a mut [u8; FUNCTION_NAME_BYTES]) -> &'a [u8] {
    if !is_crash(signal) {
        return &[];
    }
    let Some(Registers { rip, rsp, rbp, .. }) = task.registers() else { return &[] };
    task.crash.registers = [rip as u64, rsp as u64, rbp as u64];
    turn::ask_harness(task, NAMES_CRASH);
    task.crash.copy_function_name(buffer)
}

fn is_crash(signal: u32) -> bool {
    bit(signal) & (FAULT_SIGNALS | bit(SIGABRT)) != 0
}
