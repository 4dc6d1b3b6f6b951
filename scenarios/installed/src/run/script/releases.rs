//! Finds out whether the server of each release has run, and whether the two releases differ.
//!
//! Otherwise, runs would pass for a release that they never tested. A *server* is a process that lives when its node is
//! ready. Its lineage has the wrappers that have started it, but not the tools that have ended before.

use std::{
    collections::BTreeSet,
    ffi::{OsStr, OsString},
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use machine::cluster::Lineage;

use crate::{
    check::evidence::Evidence::{self, Against, Lacking, Met},
    run::{
        core::Core,
        parts::{commands::PATH, servers::LABELS},
        world::World,
    },
    spec::{
        obligations::Sort,
        paths::Paths,
        terms::{Gap, Why},
    },
};

/// The programs that a distribution of packages has beside its servers. A node that names one of them by its path runs
/// a script of its own.
const INTERPRETERS: [&str; 8] = ["sh", "bash", "python", "java", "node", "perl", "ruby", "sleep"];

/// The device and the inode of a file.
type Identity = [u64; 2];

/// A file of the host, with the path by which a program has found it.
type File = (Identity, PathBuf);

/// The files in the directories of the first release and of the other one.
pub struct Releases([Directory; 2]);

/// The names and the identities of the files in a directory.
struct Directory(Vec<(OsString, Identity)>);

/// The files that the programs of nodes have used in one release.
struct Usage {
    all: Vec<File>,
    /// The used files without the tools, which are the started programs that belong to no lineage in `living`.
    of_servers: Vec<File>,
    /// The lineages of all processes that lived when their node was ready.
    living: Vec<Lineage>,
    /// The lineages in `living` that use the network, or all those of a node if none of them does.
    servers: Vec<Lineage>,
}

impl Releases {
    /// Lists the files in the directories of both releases. A cluster hides some directories, so call this before the
    /// cluster exists.
    pub fn list(paths: &Paths) -> Self {
        let describe = |entry: fs::DirEntry| {
            entry.path().metadata().ok().map(|file| (entry.file_name(), [file.dev(), file.ino()]))
        };
        Self([&paths.first, &paths.upgrade].map(|folder| {
            Directory(folder.iter().flat_map(fs::read_dir).flatten().flatten().filter_map(describe).collect())
        }))
    }

    /// Gives the evidence for the directories, and refutes an upgrade to the same release.
    pub(super) fn show(&self, world: &mut World<'_>, is_whole: bool) {
        let system = world.system();
        let upgradable = || world.machines().nodes().filter(|node| system.nodes[*node].upgrade.is_some());
        if system.paths.first.is_none() && upgradable().next().is_none() {
            return;
        }
        let (same, changed): (Vec<usize>, Vec<usize>) =
            upgradable().partition(|node| starts_the_same(world.core(), *node));
        let usages = [false, true].map(|is_upgraded| Usage::of(world, is_upgraded));
        let has_same_files = !same.is_empty() && !usages[1].living.is_empty() && !usages[1].differs_from(&usages[0]);
        for (position, folder) in [&system.paths.first, &system.paths.upgrade].into_iter().enumerate() {
            let (Some(folder), is_first) = (folder, position == 0) else { continue };
            let evidence = match self.0[position].evidence(world, &usages[position], is_first, is_whole) {
                Some(Met) if !is_first && has_same_files && changed.is_empty() => Against(Why::SameRelease.into()),
                Some(evidence) => evidence,
                None => continue,
            };
            world.witness().show(Sort::Folder.named(folder), evidence);
        }
        // With `--upgrade-path`, all nodes restart, although the release may change only some kinds.
        for node in same.into_iter().filter(|_| system.paths.upgrade.is_none()) {
            if has_same_files || system.nodes[node].upgrade.as_ref() == Some(&system.nodes[node].command) {
                world.witness().refute(Sort::Upgrade.named(&system.nodes[node].kind), Why::SameRelease.into());
            }
        }
    }
}

impl Directory {
    fn has(&self, (identity, _): &File) -> bool {
        self.0.iter().any(|(_, own)| own == identity)
    }

    /// Returns the file of this directory that has the same name as `file`, if `file` lies elsewhere.
    fn namesake(&self, file: &File) -> Option<Identity> {
        let (_, identity) = self.0.iter().find(|(name, _)| file.1.file_name() == Some(name))?;
        (!self.has(file)).then_some(*identity)
    }

    fn evidence(&self, world: &mut World<'_>, usage: &Usage, is_first: bool, is_whole: bool) -> Option<Evidence> {
        let is_living = |file: &File| usage.living.iter().any(|lineage| lineage.files.contains(file));
        let is_serving = |file: &File| usage.servers.iter().any(|lineage| lineage.files.contains(file));
        // A file that was only opened may be the script of an interpreter.
        let own: Vec<&File> =
            usage.of_servers.iter().filter(|file| self.has(file) && (is_serving(file) || !is_living(file))).collect();
        for lineage in &usage.servers {
            let program = &lineage.files[0];
            let Some(namesake) = self.namesake(program).filter(|_| !is_interpreter(&program.1)) else { continue };
            let path = program.1.to_string_lossy();
            if own.iter().all(|(identity, _)| *identity != namesake) {
                return Some(Against(Why::ServerElsewhere.with(&[&path])));
            }
            if !lineage.files.iter().any(|file| self.has(file)) {
                world.gap(Gap::ServerElsewhere.with(&[&path]));
            }
        }
        let has_one = |files: &[File]| files.iter().any(|file| self.has(file));
        let has_namesake = usage.all.iter().any(|file| self.namesake(file).is_some());
        if !own.is_empty() {
            Some(Met)
        } else if has_one(&usage.all) {
            // A server that never became ready may have been the one from this directory.
            (is_whole && !usage.servers.is_empty()).then(|| Against(Why::OnlyTools.into()))
        } else if is_first && !has_namesake && has_one(&world.cluster().files_with_labels(0)) {
            Some(Lacking(Why::OnlyClients.into()))
        } else {
            (is_whole && !usage.all.is_empty()).then(|| Against(Why::NeverRun.into()))
        }
    }
}

impl Usage {
    fn of(world: &mut World<'_>, is_upgraded: bool) -> Self {
        let all = world.cluster().files_with_labels(LABELS[usize::from(is_upgraded)]);
        let started: BTreeSet<Identity> = world.cluster().started_files().into_iter().collect();
        let lineages = world.core().lineages(is_upgraded);
        let is_server = |(node, lineage): &&(usize, Lineage)| {
            lineage.uses_network || lineages.iter().all(|(other, lineage)| other != node || !lineage.uses_network)
        };
        let servers = lineages.iter().filter(is_server).map(|(_, lineage)| lineage.clone()).collect();
        let living: Vec<Lineage> = lineages.iter().map(|(_, lineage)| lineage.clone()).collect();
        let is_tool = |file: &File| started.contains(&file.0) && living.iter().all(|it| !it.files.contains(file));
        let of_servers = all.iter().filter(|file| !is_tool(file)).cloned().collect();
        Self { all, of_servers, living, servers }
    }

    /// Whether the servers have run a program that the first release has not, or have used one library in the place of
    /// another. A further file alone says nothing, because a restart reads more than a first start.
    fn differs_from(&self, first: &Self) -> bool {
        let lacks = |usage: &Self, (identity, path): &File| {
            usage.all.iter().all(|(own, _)| own != identity) && !usage.all.iter().any(|(_, own)| are_equal(own, path))
        };
        let has_more = |one: &Self, other: &Self| one.of_servers.iter().any(|file| lacks(other, file));
        self.living.iter().flat_map(|lineage| &lineage.files).any(|file| lacks(first, file))
            || has_more(self, first) && has_more(first, self)
    }
}

fn is_interpreter(program: &Path) -> bool {
    let name = program.file_name().and_then(OsStr::to_str).unwrap_or_default();
    INTERPRETERS.contains(&name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.'))
}

/// Whether both releases of a node have the same image and the same command, but for the names of equal programs.
fn starts_the_same(core: &Core<'_>, node: usize) -> bool {
    let system = core.system;
    let own = &system.nodes[node];
    let upgrade = own.upgrade.as_ref().unwrap_or(&own.command);
    if let Some(container) = &system.nodes[node].login.container {
        let digests: BTreeSet<_> = container.images.iter().map(|name| system.digests.get(name)).collect();
        return digests.len() == 1 && *upgrade == own.command;
    }
    // A word that is an absolute path replaces the directory.
    let directories = || system.paths.all().map(String::as_str).chain(PATH.split(':'));
    let program = |word: &str| directories().map(|it| Path::new(it).join(word)).find(|path| path.is_file());
    let is_same = |(one, other): (&&str, &&str)| {
        one == other || program(one).zip(program(other)).is_some_and(|(one, other)| are_equal(&one, &other))
    };
    let [first, second] = [&own.command, upgrade].map(|command| command.split_whitespace().collect::<Vec<_>>());
    first.len() == second.len() && first.iter().zip(&second).all(is_same)
}

/// Whether two files have the same bytes.
fn are_equal(one: &Path, other: &Path) -> bool {
    let length = |path: &Path| path.metadata().ok().filter(fs::Metadata::is_file).map(|file| file.len());
    length(one).is_some_and(|own| length(other) == Some(own))
        && fs::read(one).is_ok_and(|own| fs::read(other).is_ok_and(|other| own == other))
}
