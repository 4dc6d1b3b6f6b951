//! Lets signals arrive.
//!
//! The real kernel blocks all signals but faults, and holds those that have arrived. The shim takes them from there,
//! and runs the handlers itself; see `frames`. The mask that the program sees is kept in the model.

use crate::{
    calls::maps,
    kernel::{
        crash::NAME_BYTES,
        record::{DIED, Kind},
        schedule::NAMES_CRASH,
        signal::{Effect, FREE, Notice},
    },
    prelude::*,
};

/// Signals that a thread causes itself, and that of the harness for a thread that makes no call. They cannot wait.
pub const FAULTS: u64 =
    bit(SIGILL) | bit(SIGTRAP) | bit(SIGBUS) | bit(SIGFPE) | bit(SIGSEGV) | bit(SIGSYS) | bit(INTERRUPT);

/// The signals that a program can block.
pub const BLOCKABLE: u64 = !(bit(SIGKILL) | bit(SIGSTOP));

/// The signals that the real kernel sends by itself.
const FROM_KERNEL: u64 = bit(SIGCHLD) | bit(SIGPIPE) | bit(SIGURG) | bit(SIGIO);

impl From<Notice> for Siginfo {
    fn from(Notice { signal, code, details, value, .. }: Notice) -> Self {
        Self { si_signo: signal, si_code: code, details, value, ..Self::ZERO }
    }
}

/// Lets the signals arrive that are on their way to this thread. If a handler ran, returns whether calls go on
/// afterwards.
pub fn deliver(task: &mut Task) -> Option<bool> {
    deliver_at(task, 0)
}

/// The same inside of a call that may go on. As on Linux, handlers see the address of its instruction `syscall`. To
/// cancel a thread, musl looks for this address and replaces it. The call then ends.
pub fn deliver_before_restart(task: &mut Task) -> Option<bool> {
    const SYSCALL_BYTES: usize = 2;
    deliver_at(task, SYSCALL_BYTES)
}

fn deliver_at(task: &mut Task, rewind: usize) -> Option<bool> {
    let mut first = None;
    loop {
        adopt(task, !FAULTS);
        while task.schedule().is_stopped() {
            turn::pass(task);
        }
        if task.schedule().open_signals() == 0 {
            return first;
        }
        forget_taken(task);
        task.program().registers.rip -= rewind;
        let shown = task.program().registers.rip;
        first = first.or(deliver_next(task).flatten());
        if task.program().registers.rip == shown {
            task.program().registers.rip += rewind;
        } else if rewind > 0 {
            return Some(false);
        }
    }
}

/// Lets one signal arrive. The handlers of further signals run before its own, as on the real kernel, unless it blocks
/// them.
fn deliver_next(task: &mut Task) -> Option<Option<bool>> {
    let signal = task.schedule().take_signal()?;
    match task.process().effect(signal) {
        Effect::Ignored | Effect::Stops => {
            let _ = real::take_signal(bit(signal));
            task.schedule().take_notice(bit(signal) & FAULTS);
            Some(None)
        }
        Effect::Fatal => die(task, signal),
        Effect::Handled => {
            let (action, before) = (task.local.actions[signal as usize], task.thread().blocked);
            if bit(signal) & FAULTS == 0 {
                enter_handler(task, signal, &action);
                while deliver_next(task).is_some() {}
            }
            let info = take(task, signal);
            frames::run(task, signal, &action, &info, before);
            Some(Some(action.sa_flags & SA_RESTART != 0))
        }
    }
}

/// Takes a signal that arrives, and returns its details.
fn take(task: &mut Task, signal: u32) -> Siginfo {
    let details = if bit(signal) & FAULTS != 0 {
        // The real kernel does not block faults, so it cannot hold them.
        task.schedule().take_notice(bit(signal)).map(Siginfo::from)
    } else {
        adopt(task, bit(signal));
        real::take_signal(bit(signal)).ok()
    };
    details.unwrap_or(Siginfo { si_signo: signal, ..Plain::ZERO })
}

/// Takes a pending signal of a set, if it is one of the [`FAULTS`]. Only the model holds those.
pub fn take_fault(task: &mut Task, set: u64) -> Option<Siginfo> {
    let notice = task.schedule().take_notice(set & FAULTS)?;
    task.schedule().forget_signals(bit(notice.signal));
    Some(notice.into())
}

/// An instruction of the program caused a fault or a trap. As on Linux, it is fatal if it is ignored or blocked.
pub fn on_fault(task: &mut Task, signal: u32, info: &Siginfo) {
    let (action, before) = (task.local.actions[signal as usize], task.thread().blocked);
    if action.sa_handler <= SIG_IGN || before & bit(signal) != 0 {
        die(task, signal);
    }
    enter_handler(task, signal, &action);
    frames::begin(task, signal, &action, info, before);
}

/// The state of a thread while a handler runs.
fn enter_handler(task: &mut Task, signal: u32, action: &Sigaction) {
    let itself = if action.sa_flags & SA_NODEFER == 0 { bit(signal) } else { 0 };
    task.thread().blocked |= action.sa_mask | itself;
    if action.sa_flags & SA_RESETHAND != 0 {
        note_action(task, signal, Sigaction { sa_handler: SIG_DFL, ..*action });
    }
}

/// Writes down the handler of a signal.
pub fn note_action(task: &mut Task, signal: u32, wanted: Sigaction) {
    task.process().set_handler(signal, wanted.sa_handler);
    if signal == SIGCHLD {
        task.process().wants_no_news = wanted.sa_flags & SA_NOCLDSTOP != 0;
    }
    if task.process().effect(signal) == Effect::Ignored {
        task.schedule().forget_signals(bit(signal));
        while take_fault(task, bit(signal)).is_some() {}
    }
    if task.owns_memory() {
        task.local.actions[signal as usize] = wanted;
    }
}

/// Hands signals that the machine has sent to the real kernel, which holds them for handlers, `signalfd` and `sigwait`.
pub fn adopt(task: &mut Task, signals: u64) {
    // The real kernel would end this thread while it has the turn.
    while let Some(notice @ Notice { thread, signal, .. }) = task.schedule().take_notice(signals & !bit(SIGKILL)) {
        let (info, pid) = (Siginfo::from(notice), real::getpid());
        // SAFETY: the calls only read the structure.
        let info = unsafe { lend(&info) };
        // A fault would reach another thread, which has no turn.
        let _ = if thread != FREE || bit(signal) & FAULTS != 0 {
            real::rt_tgsigqueueinfo(pid as i32, real::gettid() as i32, signal, info)
        } else {
            // Only the first thread may give some of the reasons.
            real::rt_sigqueueinfo(pid as i32, signal, info).or_else(|_| real::kill(pid as i32, signal))
        };
    }
}

/// Removes signals from the real kernel that the program has ignored when they came.
pub fn drop_stale(task: &mut Task, set: u64) {
    let stale = set & FROM_KERNEL & !(task.thread().pending | task.process().pending);
    while stale != 0 && real::take_signal(stale).is_ok() {}
}

/// A read of a `signalfd` may have taken some signals.
pub fn forget_taken(task: &mut Task) {
    // SAFETY: the call gets the size of the set.
    let held = unsafe { real::fetch::<u64>(|set| sys!(__NR_rt_sigpending, set, u64::BYTES)) };
    task.schedule().forget_signals(!(held.unwrap_or(0) | FAULTS));
}

/// Waits with another mask, if the program gives one.
pub fn with_mask(task: &mut Task, mask: Ptr<u64>, wait: impl FnOnce(&mut Task) -> Result) -> Result {
    let Some(mask) = mask.load_optional()? else { return wait(task) };
    let before = core::mem::replace(&mut task.thread().blocked, mask & BLOCKABLE);
    let result = wait(task);
    task.thread().blocked = before;
    result
}

/// The other end of a pipe or socket is closed.
pub fn break_pipe(task: &mut Task) {
    let schedule = task.schedule();
    let (process, thread, pid) = (schedule.process(), schedule.holder, schedule.running().tid);
    // The real kernel may have sent it, too.
    while real::take_signal(bit(SIGPIPE)).is_ok() {}
    schedule.running().pending &= !bit(SIGPIPE);
    schedule.notify(Notice { process, thread, signal: SIGPIPE, details: [pid, 0], ..Notice::NONE });
}

/// A signal ends this process.
pub fn die(task: &mut Task, signal: u32) -> ! {
    /// Shells add this to the signal in a status.
    const BY_SIGNAL: u32 = 128;
    maps::record_changes(task);
    if task.kernel.settings.cluster {
        // Only its parent would learn the cause.
        let (mut path, digits) = ([0; 256], [b'0' + (signal / 10) as u8, b'0' + (signal % 10) as u8, b' ']);
        let mut name = [0; NAME_BYTES];
        let function = crashed_function(task, signal, &mut name);
        let parts = [DIED.as_bytes(), &digits, real::readlink(c"/proc/self/exe", &mut path), b"\0", function];
        record::push_as_is(task, Kind::Note, [0; 3], &parts);
    }
    turn::leave(task, || {
        // SAFETY: the handler is `SIG_DFL`.
        unsafe {
            real::sigaction(signal, Some(&Sigaction { sa_handler: SIG_DFL, sa_flags: SA_RESTORER, ..Plain::ZERO }))
        };
        real::raise(signal);
        real::sigprocmask(SIG_SETMASK, 0);
        BY_SIGNAL + signal
    })
}

/// The name of the function in which a signal ends this process. It is empty if it is unknown, or if that is no crash.
fn crashed_function<'a>(task: &mut Task, signal: u32, buffer: &'a mut [u8; NAME_BYTES]) -> &'a [u8] {
    let is_crash = bit(signal) & (FAULTS | bit(SIGABRT)) != 0;
    let Some(Registers { rip, rsp, rbp, .. }) = task.registers().filter(|_| is_crash) else { return &[] };
    task.crash.registers = [rip as u64, rsp as u64, rbp as u64];
    turn::ask_harness(task, NAMES_CRASH);
    task.crash.name(buffer)
}
