//! The kernel model, from the side of the harness, and the turn between the harness and the programs.

#![allow(unsafe_code, reason = "other processes use the same memory")]

use std::{
    fs::File,
    io::{self, Write as _},
    path::PathBuf,
    ptr::null_mut,
    sync::atomic::Ordering,
    time::Duration,
};

use rustix::{
    mm::{Advice, MapFlags, ProtFlags, madvise, mmap},
    thread::futex,
};

use crate::{
    breakpoints::Lister,
    crash, inject,
    isolate::{self, Watched},
    kernel::{
        End, Files, Kernel, Layout, Settings, Shared,
        breakpoints::Breakpoints,
        call,
        delays::Delays,
        lookups::Lookups,
        net::Net,
        outside::Outside,
        places::Places,
        process::PROCESSES,
        processor::Processor,
        schedule::{
            EXECUTES, HARNESS, LISTS_FUNCTIONS, LISTS_PAGES, LISTS_PLACES, NAMES_CRASH, SCANS, SharedThread, State,
            THREADS, TRANSCRIBES, TURN,
        },
        sharing::Sharing,
        stalls::Stalls,
        trace::{ENTRIES, Entry},
        transcript::Transcript,
        used::Used,
        user::Users,
    },
    mapped::MappedFiles,
    places::Finder,
    root, scan,
    silence::{Action, Silence},
};

/// Memory that this process shares with the programs of the machine, the file for their transcript, the
/// functions of their files, the files that they have mapped, the stacks of crashed processes, and the places.
pub struct Memory(*mut Shared, Option<io::Result<File>>, Lister, MappedFiles, crash::Stacks, Finder);

// SAFETY: the pointer stays valid, and `&mut self` guards every access.
unsafe impl Send for Memory {}

impl Memory {
    /// Maps a file, which must have the size of [`Layout`].
    pub fn map(file: &File) -> io::Result<Self> {
        let protection = ProtFlags::READ | ProtFlags::WRITE;
        let flags = MapFlags::SHARED | MapFlags::NORESERVE;
        // SAFETY: the kernel chooses the place, so the mapping replaces nothing.
        Ok(Self(
            unsafe { mmap(null_mut(), size_of::<Layout>(), protection, flags, file, 0) }?.cast(),
            None,
            Lister::default(),
            MappedFiles::default(),
            crash::Stacks::new(),
            Finder::default(),
        ))
    }

    /// The kernel model. No program of the machine may run.
    pub fn kernel(&mut self) -> &mut Kernel {
        // SAFETY: the mapping lives as long as the process, and no program runs.
        unsafe { &mut (*self.0).kernel }
    }

    /// The used part of the record. No program of the machine may run.
    pub fn record(&mut self) -> &[u8] {
        let length = self.kernel().recorded as usize;
        // SAFETY: as for `kernel`.
        unsafe { &(&(*self.0).record)[..length] }
    }

    /// The calls that the machine has kept. No program of the machine may run.
    pub fn calls(&mut self) -> &[Entry] {
        let count = self.kernel().trace.count as usize;
        // SAFETY: as for `kernel`.
        unsafe { &(&(*self.0).calls)[..count.min(ENTRIES)] }
    }

    /// The files of the simulated disk. No program of the machine may run.
    pub fn files(&mut self) -> &mut Files {
        // SAFETY: as for `kernel`.
        unsafe { &mut (*self.0).files }
    }

    /// The network. The harness must have the turn.
    pub fn net(&mut self) -> &mut Net {
        // SAFETY: as for `kernel`.
        unsafe { &mut (*self.0).net }
    }

    /// The kernel model and the network at once.
    pub fn both(&mut self) -> (&mut Kernel, &mut Net) {
        // SAFETY: as for `kernel`, and these are two fields.
        unsafe { (&mut (*self.0).kernel, &mut (*self.0).net) }
    }

    /// The part of a thread that others may read.
    pub fn turn(&self, slot: u32) -> &SharedThread {
        // SAFETY: the fields are atomic.
        unsafe { &(*self.0).turns[slot as usize] }
    }

    /// Gives the turn to a thread.
    pub fn hand_to(&mut self, next: u32) {
        let schedule = &mut self.kernel().schedule;
        schedule.switches += 1;
        schedule.holder = next;
        self.wake(next);
    }

    fn wake(&self, slot: u32) {
        let word = &self.turn(slot).go;
        word.store(TURN, Ordering::Release);
        let _ = futex::wake(word, futex::Flags::empty(), 1);
    }

    /// Waits until the harness has the turn, or `is_over`. A thread that works for the time `quiet` without a call, and
    /// for `grace` before that, is asked whether it waits in a loop. The error is the thread that makes no call for too
    /// long. `is_over` gets the simulated time.
    pub fn wait(&mut self, [grace, quiet]: [Duration; 2], is_over: impl Fn(u64) -> bool) -> Result<(), Option<u32>> {
        /// The work until the first question, if a thread has just waited in a loop. The next one is then likely to.
        const EAGER: Duration = Duration::from_micros(250);
        let begin = |memory: &Self, used, grace| match memory.has_just_spun() {
            true => Silence::new(used, EAGER),
            false => Silence::new(used, quiet).after(grace),
        };
        let mut last = None;
        let mut silence = begin(self, Duration::ZERO, Duration::ZERO);
        while !self.wait_for_turn(silence.pause()) && !is_over(self.now_ns_so_far()) {
            let progress @ (_, pid, thread) = self.progress();
            let used = processor_time(pid);
            if last.replace(progress) != Some(progress) {
                silence = begin(self, used, grace);
                continue;
            }
            match silence.look(used) {
                Action::Wait => {}
                Action::Ask => thread.into_iter().for_each(isolate::interrupt),
                Action::GiveUp => return Err(thread),
            }
        }
        Ok(())
    }

    /// Whether a thread has waited in a loop within the last calls. A running program changes the answer.
    fn has_just_spun(&self) -> bool {
        const CALLS: u64 = 2_000;
        // SAFETY: the places are valid and aligned, and any bits are valid numbers.
        let [last_spin, calls] = unsafe {
            let schedule = &raw const (*self.0).kernel.schedule;
            [(&raw const (*schedule).last_spin).read_volatile(), (&raw const (*schedule).calls).read_volatile()]
        };
        last_spin != 0 && calls < last_spin + CALLS
    }

    /// The simulated time while a program runs.
    fn now_ns_so_far(&self) -> u64 {
        // SAFETY: the place is valid and aligned, and any bits are a valid number.
        unsafe { (&raw const (*self.0).kernel.schedule.now_ns).read_volatile() }
    }

    /// Lets the shim write the transcript, which goes to a file.
    pub fn transcribe(&mut self, file: File) -> &mut Transcript {
        self.1 = Some(Ok(file));
        // SAFETY: as for `kernel`.
        let transcript = unsafe { &mut (*self.0).transcript };
        transcript.is_wanted = true;
        transcript
    }

    fn write_transcript(&mut self) {
        // SAFETY: as for `kernel`.
        let text = unsafe { &mut (*self.0).transcript }.take();
        self.1 = self.1.take().map(|file| file.and_then(|mut file| file.write_all(text).map(|()| file)));
    }

    /// Writes the rest of the transcript. Returns the first error of its file.
    pub fn end_transcript(&mut self) -> io::Result<()> {
        self.write_transcript();
        self.1.take().transpose().map(drop)
    }

    /// The files that programs have used. No program of the machine may run.
    pub fn used(&mut self) -> &mut Used {
        // SAFETY: as for `kernel`.
        unsafe { &mut (*self.0).used }
    }

    /// Waits until the harness has the turn. Returns false if the time is over first, or a thread had a
    /// request.
    fn wait_for_turn(&mut self, time: Duration) -> bool {
        let word = &self.turn(HARNESS).go;
        let mut value = word.swap(0, Ordering::Acquire);
        if value == 0 {
            let _ = futex::wait(word, futex::Flags::empty(), 0, time.try_into().ok().as_ref());
            value = word.swap(0, Ordering::Acquire);
        }
        match value {
            0 => false,
            EXECUTES => self.follow_program(),
            TRANSCRIBES => {
                self.write_transcript();
                let slot = self.kernel().schedule.holder;
                self.wake(slot);
                false
            }
            SCANS => {
                self.scan_file();
                false
            }
            LISTS_FUNCTIONS => {
                self.list_functions();
                false
            }
            LISTS_PAGES => {
                self.list_pages();
                false
            }
            LISTS_PLACES => {
                self.list_places();
                false
            }
            NAMES_CRASH => {
                self.name_crash();
                false
            }
            _ => {
                self.wait_for_leaving();
                true
            }
        }
    }

    /// The running thread maps a file with code for the first time.
    fn scan_file(&mut self) {
        let (slot, _, path) = self.question();
        // The file may be empty, or the process may have lost its first thread. Its code then stays as it is.
        // A breakpoint needs the same bytes as a mark.
        let marks_go = self.processor().marks_go && self.breakpoints().0.hosts == 0;
        let marks = |file: &[u8]| if marks_go { scan::marks_of_go(file) } else { Vec::new() };
        let changes = isolate::with_contents(&path, |file| [scan::changes(file), marks(file)].concat());
        self.processor().answer(&changes.unwrap_or_default());
        self.wake(slot);
    }

    /// The same on a host whose programs get breakpoints.
    fn list_functions(&mut self) {
        let ((slot, process, path), (key, _)) = (self.question(), self.processor().question);
        let (table, lister) = self.breakpoints();
        table.add_file(key, &lister.add(&process.join("exe"), &path));
        self.wake(slot);
    }

    /// The threads of the running process can stall from now on, or it has mapped further code.
    fn list_places(&mut self) {
        let ((slot, pid), seed) = (self.asker(), self.kernel().settings.seed);
        let (table, finder) = self.places();
        finder.answer(table, pid, seed);
        self.wake(slot);
    }

    /// The running thread has a request about a mapped file.
    fn list_pages(&mut self) {
        let (slot, pid) = self.asker();
        // SAFETY: as for `kernel`.
        let question = unsafe { &mut (*self.0.cast::<Layout>()).pages };
        self.3.answer(question, pid);
        self.wake(slot);
    }

    /// A signal ends the running thread.
    fn name_crash(&mut self) {
        let (slot, pid) = self.asker();
        // SAFETY: as for `kernel`.
        let question = unsafe { &mut (*self.0.cast::<Layout>()).crash };
        question.answer(&crash::function(pid, question.registers).unwrap_or_default());
        let stack = crash::frame_names(pid, question.registers);
        let process = self.kernel().schedule.process();
        self.4.insert(process, stack.unwrap_or_default());
        self.wake(slot);
    }

    /// The registers and the call with which a thread waits.
    pub fn wait_of(&mut self, slot: usize) -> ([u64; 3], usize) {
        // SAFETY: as for `kernel`.
        unsafe { &(*self.0.cast::<Layout>()).crash }.waits[slot]
    }

    /// The stack with which a process has crashed.
    pub(crate) fn take_stack(&mut self, process: u32) -> Vec<String> {
        self.4.remove(&process).unwrap_or_default()
    }

    /// The thread that has a request, and the number of its process.
    fn asker(&mut self) -> (u32, u32) {
        let schedule = &self.kernel().schedule;
        (schedule.holder, schedule.processes[schedule.process() as usize].pid)
    }

    /// The files of which programs have made large mappings.
    pub fn mapped_files(&mut self) -> &mut MappedFiles {
        &mut self.3
    }

    /// The thread that asks about a file, the directory of its process in `/proc`, and the file in there.
    fn question(&mut self) -> (u32, PathBuf, PathBuf) {
        let (slot, pid) = self.asker();
        let process = root::real_folder(pid).unwrap_or_default();
        let file = process.join(format!("fd/{}", self.processor().question.1));
        (slot, process, file)
    }

    /// The breakpoints and their functions. No program of the machine may run.
    pub fn breakpoints(&mut self) -> (&mut Breakpoints, &mut Lister) {
        // SAFETY: as for `kernel`.
        (unsafe { &mut (*self.0.cast::<Layout>()).breakpoints }, &mut self.2)
    }

    /// The delays of a busy host. No program of the machine may run.
    pub fn delays(&mut self) -> &mut Delays {
        // SAFETY: as for `kernel`.
        unsafe { &mut (*self.0.cast::<Layout>()).delays }
    }

    /// The stalls of threads. No program of the machine may run.
    pub fn stalls(&mut self) -> &mut Stalls {
        // SAFETY: as for `kernel`.
        unsafe { &mut (*self.0.cast::<Layout>()).stalls }
    }

    /// The memory that their places use. No program of the machine may run.
    pub fn sharing(&mut self) -> &mut Sharing {
        // SAFETY: as for `kernel`.
        unsafe { &mut (*self.0.cast::<Layout>()).sharing }
    }

    /// The places of stalls, and their files. No program of the machine may run.
    pub fn places(&mut self) -> (&mut Places, &mut Finder) {
        // SAFETY: as for `kernel`.
        (unsafe { &mut (*self.0.cast::<Layout>()).places }, &mut self.5)
    }

    /// Gives the files of a disk that was just laid out all blocks up to their lengths. A log that a program has filled
    /// with zeros must not lose them.
    pub(crate) fn allocate(&mut self, disk: &crate::disk::Disk) -> std::io::Result<()> {
        if !self.kernel().schedule.has(crate::kernel::version::Fix::AllocatedBlocks) {
            return Ok(());
        }
        // SAFETY: as for `kernel`.
        let extents = unsafe { &mut (*self.0.cast::<Layout>()).extents };
        match disk.ending_in_zeros().all(|(inode, length)| extents.set(inode, 0..length, true)) {
            true => Ok(()),
            false => Err(crate::cluster::reached(crate::kernel::full::Table::Extents as u64)),
        }
    }

    /// The lookups of programs. No program of the machine may run.
    pub fn lookups(&mut self) -> &mut Lookups {
        // SAFETY: as for `kernel`.
        unsafe { &mut (*self.0.cast::<Layout>()).lookups }
    }

    /// The simulated processor. No program of the machine may run.
    pub fn processor(&mut self) -> &mut Processor {
        // SAFETY: as for `kernel`.
        unsafe { &mut (*self.0).processor }
    }

    /// The files that are not on the simulated disk. No program of the machine may run.
    pub fn outside(&mut self) -> &mut Outside {
        // SAFETY: as for `kernel`.
        unsafe { &mut (*self.0).outside }
    }

    /// The running thread calls `execve`. Returns true if the run cannot go on.
    fn follow_program(&mut self) -> bool {
        let schedule = &mut self.kernel().schedule;
        let slot = schedule.holder;
        let tid = schedule.running().tid;
        let process = schedule.process();
        let pid = schedule.processes[process as usize].pid;
        self.3.note_exec(pid);
        let followed = inject::attach(tid).and_then(|()| {
            self.wake(slot);
            inject::follow(tid, pid)
        });
        if let Err(error) = &followed {
            isolate::kill(pid, libc::SIGKILL);
            let error = error.raw_os_error().unwrap_or_default();
            self.kernel().end(End::Unsupported, [call::EXECVE as u64, error as u64, 0]);
        }
        followed.is_err()
    }

    /// The thread or process that gave away the turn by ending must be gone.
    pub fn wait_for_leaving(&mut self) {
        let slot = self.kernel().schedule.leaving_thread;
        if slot != u32::MAX {
            let alive = &self.turn(slot).alive;
            while let value @ 1.. = alive.load(Ordering::Acquire) {
                let _ = futex::wait(alive, futex::Flags::empty(), value, None);
            }
            self.kernel().schedule.set_state(slot, State::Free);
            self.kernel().schedule.leaving_thread = u32::MAX;
        }
        let pid = std::mem::take(&mut self.kernel().schedule.leaving_process);
        if pid != 0 {
            self.net().has_closed = true;
            if let Ok(process) = Watched::new(pid) {
                while !process.ends_within(Duration::from_secs(1)) {}
            }
        }
    }

    /// Clears the words on which threads sleep, and gives everything to root.
    pub fn clear_turns(&mut self) {
        // SAFETY: as for `kernel`. Zero is a valid value of the atomic fields.
        unsafe { (&raw mut (*self.0).turns).write_bytes(0, 1) }
        self.users().clear();
    }

    /// Starts the model anew, as [`Kernel::new`] does, which is too large for the stack of a test.
    pub fn restart(&mut self, settings: Settings, pid: u32) {
        // SAFETY: all zeroes are valid settings, which `configure` replaces.
        static NEW: Kernel = Kernel::new(unsafe { std::mem::zeroed() }, 0);
        // One call costs less than a fault for each page. Linux before 5.14 refuses it, which does no harm.
        // SAFETY: the mapping begins at a page, and this advice changes no contents.
        let _ = unsafe {
            let end = std::mem::offset_of!(Shared, kernel) + size_of::<Kernel>();
            madvise(self.0.cast(), end, Advice::LinuxPopulateWrite)
        };
        // SAFETY: the model is plain data.
        unsafe { std::ptr::copy_nonoverlapping(&NEW, self.kernel(), 1) };
        self.kernel().configure(settings, pid);
        // SAFETY: as for `kernel`.
        unsafe { &mut (*self.0).nameless }.clear();
    }

    /// Users and owners. The harness must have the turn.
    pub fn users(&mut self) -> &mut Users {
        // SAFETY: as for `kernel`.
        unsafe { &mut (*self.0).users }
    }

    /// The number of calls and awaited entries so far, the process that has the turn, and its thread if the shim has
    /// begun in it. A running program changes them.
    fn progress(&self) -> (u64, u32, Option<u32>) {
        // SAFETY: the places are valid and aligned, and any bits are valid numbers.
        unsafe {
            let schedule = &raw const (*self.0).kernel.schedule;
            let holder = (&raw const (*schedule).holder).read_volatile() as usize % THREADS;
            let tid = (&raw const (*schedule).threads[holder].tid).read_volatile();
            let has_begun = (*self.0).turns[holder].selector.load(Ordering::Relaxed) == 1;
            let process = (&raw const (*schedule).threads[holder].process).read_volatile() as usize % PROCESSES;
            let pid = (&raw const (*schedule).processes[process].pid).read_volatile();
            let entries = (&raw const (*self.0.cast::<Layout>()).breakpoints.progress).read_volatile();
            ((&raw const (*schedule).calls).read_volatile() + entries, pid, has_begun.then_some(tid))
        }
    }
}

/// The processor time of a process, or zero if it has ended. Only one of its threads runs at a time.
fn processor_time(pid: u32) -> Duration {
    let mut clock = 0;
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: both values outlive the calls.
    unsafe {
        if libc::clock_getcpuclockid(pid as i32, &mut clock) == 0 {
            libc::clock_gettime(clock, &mut time);
        }
    }
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
