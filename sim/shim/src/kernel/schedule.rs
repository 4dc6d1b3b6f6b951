//! The scheduler: all threads and processes, the simulated time, and which thread runs next.
//!
//! Only one thread runs at a time, across all machines. That thread is said to have *the turn*. When it blocks in a
//! call, and at some other calls, it passes the turn to a thread that the seed chooses. Each call advances the
//! simulated time a little, and when all threads are blocked, the time jumps to the next timer.
//!
//! `thread` defines the state of a thread, and `switching` decides when to switch threads and to which one. `lottery`
//! makes the random part of that choice. Sibling modules, such as `process`, `futex`, `signal`
//! and `timer`, add more methods to [`Schedule`].

mod lottery;
mod switching;
mod thread;

pub use self::thread::{Key, SharedThread, State, Thread, Wait, WaitKind};
use super::{
    counter::Counter,
    pollers::Pollers,
    process::{INITIAL_OPEN_FILE_LIMITS, NO_PARENT, PROCESSES, Process},
    queues::{Queue, Queues},
    random::Random,
    signal::{NOTICES, Notice},
    sources::{Seeds, Source},
    streams::Streams,
    timer::{ALARMS, Alarm},
};
use crate::abi::SECOND_NS;

/// The number of thread slots, for all machines together. Unit tests use fewer, because they build the model on a small
/// stack.
pub const THREADS: usize = if cfg!(test) { 512 } else { 8192 };

/// The thread slot that is reserved for the harness. In a cluster, the harness moves network data and executes the
/// plan's steps, so it is scheduled like any thread.
pub const HARNESS: u32 = THREADS as u32 - 1;

/// A simulated time that is never reached, for waits and timers without a deadline.
pub const NEVER: u64 = u64::MAX;

/// The value of [`SharedThread::go`] that gives a thread, or the harness, the turn: the right to run, which one thread
/// holds at a time.
///
/// The harness's word can also receive one of the requests below, such as [`SCANS`]. The requesting thread then keeps
/// the turn, and sleeps until the harness has responded.
pub const TURN: u32 = 1;

/// A request to the harness: the running thread is about to call `execve`, so load the shim into the new program.
pub const EXECUTES: u32 = 2;

/// A request to the harness: scan a newly mapped file for `cpuid` and the other instructions that need patching.
pub const SCANS: u32 = 3;

/// A request to the harness: list the functions in a newly mapped file that can have a breakpoint.
pub const LISTS_FUNCTIONS: u32 = 4;

/// A request to the harness: track or list the changed pages of a memory-mapped file. The details are in
/// [`Pages`](super::pages::Pages).
pub const LISTS_PAGES: u32 = 5;

/// A request to the harness: find the name of the function in which the running thread is crashing.
pub const NAMES_CRASH: u32 = 6;

/// A request to the harness: empty the full buffer of the transcript, the optional text log of all system calls.
pub const TRANSCRIBES: u32 = 8;

/// A request to the harness: list the instructions in the running process's code before which a thread can be stalled.
pub const LISTS_STALL_POINTS: u32 = 9;

/// A request to the harness: check whether a process or a thread ends inside the handler of a crash signal.
pub const CHECKS_HANDLERS: u32 = 10;

/// XORed into the run's seed for the scheduler, so that its choices are independent of the run's other random streams.
const SCHEDULE_SEED_SALT: u64 = 0x7475_726E;

/// The scheduler's state: the simulated time, and the threads, processes, timers and signals of all machines.
#[repr(C)]
pub struct Schedule {
    /// The simulated time. It starts at one second.
    pub now_ns: u64,
    /// The simulated time at which the harness must run next. It is [`NEVER`] outside a cluster.
    pub harness_ns: u64,
    /// The simulated time at which the running thread's time slice ends. Only clusters use time slices.
    slice_end_ns: u64,
    /// The slot of the running thread, which holds the turn (the right to run).
    pub holder: u32,
    /// The number of thread slots that have ever been used. All slots from this one on are free.
    pub threads_used: u32,
    /// The number of process slots that have ever been used. All slots from this one on are free.
    pub processes_used: u32,
    /// The slot of the most recently created process. The search for a free slot starts after it.
    pub(super) last_process: u32,
    /// The slot of a thread that just exited, or `u32::MAX`. The next thread to get the turn waits until the real
    /// thread is gone, and then frees the slot.
    pub leaving_thread: u32,
    /// The PID of a process that just exited, or zero. The next thread to get the turn waits until the real process is
    /// gone, so that its locks and descriptors are released.
    pub leaving_process: u32,
    /// The most recently assigned thread or process ID.
    pub last_tid: u32,
    /// The number of system calls so far.
    pub calls: u64,
    /// Whether any program uses inotify. If so, every call wakes the threads that wait for a change.
    pub watches_files: bool,
    /// Whether the main thread of any process has read a clock, slept or set a timeout.
    pub has_timed_main_thread: bool,
    /// The number of anonymous shared mappings created so far. It gives each one a unique [`Key::memory`].
    pub shared_memories: u64,
    /// The number of context switches, that is, of times that the turn passed to another thread.
    pub switches: u64,
    /// The number of consecutive scheduling attempts in which only yielded threads were left, and none was chosen.
    idle_yields: u32,
    /// The stream for the scheduling decisions that none of `streams` makes.
    pub(super) random: Random,
    /// The random streams of the machines, processes and threads.
    pub(super) streams: Streams,
    /// On average, one in this many calls preempts the running thread. Zero turns this random preemption off.
    preempt_one_in: u64,
    /// Whether random threads are starved for a while, by running them only when no other thread can run.
    starves_threads: bool,
    /// The simulated time at which the scheduler next picks the threads to starve.
    next_starvation_ns: u64,
    /// A bit mask of the simulated machines that are paused, so that their threads never get the turn.
    paused_hosts: u64,
    /// The number of times that the clock jumped to the next timer since a thread was last chosen to run.
    idle_time_jumps: u32,
    /// The simulated time at which the next timer fires, or [`NEVER`]. It can be too early if a timer was cancelled.
    pub alarm_ns: u64,
    /// The number of timer slots that have ever been used. All slots from this one on are free.
    pub(super) alarms_used: u32,
    /// The timers of all processes.
    pub alarms: [Alarm; ALARMS],
    /// The signals that the model generated and has not yet handed to the real kernel. Free entries can be anywhere.
    pub notices: [Notice; NOTICES],
    /// The number of entries in use in `notices`.
    pub notified: u32,
    /// The threads, indexed by slot.
    pub threads: [Thread; THREADS],
    /// The processes, indexed by slot.
    pub processes: [Process; PROCESSES],
    /// For each process slot, the soft and hard limit on open files (`RLIMIT_NOFILE`) that the process sees.
    pub(crate) open_file_limits: [[u32; 2]; PROCESSES],
    /// The index of the threads by state and by timeout.
    pub(super) queues: Queues,
    /// Tracks which polling threads would find nothing ready, and need not run.
    pub(crate) pollers: Pollers,
    /// The simulated CPU time that the thread in each slot has used.
    pub(super) thread_cpu_ns: [u64; THREADS],
    /// The simulated CPU time that the process in each slot has used.
    pub(super) process_cpu_ns: [u64; PROCESSES],
    /// The settings and the shared state of the jump counter.
    pub counter: Counter,
    /// For each POSIX timer, the number of further expirations that its last delivered signal stood for.
    pub(crate) timer_overruns: [u32; ALARMS],
    pub refusals: super::refusals::Refusals,
}

impl Schedule {
    /// A scheduler without threads, live processes or seeds.
    pub(super) const EMPTY: Self = Self {
        now_ns: SECOND_NS,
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
        watches_files: false,
        has_timed_main_thread: false,
        shared_memories: 0,
        switches: 0,
        idle_yields: 0,
        random: Random::new(0),
        streams: Streams::UNUSED,
        preempt_one_in: 0,
        starves_threads: false,
        next_starvation_ns: 0,
        paused_hosts: 0,
        idle_time_jumps: 0,
        alarm_ns: NEVER,
        alarms_used: 0,
        alarms: [Alarm::NONE; ALARMS],
        notices: [Notice::NONE; NOTICES],
        notified: 0,
        threads: [Thread { state: State::Free, ..Thread::ready(0) }; THREADS],
        processes: [Process { is_alive: false, ..Process::new(0, NO_PARENT) }; PROCESSES],
        open_file_limits: [INITIAL_OPEN_FILE_LIMITS; PROCESSES],
        queues: Queues::EMPTY,
        pollers: Pollers::NONE,
        thread_cpu_ns: [0; THREADS],
        process_cpu_ns: [0; PROCESSES],
        counter: Counter::OFF,
        timer_overruns: [0; ALARMS],
        refusals: super::refusals::Refusals::NONE,
    };

    /// Sets the seeds of a scheduler that has not run yet. [`Settings`](super::Settings) describes the other arguments.
    pub(super) fn configure(&mut self, seeds: Seeds, preempt: u64, starve: bool) {
        self.random = Random::new(seeds.get(Source::ThreadOrder) ^ SCHEDULE_SEED_SALT);
        self.streams.seeds = seeds;
        self.preempt_one_in = preempt;
        self.starves_threads = starve;
    }

    /// Advances the simulated time by `ns`, and charges it as CPU time to the running thread and its process.
    pub fn work(&mut self, ns: u64) {
        self.now_ns += ns;
        self.charge_cpu(ns);
    }

    /// Adds `ns` to the CPU time of the running thread and its process.
    pub(crate) fn charge_cpu(&mut self, ns: u64) {
        self.thread_cpu_ns[self.holder as usize] += ns;
        self.process_cpu_ns[self.process() as usize] += ns;
    }

    /// Returns the simulated CPU time of the thread in `slot`, or of its process if `whole_process` is true.
    pub fn worked_ns(&self, slot: u32, whole_process: bool) -> u64 {
        let process = self.threads[slot as usize].process;
        if whole_process { self.process_cpu_ns[process as usize] } else { self.thread_cpu_ns[slot as usize] }
    }

    /// Returns the one thread that is currently allowed to run.
    pub fn running(&mut self) -> &mut Thread {
        &mut self.threads[self.holder as usize]
    }

    /// Returns the slot of the running thread's process.
    pub fn process(&self) -> u32 {
        self.threads[self.holder as usize].process
    }

    /// Returns the index of the simulated machine that the running thread is on.
    pub fn host(&self) -> u32 {
        self.processes[self.process() as usize].host
    }

    /// Returns whether another thread of the running process is runnable. A thread that yielded counts as runnable.
    pub(crate) fn has_ready_sibling(&self) -> bool {
        let mut runnable = self.queue(Queue::Ready).chain(self.queue(Queue::Yielded));
        runnable.any(|slot| slot != self.holder && self.threads[slot as usize].process == self.process())
    }

    /// Returns the slots of the other live threads of the running process.
    pub(crate) fn siblings(&self) -> impl Iterator<Item = u32> {
        (0..self.threads_used).filter(|slot| {
            let thread = &self.threads[*slot as usize];
            *slot != self.holder && thread.process == self.process() && thread.is_alive()
        })
    }

    /// Adds a runnable thread to the process in slot `process`. The thread gets the next thread ID, the lowest free
    /// slot and the lowest free one of the shim's stacks. Returns its slot, or `None` if the table is full.
    pub fn add_thread(&mut self, process: u32) -> Option<u32> {
        let slot = (0..HARNESS).find(|slot| self.threads[*slot as usize].state == State::Free)?;
        let stack = self.lowest_free_stack()?;
        self.last_tid += 1;
        let tid = self.last_tid;

        self.update_thread(slot, |thread| *thread = Thread { tid, stack, ..Thread::ready(process) });
        self.thread_cpu_ns[slot as usize] = 0;
        self.counter.reuse_slot(slot);
        self.threads_used = self.threads_used.max(slot + 1);
        Some(slot)
    }

    /// Returns the lowest index of one of the shim's signal stacks that no thread of any process is using.
    fn lowest_free_stack(&self) -> Option<u32> {
        let mut is_used = [false; THREADS];
        for thread in &self.threads[..self.threads_used as usize] {
            if thread.state != State::Free {
                is_used[thread.stack as usize] = true;
            }
        }
        is_used.iter().position(|is_used| !is_used).map(|stack| stack as u32)
    }

    /// Pauses or resumes the machine `host`. The threads of a paused machine do not run.
    pub fn pause(&mut self, host: u32, is_paused: bool) {
        if is_paused {
            self.paused_hosts |= 1 << host;
        } else {
            self.paused_hosts &= !(1 << host);
        }
    }

    /// Reports that a pipe, a lock or a similar object changed on the running thread's machine. The threads there that
    /// wait for a change retry their calls.
    ///
    /// Every call that can make another process's descriptor ready must call this; see the `pollers` module.
    pub fn changed(&mut self) {
        self.changed_on(self.host());
    }

    /// Reports that a pipe, a lock or a similar object changed on the machine `host`. The threads there that wait for a
    /// change retry their calls.
    pub fn changed_on(&mut self, host: u32) {
        self.pollers.note_change();
        self.wake_change_waiters_on(host);
    }

    /// A cheaper [`Schedule::changed`] for changes that cannot make another process's descriptor ready, such as
    /// releasing a lock. Blocked calls are still retried, but the scheduler may skip threads that only poll.
    pub(crate) fn changed_without_readiness(&mut self) {
        self.wake_change_waiters_on(self.host());
    }

    /// Wakes the threads on the machine `host` that wait for any change, so that they retry their calls.
    fn wake_change_waiters_on(&mut self, host: u32) {
        self.wake_in_queue(Queue::Change, |schedule, thread| schedule.processes[thread.process as usize].host == host);
    }

    /// Reports that network traffic arrived at the machines in the bit mask `hosts`. The threads there that wait for a
    /// change retry their calls, if their process uses the network.
    pub fn arrived(&mut self, hosts: u64) {
        self.wake_in_queue(Queue::Change, |schedule, thread| {
            let process = &schedule.processes[thread.process as usize];
            process.uses_network && hosts >> process.host & 1 != 0
        });
    }

    /// Reports that the network socket with this real inode changed. The threads that wait for that particular socket
    /// retry their calls.
    pub fn socket_changed(&mut self, inode: u64) {
        let key = Key::of_socket(inode);
        self.wake_in_queue(Queue::Key(key), |_, thread| thread.wait.key == key);
    }

    /// Blocks the running thread until the event `wait` or the simulated time `until_ns`. This only updates the model,
    /// so the thread must then let another one run.
    pub fn wait(&mut self, wait: Wait, until_ns: u64) {
        self.update_thread(self.holder, |thread| {
            thread.state = State::Waiting;
            thread.wait = wait;
            thread.until_ns = until_ns;
            thread.timed_out = false;
            thread.interrupted = false;
            thread.idle_calls = 0;
        });
    }

    /// Returns a random number below `count` for a choice about the order of threads that Linux leaves unspecified.
    pub fn below(&mut self, count: usize) -> usize {
        self.order_stream().below(count as u64) as usize
    }
}

#[cfg(test)]
mod tests;
