//! Writes the files of a test, and runs the program `reenact` on them.

use std::{
    ffi::OsString,
    fs,
    io::{self, Write as _},
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::{Command, ExitCode, Stdio},
    time::UNIX_EPOCH,
};

use cluster::{
    Definition, Entry, RANDOM,
    definition::Group,
    mistakes,
    test::{self, Expectation, KeptPlans, Runner, Simulation, Workspace},
};
use env::event::Facts;
use runs::{run::TEST_PID_VARIABLE, sources};

use crate::system_file::{self, LinkedProgram, SystemFile, WORK_MAX};

/// The variable with the path of the program, if it is not in `PATH`.
const PROGRAM_VARIABLE: &str = "REENACT_PROGRAM";

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The commands that take a system file as their first argument, and those that take it as `--system`.
const TAKE_SYSTEM: [&str; 6] = ["run", "fuzz", "determinism", "plan", "coverage", "bench"];
const TAKE_SYSTEM_OPTION: [&str; 2] = ["replay", "confirm"];

const USAGE_STATUS: u8 = 2;

/// A system file on the host, and the program that runs it.
struct Prepared {
    program: OsString,
    directory: PathBuf,
    file: SystemFile,
}

/// `simulation` is `None` in a program's `main`.
#[track_caller]
pub fn run<F: Facts>(cluster: &Definition<F>, simulation: Option<&Simulation>, entry: Entry<'_>) -> ExitCode {
    let words = match entry {
        Entry::Main => std::env::args_os().skip(1).collect(),
        Entry::Test => Vec::new(),
        Entry::TestCommand { arguments, .. } => arguments.split_whitespace().map(OsString::from).collect(),
    };
    let (words, defects) = take_defects(words);
    let prepared = prepare(cluster, simulation, &defects).and_then(|it| Ok((it.arguments(words)?, it)));
    let Some(simulation) = simulation else {
        let status = prepared.and_then(|(arguments, it)| it.command(&arguments).status().map_err(|it| it.to_string()));
        return ExitCode::from(status.map(|status| status.code().unwrap_or(130) as u8).unwrap_or_else(|mistake| {
            let _ = writeln!(io::stderr(), "error: cannot test the cluster: {mistake}");
            USAGE_STATUS
        }));
    };
    match (prepared, entry) {
        (Ok((arguments, prepared)), Entry::TestCommand { status, text, .. }) => {
            prepared.run(&arguments, Expectation { status, text });
        }
        (Ok((_, prepared)), _) => test(cluster, simulation, &prepared),
        (Err(mistake), Entry::TestCommand { status: USAGE_STATUS, text, .. }) if mistake.contains(text) => {}
        (Err(mistake), _) => panic!("cannot test the cluster: {mistake}"),
    }
    ExitCode::SUCCESS
}

fn test<F>(cluster: &Definition<F>, simulation: &Simulation, prepared: &Prepared) {
    let run = |words: Vec<OsString>| {
        prepared.run(&prepared.arguments(words).expect("these words name no scenario"), Expectation::PASS)
    };
    let (mut summary, mut left_out) = (String::new(), prepared.file.left_out.clone());
    let runner = if cluster.groups.iter().all(Group::is_task) { Runner::Processes } else { Runner::OnlyProcesses };
    for directory in &cluster.regressions {
        let plans = KeptPlans::find(directory, runner).unwrap_or_else(|mistake| panic!("{mistake}"));
        left_out.extend(plans.left_out);
        if !plans.arguments.is_empty() {
            summary += &run([vec!["replay".into()], plans.arguments].concat());
        }
    }
    let seeds = match test::chosen_seeds() {
        Some(seeds) => vec![seeds],
        None => vec![test::SEEDS.into(), format!("--work-max={WORK_MAX}").into()],
    };
    summary += &run([vec!["run".into(), "--fail-fast".into(), "--seeds".into()], seeds].concat());
    summary += &format!("system file: {}\n", prepared.system().display());
    simulation.print_summary("real processes", &summary, ("cargo sim", &left_out));
}

/// Separates the values of `--defect` from the other words. The program does not know those defects.
fn take_defects(words: Vec<OsString>) -> (Vec<OsString>, Vec<String>) {
    let (mut others, mut defects, mut words) = (Vec::new(), Vec::new(), words.into_iter());
    while let Some(word) = words.next() {
        match word.to_str().and_then(|word| word.strip_prefix("--defect")) {
            Some("") => defects.push(words.next().unwrap_or_default().display().to_string()),
            Some(rest) if let Some(name) = rest.strip_prefix('=') => defects.push(name.to_owned()),
            _ => others.push(word),
        }
    }
    (others, defects)
}

fn prepare<F: Facts>(
    cluster: &Definition<F>,
    simulation: Option<&Simulation>,
    defects: &[String],
) -> Result<Prepared, String> {
    mistakes::check(cluster)?;
    let known: Vec<&str> = cluster.defects.iter().copied().flatten().map(|defect| defect.id()).collect();
    if let Some(name) = defects.iter().find(|name| !known.contains(&name.as_str())) {
        return Err(format!("there is no defect `{name}`; use one of: {}", known.join(", ")));
    }
    let program = find_program()?;

    let own_path = std::env::current_exe().map_err(|error| format!("cannot find this test's binary: {error}"))?;
    let workspace = Workspace::read();
    let of_main = Simulation { test: own_path.file_name().unwrap_or_default().display().to_string(), earlier: 0 };
    let mut directory = simulation.unwrap_or(&of_main).directory(&workspace).into_os_string();
    // Two files of one package may have tests of the same name.
    let binary = of_main.test.rsplit_once('-').filter(|_| simulation.is_some());
    directory.push(format!(".{}", binary.map_or("processes", |(name, _hash)| name)));
    // Plans record this directory. A relative one is also right in another checkout.
    let current = std::env::current_dir().map_err(|error| format!("cannot find the current directory: {error}"))?;
    let directory = Path::new(&directory).strip_prefix(current).unwrap_or(directory.as_ref()).to_owned();

    let file = SystemFile::new(cluster, simulation, &workspace, defects)?;
    let mut links = vec![(system_file::TEST_LINK.to_owned(), own_path)];
    for LinkedProgram { link, path, .. } in &file.programs {
        let missing = |error| format!("cannot find {}: {error}; build it first", path.display());
        links.push((link.clone(), path.canonicalize().map_err(missing)?));
    }
    write_files(&directory, &file, &links)
        .and_then(|()| list_sources(&directory, &file, &workspace))
        .map_err(|error| format!("cannot write to {}: {error}", directory.display()))?;
    Ok(Prepared { program, directory, file })
}

/// A test never passes without the program, and its system file needs the keys of this release.
fn find_program() -> Result<OsString, String> {
    let program = std::env::var_os(PROGRAM_VARIABLE).filter(|it| !it.is_empty()).unwrap_or("reenact".into());
    let remedy =
        format!("install reenact {VERSION} as docs/install.md shows, and add it to PATH or set {PROGRAM_VARIABLE}");
    let output = Command::new(&program).arg("--version").stdin(Stdio::null()).output();
    let output = output.map_err(|error| format!("cannot run `{}`: {error}; {remedy}", program.display()))?;
    let version = String::from_utf8_lossy(&output.stdout);
    if version.split_whitespace().nth(1) != Some(VERSION) {
        return Err(format!("`{} --version` prints `{}`; {remedy}", program.display(), version.trim()));
    }
    Ok(program)
}

/// Leaves unchanged files alone, because a campaign may be using them.
fn write_files(directory: &Path, file: &SystemFile, links: &[(String, PathBuf)]) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    for (name, target) in links {
        let path = directory.join(name);
        if fs::read_link(&path).ok().as_ref() != Some(target) {
            let _ = fs::remove_file(&path);
            symlink(target, path)?;
        }
    }
    // An earlier build may have left the values of `pass_variables` there.
    let _ = fs::remove_file(directory.join(".env"));
    let path = directory.join("system.toml");
    if fs::read_to_string(&path).unwrap_or_default() != file.text {
        fs::write(path, &file.text)?;
    }
    Ok(())
}

/// Lets each command notice that a binary is older than its sources.
fn list_sources(directory: &Path, file: &SystemFile, workspace: &Workspace) -> io::Result<()> {
    workspace.list_test_sources(&directory.join(system_file::TEST_LINK))?;
    let current: Vec<&String> = file.programs.iter().filter(|it| !it.is_release).map(|it| &it.link).collect();
    // Nothing would rebuild a program that the test no longer has.
    for name in sources::listed_binaries(directory) {
        if name != system_file::TEST_LINK && !current.contains(&&name) {
            sources::write_list(&directory.join(name), &[], UNIX_EPOCH)?;
        }
    }
    current.iter().try_for_each(|link| workspace.list_program_sources(&directory.join(link)))
}

impl Prepared {
    fn system(&self) -> PathBuf {
        self.directory.join("system.toml")
    }

    /// Turns a command for this cluster into one for its system file.
    fn arguments(&self, mut words: Vec<OsString>) -> Result<Vec<OsString>, String> {
        let command = words.first().and_then(|word| word.to_str()).unwrap_or_default().to_owned();
        if TAKE_SYSTEM.contains(&command.as_str()) {
            for word in &mut words[1..] {
                if let Some((name, why)) = self.file.unsupported.iter().find(|(name, _)| word == name) {
                    return Err(format!("only `cargo sim` can run the scenario `{name}`, because of {why}"));
                } else if word == RANDOM {
                    *word = "faults".into();
                }
            }
            words.insert(1, self.system().into());
        } else if TAKE_SYSTEM_OPTION.contains(&command.as_str()) && !words.contains(&"--as-recorded".into()) {
            words.extend(["--system".into(), self.system().into()]);
        }
        if ["run", "replay"].contains(&command.as_str()) && !words.contains(&"--out".into()) {
            words.extend(["--out".into(), self.directory.join("plans").into()]);
        }
        Ok(words)
    }

    fn command(&self, arguments: &[OsString]) -> Command {
        let mut command = Command::new(&self.program);
        // With cargo's variable, the program would print commands that begin with `cargo`.
        command.args(arguments).env_remove("CARGO_MANIFEST_DIR").env(TEST_PID_VARIABLE, std::process::id().to_string());
        command
    }

    fn run(&self, arguments: &[OsString], expectation: Expectation<'_>) -> String {
        // The output appears only at the end, so it needs no progress.
        let mut command = self.command(arguments);
        let output = expectation.prepare(&mut command).env("REENACT_PROGRESS", "24h").stdin(Stdio::null()).output();
        let output = output.unwrap_or_else(|error| panic!("cannot run `{}`: {error}", self.program.display()));
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        expectation.check(arguments, output.status, &text);
        text
    }
}
