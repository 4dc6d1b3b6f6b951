//! Recreates for a test what it would see in the user's shell: the user's account, the home directory, and the other
//! directories in which the user can write.
//!
//! Each of those directories gets an overlay, so no real file changes. The project and the home directory appear at the
//! paths that the plan recorded, so a plan from another host still replays.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
};

use rustix::{fs::Access, mount::mount_bind_recursive};

use super::{
    TMP, WorkspaceLayout,
    copy::{Copier, CopySelection, SYNTHETIC_TIME_NS, set_file_times},
    layers_dir,
};
use crate::{
    DISK, HERE,
    cluster::Outside,
    kernel::user::{GROUPS, Identity},
    root::{self, accounts, seal},
};

/// The directories whose immediate subdirectories are checked for write access. Ordinary users can write in some of
/// those, such as `/var/tmp`.
const WRITABLE_SEARCH_ROOTS: [&str; 5] = ["/", "/opt", "/srv", "/usr", "/var"];

/// Describes the user's shell from which a test was started, so that a machine can show the test the same paths and
/// user.
#[derive(Default)]
pub struct Shell {
    /// The project's directory on this host, with symlinks resolved.
    pub project: PathBuf,
    /// The path at which the test sees the project. It differs from `project` if the plan was recorded elsewhere.
    pub directory: PathBuf,
    /// The path at which the test sees the current user's home directory.
    pub home: Option<PathBuf>,
    /// The paths that appear in the test's command or in its environment variables.
    pub mentioned_paths: Vec<PathBuf>,
    /// The test's `$TMPDIR`. It is created for the test if this host does not have it.
    pub tmpdir: Option<PathBuf>,
    /// The name of the user that the test runs as.
    pub user: String,
    /// That user's ID, followed by the primary group ID and then the supplementary group IDs.
    pub ids: Vec<u32>,
    /// The directories of a large project that are mounted instead of copied.
    pub survey: super::Survey,
    /// Python's compiled modules, which are added to the copy of the project.
    pub bytecode: super::Bytecode,
}

/// A [`Shell`] with open handles to the host directories that its test needs. The handles remain usable after the
/// machine's root has hidden those directories.
pub struct OpenedShell {
    shell: Shell,
    /// Which of the project's top-level entries are copied.
    pub selection: CopySelection,
    project: Outside,
    /// The other host directories and files to mount, each with the path at which the test sees it.
    host_trees: Vec<(PathBuf, Outside)>,
}

/// A host directory, and the path at which the test sees it. The two differ if the plan was recorded elsewhere.
struct Relocation {
    test_path: PathBuf,
    host_path: PathBuf,
}

/// The bind mounts that a test's programs will get. They are applied only when a program starts, so the harness uses
/// this list to work out what the test will see at a given path.
struct TestMounts(Vec<TestMount>);

/// One bind mount that a test's programs will get.
struct TestMount {
    /// The path at which the harness finds the mounted directory or file.
    harness_path: PathBuf,
    /// The source of the mount, in a process that already sees the machine's own directories. `None` for one of those
    /// directories, which needs no further mount.
    source: Option<PathBuf>,
    /// The path at which the test sees it.
    target: PathBuf,
}

impl Shell {
    /// Returns the topmost host directories in which the user can write, as far as they are easy to find.
    ///
    /// Each of them needs its own overlay. A single one for `/` would not do, because an overlay cannot write below
    /// another user's directory.
    pub fn writable_directories(&self) -> BTreeSet<PathBuf> {
        let standard_directories = WRITABLE_SEARCH_ROOTS
            .into_iter()
            .flat_map(|root| fs::read_dir(root).into_iter().flatten().flatten())
            .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
            .map(|entry| entry.path());
        let is_kernel_path = |path: &Path| ["/dev", "/proc", "/sys"].iter().any(|prefix| path.starts_with(prefix));
        standard_directories
            .chain(self.existing_paths())
            .filter(|path| !is_kernel_path(path))
            .filter_map(|path| topmost_writable_ancestor(&path))
            .collect()
    }

    /// Returns the paths that the test mentions, the home directory and the project, with symlinks resolved. Paths that
    /// do not exist on this host are left out.
    fn existing_paths(&self) -> impl Iterator<Item = PathBuf> {
        let paths = self.mentioned_paths.iter().cloned().chain(std::env::home_dir()).chain([self.project.clone()]);
        paths.filter_map(|path| path.canonicalize().ok())
    }

    /// Returns the home directory and the project's Git checkout, but only if the test expects them at paths that
    /// differ from their paths on this host.
    fn relocations(&self) -> impl Iterator<Item = Relocation> {
        let host_home = std::env::home_dir().and_then(|home| home.canonicalize().ok());
        let home = self.home.clone().zip(host_home).map(|(test_path, host_path)| Relocation { test_path, host_path });
        let is_needed = |Relocation { test_path, host_path }: &Relocation| {
            let is_same_directory = test_path.canonicalize().is_ok_and(|resolved| resolved == *host_path);
            !is_same_directory && test_path.parent().is_some()
        };
        home.into_iter().chain(self.enclosing_checkout()).filter(is_needed)
    }

    /// If the project is a subdirectory of a Git checkout, returns that checkout with the path at which the test
    /// expects it. A project may use other parts of its repository.
    fn enclosing_checkout(&self) -> Option<Relocation> {
        let checkout = self.project.ancestors().find(|path| path.join(".git").exists())?;
        let project_in_checkout = self.project.strip_prefix(checkout).ok()?;
        if checkout == self.project || !self.directory.ends_with(project_in_checkout) {
            return None;
        }
        let test_path = self.directory.ancestors().nth(project_in_checkout.iter().count())?;
        Some(Relocation { test_path: test_path.to_owned(), host_path: checkout.to_owned() })
    }

    /// Opens the project and all other host directories that the test needs, while they are still visible. Apart from
    /// the project, any that cannot be opened are left out.
    pub(super) fn open(self, selection: CopySelection) -> io::Result<OpenedShell> {
        let comes_from_host = |path: &PathBuf| root::depends_on_host(path) && !path.starts_with("/etc") && path != HERE;
        let mut paths: BTreeSet<PathBuf> = self.writable_directories().into_iter().filter(comes_from_host).collect();
        paths.extend(self.existing_paths().filter_map(volatile_entry_to_mount));
        paths.remove(&self.project);

        let at_same_path = paths.into_iter().map(|path| Relocation { test_path: path.clone(), host_path: path });
        let host_trees = at_same_path
            .chain(self.relocations())
            .filter_map(|Relocation { test_path, host_path }| Some((test_path, Outside::open(&host_path).ok()?)))
            .collect();
        Ok(OpenedShell { project: Outside::open(&self.project)?, shell: self, selection, host_trees })
    }

    /// Converts [`Shell::ids`] to the kernel model's credentials. A missing user or group ID means root, and
    /// supplementary groups beyond the model's limit are dropped.
    fn identity(&self) -> Identity {
        let user = self.ids.first().copied().unwrap_or(0);
        let group = self.ids.get(1).copied().unwrap_or(0);
        let mut identity = Identity { users: [user; 3], groups: [group; 3], ..Identity::default() };
        for (index, supplementary) in self.ids.iter().skip(2).take(GROUPS).enumerate() {
            identity.more_groups[index] = *supplementary;
            identity.more = index as u32 + 1;
        }
        identity
    }

    /// Returns the name and contents of `/etc/passwd` and `/etc/group` for the test: a machine's standard accounts,
    /// plus the test's user and its primary group.
    fn account_files(&self) -> [(&'static str, String); 2] {
        let Identity { users: [user, ..], groups: [group, ..], .. } = self.identity();
        let name = &self.user;
        let home = self.home.as_deref().unwrap_or(Path::new("/")).display();
        let [(_, passwd), (_, groups), _] = accounts::files();
        [
            (
                "passwd",
                replace_account(&passwd, name, user, &format!("{name}:x:{user}:{group}:{name}:{home}:/bin/sh\n")),
            ),
            ("group", replace_account(&groups, name, group, &format!("{name}:x:{group}:\n"))),
        ]
    }
}

/// Returns the directory closest to `/` in which the user can write, among `path` and its ancestors. `/` itself does
/// not count.
fn topmost_writable_ancestor(path: &Path) -> Option<PathBuf> {
    let ancestors: Vec<&Path> = path.ancestors().filter(|ancestor| ancestor.parent().is_some()).collect();
    let is_writable = |ancestor: &&Path| rustix::fs::access(*ancestor, Access::WRITE_OK).is_ok() && ancestor.is_dir();
    ancestors.into_iter().rev().find(is_writable).map(Path::to_owned)
}

/// Chooses what to mount for a `path` in `/tmp`, `/dev/shm` or `/run`. The contents of these directories change all the
/// time, so the test sees only the parts that it needs.
///
/// In `/tmp` and `/dev/shm`, that is the top-level entry that contains `path`. In `/run`, it is `path` itself. Returns
/// `None` for paths elsewhere, and for anything but a directory or a regular file.
fn volatile_entry_to_mount(path: PathBuf) -> Option<PathBuf> {
    let entry = if let Some(temporary_dir) = [TMP, "/dev/shm"].into_iter().find(|dir| path.starts_with(dir)) {
        let top_level_name = path.strip_prefix(temporary_dir).ok()?.iter().next()?;
        Path::new(temporary_dir).join(top_level_name)
    } else if path.parent()?.starts_with("/run") {
        path
    } else {
        return None;
    };
    (entry.is_dir() || entry.is_file()).then_some(entry)
}

/// Returns the `contents` of `/etc/passwd` or `/etc/group` with `new_line` in place of all accounts that have this
/// `name` or `id`. If `name` is empty, `new_line` is not added.
fn replace_account(contents: &str, name: &str, id: u32, new_line: &str) -> String {
    let id = id.to_string();
    // The first field of a line is the name, and the third is the ID.
    let clashes = |line: &str| line.split(':').step_by(2).take(2).any(|field| field == name || field == id);
    let mut result: String = contents.split_inclusive('\n').filter(|line| !clashes(line)).collect();
    if !name.is_empty() {
        result += new_line;
    }
    result
}

impl OpenedShell {
    /// Copies the project to `disk`, covers the host directories with overlays, and returns the mounts that show all of
    /// them to the test. The parameters are those of [`Workspace::lay_out`](super::Workspace::lay_out).
    pub fn lay_out(
        self,
        mut copier: Copier,
        disk: &Path,
        machine_dirs: &[(PathBuf, PathBuf)],
        date_ns: u64,
    ) -> io::Result<WorkspaceLayout> {
        let Self { shell, selection, project, host_trees } = self;
        let mut mounts = TestMounts::new(machine_dirs, disk);
        mounts.add_host_trees(host_trees)?;

        let original = new_mount_path()?;
        project.mount_read_only(&original)?;
        let dates = copier.copy_project(&original, &selection, &disk.join("project"), date_ns)?;
        shell.bytecode.restore(&disk.join("project"))?;
        fs::set_permissions(disk.join("project"), original.metadata()?.permissions())?;

        // The copy also appears at the project's real path, because programs that were compiled on this host refer to
        // it.
        let mut project_paths = vec![shell.directory.clone(), shell.project.clone(), HERE.into()];
        project_paths.dedup();
        project_paths.retain(|path| path.parent().is_some() && mounts.add(TestMount::from_disk(disk, "project", path)));

        if let Some(tmpdir) = &shell.tmpdir
            && !mounts.resolve(tmpdir).exists()
            && mounts.create_path(tmpdir, true).is_ok()
        {
            root::make_world_writable(&mounts.resolve(tmpdir))?;
        }
        for (name, contents) in shell.account_files() {
            let file = new_mount_path()?;
            fs::write(&file, contents)?;
            mounts.add(TestMount::from_harness_path(file, Path::new("/etc").join(name)));
        }
        for name in ["project", "tmp"] {
            set_file_times(&disk.join(name), SYNTHETIC_TIME_NS)?;
        }

        Ok(WorkspaceLayout {
            project_paths,
            mounts: mounts.into_bind_mounts(),
            dates,
            identity: Some(shell.identity()),
        })
    }
}

impl TestMount {
    /// Describes a mount of the top-level directory `name` of the machine's disk at `target`. The harness finds that
    /// disk at `disk`.
    fn from_disk(disk: &Path, name: &str, target: &Path) -> Self {
        Self { harness_path: disk.join(name), source: Some(Path::new(DISK).join(name)), target: target.to_owned() }
    }

    /// Describes a mount of `path` at `target`, for a `path` that is the same for the harness and for the machine's
    /// programs.
    fn from_harness_path(path: PathBuf, target: PathBuf) -> Self {
        Self { harness_path: path.clone(), source: Some(path), target }
    }
}

impl TestMounts {
    /// Starts with the machine's own directories, each given as its path for the harness and its path for programs, and
    /// with a `/tmp` that lies on the machine's `disk`.
    fn new(machine_dirs: &[(PathBuf, PathBuf)], disk: &Path) -> Self {
        let already_mounted = machine_dirs.iter().map(|(harness_path, target)| TestMount {
            harness_path: harness_path.clone(),
            source: None,
            target: target.clone(),
        });
        Self(already_mounted.chain([TestMount::from_disk(disk, "tmp", Path::new(TMP))]).collect())
    }

    /// Covers each host directory with writable overlays, and adds a mount for it. Each of the `host_trees` is the path
    /// at which the test should see a directory, and a handle to that directory.
    fn add_host_trees(&mut self, mut host_trees: Vec<(PathBuf, Outside)>) -> io::Result<()> {
        host_trees.sort_by_key(|(target, _)| depth(target));
        let mut attached = Vec::new();
        for (target, tree) in host_trees {
            let path = new_mount_path()?;
            tree.mount_read_only(&path)?;
            attached.push(TestMount::from_harness_path(path, target));
        }

        // Reading the mount table is slow, so a single call handles all trees.
        let paths: Vec<&Path> = attached.iter().map(|mount| mount.harness_path.as_path()).collect();
        seal::make_writable(&paths, &layers_dir())?;
        for mount in attached {
            self.add(mount);
        }
        Ok(())
    }

    /// Creates the mount point for `mount`, and adds it to the list. Returns false, without adding it, if the mount
    /// point cannot be created.
    fn add(&mut self, mount: TestMount) -> bool {
        if self.create_path(&mount.target, mount.harness_path.is_dir()).is_err() {
            return false;
        }
        self.0.push(mount);
        true
    }

    /// Converts a path as the test will see it to the path at which the harness finds the same file, by following the
    /// innermost mount that contains it.
    fn resolve(&self, test_path: &Path) -> PathBuf {
        let enclosing = self.0.iter().filter_map(|mount| Some((mount, test_path.strip_prefix(&mount.target).ok()?)));
        match enclosing.max_by_key(|(mount, _)| depth(&mount.target)) {
            // Collecting the components removes the trailing slash that joining an empty path would leave.
            Some((mount, relative)) => mount.harness_path.join(relative).components().collect(),
            None => test_path.to_owned(),
        }
    }

    /// Makes sure that the test will find a directory or a file at `test_path`. If that cannot be created because its
    /// location is read-only, the nearest existing ancestor first gets a writable overlay.
    fn create_path(&mut self, test_path: &Path, is_directory: bool) -> io::Result<()> {
        let Err(error) = create_if_missing(&self.resolve(test_path), is_directory) else { return Ok(()) };
        let nearest_directory = test_path.ancestors().find(|ancestor| self.resolve(ancestor).is_dir());
        // The root directory cannot be covered.
        let Some(ancestor) = nearest_directory.filter(|ancestor| ancestor.parent().is_some()) else {
            return Err(error);
        };

        let writable_view = new_mount_path()?;
        fs::create_dir(&writable_view)?;
        mount_bind_recursive(self.resolve(ancestor), &writable_view)?;
        seal::make_writable(&[&writable_view], &layers_dir())?;
        self.0.push(TestMount::from_harness_path(writable_view, ancestor.to_owned()));
        create_if_missing(&self.resolve(test_path), is_directory)
    }

    /// Returns the source and target of each mount that still has to be applied. Outer mounts come before inner ones.
    fn into_bind_mounts(mut self) -> Vec<(PathBuf, PathBuf)> {
        self.0.sort_by_key(|mount| depth(&mount.target));
        self.0.into_iter().filter_map(|mount| Some((mount.source?, mount.target))).collect()
    }
}

/// Creates a directory or an empty file at `path`, along with its parent directories, unless it already exists.
fn create_if_missing(path: &Path, is_directory: bool) -> io::Result<()> {
    if is_directory {
        return fs::create_dir_all(path);
    }
    if path.exists() {
        return Ok(());
    }
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent)?;
    }
    fs::write(path, "")
}

/// The number of components in `path`.
fn depth(path: &Path) -> usize {
    path.iter().count()
}

/// Returns an unused path at which the harness can mount or create a file or a directory, before it is shown to the
/// test. Its parent is a new, empty directory.
fn new_mount_path() -> io::Result<PathBuf> {
    Ok(seal::create_numbered_directory(&layers_dir())?.join("shown"))
}
