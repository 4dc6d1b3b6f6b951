//! The ways in which a process lags, a command stays open, and a fault disrupts it.

use harness::shapes::{Move, Operation, Recipient};

use super::{EVENT_WITHIN, REPORTER, ShortPlan, commands::SNAPSHOT_TASKS};
use crate::{
    plan::{
        Action, Cluster, Endpoint, FilterAction, General, MessageKind, Nanos, Node, Release, Sides, Task,
        builder::{one_of, restart},
    },
    situations::{
        commands::role,
        effects,
        step_group::{keep, short_pause},
    },
};

/// The numbers of ways in [`ShortPlan::begin_lag`] and [`ShortPlan::hold`].
pub(super) const LAGS: usize = 11;
pub(super) const HOLDS: usize = 7;

/// How long a store that returns may need until its snapshot begins. A later fault would hit the next round.
const SNAPSHOT_WITHIN: Nanos = Nanos::millis(800);

impl ShortPlan {
    pub(super) fn begin_lag(&mut self, way: usize) {
        let node = self.chain.laggard.clone();
        let is_pd = node.as_str() == Cluster::PD;
        let others = self.other_stores().into_iter().chain(self.spare());
        let (own, others) = (vec![Endpoint::from(&node)], others.map(|store| Endpoint::from(&store)).collect());
        let apart = |sides, symmetric| General::Partition { sides: Sides(sides), symmetric, lasting: None }.into();
        let hold = |task: Task| General::HoldTask { node: node.clone(), task: task.to_string(), lasting: None }.into();
        // No command works unless clients reach the placement driver, so mostly only the stores lose it.
        let way = if is_pd && !self.stream.ratio(1, 4) { 1 + way % 3 } else { way };
        let fault = match way {
            0 => General::Isolate { node, lasting: None }.into(),
            1 => apart(vec![own, others], true),
            2 => apart(vec![own, others], false),
            3 => apart(vec![others, own], false),
            4 => General::Pause { node, lasting: None }.into(),
            5 => General::Crash { node, keep: keep(&mut self.stream) }.into(),
            6 => General::Stop { node }.into(),
            7 => General::HangDisk { node, lasting: None }.into(),
            _ if is_pd => General::Pause { node, lasting: None }.into(),
            8 => hold(Task::Apply),
            9 => hold(one_of(&mut self.stream, &[Task::LogWriter, Task::RaftLoop])),
            _ => self.filter(FilterAction::Drop, MessageKind::Append, None, Some(node)),
        };
        self.chain.is_down = matches!(fault, Action::General(General::Crash { .. } | General::Stop { .. }));
        self.chain.is_lagging = true;
        self.then(fault);
    }

    /// Starts an operation that cannot finish. Most holds begin at one of its events, on the store that reports it.
    pub(super) fn hold(&mut self, way: usize, operation: Operation) {
        let command = self.commands[operation.kind];
        let is_aimed = self.chain.laggard.as_str() == Cluster::PD || self.stream.ratio(2, 3);
        let node = if is_aimed { Node::new(REPORTER) } else { self.chain.laggard.clone() };
        let hold = |task: Task| General::HoldTask { node: node.clone(), task: task.to_string(), lasting: None }.into();
        let fault = match way {
            0 => hold(Task::Apply),
            1 => hold(Task::LogWriter),
            2 => hold(self.stream.pick(command.tasks).copied().unwrap_or(Task::RaftLoop)),
            3 => General::HangDisk { node, lasting: None }.into(),
            4 => self.filter(FilterAction::Hold, MessageKind::Append, None, Some(node)),
            5 => self.filter(FilterAction::Hold, MessageKind::Any, None, Some(node)),
            _ => self.filter(FilterAction::Hold, MessageKind::Any, Some(node), None),
        };
        // A replica that misses the operation sees another order of events than the others.
        if way < 3 && self.chain.laggard.as_str() != Cluster::PD && self.stream.ratio(1, 2) {
            let behind = Some(role("follower", &self.regions.key()));
            let filter = self.filter(FilterAction::Drop, MessageKind::Append, None, behind);
            let (now, wait) = (self.fork(), Nanos::millis(one_of(&mut self.stream, &[0, 0, 10, 25])));
            self.builder.after(now, wait, filter);
        }
        let pause = Nanos(short_pause(&mut self.stream).0 + Nanos::millis(30).0);
        if is_aimed {
            // A later hold would outlast the round.
            self.on_event(command.events, pause, fault);
        } else {
            self.then(fault);
        }
        self.chain.is_lagging = true;
        self.start(operation);
        self.wait(pause);
    }

    /// Ends a lag after a compaction. The snapshot that follows is an open operation, so it may be held or disrupted.
    pub(super) fn return_through_a_snapshot(&mut self) {
        let key = self.regions.key();
        self.then(Action::CompactLog { node: role("leader", &key), key: Some(key) });
        let (task, time) = (one_of(&mut self.stream, SNAPSHOT_TASKS), Nanos::millis(self.stream.range(100..=1_500)));
        let hold = General::HoldTask { node: Node::new(REPORTER), task: task.to_string(), lasting: Some(time) }.into();
        let fault = if self.stream.ratio(1, 2) { hold } else { self.brief_fault() };
        self.on_event(effects::SNAPSHOT, SNAPSHOT_WITHIN, fault);
        self.end_lag();
        for _ in 0..self.stream.range(0..=3) {
            self.wait(Nanos(time.0 / 3));
            let kind = self.stream.below(self.commands.len() as u64) as usize;
            self.add(Move::Run(Operation { kind, on: Recipient::Leader }));
        }
    }

    pub(super) fn end_lag(&mut self) {
        self.then(General::Heal {}.into());
        let node = self.chain.laggard.clone();
        let release = self.releases.last().filter(|_| self.chain.has_missed_release).map(|it| Release::new(it.name));
        // The store may first run beside the others as its old release.
        if release.is_some() && self.stream.ratio(1, 2) {
            if self.chain.is_down {
                self.then(restart(&node, None));
            }
            self.wait(Nanos::millis(500));
        }
        if release.is_some() || self.chain.is_down {
            self.then(restart(&node, release));
        }
        (self.chain.is_lagging, self.chain.is_down, self.chain.has_missed_release) = (false, false, false);
    }

    pub(super) fn disrupt(&mut self, events: &[&str]) {
        let fault = self.brief_fault();
        self.on_event(events, EVENT_WITHIN, fault);
    }

    /// Returns a fault of the store that reports an event.
    pub(super) fn brief_fault(&mut self) -> Action {
        let (node, time) = (Node::new(REPORTER), Nanos::millis(one_of(&mut self.stream, &[10, 200, 1_500])));
        match self.stream.below(5) {
            0 => General::Pause { node, lasting: Some(time) }.into(),
            1 => General::Isolate { node, lasting: Some(time) }.into(),
            2 if self.stream.ratio(1, 3) => General::Forget { node, with: None }.into(),
            2 => General::Reset { node, with: None }.into(),
            _ => General::PowerLoss { node, keep: keep(&mut self.stream), down: time }.into(),
        }
    }

    /// Returns a filter for the round's region, or for all regions.
    fn filter(&mut self, action: FilterAction, message: MessageKind, from: Option<Node>, to: Option<Node>) -> Action {
        let key = self.stream.ratio(1, 2).then(|| self.regions.key());
        Action::Filter { action, message, key, from, to, delay: None, count: None, lasting: None }
    }
}
