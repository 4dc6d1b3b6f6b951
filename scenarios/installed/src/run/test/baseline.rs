//! Runs a test without the simulation, with the user, the variables and the files of the present shell.
//!
//! The test must not harm real data there either. So it sees the host through overlays, and reaches no server. Its
//! output and its reports may show secrets, so they stay in memory.

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::Duration,
};

use harness::plan::Nanos;
use machine::native::Confined;

use super::compile;
use crate::{
    facts::Status,
    run::{commands::add, workloads::test::surroundings},
    runners::{self, Commands, DIRECTORY, Files, Report, Results},
    spec::{
        SystemFile, secrets,
        settings::Variables,
        test::{PROJECT, Test},
    },
};

/// A shell reports the signal that has ended a program as this number and that of the signal.
const SIGNALLED: i32 = 128;

/// The remedy for a host on which [`can_replace_directories`] is false.
pub const OVERLAY_REMEDY: &str =
    "before Linux 6.6, overlays need a disk; set TMPDIR to a directory on ext4, XFS or btrfs";

/// A test with the limits of its runs.
pub struct Native {
    test: Test,
    pub commands: Commands,
    limits: Confined,
    project: PathBuf,
    /// The variables that it gets beside those of this process.
    variables: Variables,
}

/// The exit status of a line, if it has ended in time, and its output.
pub type Ended = (Option<i32>, String);

impl Native {
    pub fn new(system: &SystemFile, test: &Test, time_max: Duration) -> io::Result<Self> {
        let project = Path::new(&system.folder).canonicalize()?;
        let directory = test.directory.as_ref().map(|_| project.display().to_string());
        let test = Test { directory, ..test.clone() };
        let commands = compile::commands(system, &test).map_err(io::Error::other)?;
        let mut all = Vec::from_iter(secrets::environment());
        let inherited = all.len();
        all.extend(std::env::var_os(PROJECT).is_none().then(|| (PROJECT.to_owned(), project.display().to_string())));
        all.extend(system.choices.iter().cloned());
        add(&mut all, &test.env);
        let mut shell = machine::Shell::default();
        shell.project.clone_from(&project);
        shell.named = surroundings::named_paths(all.iter().map(|(_, value)| value.as_str()).chain([&*test.line]));
        let mut limits = Confined::default();
        limits.scratch = shell.writable().into_iter().collect();
        limits.time_max = Some(time_max);
        Ok(Self { test, commands, limits, project, variables: all.split_off(inherited) })
    }

    /// Runs the test, and asks its runner for results. Also returns whether all its programs have exited with 0.
    pub fn report(&self) -> io::Result<(Report, bool)> {
        let directory = tempfile::tempdir()?;
        runners::prepare(directory.path())?;
        let lines =
            Vec::from_iter(self.commands.parts.iter().map(|part| format!("export PYTHONUNBUFFERED=1; {}", part.line)));
        let mut results = Results::new(&self.test, &self.commands);
        let (all, files) = self.run(&lines, directory.path())?;
        for (part, ended) in all.iter().enumerate() {
            let Some((code, output)) = ended else { continue };
            results.start(part);
            output.lines().for_each(|line| _ = results.printed(part, line));
            let signal = code.filter(|code| *code > SIGNALLED).map(|code| code - SIGNALLED);
            code.inspect(|_| results.end(part, Status { code: code.filter(|_| signal.is_none()), signal }));
        }
        let limit = Nanos::secs(self.limits.time_max.unwrap_or_default().as_secs());
        Ok((results.conclude(&files, &limit.to_string()), all.iter().flatten().all(|it| it.0 == Some(0))))
    }

    /// Runs a line as it is.
    pub fn line(&self, line: &str) -> io::Result<Ended> {
        let directory = tempfile::tempdir()?;
        Ok(self.run(&[line.to_owned()], directory.path())?.0.pop().flatten().unwrap_or_default())
    }

    /// Runs lines, as many at a time as the test allows. One that has never begun has no result. The directory for
    /// results starts as a copy of `directory`, and its files are returned.
    fn run(&self, lines: &[String], directory: &Path) -> io::Result<(Vec<Option<Ended>>, Files)> {
        let directory = directory.canonicalize()?;
        let file = |part: usize, ending: &str| PathBuf::from(format!("{part}.{ending}"));
        let parallel =
            thread::available_parallelism().map_or(1, |cpus| cpus.get() as u64).min(self.commands.parallel_max);
        lines.iter().enumerate().try_for_each(|(part, line)| fs::write(directory.join(file(part, "sh")), line))?;
        // With `kill 0`, a test also signals these scripts.
        let one = "trap : INT TERM HUP\nsh \"$1/$2.sh\" >\"$1/$2.out\" 2>&1 </dev/null\necho $? >\"$1/$2.status\"\n";
        fs::write(directory.join("one.sh"), one)?;
        let parts = Vec::from_iter((0..lines.len()).map(|part| part.to_string())).join(" ");
        // A program that a shell starts with `&` would ignore SIGINT.
        let all = match parallel.min(lines.len() as u64) {
            0 | 1 => format!(r#"for part in {parts}; do sh "$1/one.sh" "$1" $part; done"#),
            count => format!(r#"echo {parts} | xargs -n 1 -P {count} sh "$1/one.sh" "$1""#),
        };
        let copy = r#"(umask 0; command -p cp -R "${0%/*}"/* "$1") || exit"#;
        fs::write(directory.join("all.sh"), format!("trap : INT TERM HUP\n{copy}\n{all}\n"))?;
        let mut command = Command::new("/bin/sh");
        command.arg(directory.join("all.sh")).arg(Confined::MEMORY).current_dir(&self.project);
        command.envs(self.variables.iter().cloned()).env(DIRECTORY, Confined::MEMORY);
        let mut limits = self.limits.clone();
        limits.writable.push(directory);
        let mut files = limits.run(&command).map_err(io::Error::other)?.files;
        // Otherwise, a test that never started would look like one without failures.
        if !lines.is_empty() && !files.contains_key(&file(0, "out")) {
            return Err(io::Error::other("the test did not start; check that `sh`, `cp` and `xargs` are installed"));
        }
        let ended = |part: usize| {
            let output = files.remove(&file(part, "out"))?;
            Some((files.get(&file(part, "status")).and_then(|text| text.trim().parse().ok()), output))
        };
        let all = (0..lines.len()).map(ended).collect();
        Ok((all, files))
    }
}

/// Whether a test can replace an existing directory through an overlay. Before Linux 6.6, that needs a suitable disk.
pub fn can_replace_directories() -> io::Result<bool> {
    let scratch = tempfile::tempdir()?;
    let directory = scratch.path().canonicalize()?;
    fs::create_dir(directory.join("old"))?;
    let mut limits = Confined::default();
    limits.scratch.push(directory.clone());
    let mut command = Command::new("/bin/sh");
    command.args(["-c", "command -p rmdir old && command -p mkdir old"]).current_dir(directory);
    Ok(limits.run(&command).map_err(io::Error::other)?.is_success)
}
