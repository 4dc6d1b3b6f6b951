//! The machines of a run that have an image: their disks, their programs, and the order of the first starts.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    process::ExitStatus,
};

use harness::{
    event::{Exit, Text},
    plan::Nanos,
};
use images::{Image, Store};
use machine::{
    HERE, Program,
    cluster::{Cluster, Content, Files, HostId, Mount, OF_MACHINE, Outside, Root},
};

use super::{Stop, World, assertions, commands::PATH, programs::Owner, world::Phase};
use crate::{
    containers::{self, layout, login::User},
    description::{
        Description,
        container::{self, Container, Source, State},
        settings::{Restart, Settings, Variables},
    },
    last_words::shown,
};

/// The folder of a disk that is the root of the image to upgrade to. Both roots have the same volumes.
const UPGRADED: &str = "/.upgraded";

/// The folder of a disk with the mounts that lie within others.
const INNER: &str = "/.mounts";

/// The words for `EROFS`, whose first letter differs among languages.
const READ_ONLY: &str = "ead-only file system";

/// An end within this time after these words is their effect.
const EFFECT: Nanos = Nanos::secs(1);

/// The time between two looks at the machines that another one waits for.
const AGAIN: Nanos = Nanos::millis(250);

/// The machines with an image, by position.
#[derive(Default)]
pub struct Containers {
    releases: BTreeMap<usize, Vec<Release>>,
    /// The position of the release that each runs.
    present: BTreeMap<usize, usize>,
    /// The last line of each machine about a write to a read-only folder, and its time.
    refused: BTreeMap<usize, (u64, String)>,
    /// The machines whose program has done its work.
    pub done: BTreeSet<usize>,
    /// Things that the run cannot judge.
    pub gaps: BTreeSet<String>,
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
    /// The folder of the system file is `None`. Reenact writes its results there, and `/here` leaves them out.
    paths: Vec<(PathBuf, Option<Outside>)>,
}

/// The containers of the first machines. Those of the clients and of the operator come after the nodes.
fn all(settings: &Settings, machines: usize) -> Vec<(usize, &Container)> {
    let logins = settings.nodes.iter().map(|node| &node.login).chain(std::iter::repeat(&settings.client));
    logins.take(machines).enumerate().filter_map(|(host, login)| Some((host, login.container.as_deref()?))).collect()
}

impl Opened {
    pub fn new(system: &Description, settings: &Settings) -> Result<Self, String> {
        let open =
            |path: &Path| Outside::open(path).map_err(|error| format!("cannot mount {}: {error}", path.display()));
        let mut opened = Self { images: Vec::new(), paths: Vec::new() };
        for name in containers::names(settings) {
            let image = settings.digests.get(name).and_then(|digest| Store::of_user().cached(digest));
            let image = image.ok_or_else(|| format!("the cache has lost the image `{name}`; run the command again"))?;
            let outside = open(&image.folder)?;
            opened.images.push((name.to_owned(), image, outside));
        }
        let sources =
            all(settings, settings.nodes.len()).into_iter().flat_map(|(_, own)| &own.mounts).map(|mount| &mount.source);
        let folder = Path::new(&system.folder);
        for source in sources.collect::<BTreeSet<_>>() {
            let Source::Path(path) = source else { continue };
            // A missing path is an empty folder, as in Docker.
            let Ok(real) = folder.join(path).canonicalize() else { continue };
            let is_other = folder.canonicalize().is_ok_and(|folder| folder != real);
            opened.paths.push((path.clone(), is_other.then(|| open(&real)).transpose()?));
        }
        Ok(opened)
    }

    /// Gives each machine with an image its disk, its root and its names.
    pub fn install(self, names: &[String], settings: &Settings, cluster: &mut Cluster) -> Result<Containers, String> {
        let containers = all(settings, names.len());
        let mut maker = Maker { cluster, paths: BTreeMap::new(), shared: BTreeMap::new(), gaps: BTreeSet::new() };
        let mut images = BTreeMap::new();
        for (name, mut image, outside) in self.images {
            image.folder = maker.cluster.show(outside).map_err(|error| error.to_string())?;
            images.insert(name, image);
        }
        for (path, outside) in self.paths {
            let shown = outside.map_or(Ok(HERE.into()), |outside| maker.cluster.show(outside));
            maker.paths.insert(path, shown.map_err(|error| error.to_string())?);
        }
        let mounts: Vec<_> = containers.iter().flat_map(|(_, own)| &own.mounts).collect();
        for mount in mounts.iter().filter(|mount| matches!(mount.source, Source::Volume(Some(_)) | Source::Path(_))) {
            if !mount.is_read_only && mounts.iter().filter(|other| other.source == mount.source).count() > 1 {
                maker.shared.insert(mount.source.clone(), None);
            }
        }
        let mut releases = BTreeMap::new();
        for (host, container) in &containers {
            let own: Vec<&Image> = container.images.iter().map(|name| &images[name]).collect();
            let made = maker.machine(*host as HostId, &names[*host], container, &own);
            releases.insert(*host, made.map_err(|error| format!("`{}` cannot start: {error}", names[*host]))?);
        }
        let gaps = maker.gaps;
        let further = |(host, own): &(usize, &Container)| {
            (*host as HostId, own.address, own.hostname.iter().chain(&own.aliases).cloned().collect())
        };
        cluster.name_hosts(containers.iter().map(further).collect()).map_err(|error| error.to_string())?;
        Ok(Containers { releases, gaps, ..Containers::default() })
    }
}

/// Makes the disks and the roots.
struct Maker<'a> {
    cluster: &'a mut Cluster,
    /// The place of each path of this computer that exists.
    paths: BTreeMap<PathBuf, PathBuf>,
    /// The things that are mounted more than once, and their places once they are made.
    shared: BTreeMap<Source, Option<PathBuf>>,
    gaps: BTreeSet<String>,
}

impl Maker<'_> {
    fn machine(
        &mut self,
        host: HostId,
        name: &str,
        container: &Container,
        images: &[&Image],
    ) -> io::Result<Vec<Release>> {
        let (mut files, mut releases, mut made) = (Files::default(), Vec::new(), BTreeMap::new());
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
                // A mount within another hides the files of that one, so it needs a folder of its own.
                let is_inner = Path::new(target)
                    .ancestors()
                    .skip(1)
                    .any(|at| at.to_str().is_some_and(|at| mounts.contains_key(at)));
                let place = if is_inner { format!("{INNER}/{}", made.len()) } else { format!("{top}{target}") };
                if !made.contains_key(&mount.target) {
                    made.insert(
                        mount.target.clone(),
                        self.mount(mount, (image, target), user.owner, (&mut files, &place))?,
                    );
                }
                root.mounts.insert(target.clone(), made[&mount.target].0.clone());
            }
            for (target, mount) in &mounts {
                // The place of a mount lies in the one around it, which may be on the disk under another path.
                let outer =
                    Path::new(target).ancestors().skip(1).find_map(|at| root.mounts.get_key_value(at.to_str()?));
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

    /// Makes the thing behind a mount, on the disk if no other machine has it. Also says whether it is a folder.
    fn mount(
        &mut self,
        container::Mount { source, is_read_only, .. }: &container::Mount,
        (image, target): (&Image, &str),
        owner: [u32; 2],
        (files, place): (&mut Files, &str),
    ) -> io::Result<(Mount, bool)> {
        let (real, mut listing) = (if let Source::Path(path) = source { self.paths.get(path) } else { None }, None);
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
                files.add(to, Content::File(text.as_bytes()), 0o444, owner, 0);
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
        self.gaps.extend(is_folder.then(|| format!("lost writes in {target}: machines share it, so it loses none")));
        Ok((Mount::Real(shared, *is_read_only), is_folder))
    }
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

    /// The signal that asks the program of a machine to stop.
    pub fn stop_signal(&self, host: usize) -> i32 {
        self.release(host).map_or(libc::SIGTERM, |release| release.stop_signal)
    }

    /// Looks at a line of a log.
    pub fn note(&mut self, host: usize, line: &str, at_ns: u64) {
        if self.has(host) && line.contains(READ_ONLY) {
            self.refused.insert(host, (at_ns, shown(line)));
        }
    }
}

impl World<'_> {
    /// A program as it runs on a machine: in the root of its image and with its variables, if it has one.
    pub fn in_container(&mut self, host: usize, owner: Owner, program: &Program) -> Result<Program, Stop> {
        let mut program = program.clone();
        program.environment.splice(..0, assertions::variables());
        if owner == Owner::Server(host) {
            self.containers.present.insert(host, self.servers[host].wants_upgrade.into());
            self.containers.refused.remove(&host);
        }
        let Some(release) = self.containers.release(host) else { return Ok(program) };
        let mut root = release.root.clone();
        root.is_stdin_open &= owner == Owner::Server(host);
        self.cluster.set_root(host as HostId, root);
        // The variables of the system come after those of the image. But the image knows where its programs are.
        let path = release.env.iter().rfind(|(name, _)| name == "PATH").map_or(PATH, |(_, value)| value);
        for (_, value) in program.environment.iter_mut().filter(|(name, _)| name == "PATH") {
            *value = value.replace(PATH, path);
        }
        let is_own = |name: &str| ["NODE", "NODES"].contains(&name) && release.env.iter().any(|(own, _)| own == name);
        program.environment.retain(|(name, _)| !is_own(name));
        program.environment.splice(..0, release.env.iter().cloned());
        let listed = program.arguments.get(1).filter(|_| program.path == Path::new("/bin/sh"));
        let Some(mut words) = listed.and_then(|text| serde_json::from_str::<Vec<String>>(text).ok()) else {
            return Ok(program);
        };
        if owner == Owner::Server(host) {
            words = [&release.entrypoint[..], if words.is_empty() { &release.command } else { &words }].concat();
        }
        let Some((path, arguments)) = words.split_first() else {
            return Self::fail("commands", format!("`{}` has no command, and neither has its image", self.name(host)));
        };
        Ok(Program { path: path.into(), arguments: arguments.to_vec(), ..program })
    }

    /// The error of a program that its machine could not start.
    pub fn cannot_start(&self, host: usize, program: &Program, error: machine::MachineError) -> Stop {
        let remedy = match error.kind() {
            io::ErrorKind::NotFound if program.path == Path::new("/bin/sh") => {
                "its image has no shell; write the command as a list"
            }
            io::ErrorKind::NotFound => "its image lacks this program, or the interpreter that the program names",
            io::ErrorKind::PermissionDenied => "the file is not executable",
            _ => return error.into(),
        };
        let detail = format!("`{}` cannot start {}: {remedy}", self.name(host), program.path.display());
        if self.containers.has(host) {
            Stop::Failed(harness::run::Failure::harness("commands", detail))
        } else {
            error.into()
        }
    }

    /// Starts each machine for the first time, as soon as those that it waits for are so far.
    pub fn start_in_order(&mut self) -> Result<(), Stop> {
        let mut waiting: Vec<usize> = self.settings.members().collect();
        let mut until_ns = self.after(self.system.limits.recovery);
        while !waiting.is_empty() {
            let (before, mut obstacle) = (std::mem::take(&mut waiting), None);
            for node in before.iter().copied() {
                match self.obstacle(node)? {
                    None => {
                        self.prepare(node)?.or_else(|why| Self::fail("node-setup", why))?;
                        self.start(node)?;
                    }
                    Some(found) => {
                        waiting.push(node);
                        obstacle = obstacle
                            .filter(|(_, (_, why)): &(usize, (usize, String))| !why.is_empty())
                            .or(Some((node, found)));
                    }
                }
            }
            let Some((node, (other, why))) = obstacle.filter(|_| waiting.len() == before.len()) else {
                until_ns = self.after(self.system.limits.recovery);
                continue;
            };
            if self.cluster.now_ns() >= until_ns || self.servers[other].program.is_none() && !self.will_start(other) {
                let words =
                    self.servers[other].words.reason().map(|line| format!("; its log ends with `{}`", shown(&line)));
                let (node, other, words) = (self.name(node), self.name(other), words.unwrap_or_default());
                return Self::fail("system-starts", format!("`{node}` waits in vain for `{other}`: {why}{words}"));
            }
            self.pause(AGAIN)?;
        }
        Ok(())
    }

    /// A machine that this one still waits for, and the reason. That is empty if the other one waits, too.
    fn obstacle(&mut self, node: usize) -> Result<Option<(usize, String)>, Stop> {
        for (other, state) in self.settings.after[node].clone() {
            let why = match state {
                _ if self.settings.nodes[other].is_absent => continue,
                _ if self.servers[other].starts == 0 => Some(String::new()),
                State::Started => None,
                State::Ready => self.check_ready(other)?.err(),
                State::Done => Some("it has not ended with the status 0".to_owned()),
            };
            if let Some(why) = why.filter(|_| !self.settings.nodes[other].is_absent) {
                return Ok(Some((other, why)));
            }
        }
        Ok(None)
    }

    /// Ends the run if a program has failed with words about a read-only folder. That is no bug of the program.
    pub fn refuse_read_only(&self, host: usize, words: &str) -> Result<(), Stop> {
        if !self.containers.has(host) || !words.contains(READ_ONLY) {
            return Ok(());
        }
        let remedy = "large folders of an image are read-only; make a volume of the folder that it writes in";
        Self::fail("read-only", format!("a program of `{}` fails with `{words}`; {remedy}", self.name(host)))
    }

    /// The first process of a machine has ended. Returns whether it had done its work, so that the machine leaves the
    /// system: it has succeeded, and either another machine waits for that, or it has an image and never had a port.
    pub fn ends_its_work(&mut self, node: usize, status: ExitStatus) -> Result<bool, Stop> {
        let now_ns = self.cluster.now_ns();
        let server = &self.servers[node];
        // An earlier line of this kind may be harmless, and the end a bug.
        let is_cause = |(at_ns, _): &&(u64, String)| self.phase == Phase::Start || at_ns + EFFECT.0 >= now_ns;
        if let Some((_, line)) = self.containers.refused.get(&node).filter(is_cause).filter(|_| !status.success()) {
            self.refuse_read_only(node, line)?;
        }
        let is_awaited = self.settings.after.iter().flatten().any(|awaited| *awaited == (node, State::Done));
        let is_job = self.containers.has(node)
            && server.ports.is_empty()
            && self.settings.nodes[node].restart != Restart::Always;
        if !status.success() || server.is_stopping() || !(is_job || is_awaited && self.phase == Phase::Start) {
            return Ok(false);
        }
        self.kill(node, Exit::Exited(Text::from(status.to_string())));
        self.containers.done.insert(node);
        self.settings.nodes[node].is_absent = true;
        let name = self.name(node);
        if self.settings.members().next().is_none()
            || self.system.client.count > 0 && self.settings.holders().is_empty()
        {
            return Self::fail(
                "system-starts",
                format!("`{name}` has ended with the status 0, so nothing is left to test"),
            );
        }
        self.containers
            .gaps
            .extend((!is_awaited).then(|| format!("`{name}` after its end with the status 0: it had no port")));
        Ok(true)
    }
}
