//! A checker's result: a list of anomalies, each with the operations that contradict each other.
//!
//! Models write the descriptions, and refer to operations by index. Commands and runs then add their own kind of
//! location: lines in a file, or events in a run.

use crate::{history::Moment, value::Value};

/// The verdict on the history of a workload.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// One example of each kind of anomaly that the promise forbids.
    pub anomalies: Vec<Anomaly>,
    /// The number of results that were judged. Without one, the history proves nothing.
    pub judged: u64,
    /// The things that the history gives no way to judge.
    pub gaps: Vec<String>,
    /// The number of missing messages that takes without an answer may have removed. If there are some, the history
    /// of a queue is valid, but does not show that the queue keeps its messages.
    pub excused_messages: u64,
    /// Whether a bank's history has no read before its first transfer, so that no lost transfer can show.
    pub lacks_first_read: bool,
    /// Whether a bank's history has transfers but no final read, so that no lost transfer can show.
    pub lacks_final_read: bool,
    /// Whether a set or a counter is valid only if reads may be stale, and no level says whether they may.
    pub has_stale_reads: bool,
    /// The number of operations.
    pub operations: usize,
    /// The number of clients.
    pub processes: usize,
    /// Whether a line has several events.
    shares_lines: bool,
}

/// Operations that contradict each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Anomaly {
    /// Its kind. Those of transactions have the names that Elle gives them, such as `G1a`.
    pub name: &'static str,
    /// The contradiction in one sentence.
    pub sentence: String,
    /// The operations.
    pub operations: Vec<Cited>,
    /// For a cycle: why each operation must come before the next one, and the last one before the first.
    pub cycle: Vec<Dependency>,
    /// How often the checker has met this kind. It looks for only one cycle, and only one loss.
    pub count: u64,
    /// The element, message or entry that is wrong, or the key of a transaction. `None` if there is no single one.
    pub subject: Option<Value>,
}

/// An operation in an explanation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cited {
    /// The client.
    pub process: Value,
    /// Its action, such as `adds 5`.
    pub words: String,
    /// Its beginning.
    pub invoked: Moment,
    /// Its answer, if it has one.
    pub ended: Option<Moment>,
}

/// An edge of a cycle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dependency {
    /// Its kind, such as `read-write`.
    pub kind: &'static str,
    /// The reason as a sentence.
    pub sentence: String,
}

impl Report {
    /// An anomaly as indented lines, with the places of its operations in the file.
    pub fn explain(&self, anomaly: &Anomaly) -> String {
        let times = if anomaly.count > 1 { format!(" (the first of {})", anomaly.count) } else { String::new() };
        let mut text = format!("  {}{times}: {}.\n", anomaly.name, anomaly.sentence);
        for cited in &anomaly.operations {
            text.push_str(&format!("    process {} {} ({})\n", cited.process, cited.words, self.place(cited)));
        }
        text.extend(anomaly.cycle.iter().map(|edge| format!("    {}.\n", edge.sentence)));
        text
    }

    /// `line 3 to 5`, or `event 3 to 5` if a line has several events.
    pub fn place(&self, cited: &Cited) -> String {
        let number = |moment: Moment| if self.shares_lines { moment.event as u64 + 1 } else { moment.line };
        let until = cited.ended.map_or_else(|| ", no answer".to_owned(), |end| format!(" to {}", number(end)));
        format!("{} {}{until}", if self.shares_lines { "event" } else { "line" }, number(cited.invoked))
    }
}

/// An anomaly whose operations are positions, each with its words.
pub(super) struct Draft {
    pub sentence: String,
    pub operations: Vec<(usize, String)>,
    pub cycle: Vec<Dependency>,
    pub subject: Option<Value>,
}

impl Draft {
    pub fn new(sentence: String, operations: impl IntoIterator<Item = (usize, String)>) -> Self {
        Self { sentence, operations: operations.into_iter().collect(), cycle: Vec::new(), subject: None }
    }

    /// Names the element, message, entry or key that is wrong.
    pub fn about(self, subject: &Value) -> Self {
        Self { subject: Some(subject.clone()), ..self }
    }
}

/// The client and the moments of an operation.
pub(super) struct Span {
    pub process: usize,
    pub invoked: Moment,
    pub ended: Option<Moment>,
}

/// All operations, and the report so far.
#[derive(Default)]
pub(super) struct Findings {
    pub spans: Vec<Span>,
    pub report: Report,
    processes: Vec<Value>,
    last_line: Option<u64>,
}

impl Findings {
    pub fn note_line(&mut self, line: u64) {
        self.report.shares_lines |= self.last_line.replace(line) == Some(line);
    }

    pub fn add_process(&mut self, name: Value) -> usize {
        self.processes.push(name);
        self.processes.len() - 1
    }

    /// Returns the position of the new operation.
    pub fn begin(&mut self, process: usize, invoked: Moment) -> usize {
        self.spans.push(Span { process, invoked, ended: None });
        self.spans.len() - 1
    }

    pub fn end(&mut self, id: usize, ended: Moment) {
        self.spans[id].ended = Some(ended);
    }

    /// Whether the first operation had its answer when the second one began.
    pub fn precedes(&self, first: usize, second: usize) -> bool {
        self.spans[first].ended.is_some_and(|end| end.event < self.spans[second].invoked.event)
    }

    /// Counts an anomaly. Only the first one of each kind gets its explanation.
    pub fn add(&mut self, name: &'static str, draft: impl FnOnce() -> Draft) {
        if let Some(known) = self.report.anomalies.iter_mut().find(|known| known.name == name) {
            known.count += 1;
            return;
        }
        let Draft { sentence, operations, cycle, subject } = draft();
        let cited = |(id, words): (usize, String)| {
            let Span { process, invoked, ended } = self.spans[id];
            Cited { process: self.processes[process].clone(), words, invoked, ended }
        };
        let operations = operations.into_iter().map(cited).collect();
        self.report.anomalies.push(Anomaly { name, sentence, operations, cycle, count: 1, subject });
    }

    pub fn gap(&mut self, gap: &str) {
        if !self.report.gaps.iter().any(|known| known == gap) {
            self.report.gaps.push(gap.to_owned());
        }
    }

    pub fn into_report(self) -> Report {
        Report { operations: self.spans.len(), processes: self.processes.len(), ..self.report }
    }
}
