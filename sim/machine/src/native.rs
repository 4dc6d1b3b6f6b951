//! The real kernel with the file system of the machine, to compare the speed of both, or to look at a disk.
//!
//! No shim stands between these programs and the host. New namespaces hide its processes, its network with the abstract
//! sockets, and its IPC objects. `root/seal` hides the sockets, FIFOs and devices among its files.

mod alone;
mod confined;

use std::{
    fs::{self, File},
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Stdio},
};

use rustix::mount::mount_bind_recursive;

pub use self::alone::Alone;
#[doc(hidden)]
pub use self::confined::{Confined, Finished};
use super::{DISK, MachineError, Program, Tried, Workspace, isolate, root};

/// The real kernel. All hosts share one address.
pub struct RealKernel(root::etc::RealEtc);

impl RealKernel {
    /// Prepares this process, which must have the role [`Control`](super::Role::Control).
    pub fn new(hosts: &[String], here: &[PathBuf]) -> Result<Self, MachineError> {
        let real_etc = root::make(here, false).tried("make the file system of the machine")?;
        root::new_disk().tried("mount the disk")?;
        root::etc::set_names(&format!("127.0.0.1 {}\n", hosts.join(" "))).tried("write the names of the hosts")?;
        isolate::raise_loopback().tried("switch on the loopback interface")?;
        isolate::settle().tried("choose a processor")?;
        Ok(Self(real_etc))
    }

    /// Starts a program in a folder of its host.
    pub fn start(&self, host: &str, program: &Program) -> Result<Child, MachineError> {
        let folder = Path::new(DISK).join(host);
        fs::create_dir_all(&folder).tried("make the folder of a host")?;
        let output = File::create(folder.join(".output")).tried("make the output")?;
        let errors = output.try_clone().tried("make the output")?;
        self.0.show_named(program);
        let mut command = program.command(&folder);
        // With `kill 0`, a script would otherwise reach the group of the user's shell.
        command.process_group(0).stdin(Stdio::piped()).stdout(output).stderr(errors);
        let mut child = command.spawn().tried("start a program")?;
        let mut input = child.stdin.take().expect("it is piped");
        // A program may end without reading its input.
        let _ = std::io::Write::write_all(&mut input, program.input.as_bytes());
        Ok(child)
    }

    /// Lets all further programs see a copy of the user's project. Returns the directory in which they find it.
    pub fn add_workspace(&self, workspace: Workspace) -> Result<PathBuf, MachineError> {
        let laid_out = workspace.lay_out(Path::new(DISK), &[], None).tried("copy the project")?;
        laid_out
            .of_host
            .iter()
            .try_for_each(|path| root::seal_read_only(path))
            .tried("protect the files of the host")?;
        laid_out.mounts.iter().try_for_each(|(from, to)| mount_bind_recursive(from, to)).tried("show the project")?;
        Ok(laid_out.places[0].clone())
    }

    /// Ends all programs. Returns the processor time that they have used, in seconds.
    pub fn stop(self) -> f64 {
        isolate::end_all_others();
        isolate::processor_seconds().iter().sum()
    }
}
