//! Sets up the environment of the user's test on a simulated machine: its copy of the project, its user and its
//! environment variables.
//!
//! The `surroundings` key of `[test]` selects one of two modes. With `"shell"`, the test sees the user, the paths and
//! the variables that were recorded from the user's shell. Otherwise it is *isolated*: it runs as root, with an empty
//! home directory and few variables besides those of the system file.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
};

use harness::{Plan, called::word};
use machine::{Bytecode, DISK, HERE, Program, Survey, Workspace, cluster::HostId, kernel::full::DESCRIPTORS};

use crate::{
    run::{
        components::commands::{DEFAULT_PATH, append_expanded, client_variables, prepend_to_path},
        state::{RunState, Stop},
    },
    runners::RESULTS_VARIABLE,
    spec::{
        Installed, knobs,
        machines::Machines,
        project_files,
        settings::Variables,
        test::{self, PROJECT, Shell},
    },
};

/// The environment variables that set the number of threads of Go, Rust's test harness and tokio. These would otherwise
/// use a single thread, because a simulated machine has one CPU.
const THREAD_COUNT_VARIABLES: [&str; 3] = ["GOMAXPROCS", "RUST_TEST_THREADS", "TOKIO_WORKER_THREADS"];

/// The directory to which the test's runner writes its results, relative to the simulated machine's disk.
pub const RESULTS_DIRECTORY: &str = "results";

/// The files, the user and the environment variables with which the user's test runs on a simulated machine.
pub struct TestEnvironment {
    /// The project, opened on the host, until it is copied to a machine.
    workspace: Option<Workspace>,
    /// Patterns for the project's top-level entries, such as `/here/src/**`. They stand in for the files that the test
    /// uses, until the project is copied to a machine and the real uses are tracked. Always empty for an isolated test.
    pending_file_patterns: Vec<String>,
    /// The project's directory on the host, without links.
    project: PathBuf,
    /// The machine and the path to which the project was copied, or `None` before that.
    installed: Option<ProjectCopy>,
}

/// The location of the test's copy of the project.
struct ProjectCopy {
    /// The simulated machine that has the copy.
    host: usize,
    /// The path at which that machine's programs see it.
    directory: PathBuf,
}

impl TestEnvironment {
    /// Opens the project on the host, so that it can be copied later. Call this before the machines are created,
    /// because they hide the host's paths. `command_lines` are the shell commands of the test's compiled programs.
    pub fn open(
        plan: &Plan<Installed>,
        config: &test::Test,
        command_lines: &[&str],
        bytecode: Bytecode,
        survey: Survey,
    ) -> io::Result<Self> {
        let project = Path::new(&plan.setup.directory).canonicalize()?;
        let shell_variables = config.shell.as_ref().map(Shell::variables).unwrap_or_default();
        let values = shell_variables.iter().chain(&config.env).map(|(_, value)| value.as_str());
        let mentioned_paths =
            absolute_paths_in(values.chain(command_lines.iter().copied()).chain([&*config.command_line]));

        let Some(recorded) = &config.shell else {
            let workspace = open_isolated_workspace(config, &project, &mentioned_paths)?;
            return Ok(Self {
                workspace: Some(workspace),
                pending_file_patterns: Vec::new(),
                project,
                installed: None,
            });
        };

        let absolute_path_in =
            |name: &str| variable_value(&shell_variables, name).map(PathBuf::from).filter(|path| path.is_absolute());
        let mut shell = machine::Shell::default();
        shell.project.clone_from(&project);
        shell.directory = config.directory.as_ref().unwrap_or(&recorded.directory).into();
        shell.home = absolute_path_in("HOME");
        shell.tmpdir = absolute_path_in("TMPDIR");
        shell.mentioned_paths = mentioned_paths;
        shell.user = recorded.user.clone();
        shell.survey = survey;
        shell.bytecode = bytecode;
        shell.ids = recorded.ids.clone();
        let workspace = Workspace::for_shell(shell, project_files::is_hidden_from_shell_test)?;
        let pending_file_patterns = project_file_patterns(workspace.copied_names());
        Ok(Self { workspace: Some(workspace), pending_file_patterns, project, installed: None })
    }

    /// Copies the project to the simulated machine `host`. Only the first call has an effect.
    pub fn install(&mut self, run: &mut RunState<'_>, host: usize) -> Result<(), Stop> {
        let Some(workspace) = self.workspace.take() else { return Ok(()) };
        let directory = run.cluster.add_workspace(host as HostId, workspace)?;
        if run.system.shell().is_some() {
            // From here on, the machine records exactly which files of the copy the test opens.
            run.cluster.watch_directory(&directory.to_string_lossy())?;
            self.pending_file_patterns.clear();
        }
        self.installed = Some(ProjectCopy { host, directory });
        Ok(())
    }

    /// The simulated machine on which the test runs, or `None` until the project has been copied to it.
    pub fn host(&self) -> Option<usize> {
        self.installed.as_ref().map(|copy| copy.host)
    }

    /// The path at which the test sees the project, or `None` until the project has been copied.
    pub fn directory(&self) -> Option<&Path> {
        self.installed.as_ref().map(|copy| &*copy.directory)
    }

    /// Returns the paths and patterns of the host files that the test depends on, for a plan to record as its inputs.
    ///
    /// An isolated test (one that does not inherit the user's shell) depends on the whole copy of the project. Any
    /// other test depends on the files that it used, in the copy or elsewhere on the host. Fixed prefixes replace the
    /// project and home directories, so that the paths are portable.
    pub fn used_files(&self, run: &mut RunState<'_>) -> Vec<String> {
        let Some(shell) = run.system.shell() else {
            let entries = Workspace::copied(project_files::is_hidden_from_isolated_test).into_iter();
            return project_file_patterns(entries.map(|path| (path.clone(), path.is_dir())).collect());
        };

        // Pairs of a directory and its replacement. The first one that matches is used.
        let mut prefixes: Vec<(&Path, &str)> = Vec::new();
        if let Some(copy) = &self.installed {
            prefixes.push((&copy.directory, HERE));
        }
        prefixes.push((&self.project, HERE));
        if let Some(home) = variable_value(&shell.recorded, "HOME").map(Path::new)
            && home.parent().is_some()
        {
            prefixes.push((home, project_files::HOME_PLACEHOLDER));
        }

        let seen_files = run.cluster.seen_files().into_iter().filter(|path| !path.starts_with("/machine"));
        let portable_paths = seen_files.map(|path| replace_prefix(path, &prefixes)).collect();
        [self.pending_file_patterns.clone(), project_files::collapse_to_globs(portable_paths)].concat()
    }

    /// Returns the project's files whose modification times the test has seen, as paths below `/here`.
    pub fn timed_files(&self, run: &mut RunState<'_>) -> Vec<String> {
        let Some(copy) = &self.installed else { return Vec::new() };
        let prefixes = [(&*copy.directory, HERE), (&*self.project, HERE)];
        let paths = run.cluster.timed_files().into_iter().map(|path| replace_prefix(path, &prefixes));
        paths
            .filter(|path| path.starts_with(HERE))
            .filter_map(|path| path.into_os_string().into_string().ok())
            .collect()
    }

    /// Builds a program that runs the shell command `line` in the test's directory and with its environment variables.
    /// Returns it with the id of the user to run it as, or `None` unless the test runs on the simulated machine `host`.
    pub fn shell_command(&self, machines: &Machines<'_>, host: usize, line: &str) -> Option<(Program, u32)> {
        let directory = &self.installed.as_ref().filter(|copy| copy.host == host)?.directory;
        let config = machines.system.test.as_ref()?;
        let environment = test_variables(machines, config, directory);

        let enter_directory = if config.shell.is_some() {
            // A machine sets these two for every program by default, but the user's shell may not have had them.
            let absent = ["HOME", "LANG"].into_iter().filter(|name| variable_value(&environment, name).is_none());
            let unset_commands: String = absent.map(|name| format!("unset {name}; ")).collect();
            format!("{unset_commands}cd {}", word(directory))
        } else {
            format!("cd \"${PROJECT}\"")
        };
        // A test may open files until it reaches the hard limit, so it must see the limit that the machine really has.
        let script = format!("ulimit -n {DESCRIPTORS} 2>&-; {enter_directory} || exit; {line}");
        // The first ID is the user's. An isolated test runs as root.
        let user = config.shell.as_ref().and_then(|shell| shell.ids.first().copied()).unwrap_or(0);
        Some((Program { environment, ..Program::shell(&script, "") }, user))
    }
}

/// Opens the project for an isolated test, which does not inherit the user's shell environment. That test sees its copy
/// at the project's real path, and at the `directory` of `[test]`. `mentioned_paths` are the absolute paths in the
/// test's commands and variables.
fn open_isolated_workspace(config: &test::Test, project: &Path, mentioned_paths: &[PathBuf]) -> io::Result<Workspace> {
    // A machine has its own /tmp, but a virtual environment or a tool that the test needs may be in the host's.
    let top_level_tmp_entry = |path: &PathBuf| {
        let name = path.strip_prefix("/tmp").ok()?.iter().next()?;
        Some(Path::new("/tmp").join(name))
    };
    let tmp_directories: BTreeSet<PathBuf> =
        mentioned_paths.iter().filter_map(top_level_tmp_entry).filter(|path| path.is_dir()).collect();
    let tmp_directories: Vec<PathBuf> = tmp_directories.into_iter().collect();

    let mount_points = config.directory.iter().map(PathBuf::from).chain([project.to_owned()]).collect();
    Workspace::open(mount_points, &tmp_directories, project_files::is_hidden_from_isolated_test)
}

/// Returns the environment variables for a test whose copy of the project is at `directory`. If a name appears more
/// than once, the last value counts.
///
/// They come, in this order, from the user's shell, the system file, Reenact's defaults, and `env` in `[test]`.
fn test_variables(machines: &Machines<'_>, config: &test::Test, directory: &Path) -> Variables {
    let Machines { plan, system, .. } = machines;
    let shell_variables = config.shell.as_ref().map(Shell::variables).unwrap_or_default();

    // Some tools give `NODE` another meaning, so a test without servers does not receive a client's variables.
    let mut system_variables =
        if config.is_standalone { system.choices.clone() } else { client_variables(machines, 0) };
    if config.shell.is_some() {
        // The shell's `PATH` wins over the default one, and its `HOME` always wins.
        system_variables.retain(|(name, value)| (name != "PATH" || value != DEFAULT_PATH) && name != "HOME");
    }

    let thread_count = plan.knobs.get(knobs::TEST_THREADS).to_string();
    let mut defaults = THREAD_COUNT_VARIABLES.map(|name| (name, thread_count.clone())).to_vec();
    defaults.push((PROJECT, directory.display().to_string()));
    defaults.push(("PYTHONUNBUFFERED", "1".to_owned()));
    if config.shell.is_none() {
        defaults.push(("HOME", Workspace::HOME.to_owned()));
    }
    if config.is_standalone {
        defaults.push(("PATH", DEFAULT_PATH.to_owned()));
    }
    defaults.retain(|(name, _)| variable_value(&shell_variables, name).is_none());
    // The shell cannot override the directory in which the runner must report its results.
    defaults.push((RESULTS_VARIABLE, format!("{DISK}/{RESULTS_DIRECTORY}")));

    let mut variables = [shell_variables, system_variables].concat();
    variables.extend(defaults.into_iter().map(|(name, value)| (name.to_owned(), value)));
    append_expanded(&mut variables, &config.env);
    prepend_to_path(&mut variables, system.paths.first.as_ref());
    variables
}

/// Looks up an environment variable. If it appears more than once, the last value counts.
fn variable_value<'a>(variables: &'a Variables, name: &str) -> Option<&'a str> {
    variables.iter().rfind(|(candidate, _)| candidate == name).map(|(_, value)| value.as_str())
}

/// Replaces the start of `path` using the first of these pairs of a directory and its replacement that matches. Any
/// other path is returned unchanged.
fn replace_prefix(path: PathBuf, prefixes: &[(&Path, &str)]) -> PathBuf {
    for (directory, replacement) in prefixes {
        if let Ok(rest) = path.strip_prefix(directory) {
            return Path::new(replacement).join(rest);
        }
    }
    path
}

/// Finds everything that looks like an absolute path in some shell commands or values of environment variables, so that
/// those paths can be made visible to the test. The result is sorted, and has no duplicates. A whole text counts as
/// well as its words, so a path may contain spaces.
pub fn absolute_paths_in<'a>(texts: impl Iterator<Item = &'a str>) -> Vec<PathBuf> {
    let words = texts.flat_map(|text| text.split([' ', ':', '=', '\'', '"', ';', ',']).chain([text]));
    let paths: BTreeSet<PathBuf> = words.filter(|word| word.starts_with('/')).map(PathBuf::from).collect();
    paths.into_iter().collect()
}

/// Converts top-level entries of the project, each with whether it is a directory, to the patterns that a plan records
/// for them, such as `/here/Makefile` or `/here/src/**`. Names that are not UTF-8 are dropped.
fn project_file_patterns(entries: Vec<(PathBuf, bool)>) -> Vec<String> {
    let pattern =
        |(name, is_directory): (PathBuf, bool)| Path::new(HERE).join(if is_directory { name.join("**") } else { name });
    entries.into_iter().filter_map(|entry| pattern(entry).into_os_string().into_string().ok()).collect()
}
