//! Starts the scripts of clients and of the operator by `fork`, from a Python that has imported their libraries.
//!
//! A run has dozens of such commands, and each start of Python costs as much as a second of a cluster. The first
//! command of a machine leaves the server `fork.py` behind. Only plain commands such as `python3 etcd.py compact` take
//! this way; anything else needs the shell.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Write as _},
};

use machine::{
    HERE, Program,
    cluster::{HostId, ProgramId},
};

use crate::{
    run::core::{Core, Stop, fail},
    spec::knobs,
};

/// The directory with the server and its orders.
const FOLDER: &str = "/machine/forks";

/// The servers with their files of orders, by machine and interpreter.
#[derive(Default)]
pub struct Forks(BTreeMap<(usize, String), (ProgramId, File)>);

/// The way in which a program starts.
pub enum Way {
    /// The program starts as usual.
    Own,
    /// A fork server has started the program, with this number.
    Forked(ProgramId),
    /// The program starts as usual, but its command was changed to leave the fork server with this number behind.
    Leaves(ProgramId),
}

impl Forks {
    /// Lets a fork server start a program of a machine without an image, if it can.
    pub fn fork(&mut self, core: &mut Core<'_>, host: usize, program: &mut Program) -> Result<Way, Stop> {
        let is_plain = program.input.is_empty() && !core.machines.nodes().contains(&host);
        let may_fork = core.plan.knobs.get(knobs::FORKS) && is_plain;
        let command = program.arguments.get(1).and_then(|text| text.strip_prefix(&format!("cd {HERE}; ")));
        let Some((python, arguments)) = command.filter(|_| may_fork).and_then(script) else { return Ok(Way::Own) };
        let unwritten = |error: io::Error| fail("files", format!("cannot write to {FOLDER}: {error}"));
        if let Some((server, orders)) = self.0.get_mut(&(host, python.clone())) {
            if !core.cluster.wake_fork(*server) {
                return Ok(Way::Own);
            }
            let id = core.cluster.expect_fork(host as HostId);
            let line = serde_json::json!([id, arguments, program.variables()]).to_string() + "\n";
            return orders.write_all(line.as_bytes()).map(|()| Way::Forked(id)).or_else(unwritten);
        }
        let server = core.cluster.expect_fork(host as HostId);
        let path = format!("{FOLDER}/{server}");
        let written =
            fs::create_dir_all(FOLDER).and_then(|()| fs::write(format!("{FOLDER}/fork.py"), include_str!("fork.py")));
        match written.and_then(|()| File::create(&path)) {
            Ok(orders) => self.0.insert((host, python.clone()), (server, orders)),
            Err(error) => return unwritten(error),
        };
        program.arguments[1] = format!("cd {HERE}; {python} {FOLDER}/fork.py {server} {path} {}", arguments.join(" "));
        Ok(Way::Leaves(server))
    }
}

/// The interpreter and its further arguments, if a command only runs a script of Python.
fn script(command: &str) -> Option<(String, Vec<String>)> {
    let is_plain = command.trim().chars().all(|c| c.is_ascii_alphanumeric() || " -_./".contains(c));
    let words: Vec<String> = command.split_whitespace().map(str::to_owned).collect();
    let (python, arguments) = words.split_at_checked(if words.get(1)? == "-S" { 2 } else { 1 })?;
    let is_python = python[0].rsplit('/').next()?.starts_with("python3");
    let is_script = arguments.first().is_some_and(|name| name.ends_with(".py") && !name.starts_with('-'));
    (is_plain && is_python && is_script).then(|| (python.join(" "), arguments.to_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_plain_command_is_forked() {
        let wanted = ("/usr/bin/python3 -S".to_owned(), vec!["a.py".to_owned(), "--dump".to_owned()]);
        assert_eq!(script("/usr/bin/python3 -S a.py --dump\n"), Some(wanted));
        for other in ["python3", "python3 -S", "python3 -u a.py", "python3 a.py $NODE", "python3 a.py\nls", "sh a.py"] {
            assert_eq!(script(other), None, "{other}");
        }
    }
}
