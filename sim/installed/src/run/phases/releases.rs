//! Verifies that the servers of the requested releases really ran, and that the two releases of an upgrade differ.
//!
//! Without this check, runs could pass for a release that they never tested. A *server* is a process that is alive when
//! its node becomes ready. Its *lineage* lists the programs that it and its ancestors ran. That includes the wrapper
//! scripts that started it, but not the tools that exited earlier.

use std::{
    collections::BTreeSet,
    ffi::{OsStr, OsString},
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use machine::cluster::Lineage;

use crate::{
    check::evidence::ObligationStatus::{self, Against, Lacking, Met},
    run::{
        components::{commands::DEFAULT_PATH, servers::RELEASE_LABELS},
        state::RunState,
        world::World,
    },
    spec::{
        obligations::ObligationKind,
        paths::Paths,
        terms::{CoverageGap, UnmetReason},
    },
};

/// Interpreters and basic tools that a package distribution may ship next to its servers. A node that runs one of these
/// from another directory is running its own script, and not a server from the wrong release.
const INTERPRETERS: [&str; 8] = ["sh", "bash", "python", "java", "node", "perl", "ruby", "sleep"];

/// The mask for `Cluster::files_with_labels` that selects the files that any program used, including clients and setup
/// commands.
const ANY_LABEL: u8 = 0;

/// The device and inode numbers of a file on the host.
type FileId = [u64; 2];

/// A host file that a program ran or opened, with the path by which the program found it.
type UsedFile = (FileId, PathBuf);

/// The contents of the release directories that the user passed as `--path` and `--upgrade-path`. They show after the
/// run whether the servers really came from those directories.
pub struct Releases {
    first: ReleaseDirectory,
    upgrade: ReleaseDirectory,
}

/// The name and ID of each entry in one release's directory. It is empty if the user did not pass that directory.
struct ReleaseDirectory(Vec<(OsString, FileId)>);

/// The host files that the nodes' programs used while they ran one release.
struct ReleaseUsage {
    /// Every file that was run or opened.
    files: Vec<UsedFile>,
    /// `files` without the tools. A tool is a program that was run, but appears in none of the `live_lineages`.
    non_tool_files: Vec<UsedFile>,
    /// For each process that was alive when its node became ready, the programs that it and its ancestors ran.
    live_lineages: Vec<Lineage>,
    /// The `live_lineages` of the processes that use the network, which are taken to be the servers. If no process on a
    /// node uses the network, all of that node's lineages are included.
    server_lineages: Vec<Lineage>,
}

impl Releases {
    /// Lists the directories of both releases. Call this before the cluster exists, because it hides some of the host's
    /// directories.
    pub fn list(paths: &Paths) -> Self {
        Self {
            first: ReleaseDirectory::list(paths.first.as_deref()),
            upgrade: ReleaseDirectory::list(paths.upgrade.as_deref()),
        }
    }

    /// Records, for the summary, whether the servers really came from each release directory. It also marks an upgrade
    /// as untested if it only restarted the same programs. `is_complete` says whether the run got through all phases.
    pub(super) fn record_evidence(&self, world: &mut World<'_>, is_complete: bool) {
        let system = world.system();
        let upgradable: Vec<usize> =
            world.machines().nodes().filter(|node| system.nodes[*node].upgrade.is_some()).collect();
        if system.paths.first.is_none() && upgradable.is_empty() {
            return;
        }

        let (same_command_nodes, changed_command_nodes): (Vec<usize>, Vec<usize>) =
            upgradable.into_iter().partition(|node| has_equivalent_commands(world.run(), *node));
        let first_usage = ReleaseUsage::collect(world, false);
        let upgrade_usage = ReleaseUsage::collect(world, true);
        let has_same_files = !same_command_nodes.is_empty()
            && !upgrade_usage.live_lineages.is_empty()
            && !upgrade_usage.differs_from(&first_usage);

        let is_first_release = true;
        if let Some(path) = &system.paths.first
            && let Some(evidence) = self.first.evaluate(world, &first_usage, is_first_release, is_complete)
        {
            world.obligations().set_status(ObligationKind::ReleaseDirectory.named(path), evidence);
        }
        let is_first_release = false;
        if let Some(path) = &system.paths.upgrade
            && let Some(mut evidence) = self.upgrade.evaluate(world, &upgrade_usage, is_first_release, is_complete)
        {
            if evidence == Met && has_same_files && changed_command_nodes.is_empty() {
                evidence = Against(UnmetReason::SameRelease.into());
            }
            world.obligations().set_status(ObligationKind::ReleaseDirectory.named(path), evidence);
        }

        // With `--upgrade-path`, all nodes restart, although the new release may change only some kinds of nodes. But a
        // kind that sets the `upgrade` key must really change.
        if system.paths.upgrade.is_none() {
            for node in same_command_nodes {
                let config = &system.nodes[node];
                if has_same_files || config.upgrade.as_ref() == Some(&config.command) {
                    world
                        .obligations()
                        .refute(ObligationKind::Upgrade.named(&config.kind), UnmetReason::SameRelease.into());
                }
            }
        }
    }
}

impl ReleaseDirectory {
    /// Reads the directory at `path`, following symbolic links. Anything that is unreadable is left out.
    fn list(path: Option<&str>) -> Self {
        let mut files = Vec::new();
        if let Some(Ok(entries)) = path.map(fs::read_dir) {
            for entry in entries.flatten() {
                if let Ok(metadata) = entry.path().metadata() {
                    files.push((entry.file_name(), [metadata.dev(), metadata.ino()]));
                }
            }
        }
        Self(files)
    }

    /// Whether `file` is one of this directory's entries, regardless of the path by which a program found it.
    fn contains(&self, file: &UsedFile) -> bool {
        let (file_id, _) = file;
        self.0.iter().any(|(_, entry_id)| entry_id == file_id)
    }

    /// Whether any of these used files is one of this directory's entries.
    fn contains_any(&self, files: &[UsedFile]) -> bool {
        files.iter().any(|file| self.contains(file))
    }

    /// If `file` comes from elsewhere, but this directory has an entry with the same name, returns that entry's ID. The
    /// user probably meant the entry to run instead.
    fn bypassed_entry(&self, file: &UsedFile) -> Option<FileId> {
        let (_, path) = file;
        let (_, entry_id) = self.0.iter().find(|(name, _)| path.file_name() == Some(name))?;
        if self.contains(file) { None } else { Some(*entry_id) }
    }

    /// Decides whether the nodes ran a server from this release directory, given the files that they used while running
    /// that release. Returns `Met` if they did, or else the reason why not. Returns `None` if the run is inconclusive.
    ///
    /// `is_first_release` is true for `--path`. `is_complete` says whether the run got through all phases.
    fn evaluate(
        &self,
        world: &mut World<'_>,
        usage: &ReleaseUsage,
        is_first_release: bool,
        is_complete: bool,
    ) -> Option<ObligationStatus> {
        // A file that was only opened counts too, because it may be a server's script that an interpreter read.
        let may_be_server =
            |file: &UsedFile| is_in_lineage(&usage.server_lineages, file) || !is_in_lineage(&usage.live_lineages, file);
        let server_files: Vec<&UsedFile> =
            usage.non_tool_files.iter().filter(|file| self.contains(file) && may_be_server(file)).collect();

        // Look for servers that came from elsewhere, although this directory has a program with their name.
        for lineage in &usage.server_lineages {
            // The most recent executable comes first.
            let executable = &lineage.files[0];
            let (_, path) = executable;
            let Some(bypassed_id) = self.bypassed_entry(executable) else { continue };
            if is_interpreter(path) {
                continue;
            }
            let path = path.to_string_lossy();
            if server_files.iter().all(|(file_id, _)| *file_id != bypassed_id) {
                return Some(Against(UnmetReason::ServerElsewhere.with(&[&path])));
            }
            if !self.contains_any(&lineage.files) {
                world.record_gap(CoverageGap::ServerElsewhere.with(&[&path]));
            }
        }

        if !server_files.is_empty() {
            return Some(Met);
        }
        if self.contains_any(&usage.files) {
            // If no server became ready, what looks like a tool may have been this directory's server.
            let is_conclusive = is_complete && !usage.server_lineages.is_empty();
            return is_conclusive.then(|| Against(UnmetReason::OnlyTools.into()));
        }
        let is_bypassed = usage.files.iter().any(|file| self.bypassed_entry(file).is_some());
        if is_first_release && !is_bypassed && self.contains_any(&world.cluster().files_with_labels(ANY_LABEL)) {
            return Some(Lacking(UnmetReason::OnlyClients.into()));
        }
        let is_conclusive = is_complete && !usage.files.is_empty();
        is_conclusive.then(|| Against(UnmetReason::NeverRun.into()))
    }
}

impl ReleaseUsage {
    /// Collects the host files that the nodes ran or opened under the upgraded release, or under the first one if
    /// `is_upgraded` is false.
    fn collect(world: &mut World<'_>, is_upgraded: bool) -> Self {
        let files = world.cluster().files_with_labels(RELEASE_LABELS[usize::from(is_upgraded)]);
        let executed: BTreeSet<FileId> = world.cluster().started_files().into_iter().collect();

        let lineages = world.run().ready_lineages(is_upgraded);
        let mut live_lineages = Vec::new();
        let mut server_lineages = Vec::new();
        for (node, lineage) in lineages {
            live_lineages.push(lineage.clone());
            let node_uses_network = lineages.iter().any(|(other_node, other)| other_node == node && other.uses_network);
            if lineage.uses_network || !node_uses_network {
                server_lineages.push(lineage.clone());
            }
        }

        let is_tool = |file: &UsedFile| executed.contains(&file.0) && !is_in_lineage(&live_lineages, file);
        let non_tool_files = files.iter().filter(|file| !is_tool(file)).cloned().collect();
        Self { files, non_tool_files, live_lineages, server_lineages }
    }

    /// Whether this release really differs from `first`: its servers ran a program that `first` never used, or it
    /// replaced one file, such as a library, with another.
    ///
    /// An additional file alone proves nothing, because a restart reads more files than a first start.
    fn differs_from(&self, first: &Self) -> bool {
        let has_new_program =
            self.live_lineages.iter().flat_map(|lineage| &lineage.files).any(|file| !first.has_equal_file(file));
        has_new_program || (self.has_file_missing_from(first) && first.has_file_missing_from(self))
    }

    /// Whether this release used a file that `other` did not use, not even as an identical copy. Short-lived tools do
    /// not count.
    fn has_file_missing_from(&self, other: &Self) -> bool {
        self.non_tool_files.iter().any(|file| !other.has_equal_file(file))
    }

    /// Whether this release used `file` itself, or another file with the same contents.
    fn has_equal_file(&self, file: &UsedFile) -> bool {
        let (file_id, path) = file;
        self.files.iter().any(|(used_id, _)| used_id == file_id)
            || self.files.iter().any(|(_, used_path)| have_same_contents(used_path, path))
    }
}

/// Whether `file` was executed by one of the processes that `lineages` describe, or by one of their ancestors.
fn is_in_lineage(lineages: &[Lineage], file: &UsedFile) -> bool {
    lineages.iter().any(|lineage| lineage.files.contains(file))
}

/// Whether a program's name is in [`INTERPRETERS`], ignoring a version suffix as in `python3.12`.
fn is_interpreter(program: &Path) -> bool {
    let name = program.file_name().and_then(OsStr::to_str).unwrap_or_default();
    INTERPRETERS.contains(&name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.'))
}

/// Whether a node starts the same way before and after an upgrade. If it does, only its files can differ between the
/// releases.
///
/// In a container, the image and the command must be identical. Otherwise, the commands may differ only in words that
/// name programs with the same contents.
fn has_equivalent_commands(run: &RunState<'_>, node: usize) -> bool {
    let system = run.system;
    let config = &system.nodes[node];
    let upgrade_command = config.upgrade.as_ref().unwrap_or(&config.command);
    if let Some(container) = &config.login.container {
        let digests: BTreeSet<_> = container.images.iter().map(|name| system.digests.get(name)).collect();
        return digests.len() == 1 && *upgrade_command == config.command;
    }

    let first_words: Vec<&str> = config.command.split_whitespace().collect();
    let upgrade_words: Vec<&str> = upgrade_command.split_whitespace().collect();
    first_words.len() == upgrade_words.len()
        && first_words
            .iter()
            .zip(&upgrade_words)
            .all(|(first, upgrade)| first == upgrade || name_identical_programs(&system.paths, first, upgrade))
}

/// Whether two words of a command both resolve to programs on the host, and those have the same contents.
fn name_identical_programs(paths: &Paths, first_word: &str, second_word: &str) -> bool {
    match (find_program(paths, first_word), find_program(paths, second_word)) {
        (Some(first), Some(second)) => have_same_contents(&first, &second),
        _ => false,
    }
}

/// Looks up a word of a command in the release directories, and then in the machines' default `PATH`. Returns the first
/// regular file with that name.
fn find_program(paths: &Paths, word: &str) -> Option<PathBuf> {
    let directories = paths.directories().map(String::as_str).chain(DEFAULT_PATH.split(':'));
    // If the word is an absolute path, `join` ignores the directory.
    directories.map(|directory| Path::new(directory).join(word)).find(|path| path.is_file())
}

/// Whether both paths are readable regular files with identical bytes. It reads them only if their sizes match.
fn have_same_contents(first: &Path, second: &Path) -> bool {
    let file_size = |path: &Path| path.metadata().ok().filter(fs::Metadata::is_file).map(|file| file.len());
    let Some(first_size) = file_size(first) else { return false };
    if file_size(second) != Some(first_size) {
        return false;
    }
    let Ok(first_bytes) = fs::read(first) else { return false };
    fs::read(second).is_ok_and(|second_bytes| first_bytes == second_bytes)
}
