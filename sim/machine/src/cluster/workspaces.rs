//! Hosts whose further programs work in a copy of the user's project.

use std::{
    collections::BTreeMap,
    ffi::OsStr,
    fs,
    os::unix::{ffi::OsStrExt as _, fs::MetadataExt as _},
    path::{Path, PathBuf},
};

use super::{Cluster, HostId};
use crate::{
    MachineError, Tried as _, Workspace,
    isolate::View,
    kernel::{
        test_host::Dates,
        user::{self, Identity, Owner},
        version::Fix,
    },
    root::own::WRITABLE,
    workspace::LaidOut,
};

/// The copy of each such host.
#[derive(Default)]
pub(super) struct Workspaces(BTreeMap<HostId, LaidOut>);

impl Workspaces {
    /// The disk model does not know the files of a copy, so it does not follow such a host.
    pub fn has(&self, host: HostId) -> bool {
        self.0.contains_key(&host)
    }

    /// The user of a host that shows the surroundings of a shell.
    pub fn identity(&self, host: HostId) -> Option<Identity> {
        self.0.get(&host)?.identity
    }
}

impl Cluster {
    /// Makes the copy on a host that never loses power. Returns the directory in which programs find it.
    pub fn add_workspace(&mut self, host: HostId, mut workspace: Workspace) -> Result<PathBuf, MachineError> {
        if !self.memory.kernel().schedule.has(Fix::CopiedHardLinks) {
            workspace.copier.links = None;
        }
        self.memory.outside().test.set_reuses_inodes(workspace.disk_layers.is_some());
        let now_ns = self.now_ns();
        let began_ns = workspace.began_ns;
        let changed_ns = self.memory.net().clocks[host as usize].wall_ns(now_ns);
        self.memory.outside().show_real_times(host, began_ns, changed_ns);
        let date_ns = self.memory.kernel().schedule.has(Fix::FilesBeforeDate).then_some(changed_ns);
        let disk = self.folder(host, "disk");
        let parts = WRITABLE.map(|(part, place)| (self.folder(host, part), PathBuf::from(place)));
        let laid_out = workspace.lay_out(&disk, &parts, date_ns).tried("copy the project")?;
        let owner = laid_out.identity.map(|identity| [identity.users[0], identity.groups[0]]);
        self.memory.outside().test.begin(host, date_ns.map_or(Dates::default(), |_| laid_out.dates), owner);
        if let Some(owner) = owner.filter(|owner| *owner != [0; 2]) {
            self.give_tree(&disk.join("project"), disk.metadata().tried("find the disk")?.dev(), owner);
        }
        let directory = laid_out.places[0].clone();
        self.workspaces.0.insert(host, laid_out);
        Ok(directory)
    }

    /// Gives the files of a tree to an owner, as far as they are on the disk.
    fn give_tree(&mut self, path: &Path, disk: u64, owner: Owner) {
        let Some(file) = path.symlink_metadata().ok().filter(|file| file.dev() == disk) else { return };
        self.memory.users().give(user::file(file.ino(), true), owner);
        for entry in file.is_dir().then(|| fs::read_dir(path)).into_iter().flatten().flatten().flatten() {
            self.give_tree(&entry.path(), disk, owner);
        }
    }

    /// The files outside the disks that programs have used, by the paths at which they saw them. Unlike
    /// [`Cluster::used_files`], it includes those in overlays, which the harness sees elsewhere or not at all.
    pub fn seen_files(&mut self) -> Vec<PathBuf> {
        self.memory.used().all().map(|(_, path)| Path::new(OsStr::from_bytes(path)).components().collect()).collect()
    }

    /// The errors of a test that its isolation may have caused, and the ports at which it has looked for a server that
    /// it has not started.
    pub fn barriers(&mut self) -> (Vec<i32>, Vec<u16>) {
        let test = &self.memory.outside().test;
        (test.errors().collect(), test.foreign_ports().collect())
    }

    /// The view of a host that has no root of its own.
    pub(super) fn view(&self, host: HostId) -> View {
        let view = self.own(host).view();
        match self.workspaces.0.get(&host) {
            Some(laid_out) => view.with_trees(&laid_out.mounts),
            None => view,
        }
    }
}
