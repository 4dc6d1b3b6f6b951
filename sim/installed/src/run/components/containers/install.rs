//! Installs the container images of a system file on its machines, before any program runs.
//!
//! This takes two stages, because creating the cluster hides the host's files. The images and the bind-mounted paths
//! are opened before that, and mounted afterwards.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    path::{Path, PathBuf},
};

use harness::evidence::Term;
use images::{Image, Store};
use machine::{
    HERE,
    cluster::{Cluster, HostId, Outside},
};

use super::{Containers, ProjectMount, builder::RootBuilder, error::ImageError};
use crate::spec::{
    SystemFile,
    container::{self, Container, MountSource},
    images::names,
};

/// Handles to the container images and the bind-mounted host paths of a system file. They are opened before the cluster
/// is created, because it hides the host's files.
pub struct ContainerSources {
    /// Each image with its name in the system file, and a handle to the directory in which it is unpacked.
    images: Vec<(String, Image, Outside)>,
    /// Each existing bind-mount source, as written in the system file, with a handle to it. The system file's own
    /// directory has `None`: Reenact writes its results there, so machines get `/here` instead, which omits them.
    bind_sources: Vec<(PathBuf, Option<Outside>)>,
    /// The bind-mount sources that are the system file's directory, or one of its ancestors.
    project_sources: BTreeSet<PathBuf>,
}

impl ContainerSources {
    /// Opens the cached images and the bind-mounted host paths that `system` uses.
    pub fn new(system: &SystemFile) -> Result<Self, ImageError> {
        let mut opened = Self { images: Vec::new(), bind_sources: Vec::new(), project_sources: BTreeSet::new() };
        for name in names(system) {
            let image = system.digests.get(name).and_then(|digest| Store::of_user().cached(digest));
            let image = image.ok_or_else(|| ImageError::NotInCache(name.to_owned()))?;
            let handle = open(&image.folder)?;
            opened.images.push((name.to_owned(), image, handle));
        }

        let node_containers = containers_by_host(system, system.nodes.len());
        let mounts = node_containers.into_iter().flat_map(|(_, container)| &container.mounts);
        let sources: BTreeSet<&MountSource> = mounts.map(|mount| &mount.source).collect();
        let project_dir = Path::new(&system.directory);
        for source in sources {
            let MountSource::Path(path) = source else { continue };
            // A missing path becomes an empty directory, as in Docker.
            let Ok(canonical) = project_dir.join(path).canonicalize() else { continue };
            let is_other_path = project_dir.canonicalize().is_ok_and(|dir| dir != canonical);
            let contains_project = project_dir.canonicalize().is_ok_and(|dir| dir.starts_with(&canonical));
            if contains_project {
                opened.project_sources.insert(path.clone());
            }
            let handle = if is_other_path { Some(open(&canonical)?) } else { None };
            opened.bind_sources.push((path.clone(), handle));
        }
        Ok(opened)
    }

    /// Gives each machine that has an image its disk, its root directory and its DNS names. `machine_names` lists all
    /// machines of the run. Returns the installed images, and the things that the run cannot check, such as a shared
    /// volume.
    pub fn install(
        self,
        machine_names: &[String],
        system: &SystemFile,
        cluster: &mut Cluster,
    ) -> Result<(Containers, BTreeSet<Term>), ImageError> {
        let mut images = BTreeMap::new();
        for (name, mut image, handle) in self.images {
            image.folder = cluster.show(handle)?;
            images.insert(name, image);
        }
        let mut bind_paths = BTreeMap::new();
        for (source, handle) in self.bind_sources {
            let visible_path = match handle {
                Some(handle) => cluster.show(handle)?,
                None => HERE.into(),
            };
            bind_paths.insert(source, visible_path);
        }

        let containers = containers_by_host(system, machine_names.len());
        let mut builder = RootBuilder::new(cluster, bind_paths, shared_sources(&containers));
        let mut installed = Containers::default();
        for &(host, container) in &containers {
            let name = &machine_names[host];
            let machine_images: Vec<&Image> = container.images.iter().map(|image| &images[image]).collect();
            let built = builder
                .build_machine(host as HostId, name, container, &machine_images)
                .map_err(|source| ImageError::Root { machine: name.clone(), source })?;
            installed.images.insert(host, built);

            for mount in &container.mounts {
                if let MountSource::Path(source) = &mount.source
                    && self.project_sources.contains(source)
                {
                    for target in machine_images.iter().filter_map(|image| image.tree.resolve(&mount.target)) {
                        installed.project_mounts.insert(ProjectMount { target, source: source.clone() });
                    }
                }
            }
        }
        let gaps = builder.into_gaps();

        for mount in &installed.project_mounts {
            cluster.watch_directory(&mount.target)?;
        }
        let identities =
            containers.iter().map(|&(host, container)| network_identity(system, host, &machine_names[host], container));
        cluster.name_hosts(identities.collect())?;
        Ok((installed, gaps))
    }
}

/// Opens a host path, so that it can still be mounted after the cluster has hidden the host's files.
fn open(path: &Path) -> Result<Outside, ImageError> {
    Outside::open(path).map_err(|source| ImageError::Mount { path: path.to_owned(), source })
}

/// Returns the index and the container settings of each machine that has an image, among the first `machine_count`. The
/// machines after the nodes run the clients and the admin commands, and all use the settings in `[client]`.
fn containers_by_host(system: &SystemFile, machine_count: usize) -> Vec<(usize, &Container)> {
    let logins = system.nodes.iter().map(|node| &node.login).chain(std::iter::repeat(&system.client.login));
    let logins = logins.take(machine_count).enumerate();
    logins.filter_map(|(host, login)| Some((host, login.container.as_deref()?))).collect()
}

/// Returns the named volumes and host paths that are mounted more than once, and writable at least once. All their
/// mounts must see the same files.
fn shared_sources(containers: &[(usize, &Container)]) -> BTreeSet<MountSource> {
    let mounts: Vec<_> = containers.iter().flat_map(|(_, container)| &container.mounts).collect();
    let mut shared = BTreeSet::new();
    for mount in &mounts {
        let can_be_shared = matches!(mount.source, MountSource::Volume(Some(_)) | MountSource::Path(_));
        let mount_count = mounts.iter().filter(|other| other.source == mount.source).count();
        if can_be_shared && !mount.is_read_only && mount_count > 1 {
            shared.insert(mount.source.clone());
        }
    }
    shared
}

/// Returns the id of the machine called `name`, its fixed IP address if it has one, and its additional DNS names. A `#`
/// in such a name stands for the machine's number, which is 2 for `db-2`.
fn network_identity(
    system: &SystemFile,
    host: usize,
    name: &str,
    container: &Container,
) -> (HostId, Option<Ipv4Addr>, Vec<String>) {
    let kind = system.nodes.get(host).map_or("client", |node| &node.kind);
    let number = name.strip_prefix(kind).and_then(|rest| rest.strip_prefix('-')).unwrap_or("1");
    let aliases = container.hostname.iter().chain(&container.aliases);
    (
        host as HostId,
        container.address,
        aliases.map(|alias| alias.replace(container::MACHINE_NUMBER_PLACEHOLDER, number)).collect(),
    )
}
