//! Gives a machine a *workspace*: a copy of the user's project, in which the user's own test runs.
//!
//! The disk model doesn't know the files of that copy, so it doesn't track the machine. Such a machine must never lose
//! power.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use super::{Cluster, HostId};
use crate::{
    ErrorContext as _, MachineError, Workspace,
    isolate::MachineView,
    kernel::user::{self, Identity, Owner},
    root::per_machine::WRITABLE_DIRS,
    workspace::WorkspaceLayout,
};

/// The user and group IDs of root, who owns every file unless the kernel model is told otherwise.
const ROOT_OWNER: Owner = [0; 2];

/// The copies of the user's project, by the machine that has one.
#[derive(Default)]
pub(super) struct Workspaces(BTreeMap<HostId, WorkspaceLayout>);

impl Workspaces {
    /// Whether a machine has a copy of the user's project. The disk model doesn't track such a machine.
    pub fn contains(&self, host: HostId) -> bool {
        self.0.contains_key(&host)
    }

    /// Returns the user and the groups that the test on a machine runs as, which are those of the user's shell. Returns
    /// `None` unless the machine has a copy of the project that recreates that shell's environment.
    pub fn identity(&self, host: HostId) -> Option<Identity> {
        self.0.get(&host)?.identity
    }
}

impl Cluster {
    /// Copies the user's project to a machine, for the programs that start there from now on. The machine must never
    /// lose power. Returns the directory in which those programs find the copy.
    pub fn add_workspace(&mut self, host: HostId, workspace: Workspace) -> Result<PathBuf, MachineError> {
        self.memory.outside().test.set_reuses_inodes(workspace.disk_layers.is_some());

        // Build tools compare timestamps, so this machine sees the real ones of the host's files, shifted to before
        // the simulated date.
        let now_ns = self.now_ns();
        let wall_ns = self.memory.net().clocks[host as usize].wall_ns(now_ns);
        self.memory.outside().show_real_times(host, workspace.began_ns, wall_ns);

        let disk = self.private_path(host, "disk");
        let writable =
            WRITABLE_DIRS.map(|(part, mount_point)| (self.private_path(host, part), PathBuf::from(mount_point)));
        let copy = workspace.lay_out(&disk, &writable, wall_ns).context("copy the project")?;

        let owner = copy.identity.map(|identity| [identity.users[0], identity.groups[0]]);
        self.memory.outside().test.configure(host, copy.dates, owner);
        if let Some(owner) = owner.filter(|owner| *owner != ROOT_OWNER) {
            let disk_device = disk.metadata().context("find the disk")?.dev();
            self.set_owner_recursively(&disk.join("project"), disk_device, owner);
        }

        let working_directory = copy.project_paths[0].clone();
        self.workspaces.0.insert(host, copy);
        Ok(working_directory)
    }

    /// Returns the modules that Python has compiled in a machine's copy of the project.
    pub fn workspace_bytecode(&self, host: HostId) -> crate::Bytecode {
        crate::Bytecode::collect(&self.private_path(host, "disk").join("project"))
    }

    /// Makes `owner` the simulated owner of `path` and of everything below it. Doesn't descend into mounts of any other
    /// device than `disk_device`, and skips files that cannot be read.
    fn set_owner_recursively(&mut self, path: &Path, disk_device: u64, owner: Owner) {
        let Ok(file) = path.symlink_metadata() else { return };
        if file.dev() != disk_device {
            return;
        }
        self.memory.users().give(user::file(file.ino(), true), owner);
        if file.is_dir()
            && let Ok(entries) = fs::read_dir(path)
        {
            for entry in entries.flatten() {
                self.set_owner_recursively(&entry.path(), disk_device, owner);
            }
        }
    }

    /// Returns signs that a test failed because it is isolated from the host: the errno values of failed calls that the
    /// isolation may have caused, and the ports that the test connected to without starting a server on them.
    pub fn isolation_symptoms(&mut self) -> (Vec<i32>, Vec<u16>) {
        let test = &self.memory.outside().test;
        (test.isolation_errors().collect(), test.foreign_ports().collect())
    }

    /// Returns the mounts for a program on a machine without a [`Root`](super::Root): the machine's private
    /// directories, and its copy of the user's project if it has one.
    pub(super) fn default_view(&self, host: HostId) -> MachineView {
        let view = self.private_files(host).view();
        match self.workspaces.0.get(&host) {
            Some(copy) => view.with_recursive_mounts(&copy.mounts),
            None => view,
        }
    }
}
