//! Hosts whose further programs work in a copy of the user's project.

use std::{collections::BTreeMap, path::PathBuf};

use super::{Cluster, HostId};
use crate::{MachineError, Tried as _, Workspace, isolate::View, kernel::version::Fix, workspace::LaidOut};

/// The copy of each such host.
#[derive(Default)]
pub(super) struct Workspaces(BTreeMap<HostId, LaidOut>);

impl Workspaces {
    /// The disk model does not know the files of a copy, so it does not follow such a host.
    pub fn has(&self, host: HostId) -> bool {
        self.0.contains_key(&host)
    }
}

impl Cluster {
    /// Makes the copy on a host that never loses power. Returns the directory in which programs find it.
    pub fn add_workspace(&mut self, host: HostId, mut workspace: Workspace) -> Result<PathBuf, MachineError> {
        if !self.memory.kernel().schedule.has(Fix::CopiedHardLinks) {
            workspace.links = None;
        }
        let now_ns = self.now_ns();
        let began_ns = workspace.began_ns;
        let changed_ns = self.memory.net().clocks[host as usize].wall_ns(now_ns);
        self.memory.outside().show_real_times(host, began_ns, changed_ns);
        let laid_out = workspace.lay_out(&self.folder(host, "disk")).tried("copy the project")?;
        let directory = laid_out.places[0].clone();
        self.workspaces.0.insert(host, laid_out);
        Ok(directory)
    }

    /// The view of a host that has no root of its own.
    pub(super) fn view(&self, host: HostId) -> View {
        let view = self.own(host).view();
        match self.workspaces.0.get(&host) {
            Some(laid_out) => view.with_trees(&laid_out.mounts()),
            None => view,
        }
    }
}
