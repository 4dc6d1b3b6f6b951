//! The fixture for these tests: a directory with the program and its files, which every user can access, and the
//! disguises that make the host look like a different one.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
};

use tempfile::TempDir;

/// The kinds of `disguise.sh`, besides `plain`.
pub const DISGUISES: [&str; 5] = ["laptop", "limits", "user", "settings", "pod"];

/// The folder. Commands run in its subfolder `work`, which is `/here`.
pub struct Place(TempDir);

impl Place {
    pub fn new() -> Self {
        // A folder below `/tmp` would appear in the `/tmp` of the machines.
        let place = Self(tempfile::tempdir_in("/var/tmp").expect("a folder can be made"));
        fs::create_dir(place.work()).expect("the folder is writable");
        for folder in [place.root(), &place.work()] {
            fs::set_permissions(folder, Permissions::from_mode(0o777)).expect("the folder is ours");
        }
        fs::copy(crate::tested::program(), place.program()).expect("the folder is writable");
        place
    }

    pub fn root(&self) -> &Path {
        self.0.path()
    }

    pub fn work(&self) -> PathBuf {
        self.root().join("work")
    }

    pub fn program(&self) -> PathBuf {
        self.root().join("reenact")
    }

    pub fn write(&self, name: &str, text: &str) {
        fs::write(self.work().join(name), text).expect("the folder is writable");
    }

    /// Writes `plan.toml`.
    pub fn write_plan(&self, system: &str, steps: &str) {
        let head = "reenact = 1\nscenario = 'faults'\nseed = '1'";
        self.write("plan.toml", &format!("{head}\nsystem = '''\n{system}'''\nsteps = [{steps}]\n"));
    }

    /// Compiles a file in C of these tests. Returns the program.
    pub fn compile(&self, name: &str) -> PathBuf {
        let program = self.work().join(name);
        succeed(Command::new("cc").arg(own_file(&format!("{name}.c"))).args(["-pthread", "-o"]).arg(&program));
        program
    }

    /// The program on a disguised computer.
    pub fn command(&self, disguise: &str) -> Command {
        let mut command = crate::tested::clean_command("sh");
        command.arg(own_file("disguise.sh")).arg(disguise).arg(self.program()).current_dir(self.work());
        // Each disguise has to compute all that the tests compare.
        command.env("REENACT_CACHE_SIZE", "0");
        command
    }
}

fn own_file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/hosts").join(name)
}

/// The status of a command, and its output without the breaks of long lines.
pub fn run(command: &mut Command) -> (i32, String) {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?} does not start: {error}"));
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).replace("\n  | ", " ");
    (output.status.code().unwrap_or(-1), text)
}

/// The output of a command that must end with this status.
#[track_caller]
pub fn expect(command: &mut Command, status: i32) -> String {
    let (found, text) = run(command);
    assert_eq!(found, status, "{command:?}:\n{text}");
    text
}

#[track_caller]
pub fn succeed(command: &mut Command) -> String {
    expect(command, 0)
}

/// The line of a report with the hash of the trace.
#[track_caller]
pub fn trace(report: &str) -> &str {
    report.lines().find(|line| line.contains(", trace ")).unwrap_or_else(|| panic!("there is no trace in:\n{report}"))
}

#[track_caller]
pub fn assert_contains(text: &str, parts: &[&str]) {
    parts.iter().for_each(|part| assert!(text.contains(part), "`{part}` is missing in:\n{text}"));
}
