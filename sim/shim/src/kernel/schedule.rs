//! Threads, and which of them runs next.
//!
//! One thread of the whole machine runs at a time. At a call that waits, and at some others, it
//! gives the turn to a thread that the seed chooses. Time goes on by calls, and jumps to the next
//! timer when all threads wait.

use core::sync::atomic::{AtomicU8, AtomicU32};

use super::{
    pollers::Pollers,
    process::OPEN_FILES,
    queues::{Queue, Queues},
    random::Random,
    signal::{NOTICES, Notice},
    timer::{ALARMS, Alarm},
};

// The first release had these here. New code takes them from `process`.
pub use super::process::{PROCESSES, Process};

/// The most threads at a time. Unit tests have fewer, because they build the model on a small stack.
pub const THREADS: usize = if cfg!(test) { 512 } else { 8192 };

/// The place of the harness among the threads. In a cluster it moves the bytes of the network and
/// carries out the story, so it needs a turn like a thread.
pub const HARNESS: u32 = THREADS as u32 - 1;

/// A moment that never comes.
pub const NEVER: u64 = u64::MAX;

/// A thread that waits for a time after this one waits for ever. Some programs wait for days, again
/// and again.
const FOREVER_NS: u64 = 365 * 24 * 3600 * 1_000_000_000;

/// The part of a thread that others may read while it does not have the turn.
#[repr(C)]
pub struct SharedThread {
    /// [`TURN`] if the thread has the turn. It sleeps on this word.
    pub go: AtomicU32,
    /// The real kernel sets this word to zero when the thread has ended.
    pub alive: AtomicU32,
    /// Whether the kernel sends the calls of this thread to the shim.
    pub selector: AtomicU8,
}

/// The thread has the turn.
pub const TURN: u32 = 1;

/// The thread with the turn is about to change its program. Only the harness gets this value.
pub const EXECUTES: u32 = 2;

/// The thread with the turn waits for the places of `cpuid` in a file. Only the harness gets this value.
pub const SCANS: u32 = 3;

/// The thread with the turn waits for the breakpoints of a file. Only the harness gets this value.
pub const LISTS_FUNCTIONS: u32 = 4;

/// The thread with the turn has a request about the pages of a mapped file. Only the harness gets this value.
pub const LISTS_PAGES: u32 = 5;

/// The thread with the turn dies, and waits for the name of its function. Only the harness gets this value.
pub const NAMES_CRASH: u32 = 6;

/// The thread with the turn has filled the buffer of the transcript. Only the harness gets this value.
pub const TRANSCRIBES: u32 = 8;

/// The thread with the turn waits for the places of its process. Only the harness gets this value.
#[doc(hidden)]
pub const LISTS_PLACES: u32 = 9;

/// The state of a thread.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The slot is free.
    Free = 0,
    /// It can run.
    Ready,
    /// It lets others run first.
    Yielded,
    /// It waits for a wake-up or for a time.
    Waiting,
    /// It has ended, but the real thread may still run its last instructions.
    Ended,
}

/// The event that a thread waits for, besides a time.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wait {
    /// The kind.
    pub kind: WaitKind,
    /// For a futex: the bits of which one must be in the wake-up.
    pub bits: u32,
    /// For a futex: the memory that holds it, and the place in it.
    pub key: Key,
}

/// The kinds of waiting.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitKind {
    /// For the time alone.
    Time = 0,
    /// For a futex.
    Futex,
    /// For a change of a pipe, a lock, a child or the like, or of the one socket in the key. The thread then tries its
    /// call again.
    Change,
    /// For the end, or the next program, of a child that uses the memory of this process. The key has the
    /// position of the child.
    Child,
}

/// The place of a futex. Processes that share the memory share the key.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Key {
    /// The process, or the inode behind a shared mapping.
    pub memory: u64,
    /// The address, or the offset in the file.
    pub place: u64,
}

impl Key {
    /// The key of a wait that has none.
    pub const NONE: Self = Self { memory: 0, place: 0 };

    /// The key of a wait for the socket with this real inode.
    pub const fn of_socket(inode: u64) -> Self {
        Self { memory: u64::MAX, place: inode }
    }
}

/// A thread.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Thread {
    /// The state. Only [`Schedule::set_state`] and waits may change it.
    pub state: State,
    /// The process, as a position.
    pub process: u32,
    /// The number in the real kernel.
    pub tid: u32,
    /// The number of its signal stack.
    pub stack: u32,
    /// Whether the last wait ended because its time was over.
    pub timed_out: bool,
    /// Whether a signal ended the last wait.
    pub interrupted: bool,
    /// The end of the wait.
    pub until_ns: u64,
    /// The other end of the wait.
    pub wait: Wait,
    /// The thread runs only when no other can, until this time.
    pub starved_until_ns: u64,
    /// The address of the word that is cleared, and woken as a futex, when the thread ends.
    pub exit_word: u64,
    /// The list of robust futexes.
    pub robust_list: u64,
    /// The signal stack that the program asked for: address, flags, size.
    pub signal_stack: [u64; 3],
    /// The signals that the program blocks.
    pub blocked: u64,
    /// The signals on their way to this thread alone.
    pub pending: u64,
    /// The last calls in a row that did not get it anywhere, without a wait.
    pub idle_calls: u32,
}

impl Thread {
    /// A thread of a process that can run.
    pub const fn ready(process: u32) -> Self {
        let wait = Wait { kind: WaitKind::Time, bits: 0, key: Key::NONE };
        Self {
            state: State::Ready,
            process,
            tid: 0,
            stack: 0,
            timed_out: false,
            interrupted: false,
            until_ns: NEVER,
            wait,
            starved_until_ns: 0,
            exit_word: 0,
            robust_list: 0,
            signal_stack: [0, crate::abi::SS_DISABLE, 0],
            blocked: 0,
            pending: 0,
            idle_calls: 0,
        }
    }
}

/// All threads and processes.
#[repr(C)]
pub struct Schedule {
    /// The time since the machine started.
    pub now_ns: u64,
    /// The time at which the harness wants the turn.
    pub harness_ns: u64,
    /// The end of the running thread's time slice. It counts in clusters only.
    slice_end_ns: u64,
    /// The thread that has the turn.
    pub holder: u32,
    /// Slots of threads beyond this one are free.
    pub threads_used: u32,
    /// Slots of processes beyond this one are free.
    pub processes_used: u32,
    /// The slot of the last new process.
    pub(super) last_process: u32,
    /// The thread that has just ended, or `u32::MAX`. The next one waits until it is gone.
    pub leaving_thread: u32,
    /// The number of the process that has just ended, or zero.
    pub leaving_process: u32,
    /// The number of the last thread or process.
    pub last_tid: u32,
    /// Calls so far.
    pub calls: u64,
    /// The number of the last spin among them.
    pub last_spin: u64,
    /// The slot of a thread whose loop counts as one that waits, whatever its registers show, until it makes a call.
    #[doc(hidden)]
    pub overdue: Option<u32>,
    /// Whether a program waits for changes of files.
    pub watches_files: bool,
    /// The anonymous memory that processes have shared so far.
    pub shared_memories: u64,
    /// Changes of the running thread so far.
    pub switches: u64,
    /// How often in a row nothing but threads that yield could run.
    idle_yields: u32,
    random: Random,
    preempt: u64,
    starve: bool,
    next_starving_ns: u64,
    /// The hosts whose threads get no turn, one bit for each.
    paused: u64,
    /// How often in a row a timer changed nothing.
    idle_rings: u32,
    /// The next time of a timer.
    pub alarm_ns: u64,
    /// Places of timers beyond this one are free.
    pub(super) alarms_used: u32,
    /// The timers.
    pub alarms: [Alarm; ALARMS],
    /// The signals that the real kernel does not hold yet, and their number.
    pub notices: [Notice; NOTICES],
    /// The number of notices.
    pub notified: u32,
    /// The threads.
    pub threads: [Thread; THREADS],
    /// The processes.
    pub processes: [Process; PROCESSES],
    /// The limits of open files that each process sees.
    pub(crate) open_files: [[u32; 2]; PROCESSES],
    pub(super) queues: Queues,
    pub(crate) pollers: Pollers,
    /// The simulated time for which each thread and each process has worked.
    pub(super) threads_ns: [u64; THREADS],
    pub(super) processes_ns: [u64; PROCESSES],
    /// For each thread, its spins since its last call that directly followed a spin of any thread.
    pub(crate) idle_spins: [u32; THREADS],
    /// The version of the kernel.
    pub(super) version: u32,
}

/// Makes the stream of the schedule differ from others with the same seed.
const TURNS: u64 = 0x7475_726E;

/// The rounds after which threads that only yield see the next timer.
const IDLE_YIELDS_MAX: u32 = 100;

/// The spins after which a thread waits for some time, if all other threads that can run only spin, too.
const IDLE_SPINS_MAX: u32 = 32;

/// The number of rings in a row that wake no thread, after which the threads count as stuck.
const IDLE_RINGS_MAX: u32 = 1_000_000;

/// The longest time that a thread of a cluster runs while others could.
const SLICE_NS: u64 = 1_000_000;

/// The mean time between two draws of the threads that get no turn.
const STARVING_NS: u64 = 2_000_000;

impl Schedule {
    /// No thread and no process.
    pub const fn new(seed: u64, preempt: u64, starve: bool) -> Self {
        Self {
            now_ns: 1_000_000_000,
            harness_ns: NEVER,
            slice_end_ns: 0,
            holder: 0,
            threads_used: 0,
            processes_used: 1,
            last_process: 0,
            leaving_thread: u32::MAX,
            leaving_process: 0,
            last_tid: 1,
            calls: 0,
            last_spin: 0,
            overdue: None,
            watches_files: false,
            shared_memories: 0,
            switches: 0,
            idle_yields: 0,
            random: Random::new(seed ^ TURNS),
            preempt,
            starve,
            next_starving_ns: 0,
            paused: 0,
            idle_rings: 0,
            alarm_ns: NEVER,
            alarms_used: 0,
            alarms: [Alarm::NONE; ALARMS],
            notices: [Notice::NONE; NOTICES],
            notified: 0,
            threads: [Thread { state: State::Free, ..Thread::ready(0) }; THREADS],
            processes: [Process { is_alive: false, ..Process::new(0, u32::MAX) }; PROCESSES],
            open_files: [OPEN_FILES; PROCESSES],
            queues: Queues::EMPTY,
            pollers: Pollers::NONE,
            threads_ns: [0; THREADS],
            processes_ns: [0; PROCESSES],
            idle_spins: [0; THREADS],
            version: super::version::FIRST,
        }
    }

    /// The same for a schedule without threads, in its place.
    pub(super) const fn set_seed(&mut self, seed: u64, preempt: u64, starve: bool) {
        (self.random, self.preempt, self.starve) = (Random::new(seed ^ TURNS), preempt, starve);
    }

    /// The running thread works for a time.
    pub fn work(&mut self, ns: u64) {
        self.now_ns += ns;
        self.threads_ns[self.holder as usize] += ns;
        self.processes_ns[self.process() as usize] += ns;
    }

    /// The time for which a thread, or its whole process, has worked.
    pub fn worked_ns(&self, slot: u32, is_whole: bool) -> u64 {
        let process = self.threads[slot as usize].process;
        if is_whole { self.processes_ns[process as usize] } else { self.threads_ns[slot as usize] }
    }

    /// The thread that has the turn.
    pub fn running(&mut self) -> &mut Thread {
        &mut self.threads[self.holder as usize]
    }

    /// The process that has the turn, as a position.
    pub fn process(&self) -> u32 {
        self.threads[self.holder as usize].process
    }

    /// Whether another thread of the running process can run.
    pub(crate) fn has_ready_sibling(&self) -> bool {
        let mut ready = self.queue(Queue::Ready).chain(self.queue(Queue::Yielded));
        ready.any(|slot| slot != self.holder && self.threads[slot as usize].process == self.process())
    }

    /// The other threads of the running process.
    pub(crate) fn siblings(&self) -> impl Iterator<Item = u32> {
        (0..self.threads_used).filter(|slot| {
            let Thread { process, state, .. } = self.threads[*slot as usize];
            *slot != self.holder && process == self.process() && !matches!(state, State::Free | State::Ended)
        })
    }

    /// The threads that exist or existed.
    pub(super) fn known(&mut self) -> &mut [Thread] {
        &mut self.threads[..self.threads_used as usize]
    }

    /// Adds a thread, which gets the next number.
    pub fn add_thread(&mut self, process: u32) -> Option<u32> {
        let slot = (0..HARNESS as usize).find(|&slot| self.threads[slot].state == State::Free)?;
        let mut is_used = [false; THREADS];
        let alive = self.known().iter().filter(|thread| thread.state != State::Free);
        alive.for_each(|thread| is_used[thread.stack as usize] = true);
        let stack = is_used.iter().position(|is_used| !is_used)? as u32;
        self.last_tid += 1;
        let tid = self.last_tid;
        self.update(slot as u32, |thread| *thread = Thread { tid, stack, ..Thread::ready(process) });
        (self.threads_ns[slot], self.idle_spins[slot]) = (0, 0);
        self.threads_used = self.threads_used.max(slot as u32 + 1);
        Some(slot as u32)
    }

    /// The host of the running thread.
    pub fn host(&self) -> u32 {
        self.processes[self.process() as usize].host
    }

    /// The threads of a host get no turn from now on, or get it again.
    pub fn pause(&mut self, host: u32, stands: bool) {
        let bit = 1 << host;
        self.paused = if stands { self.paused | bit } else { self.paused & !bit };
    }

    /// A pipe, a lock or the like changed: threads that wait for such a change try again.
    pub fn changed(&mut self) {
        self.changed_on(self.host());
    }

    /// The same for a host.
    pub fn changed_on(&mut self, host: u32) {
        self.pollers.note_change();
        self.wake_host(host);
    }

    /// The same for a change that can make no descriptor of another process ready, such as that of a lock.
    pub(crate) fn changed_without_readiness(&mut self) {
        self.wake_host(self.host());
    }

    fn wake_host(&mut self, host: u32) {
        self.wake(Queue::Change, |all, thread| all.processes[thread.process as usize].host == host);
    }

    /// Something has arrived from the network, at the hosts that are the bits of a number.
    pub fn arrived(&mut self, hosts: u64) {
        self.wake(Queue::Change, |all, thread| {
            let process = &all.processes[thread.process as usize];
            process.uses_network && hosts >> process.host & 1 != 0
        });
    }

    /// The socket with this real inode has changed: threads that wait for it alone try again.
    pub fn socket_changed(&mut self, inode: u64) {
        let key = Key::of_socket(inode);
        self.wake(Queue::Key(key), |_, thread| thread.wait.key == key);
    }

    /// The running thread waits. It must give away the turn next.
    pub fn wait(&mut self, wait: Wait, until_ns: u64) {
        self.update(self.holder, |thread| {
            (thread.timed_out, thread.interrupted, thread.idle_calls) = (false, false, 0);
            (thread.wait, thread.until_ns, thread.state) = (wait, until_ns, State::Waiting);
        });
    }

    /// Whether the running thread gives away the turn although it could go on.
    ///
    /// Threads change at calls only. Single steps of up to 1,024 instructions after some calls found a lost
    /// update in 23 of 400 runs of a test program, and none was found without them. But they took up to two
    /// thirds of the speed, and were not tried on real programs.
    pub fn preempts(&mut self) -> bool {
        let preempt = self.preempt;
        self.is_slice_over() || self.threads_used > 1 && self.random.one_in(preempt)
    }

    /// Whether others need the turn of a thread that never waits: the network, or other threads of a cluster
    /// after a while.
    pub fn is_slice_over(&mut self) -> bool {
        if self.harness_ns <= self.now_ns {
            return true;
        }
        let is_over = self.harness_ns != NEVER && self.now_ns >= self.slice_end_ns;
        if is_over {
            self.slice_end_ns = self.now_ns + SLICE_NS;
        }
        is_over
    }

    /// Chooses a number below `count` for a choice that the real kernel leaves open.
    pub fn below(&mut self, count: usize) -> usize {
        self.random.below(count as u64) as usize
    }

    /// Chooses the next thread, and returns it. `None`: all threads wait without a timer.
    pub fn next_thread(&mut self) -> Option<u32> {
        loop {
            if self.harness_ns <= self.now_ns {
                return Some(HARNESS);
            }
            self.ring();
            self.end_waits();
            if let Some(chosen) = self.choose() {
                self.release_yielded();
                (self.idle_yields, self.idle_rings) = (0, 0);
                self.slice_end_ns = self.now_ns + SLICE_NS;
                if self.keep_waiting(chosen) {
                    continue;
                }
                return Some(chosen);
            }
            // Threads that wait by yielding see the next timer after a few rounds, not after the
            // many that would fill the time up to it.
            let yielded = self.release_yielded();
            self.idle_yields += u32::from(yielded);
            let next_ns = self.next_timer_ns();
            if yielded && (self.idle_yields < IDLE_YIELDS_MAX || next_ns == NEVER) {
                continue;
            }
            self.idle_rings += 1;
            if next_ns == NEVER || self.idle_rings > IDLE_RINGS_MAX {
                return None;
            }
            self.now_ns = self.now_ns.max(next_ns);
            self.idle_yields = 0;
        }
    }

    fn next_timer_ns(&self) -> u64 {
        let next_ns = self.first_wait_ns().min(self.alarm_ns);
        if next_ns < FOREVER_NS { next_ns.min(self.harness_ns) } else { self.harness_ns }
    }

    /// The running thread waits in a loop without calls. Others run first, or the next timer comes.
    pub fn spin(&mut self) {
        // The time stands still, so a thread that gets no turn for a while would never get one.
        self.known().iter_mut().for_each(|thread| thread.starved_until_ns = 0);
        let is_idle = core::mem::replace(&mut self.last_spin, self.calls + 1) == self.calls;
        self.calls += 1;
        let idle_spins = &mut self.idle_spins[self.holder as usize];
        *idle_spins += u32::from(is_idle);
        let excess = idle_spins.checked_sub(IDLE_SPINS_MAX).filter(|_| is_idle);
        let others_run = self.queue(Queue::Ready).nth(1).is_some();
        if let Some(excess) = excess.filter(|_| others_run) {
            // Threads that only give the turn to each other would stop the time. The waits grow from 0.1 to 26 ms.
            self.wait(Thread::ready(0).wait, self.now_ns + (100_000 << (excess / 4).min(8)));
        } else if others_run {
            self.set_state(self.holder, State::Yielded);
        } else if self.next_timer_ns() != NEVER {
            let until_ns = self.next_timer_ns();
            self.wait(Thread::ready(0).wait, until_ns);
        }
    }

    /// Chooses the instruction of a loop at which its thread gives away the turn. Returns the
    /// number of steps until there. The choice does not depend on the instruction with which
    /// `round` begins.
    pub fn choose_in_loop(&mut self, round: &[usize]) -> usize {
        // The registers may take several rounds to repeat.
        let is_whole = |length: &usize| round.chunks(*length).all(|part| part == &round[..*length]);
        let round = &round[..(1..=round.len()).find(is_whole).unwrap_or(0)];
        let from = |start: usize| round[start..].iter().chain(&round[..start]);
        let first = (0..round.len()).min_by(|&one, &other| from(one).cmp(from(other))).unwrap_or(0);
        (first + self.below(round.len())) % round.len().max(1)
    }

    fn choose(&mut self) -> Option<u32> {
        if self.starve && self.now_ns >= self.next_starving_ns {
            self.draw_starving();
        }
        let may_run = |all: &Self, slot: u32, is_preferred: bool| {
            let thread = &all.threads[slot as usize];
            let process = &all.processes[thread.process as usize];
            let is_starved = is_preferred && thread.starved_until_ns > all.now_ns;
            process.stopped_by == 0 && all.paused >> process.host & 1 == 0 && !is_starved
        };
        let (is_preferred, count) = [true, false].into_iter().find_map(|is_preferred| {
            let count = self.queue(Queue::Ready).filter(|slot| may_run(self, *slot, is_preferred)).count();
            (count > 0).then_some((is_preferred, count))
        })?;
        let nth = self.below(count);
        self.queue(Queue::Ready).filter(|slot| may_run(self, *slot, is_preferred)).nth(nth)
    }

    /// Draws the threads that get no turn for a while: none, or about a third of them.
    fn draw_starving(&mut self) {
        let lasting = self.random.below(2 * STARVING_NS) + 1;
        self.next_starving_ns = self.now_ns + lasting;
        let some = self.random.one_in(2);
        for slot in 0..self.threads_used as usize {
            if some && self.random.one_in(3) {
                self.threads[slot].starved_until_ns = self.next_starving_ns;
            }
        }
    }

    fn release_yielded(&mut self) -> bool {
        self.wake(Queue::Yielded, |_, _| true) > 0
    }
}

#[cfg(test)]
mod tests;
