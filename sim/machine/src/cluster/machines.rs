//! Adds simulated machines to a cluster, and installs their disks.
//!
//! Programs work on real files, in directories that are private to their machine. The disk model doesn't follow each
//! file operation as it happens. Instead, a machine stores its disk as it was at boot, and the operations since then. A
//! power loss computes a new disk from those two, and the machine's directories are then rebuilt from that.

use std::path::{Path, PathBuf};

use disks::Salvaged;

use super::{Cluster, HostId, Remover, file_names::FileNames, removals::RecentRemovals};
use crate::{
    DISK, ErrorContext as _, MachineError, attributes,
    disk::{Disk, Timed},
    kernel::{net, refusals::Refusals, sources::Source, user},
    root::{
        cpus,
        per_machine::{MachineDirs, WRITABLE_DIRS},
    },
};

/// The harness's state for one simulated machine.
pub(super) struct Host {
    pub name: String,
    /// The model of the machine's disk at its last boot, without `operations`.
    pub disk: Disk,
    /// The file operations since the last boot. Their times include the offset of the simulated date.
    pub operations: Vec<Timed>,
    /// The number of times that a disk was installed: once at creation, and again for each power loss or replacement.
    pub boots: u32,
    /// The approximate memory that `operations` uses. It counts towards [`Limits::space`](super::Limits::space).
    pub operation_bytes: u64,
    /// The last time that an injected disk fault made a system call fail.
    pub disk_error_ns: Option<u64>,
    /// The last time that [`Cluster::fail_call`] made a system call fail.
    pub failed_call_ns: Option<u64>,
    pub file_names: FileNames,
    pub removals: RecentRemovals,
    /// The time of each power loss, and the files that it changed. Only a run for a report fills this in.
    pub lost_files: Vec<(u64, Vec<(String, disks::FileLoss)>)>,
    /// The time, kind and file of each error that a disk fault caused. Only a run for a report fills this in.
    pub disk_errors: Vec<(u64, crate::kernel::fault::Effect, String)>,
}

impl Cluster {
    /// Adds a simulated machine with an empty disk. The first one gets the address 10.0.0.1.
    pub fn host(&mut self, name: &str) -> Result<HostId, MachineError> {
        let host = self.hosts.len() as HostId;
        self.hosts.push(Host {
            name: name.to_owned(),
            disk: Disk::new(0),
            operations: Vec::new(),
            boots: 0,
            operation_bytes: 0,
            disk_error_ns: None,
            failed_call_ns: None,
            file_names: FileNames::default(),
            removals: RecentRemovals::default(),
            lost_files: Vec::new(),
            disk_errors: Vec::new(),
        });
        self.install_disk(host, Disk::new(0), &Remover::OtherDisk)?;
        self.wire.hosts = host + 1;
        self.start_machine_streams(host);
        self.name_hosts(Vec::new())?;
        Ok(host)
    }

    /// Returns a handle for the directories and files that are private to a machine's current boot, such as its disk,
    /// `/tmp` and `/proc`.
    pub(super) fn private_files(&self, host: HostId) -> MachineDirs<'_> {
        let machine = &self.hosts[host as usize];
        MachineDirs { name: &machine.name, boot: machine.boots }
    }

    /// Returns the path at which the harness finds one of a machine's private directories or files. `part` is its short
    /// name, such as `disk`, `tmp`, `proc` or `hostname`.
    pub(super) fn private_path(&self, host: HostId, part: &str) -> PathBuf {
        self.private_files(host).path(part)
    }

    /// Translates a path that a machine's programs use into the path at which the harness can access that file.
    ///
    /// A relative path starts at the machine's disk, or at the working directory of its [`Root`](super::Root). On a
    /// machine without a `Root`, returns `None` for a path outside the writable directories.
    pub fn real_path(&self, host: HostId, path: &Path) -> Option<PathBuf> {
        if let Some(path) = self.path_in_root(host, path) {
            return Some(path);
        }
        let path = Path::new(DISK).join(path);
        WRITABLE_DIRS.iter().find_map(|(part, mount_point)| {
            let relative = path.strip_prefix(mount_point).ok()?;
            Some(self.private_path(host, part).join(relative))
        })
    }

    /// Starts a new boot of a machine: replaces its files with those of `disk`, and empties volatile directories such
    /// as `/tmp`. For each file that the new disk lacks, `remover` is recorded as the reason why it disappeared.
    pub(super) fn install_disk(&mut self, host: HostId, disk: Disk, remover: &Remover) -> Result<(), MachineError> {
        self.install_disk_with(host, disk, &Salvaged::default(), remover)
    }

    /// Works like [`Self::install_disk`], but does not write the `salvaged` files again.
    pub(super) fn install_disk_with(
        &mut self,
        host: HostId,
        disk: Disk,
        salvaged: &Salvaged,
        remover: &Remover,
    ) -> Result<(), MachineError> {
        if self.hosts[host as usize].boots > 0 {
            self.private_files(host).remove().context("remove the old disk")?;
            self.memory.mapped_files().close_removed();
        }
        self.hosts[host as usize].boots += 1;
        self.private_files(host).create(self.here_in_tmp.as_deref()).context("make the folders of a host")?;
        self.write_boot_info(host)?;

        let disk = attributes::lay_out(disk, &self.private_path(host, "disk"), salvaged).context("lay out the disk")?;
        self.memory.mark_blocks_allocated(&disk).context("lay out the disk")?;
        self.register_owners(&disk);
        self.restore_initial_owners(host);

        let now_ns = self.now_ns();
        let file_names = FileNames::from_disk(&disk);
        let machine = &mut self.hosts[host as usize];
        machine.removals.record_missing(&machine.file_names, &file_names, now_ns, remover);
        machine.file_names = file_names;
        machine.disk = disk;
        machine.operations = Vec::new();
        machine.operation_bytes = 0;
        Ok(())
    }

    /// Tells the kernel model who owns the files of a disk that was just written out. The disk model stores only the
    /// user, so each file gets the group with the same number.
    pub(super) fn register_owners(&mut self, disk: &Disk) {
        for (inode, user) in disk.owners() {
            self.memory.users().give(user::file(inode, true), [user; 2]);
        }
    }

    /// Writes a machine's `boot_id` and boot time to its synthetic `/proc`.
    pub(super) fn write_boot_info(&mut self, host: HostId) -> Result<(), MachineError> {
        let boot_time_ns = self.memory.net().clocks[host as usize].boot_time_ns();
        let seed = self.source_seed(Source::RandomBytes);
        self.private_files(host).write_boot_files(seed, boot_time_ns).context("make the files of /proc")?;
        match self.memory.processor().extra_cpus {
            0 => Ok(()),
            extra => cpus::write_proc(&self.private_path(host, "proc"), extra + 1).context("make the files of /proc"),
        }
    }

    /// Lets the programs of the first `hosts` machines use 1 to 8 CPUs. Call it once, before adding any machine.
    pub fn set_cpus(&mut self, count: u32, hosts: usize) -> Result<(), MachineError> {
        if count == 1 {
            return Ok(());
        }
        let processor = self.memory.processor();
        processor.extra_cpus = count - 1;
        processor.hosts_with_extra_cpus = hosts as u32;
        cpus::write_sys(count).context("make the files of /sys")
    }

    /// Returns the number of system calls that a machine's programs have made.
    pub fn call_count(&mut self, host: HostId) -> u64 {
        self.memory.kernel().costs[host as usize].calls
    }

    /// Returns the features that programs asked for in vain.
    pub fn refusals(&mut self) -> Refusals {
        self.memory.kernel().schedule.refusals
    }

    /// Returns the TCP ports on which a machine's programs are listening, in ascending order.
    pub fn listens(&mut self, host: HostId) -> Vec<u16> {
        let net = self.memory.net();
        let sockets = net.sockets[..net.used as usize].iter();
        let listeners = sockets.filter(|socket| socket.state == net::State::Listening && socket.host == host);
        let mut ports: Vec<u16> = listeners.map(|socket| socket.local.port).collect();
        ports.sort_unstable();
        ports.dedup();
        ports
    }
}
