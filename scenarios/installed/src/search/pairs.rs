//! Plans that go through the pairs: admin tables that begin inside another situation.
//!
//! A thread is held at a crash point of the situation, and the tables begin on its machine. The situations take turns,
//! and each goes through its points. Commands run beside each other, so one hold may serve several.

use harness::plan::{Nanos, When};

use super::{
    chain::Chain,
    crashes::rounds,
    groups::Draw,
    points::{Point, Recorded},
    situation::Situation,
    spread,
    turns::in_turn,
};
use crate::spec::steps::{Action, Kind, Target};

/// The most commands that begin together.
const TOGETHER_MAX: usize = 8;

/// The pairs of one plan.
struct Pairs {
    situation: Situation,
    /// The number of earlier plans of this situation.
    turn: usize,
    /// The tables that the scenario wants.
    tables: Vec<usize>,
    /// The number of all situations.
    situations: u64,
}

impl Draw<'_> {
    /// The steps of the plan with this number. `only` is the subject of its scenario.
    pub fn pairs(&mut self, only: Option<Situation>, number: u64) {
        let mut all = self.situations();
        // The operator does nothing else during a procedure.
        all.retain(|situation| *situation == Situation::Upgrade || !situation.is_final(self.settings));
        let situations = all.len() as u64;
        all.retain(|situation| match only {
            Some(Situation::Admin(admin)) => self.is_command(admin) || !matches!(situation, Situation::Admin(_)),
            Some(only) => *situation == only,
            None => true,
        });
        let weight = |situation: Situation| match situation {
            // A mixed cluster has no points, and a member that returns does the most at once.
            Situation::Upgrade => all.len().div_ceil(2) * 3,
            Situation::Rejoin => 4,
            _ => self.recordings.first(situation).map_or(1, Recorded::weight),
        };
        let weighted: Vec<(Situation, usize)> = all.iter().map(|it| (*it, weight(*it))).collect();
        let (situation, turn) = in_turn(&weighted, number).unwrap_or((Situation::Work, number));
        let turn = (turn % 1_000_000) as usize;
        let tables = if let Some(Situation::Admin(admin)) = only { vec![admin] } else { self.admins() };
        let pairs = Pairs { situation, turn, tables, situations };
        let mut chain = Chain::new(self);
        chain.work(8);
        if pairs.situation == Situation::Upgrade {
            chain.half_upgraded(&pairs);
        } else {
            chain.inside(&pairs);
        }
        // The point may not have come, and the scenario of a table must run it.
        if let Some(Situation::Admin(admin)) = only.filter(|only| !only.is_final(chain.draw.settings)) {
            chain.admin(admin, "");
        }
        let last = chain.draw.centers(situation).swap_remove(0);
        chain.end(&[last]);
    }
}

impl Chain<'_, '_> {
    fn inside(&mut self, pairs: &Pairs) {
        let Pairs { situation, turn, .. } = *pairs;
        let points = self.draw.recordings.first(situation).map_or(&[][..], |recorded| &recorded.points);
        let (commands, mut procedures): (Vec<usize>, Vec<usize>) =
            pairs.tables.iter().partition(|admin| self.draw.is_command(**admin));
        procedures.retain(|_| !matches!(situation, Situation::Admin(_)));
        let count = self.draw.recordings.variants().first().map_or(1, |first| rounds(first, situation));
        let rounds = if commands.is_empty() { 0 } else { count };
        for round in turn * rounds..(turn + 1) * rounds {
            // Alone, a command meets states that the others would change.
            let together =
                if (round / points.len().max(1)).is_multiple_of(2) { TOGETHER_MAX.min(commands.len()) } else { 1 };
            let tables: Vec<usize> =
                (0..together).map(|at| commands[(round * together + at) % commands.len()]).collect();
            self.pair(pairs, points.get(round % points.len().max(1)), &tables);
        }
        if let Some(procedure) = turn.checked_rem(procedures.len()).map(|at| procedures[at]) {
            let point = self.draw.stream.pick(points).filter(|_| !commands.is_empty());
            self.pair(pairs, point, &[procedure]);
        }
    }

    /// Begins tables while a thread is held at a point. Without one, they begin soon after the situation.
    fn pair(&mut self, pairs: &Pairs, point: Option<&Point>, tables: &[usize]) {
        let situation = pairs.situation;
        let center = point.map_or_else(|| self.draw.centers(situation).swap_remove(0), |point| point.center.clone());
        let node = point.map_or(&center, |point| &point.nodes[0]).clone();
        self.live();
        let began = self.begin(situation, &center, std::slice::from_ref(&node));
        let lasting = spread(&mut self.draw.stream, Nanos::millis(200), Nanos::millis(1500));
        let (step, wait, way) = match point {
            Some(point) => {
                let nth = self.draw.stream.range(1..=if point.is_usual { 1 } else { point.count.max(1) });
                let (action, word) = match self.draw.allows(Kind::Hold) {
                    true => (Action::Hold { lasting }, "held at"),
                    false => (Action::Mark {}, "right after"),
                };
                let when = self.at_point(point, (began, Some(&node), nth));
                (self.beside(when, action), Nanos::ZERO, format!("{word} {}", point.name))
            }
            None => {
                let wait = spread(&mut self.draw.stream, Nanos::millis(1), Nanos::millis(500));
                (began, wait, "soon after its beginning".to_owned())
            }
        };
        for admin in tables {
            let action = self.draw.admin_on(*admin, &node);
            let (begins, count) = (self.beside(When::After { step, wait }, action), self.count(pairs, *admin, &way));
            self.follow(begins, count);
        }
        self.beside(When::After { step, wait: lasting }, Action::Mark {});
        self.work(0);
        if situation.is_return() && self.draw.stream.ratio(1, 3) {
            self.without_leader(2);
        }
        self.check();
        if self.draw.stream.ratio(1, 2) {
            self.live();
            self.crash_somehow(&[node]);
            self.check();
        }
    }

    /// Upgrades some machines, and runs the commands twice and then a procedure.
    fn half_upgraded(&mut self, pairs: &Pairs) {
        let mut nodes = self.draw.upgradable();
        self.draw.stream.shuffle(&mut nodes);
        nodes.truncate(self.draw.stream.range(1..=(nodes.len() as u64 - 1).max(1)) as usize);
        for node in &nodes {
            self.then(Action::Upgrade { node: Target::new(node), back: false });
            self.pause(Nanos::secs(1));
            self.live();
        }
        let (commands, procedures): (Vec<usize>, Vec<usize>) =
            pairs.tables.iter().partition(|admin| self.draw.is_command(**admin));
        let mut tables = commands.repeat(2);
        self.draw.stream.shuffle(&mut tables);
        tables.extend(pairs.turn.checked_rem(procedures.len()).map(|at| procedures[at]));
        let way = if nodes.len() < self.draw.upgradable().len() { "half-way" } else { "after it" };
        for admin in tables {
            let action = self.draw.admin_action(admin);
            let (begins, count) = (self.then(action), self.count(pairs, admin, way));
            self.follow(begins, count);
            self.work(4);
        }
        self.check();
    }

    fn count(&self, pairs: &Pairs, admin: usize, way: &str) -> Action {
        let is_in_command = matches!(pairs.situation, Situation::Admin(_));
        Action::Count {
            situation: pairs.situation.name(self.draw.settings),
            subject: self.draw.settings.operator.admins[admin].name.clone(),
            way: way.to_owned(),
            is_pair: true,
            times: 1,
            subjects: if is_in_command { self.draw.commands() } else { self.draw.admins() }.len() as u64,
            situations: pairs.situations,
        }
    }
}
