//! The test of the table `test`: its copy of the project, its command, and its output.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
};

use harness::{event::Text, system::may_be_known};
use machine::{Program, Workspace, cluster::HostId, kernel::full::DESCRIPTORS};
use serde::{Deserialize, Serialize};

use crate::{
    check::{FAILS, TEST_PASSES},
    facts::{Fact, Status},
    last_words::{self, LastWords, cases_run, failed_cases},
    run::{
        core::{Core, Stop},
        parts::commands::{PATH, add, client_variables, put_first},
    },
    spec::{
        SystemFile, files, knobs,
        machines::Machines,
        test::{self, PROJECT},
    },
};

/// The number of lines that a report shows at the first failed case, and again at the end of the output.
const LINES_SHOWN: usize = 40;

/// The number of lines that a report shows before the first failed case. Some runners print the messages of a case
/// before its name.
const LINES_BEFORE: usize = 10;

/// A machine has one CPU. These variables let runtimes use more threads nevertheless.
const THREADS: [&str; 3] = ["GOMAXPROCS", "RUST_TEST_THREADS", "TOKIO_WORKER_THREADS"];

/// The state of the test.
#[derive(Default)]
pub struct Test {
    /// The copy that the machine has yet to make.
    workspace: Option<Workspace>,
    /// The machine with the copy, and its directory there.
    place: Option<(usize, PathBuf)>,
    output: String,
    notes: Notes,
}

/// The facts about a failed test that commands need later.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Notes {
    /// The lines of the test's output that a report shows.
    pub lines: Vec<String>,
    /// The system calls that the test has made, and that the machine does not have.
    pub missing: BTreeSet<String>,
}

/// Prepares the copy of the project. The machines hide the real paths, so this comes before them.
pub fn workspace(system: &SystemFile, test: &test::Test, compiled: &str) -> io::Result<Workspace> {
    let real = Path::new(&system.folder).canonicalize()?;
    let texts = test.env.iter().map(|(_, value)| value.as_str()).chain([&test.line, compiled]);
    let words = texts.flat_map(|text| text.split([' ', ':', '=', '\'', '"']));
    // A machine has its own /tmp, but a virtual environment or a tool may lie in that of the host.
    let in_tmp = words.filter_map(|word| Some(Path::new("/tmp").join(word.strip_prefix("/tmp/")?.split('/').next()?)));
    let in_tmp: BTreeSet<PathBuf> = in_tmp.filter(|path| path != Path::new("/tmp") && path.is_dir()).collect();
    let places = test.directory.iter().map(PathBuf::from).chain([real]).collect();
    Workspace::open(places, &Vec::from_iter(in_tmp), files::is_hidden_from_test)
}

/// A command of the test. It runs in the copy of the project, which is at `directory`.
pub fn program(machines: &Machines<'_>, directory: &Path, text: &str) -> Program {
    let Machines { plan, system, .. } = machines;
    let test = system.test.as_ref().expect("the system file has a test");
    // Some tools give `NODE` another meaning, so a test without a system does not get it.
    let mut all = if test.is_alone { system.choices.clone() } else { client_variables(machines, 0) };
    let threads = plan.knobs.get(knobs::TEST_THREADS).to_string();
    all.extend(THREADS.map(|name| (name.to_owned(), threads.clone())));
    all.extend(
        [
            (PROJECT, directory.display().to_string()),
            ("HOME", Workspace::HOME.to_owned()),
            ("PYTHONUNBUFFERED", "1".to_owned()),
        ]
        .map(|(name, value)| (name.to_owned(), value)),
    );
    all.extend(test.is_alone.then(|| ("PATH".to_owned(), PATH.to_owned())));
    add(&mut all, &test.env);
    put_first(&mut all, system.paths.first.as_ref());
    // A test may open files until it meets the hard limit, so it sees the one that the machine really has.
    let line = format!("ulimit -n {DESCRIPTORS} 2>&-; cd \"${PROJECT}\" || exit; {text}");
    Program { environment: all, ..Program::shell(&line, "") }
}

impl Test {
    pub fn new(system: &SystemFile, compiled: &str) -> io::Result<Self> {
        let workspace = system.test.as_ref().map(|test| workspace(system, test, compiled)).transpose()?;
        Ok(Self { workspace, ..Self::default() })
    }

    /// Makes the copy of the project on a machine.
    pub fn lay_out(&mut self, core: &mut Core<'_>, host: usize) -> Result<(), Stop> {
        if let Some(workspace) = self.workspace.take() {
            self.place = Some((host, core.cluster.add_workspace(host as HostId, workspace)?));
        }
        Ok(())
    }

    /// Returns a command with the directory and the variables of the test, if this machine has the copy.
    pub fn command(&self, machines: &Machines<'_>, host: usize, line: &str) -> Option<Program> {
        let (_, directory) = self.place.as_ref().filter(|(own, _)| *own == host)?;
        Some(program(machines, directory, line))
    }

    pub fn printed(&mut self, line: &str) {
        self.output.extend([&plain(line), "\n"]);
    }

    /// A program on a machine has made a call that the machine does not have.
    pub fn misses(&mut self, host: usize, call: &str) {
        self.notes.missing.extend(self.place.iter().filter(|(own, _)| *own == host).map(|_| call.to_owned()));
    }

    /// The number of cases that have run, if the output says it.
    pub fn cases(&self) -> Option<u64> {
        cases_run(&Vec::from_iter(self.output.lines()))
    }

    /// Returns the fact for a test that has failed. `how` describes the failure for people, and `site` stands for it in
    /// the fingerprint if the output names no case.
    pub fn failure(&mut self, known: &[String], status: Status, how: &str, site: &str) -> Fact {
        let lines: Vec<&str> = self.output.lines().collect();
        let cases = failed_cases(&lines);
        // A known case must not hide a new one.
        let is_new = |(name, _): &&(String, usize)| !may_be_known(known, &format!("{TEST_PASSES}/{FAILS}/{name}"));
        let case = cases.iter().find(is_new).or(cases.first()).cloned();
        self.notes.lines = excerpt(&lines, case.as_ref().map(|(_, at)| *at));
        let mut seen = BTreeSet::new();
        let names = case.iter().chain(&cases).map(|(name, _)| name).filter(|name| seen.insert(*name));
        let cases = names.cloned().collect();
        let (failure, site) = match case {
            Some((name, _)) => (format!("`{name}` fails, and the test {how}"), name),
            None => {
                let mut words = LastWords::default();
                lines.iter().for_each(|line| words.note(0, line));
                let clauses = words.error().map(|error| last_words::clauses(&error)).unwrap_or_default();
                (format!("the test {how}"), format!("{site}{clauses}"))
            }
        };
        Fact::TestEnded { failure: Text::from(failure), site, status, cases }
    }

    /// The notes, if the test has begun.
    pub fn notes(&self) -> Option<Notes> {
        self.place.as_ref().map(|_| self.notes.clone())
    }
}

/// Returns the lines around the first failed case, and the last ones. One line stands for each gap.
fn excerpt(lines: &[&str], case: Option<usize>) -> Vec<String> {
    let last = lines.len().saturating_sub(LINES_SHOWN);
    let first = case.map_or(last, |at| at.saturating_sub(LINES_BEFORE)).min(last.saturating_sub(LINES_SHOWN));
    let gap = |count: usize| (count > 0).then(|| format!("[{count} more; `replay --log info` shows all lines]"));
    let shown = |part: &[&str]| part.iter().map(|line| last_words::shown(line)).collect::<Vec<_>>();
    let end_of_first = (first + LINES_SHOWN).min(last);
    let parts =
        [Vec::from_iter(gap(first)), shown(&lines[first..end_of_first]), Vec::from_iter(gap(last - end_of_first))];
    [parts.concat(), shown(&lines[last..])].concat()
}

/// Returns a line with spaces for its tabs, and without the codes for colours.
fn plain(line: &str) -> String {
    let mut parts = line.split("\u{1b}[");
    let first = parts.next().unwrap_or_default();
    let rests = parts.map(|part| part.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';'));
    [first]
        .into_iter()
        .chain(rests.map(|rest| rest.strip_prefix('m').unwrap_or(rest)))
        .collect::<String>()
        .replace('\t', "    ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_output_shows_its_first_failure_and_its_end() {
        let lines: Vec<String> = (0..1000).map(|number| plain(&format!("\u{1b}[1;31m{number}\u{1b}[0m"))).collect();
        let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
        let shown = excerpt(&lines, Some(500));
        assert!(shown[0].starts_with("[490 more") && shown[1] == "490" && shown[41].starts_with("[430 more"));
        assert_eq!((shown.len(), shown[42].as_str()), (82, "960"));
        assert_eq!(excerpt(&lines[..70], Some(69)).len(), 70);
    }
}
