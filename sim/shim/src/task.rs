//! Defines [`Task`], the context of the running thread. It is the only way to reach the kernel model and the shim's
//! own state.
//!
//! Each entry into the shim creates one task and passes it down. Every reference to the model borrows from that task,
//! so the borrow checker rules out aliasing. Other code can run in the middle of a system call in four ways, and none
//! of them conflicts with such a reference:
//!
//! * **Other threads, other processes and the harness** run only after this thread passes on the turn (the right to
//!   run). The functions in `turn` that do so take `&mut Task`.
//! * **The program's signal handlers** make system calls, which create their own tasks. `frames::run_handler` also
//!   takes `&mut Task`.
//! * **A fault inside the shim** creates no task if it happened while copying the program's memory. Any other fault
//!   kills the process, so the interrupted call never resumes.
//! * **The harness's `INTERRUPT` signal and single-step traps** return without creating a task if they interrupted the
//!   shim.
//!
//! There is one exception to these rules. While a program runs, the harness reads a few counters in the schedule to see
//! whether it is making progress. The harness writes nothing then, and a stale value does no harm.

use core::{
    cell::UnsafeCell,
    marker::PhantomData,
    mem::{offset_of, replace},
    ops::{Deref, DerefMut},
};

use crate::{
    breakpoints::ProcessBreakpoints,
    busy::BusyState,
    calls::{aio::Contexts, lookups::StartupPaths, maps::Mappings, shared::Regions},
    counter::ProcessCounter,
    frames::ThreadState,
    kernel::{
        Files, Kernel, Layout, RECORD_BYTES,
        breakpoints::Breakpoints,
        clock::Clock,
        crash::Crash,
        delays::Delays,
        extents::Extents,
        lookups::Lookups,
        nameless::Nameless,
        net::Net,
        outside::Outside,
        pages::Pages,
        process::Process,
        processor::Processor,
        schedule::{Schedule, THREADS, Thread},
        sharing::Sharing,
        stall_points::StallPointTable,
        stalls::Stalls,
        streams::NameCounts,
        trace::{ENTRIES, Entry},
        transcript::Transcript,
        used::Used,
        user::{Identity, Users},
        written::{ExecutableName, Written},
    },
    patches::Patches,
    prelude::*,
    stall_points::ProcessStallPoints,
    start::{STACK_BYTES, STACKS},
    unlocks::UnlockCounter,
};

/// The context of the one running thread while it is inside the shim, for example to handle a system call.
///
/// It holds the call's number and arguments, and grants access to the kernel model. Each [`ModelField`] dereferences to
/// the field of the same name in [`Layout`], which all simulated processes share.
pub struct Task<'a> {
    /// The core of the model: the run's settings, the scheduler and the disk faults.
    pub kernel: ModelField<Kernel, { offset_of!(Layout, kernel) }>,
    /// The simulated sizes and timestamps of the files on the simulated disk.
    pub files: ModelField<Files, { offset_of!(Layout, files) }>,
    /// The network sockets, and each machine's clock.
    pub net: ModelField<Net, { offset_of!(Layout, net) }>,
    /// The credentials of processes, and the owners of files.
    pub users: ModelField<Users, { offset_of!(Layout, users) }>,
    /// The inode numbers and owners of pipes and sockets.
    pub nameless: ModelField<Nameless, { offset_of!(Layout, nameless) }>,
    /// The trace of system calls and their results, which is used to compare runs.
    pub calls: ModelField<[Entry; ENTRIES], { offset_of!(Layout, calls) }>,
    /// The buffer in which the shim records file operations and output for the harness.
    pub record: ModelField<[u8; RECORD_BYTES], { offset_of!(Layout, record) }>,
    /// The simulated CPU's features, and the code patches that the harness computed for each mapped file.
    pub processor: ModelField<Processor, { offset_of!(Layout, processor) }>,
    /// The synthetic inode numbers and resource limits that programs see instead of the host's.
    pub outside: ModelField<Outside, { offset_of!(Layout, outside) }>,
    /// The list of host files that programs opened or executed.
    pub used: ModelField<Used, { offset_of!(Layout, used) }>,
    /// The optional text log of every system call and its data.
    pub transcript: ModelField<Transcript, { offset_of!(Layout, transcript) }>,
    /// The functions that have breakpoints in this run, and the plan steps that wait for them.
    pub breakpoints: ModelField<Breakpoints, { offset_of!(Layout, breakpoints) }>,
    /// The host paths that programs looked up, on which a cached result depends.
    pub lookups: ModelField<Lookups, { offset_of!(Layout, lookups) }>,
    /// The shim's request to the harness about the changed pages of a mapped file, and the response.
    pub pages: ModelField<Pages, { offset_of!(Layout, pages) }>,
    /// The registers from which the harness unwinds a crashed or blocked thread, and the function name that it finds.
    pub crash: ModelField<Crash, { offset_of!(Layout, crash) }>,
    /// The settings and counters for delays after system calls.
    pub delays: ModelField<Delays, { offset_of!(Layout, delays) }>,
    /// The file ranges that are allocated but not written.
    pub extents: ModelField<Extents, { offset_of!(Layout, extents) }>,
    /// How often each stable name was given to a process.
    pub name_counts: ModelField<NameCounts, { offset_of!(Layout, name_counts) }>,
    /// The hashes of the bytes that programs wrote.
    pub written: ModelField<Written, { offset_of!(Layout, written) }>,
    /// The files whose modification times on the host a user's test has seen.
    pub timed_files: ModelField<Used, { offset_of!(Layout, timed_files) }>,
    /// The settings, current selection and journal of thread stalls.
    pub stalls: ModelField<Stalls, { offset_of!(Layout, stalls) }>,
    /// The table of all stall points, the instructions before which a thread can stall.
    pub stall_points: ModelField<StallPointTable, { offset_of!(Layout, stall_points) }>,
    /// The memory accesses that a recording run collects, to learn which stall points touch shared memory.
    pub sharing: ModelField<Sharing, { offset_of!(Layout, sharing) }>,
    /// The shim's private state for this process.
    pub local: ProcessStateRef,
    /// Whether the thread entered the shim at a stall point or at the end of a time slice. If so, `rax` holds a live
    /// value of the program's, and must not be overwritten with a system call result.
    pub is_between_instructions: bool,
    /// The number of the system call that is being handled.
    number: usize,
    /// The raw arguments of the system call that is being handled.
    arguments: [usize; 6],
    /// The program's saved registers, or `None` if the shim was entered by a plain function call, as in the vDSO.
    context: Option<&'a mut Context>,
}

/// The shim's private state for one process. `fork` copies it, and a `vfork` child shares its parent's.
pub struct ProcessState {
    /// The index in the model's process table of the process that this state describes. In a `vfork` child, this is
    /// still the parent.
    pub owner: u32,
    /// The signal actions that the program set, indexed by signal number.
    pub actions: [Sigaction; _NSIG as usize + 1],
    /// Caches which simulated network socket each descriptor refers to. An entry is 0 if it is not known yet, 1 if the
    /// descriptor is not a network socket, and otherwise the socket's index in the model plus 2.
    pub socket_slots: [u16; DESCRIPTORS],
    /// The low 32 bits of the inode number for each descriptor in `socket_slots`. A mismatch shows that the model has
    /// reused the cached slot for another socket.
    pub socket_inodes: [u32; DESCRIPTORS],
    /// For each descriptor that is a timerfd, the index of its timer in the model plus 1. Other entries are zero.
    pub timer_slots: [u16; DESCRIPTORS],
    /// Whether the process has ever had a timerfd. If not, the shim need not search `timer_slots`.
    pub has_timers: bool,
    /// A bitmap of the descriptors below 64 that are epoll instances which no other process shares.
    pub private_epolls: u64,
    /// The process's shared mappings of files on the simulated disk, which the shim checks for writes.
    pub mappings: Mappings,
    /// The process's shared memory ranges, which identify a futex across processes.
    pub regions: Regions,
    /// The Linux AIO contexts that the process created with `io_setup`.
    pub aio_contexts: Contexts,
    /// The stubs that patched instructions in the program's code jump to.
    pub patches: Patches,
    /// The jump counter's single steps and accounts.
    pub counter: ProcessCounter,
    /// Counts calls to `pthread_mutex_unlock`, to switch threads there.
    pub unlocks: UnlockCounter,
    /// The state of the function breakpoints in this process's code.
    pub breakpoints: ProcessBreakpoints,
    /// The state of the breakpoints at which this process's threads can stall.
    pub stall_points: ProcessStallPoints,
    /// The paths of the program and its dynamic loader, kept until the first system call records them as lookups.
    pub startup_paths: StartupPaths,
    /// The file name of the executable, as it was passed to `execve`.
    pub executable: ExecutableName,
    /// Tracks whether the process keeps running without blocking or making progress.
    pub busy: BusyState,
    /// Two counts with which long series of clock reads are made to take more simulated time. The first is the
    /// simulation's total of system calls at this process's last clock read. The second is the number of further reads
    /// since that total changed.
    pub clock_reads: (u64, u64),
}

impl<'a> Task<'a> {
    /// Creates the task for a thread that just entered the shim. `context` holds the program's saved registers, or is
    /// `None` if the shim was entered by a plain function call.
    ///
    /// # Safety
    ///
    /// The kernel model must be mapped, and this thread must hold the turn (the exclusive right to run). Any other task
    /// of this thread must be suspended in `frames::run_handler`, or never be used again.
    pub unsafe fn enter(context: Option<&'a mut Context>) -> Self {
        let (number, arguments) = context.as_ref().map_or((0, [0; 6]), |Context { registers, .. }| {
            (registers.rax, [registers.rdi, registers.rsi, registers.rdx, registers.r10, registers.r8, registers.r9])
        });
        Self {
            kernel: ModelField::NEW,
            files: ModelField::NEW,
            net: ModelField::NEW,
            users: ModelField::NEW,
            calls: ModelField::NEW,
            record: ModelField::NEW,
            processor: ModelField::NEW,
            outside: ModelField::NEW,
            nameless: ModelField::NEW,
            used: ModelField::NEW,
            transcript: ModelField::NEW,
            breakpoints: ModelField::NEW,
            lookups: ModelField::NEW,
            pages: ModelField::NEW,
            crash: ModelField::NEW,
            delays: ModelField::NEW,
            extents: ModelField::NEW,
            name_counts: ModelField::NEW,
            written: ModelField::NEW,
            timed_files: ModelField::NEW,
            stalls: ModelField::NEW,
            stall_points: ModelField::NEW,
            sharing: ModelField::NEW,
            local: ProcessStateRef(PhantomData),
            is_between_instructions: false,
            number,
            arguments,
            context,
        }
    }

    /// Returns the saved registers and signal state with which the program will resume.
    ///
    /// Panics if the shim was entered by a plain function call, as in the vDSO.
    pub fn context(&mut self) -> &mut Context {
        self.context.as_mut().expect("the program entered by a call or a signal")
    }

    /// Returns a copy of the program's saved registers, or `None` if the shim was entered by a plain function call.
    pub fn registers(&self) -> Option<Registers> {
        self.context.as_ref().map(|context| context.registers)
    }

    /// Returns the program's `rip`, `rsp` and `rbp`, from which the harness can unwind its stack. Returns `None` if the
    /// shim was entered by a plain function call.
    pub fn unwind_registers(&self) -> Option<[u64; 3]> {
        let registers = &self.context.as_ref()?.registers;
        Some([registers.rip as u64, registers.rsp as u64, registers.rbp as u64])
    }

    /// The number of the system call that is being handled.
    pub fn number(&self) -> usize {
        self.number
    }

    /// The six raw arguments of the system call that is being handled.
    pub fn arguments(&self) -> [usize; 6] {
        self.arguments
    }

    /// Replaces the number and arguments of the current system call, so that one handler can run another. Returns the
    /// previous ones, which the caller restores afterwards.
    ///
    /// # Safety
    ///
    /// Handlers trust their arguments, so every address among them must come from the program or from [`lend`].
    pub unsafe fn replace_call(&mut self, (number, arguments): (usize, [usize; 6])) -> (usize, [usize; 6]) {
        (replace(&mut self.number, number), replace(&mut self.arguments, arguments))
    }

    /// Passes the current system call to the real kernel with its arguments unchanged, and returns the result.
    pub fn forward(&mut self) -> Result {
        // SAFETY: the program chose the call and its addresses, and the shim does not defend itself against the
        // program. If the call was replaced, the caller of `replace_call` guarantees that its addresses are valid.
        unsafe { real::call(self.number, self.arguments) }
    }

    /// The model's scheduler, which holds all threads and processes and the simulated time.
    pub fn schedule(&mut self) -> &mut Schedule {
        &mut self.kernel.schedule
    }

    /// The global simulated time. Programs see their machine's [`Task::clock`] instead, which may differ.
    pub fn now_ns(&self) -> u64 {
        self.kernel.schedule.now_ns
    }

    /// The model's entry for the running thread.
    pub fn thread(&mut self) -> &mut Thread {
        self.schedule().running()
    }

    /// The model's entry for the running process.
    pub fn process(&mut self) -> &mut Process {
        let schedule = self.schedule();
        &mut schedule.processes[schedule.process() as usize]
    }

    /// The simulated user and group IDs of the running process.
    pub fn identity(&mut self) -> &mut Identity {
        &mut self.users.identities[self.kernel.schedule.process() as usize]
    }

    /// The clock of the simulated machine on which this thread runs.
    pub fn clock(&self) -> &Clock {
        &self.net.clocks[self.kernel.schedule.host() as usize]
    }

    /// Notes that the running thread reads a clock, sleeps or sets a timeout.
    pub fn note_use_of_time(&mut self) {
        if !self.schedule().has_timed_main_thread && self.thread().tid == self.process().pid {
            self.schedule().has_timed_main_thread = true;
        }
    }

    /// Whether `self.local` describes the running process. It does not in a `vfork` child, which runs in its parent's
    /// memory.
    pub fn owns_memory(&self) -> bool {
        self.local.owner == self.kernel.schedule.process()
    }

    /// Returns the shim's private state for the thread that uses shim stack number `stack`.
    pub fn thread_state(&mut self, stack: u32) -> &mut ThreadState {
        assert!((stack as usize) < THREADS, "each thread has one stack");
        // SAFETY: `start` mapped the stacks, and all zeroes are a valid `ThreadState`. The state is at the low end of
        // the stack, which is accessed only through a task.
        unsafe { &mut *((STACKS + stack as usize * STACK_BYTES) as *mut ThreadState) }
    }
}

/// A zero-sized handle that dereferences to the `T` at byte `OFFSET` of the shared kernel model ([`Layout`]).
///
/// Only a [`Task`] holds these handles, one per field, so the borrow checker sees every access to the model.
pub struct ModelField<T, const OFFSET: usize>(PhantomData<*mut T>);

impl<T, const OFFSET: usize> ModelField<T, OFFSET> {
    /// Creates the handle. This is private so that only [`Task::enter`] can grant access to the model.
    const NEW: Self = Self(PhantomData);
}

impl<T, const OFFSET: usize> Deref for ModelField<T, OFFSET> {
    type Target = T;

    fn deref(&self) -> &T {
        // SAFETY: `Task::enter` requires that the model is mapped, and that only this task uses it; see the module
        // comment.
        unsafe { &*((ADDRESS + OFFSET) as *const T) }
    }
}

impl<T, const OFFSET: usize> DerefMut for ModelField<T, OFFSET> {
    fn deref_mut(&mut self) -> &mut T {
        // SAFETY: `Task::enter` requires that the model is mapped, and that only this task uses it; see the module
        // comment.
        unsafe { &mut *((ADDRESS + OFFSET) as *mut T) }
    }
}

/// A zero-sized handle that dereferences to this process's [`ProcessState`]. Only a [`Task`] holds one, so the borrow
/// checker sees every access.
pub struct ProcessStateRef(PhantomData<*mut ProcessState>);

/// A wrapper that allows the mutable [`ProcessState`] to be stored in a `static` without a lock.
struct ProcessStateCell(UnsafeCell<ProcessState>);

// SAFETY: only the thread that holds the turn accesses the contents, through `ProcessStateRef` or
// `is_stepping`.
unsafe impl Sync for ProcessStateCell {}

/// The shim's private state for this process. Access it through [`Task::local`].
static PROCESS_STATE: ProcessStateCell = ProcessStateCell(UnsafeCell::new(ProcessState {
    owner: 0,
    actions: Plain::ZERO,
    socket_slots: Plain::ZERO,
    socket_inodes: Plain::ZERO,
    timer_slots: Plain::ZERO,
    has_timers: false,
    private_epolls: 0,
    mappings: Mappings::NONE,
    regions: Regions::NONE,
    aio_contexts: Contexts::NONE,
    patches: Patches::NONE,
    counter: ProcessCounter::NEW,
    unlocks: UnlockCounter::NONE,
    breakpoints: ProcessBreakpoints::NONE,
    stall_points: ProcessStallPoints::NONE,
    startup_paths: StartupPaths::NONE,
    executable: [0; _],
    busy: BusyState::NONE,
    clock_reads: (0, 0),
}));

/// Whether the running thread is single-stepping for the jump counter, or over a breakpoint.
///
/// The trap handler calls this to decide whether it may create a [`Task`], because the thread has no other task during
/// such a step.
pub fn is_stepping() -> bool {
    // SAFETY: only the thread that holds the turn uses the state, and the reference is dropped immediately.
    let state = unsafe { &*PROCESS_STATE.0.get() };
    state.breakpoints.is_stepping() || state.counter.is_stepping()
}

impl Deref for ProcessStateRef {
    type Target = ProcessState;

    fn deref(&self) -> &ProcessState {
        // SAFETY: `Task::enter` requires that only this task uses the state; see the module comment.
        unsafe { &*PROCESS_STATE.0.get() }
    }
}

impl DerefMut for ProcessStateRef {
    fn deref_mut(&mut self) -> &mut ProcessState {
        // SAFETY: `Task::enter` requires that only this task uses the state; see the module comment.
        unsafe { &mut *PROCESS_STATE.0.get() }
    }
}
