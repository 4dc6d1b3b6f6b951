//! Plans that go through the crash points.
//!
//! The situations take turns. Each has a fixed list of crashes: every point with a kill, a power loss and a clean stop,
//! on one machine and on all. Rare points and small systems come first. The number of a plan selects its place in that
//! list, so no state passes between runs. After the last crash, the list begins again with other seeds and choices.

use std::collections::BTreeSet;

use harness::plan::{Nanos, When};

use super::{
    chain::{ANSWER, Chain, UNTIL_HEALED},
    draw::{Draw, ENDS},
    points::{Point, Recorded},
    recordings::{Reader, Variant},
    situation::Situation,
    turns::in_turn,
};
use crate::spec::{
    faults::suitable,
    operator::SAME,
    steps::{Action, Kind, Target},
};

/// The batches of all variants come in the order of their number times their cost. So the smallest system gets three
/// plans for every two of one with more machines, whose runs take longer.
const COST_OF_SMALLEST: u64 = 2;
const COST_OF_LARGER: u64 = 3;

/// Crashes come in the order of the rank of their point times that of their fault. With ranks from 1, the first point
/// would get twice as many early crashes as the second. From 2, it gets three for every two.
const FIRST_RANK: u64 = 2;

/// A plan has a round for each `ROUND` of its time, and at most `ROUNDS_MAX`. A rejoin is the longest situation, so it
/// has at most `REJOINS_MAX`.
const ROUND: Nanos = Nanos::secs(8);
const ROUNDS_MAX: u64 = 3;
const REJOINS_MAX: u64 = 2;

/// The faults at a crash point, each with whether it is injected into all machines.
const WAYS: [(Kind, bool); 6] = [
    (Kind::Kill, false),
    (Kind::PowerLoss, true),
    (Kind::Restart, false),
    (Kind::Kill, true),
    (Kind::PowerLoss, false),
    (Kind::Restart, true),
];

/// The most other commands after a crash.
const COMMANDS_MAX: usize = 4;

/// The crashes of one plan.
pub struct Batch<'a> {
    pub variant: &'a Variant,
    /// Whether the list of crashes has been used up, and has begun again.
    pub is_repeated: bool,
    situation: Situation,
    crashes: Vec<Crash<'a>>,
    /// The numbers of points in the situation, and of situations with points.
    totals: (u64, u64),
}

#[derive(Clone, Copy)]
struct Crash<'a> {
    point: &'a Point,
    turn: Turn,
    kind: Kind,
    is_of_all: bool,
}

/// The occurrence at which to crash, for a crash point that occurs several times.
#[derive(Clone, Copy)]
enum Turn {
    First,
    Late,
    Any,
}

/// The plan with this number, of one situation or of all. Returns `None` if there is no point.
pub fn batch<'a>(recordings: &Reader<'a>, only: Option<Situation>, number: u64) -> Option<Batch<'a>> {
    let first = recordings.variants().first()?;
    // The recording run of a procedure is made only when it has its turn.
    let has_points = |situation: &Situation| {
        let has =
            |variant| recordings.recorded(variant, *situation).is_some_and(|recorded| !recorded.points.is_empty());
        situation.is_final(&first.system) || recordings.variants().iter().any(has)
    };
    let all: Vec<Situation> = first.situations().iter().copied().filter(has_points).collect();
    let wanted: Vec<Situation> = all.iter().copied().filter(|it| only.is_none_or(|only| only == *it)).collect();
    let weight = |situation: Situation| match situation {
        // A plan has only one crash in a situation that changes the system for good.
        _ if situation.is_final(&first.system) => 2,
        _ => recordings
            .variants()
            .iter()
            .filter_map(|it| recordings.recorded(it, situation))
            .map(Recorded::weight)
            .max()
            .unwrap_or(1),
    };
    let (situation, turn) = in_turn(&wanted.into_iter().map(|it| (it, weight(it))).collect::<Vec<_>>(), number)?;
    let size = rounds(first, situation);
    let mut batches = Vec::new();
    let mut names = BTreeSet::new();
    // The smallest system comes first, and those with other choices add only their new points.
    let mut variants = Vec::from_iter(recordings.variants());
    let fewest = recordings.variants().last()?.system.nodes.len();
    variants.sort_by_key(|variant| (variant.position, variant.system.nodes.len()));
    for variant in variants.into_iter().filter(|variant| variant.situations().contains(&situation)) {
        let Some(recorded) = recordings.recorded(variant, situation) else { continue };
        let mut points: Vec<(bool, &Point)> = recorded.points.iter().map(|it| (!names.insert(&it.name), it)).collect();
        points.retain(|(is_known, _)| !is_known || variant.position == 0);
        points.sort_by_key(|(is_known, point)| (point.is_usual, *is_known, recorded.rank(point)));
        let cost = if variant.system.nodes.len() > fewest { COST_OF_LARGER } else { COST_OF_SMALLEST };
        let crashes = crashes(variant, situation, points.into_iter().map(|(_, point)| point));
        batches
            .extend((1..).zip(crashes.chunks(size)).map(|(place, crashes)| (place * cost, variant, crashes.to_vec())));
    }
    batches.sort_by_key(|(place, ..)| *place);
    let count = batches.len() as u64;
    let (_, variant, crashes) = batches.swap_remove(turn.checked_rem(count)? as usize);
    let totals = (names.len() as u64, all.len() as u64);
    Some(Batch { variant, is_repeated: turn >= count, situation, crashes, totals })
}

/// The number of times that a situation comes in one plan.
fn rounds(variant: &Variant, situation: Situation) -> usize {
    let most = match situation {
        _ if situation.is_final(&variant.system) => 1,
        Situation::Rejoin => REJOINS_MAX,
        _ => ROUNDS_MAX,
    };
    (variant.system.limits.time.0 / ROUND.0).clamp(1, most) as usize
}

/// All crashes at some points. An early point has all its faults before a late one has its first.
fn crashes<'a>(variant: &Variant, situation: Situation, points: impl Iterator<Item = &'a Point>) -> Vec<Crash<'a>> {
    let allowed = suitable(&variant.system);
    let is_alone = variant.system.members().count() == 1;
    let suits = |kind: Kind| allowed.contains(&kind) && (situation, kind) != (Situation::Stop, Kind::Restart);
    let ways: Vec<(Kind, bool)> = if is_alone { ENDS.map(|kind| (kind, false)).to_vec() } else { WAYS.to_vec() };
    let turns = |point: &'a Point| {
        let all: &[Turn] = match point.count {
            _ if point.is_usual || situation == Situation::Work => &[Turn::Any],
            0 | 1 => &[Turn::First],
            2 => &[Turn::Late, Turn::First],
            _ => &[Turn::Late, Turn::First, Turn::Any],
        };
        all.iter().map(move |turn| (point, *turn))
    };
    let mut all = Vec::new();
    for (rank, (point, turn)) in (FIRST_RANK..).zip(points.flat_map(turns)) {
        for (place, (kind, is_of_all)) in (FIRST_RANK..).zip(ways.iter().copied().filter(|(kind, _)| suits(*kind))) {
            all.push((rank * place, Crash { point, turn, kind, is_of_all }));
        }
    }
    all.sort_by_key(|(order, _): &(u64, _)| *order);
    all.into_iter().map(|(_, crash)| crash).collect()
}

impl Draw<'_> {
    /// The steps of a batch. `sync_time` is that of the plan.
    pub fn crashes(&mut self, batch: &Batch<'_>, sync_time: Nanos) {
        let situation = batch.situation;
        let mut chain = Chain::new(self);
        chain.work(8);
        chain.prepare(situation, &batch.crashes[0].point.center);
        let mut struck = Vec::new();
        for crash in &batch.crashes {
            chain.live();
            struck = chain.strike(batch, *crash, sync_time);
            chain.aftermath(situation, &crash.point.center, &struck);
        }
        chain.end(&struck);
    }
}

impl Chain<'_, '_> {
    /// Sometimes upgrades other machines or runs another admin table first. Some bugs of a procedure or an upgrade need
    /// the state that another one leaves.
    fn prepare(&mut self, situation: Situation, center: &str) {
        if situation == Situation::Upgrade {
            for node in self.draw.upgradable() {
                if node != center && self.draw.stream.ratio(1, 2) {
                    self.begin(Situation::Upgrade, &node, &[]);
                    self.pause(Nanos::secs(1));
                    self.live();
                }
            }
        } else if situation.is_final(self.draw.system) && self.draw.stream.ratio(1, 2) {
            let mut others = self.draw.admins();
            others.retain(|admin| Situation::Admin(*admin) != situation);
            self.draw.stream.pick(&others).into_iter().for_each(|admin| self.admin(*admin, center));
        }
    }

    /// Brings the situation about, and injects the fault at the crash point. Returns the machines that may have
    /// crashed.
    fn strike(
        &mut self,
        batch: &Batch<'_>,
        Crash { point, turn, kind, is_of_all }: Crash<'_>,
        sync_time: Nanos,
    ) -> Vec<String> {
        let members = self.draw.members();
        let situation = batch.situation;
        let is_common = point.peers.len() > 2 && point.nodes.len() == point.peers.len();
        // A point of only some peers belongs to a role, which another machine may have in this run.
        let node = match &point.nodes[0] {
            _ if is_common && !situation.is_return() => Some(self.draw.pick(&point.nodes)),
            first if *first == point.center || point.peers.len() <= 2 || point.peers != members => Some(first.clone()),
            _ => None,
        };
        let struck = node.clone().filter(|_| !is_of_all).map_or_else(|| members.clone(), |node| vec![node]);
        let began = self.begin(situation, &point.center, &struck);
        // Replicas repair each other unless each crashes at the point. In normal work, they crash together.
        let has_own = is_of_all && is_common && situation != Situation::Work;
        let waiting = if has_own { point.nodes.iter().cloned().map(Some).collect() } else { vec![node] };
        let nth = match turn {
            Turn::First => 1,
            Turn::Late => self.draw.stream.range(point.count - point.count / 3..=point.count),
            Turn::Any if point.is_usual || situation == Situation::Work => {
                self.draw.stream.range(1..=point.count.min(4))
            }
            Turn::Any => self.draw.stream.range(1..=point.count),
        };
        let count = Action::Count {
            situation: situation.name(self.draw.system),
            subject: point.name.clone(),
            way: format!("{} of {}", kind.as_str(), if is_of_all { "all" } else { "one" }),
            is_pair: false,
            times: waiting.len() as u64,
            subjects: batch.totals.0,
            situations: batch.totals.1,
        };
        for node in &waiting {
            let when = self.approach(point, (began, node.as_deref(), nth), kind, sync_time);
            let down = self.draw.short();
            let action = self.draw.action(kind, Target::new(SAME), down);
            let crash = self.beside(when, action);
            self.follow(crash, count.clone());
            for other in members.iter().filter(|other| is_of_all && !has_own && Some(*other) != node.as_ref()) {
                let action = self.draw.action(kind, Target::new(other), down);
                self.follow(crash, action);
            }
        }
        self.work(0);
        struck
    }

    /// Adds the steps between the `nth` occurrence of a crash point and its crash. Returns the time of the crash.
    fn approach(
        &mut self,
        point: &Point,
        (began, node, nth): (u64, Option<&str>, u64),
        kind: Kind,
        sync_time: Nanos,
    ) -> When {
        let at_point = self.at_point(point, (began, node, nth));
        let ask = Action::Ask { node: Target::new(SAME) };
        let asks = self.draw.asks_before(kind) && !point.is_usual;
        if asks && nth > 1 {
            let first = self.at_point(point, (began, node, 1));
            self.beside(first, ask);
        } else if asks && self.draw.allows(Kind::Hold) && self.draw.stream.ratio(1, 3) {
            let hold = self.beside(at_point, Action::Hold { lasting: Nanos(2 * ANSWER.0) });
            return When::After { step: self.follow(hold, ask), wait: ANSWER };
        }
        // Writes are no events. Within the next sync, they are made and not durable.
        if kind == Kind::PowerLoss && self.draw.stream.ratio(1, 2) {
            let wait = Nanos(self.draw.stream.below(sync_time.0 / 1000 + 1) * 1000);
            return When::After { step: self.beside(at_point, Action::Mark {}), wait };
        }
        at_point
    }

    /// Adds the checks, the writes, the commands and the crashes that follow a crash.
    fn aftermath(&mut self, situation: Situation, center: &str, struck: &[String]) {
        if situation.is_return() && self.draw.stream.ratio(1, 2) {
            self.without_leader(2);
        }
        self.check();
        let Situation::Admin(admin) = situation else {
            self.live();
            if self.draw.stream.ratio(1, 2) {
                self.commands(center, None, 1);
                self.crash_somehow(struck);
                self.check();
            }
            return;
        };
        if self.draw.stream.ratio(1, 2) {
            self.crash_somehow(struck);
        }
        self.work(16);
        if self.draw.is_command(admin) {
            self.commands(center, Some(admin), COMMANDS_MAX);
            self.admin(admin, center);
            self.crash_somehow(struck);
            self.check();
        }
    }

    /// The system goes on without its leader for some writes.
    pub fn without_leader(&mut self, writes: u64) {
        let leader = self.draw.leader();
        if let Some(action) = self.draw.away(leader, UNTIL_HEALED) {
            self.then(action);
            self.then(Action::Work { writes, lasting: Nanos::secs(12) });
            self.then(Action::Heal { node: None });
        }
    }
}
