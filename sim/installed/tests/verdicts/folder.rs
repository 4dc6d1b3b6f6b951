//! The fixture for these tests: a temporary directory with a system file and the test programs.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use tempfile::TempDir;

use crate::outcome::{Outcome, Sign};

/// A client with commands, and a short run.
pub const CLIENT: &str = r#"
[client]
write = "/here/keeper set db $KEY $VALUE"
read = "/here/keeper get db $KEY"
remove = "/here/keeper del db $KEY"
dump = "/here/keeper dump $NODE"

[run]
time = "10s"
"#;

/// A node that keeps its promises.
pub const SERVER: &str = "[node.db]\ncommand = '/here/keeper serve log'\n";

/// Output without its line breaks, and without the marks of continued lines.
pub fn one_line(text: &str) -> String {
    text.split_whitespace().filter(|word| *word != "|").collect::<Vec<_>>().join(" ")
}

/// A temporary directory, and the settings of the plans that a test writes into it.
pub struct Folder {
    directory: TempDir,
    knobs: String,
    explains: bool,
}

impl Folder {
    /// A folder with this text as `system.toml`.
    pub fn new(system: &str) -> Self {
        let directory = tempfile::tempdir().expect("a folder can be made");
        let folder = Self { directory, knobs: String::new(), explains: false };
        for (name, program) in [("keeper", env!("CARGO_BIN_EXE_keeper")), ("prisoner", env!("CARGO_BIN_EXE_prisoner"))]
        {
            std::os::unix::fs::symlink(program, folder.path(name)).expect("the folder is writable");
        }
        folder.write("system.toml", system);
        folder
    }

    /// An empty folder whose plans have these knobs.
    pub fn with_knobs(knobs: &str) -> Self {
        Self { knobs: format!("knobs = {{ {knobs} }}\n"), ..Self::new("") }
    }

    /// Makes commands search for the guilty fault and the lost writes of a failure, as they do for users. Other tests
    /// skip that search, because it takes up to twenty runs.
    pub fn explaining(self) -> Self {
        Self { explains: true, ..self }
    }

    /// Lets a saved plan pass without a failure rate, which only an [explaining](Self::explaining) folder measures.
    pub fn accept_weak(&self, plan: impl AsRef<Path>) {
        let path = self.root().join(plan);
        let text = fs::read_to_string(&path).expect("the plan was saved");
        fs::write(path, text + "\n[recorded.test]\naccept-weak = true\n").expect("the plan is writable");
    }

    /// A system of one server.
    pub fn with_server(arguments: &str) -> Self {
        Self::new(&format!("[node.db]\ncommand = \"/here/keeper serve {arguments}\"\n{CLIENT}"))
    }

    /// Runs a command, with `--json` if it has that option.
    pub fn outcome(&self, arguments: &[&str]) -> Outcome {
        let name_length = match arguments {
            ["run" | "test" | "replay" | "fuzz" | "confirm", ..] => 1,
            ["corpus", "list", ..] => 2,
            _ => return self.run(arguments).into(),
        };
        let (name, rest) = arguments.split_at(name_length);
        Self::finish_json(&mut self.command(&[name, &["--json"], rest].concat()))
    }

    /// The same for arguments that spaces separate.
    pub fn line(&self, line: &str) -> Outcome {
        self.outcome(&line.split_whitespace().collect::<Vec<_>>())
    }

    /// Runs a command that has `--json`.
    pub fn finish_json(command: &mut Command) -> Outcome {
        Outcome::of_json(&command.output().expect("the program starts"))
    }

    /// Runs the program without `--json`. Returns its status, and all that it has printed.
    pub fn run(&self, arguments: &[&str]) -> (i32, String) {
        Self::finish(&mut self.command(arguments))
    }

    /// The program with a clean environment and a cache of its own, so that no other test can hide a failure.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = crate::tested::command();
        command.env("REENACT_CACHE", self.path("target/cache"));
        command.env("REENACT_DATE", "2026-12-01T23:00:00Z");
        if !self.explains {
            command.env("REENACT_SKIP_EXPLANATIONS", "1");
        }
        command.args(arguments).current_dir(self.root());
        command
    }

    /// Runs a command. Returns its status, and all that it has printed.
    pub fn finish(command: &mut Command) -> (i32, String) {
        let output = command.output().expect("the program starts");
        let text = [&output.stdout[..], &output.stderr[..]].concat();
        (output.status.code().unwrap_or(-1), String::from_utf8_lossy(&text).into_owned())
    }

    /// Runs a plan with a system file and steps. The status is the one that `replay` gives without options.
    pub fn replay(&self, system: &str, steps: &str) -> Outcome {
        self.replay_with(system, steps, &[])
    }

    /// The same, with the log as the text of the outcome.
    pub fn log(&self, system: &str, steps: &str) -> Outcome {
        self.replay_with(system, steps, &["--log", "info"])
    }

    /// With `--bisect`, no further runs explain a failure. They would cost more than the run itself.
    fn replay_with(&self, system: &str, steps: &str, options: &[&str]) -> Outcome {
        const BISECT_SKIP: i32 = 125;
        self.write_plan(system, steps);
        let outcome = self.outcome(&[&["replay", "plan.toml", "--bisect"], options].concat());
        Outcome { status: if outcome.status == BISECT_SKIP { 3 } else { outcome.status }, ..outcome }
    }

    /// Like `replay`, but a failure is followed by the run without faults.
    pub fn blame(&self, system: &str, steps: &str) -> Outcome {
        self.write_plan(system, steps);
        self.line("replay plan.toml")
    }

    /// Writes a plan with a system file and steps as `plan.toml`.
    pub fn write_plan(&self, system: &str, steps: &str) {
        let system = serde_json::to_string(system).expect("a text is plain data");
        let head = format!("reenact = 1\nscenario = 'faults'\nseed = '1'\n{}", self.knobs);
        self.write("plan.toml", &format!("{head}system = {system}\nsteps = [{steps}]\n"));
    }

    /// Demands a status and a sign from such a plan.
    #[track_caller]
    pub fn expect(&self, system: &str, steps: &str, status: i32, sign: Sign<'_>) {
        let found = self.replay(system, steps);
        assert!(found.status == status && found.has(sign), "{system}\nwanted {status} and {sign:?}, but got {found}");
    }

    /// Writes a file, with its folders.
    pub fn write(&self, name: &str, text: &str) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().expect("it is in the folder")).expect("the folder is writable");
        fs::write(path, text).expect("the folder is writable");
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.root().join(name)
    }

    pub fn root(&self) -> &Path {
        self.directory.path()
    }
}
