//! The context of the thread that has the turn: the only way to the model, and to the memory of the shim.
//!
//! Each entry into the shim makes one [`Task`], and passes it down. All references to the model borrow from it. Other
//! code can run in the middle of a call in four ways, and none of them meets such a reference:
//!
//! * **Other threads, processes and the harness** run after `turn` has passed the turn. That takes `&mut Task`.
//! * **A signal handler of the program** makes calls with tasks of their own. `frames::run` takes `&mut Task`, too.
//! * **A fault of the shim** makes no task if it was a copy. Otherwise the process ends, and the call never goes on.
//! * **The signal of the harness**, and the trap after a single step, return without a task if the shim was running.
//!
//! One access lies outside of these rules. While a program runs, the harness reads some numbers of the schedule to
//! see whether it makes progress. It writes nothing, and an old value does no harm.

use core::{
    cell::UnsafeCell,
    marker::PhantomData,
    mem::{offset_of, replace},
    ops::{Deref, DerefMut},
};

use crate::{
    breakpoints::Armed,
    busy::Busy,
    calls::{aio::Contexts, lookups::Started, maps::Mappings, shared::Regions},
    computing::Computing,
    frames::Own,
    kernel::{
        Files, Kernel, Layout, RECORD_BYTES, Shared,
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
        places::Places,
        process::Process,
        processor::Processor,
        schedule::{Schedule, THREADS, Thread},
        sharing::Sharing,
        stalls::Stalls,
        trace::{ENTRIES, Entry},
        transcript::Transcript,
        used::Used,
        user::{Identity, Users},
    },
    patches::Patches,
    places,
    prelude::*,
    spins::{STEPS_MAX, Stepping},
    start::{STACK_BYTES, STACKS},
    unlocks::Unlocks,
};

/// The thread that has the turn, inside of the shim.
pub struct Task<'a> {
    pub kernel: Part<Kernel, { offset_of!(Shared, kernel) }>,
    pub files: Part<Files, { offset_of!(Shared, files) }>,
    pub net: Part<Net, { offset_of!(Shared, net) }>,
    pub users: Part<Users, { offset_of!(Shared, users) }>,
    pub nameless: Part<Nameless, { offset_of!(Shared, nameless) }>,
    pub calls: Part<[Entry; ENTRIES], { offset_of!(Shared, calls) }>,
    pub record: Part<[u8; RECORD_BYTES], { offset_of!(Shared, record) }>,
    pub processor: Part<Processor, { offset_of!(Shared, processor) }>,
    pub outside: Part<Outside, { offset_of!(Shared, outside) }>,
    pub used: Part<Used, { offset_of!(Shared, used) }>,
    pub transcript: Part<Transcript, { offset_of!(Shared, transcript) }>,
    pub breakpoints: Part<Breakpoints, { offset_of!(Layout, breakpoints) }>,
    pub lookups: Part<Lookups, { offset_of!(Layout, lookups) }>,
    pub pages: Part<Pages, { offset_of!(Layout, pages) }>,
    pub crash: Part<Crash, { offset_of!(Layout, crash) }>,
    pub delays: Part<Delays, { offset_of!(Layout, delays) }>,
    pub extents: Part<Extents, { offset_of!(Layout, extents) }>,
    pub stalls: Part<Stalls, { offset_of!(Layout, stalls) }>,
    pub places: Part<Places, { offset_of!(Layout, places) }>,
    pub sharing: Part<Sharing, { offset_of!(Layout, sharing) }>,
    pub local: Private,
    /// Whether the program has entered at a place, where `rax` is no result of a call.
    pub is_at_place: bool,
    /// The call, as the program made it.
    number: usize,
    arguments: [usize; 6],
    program: Option<&'a mut Context>,
}

/// The memory of the shim in one process. `fork` copies it, and a child of `vfork` uses that of its parent.
pub struct Local {
    /// The process that it describes, as a position.
    pub owner: u32,
    /// The signal handlers as the program has set them.
    pub actions: [Sigaction; _NSIG as usize + 1],
    /// For each descriptor: zero if unknown, one if it has no socket with an address, or its slot and two.
    pub sockets: [u16; DESCRIPTORS],
    /// The lower half of the inode of each such socket.
    pub inodes: [u32; DESCRIPTORS],
    /// For each descriptor: zero, or its timer and one.
    pub timers: [u16; DESCRIPTORS],
    /// Whether the process has ever had a descriptor with a timer.
    pub has_timers: bool,
    /// The epoll instances that no other process has, as bits of the descriptors below 64.
    pub own_epolls: u64,
    pub mappings: Mappings,
    pub regions: Regions,
    pub contexts: Contexts,
    pub patches: Patches,
    pub stepping: Stepping,
    /// The sum of the hashes of the addresses in the last loop that has waited.
    pub waiting_loop: u64,
    pub unlocks: Unlocks,
    pub computing: Computing,
    pub armed: Armed,
    pub places: places::Own,
    pub started: Started,
    /// The addresses of the known instructions of a loop, from the repeated registers on.
    pub round: [usize; STEPS_MAX],
    pub busy: Busy,
    /// The number of calls at the last read of a clock, and the reads since then.
    pub clock_reads: (u64, u64),
}

impl<'a> Task<'a> {
    /// Enters the shim. `program` has the registers of the program, unless it called the shim as a function.
    ///
    /// # Safety
    ///
    /// The model is mapped, and this thread has the turn. Each other task of this thread is inside of `frames::run`, or
    /// never goes on.
    pub unsafe fn enter(program: Option<&'a mut Context>) -> Self {
        let (number, arguments) = program.as_ref().map_or((0, [0; 6]), |Context { registers, .. }| {
            (registers.rax, [registers.rdi, registers.rsi, registers.rdx, registers.r10, registers.r8, registers.r9])
        });
        let kernel = Part::NEW;
        let files = Part::NEW;
        let net = Part::NEW;
        let users = Part::NEW;
        let calls = Part::NEW;
        let record = Part::NEW;
        let processor = Part::NEW;
        let outside = Part::NEW;
        let nameless = Part::NEW;
        let local = Private(PhantomData);
        Self {
            kernel,
            files,
            net,
            users,
            calls,
            record,
            processor,
            outside,
            nameless,
            used: Part::NEW,
            transcript: Part::NEW,
            breakpoints: Part::NEW,
            lookups: Part::NEW,
            pages: Part::NEW,
            crash: Part::NEW,
            delays: Part::NEW,
            extents: Part::NEW,
            stalls: Part::NEW,
            places: Part::NEW,
            sharing: Part::NEW,
            local,
            is_at_place: false,
            number,
            arguments,
            program,
        }
    }

    /// The registers with which the program goes on.
    pub fn program(&mut self) -> &mut Context {
        self.program.as_mut().expect("the program entered by a call or a signal")
    }

    /// The registers of the program, unless it called the shim as a function.
    pub fn registers(&self) -> Option<Registers> {
        self.program.as_ref().map(|context| context.registers)
    }

    /// Its `rip`, `rsp` and `rbp`, from which its stack can be read.
    pub fn place(&self) -> Option<[u64; 3]> {
        let registers = &self.program.as_ref()?.registers;
        Some([registers.rip as u64, registers.rsp as u64, registers.rbp as u64])
    }

    /// The number of the call.
    pub fn number(&self) -> usize {
        self.number
    }

    /// The registers with its arguments.
    pub fn arguments(&self) -> [usize; 6] {
        self.arguments
    }

    /// Takes another call for that of the program. Returns the one before.
    ///
    /// # Safety
    ///
    /// Handlers trust the arguments. So each address among them comes from the program, or from [`lend`].
    pub unsafe fn replace_call(&mut self, (number, arguments): (usize, [usize; 6])) -> (usize, [usize; 6]) {
        (replace(&mut self.number, number), replace(&mut self.arguments, arguments))
    }

    /// Lets the real kernel do the call as the program made it.
    pub fn forward(&mut self) -> Result {
        // SAFETY: the program chose the call and its addresses, and the shim does not defend itself against the
        // program. For another call, the caller of `replace_call` vouches.
        unsafe { real::call(self.number, self.arguments) }
    }

    pub fn schedule(&mut self) -> &mut Schedule {
        &mut self.kernel.schedule
    }

    /// Whether the version of the kernel has a fix.
    pub fn has(&self, fix: Fix) -> bool {
        self.kernel.schedule.has(fix)
    }

    pub fn now_ns(&self) -> u64 {
        self.kernel.schedule.now_ns
    }

    pub fn thread(&mut self) -> &mut Thread {
        self.schedule().running()
    }

    pub fn process(&mut self) -> &mut Process {
        let schedule = self.schedule();
        &mut schedule.processes[schedule.process() as usize]
    }

    pub fn identity(&mut self) -> &mut Identity {
        &mut self.users.identities[self.kernel.schedule.process() as usize]
    }

    /// The clock of the host.
    pub fn clock(&self) -> &Clock {
        &self.net.clocks[self.kernel.schedule.host() as usize]
    }

    /// Whether [`Local`] describes this process.
    pub fn owns_memory(&self) -> bool {
        self.local.owner == self.kernel.schedule.process()
    }

    /// The memory of the thread that uses a stack of the shim.
    pub fn own(&mut self, stack: u32) -> &mut Own {
        assert!((stack as usize) < THREADS, "each thread has one stack");
        // SAFETY: `start` mapped the stacks, zeroes are valid, and only a task reaches their low ends.
        unsafe { &mut *((STACKS + stack as usize * STACK_BYTES) as *mut Own) }
    }
}

/// The right to the field of the [`Layout`] at an offset. Only a task has one, so the borrow checker sees each use.
pub struct Part<T, const OFFSET: usize>(PhantomData<*mut T>);

impl<T, const OFFSET: usize> Part<T, OFFSET> {
    const NEW: Self = Self(PhantomData);
}

impl<T, const OFFSET: usize> Deref for Part<T, OFFSET> {
    type Target = T;

    fn deref(&self) -> &T {
        // SAFETY: see `Task::enter`, and the head of this file.
        unsafe { &*((ADDRESS + OFFSET) as *const T) }
    }
}

impl<T, const OFFSET: usize> DerefMut for Part<T, OFFSET> {
    fn deref_mut(&mut self) -> &mut T {
        // SAFETY: see `Task::enter`, and the head of this file.
        unsafe { &mut *((ADDRESS + OFFSET) as *mut T) }
    }
}

/// The same for [`Local`].
pub struct Private(PhantomData<*mut Local>);

struct Guarded(UnsafeCell<Local>);

// SAFETY: only `Private` reaches the contents, and only the thread that has the turn uses one.
unsafe impl Sync for Guarded {}

static LOCAL: Guarded = Guarded(UnsafeCell::new(Local {
    owner: 0,
    actions: Plain::ZERO,
    sockets: Plain::ZERO,
    inodes: Plain::ZERO,
    timers: Plain::ZERO,
    has_timers: false,
    own_epolls: 0,
    mappings: Mappings::NONE,
    regions: Regions::NONE,
    contexts: Contexts::NONE,
    patches: Patches::NONE,
    stepping: Stepping::IDLE,
    waiting_loop: 0,
    unlocks: Unlocks::NONE,
    computing: Computing::NONE,
    armed: Armed::NONE,
    places: places::Own::NONE,
    started: Started::NONE,
    round: Plain::ZERO,
    busy: Busy::NONE,
    clock_reads: (0, 0),
}));

/// Whether the thread that has the turn is doing the single step behind a breakpoint. It then has no task.
pub fn is_stepping() -> bool {
    // SAFETY: only the thread that has the turn uses the memory, and the reference ends at once.
    unsafe { (*LOCAL.0.get()).armed.is_stepping() }
}

impl Deref for Private {
    type Target = Local;

    fn deref(&self) -> &Local {
        // SAFETY: see `Task::enter`, and the head of this file.
        unsafe { &*LOCAL.0.get() }
    }
}

impl DerefMut for Private {
    fn deref_mut(&mut self) -> &mut Local {
        // SAFETY: see `Task::enter`, and the head of this file.
        unsafe { &mut *LOCAL.0.get() }
    }
}
