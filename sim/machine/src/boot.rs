//! A single simulated machine, which runs one program per boot.
//!
//! Tests of storage libraries use it directly: they install a disk, boot the machine, and pass the recorded file
//! operations to the disk model to find out what a power loss leaves. A [`Cluster`](crate::cluster::Cluster) uses it
//! only for setup.

use std::{
    fs::{self, File, OpenOptions, Permissions},
    os::unix::{
        fs::{MetadataExt as _, PermissionsExt as _},
        process::ExitStatusExt as _,
    },
    path::{Path, PathBuf},
    process::ExitStatus,
    time::Duration,
};

use crate::{
    DISK, ErrorContext, MACHINE_DIR, MachineError, Program,
    disk::Disk,
    isolate::{self, PidFd},
    kernel::{
        EPOCH_NS, End, Layout, Settings, call,
        fault::{FAULTS, Fault},
        outside::REAL_PROC,
        trace,
        user::{self, Identity},
    },
    memory::Memory,
    processor,
    program::Input,
    record::{self, Entry, Inode, Operation},
    root::{self, etc::RealEtc},
};

/// The most system calls in one boot. A program that makes more ends with [`Ended::TooLong`].
const CALLS_MAX: u64 = 3_000_000;

/// The most simulated time that one boot may take. It stops programs that poll forever.
const BOOT_NS_MAX: u64 = 600_000_000_000;

/// The CPU time that a thread may use without a system call before it is interrupted to check whether it is spinning.
const SPIN_CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// The PID of the program that a boot starts.
const PROGRAM_PID: u32 = 10;

/// The reason why a boot ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The program exited with this status.
    Exited(i32),
    /// This signal killed the program.
    Killed(i32),
    /// The program made a system call that the machine does not support. The text describes the call.
    Unsupported(String),
    /// All threads were waiting, and nothing could wake them.
    Deadlock,
    /// The program exceeded the limit on system calls or on simulated time.
    TooLong,
    /// The program ran for too long without making a system call.
    Stuck,
    /// The log of file operations and output, or one of the kernel model's fixed-size tables, filled up.
    Full,
}

/// Everything that happened during one boot of a [`Machine`].
#[derive(Clone, Debug)]
pub struct Boot {
    /// The reason why the boot ended.
    pub ended: Ended,
    /// The program's file operations, its output, and the notes that it wrote for the harness, in order.
    pub record: Vec<Entry>,
    /// The program's standard output and standard error, preceded by the shim's error message if it failed.
    pub output: String,
    /// The hash of all system calls.
    pub trace_hash: u64,
    /// The number of system calls.
    pub calls: u64,
    /// The first system calls, for finding the point where two runs diverge.
    pub trace: Vec<trace::Entry>,
    /// The simulated time when the boot ended.
    pub now_ns: u64,
}

/// The settings for one boot of a [`Machine`].
#[derive(Clone, Copy, Debug, Default)]
pub struct BootOptions {
    /// The seed for every random choice.
    pub seed: u64,
    /// One in this many system calls switches to another thread. With 0, only blocking calls do.
    pub preempt: u64,
    /// Whether the scheduler starves some threads for a while.
    pub starve: bool,
    /// The simulated time at the start.
    pub now_ns: u64,
    /// The disk faults to inject.
    pub faults: [Option<Fault>; FAULTS],
    /// The ID of the user who runs the program and owns the disk's top directory. 0 is root.
    pub user: u32,
}

/// A simulated machine that runs one program at a time. An isolated process can create only one.
pub struct Machine {
    /// The kernel model, in the memory that the harness shares with the programs.
    pub(crate) memory: Memory,
    /// The host's `/etc`, which the machine's root directory hides.
    pub(crate) real_etc: RealEtc,
    /// The files on the installed disk that do not belong to root, each with its owner's user ID.
    owners: Vec<(Inode, u32)>,
}

impl Machine {
    /// Creates the machine. The caller must be the isolated process that [`run_isolated`](crate::run_isolated) starts.
    pub fn new() -> Result<Self, MachineError> {
        Self::with_files(&[])
    }

    /// Creates a machine whose programs see the given files and directories in `/here`, read-only. The caller must be
    /// the isolated process that [`run_isolated`](crate::run_isolated) starts.
    pub fn with_files(here: &[PathBuf]) -> Result<Self, MachineError> {
        isolate::probe_syscall_user_dispatch().context("intercept system calls, which needs Linux 5.12 or newer")?;
        crate::needs::probe_seccomp().context("filter system calls")?;

        let is_simulated = true;
        let real_etc = root::build(here, is_simulated).context("make the file system of the machine")?;
        let machine_dir = Path::new(MACHINE_DIR);
        fs::write(machine_dir.join("shim"), shim::IMAGE).context("write the shim")?;
        for name in ["notes", "output", "errors"] {
            // Programs write to these files, whichever user they run as.
            let file = File::create(machine_dir.join(name)).context("make the files of the machine")?;
            file.set_permissions(Permissions::from_mode(0o666)).context("make the files of the machine")?;
        }

        let shared = OpenOptions::new()
            .create(true)
            .truncate(true)
            .read(true)
            .write(true)
            .open(machine_dir.join("shared"))
            .context("make the shared memory")?;
        shared.set_len(size_of::<Layout>() as u64).context("make the shared memory")?;
        let mut memory = Memory::map(&shared).context("map the shared memory")?;
        memory.processor().features = processor::feature_words();
        memory.outside().proc = stat(REAL_PROC)?.dev();
        memory.outside().made = stat(root::SYNTHETIC_DIR)?.dev();
        memory.outside().errors = stat(machine_dir.join("errors"))?.ino();

        isolate::set_open_file_limit().context("raise the limit of open files")?;
        isolate::pin_cpu_and_disable_aslr().context("choose a processor")?;
        Ok(Self { memory, real_etc, owners: Vec::new() })
    }

    /// Replaces the machine's files with those of `disk`. Returns `disk` with the real inodes that its files now have,
    /// so that it matches the file operations of the next boot.
    pub fn install(&mut self, disk: Disk) -> Result<Disk, MachineError> {
        let mount_point = root::mount_empty_disk().context("mount the disk")?;
        let disk = disk.lay_out(mount_point).context("lay out the disk")?;
        self.memory.extents().clear();
        self.memory.mark_blocks_allocated(&disk).context("lay out the disk")?;
        self.owners = disk.owners().collect();
        Ok(disk)
    }

    /// Boots the machine, runs `program` until it exits or hits a limit, and then kills all remaining processes.
    pub fn boot(&mut self, program: &Program, options: BootOptions) -> Result<Boot, MachineError> {
        let settings = kernel_settings(&options)?;
        File::create(Path::new(MACHINE_DIR).join("errors")).context("empty the output")?;
        root::clear_volatile_directories().context("empty the folders that lose their files")?;
        self.memory.reset_threads_and_users();
        self.memory.net().used = 0;
        self.memory.reset_kernel(settings, PROGRAM_PID);
        // A boot cannot start again, so it counts from the beginning.
        let schedule = &mut self.memory.kernel().schedule;
        schedule.counter.counts_all = true;
        schedule.name_machine(0, 0);
        schedule.name_program(0, 0);
        self.memory.name_counts().clear();
        self.memory.files().clear();
        self.memory.kernel().schedule.now_ns = options.now_ns;
        self.set_owners(options.user)?;
        root::proc::write_boot_files(Path::new("/proc"), options.seed, EPOCH_NS).context("make the files of /proc")?;

        program.start(PROGRAM_PID, ("input", Input::Text), None)?;
        let process = PidFd::open(PROGRAM_PID).context("watch the program")?;
        let has_exited = |_now_ns| process.exits_within(Duration::ZERO);
        let grace = Duration::ZERO;
        let is_stuck = self.memory.wait([grace, SPIN_CHECK_INTERVAL], has_exited).is_err();

        // Mapped files are tracked by inode, and the next disk reuses the same inodes.
        *self.memory.mapped_files() = Default::default();
        if is_stuck {
            isolate::kill(PROGRAM_PID, libc::SIGKILL);
        }
        let status = isolate::wait_for(PROGRAM_PID).context("wait for the program")?;
        // Background processes lose power too.
        isolate::kill_all_others();

        let mut boot = self.collect_result(status);
        if is_stuck {
            boot.ended = Ended::Stuck;
        }
        Ok(boot)
    }

    /// Tells the kernel model who owns the files on the disk, and that the program runs as `user`, who also owns the
    /// disk's top directory.
    fn set_owners(&mut self, user: u32) -> Result<(), MachineError> {
        let top_inode = stat(DISK)?.ino();
        let users = self.memory.users();
        users.clear();
        for (inode, owner) in self.owners.iter().copied().chain([(top_inode, user)]) {
            users.give(user::file(inode, true), [owner; 2]);
        }
        users.identities[0] = Identity { users: [user; 3], groups: [user; 3], ..Identity::default() };
        Ok(())
    }

    /// Reads the result of a boot from the shared memory, after the program exited with `status`.
    fn collect_result(&mut self, status: ExitStatus) -> Boot {
        let record = record::read(self.memory.record());
        // If the shim itself fails, it writes its message to this file.
        let mut output = fs::read_to_string(Path::new(MACHINE_DIR).join("errors")).unwrap_or_default();
        for entry in &record {
            if let Operation::Output { text, .. } = &entry.operation {
                output.push_str(text);
            }
        }

        let kernel = self.memory.kernel();
        let ended = match (kernel.end, status.signal()) {
            (End::Unsupported, _) => {
                let [number, first, second] = kernel.end_details;
                let name = call::name(number as usize);
                Ended::Unsupported(format!("{name}({first:#x}, {second:#x}, ...) on thread {}", kernel.schedule.holder))
            }
            (End::Deadlock, _) => Ended::Deadlock,
            (End::TooLong, _) => Ended::TooLong,
            (End::Full, _) => Ended::Full,
            (End::Open, Some(signal)) => Ended::Killed(signal),
            (End::Open, None) => Ended::Exited(status.code().unwrap_or(-1)),
        };
        Boot {
            ended,
            record,
            output,
            trace_hash: kernel.trace.hash,
            calls: kernel.trace.count,
            now_ns: kernel.schedule.now_ns,
            trace: self.memory.calls().to_vec(),
        }
    }
}

/// Returns the kernel model's settings for one boot of a single machine. They include the devices and inodes by which
/// the shim recognises the disk and the special files, so those must exist already.
pub fn kernel_settings(options: &BootOptions) -> Result<Settings, MachineError> {
    let notes = stat(Path::new(MACHINE_DIR).join("notes"))?;
    let output = stat(Path::new(MACHINE_DIR).join("output"))?;
    Ok(Settings {
        seed: options.seed,
        preempt: options.preempt,
        starve: options.starve,
        calls_max: CALLS_MAX,
        until_ns: options.now_ns + BOOT_NS_MAX,
        disk: stat(DISK)?.dev(),
        system: notes.dev(),
        notes: notes.ino(),
        output: output.ino(),
        random: stat("/dev/urandom")?.ino(),
        cluster: false,
        fast: true,
        lenient: false,
        faults: options.faults,
    })
}

/// Reads a file's metadata, for callers that need its device or inode number.
fn stat(path: impl AsRef<Path>) -> Result<fs::Metadata, MachineError> {
    fs::metadata(path).context("read a file's inode")
}
