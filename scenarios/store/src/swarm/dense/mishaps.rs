//! The mishaps of an operation: one of its tasks is held, a replica misses it, or a fault hits one of its events.

use harness::plan::vocabulary;

use super::{
    DensePlan, EVENT_WITHIN,
    operations::{Places, SNAPSHOT},
};
use crate::{
    Store,
    plan::{
        Action, Cluster, DiskFault, Endpoint, FilterAction, General, MessageKind, Nanos, Node, On, Ratio, Sides,
        SignedNanos, Task,
        builder::{failpoint, one_of, restart},
    },
    situations::{
        failpoints::POINTS_ONLY_WAIT,
        faults::FILES,
        narrow::filter_action,
        step_group::{Start, StepGroup, keep, one},
    },
};

/// The role of the process that has reported a step's event.
const REPORTER: &str = "reporter";

/// These work on every operation.
const COMMON: Places = Places {
    events: &["proposed", "committed"],
    tasks: &[Task::Apply, Task::Apply, Task::LogWriter, Task::RaftLoop, Task::EngineWrite],
    sites: &["-log-sync", "before-log-append", "apply-write", "before-apply"],
    messages: &[
        MessageKind::Any,
        MessageKind::Any,
        MessageKind::Append,
        MessageKind::Append,
        MessageKind::AppendResponse,
    ],
};

const REPLICATION: [MessageKind; 4] =
    [MessageKind::Append, MessageKind::AppendResponse, MessageKind::Heartbeat, MessageKind::HeartbeatResponse];

const FILE_EVENTS: [&str; 6] =
    ["file-synced", "file-synced", "file-created", "file-renamed", "file-removed", "dir-synced"];

const DISK_ERRORS: [DiskFault; 5] =
    [DiskFault::ReadEio, DiskFault::WriteEio, DiskFault::SyncEio, DiskFault::NameEio, DiskFault::NoSpace];

const DISK_ERRORS_MAX: u64 = 2;

impl DensePlan<'_> {
    /// Adds the mishaps of an operation that starts now, and whose events come `within` some time.
    pub(super) fn add_mishaps(&mut self, places: &Places, within: Nanos) {
        for _ in 0..self.intensity {
            self.add_some_mishaps(places, within);
        }
    }

    fn add_some_mishaps(&mut self, places: &Places, within: Nanos) {
        if self.stream.ratio(1, 2) {
            self.add_hold(places);
        }
        if self.stream.ratio(1, 4) {
            let filter = self.filter(places);
            match self.stream.ratio(1, 2) {
                true => self.add(filter),
                false => self.add_on_event(places, within, filter),
            }
        }
        if self.stream.ratio(1, 8) {
            self.add_several_filters(places);
        }
        if self.stream.ratio(1, 5) {
            self.add_fault(places, within);
        }
        // Whatever was held goes on right after an event.
        if self.stream.ratio(1, 12) {
            self.add_on_event(places, within, General::Lift { node: Some(self.victim.clone()) }.into());
        }
    }

    /// Adds the mishaps of a part of an operation that begins later.
    pub(super) fn add_mishaps_after(&mut self, wait: Nanos, places: &Places) {
        let now = self.now;
        self.wait(wait);
        self.add_mishaps(places, EVENT_WITHIN);
        self.last = (*places, self.now);
        self.now = now;
    }

    /// Adds a fault that has lasted since `began`, so that the victim misses the operations since then. It ends now,
    /// and the victim often needs a snapshot.
    pub(super) fn add_lag(&mut self, began: Nanos) {
        let pause = self.time(50, 1_500);
        self.wait(pause);
        let (node, time) = (self.victim.clone(), Nanos(self.now.0 - began.0));
        let (lasting, key) = (Some(time), one_of(&mut self.stream, &self.keys));
        let filter = |action, key| {
            let (message, to) = (MessageKind::Any, Some(node.clone()));
            Action::Filter { action, message, key, from: None, to, delay: None, count: None, lasting }
        };
        let fault = match self.stream.below(12) {
            0 | 1 => General::PowerLoss { node, keep: keep(&mut self.stream), down: time }.into(),
            2 => General::Isolate { node, lasting }.into(),
            3 => General::Pause { node, lasting }.into(),
            4 => filter(FilterAction::Drop, None),
            5 | 6 => filter(FilterAction::Drop, Some(key)),
            7 => filter(FilterAction::Hold, Some(key)),
            8 | 9 => {
                let task = one_of(&mut self.stream, &[Task::Apply, Task::Apply, Task::LogWriter, Task::RegionWorker]);
                General::HoldTask { node, task: task.to_string(), lasting }.into()
            }
            10 => filter(FilterAction::Hold, None),
            _ => General::HangDisk { node, lasting }.into(),
        };
        self.groups.push((Start::At(began), fault.into()));
        if self.stream.ratio(1, 2) {
            let compact = |node: &Node| (Nanos::ZERO, Action::CompactLog { node: node.clone(), key: None });
            let early = Start::At(Nanos(self.now.0 - Nanos::millis(40).0));
            self.groups.push((early, self.stores.iter().map(compact).collect::<Vec<_>>().into()));
            self.add_mishaps_after(Nanos::ZERO, &SNAPSHOT);
        }
    }

    fn add_hold(&mut self, places: &Places) {
        let most_ms = one_of(&mut self.stream, &[2_000, 2_000, 2_000, 5_000]);
        let lasting = self.time(150, most_ms);
        let nodes = match self.stream.below(8) {
            0..4 => vec![self.victim.clone()],
            4 | 5 => vec![self.leader()],
            6 => vec![self.spare().unwrap_or_else(|| self.any_store())],
            _ => self.stores.clone(),
        };
        if self.stream.ratio(3, 5) {
            let task = self.own_or_common(places.tasks, COMMON.tasks).to_string();
            for node in nodes {
                self.add(General::HoldTask { node, task: task.clone(), lasting: Some(lasting) }.into());
            }
            return;
        }
        let part = self.own_or_common(places.sites, COMMON.sites);
        let sites: Vec<_> = vocabulary::sites::<Store>().filter(|site| site.name().contains(part)).collect();
        let site = one_of(&mut self.stream, &sites);
        let may_return = POINTS_ONLY_WAIT.iter().all(|(name, _)| *name != site.name());
        let action = match site.waits() && !(may_return && self.stream.ratio(1, 5)) {
            true => format!("1*sleep({}ms)", lasting.0 / 1_000_000),
            false => "1*return".to_owned(),
        };
        nodes.iter().for_each(|node| self.add(failpoint(node, site.name(), action.as_str())));
    }

    /// Returns a filter that makes one replica of one of the two regions lag.
    fn filter(&mut self, places: &Places) -> Action {
        use FilterAction::{Delay, Drop, Duplicate, Hold};
        let message = self.own_or_common(places.messages, COMMON.messages);
        let action = filter_action(&[Drop, Drop, Drop, Drop, Hold, Hold, Delay, Duplicate], message, &mut self.stream);
        let key = one_of(&mut self.stream, &[Some(0), Some(0), Some(0), Some(1), Some(1), None]);
        let key = key.map(|side: usize| self.keys[side].clone());
        let node = Some(if self.stream.ratio(4, 5) { self.victim.clone() } else { self.any_store() });
        let (from, to) = if self.stream.ratio(3, 4) { (None, node) } else { (node, None) };
        let delay = (action == Delay).then(|| self.time(20, 2_000));
        // A single late message arrives after its repetition.
        let count = (action != Drop && self.stream.ratio(1, 3)).then_some(1);
        Action::Filter { action, message, key, from, to, delay, count, lasting: Some(self.time(300, 2_500)) }
    }

    /// Holds or drops some kinds of one store's messages, each for its own time. Many races need two or three of them.
    fn add_several_filters(&mut self, places: &Places) {
        use FilterAction::{Drop, Hold};
        let node = if self.stream.ratio(2, 3) { self.victim.clone() } else { self.leader() };
        let other = self.stream.ratio(1, 3).then(|| self.any_store());
        for &message in places.messages.iter().chain(&REPLICATION) {
            for (from, to) in [(other.clone(), Some(node.clone())), (Some(node.clone()), other.clone())] {
                if self.stream.ratio(1, 4) && from != to {
                    let (action, lasting) =
                        (one_of(&mut self.stream, &[Hold, Hold, Drop]), Some(self.time(150, 1_500)));
                    self.add(Action::Filter {
                        action,
                        message,
                        key: None,
                        from,
                        to,
                        delay: None,
                        count: None,
                        lasting,
                    });
                }
            }
        }
    }

    /// Adds a fault at one of the operation's events, or a power loss at one of the file operations after it.
    fn add_fault(&mut self, places: &Places, within: Nanos) {
        let most_ms = one_of(&mut self.stream, &[1_000, 1_000, 5_000]);
        let (time, reporter) = (self.time(5, most_ms), Node::new(REPORTER));
        let node = match self.stream.below(8) {
            0 => Node::new(Cluster::PD),
            1 | 2 => self.victim.clone(),
            3 if self.cluster().tiflash > 0 => Cluster::tiflash(1),
            _ => reporter.clone(),
        };
        let is_timed = node != reporter && self.stream.ratio(2, 3);
        let (keep, lasting) = (keep(&mut self.stream), Some(time));
        let fault = match self.stream.below(17) {
            0 if node != reporter => {
                let steps =
                    vec![(Nanos::ZERO, General::Stop { node: node.clone() }.into()), (time, restart(&node, None))];
                return self.add_group(steps.into());
            }
            0..3 => General::PowerLoss { node, keep, down: time },
            3 | 4 => {
                let (event, nth) = (one_of(&mut self.stream, &FILE_EVENTS), self.stream.range(1..=3));
                let file_event = On { nth, ..On::new(event, Nanos::millis(300)).by(&reporter) };
                let lost = General::PowerLoss { node: reporter, keep, down: time }.into();
                let then = vec![(self.event(places, within), one(General::Note {}.into())), (file_event, one(lost))];
                return self.add_group(StepGroup { steps: Vec::new(), then });
            }
            5 => General::Pause { node, lasting },
            6 | 7 => General::Isolate { node, lasting },
            8 => General::HangDisk { node, lasting },
            9 => {
                let step = self.time(100, 60_000).0 as i64;
                let wall_step = SignedNanos(one_of(&mut self.stream, &[step, -step]));
                General::Clock {
                    node: one_of(&mut self.stream, &[node, Node::new(Cluster::PD)]),
                    drift_ppm: 0,
                    wall_step,
                }
            }
            10 if self.disk_errors < DISK_ERRORS_MAX && node == reporter => {
                self.disk_errors += 1;
                let (kind, count) = (one_of(&mut self.stream, &DISK_ERRORS), Some(1));
                let path = self.stream.ratio(2, 3).then(|| one_of(&mut self.stream, &FILES).to_owned());
                General::DiskFault { node, kind, path, count, delay: None, lasting: Some(Nanos::secs(1)) }
            }
            11..14 => match self.link_fault(&node, time) {
                Some(fault) => fault,
                None => return,
            },
            _ if self.stream.ratio(1, 6) => General::Forget { node, with: None },
            _ => General::Reset { node, with: None },
        };
        if is_timed {
            let wait = Nanos::micros(self.stream.below(5_000));
            return self.add_group(vec![(wait, fault.into())].into());
        }
        // A hold may have stopped the work soon after the event.
        let wait = if self.stream.ratio(2, 3) { Nanos::ZERO } else { self.time(1, 300) };
        let then = vec![(self.event(places, within), vec![(wait, fault.into())])];
        self.add_group(StepGroup { steps: Vec::new(), then });
    }

    /// Returns a fault of the link between a process and another one, unless the draw gives the same process.
    fn link_fault(&mut self, node: &Node, time: Nanos) -> Option<General> {
        let other = if self.stream.ratio(1, 3) { Node::new(Cluster::PD) } else { self.any_store() };
        let mut ends = [node, &other].map(Endpoint::from);
        self.stream.shuffle(&mut ends);
        let ([from, to], lasting) = (ends, Some(time));
        let fault = match self.stream.below(4) {
            0 => General::Cut { from, to, lasting },
            1 => General::SlowLink { from, to, delay: self.time(5, 400), lasting },
            2 => {
                let share = Ratio::percent(30);
                General::Lossy { from, to, drop: share, duplicate: share, reorder: share, lasting }
            }
            _ => General::Partition { sides: Sides(vec![vec![from], vec![to]]), symmetric: true, lasting },
        };
        (*node != other).then_some(fault)
    }

    fn add_on_event(&mut self, places: &Places, within: Nanos, action: Action) {
        let then = vec![(self.event(places, within), one(action))];
        self.add_group(StepGroup { steps: Vec::new(), then });
    }

    /// Draws one of an operation's events, on the victim or on the first process that reports it.
    pub(super) fn event(&mut self, places: &Places, within: Nanos) -> On {
        let events = if places.events.is_empty() || self.stream.ratio(1, 8) { COMMON.events } else { places.events };
        let on = On::new(one_of(&mut self.stream, events), within);
        let is_of_pd = ["placement-", "operator-", "recovery-stage"].iter().any(|start| on.fact.starts_with(start));
        if !is_of_pd && self.stream.ratio(1, 3) { on.by(&self.victim) } else { on }
    }

    fn own_or_common<T: Clone>(&mut self, own: &[T], common: &[T]) -> T {
        let is_own = !own.is_empty() && self.stream.ratio(1, 2);
        one_of(&mut self.stream, if is_own { own } else { common })
    }
}
