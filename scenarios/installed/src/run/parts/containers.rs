//! The machines of a run that have an image: their disks, their roots and their programs.

mod layout;
mod login;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
};

use harness::evidence::Term;
use images::{Image, Store};
use machine::{
    HERE, Program,
    cluster::{Cluster, Content, Files, HostId, Mount, OF_MACHINE, Outside, Root},
};

use self::login::User;
use super::{assertions, commands::PATH};
use crate::{
    run::core::{Core, Stop, fail},
    spec::{
        SystemFile,
        container::{self, Container, Source},
        images::names,
        settings::Variables,
        terms::Gap,
    },
};

/// The directory of a disk that is the root of the image to upgrade to. Both roots have the same volumes.
const UPGRADED: &str = "/.upgraded";

/// The directory of a disk with the mounts that lie within others.
const INNER: &str = "/.mounts";

/// The variables of a run that give way to those of a service or an image.
const YIELDING: [&str; 8] =
    ["NODE", "NODES", "MEMBERS", "ADDRESSES", "ADDRESS", "PEER_ADDRESSES", "FIRST", "PYTHONUNBUFFERED"];

/// The machines with an image, by position.
#[derive(Default)]
pub struct Containers {
    releases: BTreeMap<usize, Vec<Release>>,
    /// For each machine, the position of the release that it runs.
    present: BTreeMap<usize, usize>,
    /// The mounts of directories around the system file.
    projects: BTreeSet<Project>,
}

/// A mount of the directory of the system file, or of one around it. Reenact writes its results there, so only the
/// files that programs use belong to the build.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Project {
    /// The path of the mount in the root of the machine, without links.
    target: String,
    /// The source of the mount, as the system file has it.
    source: PathBuf,
}

/// An image on a machine.
struct Release {
    root: Root,
    env: Variables,
    entrypoint: Vec<String>,
    command: Vec<String>,
    stop_signal: i32,
}

/// The images and the mounted paths of a system, opened before the cluster hides them.
pub struct Opened {
    images: Vec<(String, Image, Outside)>,
    /// Each mounted path of the host, opened. The directory of the system file has `None`, because Reenact writes its
    /// results there. It is mounted as `/here`, which leaves them out.
    paths: Vec<(PathBuf, Option<Outside>)>,
    /// The mounted paths that are the directory of the system file, or contain it.
    around: BTreeSet<PathBuf>,
}

/// The containers of the first `machines` machines, by position. The clients and the operator come after the nodes.
fn all(system: &SystemFile, machines: usize) -> Vec<(usize, &Container)> {
    let logins = system.nodes.iter().map(|node| &node.login).chain(std::iter::repeat(&system.client.login));
    logins.take(machines).enumerate().filter_map(|(host, login)| Some((host, login.container.as_deref()?))).collect()
}

/// The reason why a machine cannot get the files of its image.
#[derive(Debug, thiserror::Error)]
pub enum ImageError {
    #[error("cannot mount {}: {error}", .path.display())]
    Mount { path: PathBuf, error: io::Error },
    #[error("the cache has lost the image `{0}`; run the command again")]
    Lost(String),
    #[error("`{machine}` cannot start: {error}")]
    Start { machine: String, error: io::Error },
    #[error(transparent)]
    Machine(#[from] machine::MachineError),
}

impl Opened {
    pub fn new(system: &SystemFile) -> Result<Self, ImageError> {
        let open =
            |path: &Path| Outside::open(path).map_err(|error| ImageError::Mount { path: path.to_owned(), error });
        let mut opened = Self { images: Vec::new(), paths: Vec::new(), around: BTreeSet::new() };
        for name in names(system) {
            let image = system.digests.get(name).and_then(|digest| Store::of_user().cached(digest));
            let image = image.ok_or_else(|| ImageError::Lost(name.to_owned()))?;
            let outside = open(&image.folder)?;
            opened.images.push((name.to_owned(), image, outside));
        }
        let sources =
            all(system, system.nodes.len()).into_iter().flat_map(|(_, own)| &own.mounts).map(|mount| &mount.source);
        let folder = Path::new(&system.folder);
        for source in sources.collect::<BTreeSet<_>>() {
            let Source::Path(path) = source else { continue };
            // A missing path is an empty directory, as in Docker.
            let Ok(real) = folder.join(path).canonicalize() else { continue };
            let is_other = folder.canonicalize().is_ok_and(|folder| folder != real);
            opened.around.extend(folder.canonicalize().is_ok_and(|it| it.starts_with(&real)).then(|| path.clone()));
            opened.paths.push((path.clone(), is_other.then(|| open(&real)).transpose()?));
        }
        Ok(opened)
    }

    /// Gives each machine with an image its disk, its root and its names. Also returns what the run cannot check.
    pub fn install(
        self,
        names: &[String],
        system: &SystemFile,
        cluster: &mut Cluster,
    ) -> Result<(Containers, BTreeSet<Term>), ImageError> {
        let containers = all(system, names.len());
        let mut maker = Maker { cluster, paths: BTreeMap::new(), shared: BTreeMap::new(), gaps: BTreeSet::new() };
        let mut images = BTreeMap::new();
        for (name, mut image, outside) in self.images {
            image.folder = maker.cluster.show(outside)?;
            images.insert(name, image);
        }
        for (path, outside) in self.paths {
            let shown = outside.map_or(Ok(HERE.into()), |outside| maker.cluster.show(outside));
            maker.paths.insert(path, shown?);
        }
        let mounts: Vec<_> = containers.iter().flat_map(|(_, own)| &own.mounts).collect();
        for mount in mounts.iter().filter(|mount| matches!(mount.source, Source::Volume(Some(_)) | Source::Path(_))) {
            if !mount.is_read_only && mounts.iter().filter(|other| other.source == mount.source).count() > 1 {
                maker.shared.insert(mount.source.clone(), None);
            }
        }
        let mut releases = BTreeMap::new();
        let mut projects = BTreeSet::new();
        for (host, container) in &containers {
            let own: Vec<&Image> = container.images.iter().map(|name| &images[name]).collect();
            let made = maker.machine(*host as HostId, &names[*host], container, &own);
            releases.insert(*host, made.map_err(|error| ImageError::Start { machine: names[*host].clone(), error })?);
            for mount in &container.mounts {
                if let Source::Path(source) = &mount.source
                    && self.around.contains(source)
                {
                    let targets = own.iter().filter_map(|image| image.tree.resolve(&mount.target));
                    projects.extend(targets.map(|target| Project { target, source: source.clone() }));
                }
            }
        }
        let gaps = maker.gaps;
        projects.iter().try_for_each(|it| cluster.watch_directory(&it.target))?;
        let further = |(host, own): &(usize, &Container)| {
            let kind = system.nodes.get(*host).map_or("client", |node| &node.kind);
            let number = names[*host].strip_prefix(kind).and_then(|rest| rest.strip_prefix('-')).unwrap_or("1");
            let all = own.hostname.iter().chain(&own.aliases).map(|name| name.replace(container::NUMBER, number));
            (*host as HostId, own.address, all.collect())
        };
        cluster.name_hosts(containers.iter().map(further).collect())?;
        Ok((Containers { releases, present: BTreeMap::new(), projects }, gaps))
    }
}

/// Makes the disks and the roots.
struct Maker<'a> {
    cluster: &'a mut Cluster,
    /// The place of each path of this host that exists.
    paths: BTreeMap<PathBuf, PathBuf>,
    /// The things that are mounted more than once, and their places once they are made.
    shared: BTreeMap<Source, Option<PathBuf>>,
    gaps: BTreeSet<Term>,
}

impl Maker<'_> {
    fn machine(
        &mut self,
        host: HostId,
        name: &str,
        container: &Container,
        images: &[&Image],
    ) -> io::Result<Vec<Release>> {
        let mut files = Files::default();
        let mut releases = Vec::new();
        let mut made = BTreeMap::new();
        for (image, top) in images.iter().zip(["", UPGRADED]) {
            let resolve = |path: &str| {
                image.tree.resolve(path).ok_or_else(|| io::Error::other(format!("the links in {path} form a loop")))
            };
            let user = User::of(container, image).map_err(io::Error::other)?;
            let home =
                resolve(container.folder.as_ref().or(image.config.working_dir.as_ref()).map_or("/", String::as_str))?;
            let mut root = Root::default();
            (root.top, root.home) = (top.to_owned(), if home.is_empty() { "/".to_owned() } else { home.clone() });
            root.name = container.hostname.clone().unwrap_or_else(|| name.to_owned());
            (root.owner, root.groups) = (user.owner, user.groups.clone());
            root.is_stdin_open = container.is_stdin_open;

            let volume = |target: &String| container::Mount {
                source: Source::Volume(None),
                target: target.clone(),
                is_read_only: false,
                mode: None,
            };
            let of_image = image.config.volumes.iter().flat_map(BTreeMap::keys).map(volume);
            let mounts =
                of_image.chain(container.mounts.iter().cloned()).map(|mount| Ok((resolve(&mount.target)?, mount)));
            let mut mounts = mounts.collect::<io::Result<BTreeMap<_, _>>>()?;
            mounts.retain(|target, _| !target.is_empty() && OF_MACHINE.iter().all(|(own, _)| own != target));
            let library = format!("{}/{}", resolve(assertions::LIBRARY_FOLDER)?, assertions::LIBRARY.0);
            let own = OF_MACHINE.iter().map(|(path, _)| (*path).to_owned()).chain([library.clone()]);
            let missing_home = image.tree.get(&home).is_none().then(|| home.clone());
            let places = mounts.keys().cloned().chain(own).chain(missing_home).collect();

            layout::image(image, &places, &[&home, &resolve(&user.home)?], &mut files, &mut root)?;
            for (path, is_folder) in OF_MACHINE {
                layout::add_place(&mut files, &format!("{top}{path}"), is_folder);
            }
            files.add(&format!("{top}{library}"), Content::File(assertions::LIBRARY.1), 0o755, [0; 2], 0);
            for (target, mount) in &mounts {
                // A mount within another hides the files of that one, so it needs a directory of its own.
                let is_inner = Path::new(target)
                    .ancestors()
                    .skip(1)
                    .any(|at| at.to_str().is_some_and(|at| mounts.contains_key(at)));
                let place = if is_inner { format!("{INNER}/{}", made.len()) } else { format!("{top}{target}") };
                if !made.contains_key(&mount.target) {
                    let thing = self.mount(mount, (image, target), user.owner, (&mut files, &place));
                    made.insert(mount.target.clone(), thing.map_err(|error| unreadable(&mount.source, error))?);
                }
                root.mounts.insert(target.clone(), made[&mount.target].0.clone());
            }
            for (target, mount) in &mounts {
                // The place of a mount lies in the one around it, which may be on the disk under another path.
                let outer =
                    Path::new(target).ancestors().skip(1).find_map(|at| root.mounts.get_key_value(at.to_str()?));
                if let Some((at, Mount::Real(real, true))) = outer
                    && let Some(container::Mount { source: Source::Path(path), .. }) = mounts.get(at)
                    && self.paths.get(path) == Some(real)
                {
                    require_place(target, (path, real), &target[at.len() + 1..], made[&mount.target].1)?;
                }
                let place = match outer {
                    Some((at, Mount::Disk(path, _))) => format!("{path}{}", &target[at.len()..]),
                    _ => format!("{top}{target}"),
                };
                layout::add_place(&mut files, &place, made[&mount.target].1);
            }
            if image.tree.get(&home).is_none() {
                layout::add_place(&mut files, &format!("{top}{home}"), true);
            }
            releases.push(release(container, image, root, user));
        }
        self.cluster.fill(host, files).map_err(io::Error::other)?;
        Ok(releases)
    }

    /// Creates the source of a mount, on the machine's disk unless another machine shares it. Also returns whether it
    /// is a directory.
    fn mount(
        &mut self,
        container::Mount { source, is_read_only, mode, .. }: &container::Mount,
        (image, target): (&Image, &str),
        owner: [u32; 2],
        (files, place): (&mut Files, &str),
    ) -> io::Result<(Mount, bool)> {
        let real = if let Source::Path(path) = source { self.paths.get(path) } else { None };
        let mut listing = None;
        let is_folder = !matches!(source, Source::Text(_)) && real.is_none_or(|real| real.is_dir());
        match (source, real, self.shared.get(source)) {
            (_, _, Some(Some(shared))) => return Ok((Mount::Real(shared.clone(), *is_read_only), is_folder)),
            (Source::Memory, ..) => return Ok((Mount::Memory, true)),
            (_, Some(real), _) if real == Path::new(HERE) => return Ok((Mount::Real(HERE.into(), true), true)),
            (_, Some(real), _) => match layout::listing(real, *is_read_only && !self.shared.contains_key(source))? {
                None => return Ok((Mount::Real(real.clone(), true), is_folder)),
                found => listing = found,
            },
            _ => {}
        }
        let fill = |files: &mut Files, to: &str| match (source, &listing) {
            (_, Some(listing)) => layout::copy_listed(listing, owner, files, to),
            (Source::Volume(_), _) => layout::volume(image, target, files, to),
            (Source::Text(text), _) => {
                files.add(to, Content::File(text.as_bytes()), mode.unwrap_or(0o444), owner, 0);
                Ok(())
            }
            _ => {
                files.add(to, Content::Folder, 0o755, owner, 0);
                Ok(())
            }
        };
        if !self.shared.contains_key(source) {
            return fill(files, place).map(|()| (Mount::Disk(place.to_owned(), *is_read_only), is_folder));
        }
        let mut own = Files::default();
        fill(&mut own, "/it")?;
        let shared = self.cluster.share(own).map_err(io::Error::other)?.join("it");
        self.shared.insert(source.clone(), Some(shared.clone()));
        self.gaps.extend(is_folder.then(|| Gap::SharedVolume.with(&[target])));
        Ok((Mount::Real(shared, *is_read_only), is_folder))
    }
}

/// Fails if a read-only bind mount lacks the place of a mount within it. Docker creates that place among the user's
/// files, which Reenact never changes. `path` is the source as the user wrote it, and `real` its place for the harness.
fn require_place(target: &str, (path, real): (&Path, &Path), inner: &str, is_folder: bool) -> io::Result<()> {
    if real.join(inner).exists() {
        return Ok(());
    }
    let kind = if is_folder { "directory" } else { "file" };
    let path = path.join(inner);
    let remedy = format!("create the empty {kind} {}", path.display());
    Err(io::Error::other(format!("the mount at {target} has no place in the read-only mount around it; {remedy}")))
}

/// Names the path behind an error. `docker compose up` leaves directories that only the user of a database can read.
fn unreadable(source: &Source, error: io::Error) -> io::Error {
    let Source::Path(path) = source else { return error };
    let remedy = "remove it, make it readable, or use a volume in its place";
    io::Error::other(format!("cannot read all files of the mount {}: {error}; {remedy}", path.display()))
}

fn release(container: &Container, image: &Image, root: Root, user: User) -> Release {
    let config = &image.config;
    let first = [("PATH", PATH), ("HOME", &user.home), ("HOSTNAME", &root.name)];
    let of_image = config.env.iter().flatten().filter_map(|variable| variable.split_once('='));
    let env = first.into_iter().chain(of_image).map(|(name, value)| (name.to_owned(), value.to_owned()));
    let entrypoint = container.entrypoint.as_ref().or(config.entrypoint.as_ref()).into_iter().flatten();
    // The arguments of an image belong to its own entry point.
    let has_own = container.entrypoint.as_ref().is_some_and(|own| !own.is_empty());
    Release {
        env: env.chain(container.env.iter().cloned()).collect(),
        entrypoint: entrypoint.skip_while(|word| word.is_empty()).cloned().collect(),
        command: config.cmd.clone().filter(|_| !has_own).unwrap_or_default(),
        stop_signal: container
            .stop_signal
            .or_else(|| container::signal(config.stop_signal.as_ref()?))
            .unwrap_or(libc::SIGTERM),
        root,
    }
}

impl Containers {
    fn release(&self, host: usize) -> Option<&Release> {
        let all = self.releases.get(&host)?;
        all.get(self.present.get(&host).copied().unwrap_or(0)).or(all.first())
    }

    /// Whether a machine has an image.
    pub fn has(&self, host: usize) -> bool {
        self.releases.contains_key(&host)
    }

    /// The files that programs have used through mounts of the directories around the system file, as paths from
    /// `/here`. Those that a program has created do not exist on the host.
    pub fn used_files(&self, cluster: &mut Cluster) -> Vec<PathBuf> {
        let used = cluster.watched_files();
        let mut all = Vec::new();
        for Project { target, source } in &self.projects {
            let inner = used.iter().filter_map(|path| path.strip_prefix(target).ok());
            all.extend(inner.map(|inner| Path::new(HERE).join(source).join(inner).components().collect::<PathBuf>()));
        }
        all
    }

    /// The signal that asks the program of a machine to stop.
    pub fn stop_signal(&self, host: usize) -> i32 {
        self.release(host).map_or(libc::SIGTERM, |release| release.stop_signal)
    }

    /// Chooses the release whose image a node has from now on.
    pub fn switch(&mut self, node: usize, is_upgraded: bool) {
        self.present.insert(node, is_upgraded.into());
    }

    /// A program as it runs on a machine: in the root of its image and with its variables, if it has one. `is_server`
    /// says whether it is the program of a node.
    pub fn enter(&self, core: &mut Core<'_>, host: usize, is_server: bool, program: &Program) -> Result<Program, Stop> {
        let mut program = program.clone();
        program.environment.splice(..0, assertions::variables());
        let Some(release) = self.release(host) else { return Ok(program) };
        let mut root = release.root.clone();
        root.is_stdin_open &= is_server;
        core.cluster.set_root(host as HostId, root);
        // The variables of the system come after those of the image. But the image knows where its programs are.
        let path = release.env.iter().rfind(|(name, _)| name == "PATH").map_or(PATH, |(_, value)| value);
        for (_, value) in program.environment.iter_mut().filter(|(name, _)| name == "PATH") {
            *value = value.replace(PATH, path);
        }
        // Clients need their other variables.
        let yielding = if host < core.system.nodes.len() { &YIELDING[..] } else { &YIELDING[..4] };
        let is_own = |name: &str| yielding.contains(&name) && release.env.iter().any(|(own, _)| own == name);
        program.environment.retain(|(name, _)| !is_own(name));
        program.environment.splice(..0, release.env.iter().cloned());
        let listed = program.arguments.get(1).filter(|_| program.path == Path::new("/bin/sh"));
        let Some(mut words) = listed.and_then(|text| serde_json::from_str::<Vec<String>>(text).ok()) else {
            return Ok(program);
        };
        if is_server {
            words = [&release.entrypoint[..], if words.is_empty() { &release.command } else { &words }].concat();
        }
        let Some((path, arguments)) = words.split_first() else {
            return fail("commands", format!("`{}` has no command, and neither has its image", core.name(host)));
        };
        Ok(Program { path: path.into(), arguments: arguments.to_vec(), ..program })
    }

    /// The error of a program that its machine could not start.
    pub fn cannot_start(&self, core: &Core<'_>, host: usize, program: &Program, error: machine::MachineError) -> Stop {
        let remedy = match error.kind() {
            io::ErrorKind::NotFound if program.path == Path::new("/bin/sh") => {
                "its image has no shell; write the command as a list"
            }
            io::ErrorKind::NotFound => "its image lacks this program, or the interpreter that the program names",
            io::ErrorKind::PermissionDenied => "the file is not executable",
            _ => return error.into(),
        };
        let detail = format!("`{}` cannot start {}: {remedy}", core.name(host), program.path.display());
        if self.has(host) { Stop::Failed(harness::run::Failure::harness("commands", detail)) } else { error.into() }
    }
}
