//! One machine of a cluster on the real kernel, with a real folder as its disk, and a network without a way out.
//!
//! The files of a server name its peers, at addresses that the user's network may have, too. Here the machine has its
//! own address and the loopback interface, and no route to any other.

use std::{
    fs, io,
    net::Ipv4Addr,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
};

use rustix::mount::mount_bind;

use crate::{
    DISK, MachineError, Program, Role, Tried,
    control::{self, set_role},
    isolate,
    kernel::net::address::ip_of,
    root::{self, etc::RealEtc},
};

/// The variable with the job of the isolated process, whose standard input belongs to the user.
const JOB: &str = "REENACT_ALONE";

/// The machine.
pub struct Alone(RealEtc);

impl Alone {
    /// Runs a job in an isolated process of this program, with the user's terminal. There, [`role`](crate::role)
    /// returns [`Role::Control`], and [`Alone::job`] the job.
    pub fn run(job: &str) -> Result<ExitStatus, MachineError> {
        let mut command = Command::new("/proc/self/exe");
        set_role(command.env(JOB, job), Role::Control);
        isolate::isolate_for_user(&mut command, false);
        command.status().map_err(control::refused)
    }

    /// The job, if [`Alone::run`] has started this process.
    pub fn job() -> Option<String> {
        std::env::var(JOB).ok()
    }

    /// Makes this process the machine at a position among `hosts`.
    pub fn new(hosts: &[String], position: usize, disk: &Path, here: &[PathBuf]) -> Result<Self, MachineError> {
        let root = root::make_with(here, false, |place| Ok(mount_bind(disk, place.join(&DISK[1..]))?));
        let real_etc = root.tried("make the file system of the machine")?;
        root::etc::set_hosts(hosts.iter().map(String::as_str)).tried("write the names of the hosts")?;
        let name = &hosts[position];
        fs::write(Path::new(root::MADE).join("etc/hostname"), format!("{name}\n")).tried("name the machine")?;
        rustix::system::sethostname(name.as_bytes()).tried("name the machine")?;
        isolate::raise_loopback().tried("switch on the loopback interface")?;
        isolate::add_address(Ipv4Addr::from(ip_of(position as u32))).tried("give the machine its address")?;
        Ok(Self(real_etc))
    }

    /// The command that runs a program as a user.
    pub fn command(&self, program: &Program, user: u32) -> Command {
        self.0.show_named(program);
        let mut command = program.command(Path::new(DISK));
        match user {
            0 => {}
            _ if has_all_users() => _ = command.uid(user).gid(user),
            _ => isolate::pretend_user(&mut command, user),
        }
        command
    }

    /// Gives the files of the disk to their owners, by inode. Only root can do it. For others, they belong to the user
    /// of each program.
    pub fn give(&self, owners: &[(u64, u32)]) -> Result<(), MachineError> {
        fn give(path: &Path, owners: &[(u64, u32)]) -> io::Result<()> {
            let file = path.symlink_metadata()?;
            let inode = std::os::unix::fs::MetadataExt::ino(&file);
            if let Ok(found) = owners.binary_search_by_key(&inode, |(inode, _)| *inode) {
                std::os::unix::fs::lchown(path, Some(owners[found].1), Some(owners[found].1))?;
            }
            if file.is_dir() { fs::read_dir(path)?.try_for_each(|entry| give(&entry?.path(), owners)) } else { Ok(()) }
        }
        let mut owners = owners.to_vec();
        owners.sort_unstable();
        if has_all_users() { give(Path::new(DISK), &owners).tried("give files to their owners") } else { Ok(()) }
    }
}

/// Whether the namespace has more users than the one who has made it.
fn has_all_users() -> bool {
    fs::read_to_string("/proc/self/uid_map").is_ok_and(|map| map.split_whitespace().skip(2).ne(["1"]))
}
