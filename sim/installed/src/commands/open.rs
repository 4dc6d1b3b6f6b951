//! The `open` command, which starts a program on the real kernel with the disk contents that a failing run left behind.
//!
//! If the program fails here too, the simulation is not the cause, and the extracted directory is a reproduction that
//! can be sent to the program's maintainers. The files refer to peers by their simulated addresses, so the program runs
//! in a private network from which it cannot reach other hosts.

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
    cli::{output, state},
    error::Refused,
    exit,
    plan::Vocabulary,
    system::Setup as _,
};
use machine::{DISK, kernel::net::address::ip_of, native::Alone};
use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;

use crate::{
    run::{commands::node_program, used::FailureState},
    spec::{Installed, dns, machines::Machines, secrets},
};

/// The script that starts the interactive shell of `open`: bash if it exists, and otherwise sh. It turns off the
/// history file, which would modify the disk under inspection.
const SHELL_SCRIPT: &str =
    r#"export HISTFILE=/dev/null PS1="$NODE# "; test -x /bin/bash && exec /bin/bash --norc; exec sh"#;

/// The user ID of root, who runs the interactive shell and owns the extracted files by default.
const ROOT_UID: u32 = 0;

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
    /// Runs the `open` command: extracts one machine's files into a directory, and starts its program on them. For a
    /// machine with a container image, it prints a `docker run` command instead. Returns the exit status.
    pub fn open(self) -> Result<u8, Refused> {
        let refused = |problem: String| Refused(format!("{}: {problem}", self.state.display()));
        let state: FailureState = state::read(&self.state)?;
        let plan = Plan::<Installed>::parse(&state.plan, &Vocabulary::of::<Installed>())
            .map_err(|error| refused(error.to_string()))?;

        let nodes = &plan.setup.nodes;
        let name = self.node.or(state.failed).unwrap_or_else(|| nodes[0].name.clone());
        let node_index = nodes.iter().position(|node| node.name == name);
        let disk = state.disks.get(&name);
        let (Some(node_index), Some(disk)) = (node_index, disk) else {
            let names: Vec<&str> = nodes.iter().map(|node| &node.name[..]).collect();
            return Err(refused(format!("there is no machine `{name}`; there are: {}", names.join(", "))));
        };
        let has_image = nodes[node_index].login.container.is_some();
        let starts_program = !self.only_files && !has_image;
        if starts_program && let Some(missing_host_feature) = machine::needs::refusal() {
            return Err(Refused(format!("{missing_host_feature}; --only-files needs nothing of that")));
        }

        let directory = self.out.unwrap_or_else(|| self.state.with_extension(&name));
        let (directory, disk) = state::lay_out_disk(disk.clone(), &directory)?;
        output::print(&format!("The files of `{name}` are in {}.\n", directory.display()));
        if self.only_files {
            return Ok(exit::PASSED);
        }

        if has_image {
            let system = secrets::revealed(&plan.setup).map_err(|error| refused(error.to_string()))?;
            let line = docker::run_command(&system, node_index, &directory);
            output::print(&format!(
                "It has an image. Docker starts it with these volumes, and without a network:\n{line}\n"
            ));
            return Ok(exit::PASSED);
        }

        let has_shell = self.shell || (io::stdin().is_terminal() && !self.no_shell);
        let job = OpenJob { plan: state.plan, node: node_index, directory, owners: disk.owners().collect(), has_shell };
        let file = job
            .write_to_temp_file()
            .map_err(|error| Refused(format!("cannot write a temporary file: {error}; set TMPDIR")))?;
        // Start this executable again in its own namespaces. There, `isolated_main` runs the job.
        let status = Alone::run(&file.path().to_string_lossy()).map_err(|error| Refused(error.to_string()))?;
        Ok(status.code().map_or(exit::INTERRUPTED, |code| code as u8))
    }
}

/// The request that `open` passes to its isolated process (a child with its own namespaces): which machine's program to
/// start, and on which files.
#[derive(Serialize, Deserialize)]
struct OpenJob {
    /// The text of the failing plan, which includes the system file.
    plan: String,
    /// The index of the machine among the system file's nodes.
    node: usize,
    /// The host directory into which the machine's disk was extracted.
    #[serde(rename = "folder")]
    directory: PathBuf,
    /// The inode number and user ID of each extracted file that does not belong to root.
    owners: Vec<(u64, u32)>,
    /// Whether to open an interactive shell next to the program.
    has_shell: bool,
}

impl OpenJob {
    /// Writes the job as JSON to a temporary file. The isolated process receives its job through an environment
    /// variable, for which the JSON is too long, so the variable holds this file's path.
    fn write_to_temp_file(&self) -> io::Result<NamedTempFile> {
        let file = NamedTempFile::new()?;
        serde_json::to_writer(&file, self)?;
        Ok(file)
    }
}

/// The `main` function of the child process in which `open` runs a machine's program, in its own namespaces. Returns
/// `None` if this is some other process.
pub fn isolated_main() -> Option<ExitCode> {
    let job_path = Alone::job()?;
    let status = run_job(Path::new(&job_path)).unwrap_or_else(|error| {
        let _ = writeln!(io::stderr(), "error: {error}");
        exit::USAGE
    });
    Some(status.into())
}

/// Reads the [`OpenJob`] at `job_path`, sets up its machine on the real kernel, and starts the machine's program.
///
/// Waits until the user leaves the shell or, without a shell, until the program exits. Returns the exit status for
/// `open`, which is `exit::VIOLATION` if the program failed by then.
fn run_job(job_path: &Path) -> anyhow::Result<u8> {
    let job: OpenJob = serde_json::from_slice(&std::fs::read(job_path)?)?;
    // Remove the file here, because Ctrl-C would kill the parent process before it can clean up.
    std::fs::remove_file(job_path)?;
    let plan = Plan::<Installed>::parse(&job.plan, &Vocabulary::of::<Installed>())?;
    let system = &plan.setup;

    // Give the program the same environment as in the run. That has variables with the nodes' addresses only if the
    // plan enables DNS.
    let mut machines = Machines::new(&plan);
    let addresses = machines.nodes().map(|node| ip_of(node as u32).into());
    machines.addresses = dns::is_enabled(&plan.setup).then(|| addresses.collect());
    let machine = Alone::new(&system.endpoints(), job.node, &job.directory, &system.project_entries())?;

    // `give` restores the file owners. The top directory is private, so it goes to the program's user or, if that is
    // root, to the user to whom the program has switched.
    let user = system.nodes[job.node].login.user;
    let mut owners = job.owners;
    let disk_owner = if user == ROOT_UID { owners.first().map(|(_, owner)| *owner) } else { Some(user) };
    if let Some(disk_owner) = disk_owner {
        owners.push((std::fs::metadata(DISK)?.ino(), disk_owner));
    }
    machine.give(&owners)?;

    let command = system.nodes[job.node].command.trim();
    let mut server = machine.command(&node_program(&machines, job.node, command), user);
    output::print(&format!("Its program sees them in {DISK}, and has a network of its own: {command}\n"));
    if !job.has_shell {
        output::print("It runs until you press Ctrl-C.\n");
        return Ok(report_exit(server.status()?));
    }

    output::print("This shell is on the same machine. `exit` ends both.\n");
    // Give the program its own process group, so that Ctrl-C in the shell does not reach it.
    let mut server = server.stdin(Stdio::null()).process_group(0).spawn()?;
    let (sender, server_exit) = mpsc::channel();
    thread::spawn(move || {
        if let Ok(status) = server.wait() {
            let _ = sender.send(report_exit(status));
        }
    });

    let shell = node_program(&machines, job.node, SHELL_SCRIPT);
    machine.command(&shell, ROOT_UID).envs(std::env::var_os("TERM").map(|terminal| ("TERM", terminal))).status()?;
    Ok(server_exit.try_recv().unwrap_or(exit::PASSED))
}

/// Prints how the machine's program exited, and returns the corresponding exit status for `open`.
fn report_exit(status: ExitStatus) -> u8 {
    output::print(&format!("The program exited: {status}\n"));
    if status.success() { exit::PASSED } else { exit::VIOLATION }
}
