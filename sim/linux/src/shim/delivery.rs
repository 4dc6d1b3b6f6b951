//! Sends signals, and lets them arrive.
//!
//! The real kernel blocks all signals but faults, and holds those that have arrived. The shim takes them
//! from there, and runs the handlers itself; see `frames`.

use super::{
    files, frames, groups, maps, raw,
    signals::{Action, Context, FAULTS},
    start, turn, users,
    waits::{self, Signals},
};
use crate::kernel::{
    INTERRUPT, call,
    record::{DIED, Kind},
    schedule::{NEVER, State},
    signal::{CHILD, Effect, FREE, FROM_TERMINALS, KILL, Notice, PIPE, STOP, bit},
};

const RESTORER: usize = 0x0400_0000;
const NO_NEWS: usize = 1;
const RESTARTS: usize = 0x1000_0000;
const NO_DEFER: usize = 0x4000_0000;
const RESET: usize = 0x8000_0000;

const SIGSYS: u32 = 31;
const SIGTRAP: u32 = 5;

/// Signals of the shim itself. Programs cannot handle them.
const OURS: [u32; 3] = [SIGSYS, SIGTRAP, INTERRUPT];

/// The signals that the real kernel sends by itself.
const FROM_KERNEL: u64 = bit(CHILD) | bit(PIPE) | bit(23) | bit(29);

/// The handlers as the program has set them.
static mut ACTIONS: [Action; 65] = [Action { handler: 0, flags: 0, restorer: 0, mask: 0 }; 65];

/// The process, as a position, that has set them. A child of `vfork` shares this memory, but not the
/// handlers.
static mut OWNER: u32 = u32::MAX;

fn actions() -> Option<&'static mut [Action; 65]> {
    let process = turn::kernel().schedule.process();
    // SAFETY: only the thread that has the turn gets here.
    unsafe {
        if OWNER == u32::MAX {
            OWNER = process;
        }
        if OWNER == process { Some(&mut *(&raw mut ACTIONS)) } else { None }
    }
}

/// Whether the memory of the shim describes this process. A child of `vfork` uses that of its parent.
pub fn owns_memory() -> bool {
    actions().is_some()
}

/// This process is new, and has its own copy of the handlers.
pub fn own_actions() {
    // SAFETY: as for `actions`.
    unsafe { OWNER = turn::kernel().schedule.process() };
}

fn action_of(signal: u32) -> Action {
    // SAFETY: as for `actions`.
    unsafe { ACTIONS[signal as usize] }
}

/// Answers `rt_sigaction`.
pub fn action(args: [usize; 6]) -> isize {
    let [signal, new, old, size, ..] = args;
    if !(1..=64).contains(&signal) || size != 8 || new != 0 && [KILL, STOP].contains(&(signal as u32)) {
        return raw::EINVAL;
    }
    let number = signal as u32;
    let mut before = Action { handler: 0, flags: 0, restorer: 0, mask: 0 };
    if OURS.contains(&number) {
        // The program believes that it has set the handler.
        if let Some(actions) = actions() {
            before = actions[signal];
            if new != 0 {
                actions[signal] = raw::load(new);
            }
        }
        raw::store(old, before);
        return 0;
    }
    raw::syscall4(call::RT_SIGACTION, signal, 0, &raw mut before as usize, 8);
    if before.handler > 1 {
        before = action_of(number);
    }
    if new != 0 {
        drop_stale(bit(number));
        set_action(number, raw::load(new));
    }
    raw::store(old, before);
    0
}

fn set_action(signal: u32, wanted: Action) {
    note_action(signal, wanted);
    // The shim looks at faults first.
    if bit(signal) & FAULTS == 0 {
        raw::syscall4(call::RT_SIGACTION, signal as usize, &raw const wanted as usize, 0, 8);
    }
}

/// Writes down the handler of a signal.
fn note_action(signal: u32, wanted: Action) {
    let schedule = &mut turn::kernel().schedule;
    let process = schedule.process() as usize;
    schedule.processes[process].set_handler(signal, wanted.handler);
    if signal == CHILD {
        schedule.processes[process].wants_no_news = wanted.flags & NO_NEWS != 0;
    }
    if schedule.processes[process].effect(signal) == Effect::Ignored {
        schedule.forget_signals(bit(signal));
    }
    actions().into_iter().for_each(|actions| actions[signal as usize] = wanted);
}

/// Removes signals from the real kernel that the program has ignored when they came.
pub fn drop_stale(set: u64) {
    let schedule = &mut turn::kernel().schedule;
    let pending = schedule.running().pending | schedule.processes[schedule.process() as usize].pending;
    let stale = set & FROM_KERNEL & !pending;
    while stale != 0 && take_real(stale, 0) > 0 {}
}

/// Takes a signal from the real kernel without a handler.
fn take_real(set: u64, information: usize) -> isize {
    let none = [0u64; 2];
    let (set, none) = (&raw const set as usize, &raw const none as usize);
    raw::syscall4(call::RT_SIGTIMEDWAIT, set, information, none, 8)
}

/// Answers `kill`, `tkill` and `tgkill`. `thread` is a number if only one thread gets the signal.
pub fn send(pid: usize, thread: Option<usize>, signal: usize) -> isize {
    const USER: i32 = 0;
    const THREAD: i32 = -6;
    if thread.is_none() && (pid as i32) <= 0 {
        return groups::send(pid as i32, signal);
    }
    let code = if thread.is_some() { THREAD } else { USER };
    let own = raw::syscall1(call::GETPID, 0) as u32;
    let user = users::identity().users[0];
    let notice = Notice { signal: signal as u32, code, details: [own, user], ..Notice::NONE };
    let real = || match thread {
        Some(tid) => raw::syscall3(call::TGKILL, if pid == tid { process_of(tid) } else { pid }, tid, signal),
        None => raw::syscall3(call::KILL, pid, signal, 0),
    };
    send_notice(pid, thread, notice, real)
}

/// `real` makes the real call, which keeps the signal until its process takes it.
fn send_notice(pid: usize, thread: Option<usize>, notice: Notice, real: impl Fn() -> isize) -> isize {
    const ESRCH: isize = -3;
    let signal = notice.signal;
    if signal > 64 {
        return raw::EINVAL;
    }
    // The real kernel knows whether there is such a process.
    let allowed = match thread {
        Some(tid) => raw::syscall3(call::TGKILL, if pid == tid { process_of(tid) } else { pid }, tid, 0),
        None => raw::syscall3(call::KILL, pid, 0, 0),
    };
    if allowed != 0 {
        return allowed;
    }
    let schedule = &mut turn::kernel().schedule;
    let is_meant = |slot: &u32| {
        let known = &schedule.threads[*slot as usize];
        Some(known.tid as usize) == thread && !matches!(known.state, State::Free | State::Ended)
    };
    let slot = (0..schedule.threads_used).find(is_meant);
    let process = match (thread, slot) {
        (Some(_), None) => return ESRCH,
        (_, Some(slot)) => Some(schedule.threads[slot as usize].process),
        _ => schedule.process_of(pid as u32),
    };
    // A process that has ended still has its number.
    let Some(process) = process else { return 0 };
    if !users::may_signal(process) {
        return raw::EPERM;
    }
    if signal == 0 {
        return 0;
    }
    if signal == KILL {
        if process == schedule.process() {
            die(signal);
        }
        raw::syscall3(call::KILL, schedule.processes[process as usize].pid as usize, KILL as usize, 0);
        schedule.end_process(process);
        turn::wait_for_leaving();
        return 0;
    }
    if bit(signal) & FAULTS != 0 {
        // The real kernel blocks no faults, so the process gets it at its next turn.
        schedule.notify(Notice { process, thread: slot.unwrap_or(FREE), ..notice });
    } else if FROM_TERMINALS & bit(signal) != 0
        && schedule.processes[process as usize].effect(signal) == Effect::Stops
        && groups::is_orphaned(schedule, process)
    {
        return 0;
    } else if schedule.post(process, slot, signal) {
        return real();
    }
    0
}

/// The number of the process behind a descriptor of `pidfd_open`, or of its folder in `/proc`.
pub fn process_behind(fd: usize) -> Option<usize> {
    let number = |digits: &[u8]| {
        let add = |pid: usize, digit: &u8| digit.is_ascii_digit().then(|| pid * 10 + usize::from(digit - b'0'));
        digits.iter().try_fold(0, add).filter(|pid| *pid > 0)
    };
    let (path, mut text) = (path_of(b"/proc/self/fd/", fd), [0u8; 512]);
    let target = [path.as_ptr() as usize, text.as_mut_ptr() as usize, text.len()];
    let length = raw::syscall3(call::READLINK, target[0], target[1], target[2]).max(0) as usize;
    if let Some(folder) = text[..length].strip_prefix(b"/proc/") {
        return number(folder);
    }
    let path = path_of(b"/proc/self/fdinfo/", fd);
    let file = raw::syscall4(call::OPENAT, raw::CURRENT, path.as_ptr() as usize, 0, 0);
    if file < 0 {
        return None;
    }
    let length = raw::syscall3(call::READ, file as usize, target[1], target[2]).max(0) as usize;
    raw::syscall1(call::CLOSE, file as usize);
    let mut lines = text[..length].split(|byte| *byte == b'\n');
    number(lines.find_map(|line| line.strip_prefix(b"Pid:\t"))?)
}

/// The path of a file that describes a descriptor, with a zero byte at the end.
fn path_of(folder: &[u8], fd: usize) -> [u8; 32] {
    let mut path = [0u8; 32];
    path[..folder.len()].copy_from_slice(folder);
    let digits = (0..8).rev().map(|power| fd / 10usize.pow(power) % 10).skip_while(|digit| *digit == 0);
    let digits = digits.chain((fd == 0).then_some(0));
    path[folder.len()..].iter_mut().zip(digits).for_each(|(place, digit)| *place = b'0' + digit as u8);
    path
}

/// The process of a thread, for `tkill`, which does not name it.
fn process_of(tid: usize) -> usize {
    let schedule = &turn::kernel().schedule;
    let found = schedule.threads[..schedule.threads_used as usize].iter().find(|thread| thread.tid as usize == tid);
    found.map_or(tid, |thread| schedule.processes[thread.process as usize].pid as usize)
}

/// The kernel's `siginfo`, as far as other processes can fill it.
#[repr(C)]
#[derive(Clone, Copy)]
struct Information {
    signal: i32,
    error: i32,
    code: i32,
    padding: u32,
    details: [u32; 2],
    value: u64,
    rest: [u64; 12],
}

impl From<Notice> for Information {
    fn from(notice: Notice) -> Self {
        let Notice { signal, code, details, value, .. } = notice;
        Self { signal: signal as i32, error: 0, code, padding: 0, details, value, rest: [0; 12] }
    }
}

/// Answers `rt_sigqueueinfo` and `rt_tgsigqueueinfo`.
pub fn queue(pid: usize, thread: Option<usize>, signal: usize, information: usize) -> isize {
    let given: Information = raw::load(information);
    let Information { code, details, value, .. } = given;
    let notice = Notice { signal: signal as u32, code, details, value, ..Notice::NONE };
    send_notice(pid, thread, notice, || match thread {
        Some(tid) => raw::syscall4(call::RT_TGSIGQUEUEINFO, pid, tid, signal, information),
        None => raw::syscall3(call::RT_SIGQUEUEINFO, pid, signal, information),
    })
}

/// Hands signals that the machine has sent to the real kernel, which holds them for handlers,
/// `signalfd` and `sigwait`.
pub fn adopt(signals: u64) {
    // The real kernel would end this thread while it has the turn.
    while let Some(notice) = turn::kernel().schedule.take_notice(signals & !bit(KILL)) {
        let Notice { thread, signal, .. } = notice;
        let information = Information::from(notice);
        let place = &raw const information as usize;
        let (pid, tid) = (raw::syscall1(call::GETPID, 0) as usize, raw::syscall1(call::GETTID, 0) as usize);
        // A fault would reach another thread, which has no turn.
        if thread != FREE || bit(signal) & FAULTS != 0 {
            raw::syscall4(call::RT_TGSIGQUEUEINFO, pid, tid, signal as usize, place);
        } else if raw::syscall3(call::RT_SIGQUEUEINFO, pid, signal as usize, place) != 0 {
            // Only the first thread may give some of the reasons.
            raw::syscall3(call::KILL, pid, signal as usize, 0);
        }
    }
}

/// Lets the signals arrive that are on their way to this thread. If a handler ran, returns whether calls
/// go on afterwards.
pub fn deliver() -> Option<bool> {
    let mut first = None;
    loop {
        adopt(!FAULTS);
        while turn::kernel().schedule.is_stopped() {
            turn::pass();
        }
        if turn::kernel().schedule.open_signals() == 0 {
            return first;
        }
        forget_taken();
        let Some(ran) = deliver_next() else { continue };
        first = first.or(ran);
    }
}

/// A read of a `signalfd` may have taken some signals.
fn forget_taken() {
    let mut held = 0u64;
    raw::syscall3(call::RT_SIGPENDING, &raw mut held as usize, 8, 0);
    turn::kernel().schedule.forget_signals(!(held | FAULTS));
}

/// Lets one signal arrive. The handlers of further signals run before its own, as on the real kernel,
/// unless it blocks them.
fn deliver_next() -> Option<Option<bool>> {
    let signal = turn::kernel().schedule.take_signal()?;
    let schedule = &mut turn::kernel().schedule;
    let process = schedule.process() as usize;
    match schedule.processes[process].effect(signal) {
        Effect::Ignored | Effect::Stops => {
            take_real(bit(signal), 0);
            Some(None)
        }
        Effect::Fatal => die(signal),
        Effect::Handled => {
            let action = action_of(signal);
            let before = schedule.running().blocked;
            if bit(signal) & FAULTS == 0 {
                enter_handler(signal, &action);
                while deliver_next().is_some() {}
            }
            frames::run(signal, &action, &information(signal), before);
            Some(Some(action.flags & RESTARTS != 0))
        }
    }
}

/// Takes a signal that arrives, and returns its details.
fn information(signal: u32) -> frames::Information {
    let set = bit(signal);
    if set & FAULTS != 0 {
        // The real kernel does not block faults, so it cannot hold them.
        let notice = turn::kernel().schedule.take_notice(set).unwrap_or(Notice { signal, ..Notice::NONE });
        // SAFETY: both types are plain numbers of the same size.
        return unsafe { core::mem::transmute::<Information, frames::Information>(notice.into()) };
    }
    adopt(set);
    let mut details = [0; 16];
    details[0] = u64::from(signal);
    take_real(set, details.as_mut_ptr() as usize);
    details
}

/// An instruction of the program caused a fault.
pub fn on_fault(signal: u32, information: usize, context: &mut Context) {
    let action = action_of(signal);
    let before = turn::kernel().schedule.running().blocked;
    if action.handler <= 1 || before & bit(signal) != 0 || start::is_own(context.registers.rip) {
        die(signal);
    }
    enter_handler(signal, &action);
    frames::begin(signal, &action, &raw::load(information), context, before);
}

/// The state of a thread while a handler runs.
fn enter_handler(signal: u32, action: &Action) {
    let itself = if action.flags & NO_DEFER == 0 { bit(signal) } else { 0 };
    turn::kernel().schedule.running().blocked |= action.mask | itself;
    if action.flags & RESET != 0 {
        note_action(signal, Action { handler: 0, ..*action });
    }
}

/// Answers `rt_sigpending`.
pub fn pending(out: usize) -> isize {
    adopt(!FAULTS);
    forget_taken();
    let schedule = &mut turn::kernel().schedule;
    let process = schedule.process() as usize;
    let pending = schedule.processes[process].pending | schedule.running().pending;
    raw::store(out, pending & schedule.running().blocked);
    0
}

/// Answers `rt_sigtimedwait`.
pub fn wait_for(args: [usize; 6]) -> isize {
    let [set, information, time, ..] = args;
    let set = raw::load::<u64>(set) & !bit(KILL) & !bit(STOP);
    drop_stale(set);
    let until_ns = waits::after(time);
    loop {
        adopt(set & !FAULTS);
        let signal = take_real(set, information);
        if signal > 0 {
            forget_taken();
            return signal;
        }
        match waits::change(until_ns, Signals::End) {
            Ok(()) => {}
            Err(raw::ETIMEDOUT) => return raw::EAGAIN,
            Err(error) => return error,
        }
    }
}

/// Answers `rt_sigsuspend` and `pause`: waits for a signal, with another mask if there is one.
pub fn suspend(mask: usize) -> isize {
    with_mask(mask, || {
        loop {
            if let Err(error) = waits::change(NEVER, Signals::End) {
                return error;
            }
        }
    })
}

/// Waits with another mask, if `mask` is the address of one.
pub fn with_mask(mask: usize, wait: impl FnOnce() -> isize) -> isize {
    if mask == 0 {
        return wait();
    }
    let before = turn::kernel().schedule.running().blocked;
    turn::kernel().schedule.running().blocked = raw::load::<u64>(mask) & !bit(KILL) & !bit(STOP);
    let result = wait();
    turn::kernel().schedule.running().blocked = before;
    result
}

/// The other end of a pipe or socket is closed.
pub fn break_pipe() {
    let schedule = &mut turn::kernel().schedule;
    let (process, thread, pid) = (schedule.process(), schedule.holder, schedule.running().tid);
    // The real kernel may have sent it, too.
    while take_real(bit(PIPE), 0) > 0 {}
    schedule.running().pending &= !bit(PIPE);
    schedule.notify(Notice { process, thread, signal: PIPE, details: [pid, 0], ..Notice::NONE });
}

/// A signal ends this process.
pub fn die(signal: u32) -> ! {
    maps::record_changes();
    if turn::kernel().settings.cluster {
        // Only its parent would learn the cause.
        let mut path = [0u8; 256];
        let (link, place) = (c"/proc/self/exe".as_ptr() as usize, path.as_mut_ptr() as usize);
        let length = raw::syscall3(call::READLINK, link, place, path.len()).max(0) as usize;
        let digits = [b'0' + (signal / 10) as u8, b'0' + (signal % 10) as u8, b' '];
        files::push_as_is(Kind::Note, [0; 3], &[DIED.as_bytes(), &digits, &path[..length]]);
    }
    turn::leave();
    let default = Action { handler: 0, flags: RESTORER, restorer: 0, mask: 0 };
    raw::syscall4(call::RT_SIGACTION, signal as usize, &raw const default as usize, 0, 8);
    let (pid, tid) = (raw::syscall1(call::GETPID, 0), raw::syscall1(call::GETTID, 0));
    raw::syscall3(call::TGKILL, pid as usize, tid as usize, signal as usize);
    let none = 0u64;
    raw::syscall4(call::RT_SIGPROCMASK, 2, &raw const none as usize, 0, 8);
    raw::exit_group(128 + signal as i32)
}
