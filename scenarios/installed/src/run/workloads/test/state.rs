//! The test of the table `test` during a run: its programs, its output, and its failures.

use std::{collections::BTreeSet, io, path::Path};

use harness::{
    cases::{CaseOutcome, TestCase},
    event::Text,
    plan::Nanos,
    system::{KnownEntry, always_accepts, may_accept},
};
use machine::cluster::{HostId, ProgramId};
use serde::{Deserialize, Serialize};

use super::{
    released,
    surroundings::{RESULTS, Surroundings},
};
use crate::{
    check::NO_CASE,
    facts::{Fact, Status, TestFailure},
    run::{
        core::{Core, Stop, fail},
        parts::programs::Programs,
    },
    runners::{self, Commands, Report, Results, ResultsError, Runner, plain},
    spec::{SystemFile, secrets::Mask, test},
};

/// The state of the test.
pub struct Test {
    surroundings: Surroundings,
    mask: Mask,
    /// The program of each part that has started.
    programs: Vec<ProgramId>,
    stage: Stage,
    /// The first exit status other than 0, or else the last one. `None` while a program runs.
    ended: Option<Status>,
    /// The fingerprints of the known failures that have not ended the run.
    known: Vec<String>,
    notes: Notes,
}

enum Stage {
    /// The runner is not asked for results.
    Guessing(released::Output),
    Asking(Results),
    /// The test has its results. The lines are those that it has printed since.
    Concluded(Report, Vec<String>),
}

/// The facts about a failed test that commands need later.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Notes {
    /// The lines of the test's output that a report shows.
    pub lines: Vec<String>,
    /// The system calls that the test has made, and that the machine does not have.
    pub missing: BTreeSet<String>,
    /// The errors that its isolation may have caused, and the ports at which it has found no server of its own.
    pub barriers: (Vec<i32>, Vec<u16>),
    /// The time of its last output.
    pub printed_ns: u64,
    /// The time at which it hangs, and the stacks of its threads.
    pub hang: Option<(u64, Vec<String>)>,
}

impl Test {
    pub fn new(system: &SystemFile, commands: Option<&Commands>) -> io::Result<Self> {
        let test = system.test.as_ref().expect("the system file has a test");
        let lines = Vec::from_iter(commands.iter().flat_map(|commands| &commands.parts).map(|part| &*part.line));
        Ok(Self {
            surroundings: Surroundings::open(system, test, &lines)?,
            mask: Mask::of(system),
            programs: Vec::new(),
            stage: Stage::Guessing(released::Output::default()),
            ended: None,
            known: Vec::new(),
            notes: Notes::default(),
        })
    }

    pub fn surroundings(&self) -> &Surroundings {
        &self.surroundings
    }

    /// Prepares the machine of the test.
    pub fn begin(&mut self, core: &mut Core<'_>, host: usize, commands: &Commands) -> Result<(), Stop> {
        self.surroundings.lay_out(core, host)?;
        let Some(test) = core.system.test.as_ref().filter(|test| test.surroundings != test::Surroundings::Released)
        else {
            return Ok(());
        };
        self.stage = Stage::Asking(Results::new(test, commands));
        let directory = core.cluster.real_path(host as HostId, Path::new(RESULTS)).expect("it is on the disk");
        runners::prepare(&directory).or_else(|error| fail("files", format!("cannot prepare the results: {error}")))
    }

    pub fn asks_for_results(&self) -> bool {
        !matches!(self.stage, Stage::Guessing(_))
    }

    /// The next part has started.
    pub fn started(&mut self, program: ProgramId) {
        if let Stage::Asking(results) = &mut self.stage {
            results.start(self.programs.len());
        }
        self.programs.push(program);
    }

    /// Takes a line of a program. Returns the lines for the log.
    pub fn printed(&mut self, program: ProgramId, line: &str) -> Vec<String> {
        let part = self.programs.iter().position(|own| *own == program).expect("the test has started it");
        match &mut self.stage {
            Stage::Guessing(output) => output.add(line),
            Stage::Asking(results) => {
                return results.printed(part, line).iter().map(|line| self.mask.hide(line)).collect();
            }
            Stage::Concluded(_, late) => late.push(line.to_owned()),
        }
        vec![self.mask.hide(line)]
    }

    pub fn note_output(&mut self, at_ns: u64) {
        if !matches!(self.stage, Stage::Concluded(..)) {
            self.notes.printed_ns = at_ns;
        }
    }

    /// A program on a machine has made a call that the machine does not have.
    pub fn misses(&mut self, host: usize, call: &str) {
        self.notes.missing.extend((self.surroundings.host() == Some(host)).then(|| call.to_owned()));
    }

    /// Collects the results, when all programs have ended or the time is over.
    pub fn conclude(&mut self, core: &mut Core<'_>, programs: &Programs, host: usize) {
        let statuses = Vec::from_iter(self.programs.iter().map(|id| programs.exit_status(*id).map(Status::from)));
        let all = statuses.iter().copied().collect::<Option<Vec<Status>>>();
        self.ended = all.map(|all| {
            all.iter().copied().find(|it| it.code != Some(0)).unwrap_or(Status { code: Some(0), signal: None })
        });
        self.notes.barriers = core.cluster.barriers();
        let timeout = core.system.test.as_ref().map_or(Nanos::ZERO, |test| test.timeout);
        self.stage = match std::mem::replace(&mut self.stage, Stage::Concluded(Report::default(), Vec::new())) {
            Stage::Asking(mut results) => {
                statuses
                    .iter()
                    .enumerate()
                    .for_each(|(part, status)| _ = status.map(|status| results.end(part, status)));
                let directory = core.cluster.real_path(host as HostId, Path::new(RESULTS)).expect("it is on the disk");
                let files = runners::read_directory(&directory);
                Stage::Concluded(results.conclude(&files, &format!("{timeout} of simulated time")), Vec::new())
            }
            other => other,
        };
    }

    /// Takes the lines that the test has printed since its time was over.
    pub fn take_late_output(&mut self) -> Vec<String> {
        if let Stage::Concluded(_, late) = &mut self.stage { std::mem::take(late) } else { Vec::new() }
    }

    pub fn hangs(&mut self, at_ns: u64, stacks: &[String]) {
        self.notes.hang = Some((at_ns, stacks.iter().map(|line| self.mask.hide(&plain(line))).collect()));
    }

    /// Returns the fact that ends the test.
    pub fn verdict(&mut self, test: &test::Test, known: &[KnownEntry]) -> Result<Fact, Stop> {
        if let Some(problem) = self.results_problem(test) {
            return fail("test-results", format!("the results of the test are incomplete, because {problem}"));
        }
        let mut failures = match &self.stage {
            Stage::Concluded(report, _) => report.failures.clone(),
            Stage::Guessing(output) => output.failures(self.ended, test.timeout),
            Stage::Asking(_) => unreachable!("the test has concluded"),
        };
        if failures.is_empty() && self.count() == Some(0) {
            let remedy = if test.results.is_some() { "correct its filter, or `results`" } else { "correct its filter" };
            return fail(NO_CASE, format!("the test has run no case, so it proves nothing; {remedy}"));
        }
        failures.retain(|failure| {
            !test.differences.iter().any(|it| harness::event::wildcard::matches(it, &failure.fingerprint()))
        });
        // A known case must not hide a new one.
        failures.sort_by_key(|failure| may_accept(known, &failure.fingerprint()));
        self.pass_over_known(&mut failures, known);
        let Some(first) = failures.first() else {
            let status = self.ended.unwrap_or_default();
            return Ok(Fact::TestEnded { failure: Text::from(""), site: String::new(), status, failures });
        };
        let lines = match &self.stage {
            Stage::Concluded(report, _) => report.lines(first),
            Stage::Guessing(output) => output.shown(first),
            Stage::Asking(_) => Vec::new(),
        };
        self.notes.lines = lines.iter().map(|line| self.mask.hide(line)).collect();
        for TestFailure { message, text, site, .. } in &mut failures {
            [message, text, site].into_iter().for_each(|text| *text = self.mask.hide(text));
        }
        let (failure, site) = (Text::from(&failures[0].message[..]), failures[0].site.clone());
        Ok(Fact::TestEnded { failure, site, status: self.ended.unwrap_or_default(), failures })
    }

    /// Returns the reason why the results of a test that exited cannot be trusted.
    fn results_problem(&self, test: &test::Test) -> Option<&ResultsError> {
        let status = self.ended?;
        match &self.stage {
            Stage::Concluded(report, _) => report.problem.as_ref(),
            Stage::Guessing(output) if status.code == Some(0) && Runner::of(test).0.is_script() => {
                output.lost_failure.as_ref()
            }
            Stage::Guessing(_) | Stage::Asking(_) => None,
        }
    }

    /// Removes the known cases, if the runner has gone on after them and other cases have passed. Otherwise a known
    /// failure ends the run, which then proves nothing.
    fn pass_over_known(&mut self, failures: &mut Vec<TestFailure>, known: &[KnownEntry]) {
        let Stage::Concluded(report, _) = &self.stage else { return };
        let has_passed = report.cases.iter().flatten().any(|case| case.outcome == CaseOutcome::Passed);
        if has_passed && !report.is_cut_short {
            // An entry with a cause matches only some runs, and only the harness knows which.
            let passed_over = failures.extract_if(.., |failure| always_accepts(known, &failure.fingerprint()));
            self.known = passed_over.map(|failure| failure.fingerprint()).collect();
        }
    }

    /// The cases that have passed only on a retry.
    pub fn retried(&self) -> Vec<String> {
        let Stage::Concluded(report, _) = &self.stage else { return Vec::new() };
        report.retried.iter().map(|name| self.mask.hide(name)).collect()
    }

    pub fn known(&self) -> &[String] {
        &self.known
    }

    /// The number of cases that have run, if it is known.
    pub fn count(&self) -> Option<u64> {
        match &self.stage {
            Stage::Guessing(output) => output.count(),
            Stage::Asking(_) => None,
            Stage::Concluded(report, _) => report.count().map(|count| count as u64),
        }
    }

    pub fn cases(&self) -> Option<Vec<TestCase>> {
        if let Stage::Concluded(report, _) = &self.stage { report.cases.clone() } else { None }
    }

    /// The notes, if the test has begun.
    pub fn notes(&self) -> Option<Notes> {
        self.surroundings.host().map(|_| self.notes.clone())
    }
}
