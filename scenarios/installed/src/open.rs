//! `open`: starts the real program on the disk that a failure has left.
//!
//! If the program fails here, too, the simulated machine is not the cause, and the folder is a
//! reproduction for the maintainers of the program.

use std::{collections::BTreeMap, path::PathBuf, process::Command};

use harness::{
    Plan,
    cli::{exit, input::Refused, output, state},
    plan::Vocabulary,
};
use machine::{DISK, disk::Image};
use serde::{Deserialize, Serialize};

use crate::system::Installed;

/// The disks at the end of a run that failed.
#[derive(Serialize, Deserialize)]
pub struct State {
    /// The plan.
    pub plan: String,
    /// The disk of each machine.
    pub disks: BTreeMap<String, Image>,
    /// The names of the files that the run has used.
    #[serde(default)]
    pub used: Vec<String>,
}

/// Arguments of `open`.
#[derive(clap::Args)]
pub struct Args {
    /// The file `.state` beside the plan of a failure
    #[arg(value_name = "FILE.state")]
    state: PathBuf,
    /// The machine [default: the first one of the system file]
    node: Option<String>,
    /// Folder for its files [default: the name of the state, with that of the machine]
    #[arg(long, short, value_name = "FOLDER")]
    out: Option<PathBuf>,
    /// Only lays out the files
    #[arg(long)]
    only_files: bool,
}

impl Args {
    /// Lays out the files and starts the program.
    pub fn open(self) -> Result<u8, Refused> {
        let refused = |problem: String| Refused(format!("{}: {problem}", self.state.display()));
        let state: State = state::read(&self.state)?;
        let plan = Plan::<Installed>::parse(&state.plan, &Vocabulary::of::<Installed>())
            .map_err(|error| refused(error.to_string()))?;
        let nodes = &plan.setup.nodes;
        let name = self.node.unwrap_or_else(|| nodes[0].name.clone());
        let (Some(node), Some(disk)) = (nodes.iter().find(|node| node.name == name), state.disks.get(&name)) else {
            let names: Vec<&str> = nodes.iter().map(|node| &node.name[..]).collect();
            return Err(refused(format!("there is no machine `{name}`; there are: {}", names.join(", "))));
        };
        let folder = self.out.unwrap_or_else(|| self.state.with_extension(&name));
        let folder = state::lay_out(disk.clone(), &folder)?.display().to_string();
        // The program sees its files at another place than in the simulation.
        let command = node.command.trim().replace(DISK, &folder);
        output::print(&format!("The files of `{name}` are in {folder}.\n"));
        if self.only_files {
            return Ok(exit::PASSED);
        }
        output::print(&format!("Its program runs there until you press Ctrl-C: {command}\n"));
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &command]).env("NODE", &name).env("HOME", &folder).current_dir(&folder);
        let status = shell.status().map_err(|error| Refused(format!("cannot start a shell: {error}")))?;
        output::print(&format!("The program ended: {status}\n"));
        Ok(if status.success() { exit::PASSED } else { exit::VIOLATION })
    }
}
