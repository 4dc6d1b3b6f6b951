//! Changes of files as events that steps can wait for, and the survey of the moments at which faults can strike.
//!
//! The machine reports such a change only while a step waits for one, because each report costs a switch of threads.

use std::collections::BTreeMap;

use harness::event::{SimulatorEvent, Text};
use machine::cluster::{FileChange, Watched};
use serde::{Deserialize, Serialize};

use super::{World, world::Phase};

/// The facts of files.
const OF_FILES: [&str; 6] =
    ["file-created", "file-synced", "dir-synced", "file-truncated", "file-renamed", "file-removed"];

/// A kind of event that a step can wait for. Its pattern has no numbers, so it matches in other runs, too.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Moment {
    /// The fact, and the field that has the pattern.
    pub fact: String,
    pub field: String,
    /// The pattern.
    pub pattern: String,
}

/// The moments of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Survey {
    /// Each with the times at which it came, since the steps began.
    pub moments: Vec<(Moment, Vec<u64>)>,
    /// The time at which the last command or procedure has ended.
    pub ended_ns: Option<u64>,
    /// Whether the system has refused to start as root.
    pub needs_user: bool,
}

/// A survey in the making.
#[derive(Default)]
pub struct Surveyor {
    moments: BTreeMap<Moment, Vec<u64>>,
    pub ended_ns: Option<u64>,
}

impl From<Surveyor> for Survey {
    fn from(Surveyor { moments, ended_ns }: Surveyor) -> Self {
        Self { moments: moments.into_iter().collect(), ended_ns, needs_user: false }
    }
}

impl World<'_> {
    /// Lets the machine report the calls that a step waits for.
    pub fn watch(&mut self) {
        let (now_ns, mut watched) = (self.cluster.now_ns(), Watched::default());
        if self.phase == Phase::Work && self.recorder.is_waiting(now_ns) {
            watched.files = OF_FILES.iter().any(|fact| self.recorder.is_waiting_for(fact, now_ns));
            watched.output = self.recorder.is_waiting_for("log", now_ns);
        }
        if self.surveyor.is_some() && self.phase >= Phase::Work {
            (watched.files, watched.output) = (true, true);
        }
        self.cluster.watch(watched, self.servers.len());
    }

    /// Records the changes of files that the machine has reported.
    pub fn take_file_changes(&mut self) {
        for (host, change) in self.cluster.take_file_changes() {
            let (node, text) = (host as usize, Text::from);
            let (field, event) = match change {
                _ if node >= self.servers.len() => continue,
                FileChange::Created(path) => ("path", SimulatorEvent::FileCreated { path: text(path) }),
                FileChange::Synced(path) => {
                    let file = self.cluster.disk_path(host, &path).metadata().ok();
                    (
                        "path",
                        SimulatorEvent::FileSynced { path: text(path), durable: file.map_or(0, |file| file.len()) },
                    )
                }
                FileChange::DirectorySynced(path) => ("path", SimulatorEvent::DirSynced { path: text(path) }),
                FileChange::Truncated(path, len) => ("path", SimulatorEvent::FileTruncated { path: text(path), len }),
                FileChange::Renamed(from, to) => ("to", SimulatorEvent::FileRenamed { from: text(from), to: text(to) }),
                FileChange::Removed(path) => ("path", SimulatorEvent::FileRemoved { path: text(path) }),
                _ => continue,
            };
            self.survey(event.name(), field, || event.path(field).map(path_pattern));
            self.happened(node, event);
        }
    }

    /// Whether the run is a survey, and has used up its calls. A program in a loop must not hold up all plans.
    pub fn is_survey_over(&mut self) -> bool {
        const CALLS_MAX: u64 = 5_000_000;
        self.surveyor.is_some() && self.stamp().step > CALLS_MAX
    }

    /// Notes a line of a log, if the run is a survey.
    pub fn survey_line(&mut self, line: &str) {
        self.survey("log", "line", || line_pattern(line));
    }

    pub fn survey(&mut self, fact: &str, field: &str, pattern: impl FnOnce() -> Option<String>) {
        let Some(surveyor) = self.surveyor.as_mut().filter(|_| self.phase >= Phase::Work) else { return };
        let Some(pattern) = pattern() else { return };
        let moment = Moment { fact: fact.to_owned(), field: field.to_owned(), pattern };
        surveyor.moments.entry(moment).or_default().push(self.cluster.now_ns() - self.began_ns);
    }
}

/// A path with `*` in the place of each word that has a digit.
fn path_pattern(path: &str) -> String {
    let mut pattern = String::new();
    for part in path.split_inclusive(|c: char| !c.is_alphanumeric()) {
        let word = part.trim_end_matches(|c: char| !c.is_alphanumeric());
        pattern.extend([if word.contains(char::is_numeric) { "*" } else { word }, &part[word.len()..]]);
    }
    pattern
}

/// The longest run of plain words in a line, which is mostly its message.
fn line_pattern(line: &str) -> Option<String> {
    const WORDS_MAX: usize = 8;
    let is_plain = |word: &&str| !word.is_empty() && word.chars().all(|c| c.is_alphabetic() || c == '-');
    let clauses = line.split(|c: char| !c.is_alphanumeric() && c != ' ' && c != '-');
    let clauses: Vec<Vec<&str>> = clauses.map(|clause| clause.split(' ').collect()).collect();
    let runs = clauses.iter().flat_map(|words| words.split(|word| !is_plain(word)));
    let longest = runs.rev().filter(|run| run.len() > 1).max_by_key(|run| run.len())?;
    Some(format!("*{}*", longest[..longest.len().min(WORDS_MAX)].join(" ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_have_no_numbers() {
        assert_eq!(path_pattern("data/snap/0002-00a1.snap.tmp"), "data/snap/*-*.snap.tmp");
        let line = r#"{"ts":"12:01","caller":"a/b.go:55","msg":"finished the compaction","took":"1.2ms"}"#;
        assert_eq!(line_pattern(line).as_deref(), Some("*finished the compaction*"));
        assert_eq!(line_pattern("7:M 01 Jan * Saving to disk by pid 17").as_deref(), Some("*Saving to disk by pid*"));
        assert_eq!(line_pattern("17 = 3"), None);
    }
}
