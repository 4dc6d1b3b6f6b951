//! Copies the user's project onto a machine's disk.
//!
//! Small directories are really copied, so that timestamps and syncs work for their files as for any others on that
//! disk. Copying a virtual environment or a build directory would take longer than most tests. Such a directory is
//! mounted through an overlay instead, or read-only if the host does not allow overlays.

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::{OsStr, OsString},
    fs::{self, File, Metadata},
    io,
    os::unix::fs::{MetadataExt as _, symlink},
    path::{Path, PathBuf},
};

use rustix::{
    fs::{AtFlags, CWD, Timespec, Timestamps, utimensat},
    mount::{MountFlags, mount_bind, mount_bind_recursive},
};
use serde::{Deserialize, Serialize};

use super::layers_dir;
use crate::{kernel::test_host::FileTimeMapping, root::seal};

/// The most files and bytes of a project that are copied for each run. Entries that do not fit are mounted instead.
const COPY_BUDGET: Budget = Budget { files: 4000, bytes: 32 << 20 };

/// A project with more entries than this is *large*. Copying it for each run would cost more than most tests.
const SMALL_PROJECT_ENTRIES_MAX: u64 = 2000;

/// The most files that are copied from the directories of a large project.
const LARGE_PROJECT_FILES_MAX: u64 = 150;

/// After this many directories of a large project did not fit, the others are mounted without being surveyed.
const LARGE_DIRECTORIES_SURVEYED_MAX: u32 = 8;

/// A separate, larger budget for the files at the top level of the project, for a test that has the environment of the
/// user's shell. A file that is mounted rather than copied cannot be removed or renamed.
const TOP_LEVEL_FILE_BUDGET: Budget = Budget { files: u64::MAX, bytes: 256 << 20 };

/// The size above which a single file is never copied, whichever budget applies.
const FILE_BYTES_MAX: u64 = COPY_BUDGET.bytes;

/// The names of directories that Git and package managers maintain. They are mounted instead of copied.
const TOOL_DIRECTORY_NAMES: [&str; 2] = [".git", "node_modules"];

/// A directory that contains one of these entries is a virtual environment or a cache, and is mounted instead of
/// copied.
const TOOL_DIRECTORY_MARKERS: [&str; 3] = ["pyvenv.cfg", "CACHEDIR.TAG", "conda-meta"];

/// The top-level directory to which builds and Reenact itself write. Its subdirectories change between a run and its
/// replay, so none of them is copied.
const TARGET_DIR: &str = "target";

/// The file time for [`set_file_times`] that makes programs see the same synthetic time as for installed files.
pub const SYNTHETIC_TIME_NS: u64 = 0;

/// Decides which parts of a project are copied and which are mounted, and then does both.
pub struct Copier {
    /// Returns true for the paths that the test must not see.
    is_hidden: fn(&Path) -> bool,
    /// Whether the test has the environment of the user's shell, in which every file of the project must be writable.
    is_for_shell: bool,
    /// The earlier measurement of the project's size.
    pub survey: Survey,
    /// The path of the first copy of each hard-linked file, by its device and inode, so that its other names can link
    /// to that copy.
    hard_links: BTreeMap<(u64, u64), PathBuf>,
    /// The shift to apply to modification times.
    dates: FileTimeMapping,
}

/// The result of measuring a project, which all runs of a command can share. The default is that of a small project.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Survey {
    /// Whether the project has so many files that only a few small directories are copied.
    is_large: bool,
    /// The top-level directories of a large project that are mounted.
    mounted: BTreeSet<OsString>,
}

impl Survey {
    /// Measures `project`, without the paths for which `is_hidden` returns true.
    pub fn new(project: &Path, is_hidden: fn(&Path) -> bool) -> Self {
        let is_for_shell = true;
        let mut copier = Copier::new(is_hidden, is_for_shell);
        if copier.count_down(SMALL_PROJECT_ENTRIES_MAX, project).is_some() {
            return Self::default();
        }
        copier.survey.is_large = true;
        let entries = copier.select(project).entries.into_iter();
        let mounted = entries.filter(|entry| entry.is_directory && !entry.is_copied).map(|entry| entry.name).collect();
        Self { is_large: true, mounted }
    }
}

/// The decision, for each top-level entry of a project, whether it is copied or mounted.
pub struct CopySelection {
    entries: Vec<TopLevelEntry>,
    /// The latest modification time among the files that are copied.
    newest_ns: u64,
    /// Whether the project has so many files that most of its directories are mounted.
    is_large: bool,
}

/// A file or directory at the top level of a project.
struct TopLevelEntry {
    name: OsString,
    is_directory: bool,
    /// Whether it is copied to the machine's disk. Otherwise it is mounted.
    is_copied: bool,
}

/// The number of files and bytes that may still be copied. Directories and symlinks count as files.
#[derive(Clone, Copy)]
struct Budget {
    files: u64,
    bytes: u64,
}

/// The result of subtracting the size of a file or a directory tree from the [`Budget`] for copying.
struct Charged {
    /// The files and bytes that may still be copied afterwards.
    remaining: Budget,
    /// The latest modification time among its regular files, or 0 if it has none.
    newest_ns: u64,
}

impl CopySelection {
    /// Returns the names of the project's top-level entries that are copied to the machine's disk, and whether each is
    /// a directory.
    pub fn copied(&self) -> impl Iterator<Item = (&OsStr, bool)> {
        self.entries.iter().filter(|entry| entry.is_copied).map(|entry| (&*entry.name, entry.is_directory))
    }
}

impl Copier {
    /// Creates a copier that leaves out the paths for which `is_hidden` returns true. `is_for_shell` says that the test
    /// has the environment of the user's shell, so every file of the project must be writable.
    pub fn new(is_hidden: fn(&Path) -> bool, is_for_shell: bool) -> Self {
        Self {
            is_hidden,
            is_for_shell,
            survey: Survey::default(),
            hard_links: BTreeMap::new(),
            dates: FileTimeMapping::default(),
        }
    }

    /// Decides which top-level entries of `project` are copied. It goes through them in alphabetical order, and selects
    /// each one that fits entirely in the remaining budget, except for `target` and tool directories such as `.git`.
    /// All other entries are mounted.
    pub fn select(&self, project: &Path) -> CopySelection {
        let mut general_budget = COPY_BUDGET;
        let mut file_budget = TOP_LEVEL_FILE_BUDGET;
        let is_large = self.survey.is_large;
        let mut selection = CopySelection { entries: Vec::new(), newest_ns: 0, is_large };
        if is_large {
            general_budget.files = LARGE_PROJECT_FILES_MAX;
        }
        let mut large_directories = 0;
        for path in sorted_entries(project) {
            let is_directory = path.is_dir();
            let name = path.file_name().unwrap_or_default().to_owned();
            if is_directory && self.survey.mounted.contains(&name) {
                selection.entries.push(TopLevelEntry { name, is_directory, is_copied: false });
                continue;
            }
            if (self.is_hidden)(&path) {
                continue;
            }
            let budget = if self.is_for_shell && !is_directory { &mut file_budget } else { &mut general_budget };
            let is_always_mounted = (is_directory && path.ends_with(TARGET_DIR)) || is_tool_directory(&path);

            let is_too_large = is_large
                && is_directory
                && !is_always_mounted
                && (large_directories >= LARGE_DIRECTORIES_SURVEYED_MAX
                    || self.count_down(budget.files, &path).is_none());
            large_directories += u32::from(is_too_large);

            let mut is_copied = false;
            if !is_always_mounted
                && !is_too_large
                && let Some(charged) = self.charge(*budget, &path)
            {
                is_copied = true;
                *budget = charged.remaining;
                selection.newest_ns = selection.newest_ns.max(charged.newest_ns);
            }
            selection.entries.push(TopLevelEntry { name, is_directory, is_copied });
        }
        selection
    }

    /// Subtracts the number of entries below `directory` from `limit`, or returns `None` if there are more. This is
    /// much cheaper than [`Self::charge`], because it inspects no files.
    fn count_down(&self, mut limit: u64, directory: &Path) -> Option<u64> {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                let path = entry.path();
                if path.ends_with(TARGET_DIR) || (self.is_hidden)(&path) || is_tool_directory(&path) {
                    continue;
                }
                limit = self.count_down(limit, &path)?;
            }
            limit = limit.checked_sub(1)?;
        }
        Some(limit)
    }

    /// Subtracts the file or the directory tree at `path` from `budget`. Returns `None` if it does not fit, or cannot
    /// be inspected. A tool directory such as `.git` counts as one empty file, because it is mounted.
    fn charge(&self, budget: Budget, path: &Path) -> Option<Charged> {
        let metadata = path.symlink_metadata().ok()?;
        let bytes = if metadata.is_file() { metadata.len() } else { 0 };
        if bytes > FILE_BYTES_MAX {
            return None;
        }
        let mut total = Charged {
            remaining: Budget { files: budget.files.checked_sub(1)?, bytes: budget.bytes.checked_sub(bytes)? },
            newest_ns: if metadata.is_file() { modified_ns(&metadata) } else { 0 },
        };

        if metadata.is_dir() && !is_tool_directory(path) {
            for child in self.visible_entries(path) {
                let charged = self.charge(total.remaining, &child)?;
                total.remaining = charged.remaining;
                total.newest_ns = total.newest_ns.max(charged.newest_ns);
            }
        }
        Some(total)
    }

    /// Returns the entries of a directory that are not hidden from the test, in order.
    fn visible_entries(&self, directory: &Path) -> Vec<PathBuf> {
        sorted_entries(directory).into_iter().filter(|path| !(self.is_hidden)(path)).collect()
    }

    /// Fills the empty directory `destination` with the top-level entries of `project`, by copying or mounting each as
    /// `selection` says.
    ///
    /// Modification times are shifted to lie before the Unix time `date_ns`. Returns the shift.
    pub fn copy_project(
        &mut self,
        project: &Path,
        selection: &CopySelection,
        destination: &Path,
        date_ns: u64,
    ) -> io::Result<FileTimeMapping> {
        self.dates = FileTimeMapping::new(date_ns, selection.newest_ns);
        // A bind mount costs much less than an overlay, so the directories of a large project share one.
        let shared_overlay = selection.is_large.then(|| overlay_directory(project)).flatten();
        for TopLevelEntry { name, is_copied, is_directory } in &selection.entries {
            let from = project.join(name);
            let to = destination.join(name);
            if *is_copied {
                self.copy(&from, &to)?;
            } else if name == TARGET_DIR && from.is_dir() {
                self.mount_children(&from, &to)?;
            } else if let Some(overlay) = shared_overlay.as_ref().filter(|_| *is_directory && !from.is_symlink()) {
                fs::create_dir(&to)?;
                mount_bind(overlay.join(name), &to)?;
            } else {
                self.mount(&from, &to)?;
            }
        }

        // Reenact creates `target` when it saves the first failure. That must not change what later runs see, so the
        // copy always has one.
        let target_dir = destination.join(TARGET_DIR);
        if target_dir.symlink_metadata().is_err() {
            fs::create_dir(&target_dir)?;
            set_file_times(&target_dir, SYNTHETIC_TIME_NS)?;
        }
        Ok(self.dates)
    }

    /// Copies a file or a directory tree, with its modes, modification times and hard links. Tool directories such as
    /// `.git` are mounted instead. Sockets, FIFOs and files that the user cannot read are left out.
    fn copy(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let metadata = from.symlink_metadata()?;
        if metadata.is_symlink() || is_tool_directory(from) {
            return self.mount(from, to);
        }
        if metadata.is_dir() {
            fs::create_dir(to)?;
            for child in self.visible_entries(from) {
                self.copy(&child, &to.join(child.file_name().unwrap_or_default()))?;
            }
            fs::set_permissions(to, metadata.permissions())?;
            // A directory's real time is not used, because it changes whenever a tool writes its cache there.
            return set_file_times(to, SYNTHETIC_TIME_NS);
        }
        if !metadata.is_file() || File::open(from).is_err() {
            return Ok(());
        }

        if metadata.nlink() > 1 {
            let first_copy = self.hard_links.entry((metadata.dev(), metadata.ino())).or_insert_with(|| to.to_owned());
            if first_copy != to {
                return fs::hard_link(first_copy, to);
            }
        }
        fs::copy(from, to)?;
        set_file_times(to, self.dates.shown_ns(modified_ns(&metadata)))
    }

    /// Creates the directory `to`, and mounts each visible entry of `from` in it separately. For a test with the
    /// environment of the user's shell, small files are copied instead.
    fn mount_children(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        fs::create_dir(to)?;
        for child in self.visible_entries(from) {
            let destination = to.join(child.file_name().unwrap_or_default());
            if self.is_for_shell && child.is_file() && self.charge(COPY_BUDGET, &child).is_some() {
                self.copy(&child, &destination)?;
            } else {
                self.mount(&child, &destination)?;
            }
        }
        set_file_times(to, SYNTHETIC_TIME_NS)
    }

    /// Makes `from` visible at `to` without copying its contents. A symlink is simply recreated.
    ///
    /// A directory gets a writable overlay, and so does a file if the test has the environment of the user's shell.
    /// Otherwise, or if the host does not allow overlays, the mount is read-only.
    fn mount(&self, from: &Path, to: &Path) -> io::Result<()> {
        if from.is_symlink() {
            symlink(fs::read_link(from)?, to)?;
            set_file_times(to, SYNTHETIC_TIME_NS)?;
        } else if from.is_dir() {
            fs::create_dir(to)?;
            if seal::overlay(from, to, &layers_dir(), MountFlags::empty()).is_err() {
                mount_bind_recursive(from, to)?;
            }
        } else {
            fs::write(to, "")?;
            let writable = if self.is_for_shell { overlay_file(from) } else { None };
            mount_bind_recursive(writable.as_deref().unwrap_or(from), to)?;
        }
        Ok(())
    }
}

/// Lists a directory. The paths are sorted, because the order of copying determines the inodes that programs see.
fn sorted_entries(directory: &Path) -> BTreeSet<PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

/// Returns a path at which `file` can be written without changing the original, or `None` if that cannot be arranged.
/// Only a directory can have an overlay, so this mounts one for the file's parent.
fn overlay_file(file: &Path) -> Option<PathBuf> {
    Some(overlay_directory(file.parent()?)?.join(file.file_name()?))
}

/// Mounts a writable overlay of `directory`, and returns its path. Linux refuses that if the directory contains a mount
/// of the host.
fn overlay_directory(directory: &Path) -> Option<PathBuf> {
    let layers_dir = layers_dir();
    let mount_point = seal::create_numbered_directory(&layers_dir).ok()?;
    seal::overlay(directory, &mount_point, &layers_dir, MountFlags::empty()).ok()?;
    Some(mount_point)
}

/// Whether `path` is a directory that a tool maintains, such as `.git`, `node_modules`, a virtual environment or a
/// cache.
fn is_tool_directory(path: &Path) -> bool {
    if path.is_symlink() || !path.is_dir() {
        return false;
    }
    TOOL_DIRECTORY_NAMES.iter().any(|name| path.ends_with(name))
        || TOOL_DIRECTORY_MARKERS.iter().any(|marker| path.join(marker).exists())
}

/// Returns a file's modification time as a Unix time in nanoseconds. Seconds before 1970 count as zero.
fn modified_ns(metadata: &Metadata) -> u64 {
    let seconds = u64::try_from(metadata.mtime()).unwrap_or(0);
    seconds.saturating_mul(1_000_000_000).saturating_add(metadata.mtime_nsec() as u64)
}

/// Sets the access and modification times of `path`, without following a symlink. If `unix_ns` is 0, programs see the
/// same synthetic time as for installed files.
pub fn set_file_times(path: &Path, unix_ns: u64) -> io::Result<()> {
    let time = Timespec { tv_sec: (unix_ns / 1_000_000_000) as i64, tv_nsec: (unix_ns % 1_000_000_000) as i64 };
    Ok(utimensat(CWD, path, &Timestamps { last_access: time, last_modification: time }, AtFlags::SYMLINK_NOFOLLOW)?)
}
