//! `open`: starts the real program on the disk that a failure has left.
//!
//! If the program fails here, too, the simulated machine is not the cause, and the directory is a reproduction for the
//! maintainers of the program. The files name peers at the addresses of the simulated network, so the program gets a
//! network without a way out.

mod docker;

use std::{
    io::{self, IsTerminal as _, Write as _},
    os::unix::{fs::MetadataExt as _, process::CommandExt as _},
    path::{Path, PathBuf},
    process::{ExitCode, ExitStatus, Stdio},
    sync::mpsc,
    thread,
};

use harness::{
    Plan,
    cli::{exit, input::Refused, output, state},
    plan::Vocabulary,
    system::Setup as _,
};
use machine::{DISK, kernel::net::address::ip_of, native::Alone};
use serde::{Deserialize, Serialize};

use crate::{
    run::{commands::of_node, used::State},
    spec::{Installed, machines::Machines, names, secrets},
};

/// Starts the user's shell. Its history would change the disk.
const SHELL: &str = r#"export HISTFILE=/dev/null PS1="$NODE# "; test -x /bin/bash && exec /bin/bash --norc; exec sh"#;

/// Arguments of `open`.
#[derive(clap::Args)]
pub struct Args {
    /// The `.state` file next to the failing plan
    #[arg(value_name = "FILE.state")]
    state: PathBuf,
    /// The machine [default: the one that failed, or else the first one]
    node: Option<String>,
    /// Directory for its files [default: the name of the state, with that of the machine]
    #[arg(long, short, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Only extracts the files
    #[arg(long)]
    only_files: bool,
    /// Opens a shell on the machine, even if standard input is not a terminal
    #[arg(long, conflicts_with_all = ["only_files", "no_shell"])]
    shell: bool,
    /// Opens no shell, and exits when the program does
    #[arg(long)]
    no_shell: bool,
}

impl Args {
    /// Lays out the files and starts the program.
    pub fn open(self) -> Result<u8, Refused> {
        let refused = |problem: String| Refused(format!("{}: {problem}", self.state.display()));
        let state: State = state::read(&self.state)?;
        let plan = Plan::<Installed>::parse(&state.plan, &Vocabulary::of::<Installed>())
            .map_err(|error| refused(error.to_string()))?;
        let nodes = &plan.setup.nodes;
        let name = self.node.or(state.failed).unwrap_or_else(|| nodes[0].name.clone());
        let (Some(node), Some(disk)) = (nodes.iter().position(|node| node.name == name), state.disks.get(&name)) else {
            let names: Vec<&str> = nodes.iter().map(|node| &node.name[..]).collect();
            return Err(refused(format!("there is no machine `{name}`; there are: {}", names.join(", "))));
        };
        let has_image = plan.setup.nodes[node].login.container.is_some();
        if let Some(refusal) = (!self.only_files && !has_image).then(machine::needs::refusal).flatten() {
            return Err(Refused(format!("{refusal}; --only-files needs nothing of that")));
        }
        let folder = self.out.unwrap_or_else(|| self.state.with_extension(&name));
        let (folder, disk) = state::lay_out_disk(disk.clone(), &folder)?;
        output::print(&format!("The files of `{name}` are in {}.\n", folder.display()));
        if self.only_files {
            return Ok(exit::PASSED);
        }
        if has_image {
            let line = docker::command(
                &secrets::revealed(&plan.setup).map_err(|error| refused(error.to_string()))?,
                node,
                &folder,
            );
            output::print(&format!(
                "It has an image. Docker starts it with these volumes, and without a network:\n{line}\n"
            ));
            return Ok(exit::PASSED);
        }
        let has_shell = self.shell || io::stdin().is_terminal() && !self.no_shell;
        let job = Job { plan: state.plan, node, folder, owners: disk.owners().collect(), has_shell };
        // The job is too long for a variable.
        let file = tempfile::NamedTempFile::new().and_then(|file| Ok((serde_json::to_writer(&file, &job)?, file).1));
        let file = file.map_err(|error| Refused(format!("cannot write a temporary file: {error}; set TMPDIR")))?;
        let status = Alone::run(&file.path().to_string_lossy()).map_err(|error| Refused(error.to_string()))?;
        Ok(status.code().map_or(exit::INTERRUPTED, |code| code as u8))
    }
}

/// The work of the isolated process.
#[derive(Serialize, Deserialize)]
struct Job {
    plan: String,
    node: usize,
    folder: PathBuf,
    owners: Vec<(u64, u32)>,
    has_shell: bool,
}

/// The `main` function of the isolated process, if `open` has started it.
pub fn inside() -> Option<ExitCode> {
    let status = start(Path::new(&Alone::job()?)).unwrap_or_else(|error| {
        let _ = writeln!(io::stderr(), "error: {error}");
        exit::USAGE
    });
    Some(status.into())
}

fn start(file: &Path) -> anyhow::Result<u8> {
    let job: Job = serde_json::from_slice(&std::fs::read(file)?)?;
    // This process removes the file, because Ctrl-C ends the process that has created it.
    std::fs::remove_file(file)?;
    let plan = Plan::<Installed>::parse(&job.plan, &Vocabulary::of::<Installed>())?;
    let system = &plan.setup;
    let mut machines = Machines::new(&plan);
    let addresses = machines.nodes().map(|node| ip_of(node as u32).into());
    machines.addresses = names::are_served(&plan).then(|| addresses.collect());
    let machine = Alone::new(&system.endpoints(), job.node, &job.folder, &system.here())?;
    let command = system.nodes[job.node].command.trim();
    let user = system.nodes[job.node].login.user;
    let of_disk = (user != 0).then(|| std::fs::metadata(DISK)).transpose()?.map(|folder| (folder.ino(), user));
    machine.give(&job.owners.into_iter().chain(of_disk).collect::<Vec<_>>())?;
    let mut server = machine.command(&of_node(&machines, job.node, command), user);
    output::print(&format!("Its program sees them in {DISK}, and has a network of its own: {command}\n"));
    let report = |status: ExitStatus| {
        output::print(&format!("The program exited: {status}\n"));
        if status.success() { exit::PASSED } else { exit::VIOLATION }
    };
    if !job.has_shell {
        output::print("It runs until you press Ctrl-C.\n");
        return Ok(report(server.status()?));
    }
    output::print("This shell is on the same machine. `exit` ends both.\n");
    // Ctrl-C in the shell must not reach the program.
    let mut server = server.stdin(Stdio::null()).process_group(0).spawn()?;
    let (sender, ended) = mpsc::channel();
    thread::spawn(move || server.wait().map(|status| sender.send(report(status))));
    let shell = of_node(&machines, job.node, SHELL);
    machine.command(&shell, 0).envs(std::env::var_os("TERM").map(|kind| ("TERM", kind))).status()?;
    Ok(ended.try_recv().unwrap_or(exit::PASSED))
}
