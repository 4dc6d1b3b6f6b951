//! Turns the [shapes](harness::shapes) into general steps, for a system that declares its roles and operations.
//!
//! The runner does not know how long the system takes to elect a leader or to catch up, so each plan draws a pace.

use harness::{
    Stream,
    plan::{Endpoint, Nanos, Node, On, PointAction, Sides, Site, Step, When},
    shapes::{self, Move, Recipient, Round, Vocabulary},
};

use super::{Menu, Target, menu::ARGUMENTS, one_of, rounded, time, traps};
use crate::{
    disk::CrashKeep,
    runner::{Action, FilterAction, MessageKind, Release},
};

/// Starting and checking the system cost as much as a round, so a plan has several.
const ROUNDS: u64 = 2;

/// An event that first occurs later than this does not belong to the start of the system.
const START_UP_MAX: Nanos = Nanos::secs(3);

/// A way in which a node lags, or keeps an operation open.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    Isolated,
    /// Clients still reach it.
    Apart,
    Mute,
    Deaf,
    Paused,
    Down,
    HungDisk,
    HeldTask,
    /// One kind of message does not reach it, or does not leave it.
    Filtered,
}

impl Way {
    const ALL: [(Self, &str); 9] = [
        (Self::Isolated, "isolate"),
        (Self::Apart, "partition"),
        (Self::Mute, "partition"),
        (Self::Deaf, "partition"),
        (Self::Paused, "pause"),
        (Self::Down, "power-loss"),
        (Self::HungDisk, "hang-disk"),
        (Self::HeldTask, "hold-task"),
        (Self::Filtered, "filter"),
    ];

    fn available(menu: &Menu) -> Vec<Self> {
        let is_possible = |way: Self| match way {
            Self::Down => menu.has("crash") && menu.has("restart"),
            Self::HeldTask => !menu.tasks.is_empty(),
            _ => true,
        };
        Self::ALL.into_iter().filter(|(way, kind)| menu.has(kind) && is_possible(*way)).map(|(way, _)| way).collect()
    }
}

/// Returns the steps of a turn's plan, and about how long they take. Returns `None` if no shape has this turn.
pub(super) fn draw(menu: &Menu, turn: shapes::Turn, mut stream: Stream) -> Option<(Vec<Step<Action>>, Nanos)> {
    let ways = Way::available(menu);
    if menu.nodes.len() < 2 || ways.is_empty() || !menu.has("note") || !menu.has("heal") {
        return None;
    }
    let holds: Vec<Way> = ways.iter().copied().filter(|way| *way != Way::Down).collect();
    let operations = if menu.has("admin") { menu.operations.len() } else { 0 };
    let has_releases = menu.upgrade.is_some() && menu.has("upgrade") && menu.has("restart");
    let laggards = menu.nodes.len();
    let vocabulary = Vocabulary { laggards, lags: ways.len(), holds: holds.len(), operations, has_releases };
    let (shape, number): (fn(&Vocabulary, u64) -> Round, _) = match turn {
        shapes::Turn::Own(_) => return None,
        shapes::Turn::Overlap(number) if operations > 0 && !holds.is_empty() => (shapes::overlap, number),
        // These numbers are far from those of the other lags.
        shapes::Turn::Overlap(number) => (shapes::lag, number ^ 1 << 40),
        shapes::Turn::Lag(number) => (shapes::lag, number),
    };

    let pace = menu.paced(time(&mut stream, Nanos::millis(200), Nanos::secs(3)));
    let start = pace.max(start_up_time(menu));
    let steps = vec![Step { when: When::At(start), action: Action::Note {} }];
    let (laggard, upgraded) = (String::new(), Vec::new());
    let mut chain = Chain {
        menu,
        stream,
        pace,
        steps,
        last: 1,
        wait: Nanos::ZERO,
        total: start,
        laggard,
        needs_election: false,
        upgraded,
    };
    for index in 0..ROUNDS {
        let round = shape(&vocabulary, number.wrapping_mul(ROUNDS).wrapping_add(index));
        chain.laggard.clone_from(&menu.nodes[round.laggard]);
        let (mut is_down, is_lag) = (false, round.moves.iter().any(|next| matches!(next, Move::Lag(_))));
        for next in round.moves {
            match next {
                Move::Lag(way) => {
                    is_down = ways[way] == Way::Down;
                    chain.begin_lag(ways[way]);
                }
                Move::Hold(way, operation) => chain.hold(holds[way], operation),
                Move::Return if is_lag && operations > 0 && chain.stream.ratio(2, 3) => chain.return_slowly(is_down),
                Move::Return | Move::ReturnInSilence => chain.end_lag(is_down, next == Move::ReturnInSilence),
                _ => chain.add(next),
            }
        }
    }
    if operations > 0 && menu.has("filter") && matches!(turn, shapes::Turn::Overlap(_)) {
        (0..ROUNDS).for_each(|_| chain.repeat_before_late_messages());
    }
    chain.then(Action::Note {});
    Some((chain.steps, chain.total))
}

/// Returns the time after which the system is probably ready, because it has reported each of its early facts.
fn start_up_time(menu: &Menu) -> Nanos {
    let first_ns = |target: &Target| target.sightings.iter().map(|seen| seen.times_ns[0]).min();
    let early = menu.targets.iter().filter_map(first_ns).filter(|ns| *ns <= menu.paced(START_UP_MAX).0);
    Nanos(rounded(early.max().unwrap_or(0) * 3 / 2))
}

/// Steps that each follow the one before. Those that wait for a fact branch off, because the fact may not come.
struct Chain<'a> {
    menu: &'a Menu,
    stream: Stream,
    /// The time that the plan allows for an election, or for catching up.
    pace: Nanos,
    steps: Vec<Step<Action>>,
    /// The step that the next one follows, and the time between them.
    last: u64,
    wait: Nanos,
    total: Nanos,
    laggard: String,
    /// Whether a lag has just begun, so that the others may need a new leader.
    needs_election: bool,
    /// The nodes that run the newer release.
    upgraded: Vec<String>,
}

impl Chain<'_> {
    fn add(&mut self, next: Move) {
        if !matches!(next, Move::Start(_)) && std::mem::take(&mut self.needs_election) {
            self.wait_for(1, 1);
        }
        match next {
            Move::WriteFew => self.wait_for(1, 8),
            Move::WriteMany => self.wait_for(2, 1),
            Move::Run(operation) => self.calls(operation).into_iter().for_each(|call| self.then(call)),
            Move::Start(operation) => self.start(operation),
            Move::Disrupt(_) => self.disrupt(),
            Move::ChangeLeader => {
                let node = Node::new(self.leader());
                self.then_if_allowed(Action::Pause { node, lasting: Some(self.pace) }, "pause");
                self.wait_for(2, 1);
            }
            Move::ChangeRelease => self.change_release(),
            Move::Idle => {
                self.pause_clients(Nanos(8 * self.pace.0));
                self.wait_for(8, 1);
            }
            Move::Restart => {
                let (node, keep) = (Node::new(&self.laggard), CrashKeep::Seeded);
                self.then_if_allowed(Action::PowerLoss { node, keep, down: Nanos::ZERO }, "power-loss");
            }
            Move::Check => self.wait_for(1, 1),
            Move::Lag(_) | Move::Hold(..) | Move::Return | Move::ReturnInSilence => unreachable!("`draw` adds these"),
        }
    }

    fn push(&mut self, when: When, action: Action) -> u64 {
        self.steps.push(Step { when, action });
        self.steps.len() as u64
    }

    fn then(&mut self, action: Action) {
        let when = When::After { step: self.last, wait: std::mem::take(&mut self.wait) };
        self.last = self.push(when, action);
    }

    fn then_if_allowed(&mut self, action: Action, kind: &str) {
        if self.menu.has(kind) {
            self.then(action);
        }
    }

    /// Waits for a fraction of the pace.
    fn wait_for(&mut self, numerator: u64, denominator: u64) {
        let time = self.pace.0 * numerator / denominator;
        (self.wait.0, self.total.0) = (self.wait.0 + time, self.total.0 + time);
    }

    /// Returns the number of a step that happens now, from which other steps can branch off.
    fn fork(&mut self) -> u64 {
        if self.wait > Nanos::ZERO {
            self.then(Action::Note {});
        }
        self.last
    }

    fn others(&self) -> Vec<String> {
        self.menu.nodes.iter().filter(|node| **node != self.laggard).cloned().collect()
    }

    /// Returns a role, or else any node that does not lag.
    fn leader(&mut self) -> String {
        let (role, others) = (self.stream.pick(&self.menu.roles), self.others());
        role.map_or_else(|| one_of(&mut self.stream, &others), |role| (*role).to_owned())
    }

    fn calls(&mut self, shapes::Operation { kind, on }: shapes::Operation) -> Vec<Action> {
        let nodes = match on {
            Recipient::Laggard => vec![self.laggard.clone()],
            Recipient::Leader => vec![self.leader()],
            Recipient::Others => self.others(),
        };
        let call = |node: String| self.menu.call(kind, &node, self.stream.below(ARGUMENTS), &mut self.stream);
        nodes.into_iter().map(call).collect()
    }

    /// Starts an operation, and continues a moment later.
    fn start(&mut self, operation: shapes::Operation) {
        let step = self.fork();
        for call in self.calls(operation) {
            self.push(When::After { step, wait: Nanos::ZERO }, call);
        }
        self.wait = time(&mut self.stream, Nanos::micros(100), Nanos(self.pace.0 / 4));
    }

    fn fault(&mut self, way: Way, name: &str) -> Action {
        let (node, lasting) = (Node::new(name), None);
        // A role is only on its own side, although the other side names its node too.
        let others = self.menu.nodes.iter().filter(|other| *other != name).map(Endpoint::new).collect();
        let own = vec![Endpoint::new(name)];
        match way {
            Way::Isolated => Action::Isolate { node, lasting },
            Way::Apart => Action::Partition { sides: Sides(vec![own, others]), symmetric: true, lasting },
            Way::Deaf if name == self.laggard => {
                Action::Partition { sides: Sides(vec![others, own]), symmetric: false, lasting }
            }
            Way::Mute | Way::Deaf => Action::Partition { sides: Sides(vec![own, others]), symmetric: false, lasting },
            Way::Paused => Action::Pause { node, lasting },
            Way::Down => Action::Crash { node, keep: CrashKeep::Seeded },
            Way::HungDisk => Action::HangDisk { node, lasting },
            Way::HeldTask => Action::HoldTask { node, task: one_of(&mut self.stream, &self.menu.tasks), lasting },
            Way::Filtered => {
                let message = self.stream.pick(&self.menu.messages).map(|kind| MessageKind::new(*kind));
                let (from, to) = if self.stream.ratio(1, 2) { (Some(node), None) } else { (None, Some(node)) };
                Action::Filter { action: FilterAction::Hold, message, from, to, delay: None, count: None, lasting }
            }
        }
    }

    fn begin_lag(&mut self, way: Way) {
        let fault = self.fault(way, &self.laggard.clone());
        self.then(fault);
        self.needs_election = true;
    }

    fn hold(&mut self, way: Way, operation: shapes::Operation) {
        let is_delayed = self.stream.ratio(1, 3) && self.delay_a_failpoint(Nanos(self.pace.0 / 2));
        let aim = self.next_fact(Nanos(self.pace.0 / 4)).filter(|_| self.stream.ratio(1, 2));
        let is_certain = !is_delayed && aim.is_none();
        match aim {
            _ if is_delayed => {}
            Some(on) => {
                let fault = self.fault(way, "reporter");
                self.push(When::On(on), fault);
            }
            None => {
                let fault = self.fault(way, &self.laggard.clone());
                self.then(fault);
            }
        }
        self.start(operation);
        self.wait_for(1, 4);
        // The event may not come, or the failpoint may not be reached. The next operation is then the open one.
        if !is_certain {
            let fault = self.fault(way, &self.laggard.clone());
            self.then(fault);
        }
    }

    /// Makes each node sleep once at the same failpoint. Returns whether the system has such a failpoint.
    fn delay_a_failpoint(&mut self, time: Nanos) -> bool {
        let site = self.menu.failpoints.waiting(&mut self.stream).filter(|_| self.menu.has("failpoint"));
        let Some(site) = site else { return false };
        for node in &self.menu.nodes {
            let action = PointAction::new(format!("1*sleep({}ms)", time.0 / 1_000_000));
            self.then(Action::Failpoint { node: Node::new(node), site: Site::new(site.name()), action });
        }
        true
    }

    /// Ends a lag. Catching up is an open operation too, so it is held while other operations run.
    fn return_slowly(&mut self, is_down: bool) {
        self.end_lag(is_down, false);
        let lasting = Nanos(2 * self.pace.0);
        if !(self.stream.ratio(2, 3) && self.delay_a_failpoint(lasting))
            && self.menu.has("hold-task")
            && let Some(task) = self.stream.pick(&self.menu.tasks).cloned()
            && let Some(on) = self.next_fact(self.pace)
        {
            self.push(When::On(on), Action::HoldTask { node: Node::new("reporter"), task, lasting: Some(lasting) });
        }
        for _ in 0..self.stream.range(1..=3) {
            self.wait_for(1, 2);
            let kind = self.menu.draw_operation(&mut self.stream);
            self.add(Move::Run(shapes::Operation { kind, on: Recipient::Leader }));
        }
    }

    fn end_lag(&mut self, is_down: bool, is_silent: bool) {
        self.then(Action::Heal {});
        if is_down {
            self.then(Action::Restart { node: Node::new(&self.laggard), release: None });
        }
        match self.stream.below(3) {
            0 => traps::add(&mut self.steps, self.menu, self.last, Nanos(2 * self.pace.0), &mut self.stream),
            1 if self.menu.has("filter") => self.delay_first_messages(),
            _ => {}
        }
        if is_silent {
            self.pause_clients(self.pace);
        }
    }

    /// Returns the sender and the receiver of a filter for the laggard.
    fn draw_direction(&mut self) -> (Option<Node>, Option<Node>) {
        let node = Some(Node::new(&self.laggard));
        if self.stream.ratio(1, 2) { (node, None) } else { (None, node) }
    }

    /// Lets the first message of some kinds arrive after its repetition, and after later work.
    fn delay_first_messages(&mut self) {
        let (from, to) = self.draw_direction();
        for kind in &self.menu.messages {
            if self.stream.ratio(2, 3) {
                let (from, to, message) = (from.clone(), to.clone(), Some(MessageKind::new(*kind)));
                let delay = Some(time(&mut self.stream, Nanos(self.pace.0 / 2), Nanos(2 * self.pace.0)));
                let (action, count, lasting) = (FilterAction::Delay, Some(1), Some(Nanos(2 * self.pace.0)));
                self.then(Action::Filter { action, message, from, to, delay, count, lasting });
            }
        }
        self.wait_for(1, 1);
    }

    /// Holds the laggard's messages while operations run and are repeated. They then arrive, and look current.
    fn repeat_before_late_messages(&mut self) {
        self.laggard = one_of(&mut self.stream, &self.menu.nodes);
        let message = self.stream.pick(&self.menu.messages).filter(|_| self.stream.ratio(1, 2));
        let (message, (from, to)) = (message.map(|kind| MessageKind::new(*kind)), self.draw_direction());
        let (action, count) = (FilterAction::Hold, one_of(&mut self.stream, &[None, None, Some(1)]));
        self.then(Action::Filter {
            action,
            message,
            from,
            to,
            delay: None,
            count,
            lasting: Some(Nanos(4 * self.pace.0)),
        });

        let (repeated, argument) = (self.menu.draw_operation(&mut self.stream), self.stream.below(ARGUMENTS));
        for _ in 0..self.stream.range(1..=3) {
            self.wait_for(1, 16);
            let position = if self.stream.ratio(3, 4) { repeated } else { self.menu.draw_operation(&mut self.stream) };
            let node = if self.stream.ratio(2, 3) { self.laggard.clone() } else { self.leader() };
            let call = self.menu.call(position, &node, argument, &mut self.stream);
            self.then(call);
        }
        self.then(Action::Heal {});
        self.wait_for(1, 2);
    }

    fn pause_clients(&mut self, lasting: Nanos) {
        if !self.menu.clients.is_empty() {
            self.then_if_allowed(Action::PauseClients { lasting: Some(lasting) }, "pause-clients");
        }
    }

    /// Returns a condition for the next occurrence of a fact. Operations mostly cause those that the recording lacks.
    fn next_fact(&mut self, within: Nanos) -> Option<On> {
        let facts: Vec<_> = self.menu.targets.iter().filter(|target| target.component != "disk").collect();
        let unseen = self.menu.unseen_facts();
        let facts = if unseen.is_empty() || self.stream.ratio(1, 3) { facts } else { unseen };
        let on = self.stream.pick(&facts)?.on.clone();
        Some(On { within, ..on }.after(self.fork()))
    }

    fn disrupt(&mut self) {
        let (node, down) = (Node::new("reporter"), time(&mut self.stream, Nanos::millis(1), self.pace));
        let faults = [
            ("power-loss", Action::PowerLoss { node: node.clone(), keep: CrashKeep::Seeded, down }),
            ("isolate", Action::Isolate { node, lasting: Some(down) }),
        ];
        let allowed: Vec<Action> = faults.into_iter().filter(|(kind, _)| self.menu.has(kind)).map(|it| it.1).collect();
        if let Some(fault) = self.stream.pick(&allowed).cloned()
            && let Some(on) = self.next_fact(self.pace)
        {
            self.push(When::On(on), fault);
        }
    }

    /// Upgrades the nodes that do not lag, or rolls them back if they are upgraded.
    fn change_release(&mut self) {
        let Some((old, new)) = self.menu.upgrade else { return };
        let others = self.others();
        let is_rollback = self.menu.has_rollbacks && others.iter().any(|node| self.upgraded.contains(node));
        for node in others {
            if self.upgraded.contains(&node) == is_rollback {
                let release = Some(Release::new(if is_rollback { old } else { new }));
                self.then(Action::Restart { node: Node::new(&node), release });
                self.upgraded.retain(|other| *other != node);
                self.upgraded.extend((!is_rollback).then_some(node));
            }
        }
        self.wait_for(1, 1);
    }
}
