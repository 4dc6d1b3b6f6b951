//! Decides from the cases and the exit statuses of a test what has failed.
//!
//! Each failed case is a failure, and so is each hang and each crash. So a known case cannot hide any of them.
//!
//! Exit status 0 does not excuse a failed case, because a pipe or a script can lose the runner's status. It only
//! excuses a case that passed on a retry, or whose failure the runner expected.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use harness::cases::{CaseOutcome, TestCase};

use super::{Commands, OF_HOOKS, OUTPUT, REPORTS, Runner, cases::Cases, junit, lines, summaries, tap};
use crate::{
    facts::{Status, TestFailure, Way, frozen},
    last_words::{self, LastWords},
    spec::{secrets::Mask, test::Test},
};

/// The number of lines that a report shows at the first failed case, and again at the end of the output.
const LINES_SHOWN: usize = 40;

/// The number of lines that a report shows before the first failed case. Some runners print the messages of a case
/// before its name.
const LINES_BEFORE: usize = 10;

/// The most characters of a line that a report shows.
const LINE_MAX: usize = 500;

/// From this exit status on, a shell says that it could not start a program, or that a signal has ended it.
const OF_SHELL: i32 = 126;

/// The texts of the files in the directory for results, by their paths within it.
pub type Files = BTreeMap<PathBuf, String>;

/// The reason why the results of a test cannot be trusted.
#[derive(Debug, thiserror::Error)]
pub enum ResultsError {
    #[error("its report is no valid XML: {0}")]
    InvalidXml(#[from] junit::XmlError),
    #[error(
        "its command exits with status 0 although the output shows a failure of {runner}; remove the pipe or the \
         script that hides the runner's status, or name its reports with `--results`"
    )]
    HiddenFailure { runner: &'static str },
    #[error("its runner exits with status 0 in the middle of `{case}`")]
    UnfinishedCase { case: String },
}

/// The results of a test that still runs.
pub struct Results {
    runner: &'static Runner,
    has_tap_output: bool,
    parts: Vec<Progress>,
}

#[derive(Default)]
struct Progress {
    cases: Cases,
    is_one_case: bool,
    has_started: bool,
    ended: Option<Status>,
    output: Vec<String>,
    /// Whether a report in TAP has fewer cases than its plan.
    is_incomplete: bool,
}

/// The results of a test that has ended, or has run out of time.
#[derive(Default)]
pub struct Report {
    /// `None` if its runner has reported none.
    pub cases: Option<Vec<TestCase>>,
    /// The hangs and crashes come first.
    pub failures: Vec<TestFailure>,
    /// The cases that count as no failure only because a retry has passed.
    pub retried: Vec<String>,
    /// Whether a failure has kept further cases from running.
    pub is_cut_short: bool,
    /// The reason why a report cannot be read.
    pub problem: Option<ResultsError>,
    has_hung: bool,
    /// The output of each part, and for each failure the position of its part.
    outputs: Vec<Vec<String>>,
    parts: BTreeMap<String, usize>,
}

impl Results {
    pub fn new(test: &Test, commands: &Commands) -> Self {
        let runner = Runner::of(test).0;
        let progress = |part: &super::Part| {
            let mut progress = Progress { is_one_case: !part.has_cases, ..Progress::default() };
            progress.cases.program.clone_from(&part.name);
            // A script that starts runners may well stop after one that has failed.
            progress.cases.is_cut_short =
                runner.is_script() || part.line.split([' ', '=']).any(|word| runner.stopping.contains(&word));
            progress
        };
        let parts = commands.parts.iter().map(progress).collect();
        let has_tap_output = runner.ignores_status && test.results.as_deref() == Some(OUTPUT);
        Self { runner, has_tap_output, parts }
    }

    pub fn start(&mut self, part: usize) {
        self.parts[part].has_started = true;
    }

    /// Takes a line that a part has printed. Returns the lines that people see in its place.
    pub fn printed(&mut self, part: usize, line: &str) -> &[String] {
        let Progress { cases, output, is_one_case, .. } = &mut self.parts[part];
        let (read, before) = (if *is_one_case { lines::text } else { self.runner.read }, output.len());
        output.extend(read(cases, &without_colours(line)).iter().flat_map(|text| text.split('\n')).map(str::to_owned));
        &output[before..]
    }

    pub fn end(&mut self, part: usize, status: Status) {
        self.parts[part].ended = Some(status);
    }

    /// Reads the files of the directory for results, and concludes. `limit` names the time that the test had.
    pub fn conclude(mut self, files: &Files, limit: &str) -> Report {
        let problem = self.read_files(files).err();
        let has_hung = self.parts.iter().any(|part| part.has_started && part.ended.is_none());
        let mut report = Report { problem, has_hung, ..Report::default() };
        let mut outcomes = BTreeMap::new();
        for (position, mut part) in self.parts.into_iter().enumerate() {
            let failures = if part.has_started { part.failures(self.runner, limit) } else { Vec::new() };
            let excuses_retries = part.excuses_retries(self.runner);
            for (name, outcome) in &part.cases.outcomes {
                let is_tolerated =
                    *outcome == CaseOutcome::Failed && excuses_retries && !part.cases.is_unresolved(name);
                let outcome = if is_tolerated { CaseOutcome::Tolerated } else { *outcome };
                outcomes.entry(name.clone()).and_modify(|known| *known = outcome.max(*known)).or_insert(outcome);
            }
            let has_failed = |name: &String| failures.iter().any(|failure| failure.case.as_ref() == Some(name));
            report.retried.extend(part.cases.retried.iter().filter(|name| !has_failed(name)).cloned());
            // A script may call further runners, whose cases Reenact does not see.
            let may_miss_cases = self.runner.is_script() || !(self.runner.always_reports || part.cases.has_begun);
            if may_miss_cases
                && part.is_success()
                && failures.is_empty()
                && let Some(problem) = part.output.iter().find_map(|line| summaries::lost_failure(line))
            {
                report.problem.get_or_insert(problem);
            }
            report.parts.extend(failures.iter().map(|failure| (failure.fingerprint(), position)));
            let has_gone_on = |it: &TestFailure| {
                it.is_of_failed_case() || it.case.as_ref().is_some_and(|name| part.cases.ways.contains_key(name))
            };
            report.is_cut_short |= !failures.is_empty() && part.cases.is_cut_short || !failures.iter().all(has_gone_on);
            if let Some(name) = part.cases.running().first().filter(|_| self.runner.reports_ends) {
                report.is_cut_short |= excuses_retries;
                if failures.is_empty() {
                    report.problem.get_or_insert(ResultsError::UnfinishedCase { case: (*name).to_owned() });
                }
            }
            report.failures.extend(failures);
            if self.runner.always_reports || part.cases.has_begun {
                report.cases = Some(Vec::new());
            }
            report.outputs.push(part.output);
        }
        report.failures.sort_by_key(TestFailure::is_of_failed_case);
        report.cases =
            report.cases.map(|_| outcomes.iter().map(|(name, outcome)| TestCase::new(name, *outcome)).collect());
        report
    }

    /// Only a test that is a single command writes such files.
    fn read_files(&mut self, files: &Files) -> Result<(), ResultsError> {
        let [Progress { cases, output, is_incomplete, .. }] = &mut self.parts[..] else { return Ok(()) };
        let events = files.get(Path::new(OF_HOOKS)).map_or("", String::as_str);
        events.lines().for_each(|line| lines::of_hook(cases, line));
        *is_incomplete = self.has_tap_output && !tap::read(cases, "", &output.join("\n"));
        for (path, text) in files {
            let Ok(path) = path.strip_prefix(REPORTS) else { continue };
            let text = text.replace('\u{feff}', "");
            if text.trim_start().starts_with('<') {
                junit::read(cases, &text)?;
                continue;
            }
            // `prove` keeps the output of each file under that file's name.
            let file = path.to_string_lossy();
            let file = Some(&*file).filter(|file| !file.starts_with('.')).unwrap_or_default();
            let is_whole =
                tap::read(cases, file, &text) && (file.is_empty() || text.lines().any(|line| line.starts_with("1..")));
            if !is_whole && !file.is_empty() {
                cases.start(file);
            }
            *is_incomplete |= !is_whole && file.is_empty();
        }
        Ok(())
    }
}

impl Progress {
    fn is_success(&self) -> bool {
        self.ended.is_some_and(|status| status.code == Some(0))
    }

    /// Whether the command accepted the cases that passed only on a retry.
    fn excuses_retries(&self, runner: &Runner) -> bool {
        self.is_success() && !runner.ignores_status
    }

    /// Returns the failures of a part that has started. A case that hangs or crashes then counts as failed.
    fn failures(&mut self, runner: &Runner, limit: &str) -> Vec<TestFailure> {
        let is_success = self.is_success();
        let program = self.cases.program.clone();
        match self.ended {
            _ if !self.is_one_case => {}
            Some(_) => self.cases.add(&program, if is_success { CaseOutcome::Passed } else { CaseOutcome::Failed }),
            None => self.cases.start(&program),
        }
        let of_case = |way: Way, name: &str| TestFailure {
            way,
            case: Some(name.to_owned()),
            // An entry of `known` for the name alone would also accept the cases within a group.
            site: if way == Way::Fails && self.cases.is_group(name) {
                frozen::whole_group(name)
            } else {
                name.to_owned()
            },
            message: format!("`{name}` {}", way.as_str()),
            text: self.cases.text(name).to_owned(),
        };
        let excuses_retries = self.excuses_retries(runner);
        let mut failed = self.cases.failed();
        failed.retain(|name| !excuses_retries || self.cases.is_unresolved(name));
        let running = self.cases.running();
        let mut all = Vec::from_iter(
            failed.iter().map(|name| of_case(self.cases.ways.get(*name).copied().unwrap_or(Way::Fails), name)),
        );
        if excuses_retries {
            return all;
        }
        let whole = |kind: &str, how: String| {
            let (site, subject) = match &*program {
                "" if kind == frozen::TEST_TIMEOUT => (kind.to_owned(), "the test".to_owned()),
                "" => (whole_site(kind, &self.output), "the test".to_owned()),
                _ => (format!("{kind}: {program}"), format!("the test program `{program}`")),
            };
            TestFailure { way: Way::Fails, case: None, site, message: format!("{subject} {how}"), text: String::new() }
        };
        match self.ended.filter(|_| !self.cases.has_timed_out) {
            None if running.is_empty() => all.push(whole(frozen::TEST_TIMEOUT, format!("has not ended after {limit}"))),
            None => all.extend(running.iter().map(|name| of_case(Way::Hangs, name))),
            Some(status) => {
                let says_failed =
                    |code: i32| runner.failing.contains(&code) || runner.failing.is_empty() && code < OF_SHELL;
                let has_run_none = self.cases.outcomes.values().all(|outcome| *outcome == CaseOutcome::Skipped);
                let is_explained = status.code.is_some_and(|code| match code {
                    0 => true,
                    _ if failed.is_empty() => {
                        runner.empty.contains(&code) && has_run_none && (runner.always_reports || self.cases.has_begun)
                    }
                    _ => says_failed(code),
                }) || self.is_one_case;
                match (Vec::from_iter(running.iter().filter(|name| !failed.contains(name))).as_slice(), status.code) {
                    ([], _) if self.is_incomplete => {
                        all.push(whole(frozen::TEST_EXIT, "ends before its plan in TAP is complete".to_owned()))
                    }
                    ([], _) if is_explained => {}
                    // Of several cases, any may have caused it.
                    ([name], _) => all.push(of_case(Way::Crashes, name)),
                    (_, Some(code)) => all.push(whole(frozen::TEST_EXIT, format!("exits with status {code}"))),
                    (_, None) => all.push(whole(frozen::TEST_SIGNAL, "is ended by a signal".to_owned())),
                }
            }
        }
        all.iter()
            .filter_map(|failure| failure.case.as_ref())
            .for_each(|name| self.cases.add(name, CaseOutcome::Failed));
        all
    }
}

impl Report {
    /// The number of cases that have run, if the runner reports them.
    pub fn count(&self) -> Option<usize> {
        Some(self.cases.as_ref()?.iter().filter(|case| case.outcome != CaseOutcome::Skipped).count())
    }

    /// Whether the test has run out of time.
    pub fn has_hung(&self) -> bool {
        self.has_hung
    }

    /// Takes the secrets out of the names and the messages, as a simulated run does.
    pub fn hide(&mut self, mask: &Mask) {
        self.parts = std::mem::take(&mut self.parts).into_iter().map(|(key, part)| (mask.hide(&key), part)).collect();
        let names = self.cases.iter_mut().flatten().map(|case| &mut case.name);
        let texts = self.failures.iter_mut().flat_map(|it| it.case.iter_mut().chain([&mut it.site, &mut it.message]));
        names.chain(texts).chain(&mut self.retried).for_each(|text| *text = mask.hide(text));
    }

    /// The output of the part in which a failure has occurred.
    pub fn output(&self, failure: &TestFailure) -> &[String] {
        self.parts.get(&failure.fingerprint()).map_or(&[], |part| &self.outputs[*part])
    }

    /// The lines that belong to a failure: the message of its case, or else the end of the output.
    pub fn last_lines(&self, failure: &TestFailure) -> Vec<String> {
        let own = Vec::from_iter(failure.text.lines().map(str::to_owned));
        let all = if own.is_empty() { self.output(failure) } else { &own };
        all[all.len().saturating_sub(LINES_SHOWN)..].iter().map(|line| plain(line)).collect()
    }

    /// The lines that the report of a failure shows.
    pub fn lines(&self, failure: &TestFailure) -> Vec<String> {
        let output = Vec::from_iter(self.output(failure).iter().map(String::as_str));
        let telling = failure.text.lines().map(without_colours).max_by_key(String::len);
        let position =
            telling.as_ref().and_then(|telling| output.iter().position(|line| line.contains(telling.trim())));
        // Some runners show the output of a case only in their report.
        let own = if telling.is_some() && position.is_none() { self.last_lines(failure) } else { Vec::new() };
        [own, excerpt(&output, position)].concat()
    }
}

/// Returns the site of a failure outside of any case: its kind, and the lasting part of the last error in the output.
pub fn whole_site(kind: &str, output: &[impl AsRef<str>]) -> String {
    let mut words = LastWords::default();
    output.iter().for_each(|line| words.note(0, line.as_ref()));
    format!("{kind}{}", words.error().map(|error| last_words::clauses(&error)).unwrap_or_default())
}

/// Returns the lines around the first failed case, and the last ones. One line stands for each gap.
pub fn excerpt(lines: &[&str], case: Option<usize>) -> Vec<String> {
    let last = lines.len().saturating_sub(LINES_SHOWN);
    let first = case.map_or(last, |at| at.saturating_sub(LINES_BEFORE)).min(last.saturating_sub(LINES_SHOWN));
    let gap = |count: usize| (count > 0).then(|| format!("[{count} more; `replay --log info` shows all lines]"));
    let shown = |part: &[&str]| part.iter().map(|line| plain(line)).collect::<Vec<_>>();
    let end_of_first = (first + LINES_SHOWN).min(last);
    let parts =
        [Vec::from_iter(gap(first)), shown(&lines[first..end_of_first]), Vec::from_iter(gap(last - end_of_first))];
    [parts.concat(), shown(&lines[last..])].concat()
}

/// Returns the beginning of a line, with its tabs, and without other control characters.
pub fn plain(line: &str) -> String {
    without_colours(line).chars().filter(|c| *c == '\t' || !c.is_control()).take(LINE_MAX).collect()
}

pub fn without_colours(line: &str) -> String {
    let mut parts = line.split("\u{1b}[");
    let first = parts.next().unwrap_or_default();
    let rests = parts.map(|part| part.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';'));
    [first].into_iter().chain(rests.map(|rest| rest.strip_prefix('m').unwrap_or(rest))).collect()
}

/// Reads the files that runners have written to the directory for results.
pub fn read_directory(directory: &Path) -> Files {
    let read = |path: PathBuf| {
        let text = String::from_utf8_lossy(&fs::read(&path).ok()?).into_owned();
        Some((path.strip_prefix(directory).ok()?.to_owned(), text))
    };
    files(&directory.join(REPORTS)).into_iter().chain([directory.join(OF_HOOKS)]).filter_map(read).collect()
}

/// The files below a directory.
fn files(directory: &Path) -> Vec<PathBuf> {
    let of_entry = |entry: fs::DirEntry| match entry.file_type() {
        Ok(kind) if kind.is_dir() => files(&entry.path()),
        Ok(kind) if kind.is_file() => vec![entry.path()],
        _ => Vec::new(),
    };
    fs::read_dir(directory).into_iter().flatten().flatten().flat_map(of_entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_output_shows_its_first_failure_and_its_end() {
        let lines: Vec<String> = (0..1000).map(|number| format!("\u{1b}[1;31m{number}\u{1b}[0m")).collect();
        let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
        let shown = excerpt(&lines, Some(500));
        assert!(shown[0].starts_with("[490 more") && shown[1] == "490" && shown[41].starts_with("[430 more"));
        assert_eq!((shown.len(), shown[42].as_str()), (82, "960"));
        assert_eq!(excerpt(&lines[..70], Some(69)).len(), 70);
    }
}
