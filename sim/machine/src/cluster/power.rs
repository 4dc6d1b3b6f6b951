//! Simulates a power loss and the following boot of a machine, and gives access to the current contents of its disk.

use std::{collections::BTreeSet, fs, io, path::Path};

use disks::Salvaged;

use super::{Cluster, HostId, Remover, machines::Host};
use crate::{
    DISK, ErrorContext as _, MachineError,
    disk::{self, DiskModel, Draw, FileLoss, Image, Loss, Timed},
    kernel::sources::Source,
    record::Operation,
};

impl Cluster {
    /// Cuts a machine's power until [`Cluster::power_on`]. Its programs die, its connections vanish without notice to
    /// their peers, and its disk loses a random set of unsynced changes, within the rules of `model`.
    ///
    /// Returns the number of unsynced changes, and how many of them were lost.
    ///
    /// `draw` seeds the random choice of which changes are lost. If it is zero, the machine's boot count is used
    /// instead.
    pub fn lose_power(&mut self, host: HostId, model: DiskModel, draw: u64) -> Result<(usize, usize), MachineError> {
        self.drain_record();
        self.kill(host);
        self.wire.lose(host, &mut self.memory);
        self.wire.down.insert(host);

        let now_ns = self.now_ns();
        let draw = self.power_loss_draw(host, draw);
        let Host { name, disk, operations, .. } = &mut self.hosts[host as usize];
        let operations = disk::seen(operations.drain(..), self.syncs_do_nothing);
        // To explain a failure, a rerun may override what each power loss loses. A kill loses nothing, so it is exempt.
        let loss_override = if model == DiskModel::Kill { (None, None) } else { self.losses.begin(name, now_ns) };
        let disk_time_ns = self.date.to_disk_time(now_ns);
        let loss =
            disk::lose_power_with_override(disk.clone(), &operations, disk_time_ns, (model, draw), loss_override);
        let unsynced = loss.kept.len();
        let lost = loss.lost();
        if self.wire.payloads.is_some() {
            self.hosts[host as usize].lost_files.push((now_ns, loss.files()));
        }

        let (shared_unsynced, shared_lost) = self.lose_power_on_shares(host, model)?;
        let salvaged = self.salvage(&loss, &operations, &self.private_path(host, "disk")).context("keep the files")?;
        self.install_disk_with(host, loss.after, &salvaged, &Remover::PowerLoss)?;
        Ok((unsynced + shared_unsynced, lost + shared_lost))
    }

    /// Makes each later power loss drop all unsynced changes that its disk model allows.
    pub fn lose_all_unsynced_writes(&mut self) {
        self.loses_all = true;
    }

    /// Takes the files out of `directory` that need not be written again after a power loss. `operations` are those
    /// that led to the `loss`.
    pub(super) fn salvage(&mut self, loss: &Loss, operations: &[Timed], directory: &Path) -> io::Result<Salvaged> {
        let had_errors = BTreeSet::from_iter(operations.iter().filter_map(|(_, operation)| match operation {
            Operation::Fault { inode, .. } => Some(*inode),
            _ => None,
        }));
        // A machine's own directory has the number of its boot in its name, so this name is free.
        let waiting = Path::new(DISK).join("salvaged");
        fs::create_dir_all(&waiting)?;
        let files = &*self.memory.files();
        let is_followed = |inode| !files.was_mapped_writable(inode) && !had_errors.contains(&inode);
        let salvaged = loss.before.salvage(&loss.after, (directory, &waiting), &is_followed)?;
        salvaged.inodes().for_each(|inode| self.memory.reset_file(inode));
        Ok(salvaged)
    }

    /// Returns the files that a machine's power loss at `at_ns` changed, apart from those on shared volumes. They are
    /// known only after [`Cluster::keep_payloads`].
    pub fn lost_files(&self, host: HostId, at_ns: u64) -> &[(String, FileLoss)] {
        let loss = self.hosts[host as usize].lost_files.iter().find(|(loss_ns, _)| *loss_ns == at_ns);
        loss.map_or(&[], |(_, files)| files)
    }

    /// Returns the path of the file that the latest operation on a machine's disk changed, if it changed one.
    pub fn last_changed_path(&self, host: HostId) -> Option<String> {
        let Host { operations, file_names, .. } = &self.hosts[host as usize];
        match &operations.last()?.1 {
            Operation::Create { name, .. } | Operation::Remove { name, .. } | Operation::Rename { to: name, .. } => {
                Some(file_names.name_path(name))
            }
            Operation::Write { inode, .. } | Operation::Length { inode, .. } => Some(file_names.inode_path(*inode)),
            _ => None,
        }
    }

    /// Returns the seed that picks which unsynced changes a machine's power loss discards. It depends on the caller's
    /// number `draw`, or on the boot count if `draw` is zero. It does not depend on the time, so a plan often fails in
    /// the same way after some of its steps are removed.
    pub(super) fn power_loss_draw(&mut self, host: HostId, draw: u64) -> Draw {
        let seed = self.source_seed(Source::Disk);
        let Host { name, boots, .. } = &self.hosts[host as usize];
        let seed = seed.split("power").split(name.as_str());
        let seed = if draw == 0 { seed.split(u64::from(*boots)) } else { seed.split("draw").split(draw) };
        self.loss_draw(seed)
    }

    /// Restores a machine's power, and restarts its monotonic clock. The caller must start its programs again. Does
    /// nothing if the machine has power.
    pub fn power_on(&mut self, host: HostId) {
        let was_down = self.wire.down.remove(&host);
        if was_down {
            let now_ns = self.now_ns();
            self.memory.net().clocks[host as usize].boot(now_ns);
            // `install_disk` already wrote the same files, so there is room for them.
            let _ = self.write_boot_info(host);
        }
    }

    /// Returns a snapshot of the files on a machine's disk as its programs see them now, including unsynced changes.
    pub fn image(&mut self, host: HostId) -> Image {
        self.drain_record();
        let Host { disk, operations, .. } = &self.hosts[host as usize];
        // The `Kill` model loses nothing, so this just applies the operations.
        Image::from(&disk::lose_power(disk.clone(), operations, 0, DiskModel::Kill, self.seed).after)
    }

    /// Returns the bytes that all disks held at their last boot, plus those that calls have written since.
    pub fn disk_bytes(&mut self) -> u64 {
        self.drain_record();
        let stored: u64 = self.hosts.iter().map(|host| host.disk.stored_bytes()).sum();
        let writes = self.hosts.iter().flat_map(|host| &host.operations).map(|(_, operation)| match operation {
            Operation::Write { bytes, .. } => bytes.len() as u64,
            _ => 0,
        });
        stored + writes.sum::<u64>()
    }

    /// Makes everything on a machine's disk and its shared volumes durable, as the `sync` command does.
    pub fn sync_disk(&mut self, host: HostId) {
        self.drain_record();
        let now_ns = self.now_ns();
        self.store_disk_operation(host, now_ns, Operation::SyncAll);
    }
}
