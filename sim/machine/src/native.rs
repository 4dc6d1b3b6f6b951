//! Runs programs on the real kernel, without simulation, but isolated from the host.
//!
//! | type | purpose |
//! |---|---|
//! | [`RealKernel`] | runs a whole system in the simulated machines' file system, to compare its speed with a simulation |
//! | [`Alone`] | runs one machine of a cluster on a saved disk, so that the user can inspect its data |
//! | [`Confined`] | runs a command, such as a build, in the host's own file system, but limits where it can write |
//!
//! No shim stands between these programs and the host. Instead, new namespaces hide the host's processes, its network
//! with its abstract sockets, and its IPC objects. `root/seal` hides the sockets, FIFOs and devices among its files.

mod alone;
mod confined;

use std::{
    fs::{self, File},
    io::Write as _,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Stdio},
};

pub use self::alone::Alone;
pub use self::confined::{Confined, Finished};
use super::{DISK, ErrorContext, MachineError, Program, isolate, root};

/// Runs the programs of a cluster on the real kernel, in the file system that simulated machines see. All machines
/// share the address 127.0.0.1, and each has its own subdirectory of `/disk`.
pub struct RealKernel(root::etc::RealEtc);

impl RealKernel {
    /// Sets up the file system and the network for machines with the names `hosts`. Programs see the files `here` in
    /// `/here`. The calling process must have the role [`Control`](super::Role::Control).
    pub fn new(hosts: &[String], here: &[PathBuf]) -> Result<Self, MachineError> {
        let is_simulated = false;
        let real_etc = root::build(here, is_simulated).context("make the file system of the machine")?;
        root::mount_empty_disk().context("mount the disk")?;
        root::etc::write_hosts_file(&format!("127.0.0.1 {}\n", hosts.join(" ")))
            .context("write the names of the hosts")?;
        isolate::bring_up_loopback().context("switch on the loopback interface")?;
        isolate::pin_cpu_and_disable_aslr().context("choose a processor")?;
        Ok(Self(real_etc))
    }

    /// Starts a program in the directory of the machine named `host`. Its output goes to the file `.output` there.
    pub fn start(&self, host: &str, program: &Program) -> Result<Child, MachineError> {
        let home = Path::new(DISK).join(host);
        fs::create_dir_all(&home).context("make the folder of a host")?;
        let stdout = File::create(home.join(".output")).context("make the output")?;
        let stderr = stdout.try_clone().context("make the output")?;
        self.0.expose_files_named_by(program);

        let mut command = program.command(&home);
        // Without its own process group, a script that runs `kill 0` would signal the user's shell.
        command.process_group(0).stdin(Stdio::piped()).stdout(stdout).stderr(stderr);
        let mut child = command.spawn().context("start a program")?;
        let mut stdin = child.stdin.take().expect("it is piped");
        // A program may exit without reading its input.
        let _ = stdin.write_all(program.input.as_bytes());
        Ok(child)
    }

    /// Kills all programs. Returns the total CPU time, in seconds, that they and this process have used.
    pub fn stop(self) -> f64 {
        isolate::kill_all_others();
        isolate::cpu_seconds().iter().sum()
    }
}
