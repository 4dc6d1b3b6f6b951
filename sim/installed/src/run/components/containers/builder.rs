//! Assembles the disk and the root directory of a machine from its container image and its mounts.
//!
//! A machine that can be upgraded has two images, and so two roots on the same disk. Both mount the same volumes, so
//! the data survives an upgrade.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use harness::evidence::Term;
use images::Image;
use machine::{
    HERE,
    cluster::{Cluster, Content, Files, HostId, Mount, OF_MACHINE, Root},
};

use super::{InstalledImage, error::RootError, layout, user::User};
use crate::{
    run::components::assertions::{SDK_LIBRARY_BYTES, SDK_LIBRARY_DIR, SDK_LIBRARY_NAME},
    spec::{
        container::{self, Container, MountSource},
        terms::CoverageGap,
    },
};

/// The directory on a machine's disk that is the root of the image to upgrade to. The initial image's root is the top
/// of the disk.
const UPGRADED_ROOT_DIR: &str = "/.upgraded";

/// The directory on a machine's disk that stores the contents of each mount that is nested inside another mount.
const NESTED_MOUNTS_DIR: &str = "/.mounts";

/// The mounts that the system file and the image request for one root, keyed by mount point with links resolved.
type RequestedMounts = BTreeMap<String, container::Mount>;

/// Builds the disks and the root directories of all machines that have a container image. It also creates the volumes
/// that these machines share.
pub struct RootBuilder<'a> {
    cluster: &'a mut Cluster,
    /// For each bind-mount source that exists on the host, the path at which this process can read it.
    bind_paths: BTreeMap<PathBuf, PathBuf>,
    /// The mount sources that several mounts share, each with the path of its files once they have been created.
    shared: BTreeMap<MountSource, Option<PathBuf>>,
    /// The things that the run cannot check because of its mounts, for the summary's `not checked` lines.
    gaps: BTreeSet<Term>,
}

/// One machine's disk while it is being assembled.
#[derive(Default)]
struct DiskContents {
    files: Files,
    /// The storage of each mount so far, keyed by its mount point as written. The upgraded root reuses these.
    storage: BTreeMap<String, Storage>,
}

/// The location of the files behind a mount: the machine's disk, a path outside it, or memory.
struct Storage {
    mount: Mount,
    /// Whether the mount is a directory, and not a single file.
    is_dir: bool,
}

impl<'a> RootBuilder<'a> {
    /// Creates a builder. `bind_paths` maps each existing bind-mount source to the path at which it can be read, and
    /// `shared` lists the sources that several mounts share.
    pub fn new(
        cluster: &'a mut Cluster,
        bind_paths: BTreeMap<PathBuf, PathBuf>,
        shared: BTreeSet<MountSource>,
    ) -> Self {
        let shared = shared.into_iter().map(|source| (source, None)).collect();
        Self { cluster, bind_paths, shared, gaps: BTreeSet::new() }
    }

    /// Returns the things that the run cannot check because of its mounts: one for each shared directory.
    pub fn into_gaps(self) -> BTreeSet<Term> {
        self.gaps
    }

    /// Fills the disk of the machine called `name`, and returns a root file system, with its settings, for each of its
    /// `images`: the initial one, and then the one to upgrade to, if any.
    pub(super) fn build_machine(
        &mut self,
        host: HostId,
        name: &str,
        container: &Container,
        images: &[&Image],
    ) -> Result<Vec<InstalledImage>, RootError> {
        let mut disk = DiskContents::default();
        let mut installed = Vec::new();
        for (image, top) in images.iter().zip(["", UPGRADED_ROOT_DIR]) {
            let user = User::look_up(container, image)?;
            let mut root = Root {
                top: top.to_owned(),
                name: container.hostname.clone().unwrap_or_else(|| name.to_owned()),
                owner: user.owner,
                groups: user.groups.clone(),
                is_stdin_open: container.is_stdin_open,
                ..Root::default()
            };

            self.populate_root(container, image, &user, &mut disk, &mut root)?;
            installed.push(InstalledImage::new(container, image, root, &user));
        }
        self.cluster.fill(host, disk.files)?;
        Ok(installed)
    }

    /// Puts the files and the mount points of one image on the disk, below `root.top`. Sets the working directory and
    /// the mounts of `root`.
    fn populate_root(
        &mut self,
        container: &Container,
        image: &Image,
        user: &User,
        disk: &mut DiskContents,
        root: &mut Root,
    ) -> Result<(), RootError> {
        let top = root.top.clone();
        let working_dir =
            container.working_directory.as_ref().or(image.config.working_dir.as_ref()).map_or("/", String::as_str);
        let working_dir = resolve_links(image, working_dir)?;
        root.home = if working_dir.is_empty() { "/".to_owned() } else { working_dir.clone() };
        let is_working_dir_missing = image.tree.get(&working_dir).is_none();
        let mounts = requested_mounts(container, image)?;
        let sdk_library = format!("{}/{}", resolve_links(image, SDK_LIBRARY_DIR)?, SDK_LIBRARY_NAME);

        // The code below provides these paths, so they must not come from the image.
        let mut reserved: BTreeSet<String> = mounts.keys().cloned().collect();
        reserved.extend(OF_MACHINE.iter().map(|(path, _)| (*path).to_owned()));
        reserved.insert(sdk_library.clone());
        if is_working_dir_missing {
            reserved.insert(working_dir.clone());
        }
        let user_home = resolve_links(image, &user.home)?;
        layout::add_image(image, &reserved, &[&working_dir, &user_home], &mut disk.files, root)?;

        for (path, is_dir) in OF_MACHINE {
            layout::add_empty(&mut disk.files, &format!("{top}{path}"), is_dir);
        }
        disk.files.add(&format!("{top}{sdk_library}"), Content::File(SDK_LIBRARY_BYTES), 0o755, layout::ROOT_OWNER, 0);
        self.add_mounts(&mounts, image, disk, root)?;
        self.add_mount_points(&mounts, disk, root)?;
        if is_working_dir_missing {
            layout::add_empty(&mut disk.files, &format!("{top}{working_dir}"), true);
        }
        Ok(())
    }

    /// Adds `mounts` to `root`, and creates the storage of those that the machine does not have yet.
    fn add_mounts(
        &mut self,
        mounts: &RequestedMounts,
        image: &Image,
        disk: &mut DiskContents,
        root: &mut Root,
    ) -> Result<(), RootError> {
        for (target, mount) in mounts {
            if !disk.storage.contains_key(&mount.target) {
                // A nested mount hides files of the outer one, so it cannot store its own at the same path.
                let is_nested = parent_dirs(target).any(|dir| mounts.contains_key(dir));
                let disk_path = if is_nested {
                    format!("{NESTED_MOUNTS_DIR}/{}", disk.storage.len())
                } else {
                    format!("{}{target}", root.top)
                };
                let storage = self
                    .create_storage(mount, image, target, root.owner, &mut disk.files, &disk_path)
                    .map_err(|error| blame_bind_mount(&mount.source, error))?;
                disk.storage.insert(mount.target.clone(), storage);
            }
            root.mounts.insert(target.clone(), disk.storage[&mount.target].mount.clone());
        }
        Ok(())
    }

    /// Creates the empty file or directory on which each of `mounts` is mounted. Fails if one would have to be created
    /// inside a read-only bind mount, among the user's own files.
    fn add_mount_points(
        &self,
        mounts: &RequestedMounts,
        disk: &mut DiskContents,
        root: &Root,
    ) -> Result<(), RootError> {
        for (target, mount) in mounts {
            let is_dir = disk.storage[&mount.target].is_dir;
            let outer = parent_dirs(target).find_map(|dir| root.mounts.get_key_value(dir));

            // Inside a read-only bind mount of the user's own files, the mount point must already exist on the host.
            if let Some((outer_target, Mount::Real(outer_path, true))) = outer
                && let Some(container::Mount { source: MountSource::Path(outer_source), .. }) = mounts.get(outer_target)
                && self.bind_paths.get(outer_source) == Some(outer_path)
            {
                let relative = &target[outer_target.len() + 1..];
                if !outer_path.join(relative).exists() {
                    let host_path = outer_source.join(relative);
                    return Err(RootError::MissingMountPoint { target: target.clone(), host_path, is_dir });
                }
            }

            // A nested mount point is part of the outer mount, whose files may be elsewhere on the disk.
            let disk_path = match outer {
                Some((outer_target, Mount::Disk(outer_path, _))) => {
                    format!("{outer_path}{}", &target[outer_target.len()..])
                }
                _ => format!("{}{target}", root.top),
            };
            layout::add_empty(&mut disk.files, &disk_path, is_dir);
        }
        Ok(())
    }

    /// Creates the files behind `mount`, whose mount point in `image` is `target`.
    ///
    /// They normally go to `disk_path` in the machine's `files`, where a power loss can affect them. They belong to
    /// `owner`, a user and a group ID, unless they come from the image. A source that several mounts share gets a disk
    /// of its own. A host directory that is too large to copy is mounted read-only.
    fn create_storage(
        &mut self,
        mount: &container::Mount,
        image: &Image,
        target: &str,
        owner: [u32; 2],
        files: &mut Files,
        disk_path: &str,
    ) -> Result<Storage, RootError> {
        let source = &mount.source;
        let bind_path = if let MountSource::Path(path) = source { self.bind_paths.get(path) } else { None };
        let is_dir = !matches!(source, MountSource::Text(_)) && bind_path.is_none_or(|path| path.is_dir());
        let is_shared = self.shared.contains_key(source);

        // An earlier mount already created the files of this shared source.
        if let Some(Some(shared_path)) = self.shared.get(source) {
            return Ok(Storage { mount: Mount::Real(shared_path.clone(), mount.is_read_only), is_dir });
        }
        if matches!(source, MountSource::Memory) {
            return Ok(Storage { mount: Mount::Memory, is_dir: true });
        }
        let mut host_files = None;
        if let Some(bind_path) = bind_path {
            if bind_path == Path::new(HERE) {
                return Ok(Storage { mount: Mount::Real(HERE.into(), true), is_dir: true });
            }
            host_files = layout::list_host_files(bind_path, mount.is_read_only && !is_shared)?;
            // The files are too large to copy, so mount them read-only.
            if host_files.is_none() {
                return Ok(Storage { mount: Mount::Real(bind_path.clone(), true), is_dir });
            }
        }

        let add_contents = |files: &mut Files, path: &str| -> Result<(), RootError> {
            match (source, &host_files) {
                (_, Some(host_files)) => layout::copy_host_files(host_files, owner, files, path)?,
                (MountSource::Volume(_), None) => layout::add_volume(image, target, files, path)?,
                (MountSource::Text(text), None) => {
                    files.add(path, Content::File(text.as_bytes()), mount.mode.unwrap_or(0o444), owner, 0);
                }
                // The host path does not exist.
                _ => files.add(path, Content::Folder, 0o755, owner, 0),
            }
            Ok(())
        };
        if !is_shared {
            add_contents(files, disk_path)?;
            return Ok(Storage { mount: Mount::Disk(disk_path.to_owned(), mount.is_read_only), is_dir });
        }

        // The source may be a single file, so it becomes an entry in the shared disk's root directory, instead of that
        // directory itself.
        let mut shared_files = Files::default();
        add_contents(&mut shared_files, "/it")?;
        let shared_path = self.cluster.share(shared_files)?.join("it");
        self.shared.insert(source.clone(), Some(shared_path.clone()));
        if is_dir {
            self.gaps.insert(CoverageGap::SharedVolume.with(&[target]));
        }
        Ok(Storage { mount: Mount::Real(shared_path, mount.is_read_only), is_dir })
    }
}

/// Returns the mounts of a container: an anonymous volume for each one that its image declares, and the mounts from the
/// system file, which take precedence. Mounts on `/` and on paths that every machine provides, such as `/etc/hosts`,
/// are dropped.
fn requested_mounts(container: &Container, image: &Image) -> Result<RequestedMounts, RootError> {
    let image_volumes = image.config.volumes.iter().flat_map(BTreeMap::keys).map(|target| container::Mount {
        source: MountSource::Volume(None),
        target: target.clone(),
        is_read_only: false,
        mode: None,
    });
    let mut mounts = RequestedMounts::new();
    for mount in image_volumes.chain(container.mounts.iter().cloned()) {
        mounts.insert(resolve_links(image, &mount.target)?, mount);
    }
    mounts.retain(|target, _| !target.is_empty() && OF_MACHINE.iter().all(|(provided, _)| provided != target));
    Ok(mounts)
}

/// Returns `path` with the image's symbolic links resolved. The root directory is the empty string.
fn resolve_links(image: &Image, path: &str) -> Result<String, RootError> {
    image.tree.resolve(path).ok_or_else(|| RootError::LinkLoop { path: path.to_owned() })
}

/// Returns the directories that contain `path`, the innermost first.
fn parent_dirs(path: &str) -> impl Iterator<Item = &str> {
    Path::new(path).ancestors().skip(1).filter_map(Path::to_str)
}

/// Adds the host path and advice to an error from creating a mount's files, if the mount is a bind mount.
fn blame_bind_mount(source: &MountSource, error: RootError) -> RootError {
    match source {
        MountSource::Path(path) => RootError::UnreadableMount { path: path.clone(), source: Box::new(error) },
        _ => error,
    }
}
