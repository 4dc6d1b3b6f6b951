//! Runs one machine of a cluster on the real kernel, with a host directory as its disk, for `reenact open`.
//!
//! A server's files name its peers, at addresses that may also exist on the user's real network. So the machine gets
//! its own address and the loopback interface, but no route to anywhere else.

use std::{
    fs, io,
    net::Ipv4Addr,
    os::unix::{
        fs::{MetadataExt as _, lchown},
        process::CommandExt as _,
    },
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
};

use rustix::mount::mount_bind;

use crate::{
    DISK, ErrorContext, MachineError, Program, Role,
    control::{self, set_role},
    isolate,
    kernel::net::address::ip_of,
    root::{self, etc::RealEtc},
};

/// The environment variable that passes the caller's request, the `job` of [`Alone::run`], to the isolated process.
/// That process's standard input cannot be used instead, because it stays connected to the user's terminal.
const JOB_VARIABLE: &str = "REENACT_ALONE";

/// One machine of a cluster that runs on the real kernel, cut off from all networks. `reenact open` uses it to start a
/// server on a saved disk.
pub struct Alone(RealEtc);

impl Alone {
    /// Starts this executable as an isolated process on the user's terminal, and waits for it to exit. In that process,
    /// [`role`](crate::role) returns [`Role::Control`], and [`Alone::job`] returns `job`.
    pub fn run(job: &str) -> Result<ExitStatus, MachineError> {
        let mut command = Command::new("/proc/self/exe");
        command.env(JOB_VARIABLE, job);
        set_role(&mut command, Role::Control);
        let has_network = false;
        isolate::isolate_for_user(&mut command, has_network);
        command.status().map_err(control::spawn_error)
    }

    /// Returns the request text that was passed to [`Alone::run`], or `None` if this process was started in some other
    /// way.
    pub fn job() -> Option<String> {
        std::env::var(JOB_VARIABLE).ok()
    }

    /// Gives this isolated process the file system, hostname and address of the machine `hosts[position]`. The host
    /// directory `disk` becomes its `/disk`, and the files `here` appear in `/here`.
    pub fn new(hosts: &[String], position: usize, disk: &Path, here: &[PathBuf]) -> Result<Self, MachineError> {
        let mount_disk = |new_root: &Path| Ok(mount_bind(disk, new_root.join(&DISK[1..]))?);
        let is_simulated = false;
        let real_etc =
            root::build_with(here, is_simulated, mount_disk).context("make the file system of the machine")?;
        root::etc::write_cluster_hosts(hosts.iter().map(String::as_str)).context("write the names of the hosts")?;

        let name = &hosts[position];
        fs::write(Path::new(root::SYNTHETIC_DIR).join("etc/hostname"), format!("{name}\n"))
            .context("name the machine")?;
        rustix::system::sethostname(name.as_bytes()).context("name the machine")?;

        isolate::bring_up_loopback().context("switch on the loopback interface")?;
        isolate::add_address(Ipv4Addr::from(ip_of(position as u32))).context("give the machine its address")?;
        Ok(Self(real_etc))
    }

    /// Builds a command that runs `program` on this machine, with `user` as its user and group ID.
    pub fn command(&self, program: &Program, user: u32) -> Command {
        self.0.expose_files_named_by(program);
        let mut command = program.command(Path::new(DISK));
        if user != 0 {
            if has_multiple_users() {
                command.uid(user).gid(user);
            } else {
                isolate::pretend_user(&mut command, user);
            }
        }
        command
    }

    /// Sets the owners of the files on the disk. Each of the `owners` is an inode and a user ID.
    ///
    /// This changes the owners only if root started Reenact. Otherwise every file appears to belong to whichever user a
    /// program runs as.
    pub fn give(&self, owners: &[(u64, u32)]) -> Result<(), MachineError> {
        if !has_multiple_users() {
            return Ok(());
        }
        let mut owners = owners.to_vec();
        owners.sort_unstable();
        chown_tree(Path::new(DISK), &owners).context("give files to their owners")
    }
}

/// Changes the user and the group of each file at or below `path` whose inode is listed in `owners`, which must be
/// sorted.
fn chown_tree(path: &Path, owners: &[(u64, u32)]) -> io::Result<()> {
    let metadata = path.symlink_metadata()?;
    if let Ok(index) = owners.binary_search_by_key(&metadata.ino(), |(inode, _)| *inode) {
        let (_, owner) = owners[index];
        lchown(path, Some(owner), Some(owner))?;
    }
    if metadata.is_dir() {
        for entry in fs::read_dir(path)? {
            chown_tree(&entry?.path(), owners)?;
        }
    }
    Ok(())
}

/// Whether this process's user namespace maps more than one user ID, so that it can really switch users.
fn has_multiple_users() -> bool {
    // With a single user, the map is one line: the inner ID, the outer ID, and a count of 1.
    fs::read_to_string("/proc/self/uid_map").is_ok_and(|map| map.split_whitespace().skip(2).ne(["1"]))
}
