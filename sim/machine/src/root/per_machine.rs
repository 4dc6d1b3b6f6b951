//! The directories and files that each machine of a cluster has to itself, for the duration of one boot.
//!
//! All machines share one root file system. Each machine's disk, `/tmp`, `/proc` and so on are separate directories in
//! it, which are mounted at their usual paths when one of its programs starts. A power loss replaces all of them.

use std::{
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use seeds::Seed;

use super::{SYNTHETIC_DIR, make_world_writable, proc, write_files};
use crate::{DISK, HERE, MACHINE_DIR, isolate::MachineView};

/// The directories in which a machine's programs can store files. Each entry is the `part` to pass to
/// [`MachineDirs::path`], and the path at which programs see it.
pub const WRITABLE_DIRS: [(&str, &str); 4] = [("disk", DISK), ("tmp", "/tmp"), ("run", "/run"), ("shm", "/dev/shm")];

/// The synthetic files and directories that identify a machine. Each entry is the `part` to pass to
/// [`MachineDirs::path`], and the path at which programs see it.
const IDENTITY_PATHS: [(&str, &str); 3] =
    [("proc", "/proc"), ("hostname", "/etc/hostname"), ("machine-id", "/etc/machine-id")];

/// Locates, creates and removes the private directories of one machine during one boot, such as its disk and `/tmp`.
#[derive(Clone, Copy)]
pub struct MachineDirs<'a> {
    /// The machine's name.
    pub name: &'a str,
    /// The number of the boot, starting at 1.
    pub boot: u32,
}

impl MachineDirs<'_> {
    /// Returns the path at which the harness finds one of the machine's private directories or files. `part` is `disk`,
    /// `tmp`, `run` or `shm`, or else the name of a synthetic entry such as `proc` or `hostname`.
    pub fn path(self, part: &str) -> PathBuf {
        let Self { name, boot } = self;
        match part {
            "disk" => Path::new(DISK).join(format!("{name}.{boot}")),
            "tmp" | "run" | "shm" => Path::new(MACHINE_DIR).join(format!("{name}.{boot}.{part}")),
            _ => self.synthetic_dir().join(part),
        }
    }

    /// The directory that contains the machine's synthetic files, such as its `/proc` and its hostname.
    fn synthetic_dir(self) -> PathBuf {
        Path::new(SYNTHETIC_DIR).join(format!("{}.{}", self.name, self.boot))
    }

    /// Creates all of the machine's private directories and files. Its disk is empty.
    ///
    /// If the user's files lie below the host's `/tmp`, `here_in_tmp` is their directory, relative to `/tmp`. That path
    /// becomes a symlink to `/here` in the machine's own `/tmp`.
    pub fn create(self, here_in_tmp: Option<&Path>) -> io::Result<()> {
        for (part, _) in WRITABLE_DIRS {
            fs::create_dir(self.path(part))?;
        }
        make_world_writable(&self.path("tmp"))?;
        make_world_writable(&self.path("shm"))?;

        // Virtual environments and symlinks refer to the real path of the user's files, which this `/tmp` would hide.
        if let Some(relative) = here_in_tmp {
            let link = self.path("tmp").join(relative);
            if let Some(parent) = link.parent() {
                fs::create_dir_all(parent)?;
            }
            symlink(HERE, link)?;
        }

        // The machine ID depends only on the name, so it is the same after every boot and with every seed.
        let [high, low] = ["high", "low"].map(|half| Seed::new(0).split(self.name).split(half).value());
        let files = [("hostname", format!("{}\n", self.name)), ("machine-id", format!("{high:016x}{low:016x}\n"))];
        write_files(&self.synthetic_dir(), files)?;
        proc::build(&self.path("proc"), self.name)
    }

    /// Writes this boot's `boot_id`, which is derived from the run's `seed`, and its wall-clock time to the machine's
    /// `/proc`.
    pub fn write_boot_files(self, seed: Seed, boot_time_ns: u64) -> io::Result<()> {
        let seed = seed.split("boot").split(self.name).split(u64::from(self.boot));
        proc::write_boot_files(&self.path("proc"), seed.value(), boot_time_ns)
    }

    /// Removes all of the machine's private directories and files, including its disk.
    pub fn remove(self) -> io::Result<()> {
        for (part, _) in WRITABLE_DIRS {
            fs::remove_dir_all(self.path(part))?;
        }
        fs::remove_dir_all(self.synthetic_dir())
    }

    /// Returns the view that gives a program this machine's hostname, and mounts its private directories and files at
    /// their usual paths.
    pub fn view(self) -> MachineView {
        let mounts: Vec<_> =
            WRITABLE_DIRS.into_iter().chain(IDENTITY_PATHS).map(|(part, target)| (self.path(part), target)).collect();
        MachineView::new(self.name, &mounts)
    }
}
