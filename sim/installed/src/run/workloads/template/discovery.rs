//! Finds the Antithesis test templates in the machines' images, and classifies their commands by name.
//!
//! Each directory in [`TEMPLATE_DIRECTORY`] is a template, and each executable file in it with a known prefix is a
//! command. The same template may have commands on several machines. Mistakes in this layout stop the run with a hint,
//! because the commands would otherwise silently never run.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use harness::evidence::Term;
use machine::cluster::HostId;

use crate::{
    run::{
        state::{RunState, Stop, fail},
        world::workload::WorkloadContext,
    },
    spec::{images::TEMPLATE_DIRECTORY, terms::CoverageGap},
};

/// The role of a command in an Antithesis test template, which the prefix of its file name determines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommandKind {
    /// Runs once, before the faults and all other commands.
    First,
    /// A driver that runs repeatedly during the faults, possibly alongside other parallel drivers.
    Parallel,
    /// A driver that runs repeatedly during the faults, but never alongside another driver.
    Serial,
    /// A driver that is a whole test. It runs once, and is the only driver in its run.
    Singleton,
    /// Runs repeatedly during the faults, alongside any driver.
    Anytime,
    /// Runs after the faults. Any command that is still running is killed first.
    Eventually,
    /// Runs after the faults, but only if all other commands exited by themselves.
    Finally,
}

/// The file name prefixes that Antithesis defines for the commands of a test template.
const COMMAND_PREFIXES: [(&str, CommandKind); 7] = [
    ("first_", CommandKind::First),
    ("parallel_driver_", CommandKind::Parallel),
    ("serial_driver_", CommandKind::Serial),
    ("singleton_driver_", CommandKind::Singleton),
    ("anytime_", CommandKind::Anytime),
    ("eventually_", CommandKind::Eventually),
    ("finally_", CommandKind::Finally),
];

/// The mode bits that let the owner, the group or others execute a file.
const EXECUTE_BITS: u32 = 0o111;

impl CommandKind {
    /// The kinds of commands that generate the load during the faults. Antithesis calls them drivers.
    pub const DRIVERS: [Self; 3] = [Self::Parallel, Self::Serial, Self::Singleton];

    /// Classifies a file in an Antithesis test template by its prefix, such as `first_`. Returns `None` if it has none
    /// of the known ones.
    fn from_file_name(name: &str) -> Option<Self> {
        COMMAND_PREFIXES.into_iter().find(|(prefix, _)| name.starts_with(prefix)).map(|(_, kind)| kind)
    }

    /// Whether this kind of command generates load during the faults: a parallel, serial or singleton driver.
    pub fn is_driver(self) -> bool {
        Self::DRIVERS.contains(&self)
    }
}

/// An executable file of an Antithesis test template, on one machine.
#[derive(Clone)]
pub struct TemplateCommand {
    pub node: usize,
    pub kind: CommandKind,
    /// The path below the directory of all templates, as `TEMPLATE/FILE`.
    pub name: String,
}

/// The results so far of scanning the machines for Antithesis test templates, which are directories of test commands.
#[derive(Default)]
struct Scan {
    /// The commands that can run, by the name of their template.
    templates: BTreeMap<String, Vec<TemplateCommand>>,
    /// The commands on machines whose program was a one-off job and has exited, so that they cannot run there.
    on_exited_machines: Vec<TemplateCommand>,
    /// Entries for the summary about what was skipped: broken links, and executables without a known prefix.
    skipped: Vec<Term>,
}

/// Returns the commands of all Antithesis test templates, by the name of their template. It searches the started
/// machines that run a container image. Stops the run without a verdict if a command is misplaced, is not executable,
/// or has no running machine.
pub fn find_templates(
    WorkloadContext { run, programs, servers, .. }: &mut WorkloadContext<'_, '_>,
) -> Result<BTreeMap<String, Vec<TemplateCommand>>, Stop> {
    let mut scan = Scan::default();
    for node in run.machines.nodes() {
        let has_exited = servers.is_finished_job(node);
        let was_started = !run.machines.is_absent(node) || has_exited;
        if was_started && programs.has_image(node) {
            scan.add_machine(run, node, has_exited)?;
        }
    }

    // A one-off job may share its image with the machine that is meant to run the commands.
    for command in &scan.on_exited_machines {
        if !scan.templates.values().flatten().any(|runnable| runnable.name == command.name) {
            return fail_exited_machine(run, command.node, &command.name);
        }
    }
    for gap in scan.skipped {
        run.record_gap(gap);
    }
    Ok(scan.templates)
}

impl Scan {
    /// Adds the commands of the Antithesis test templates on one machine. `has_exited` says that the machine's program
    /// was a one-off job that is done.
    fn add_machine(&mut self, run: &RunState<'_>, node: usize, has_exited: bool) -> Result<(), Stop> {
        let resolve = |name: &str| resolve_template_path(run, node, name);
        for template in list_entries(&resolve("")) {
            let directory = resolve(&template);
            if CommandKind::from_file_name(&template).is_some() && !directory.is_dir() {
                let remedy = format!("move it into a folder, such as {TEMPLATE_DIRECTORY}/main");
                return fail("template", format!("the command `{template}` is in no template; {remedy}"));
            }
            // This is not an error: services may share an image, while only one of them mounts the link's target.
            if !directory.exists() {
                self.skipped.push(CoverageGap::BrokenLink.with(&[&template, &run.machine_name(node)]));
            }

            for file in list_entries(&directory) {
                let name = format!("{template}/{file}");
                // A broken link counts as a command, so that starting it reports the problem.
                let metadata = fs::metadata(resolve(&name)).or_else(|_| fs::symlink_metadata(directory.join(&file)));
                let Some(metadata) = metadata.ok().filter(|metadata| !metadata.is_dir()) else { continue };
                let is_executable = metadata.permissions().mode() & EXECUTE_BITS != 0;

                match CommandKind::from_file_name(&file) {
                    Some(kind) if is_executable && has_exited => {
                        self.on_exited_machines.push(TemplateCommand { node, kind, name });
                    }
                    _ if has_exited => {}
                    Some(kind) if is_executable => {
                        self.templates.entry(template.clone()).or_default().push(TemplateCommand { node, kind, name });
                    }
                    Some(_) => {
                        return fail("template", format!("the command `{name}` is not executable; use `chmod +x`"));
                    }
                    None if is_executable => self.skipped.push(CoverageGap::NoCommand.with(&[&name])),
                    None => {}
                }
            }
        }
        Ok(())
    }
}

/// Returns the path at which the harness can read `name`, an entry below a machine's directory of Antithesis test
/// templates. Links are followed inside that machine's root. The path is empty if that fails.
fn resolve_template_path(run: &RunState<'_>, node: usize, name: &str) -> PathBuf {
    run.cluster.follow_links(node as HostId, &Path::new(TEMPLATE_DIRECTORY).join(name)).unwrap_or_default()
}

/// Returns the sorted names in a directory, except those with the prefix `helper_`, with which Antithesis marks a file
/// that is neither a test template nor a command. A directory that cannot be read counts as empty.
fn list_entries(directory: &Path) -> BTreeSet<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.filter(|name| !name.starts_with("helper_")).collect()
}

/// Stops the run without a verdict, because a command of an Antithesis test template cannot run on a machine whose main
/// program has exited.
pub fn fail_exited_machine<T>(run: &RunState<'_>, node: usize, command: &str) -> Result<T, Stop> {
    fail("template", format!("`{}` has ended before `{command}`; let it run `sleep infinity`", run.machine_name(node)))
}
