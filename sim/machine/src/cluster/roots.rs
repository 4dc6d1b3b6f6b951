//! Hosts whose root is their disk, as that of a container is its own.
//!
//! The disk begins with the files that programs may change. Large folders are mounted on it, read-only. An overlay
//! would need no such choice, but it gives a changed file the device and the inode of the unchanged one, so the shim
//! would miss its writes. A copy of everything would take longer than most runs.

use std::{
    collections::BTreeMap,
    fs, io,
    os::{
        fd::OwnedFd,
        unix::fs::{MetadataExt as _, PermissionsExt as _},
    },
    path::{Path, PathBuf},
};

use disks::{Inode, Name, Through};
use rustix::{
    fs::CWD,
    mount::{MoveMountFlags, OpenTreeFlags, move_mount, open_tree},
};

use super::{Cluster, HostId, ProgramId, shares::Share};
use crate::{
    DISK, HERE, MachineError, Program, SYSTEM, Tried,
    disk::Disk,
    isolate::{self, View},
    kernel::user::{self, Identity},
    program::Input,
    root,
};

/// The folders and files that each root gets from the machine. Its disk must have their places.
pub const OF_MACHINE: [(&str, bool); 8] = [
    ("/dev", true),
    ("/proc", true),
    ("/sys", true),
    (HERE, true),
    (SYSTEM, true),
    ("/etc/hosts", false),
    ("/etc/hostname", false),
    ("/etc/resolv.conf", false),
];

/// Linux follows at most so many links in one path.
const LINKS_MAX: usize = 40;

/// The files with which a disk begins, by path. A path begins with `/`, and the top is the empty text.
#[derive(Clone, Debug)]
pub struct Files {
    disk: Disk,
    inodes: BTreeMap<String, Inode>,
    /// The owners that the model of a disk cannot keep. It has 16 bits for the user, and none for the group.
    owners: BTreeMap<String, [u32; 2]>,
}

/// The contents of a path.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Content<'a> {
    /// A folder.
    Folder,
    /// A file with these bytes.
    File(&'a [u8]),
    /// A symbolic link with this target.
    Link(&'a str),
}

impl Default for Files {
    fn default() -> Self {
        Self { disk: Disk::new(0), inodes: [(String::new(), 0)].into(), owners: BTreeMap::new() }
    }
}

impl Files {
    /// Adds a path, unless it is there. Missing folders on its way belong to root.
    pub fn add(&mut self, path: &str, content: Content<'_>, mode: u32, owner: [u32; 2], modified_ns: u64) {
        let (kind, target) = match content {
            Content::Folder => (libc::S_IFDIR, None),
            Content::File(_) => (libc::S_IFREG, None),
            Content::Link(target) => (libc::S_IFLNK, Some(target.to_owned())),
        };
        let mode = kind | mode & 0o7777 | owner[0] << 16;
        let inode = match path.rsplit_once('/') {
            None => {
                self.disk.set_mode(0, mode);
                0
            }
            Some(_) if self.inodes.contains_key(path) => return,
            Some((folder, last)) => {
                if !self.inodes.contains_key(folder) {
                    self.add(folder, Content::Folder, 0o755, [0; 2], 0);
                }
                let inode = self.inodes.len() as Inode;
                self.disk.create(&Name { directory: self.inodes[folder], last: last.to_owned() }, inode, mode, target);
                self.inodes.insert(path.to_owned(), inode);
                inode
            }
        };
        if let Content::File(bytes) = content {
            const PAGE: usize = 4096;
            for (page, bytes) in bytes.chunks(PAGE).enumerate() {
                self.disk.write(inode, (page * PAGE) as u64, bytes, Through::Call);
            }
        }
        self.disk.set_modified(inode, modified_ns);
        if owner != [mode >> 16; 2] {
            self.owners.insert(path.to_owned(), owner);
        }
    }

    fn synced(mut self) -> Self {
        self.disk.sync_all();
        self
    }
}

/// A root: a folder of the disk, and the things that are mounted below it.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Root {
    /// The path of the folder on the disk.
    pub top: String,
    /// The name that programs see for their host.
    pub name: String,
    /// The folder in which programs begin.
    pub home: String,
    /// The mounts, by their paths, which have no links.
    pub mounts: BTreeMap<String, Mount>,
    /// The user and the group of programs.
    pub owner: [u32; 2],
    /// Their further groups.
    pub groups: Vec<u32>,
    /// Whether their standard input is an empty pipe that stays open, in place of [`Program::input`].
    pub is_stdin_open: bool,
}

/// A mounted file or folder.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Mount {
    /// A path on the disk of the host, and whether it is read-only.
    Disk(String, bool),
    /// A path at or below a result of [`Cluster::show`] or [`Cluster::share`], and whether it is read-only.
    Real(PathBuf, bool),
    /// A folder that a power loss empties.
    Memory,
}

/// A file or a folder of the computer. It must be opened before the cluster hides it.
pub struct Outside(OwnedFd, bool);

impl Outside {
    /// Opens it. The calling process must have the role `Control`.
    pub fn open(path: &Path) -> io::Result<Self> {
        let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC | OpenTreeFlags::AT_RECURSIVE;
        Ok(Self(open_tree(CWD, path, flags)?, path.is_dir()))
    }

    /// Mounts it at a new path, read-only.
    pub(crate) fn attach(self, path: &Path) -> io::Result<()> {
        make_place(path, self.1)?;
        move_mount(&self.0, "", CWD, path, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)?;
        isolate::make_read_only(path)
    }
}

/// The roots of a cluster.
#[derive(Default)]
pub(super) struct Roots {
    /// The first files of hosts.
    files: BTreeMap<HostId, Files>,
    roots: BTreeMap<HostId, Root>,
    /// The number of folders that are shown or shared.
    folders: usize,
    pub(super) shares: Vec<Share>,
}

impl Cluster {
    /// Makes a file or a folder of the computer readable for mounts and for the harness. Returns its new path.
    pub fn show(&mut self, outside: Outside) -> Result<PathBuf, MachineError> {
        self.roots.folders += 1;
        let path = Path::new(SYSTEM).join(format!("outside.{}", self.roots.folders));
        outside.attach(&path).tried("show a folder of this computer").map(|()| path)
    }

    /// Makes a folder that several hosts can mount. It has a disk of its own; see `shares`.
    pub fn share(&mut self, files: Files) -> Result<PathBuf, MachineError> {
        self.roots.folders += 1;
        let (path, files) = (Path::new(DISK).join(format!(".shared.{}", self.roots.folders)), files.synced());
        let share = self.lay_out_share(&path, files.disk, files.owners).tried("make a shared folder")?;
        self.roots.shares.push(share);
        Ok(path)
    }

    /// The path at which a host mounts something of a shared folder, if it does.
    pub(super) fn mount_of(&self, host: HostId, shared: &Path) -> Option<&str> {
        let is_it = |mount: &Mount| matches!(mount, Mount::Real(path, _) if path.starts_with(shared));
        self.roots.roots.get(&host)?.mounts.iter().find(|(_, mount)| is_it(mount)).map(|(at, _)| &at[..])
    }

    /// Gives a host without programs a disk with these files.
    pub fn fill(&mut self, host: HostId, files: Files) -> Result<(), MachineError> {
        self.roots.files.insert(host, files.synced());
        self.lay_out(host, self.first_disk(host), &super::Remover::OtherDisk)
    }

    /// The disk of a host before any program has run.
    pub(super) fn first_disk(&self, host: HostId) -> Disk {
        self.roots.files.get(&host).map_or_else(|| Disk::new(0), |files| files.disk.clone())
    }

    /// Further programs of a host have this root, and its user.
    pub fn set_root(&mut self, host: HostId, root: Root) {
        self.roots.roots.insert(host, root);
    }

    /// The first files of a new disk get their groups again.
    pub(super) fn give_first_owners(&mut self, host: HostId) {
        let owners = self.roots.files.get(&host).map(|files| files.owners.clone()).unwrap_or_default();
        self.give_owners(&self.folder(host, "disk"), &owners);
    }

    pub(super) fn give_owners(&mut self, folder: &Path, owners: &BTreeMap<String, [u32; 2]>) {
        for (path, owner) in owners {
            let Ok(file) = fs::symlink_metadata(below(folder, path)) else { continue };
            let (users, file) = (self.memory.users(), user::file(file.ino(), true));
            if users.owner(file)[0] == owner[0] & 0xffff {
                users.give(file, *owner);
            }
        }
    }

    /// The place of a path of a host's disk for the harness, whatever its root is.
    pub fn disk_path(&self, host: HostId, path: &str) -> PathBuf {
        below(&self.folder(host, "disk"), path)
    }

    /// The place of a path for the harness, if the host has a root of its own. A relative path begins at its home.
    pub(super) fn path_in_root(&self, host: HostId, path: &Path) -> Option<PathBuf> {
        let root = self.roots.roots.get(&host)?;
        Some(self.source(host, root, &Path::new(&root.home).join(path), 0))
    }

    /// The place of an absolute path for the harness, after all links, which it follows within the root of the host.
    /// `None` if the host has no root of its own, or if the links form a loop.
    pub fn follow_links(&self, host: HostId, path: &Path) -> Option<PathBuf> {
        let place =
            |path: &Path| self.path_in_root(host, path).map(|it| if path.starts_with(HERE) { path.into() } else { it });
        let parts = |path: &Path| path.iter().rev().map(PathBuf::from).collect::<Vec<_>>();
        let (mut done, mut rest, mut links) = (PathBuf::from("/"), parts(path), 0);
        while let Some(part) = rest.pop() {
            if part == Path::new("..") {
                done.pop();
                continue;
            }
            // The first part of an absolute path replaces all before it.
            done = done.join(part).components().collect();
            if let Ok(target) = fs::read_link(place(&done)?) {
                links = Some(links + 1).filter(|links| *links <= LINKS_MAX)?;
                done.pop();
                rest.extend(parts(&target));
            }
        }
        place(&done)
    }

    /// The path by which the harness reaches a path of a program. `None` for the files of an image and of its mounts,
    /// other than those in `/here`.
    pub(super) fn outside_of_image(&self, host: HostId, path: PathBuf) -> Option<PathBuf> {
        match self.path_in_root(host, &path).filter(|_| !path.starts_with(HERE)) {
            Some(source) => Some(source).filter(|source| source.starts_with(HERE)),
            None => Some(path),
        }
    }

    /// The place of a path, through the innermost mount. `skipped` parts at its end are not taken for a mount.
    fn source(&self, host: HostId, root: &Root, path: &Path, skipped: usize) -> PathBuf {
        let mounted = path.ancestors().skip(skipped).find_map(|at| root.mounts.get_key_value(at.to_str()?));
        let (at, folder) = match mounted {
            None => ("/", below(&self.folder(host, "disk"), &root.top)),
            Some((at, Mount::Disk(path, _))) => (&at[..], below(&self.folder(host, "disk"), path)),
            Some((at, Mount::Real(path, _))) => (&at[..], path.clone()),
            Some((at, Mount::Memory)) => (&at[..], self.folder(host, "run").join(at.replace('/', "-"))),
        };
        path.strip_prefix(at).unwrap_or(path).iter().fold(folder, |folder, part| folder.join(part))
    }

    /// Starts a program in the root of its host. `None` if the host has none of its own.
    pub(super) fn start_in_root(&mut self, host: HostId, program: &Program) -> Option<Result<ProgramId, MachineError>> {
        let root = self.roots.roots.get(&host)?;
        let mut identity = Identity { users: [root.owner[0]; 3], groups: [root.owner[1]; 3], ..Identity::default() };
        for (place, group) in identity.more_groups.iter_mut().zip(&root.groups) {
            (*place, identity.more) = (*group, identity.more + 1);
        }
        let input = if root.is_stdin_open { Input::Open } else { Input::Text };
        let view = self.view_of_root(host, root).tried("mount the folders of a machine");
        Some(view.and_then(|view| self.start_with(host, &with_own_libraries(program), input, identity, view)))
    }

    fn view_of_root(&self, host: HostId, root: &Root) -> io::Result<View> {
        fs::write(self.folder(host, "hostname"), format!("{}\n", root.name))?;
        // As in Docker, programs can change these files.
        for name in ["hosts", "resolv.conf"].into_iter().filter(|name| !self.folder(host, name).exists()) {
            fs::write(self.folder(host, name), fs::read(Path::new("/etc").join(name))?)?;
        }
        // Each user may write to this device. Only roots change the mode, so that other plans keep their traces.
        if Path::new("/dev/urandom").is_file() {
            fs::set_permissions("/dev/urandom", fs::Permissions::from_mode(0o666))?;
        }
        // The folders of the image itself are no mounts for programs.
        let listed = root.mounts.iter().filter(|(_, mount)| !matches!(mount, Mount::Real(_, true)));
        let listed = listed.map(|(at, it)| (&at[..], matches!(it, Mount::Memory), matches!(it, Mount::Disk(_, true))));
        root::proc::list_mounts(&self.folder(host, "proc"), listed)?;
        let of_machine = OF_MACHINE.into_iter().map(|(path, _)| path).chain(["/dev/shm"]).map(|path| match path {
            "/proc" | "/etc/hostname" | "/etc/hosts" | "/etc/resolv.conf" | "/dev/shm" => {
                (self.folder(host, path.rsplit('/').next().unwrap_or(path)), path, false)
            }
            _ => (path.into(), path, false),
        });
        let mut mounts: Vec<_> = of_machine.collect();
        for (at, mount) in &root.mounts {
            let source = self.source(host, root, Path::new(at), 0);
            if matches!(mount, Mount::Memory) && fs::create_dir(&source).is_ok() {
                root::share(&source)?;
            }
            // The disk has the places of mounts from its beginning. Folders in memory and shared ones do not.
            let place = self.source(host, root, Path::new(at), 1);
            if !place.starts_with(self.folder(host, "disk")) && !place.exists() {
                let missing = |error| io::Error::other(format!("{at} does not exist in the folder around it: {error}"));
                make_place(&place, source.is_dir()).map_err(missing)?;
            }
            mounts.push((source, at, matches!(mount, Mount::Disk(_, true) | Mount::Real(_, true))));
        }
        Ok(View::with_root(&root.name, &below(&self.folder(host, "disk"), &root.top), &mounts, &root.home))
    }
}

/// This program needs the C library of the computer, which the root lacks. So the computer's loader starts it.
fn with_own_libraries(program: &Program) -> Program {
    let (system, mut program) = (Path::new(SYSTEM), program.clone());
    if program.path != system.join("program") {
        return program;
    }
    let folder = system.join("libraries");
    if fs::create_dir(&folder).is_ok() {
        let maps = fs::read_to_string(format!("{}/self/maps", crate::kernel::outside::REAL_PROC)).unwrap_or_default();
        for library in maps.lines().filter_map(|line| Some(Path::new(&line[line.find('/')?..]))) {
            // The file `libc.so.6` may have its whole version in its name.
            let name = library.file_name().unwrap_or_default().to_string_lossy();
            let Some((stem, version)) = name.split_once(".so.") else { continue };
            let place = folder.join(format!("{stem}.so.{}", version.split('.').next().unwrap_or_default()));
            if !place.exists() {
                // Without it, the loader names the library.
                let _ = make_place(&place, false).map(|()| rustix::mount::mount_bind(library, &place));
            }
        }
    }
    let loader = folder.join("ld-linux-x86-64.so.2");
    if loader.exists() {
        let own = std::mem::replace(&mut program.path, loader);
        program
            .arguments
            .splice(..0, [Path::new("--library-path"), &folder, &own].map(|path| path.display().to_string()));
    }
    program
}

fn below(folder: &Path, path: &str) -> PathBuf {
    if path.is_empty() { folder.to_owned() } else { folder.join(path.trim_start_matches('/')) }
}

/// Makes the place of a mount.
fn make_place(path: &Path, is_folder: bool) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    if is_folder { fs::create_dir(path) } else { fs::write(path, "") }
}
