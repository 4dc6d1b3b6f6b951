//! The things that a test sees: its copy of the project, its user and its variables.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
};

use harness::cli::called::word;
use machine::{DISK, HERE, Program, Workspace, cluster::HostId, kernel::full::DESCRIPTORS};

use crate::{
    run::{
        core::{Core, Stop},
        parts::commands::{PATH, add, client_variables, put_first},
    },
    runners::DIRECTORY,
    spec::{
        SystemFile, files, knobs,
        machines::Machines,
        settings::Variables,
        test::{self, PROJECT, Shell},
    },
};

/// A machine has one CPU. These variables let runtimes use more threads nevertheless.
const THREADS: [&str; 3] = ["GOMAXPROCS", "RUST_TEST_THREADS", "TOKIO_WORKER_THREADS"];

/// The directory on the disk to which the runner writes its results.
pub const RESULTS: &str = "results";

/// The surroundings of a test.
pub struct Surroundings {
    /// The copy that the machine has yet to make.
    workspace: Option<Workspace>,
    /// The names that the copy will have, for a campaign that asks for the files of a test before any run.
    copied: Vec<String>,
    /// The real path of the project.
    project: PathBuf,
    /// The machine with the copy, and its directory there.
    place: Option<(usize, PathBuf)>,
}

impl Surroundings {
    /// Prepares the copy of the project. The machines hide the real paths, so this comes before them. `lines` are those
    /// that run the test.
    pub fn open(system: &SystemFile, test: &test::Test, lines: &[&str]) -> io::Result<Self> {
        let project = Path::new(&system.folder).canonicalize()?;
        let variables = test.shell.as_ref().map(Shell::variables).unwrap_or_default();
        let values = variables.iter().chain(&test.env).map(|(_, value)| value.as_str());
        let named = named_paths(values.chain(lines.iter().copied()).chain([&*test.line]));
        let Some(recorded) = &test.shell else {
            // A machine has its own /tmp, but a virtual environment or a tool may lie in that of the host.
            let top = |path: &PathBuf| Some(Path::new("/tmp").join(path.strip_prefix("/tmp").ok()?.iter().next()?));
            let in_tmp: BTreeSet<PathBuf> = named.iter().filter_map(top).filter(|path| path.is_dir()).collect();
            let places = test.directory.iter().map(PathBuf::from).chain([project.clone()]).collect();
            let workspace = Workspace::open(places, &Vec::from_iter(in_tmp), files::is_hidden_from_test)?;
            return Ok(Self { workspace: Some(workspace), copied: Vec::new(), project, place: None });
        };
        let path = |name: &str| value(&variables, name).map(PathBuf::from).filter(|path| path.is_absolute());
        let mut shell = machine::Shell::default();
        shell.project.clone_from(&project);
        shell.directory = test.directory.as_ref().unwrap_or(&recorded.directory).into();
        (shell.home, shell.temporary, shell.named) = (path("HOME"), path("TMPDIR"), named);
        (shell.user, shell.ids) = (recorded.user.clone(), recorded.ids.clone());
        let workspace = Workspace::of_shell(shell, files::is_hidden_in_shell)?;
        Ok(Self { copied: names(workspace.names()), workspace: Some(workspace), project, place: None })
    }

    /// Makes the copy of the project on a machine.
    pub fn lay_out(&mut self, core: &mut Core<'_>, host: usize) -> Result<(), Stop> {
        if let Some(workspace) = self.workspace.take() {
            let directory = core.cluster.add_workspace(host as HostId, workspace)?;
            if core.system.shell().is_some() {
                // From now on, the machine notes which files of the copy the test opens.
                core.cluster.watch_directory(&directory.to_string_lossy())?;
                self.copied.clear();
            }
            self.place = Some((host, directory));
        }
        Ok(())
    }

    /// The machine that has the copy.
    pub fn host(&self) -> Option<usize> {
        self.place.as_ref().map(|(host, _)| *host)
    }

    /// The names of the files that the copy has, and of those that the test has seen through overlays.
    pub fn used_files(&self, core: &mut Core<'_>) -> Vec<String> {
        let Some(shell) = core.system.shell() else {
            let copied = Workspace::copied(files::is_hidden_from_test).into_iter();
            return names(copied.map(|path| (path.clone(), path.is_dir())).collect());
        };
        let of_project = [self.place.as_ref().map(|(_, directory)| directory.as_path()), Some(&self.project)];
        let home = value(&shell.recorded, "HOME").map(Path::new).filter(|home| home.parent().is_some());
        let bases = of_project.into_iter().map(|base| (base, HERE)).chain([(home, files::HOME)]);
        let bases = Vec::from_iter(bases.filter_map(|(base, name)| Some((base?, Path::new(name)))));
        let name = |path: PathBuf| {
            bases.iter().find_map(|(base, name)| Some(name.join(path.strip_prefix(base).ok()?))).unwrap_or(path)
        };
        let seen = core.cluster.seen_files().into_iter().filter(|path| !path.starts_with("/machine")).map(name);
        [self.copied.clone(), files::grouped(seen.collect())].concat()
    }

    /// Returns a command with the directory and the variables of the test, and its user, if this machine has the copy.
    pub fn command(&self, machines: &Machines<'_>, host: usize, text: &str) -> Option<(Program, u32)> {
        let (_, directory) = self.place.as_ref().filter(|(own, _)| *own == host)?;
        let test = machines.system.test.as_ref()?;
        let environment = variables(machines, test, directory);
        let enter = match &test.shell {
            // Each other program of a machine gets these two by default.
            Some(_) => {
                let unset = ["HOME", "LANG"].into_iter().filter(|name| value(&environment, name).is_none());
                format!("{}cd {}", unset.map(|name| format!("unset {name}; ")).collect::<String>(), word(directory))
            }
            None => format!("cd \"${PROJECT}\""),
        };
        // A test may open files until it meets the hard limit, so it sees the one that the machine really has.
        let line = format!("ulimit -n {DESCRIPTORS} 2>&-; {enter} || exit; {text}");
        let user = test.shell.as_ref().and_then(|shell| shell.ids.first().copied()).unwrap_or(0);
        Some((Program { environment, ..Program::shell(&line, "") }, user))
    }
}

/// The variables of a test that runs at `directory`. A later one replaces an earlier one of its name.
fn variables(machines: &Machines<'_>, test: &test::Test, directory: &Path) -> Variables {
    let Machines { plan, system, .. } = machines;
    let of_shell = test.shell.as_ref().map(Shell::variables).unwrap_or_default();
    // Some tools give `NODE` another meaning, so a test without a system does not get it.
    let mut own = if test.is_alone { system.choices.clone() } else { client_variables(machines, 0) };
    own.retain(|(name, value)| test.shell.is_none() || (name != "PATH" || value != PATH) && name != "HOME");
    let threads = plan.knobs.get(knobs::TEST_THREADS).to_string();
    let mut defaults = THREADS.map(|name| (name, threads.clone())).to_vec();
    defaults.extend([(PROJECT, directory.display().to_string()), ("PYTHONUNBUFFERED", "1".to_owned())]);
    defaults.extend(test.shell.is_none().then(|| ("HOME", Workspace::HOME.to_owned())));
    defaults.extend(test.is_alone.then(|| ("PATH", PATH.to_owned())));
    defaults.retain(|(name, _)| value(&of_shell, name).is_none());
    defaults
        .extend((test.surroundings != test::Surroundings::Released).then(|| (DIRECTORY, format!("{DISK}/{RESULTS}"))));
    let mut all = [of_shell, own].concat();
    all.extend(defaults.into_iter().map(|(name, value)| (name.to_owned(), value)));
    add(&mut all, &test.env);
    put_first(&mut all, system.paths.first.as_ref());
    all
}

fn value<'a>(all: &'a Variables, name: &str) -> Option<&'a str> {
    all.iter().rfind(|(own, _)| own == name).map(|(_, value)| value.as_str())
}

/// Returns the absolute paths in some values of variables and lines for the shell.
pub fn named_paths<'a>(texts: impl Iterator<Item = &'a str>) -> Vec<PathBuf> {
    let words = texts.flat_map(|text| text.split([' ', ':', '=', '\'', '"', ';', ',']).chain([text]));
    BTreeSet::from_iter(words.filter(|word| word.starts_with('/')).map(PathBuf::from)).into_iter().collect()
}

/// Returns the names under which a plan records some entries of the project. The flag marks a directory.
fn names(entries: Vec<(PathBuf, bool)>) -> Vec<String> {
    let path =
        |(name, is_directory): (PathBuf, bool)| Path::new(HERE).join(if is_directory { name.join("**") } else { name });
    entries.into_iter().filter_map(|entry| path(entry).into_os_string().into_string().ok()).collect()
}
