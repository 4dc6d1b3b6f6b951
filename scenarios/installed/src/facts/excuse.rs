//! Excuses: the way in which a fault or a procedure relaxes a checker.
//!
//! An excuse is an event. It says what is excused, on which machines, and for how long. A checker goes on with all
//! else that it knows, and the summary counts each excuse.

use std::borrow::Cow;

use harness::{
    Body,
    event::{NodeId, SimulatorEvent},
    evidence::Term,
};
use serde::{Deserialize, Serialize};

use super::{Entries, Fact};
use crate::spec::{
    Installed,
    settings::Restart,
    terms::{self, Relaxed},
};

/// Something that is no failure for a while.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Excuse {
    pub what: Vec<Excused>,
    pub machines: Vec<NodeId>,
    pub span: Span,
    /// The data that a loss of writes must keep.
    pub kept: Kept,
}

/// The things that can be excused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Excused {
    /// Acknowledged writes are lost. This concerns the data of the whole system.
    Writes,
    /// Answers to invariants say nothing about later ones.
    Answers,
    /// The program exits or crashes.
    Ends,
    /// The log of the program has an alarm.
    Alarms,
    /// The program refuses to work. The machine then counts as lost.
    Silence,
    /// Any failure that would have happened if the run had not ended early.
    LateFailures,
}

/// The time that an excuse covers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Span {
    /// Everything that began before the excuse.
    #[default]
    Before,
    /// The next event of the machine that is of the excused kind.
    Once,
    /// Until the machine gets an empty disk.
    UntilWiped,
    /// The time after the end of the run.
    AfterTheEnd,
}

/// The data that a loss of writes must keep: that of a surviving machine, or that which the step `remember` has read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// The keys, if `dump` has shown them.
    pub keys: Option<Entries>,
    /// Whether the keys that the last loss had to keep must stay, too.
    pub adds_keys: bool,
    /// The numbers of the groups of reads that have shown the data of the workload other than keys.
    pub reads: Vec<u64>,
}

/// The reason for an excuse.
pub enum Cause<'a> {
    /// The admin table with this name takes away so many copies that writes may be lost.
    Loss(&'a str, Kept),
    /// A machine loses its disk.
    EmptyDisk,
    /// A file is damaged.
    Damage,
    /// A fault of the disk has let a call fail.
    DiskError,
    /// A step has let a call fail, and the program exits or raises an alarm, as this says.
    FailedCall(Excused),
    /// A long hold alone lets the program exit.
    Watchdog,
    /// The key `restart` allows the exit.
    RestartPolicy,
    /// A program that a procedure starts may give up while faults keep it from its peers.
    Joining,
    /// A step has killed one process of the program.
    KilledProcess,
    /// Nothing more happens in the plan.
    EarlyEnd,
}

impl Cause<'_> {
    /// Returns the term for this cause in the evidence, for machines of this kind and with this value of `restart`.
    pub fn term(&self, kind: &str, policy: Restart) -> Term {
        match self {
            Self::Loss(name, _) => Relaxed::Loss.with(&[name]),
            Self::EmptyDisk => Relaxed::EmptyDisk.with(&[kind]),
            Self::Damage => Relaxed::Damage.with(&[kind]),
            Self::DiskError => Relaxed::DiskError.with(&[kind]),
            Self::FailedCall(_) => Relaxed::FailedCall.with(&[kind]),
            Self::Watchdog => Relaxed::Watchdog.with(&[kind]),
            Self::RestartPolicy => Relaxed::RestartPolicy.with(&[kind, policy.as_str()]),
            Self::Joining => Relaxed::Joining.with(&[kind]),
            Self::KilledProcess => Relaxed::KilledProcess.with(&[kind]),
            Self::EarlyEnd => Relaxed::EarlyEnd.into(),
        }
    }

    /// Returns the fact `excused` with this cause, for `machines`, which are of the kind `kind`.
    pub fn fact(self, machines: &[usize], kind: &str) -> Fact {
        use Excused::{Alarms, Answers, Ends, LateFailures, Silence, Writes};
        let (what, span): (&[Excused], _) = match &self {
            Self::Loss(..) => (&[Writes, Answers], Span::Before),
            Self::EmptyDisk => (&[Answers], Span::Before),
            Self::Damage => (&[Ends, Alarms, Silence], Span::UntilWiped),
            Self::FailedCall(Alarms) => (&[Alarms], Span::Once),
            Self::DiskError
            | Self::FailedCall(_)
            | Self::Watchdog
            | Self::RestartPolicy
            | Self::Joining
            | Self::KilledProcess => (&[Ends], Span::Once),
            Self::EarlyEnd => (&[LateFailures], Span::AfterTheEnd),
        };
        // The words name no value of `restart`.
        let words = terms::words(&self.term(kind, Restart::Always)).unwrap_or_default();
        let kept = if let Self::Loss(_, kept) = self { kept } else { Kept::default() };
        let machines = machines.iter().map(|node| *node as NodeId).collect();
        Fact::Excused { from: words.into(), excuse: Excuse { what: what.to_vec(), machines, span, kept } }
    }
}

impl Excuse {
    /// Returns the excuse in an event, if it excuses `what`.
    pub fn of(body: &Body<Installed>, what: Excused) -> Option<Cow<'_, Self>> {
        let excuse = match body {
            Body::Node(Fact::Excused { excuse, .. }) => Cow::Borrowed(excuse),
            // Event files of earlier releases have only this fact, which concerns all machines.
            Body::Node(Fact::MayLose { kept, has_excuse: false }) => Cow::Owned(Self {
                what: vec![Excused::Writes, Excused::Answers],
                machines: (0..64).collect(),
                span: Span::Before,
                kept: Kept { keys: kept.clone(), ..Kept::default() },
            }),
            _ => return None,
        };
        excuse.what.contains(&what).then_some(excuse)
    }
}

/// The excuses for events that are still to come.
#[derive(Default)]
pub struct Excuses(Vec<(NodeId, Excused, Span)>);

impl Excuses {
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// Takes an event of a machine. Returns whether it is excused.
    pub fn on(&mut self, node: NodeId, body: &Body<Installed>) -> bool {
        let what = match body {
            Body::Node(Fact::Ended { .. }) => Excused::Ends,
            Body::Node(Fact::Alarm { .. }) => Excused::Alarms,
            Body::Node(Fact::Excused { excuse, .. }) if matches!(excuse.span, Span::Once | Span::UntilWiped) => {
                for node in &excuse.machines {
                    self.0.extend(excuse.what.iter().map(|what| (*node, *what, excuse.span)));
                }
                return false;
            }
            Body::Simulator(SimulatorEvent::DiskWiped {}) => {
                self.0.retain(|(known, ..)| *known != node);
                return false;
            }
            _ => return false,
        };
        let is_excused = self.cover(node, what);
        self.0.retain(|known| *known != (node, what, Span::Once));
        is_excused
    }

    /// Whether something is excused on a machine now.
    pub fn cover(&self, node: NodeId, what: Excused) -> bool {
        self.0.iter().any(|known| (known.0, known.1) == (node, what))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_excuse_covers_only_its_machine_and_its_span() {
        let ended =
            Body::Node(Fact::Ended { how: "".into(), site: String::new(), status: <_>::default(), missing_file: None });
        let alarm = Body::Node(Fact::Alarm { text: "".into(), line: "".into(), site: String::new() });
        let mut excuses = Excuses::new();
        excuses.on(0, &Body::Node(Cause::RestartPolicy.fact(&[0], "db")));
        assert_eq!(
            [(1, &ended), (0, &alarm), (0, &ended), (0, &ended)].map(|(node, body)| excuses.on(node, body)),
            [false, false, true, false]
        );
        excuses.on(0, &Body::Node(Cause::Damage.fact(&[0], "db")));
        assert_eq!(
            [(1, &alarm), (0, &alarm), (0, &ended), (0, &ended)].map(|(node, body)| excuses.on(node, body)),
            [false, true, true, true]
        );
        excuses.on(0, &Body::Simulator(SimulatorEvent::DiskWiped {}));
        assert!(!excuses.on(0, &ended));
    }
}
