//! Short plans in the [shapes](harness::shapes) that all systems share: lags and overlaps.
//!
//! They have a small cluster, little load and no unrelated fault, and all their commands concern neighbouring regions.
//! Every store has a replica of every region, so a plan knows where the replicas are. A spare store may take some,
//! and TiFlash stores may hold learners.

mod commands;
mod lags;

use harness::{
    Seed, Stream,
    shapes::{Move, Operation, Recipient, Round, Vocabulary},
};
use node::release::{RELEASES, Release as ReleaseRow};

use self::commands::{COMMANDS, Command, Regions};
use super::NAME;
use crate::{
    plan::{
        Action, Cluster, General, Nanos, Node, Nodes, On, Plan, PlanBuilder, Release, Setup, When,
        builder::{one_of, restart},
        knobs,
    },
    situations::{
        effects,
        step_group::{keep, short_pause},
    },
};

/// Booting and converging cost as much as a round, so a plan has several.
const ROUNDS: u64 = 2;

/// The laggard is the leader, a follower, or the placement driver.
const LAGGARDS: [Laggard; 5] = [Laggard::Leader, Laggard::Follower, Laggard::Leader, Laggard::Follower, Laggard::Pd];

/// The role of the process that has reported a step's event.
const REPORTER: &str = "reporter";

/// The time that a store usually needs to stop, start and register.
const RESTART_TAKES: Nanos = Nanos::millis(400);

/// How long a step waits for an event of a command.
const EVENT_WITHIN: Nanos = Nanos::secs(1);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Laggard {
    Leader,
    Follower,
    Pd,
}

/// The change that a plan may make besides those of regions. Two of them together would exceed the fault budget.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Change {
    /// Replicas move to a spare store.
    Spare,
    Releases,
    /// A majority is lost in the last round.
    Recovery,
    /// A store gets an empty disk in the last round, so no command changes the members of a region.
    Wipe,
}

const CHANGES: [Change; 11] = {
    use Change::*;
    [Spare, Spare, Spare, Spare, Releases, Releases, Recovery, Recovery, Recovery, Recovery, Wipe]
};

/// Returns plan `number` of a shape.
pub(super) fn generate(seed: u64, shape: fn(&Vocabulary, u64) -> Round, number: u64) -> Plan {
    let root = Seed::new(seed).split("short");
    let stream = &mut root.split("change").stream();
    let change = one_of(stream, &CHANGES);
    let mut builder = PlanBuilder::new(draw_setup(seed, change, root), root);
    draw_knobs(&mut builder, change);

    let (commands, stream) = (COMMANDS.iter().filter(|it| (it.suits)(change)).collect(), builder.stream("steps"));
    let release = ReleaseRow::parse(builder.plan.setup.cluster.release.as_str()).expect("it is from the table");
    let (regions, laggard) = (Regions::new(&builder.plan.setup), Cluster::store(1));
    let chain =
        Chain { last: 0, wait: Nanos::ZERO, laggard, is_lagging: false, is_down: false, has_missed_release: false };
    let mut plan = ShortPlan { builder, stream, change, commands, regions, releases: vec![release], chain };
    plan.begin();
    let vocabulary = Vocabulary {
        laggards: LAGGARDS.len(),
        lags: lags::LAGS,
        holds: lags::HOLDS,
        operations: plan.commands.len(),
        has_releases: change == Change::Releases,
    };
    for index in 0..ROUNDS {
        plan.add_round(shape(&vocabulary, number.wrapping_mul(ROUNDS).wrapping_add(index)), index + 1 == ROUNDS);
    }
    if change == Change::Releases {
        [Move::ChangeRelease, Move::WriteFew].into_iter().for_each(|next| plan.add(next));
    }
    plan.builder.plan
}

fn draw_setup(seed: u64, change: Change, root: Seed) -> Plan {
    let Setup { cluster, mut workload, converge_within } = super::shape::draw(seed, root).setup;
    let stream = &mut root.split("setup").stream();
    (workload.clients, workload.rate) = (stream.range(1..=3), stream.range(5..=30));
    (workload.keys, workload.lasting) = (16, Nanos::millis(100));
    let stores = if change != Change::Spare && stream.ratio(1, 6) { 5 } else { 3 };
    let is_rollback_target = |release: &&ReleaseRow| RELEASES.iter().any(|later| later.may_roll_back_to(release));
    let any = one_of(stream, &RELEASES.iter().chain(RELEASES.iter().filter(is_rollback_target)).collect::<Vec<_>>());
    let release = if change == Change::Releases { Release::new(any.name) } else { cluster.release };
    let spare = u64::from(change == Change::Spare || (change == Change::Recovery && stream.ratio(1, 2)));
    let regions = stream.range(2..=3);
    // A recovery may lose one TiFlash store, and the other one then takes its replicas.
    let tiflash = match change {
        Change::Recovery if stream.ratio(1, 2) => 2,
        Change::Spare if stream.ratio(1, 4) => 1,
        _ => 0,
    };
    let cluster = Cluster { stores, tiflash, spare, release, regions };
    Plan::new(NAME, seed, Setup { cluster, workload, converge_within })
}

/// Draws the settings of storage and caches. The others could move replicas, or make a run slow.
fn draw_knobs(builder: &mut PlanBuilder, change: Change) {
    let mut drawn = super::knobs::draw(builder);
    let is_kept = |name: &str| {
        ["engine.", "snapshot.", "cache.", "raft.log", "raft.hibernate", "raft.stale", "raft.kept"]
            .iter()
            .any(|prefix| name.starts_with(prefix))
    };
    knobs::TABLE.iter().filter(|knob| !is_kept(knob.name)).for_each(|knob| drawn.reset(knob.name));
    drawn.set(knobs::PD_REPLICAS, builder.plan.setup.cluster.stores);
    drawn.set(knobs::OPERATOR_WAITS, true);
    // Each write is awaited, also if its region has no majority. An election takes at most a second.
    drawn.set(knobs::CLIENT_DEADLINE, Nanos::millis(1_200));
    // Heartbeats cause most events of these plans.
    drawn.set(knobs::RAFT_HEARTBEAT_TICKS, 4);
    if change == Change::Recovery {
        drawn.set(knobs::PD_STORE_DISCONNECTED, Nanos::secs(1));
    }
    builder.plan.knobs = drawn;
}

/// A plan whose steps form one chain. Steps that wait for an event branch off, because the event may not come.
struct ShortPlan {
    builder: PlanBuilder,
    stream: Stream,
    change: Change,
    commands: Vec<&'static Command>,
    regions: Regions,
    /// The releases that the stores have run. The last is the present one.
    releases: Vec<&'static ReleaseRow>,
    chain: Chain,
}

struct Chain {
    /// The step that the next one follows, and the time between them.
    last: u64,
    wait: Nanos,
    laggard: Node,
    /// Whether a lag or a hold lasts.
    is_lagging: bool,
    is_down: bool,
    has_missed_release: bool,
}

impl ShortPlan {
    fn begin(&mut self) {
        self.chain.last = self.builder.at(Nanos::ZERO, General::Note {}.into());
        let has_table = self.builder.plan.setup.cluster.tiflash > 0;
        if has_table {
            self.then(Action::SetTiflashReplica { table: 1, start: None, end: None, count: 1 });
        }
        if let Some(spare) = self.spare() {
            self.then(restart(&spare, None));
        }
        // A store needs almost a second to join, and a TiFlash store to get its replicas.
        if has_table || self.spare().is_some() {
            self.wait(Nanos::secs(1));
        }
    }

    fn add_round(&mut self, round: Round, is_last: bool) {
        self.regions.choose_key(&mut self.stream);
        let mut stores = self.stores();
        self.stream.shuffle(&mut stores);
        let laggard = LAGGARDS[round.laggard];
        self.chain.laggard = if laggard == Laggard::Pd { Node::new(Cluster::PD) } else { stores[0].clone() };
        let to = stores[usize::from(laggard == Laggard::Follower)].clone();
        self.then(Action::TransferLeader { key: self.regions.key(), to });

        let is_lag = round.moves.iter().any(|next| matches!(next, Move::Lag(_)));
        let mut operations = 0;
        for next in round.moves {
            // Few commands work without the placement driver, and each that fails takes seconds.
            operations += usize::from(matches!(next, Move::Run(_)));
            let is_futile = next == Move::WriteMany || (matches!(next, Move::Run(_)) && operations > 1);
            if laggard == Laggard::Pd && self.chain.is_lagging && is_futile {
                continue;
            }
            if matches!(next, Move::Return | Move::ReturnInSilence) && is_last && self.change == Change::Recovery {
                return self.return_into_recovery();
            }
            if matches!(next, Move::Return | Move::ReturnInSilence) && is_last && self.change == Change::Wipe {
                let node = if laggard == Laggard::Pd { self.other_store() } else { self.chain.laggard.clone() };
                self.end_lag();
                self.then(General::Wipe { node }.into());
                return self.add(Move::WriteFew);
            }
            if next == Move::Return && is_lag && laggard != Laggard::Pd && self.stream.ratio(2, 3) {
                self.return_through_a_snapshot();
                continue;
            }
            self.add(next);
        }
    }

    fn add(&mut self, next: Move) {
        match next {
            Move::WriteFew => self.write(1..=2),
            Move::WriteMany => self.write(6..=16),
            Move::Run(operation) => {
                let commands = self.commands_of(operation);
                let has_restart = commands.iter().any(|command| matches!(command, Action::Restart { .. }));
                commands.into_iter().for_each(|command| self.then(command));
                self.wait(if has_restart { RESTART_TAKES } else { Nanos::ZERO });
            }
            Move::Start(operation) => {
                self.start(operation);
                let pause = short_pause(&mut self.stream);
                self.wait(pause);
            }
            Move::Lag(way) => self.begin_lag(way),
            Move::Hold(way, operation) => self.hold(way, operation),
            Move::Disrupt(operation) => self.disrupt(self.commands[operation.kind].events),
            Move::ChangeLeader => {
                let to = self.other_store();
                self.then(Action::TransferLeader { key: self.regions.key(), to });
            }
            Move::ChangeRelease => {
                self.change_release().into_iter().for_each(|action| self.then(action));
                self.wait(RESTART_TAKES);
            }
            Move::Idle => {
                let time = one_of(&mut self.stream, &[1, 1, 3, 12]);
                self.then(General::PauseClients { lasting: Some(Nanos::secs(time)) }.into());
                self.wait(Nanos::secs(time));
            }
            Move::Return => self.end_lag(),
            Move::ReturnInSilence => {
                self.end_lag();
                self.then(General::PauseClients { lasting: Some(Nanos::secs(2)) }.into());
                self.wait(Nanos::secs(1));
            }
            Move::Restart => {
                let (node, keep) = (self.chain.laggard.clone(), keep(&mut self.stream));
                self.then(General::PowerLoss { node, keep, down: Nanos::millis(10) }.into());
            }
            Move::Check => {
                self.wait(Nanos::millis(500));
                self.then(Action::ComputeHash { key: self.regions.key() });
            }
        }
    }

    fn then(&mut self, action: Action) {
        self.chain.last = self.builder.after(self.chain.last, std::mem::take(&mut self.chain.wait), action);
    }

    fn wait(&mut self, time: Nanos) {
        self.chain.wait.0 += time.0;
    }

    /// Returns the number of a step that happens now, from which other steps can branch off.
    fn fork(&mut self) -> u64 {
        if self.chain.wait > Nanos::ZERO {
            self.then(General::Note {}.into());
        }
        self.chain.last
    }

    /// Starts an operation, for which the chain does not wait.
    fn start(&mut self, operation: Operation) {
        let mut last = self.fork();
        for command in self.commands_of(operation) {
            last = self.builder.after(last, Nanos::ZERO, command);
        }
    }

    /// Adds a step that waits for one of these events.
    fn on_event(&mut self, events: &[&str], within: Nanos, action: Action) {
        let on = On::new(one_of(&mut self.stream, events), within).after(self.fork());
        self.builder.push(When::On(on), action);
    }

    fn write(&mut self, count: std::ops::RangeInclusive<u64>) {
        for _ in 0..self.stream.range(count) {
            self.then(Action::Write { key: self.regions.key(), node: None, deadline: None });
        }
    }

    fn commands_of(&mut self, Operation { kind, on }: Operation) -> Vec<Action> {
        let command = self.commands[kind];
        let stores = match on {
            Recipient::Laggard if self.stores().contains(&self.chain.laggard) && !self.chain.is_down => {
                vec![self.chain.laggard.clone()]
            }
            Recipient::Others if command.is_for_each_store => self.other_stores(),
            _ => vec![self.other_store()],
        };
        stores.iter().flat_map(|store| (command.draw)(self, store)).collect()
    }

    fn stores(&self) -> Vec<Node> {
        (1..=self.builder.plan.setup.cluster.stores).map(Cluster::store).collect()
    }

    fn other_stores(&self) -> Vec<Node> {
        self.stores().into_iter().filter(|store| *store != self.chain.laggard).collect()
    }

    fn other_store(&mut self) -> Node {
        let others = self.other_stores();
        one_of(&mut self.stream, &others)
    }

    fn spare(&self) -> Option<Node> {
        let cluster = &self.builder.plan.setup.cluster;
        (cluster.spare > 0).then(|| Cluster::store(cluster.stores + 1))
    }

    /// Returns the steps that restart the stores as another release. A store that lags misses that, but only once.
    fn change_release(&mut self) -> Vec<Action> {
        let here = *self.releases.last().expect("the cluster has a release");
        let fits = |to: &&ReleaseRow| {
            to.name != here.name && to.change_from(here).is_ok() && self.releases.iter().all(|it| to.reads_blobs_of(it))
        };
        let mut possible: Vec<&'static ReleaseRow> = RELEASES.iter().filter(fits).collect();
        // Few changes can be undone, so a uniform choice would rarely test a rollback.
        let is_reversible = |to: &&ReleaseRow| to.may_roll_back_to(here) || here.may_roll_back_to(to);
        if possible.iter().any(is_reversible) && self.stream.ratio(2, 3) {
            possible.retain(is_reversible);
        }
        let Some(&next) = self.stream.pick(&possible).filter(|_| !self.chain.has_missed_release) else {
            return Vec::new();
        };
        self.releases.push(next);
        let stores = if self.chain.is_lagging { self.other_stores() } else { self.stores() };
        self.chain.has_missed_release = stores.len() < self.stores().len();
        // The next release has to read these files.
        let flushes = stores.iter().map(|node| Action::Flush { node: node.clone() });
        flushes.chain(stores.iter().map(|node| restart(node, Some(Release::new(next.name))))).collect()
    }

    /// Loses a majority of the stores, so that the recovery needs the laggard. It is the last part of a plan.
    fn return_into_recovery(&mut self) {
        let mut lost = self.other_stores();
        self.stream.shuffle(&mut lost);
        lost.truncate(self.stores().len() / 2 + 1);
        if self.builder.plan.setup.cluster.tiflash > 1 && self.stream.ratio(1, 2) {
            lost.push(Cluster::tiflash(self.stream.range(1..=2)));
        }
        lost.sort();
        lost.iter().for_each(|node| self.then(General::Lose { node: node.clone() }.into()));
        self.end_lag();
        if self.stream.ratio(2, 3) {
            let fault = self.brief_fault();
            self.on_event(effects::RECOVERY, Nanos::secs(5), fault);
        }
        self.then(Action::UnsafeRecover { stores: Nodes(lost), timeout: Nanos::secs(40) });
        self.add(Move::WriteFew);
        let operations = self.stream.range(0..=2);
        for _ in 0..operations {
            let command = one_of(&mut self.stream, &[commands::split as commands::Draw, commands::merge]);
            command(self, &Cluster::store(1)).into_iter().for_each(|action| self.then(action));
        }
    }
}
