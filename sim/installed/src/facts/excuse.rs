//! Excuses, by which a fault or an admin task tells the checkers to tolerate something that would otherwise be a
//! failure.
//!
//! For example, a server may exit while its disk is full. An excuse is an event that says what is tolerated, on which
//! machines, and for how long. The checkers keep enforcing all other rules. Because an excuse could hide a bug, the
//! summary counts each one.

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
    terms::{self, ExcuseTerm},
};

/// Tells the checkers to tolerate certain failures, such as exits or lost writes, on some machines for a limited time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Excuse {
    /// The failures to tolerate.
    pub what: Vec<Excused>,
    /// The machines that the excuse applies to. Lost writes are always excused for the whole system.
    pub machines: Vec<NodeId>,
    /// How long the failures are tolerated.
    pub span: ExcuseSpan,
    /// If lost writes are excused, the data that must survive anyway.
    pub kept: RetainedData,
}

/// Something that an [`Excuse`] tells the checkers to tolerate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Excused {
    /// Acknowledged writes may be lost, on all machines.
    Writes,
    /// The output of an invariant's command may contradict its earlier output. For example, a revision may fall.
    Answers,
    /// The program may exit or crash.
    Ends,
    /// The program may log a line that matches one of the system file's `alarms` patterns.
    Alarms,
    /// The program may refuse to serve requests. Its machine then counts as permanently lost.
    Silence,
    /// Any failure that would have occurred if the run had not ended early.
    LateFailures,
}

/// The period during which an [`Excuse`] makes the checkers tolerate a failure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ExcuseSpan {
    /// Covers the writes and invariant queries that started before the excuse.
    #[default]
    Before,
    /// Covers only the machine's next exit or alarm, whichever is excused.
    Once,
    /// Lasts until the machine's disk is erased.
    UntilWiped,
    /// Covers the time after the run ends.
    AfterTheEnd,
}

/// The data that must survive an admin task that may lose writes, such as a restore or a forced failover. It was read
/// from a surviving machine, or by the task's `remember` step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetainedData {
    /// The keys and values that must survive, or `None` if they could not be read with `dump`.
    pub keys: Option<Entries>,
    /// Whether the keys that had to survive the previous loss must survive this one, too.
    pub adds_keys: bool,
    /// For workloads other than key-value, the groups of reads whose results must survive. The numbers match the `kept`
    /// field of `Operation::Calls`.
    pub reads: Vec<u64>,
    /// The admin table of the step, if that step does not set `may-lose`. No checker needs it.
    #[serde(skip)]
    pub unstated_in: Option<String>,
    /// Whether a `remember` step read the data. Such a step states that later writes may be lost.
    #[serde(skip)]
    pub is_remembered: bool,
}

/// The reason why the checkers must tolerate a failure. It determines what the [`Excuse`] covers, and for how long.
pub enum ExcuseReason<'a> {
    /// The `[admin.NAME]` task with this name removes so many replicas that writes may be lost. The given data must
    /// survive.
    Loss(&'a str, RetainedData),
    /// A machine's disk is erased or replaced by an empty one.
    EmptyDisk,
    /// A step corrupted a file on the machine.
    Damage,
    /// A disk fault, such as a full disk, made a system call fail.
    DiskError,
    /// A step made a system call fail. The field says whether the program reacted with an exit or an alarm (a log line
    /// that counts as a failure).
    FailedCall(Excused),
    /// A `failpoint` step made a thread panic. The field says whether that caused an exit or an alarm.
    InjectedPanic(Excused),
    /// A node of a `Cluster` ended with the error of a failpoint.
    ReturnedFailpoint,
    /// The program exited only because a step suspended one of its threads for a long time, which tripped the program's
    /// watchdog.
    Watchdog,
    /// The node's `restart` setting allows the program to exit.
    RestartPolicy,
    /// A program that an admin task started may give up while faults keep it from reaching its peers.
    Joining,
    /// A step killed one of the program's processes, so the rest may exit.
    KilledProcess,
    /// The run ends early to save time, because the plan has no more faults.
    EarlyEnd,
}

impl ExcuseReason<'_> {
    /// Returns the label under which the run counts how often the checkers tolerated a failure for this reason. `kind`
    /// is the name of the machine's `[node.NAME]` table, and `policy` is its `restart` setting.
    pub fn term(&self, kind: &str, policy: Restart) -> Term {
        match self {
            Self::Loss(name, _) => ExcuseTerm::Loss.with(&[name]),
            Self::EmptyDisk => ExcuseTerm::EmptyDisk.with(&[kind]),
            Self::Damage => ExcuseTerm::Damage.with(&[kind]),
            Self::DiskError => ExcuseTerm::DiskError.with(&[kind]),
            Self::FailedCall(_) => ExcuseTerm::FailedCall.with(&[kind]),
            Self::InjectedPanic(_) => ExcuseTerm::InjectedPanic.with(&[kind]),
            Self::ReturnedFailpoint => ExcuseTerm::ReturnedFailpoint.with(&[kind]),
            Self::Watchdog => ExcuseTerm::Watchdog.with(&[kind]),
            Self::RestartPolicy => ExcuseTerm::RestartPolicy.with(&[kind, policy.as_str()]),
            Self::Joining => ExcuseTerm::Joining.with(&[kind]),
            Self::KilledProcess => ExcuseTerm::KilledProcess.with(&[kind]),
            Self::EarlyEnd => ExcuseTerm::EarlyEnd.into(),
        }
    }

    /// Builds the `excused` event, which tells the checkers what to tolerate for this reason on `machines`, and for how
    /// long. `kind` is the name of the `[node.NAME]` table of those machines.
    pub fn into_fact(self, machines: &[usize], kind: &str) -> Fact {
        use Excused::{Alarms, Answers, Ends, LateFailures, Silence, Writes};
        let (what, span): (&[Excused], _) = match &self {
            Self::Loss(..) => (&[Writes, Answers], ExcuseSpan::Before),
            Self::EmptyDisk => (&[Answers], ExcuseSpan::Before),
            Self::Damage => (&[Ends, Alarms, Silence], ExcuseSpan::UntilWiped),
            Self::FailedCall(Alarms) | Self::InjectedPanic(Alarms) => (&[Alarms], ExcuseSpan::Once),
            Self::DiskError
            | Self::FailedCall(_)
            | Self::InjectedPanic(_)
            | Self::ReturnedFailpoint
            | Self::Watchdog
            | Self::RestartPolicy
            | Self::Joining
            | Self::KilledProcess => (&[Ends], ExcuseSpan::Once),
            Self::EarlyEnd => (&[LateFailures], ExcuseSpan::AfterTheEnd),
        };

        // The description does not mention the restart policy, so any value will do.
        let description = terms::describe(&self.term(kind, Restart::Always)).unwrap_or_default();
        let kept = if let Self::Loss(_, kept) = self { kept } else { RetainedData::default() };
        let machines = machines.iter().map(|node| *node as NodeId).collect();
        Fact::Excused { from: description.into(), excuse: Excuse { what: what.to_vec(), machines, span, kept } }
    }
}

/// The number of machines that a `may-lose` event from an earlier release applies to. That event allows a loss of
/// writes on all machines, but does not list them.
const LEGACY_MACHINE_COUNT: NodeId = 64;

impl Excuse {
    /// If the event tells the checkers to tolerate `what`, such as lost writes, returns the details. Returns `None` for
    /// any other event.
    pub fn from_event(body: &Body<Installed>, what: Excused) -> Option<Cow<'_, Self>> {
        let excuse = match body {
            Body::Node(Fact::Excused { excuse, .. }) => Cow::Borrowed(excuse),
            // Earlier releases recorded only this fact, without a separate excuse.
            Body::Node(Fact::MayLose { kept, has_excuse: false }) => Cow::Owned(Self {
                what: vec![Excused::Writes, Excused::Answers],
                machines: (0..LEGACY_MACHINE_COUNT).collect(),
                span: ExcuseSpan::Before,
                kept: RetainedData { keys: kept.clone(), ..RetainedData::default() },
            }),
            _ => return None,
        };
        excuse.what.contains(&what).then_some(excuse)
    }
}

/// Tracks which failures the checkers currently tolerate on each machine, such as an exit while its disk is full.
#[derive(Default)]
pub struct ActiveExcuses(Vec<ActiveExcuse>);

/// One kind of failure that is currently tolerated on one machine.
#[derive(PartialEq)]
struct ActiveExcuse {
    node: NodeId,
    what: Excused,
    span: ExcuseSpan,
}

impl ActiveExcuses {
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// Updates the list of tolerated failures with an event from `node`. Returns true if the event is an exit or an
    /// alarm that must be tolerated. If it was to be tolerated only once, the next one counts as a failure again.
    pub fn observe(&mut self, node: NodeId, body: &Body<Installed>) -> bool {
        let what = match body {
            // A thread's panic is reported late, so the excuses that are active by then do not apply to it.
            Body::Node(Fact::Ended { is_thread: false, .. }) => Excused::Ends,
            Body::Node(Fact::Alarm { .. }) => Excused::Alarms,
            Body::Node(Fact::Excused { excuse, .. })
                if matches!(excuse.span, ExcuseSpan::Once | ExcuseSpan::UntilWiped) =>
            {
                for &node in &excuse.machines {
                    self.0.extend(excuse.what.iter().map(|&what| ActiveExcuse { node, what, span: excuse.span }));
                }
                return false;
            }
            Body::Simulator(SimulatorEvent::DiskWiped {}) => {
                self.0.retain(|active| active.node != node);
                return false;
            }
            _ => return false,
        };

        let is_excused = self.covers(node, what);
        let used_up = ActiveExcuse { node, what, span: ExcuseSpan::Once };
        self.0.retain(|active| *active != used_up);
        is_excused
    }

    /// Whether the checkers currently tolerate `what`, such as an exit, on `node`.
    pub fn covers(&self, node: NodeId, what: Excused) -> bool {
        self.0.iter().any(|active| active.node == node && active.what == what)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_excuse_covers_only_its_machine_and_its_span() {
        let ended = Body::Node(Fact::Ended {
            how: "".into(),
            site: String::new(),
            status: <_>::default(),
            missing_file: None,
            is_thread: false,
        });
        let alarm = Body::Node(Fact::Alarm { text: "".into(), line: "".into(), site: String::new() });
        let mut excuses = ActiveExcuses::new();

        excuses.observe(0, &Body::Node(ExcuseReason::RestartPolicy.into_fact(&[0], "db")));
        assert_eq!(
            [(1, &ended), (0, &alarm), (0, &ended), (0, &ended)].map(|(node, body)| excuses.observe(node, body)),
            [false, false, true, false]
        );

        excuses.observe(0, &Body::Node(ExcuseReason::Damage.into_fact(&[0], "db")));
        assert_eq!(
            [(1, &alarm), (0, &alarm), (0, &ended), (0, &ended)].map(|(node, body)| excuses.observe(node, body)),
            [false, true, true, true]
        );

        excuses.observe(0, &Body::Simulator(SimulatorEvent::DiskWiped {}));
        assert!(!excuses.observe(0, &ended));
    }
}
