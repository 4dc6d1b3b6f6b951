//! Compiles `go test` and `cargo test` on the host, so that runs only start the test programs.
//!
//! Both tools can hand each test program to another command. That command only records the call. So the tools
//! themselves interpret their options, and a run repeats the recorded calls.
//!
//! Each command compiles once: its first run holds a lock and stores the calls for the others. The next command asks
//! the tool again, because only the tool knows which files a build depends on.

use std::{
    fs::{self, File},
    io,
    os::unix::process::parent_id,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use harness::cli::{called::word, is_worker};
use xxhash_rust::xxh3::xxh3_128;

use crate::spec::{
    Description, files,
    test::{self, PROJECT, Test},
};

/// The directory below `target` that has the test programs of Go, and the calls of the last commands.
const DIRECTORY: &str = "reenact-tests";

/// Older files there are removed.
const AGE_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

/// Writes the directory, the arguments and the variables of a call into a new directory. Go removes its test programs
/// afterwards, so they get a second name.
const RECORDER: &str = r#"d=$(mktemp -d "$0/XXXXXX") && env -0 >"$d/env" && printf '%s\0' "$(pwd -P)" "$@" >"$d/call" && case $1 in *.test) ln "$1" "$d/program" 2>&- || cp "$1" "$d/program";; esac"#;

/// The options of cargo that choose targets. Without one, it would also compile the examples in comments.
const TARGETS: [&str; 9] =
    ["--lib", "--bin", "--bins", "--test", "--tests", "--example", "--examples", "--bench", "--all-targets"];

/// The lines of the tool's output that an error shows.
const LINES_SHOWN: usize = 30;

#[derive(Clone, Copy, PartialEq)]
enum Tool {
    Go,
    Cargo,
}

/// Returns the line for the shell that runs the compiled programs, or `None` if the test needs no compiler.
pub fn compiled(system: &Description, test: &Test) -> Option<Result<String, String>> {
    let at = test.words.iter().take(3).position(|word| word == "test")?;
    let tool = match Path::new(&test.words[0]).file_name()?.to_str()? {
        "go" => Tool::Go,
        "cargo" => Tool::Cargo,
        _ => return None,
    };
    let line = Build::new(system, test, (tool, at)).and_then(|build| build.once());
    Some(line.map_err(|error| format!("cannot compile the tests of `{}`: {error}", test.line)))
}

struct Build<'a> {
    test: &'a Test,
    tool: Tool,
    /// The position of the word `test`.
    at: usize,
    project: PathBuf,
    directory: PathBuf,
}

impl<'a> Build<'a> {
    fn new(system: &Description, test: &'a Test, (tool, at): (Tool, usize)) -> io::Result<Self> {
        let project = Path::new(&system.folder).canonicalize()?;
        let directory = project.join(files::OUTPUT).join(DIRECTORY);
        fs::create_dir_all(&directory)?;
        Ok(Self { test, tool, at, project, directory })
    }

    fn once(&self) -> io::Result<String> {
        let lock = File::create(self.directory.join("lock"))?;
        lock.lock()?;
        let key = format!("{:?}", (this_command()?, &self.test.words, &self.test.env));
        let stored = self.directory.join(format!("{:032x}.sh", xxh3_128(key.as_bytes())));
        if let Ok(line) = fs::read_to_string(&stored) {
            return Ok(line);
        }
        self.remove_old_files();
        let line = self.compile()?;
        // A part of the line would run only some of the tests.
        fs::write(stored.with_extension("new"), &line)?;
        fs::rename(stored.with_extension("new"), stored).map(|()| line)
    }

    fn compile(&self) -> io::Result<String> {
        let records = tempfile::tempdir_in(&self.directory)?;
        let output = self.command(records.path()).stdin(Stdio::null()).output()?;
        if !output.status.success() {
            let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
            let lines: Vec<&str> = text.lines().collect();
            return Err(io::Error::other(lines[lines.len().saturating_sub(LINES_SHOWN)..].join("\n")));
        }
        let calls = fs::read_dir(records.path())?.map(|record| self.call(&record?.path()));
        let mut calls = calls.collect::<io::Result<Vec<String>>>()?;
        if calls.is_empty() {
            return Err(io::Error::other("it has no test program; name a package that has tests"));
        }
        calls.sort();
        Ok(calls.join(" &&\n"))
    }

    /// Returns the user's command, with the recorder in the place of each test program.
    fn command(&self, records: &Path) -> Command {
        let (head, rest) = self.test.words.split_at(self.at + 1);
        let mut command = Command::new(&head[0]);
        let value = |text: &String| text.replace(&format!("${PROJECT}"), &self.project.to_string_lossy());
        command.envs(self.test.env.iter().map(|(name, text)| (name, value(text))));
        command.args(&head[1..]).current_dir(&self.project);
        let script = records.with_file_name("record");
        let recorder = ["sh".to_owned(), "-c".to_owned(), format!(". {}", word(&script))];
        // The tool reports a script that is missing.
        let _ = fs::write(&script, RECORDER);
        match self.tool {
            Tool::Go => {
                let words = recorder.iter().cloned().chain([records.display().to_string()]);
                command.arg("-exec").arg(words.map(|word| format!("\"{word}\"")).collect::<Vec<_>>().join(" "))
            }
            Tool::Cargo => {
                let runner = serde_json::json!([recorder[0], recorder[1], recorder[2], records]);
                let mut options =
                    rest.iter().take_while(|word| *word != "--").filter_map(|word| word.split('=').next());
                let has_target = options.any(|option| TARGETS.contains(&option));
                command.arg("--config").arg(format!("target.'cfg(all())'.runner={runner}"));
                command.args((!has_target).then_some("--tests"))
            }
        };
        command.args(rest);
        command
    }

    /// Returns the recorded call as a command for the shell.
    fn call(&self, record: &Path) -> io::Result<String> {
        let parts = |name: &str| {
            let text = String::from_utf8_lossy(&fs::read(record.join(name))?).into_owned();
            io::Result::Ok(text.split_terminator('\0').map(str::to_owned).collect::<Vec<_>>())
        };
        let mut words = parts("call")?;
        let directory = words.remove(0);
        if self.tool == Tool::Go {
            words[0] = self.keep(&record.join("program"), &words[0])?.display().to_string();
        }
        let is_of_cargo = |variable: &String| {
            let names = ["CARGO_PKG_", "CARGO_MANIFEST_", "CARGO_BIN_EXE_", "CARGO=", "OUT_DIR=", "LD_LIBRARY_PATH="];
            self.tool == Tool::Cargo && names.iter().any(|name| variable.starts_with(name))
        };
        let mut variables: Vec<String> = parts("env")?.into_iter().filter(is_of_cargo).collect();
        variables.sort();
        Ok(format!("(cd {} && exec env {})", word(Path::new(&directory)), test::line(&[variables, words].concat())))
    }

    /// Stores a test program of Go under the hash of its contents, so that another build cannot replace it.
    fn keep(&self, program: &Path, name: &str) -> io::Result<PathBuf> {
        let directory = self.directory.join(format!("{:032x}", xxh3_128(&fs::read(program)?)));
        fs::create_dir_all(&directory)?;
        let path = directory.join(Path::new(name).file_name().unwrap_or_default());
        if !path.exists() {
            fs::rename(program, &path)?;
        }
        File::open(&directory)?.set_modified(std::time::SystemTime::now()).map(|()| path)
    }

    fn remove_old_files(&self) {
        let is_old = |entry: &fs::DirEntry| {
            let age = entry.metadata().and_then(|file| file.modified()).ok().and_then(|time| time.elapsed().ok());
            age.is_some_and(|age| age > AGE_MAX)
        };
        for entry in fs::read_dir(&self.directory).into_iter().flatten().flatten().filter(is_old) {
            // A file that stays only takes space.
            let _ = fs::remove_dir_all(entry.path()).or_else(|_| fs::remove_file(entry.path()));
        }
    }
}

/// Returns a text that no other command has: the boot of the host, the process, and the time of its start.
fn this_command() -> io::Result<String> {
    const START_TIME: usize = 19;
    let pid = if is_worker() { parent_id() } else { std::process::id() };
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let started = stat.rsplit(')').next().and_then(|rest| rest.split_whitespace().nth(START_TIME)).unwrap_or_default();
    Ok(format!("{} {pid} {started}", fs::read_to_string("/proc/sys/kernel/random/boot_id")?))
}
