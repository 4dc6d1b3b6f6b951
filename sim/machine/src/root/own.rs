//! The parts of the root that each machine of a cluster has for itself, from one start to the next power loss.

use std::{
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use seeds::Seed;

use super::{MADE, proc, share, write_all};
use crate::{DISK, HERE, SYSTEM, isolate::View};

/// The folders in which programs keep files, and where they see them.
pub const WRITABLE: [(&str, &str); 4] = [("disk", DISK), ("tmp", "/tmp"), ("run", "/run"), ("shm", "/dev/shm")];

/// The folder and the files that describe the machine, and where programs see them.
const DESCRIBING: [(&str, &str); 3] =
    [("proc", "/proc"), ("hostname", "/etc/hostname"), ("machine-id", "/etc/machine-id")];

/// One start of a machine.
#[derive(Clone, Copy)]
pub struct Own<'a> {
    /// The name of the machine.
    pub name: &'a str,
    /// The number of the start, from 1 on.
    pub boot: u32,
}

impl Own<'_> {
    /// The place of a part for the harness.
    pub fn path(self, part: &str) -> PathBuf {
        let Self { name, boot } = self;
        match part {
            "disk" => Path::new(DISK).join(format!("{name}.{boot}")),
            "tmp" | "run" | "shm" => Path::new(SYSTEM).join(format!("{name}.{boot}.{part}")),
            _ => self.description().join(part),
        }
    }

    fn description(self) -> PathBuf {
        Path::new(MADE).join(format!("{}.{}", self.name, self.boot))
    }

    /// Makes all parts, with an empty disk. `here_in_tmp` is the real place of the user's folder below `/tmp`.
    pub fn make(self, here_in_tmp: Option<&Path>) -> io::Result<()> {
        WRITABLE.into_iter().try_for_each(|(part, _)| fs::create_dir(self.path(part)))?;
        ["tmp", "shm"].into_iter().try_for_each(|part| share(&self.path(part)))?;
        // Virtual environments and links name the real place of the user's folder, which this `/tmp` would hide.
        if let Some(path) = here_in_tmp {
            let link = self.path("tmp").join(path);
            link.parent().map_or(Ok(()), fs::create_dir_all)?;
            symlink(HERE, link)?;
        }
        let [high, low] = ["high", "low"].map(|half| Seed::new(0).split(self.name).split(half).value());
        let files = [("hostname", format!("{}\n", self.name)), ("machine-id", format!("{high:016x}{low:016x}\n"))];
        write_all(&self.description(), files)?;
        proc::make(&self.path("proc"), self.name)
    }

    /// Gives this start its `boot_id` and its time on the wall.
    pub fn begin(self, seed: Seed, boot_time_ns: u64) -> io::Result<()> {
        let seed = seed.split("boot").split(self.name).split(u64::from(self.boot));
        proc::boot(&self.path("proc"), seed.value(), boot_time_ns)
    }

    /// Removes all parts.
    pub fn remove(self) -> io::Result<()> {
        WRITABLE.into_iter().try_for_each(|(part, _)| fs::remove_dir_all(self.path(part)))?;
        fs::remove_dir_all(self.description())
    }

    /// The root as the programs of the machine see it.
    pub fn view(self) -> View {
        let parts = WRITABLE.into_iter().chain(DESCRIBING).map(|(part, to)| (self.path(part), to));
        View::new(self.name, &parts.collect::<Vec<_>>())
    }
}
