//! One machine, which runs one program from its start to its end or to a power loss.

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
    DISK, MachineError, Program, SYSTEM, Tried,
    disk::Disk,
    isolate::{self, Watched},
    kernel::{
        EPOCH_NS, End, Layout, Settings, call,
        fault::{FAULTS, Fault},
        outside::REAL_PROC,
        trace,
        user::{self, Identity},
        version,
    },
    memory::Memory,
    processor,
    program::Input,
    record::{self, Entry, Inode, Operation},
    root::{self, etc::RealEtc},
};

/// The end of a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    /// With this status.
    Exited(i32),
    /// By this signal.
    Killed(i32),
    /// A call that the machine does not have.
    Unsupported(String),
    /// Released programs name it, but no program ends so.
    #[doc(hidden)]
    Static,
    /// All threads wait for each other.
    Deadlock,
    /// It made more calls, or took more simulated time, than it may.
    TooLong,
    /// It computed for too long without any call.
    Stuck,
    /// The record or a table of the machine is full.
    Full,
}

/// The events of one incarnation of the machine.
#[derive(Clone, Debug)]
pub struct Boot {
    /// How the program ended.
    pub ended: Ended,
    /// Everything that it did.
    pub record: Vec<Entry>,
    /// Everything that it printed.
    pub output: String,
    /// The hash of all calls.
    pub trace_hash: u64,
    /// The number of calls.
    pub calls: u64,
    /// The first calls, for a comparison with another run.
    pub trace: Vec<trace::Entry>,
    /// The time at the end.
    pub now_ns: u64,
}

/// The simulated machine. There can be one in an isolated process.
pub struct Machine {
    pub(crate) memory: Memory,
    pub(crate) real_etc: RealEtc,
    /// The files that do not belong to root, with their users.
    owners: Vec<(Inode, u32)>,
    kernel_version: u32,
}

/// The settings of the kernel for one program on one machine.
pub fn settings(options: &BootOptions) -> Result<Settings, MachineError> {
    let system = Path::new(SYSTEM);
    let inode = |path: &Path| fs::metadata(path).map(|file| (file.dev(), file.ino())).tried("read a file's inode");
    let ((system, notes), (_, output)) = (inode(&system.join("notes"))?, inode(&system.join("output"))?);
    Ok(Settings {
        seed: options.seed,
        preempt: options.preempt,
        starve: options.starve,
        calls_max: CALLS_MAX,
        until_ns: options.now_ns + LASTING_NS_MAX,
        disk: inode(Path::new(DISK))?.0,
        system,
        notes,
        output,
        random: inode(Path::new("/dev/urandom"))?.1,
        cluster: false,
        fast: true,
        lenient: false,
        faults: options.faults,
    })
}

/// The limits and random choices of one incarnation.
#[derive(Clone, Copy, Debug, Default)]
pub struct BootOptions {
    /// The seed of every random choice.
    pub seed: u64,
    /// One call in this many gives the turn to another thread.
    pub preempt: u64,
    /// Whether some threads get no turn for a while.
    pub starve: bool,
    /// The simulated time at the start.
    pub now_ns: u64,
    /// The faults of the disk.
    pub faults: [Option<Fault>; FAULTS],
    /// The user who runs the program, and owns the folder of the disk. 0 is root.
    pub user: u32,
}

const CALLS_MAX: u64 = 3_000_000;

/// The most simulated time that a program may take. It ends programs that poll forever.
const LASTING_NS_MAX: u64 = 600_000_000_000;

/// After this time without a call, a thread is asked whether it waits in a loop.
const QUIET: Duration = Duration::from_millis(1);

impl Machine {
    /// Makes the machine. The calling process must have the role `Control`.
    pub fn new() -> Result<Self, MachineError> {
        Self::with_files(&[])
    }

    /// The same. Programs see these files and folders in `/here`, read-only.
    pub fn with_files(here: &[PathBuf]) -> Result<Self, MachineError> {
        isolate::test_dispatch().tried("intercept system calls, which needs Linux 5.12 or newer")?;
        crate::needs::filters().tried("filter system calls")?;
        let real_etc = root::make(here, true).tried("make the file system of the machine")?;
        let system = Path::new(SYSTEM);
        fs::write(system.join("shim"), shim::IMAGE).tried("write the shim")?;
        for name in ["notes", "output", "errors"] {
            // Programs of every user write to them.
            let file = File::create(system.join(name)).tried("make the files of the machine")?;
            file.set_permissions(Permissions::from_mode(0o666)).tried("make the files of the machine")?;
        }
        let shared = OpenOptions::new().create(true).truncate(true).read(true).write(true).open(system.join("shared"));
        let shared = shared.tried("make the shared memory")?;
        shared.set_len(size_of::<Layout>() as u64).tried("make the shared memory")?;
        let mut memory = Memory::map(&shared).tried("map the shared memory")?;
        memory.processor().features = processor::words();
        let device = |path| fs::metadata(path).map(|file| file.dev()).tried("read a file's inode");
        (memory.outside().proc, memory.outside().made) = (device(REAL_PROC)?, device(root::MADE)?);
        memory.outside().errors = fs::metadata(system.join("errors")).tried("read a file's inode")?.ino();
        isolate::allow_descriptors().tried("raise the limit of open files")?;
        isolate::settle().tried("choose a processor")?;
        Ok(Self { memory, real_etc, owners: Vec::new(), kernel_version: version::FIRST })
    }

    /// Selects the [version](crate::kernel::version) of the kernel for later boots. Storage libraries run on the first.
    #[doc(hidden)]
    pub fn set_kernel_version(&mut self, version: u32) {
        self.kernel_version = version;
    }

    /// Puts a disk into the machine, in place of the one before. Its files get new inodes.
    pub fn install(&mut self, disk: Disk) -> Result<Disk, MachineError> {
        let disk = disk.lay_out(root::new_disk().tried("mount the disk")?).tried("lay out the disk")?;
        self.owners = disk.owners().collect();
        Ok(disk)
    }

    /// Starts the machine with a program, and waits for the end of this program.
    pub fn boot(&mut self, program: &Program, options: BootOptions) -> Result<Boot, MachineError> {
        let settings = settings(&options)?;
        const PID: u32 = 10;
        File::create(Path::new(SYSTEM).join("errors")).tried("empty the output")?;
        root::clear().tried("empty the folders that lose their files")?;
        self.memory.clear_turns();
        self.memory.net().used = 0;
        self.memory.restart(settings, PID);
        self.memory.kernel().schedule.set_version(self.kernel_version);
        self.memory.files().clear();
        self.memory.kernel().schedule.now_ns = options.now_ns;
        self.own_files(options.user)?;
        root::proc::boot(Path::new("/proc"), options.seed, EPOCH_NS).tried("make the files of /proc")?;
        program.start(PID, ("input", Input::Text), None)?;
        let program = Watched::new(PID).tried("watch the program")?;
        let is_stuck = self.memory.wait([Duration::ZERO, QUIET], |_| program.ends_within(Duration::ZERO)).is_err();
        // The next disk uses the same inodes.
        *self.memory.mapped_files() = <_>::default();
        if is_stuck {
            isolate::kill(PID, libc::SIGKILL);
        }
        let status = isolate::wait_for(PID).tried("wait for the program")?;
        // Processes in the background lose power, too.
        isolate::end_all_others();
        let mut boot = self.finish(status);
        if is_stuck {
            boot.ended = Ended::Stuck;
        }
        Ok(boot)
    }

    /// Gives the files on the disk to their owners, and the program to its user.
    fn own_files(&mut self, user: u32) -> Result<(), MachineError> {
        let root = fs::metadata(DISK).tried("read a file's inode")?.ino();
        let users = self.memory.users();
        users.clear();
        for (inode, user) in self.owners.iter().copied().chain([(root, user)]) {
            users.give(user::file(inode, true), [user; 2]);
        }
        users.identities[0] = Identity { users: [user; 3], groups: [user; 3], ..Identity::default() };
        Ok(())
    }

    fn finish(&mut self, status: ExitStatus) -> Boot {
        let record = record::read(self.memory.record());
        // The shim prints there if it fails.
        let mut output = fs::read_to_string(Path::new(SYSTEM).join("errors")).unwrap_or_default();
        for entry in &record {
            if let Operation::Output { text, .. } = &entry.operation {
                output.push_str(text);
            }
        }
        let kernel = self.memory.kernel();
        let [number, first, second] = kernel.end_details;
        let ended = match (kernel.end, status.signal()) {
            (End::Unsupported, _) => {
                let name = call::name(number as usize);
                Ended::Unsupported(format!("{name}({first:#x}, {second:#x}, ...) on thread {}", kernel.schedule.holder))
            }
            (End::Deadlock, _) => Ended::Deadlock,
            (End::TooLong, _) => Ended::TooLong,
            (End::Full, _) => Ended::Full,
            (End::Open, Some(signal)) => Ended::Killed(signal),
            (End::Open, None) => Ended::Exited(status.code().unwrap_or(-1)),
        };
        let (trace_hash, calls, now_ns) = (kernel.trace.hash, kernel.trace.count, kernel.schedule.now_ns);
        Boot { ended, record, output, trace_hash, calls, trace: self.memory.calls().to_vec(), now_ns }
    }
}
