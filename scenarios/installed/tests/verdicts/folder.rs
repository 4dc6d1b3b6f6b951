//! A folder with a system file and the programs of the tests.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use tempfile::TempDir;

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

/// The folder, and the knobs of its plans.
pub struct Folder(TempDir, &'static str);

impl Folder {
    /// A folder with this text as `system.toml`.
    pub fn new(system: &str) -> Self {
        let folder = Self(tempfile::tempdir().expect("a folder can be made"), "");
        for (name, program) in [("keeper", env!("CARGO_BIN_EXE_keeper")), ("prisoner", env!("CARGO_BIN_EXE_prisoner"))]
        {
            std::os::unix::fs::symlink(program, folder.path(name)).expect("the folder is writable");
        }
        folder.write("system.toml", system);
        folder
    }

    /// An empty folder whose plans have these knobs.
    pub fn with_knobs(knobs: &'static str) -> Self {
        Self(Self::new("").0, knobs)
    }

    /// A system of one server.
    pub fn with_server(arguments: &str) -> Self {
        Self::new(&format!("[node.db]\ncommand = \"/here/keeper serve {arguments}\"\n{CLIENT}"))
    }

    /// Runs the program. Returns its status, and all that it has printed.
    pub fn run(&self, arguments: &[&str]) -> (i32, String) {
        Self::finish(&mut self.command(arguments))
    }

    /// The program with a cache of its own, so that no other test can hide a failure.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(crate::tested::program());
        command.env("REENACT_CACHE", self.path("target/cache")).env_remove("REENACT_CACHE_SIZE");
        command.env("REENACT_DATE", "2026-12-01T23:00:00Z");
        // Most tests ask what the runs have checked, which a passing `run` shows only with this option.
        let is_brief =
            arguments.first() == Some(&"run") && !arguments.iter().any(|it| ["-v", "--verbose"].contains(it));
        command.args(arguments).args(is_brief.then_some("-v")).current_dir(self.root());
        command
    }

    /// Runs a command. Returns its status, and all that it has printed.
    pub fn finish(command: &mut Command) -> (i32, String) {
        let output = command.output().expect("the program starts");
        let text = [&output.stdout[..], &output.stderr[..]].concat();
        (output.status.code().unwrap_or(-1), String::from_utf8_lossy(&text).into_owned())
    }

    /// Runs a plan with a system file and steps. Returns the status that `replay` gives, and the output on one line.
    ///
    /// With `--bisect`, no further runs explain a failure. They would cost more than the run itself.
    pub fn replay(&self, system: &str, steps: &str) -> (i32, String) {
        const BISECT_SKIP: i32 = 125;
        self.write_plan(system, steps);
        let (status, text) = self.run(&["replay", "plan.toml", "--bisect"]);
        (if status == BISECT_SKIP { 3 } else { status }, one_line(&text))
    }

    /// The same with the explanation of a failure: the run without faults, and the smallest loss.
    pub fn explain(&self, system: &str, steps: &str) -> (i32, String) {
        self.write_plan(system, steps);
        let (status, text) = self.run(&["replay", "plan.toml"]);
        (status, one_line(&text))
    }

    /// Writes such a plan as `plan.toml`.
    pub fn write_plan(&self, system: &str, steps: &str) {
        let system = serde_json::to_string(system).expect("a text is plain data");
        let knobs = if self.1.is_empty() { String::new() } else { format!("knobs = {{ {} }}\n", self.1) };
        let head = format!("reenact = 1\nscenario = 'faults'\nseed = '1'\n{knobs}");
        self.write("plan.toml", &format!("{head}system = {system}\nsteps = [{steps}]\n"));
    }

    /// Demands a status and a text from such a plan.
    #[track_caller]
    pub fn expect(&self, system: &str, steps: &str, status: i32, text: &str) {
        let found = self.replay(system, steps);
        assert!(
            found.0 == status && found.1.contains(text),
            "{system}\nwanted {status} and `{text}`, but got {found:?}"
        );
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
        self.0.path()
    }
}
