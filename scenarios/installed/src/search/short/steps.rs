//! The steps of a short round: a few writes, the situation with its fault, and a check.
//!
//! The aim fixes only the fault. Each round also draws what comes before it, whether another fault lasts, and what
//! follows. So these letters meet all aims over time.

use harness::{
    explored::Steps,
    plan::{Nanos, On, When},
};

use super::{
    ROUND_TIME,
    aims::{Aim, Effect, Meanwhile, Occurrence, Spot, other_faults},
};
use crate::{
    search::{
        chain::{ANSWER, Chain},
        draw::ENDS,
        focus::Focus,
        log_uniform,
        places::Place,
        points::Point,
        situation::Situation,
        spread,
    },
    spec::{
        calls::CALLS,
        operator::SAME,
        settings::SearchPart,
        steps::{Action, Kind, Target},
    },
};

/// The most other commands before or after a fault.
const COMMANDS_MAX: u64 = 4;

/// One of so many calls after a function fails, if it comes within this time.
const NEXT_CALLS: u64 = 6;
const NEXT_CALL: Nanos = Nanos::millis(50);

/// The bounds of a fault that lasts during a round.
const CONDITION: [Nanos; 2] = [Nanos::millis(300), Nanos::secs(3)];

/// The bounds of the time between two commands that do not wait for each other.
const GAP: [Nanos; 2] = [Nanos::millis(5), Nanos::millis(1500)];

/// Without `dump`, a check reads each key. If each read starts a process, only one of this many rounds has a check.
const ROUNDS_PER_SLOW_CHECK: u64 = 5;

/// The rounds of a plan in the making.
pub struct Rounds<'d, 'a, 'f> {
    pub chain: Chain<'d, 'a>,
    pub(super) focus: &'f Focus,
    sync_time: Nanos,
    /// The number of rounds so far, and of their steps that wait for a function.
    count: u64,
    pub(super) watches: usize,
    /// The situations that have changed the system for good.
    finals: Vec<Situation>,
    /// The machines that the last round may have crashed.
    struck: Vec<String>,
}

impl<'d, 'a, 'f> Rounds<'d, 'a, 'f> {
    pub fn new(mut chain: Chain<'d, 'a>, focus: &'f Focus, sync_time: Nanos) -> Self {
        chain.work(8);
        Self { chain, focus, sync_time, count: 0, watches: 0, finals: Vec::new(), struck: Vec::new() }
    }

    /// Adds the round of an aim. Returns the steps of each fault that it aims.
    pub fn round(&mut self, aim: &Aim<'_>) -> Vec<Steps> {
        let meanwhile = if let Effect::Hold(Meanwhile::Situation(other)) = aim.effect { Some(other) } else { None };
        if !meanwhile.into_iter().chain([aim.situation]).all(|situation| self.take(situation)) {
            return Vec::new();
        }
        let center = match aim.spot {
            Spot::Point(point, _) => point.center.clone(),
            Spot::Function(_) | Spot::End => self.chain.draw.pick(&self.chain.draw.centers(aim.situation)),
        };
        self.count += 1;
        self.chain.draw.overtime.0 += ROUND_TIME.0;
        self.struck = vec![center.clone()];
        self.prepare(aim, &center);
        let has_condition = !aim.situation.is_return() && self.condition();
        let steps = match (aim.effect, aim.spot) {
            (Effect::Hold(meanwhile), _) => self.hold(aim, meanwhile, &center),
            (Effect::Crash { kind, is_of_all }, Spot::Point(point, occurrence)) => {
                self.crash_at(aim.situation, (point, occurrence), kind, is_of_all)
            }
            (Effect::Crash { .. } | Effect::Failure, Spot::Function(place)) => self.in_function(aim, place, &center),
            (Effect::Crash { kind, is_of_all }, Spot::End) => self.crash_after(aim.situation, &center, kind, is_of_all),
            (Effect::Failure, Spot::Point(point, occurrence)) => self.fail(aim.situation, point, occurrence),
            (Effect::Failure, Spot::End) => unreachable!("a call fails only at an event"),
        };
        if has_condition {
            self.chain.then(Action::Heal { node: None });
        }
        self.aftermath(aim, &center);
        steps
    }

    /// Ends the plan. The scenario of an admin table or of the upgrade must reach its subject in any case.
    pub fn end(mut self) {
        let subjects = self.focus.situations(self.chain.draw.system, &self.chain.draw.situations());
        for subject in subjects.into_iter().filter(|_| !self.focus.is_asked) {
            if self.take(subject) {
                let center = self.chain.draw.pick(&self.chain.draw.centers(subject));
                self.chain.begin(subject, &center, &[]);
                self.chain.work(1);
            }
        }
        self.chain.end(&self.struck);
    }

    /// Whether a situation can come now. One that changes the system for good comes once in a plan.
    fn take(&mut self, situation: Situation) -> bool {
        let is_new = !self.finals.contains(&situation);
        self.finals.extend((is_new && situation.is_final(self.chain.draw.system)).then_some(situation));
        is_new
    }

    /// Draws an admin command, mostly one of the focus.
    pub(super) fn command(&mut self) -> Option<usize> {
        let draw = &mut *self.chain.draw;
        let all = draw.commands();
        let mut named = all.clone();
        named
            .retain(|admin| self.focus.is_asked && self.focus.of_situation(draw.system, Situation::Admin(*admin)) != 0);
        let prefers = !named.is_empty() && draw.stream.ratio(2, 3);
        draw.stream.pick(if prefers { &named } else { &all }).copied()
    }

    /// Runs some admin commands. Each waits for the end of the last one and for writes, or only for a moment.
    fn commands(&mut self, center: &str) {
        let most = COMMANDS_MAX.min(self.chain.draw.commands().len() as u64);
        for _ in 0..log_uniform(&mut self.chain.draw.stream, 1..=most) {
            let Some(admin) = self.command() else { return };
            let node = if self.chain.draw.stream.ratio(3, 4) { center } else { "" };
            let action = self.chain.draw.admin_on(admin, node);
            self.chain.then(action);
            if self.chain.draw.stream.ratio(1, 3) {
                let gap = spread(&mut self.chain.draw.stream, GAP[0], GAP[1]);
                self.chain.pause(gap);
            } else {
                let writes = self.chain.draw.stream.below(3);
                self.chain.work(writes);
            }
        }
    }

    /// Adds a few writes, and sometimes other admin tables. Many bugs need the state that another table leaves.
    fn prepare(&mut self, aim: &Aim<'_>, center: &str) {
        if self.count > 1 {
            let writes = self.chain.draw.pick(&[1, 1, 1, 2, 4]);
            self.chain.work(writes);
        }
        if aim.situation == Situation::Upgrade {
            for node in self.chain.draw.upgradable() {
                if node != center && self.chain.draw.stream.ratio(1, 2) {
                    self.chain.begin(Situation::Upgrade, &node, &[]);
                    self.chain.pause(Nanos::secs(1));
                    self.chain.live();
                }
            }
        } else if aim.situation.is_final(self.chain.draw.system) && self.chain.draw.stream.ratio(1, 2) {
            let mut others = self.chain.draw.admins();
            others.retain(|admin| Situation::Admin(*admin) != aim.situation);
            if let Some(admin) = self.chain.draw.stream.pick(&others).copied() {
                self.take(Situation::Admin(admin));
                self.chain.admin(admin, center);
            }
            return;
        }
        let has_others = self.chain.draw.commands().iter().any(|admin| Situation::Admin(*admin) != aim.situation);
        let sixths = match (aim.spot, aim.situation) {
            (Spot::End, _) => 6,
            // A start goes through what the commands since the last one have written.
            (_, Situation::Start) => 4,
            _ if self.focus.is_asked && has_others => 3,
            _ => 1,
        };
        if self.chain.draw.stream.ratio(sixths, 6) && !self.chain.draw.commands().is_empty() {
            self.commands(center);
            if aim.situation == Situation::Start {
                self.chain.work(2);
            }
        }
    }

    /// Draws a kind of fault that no theme aims, mostly one of the focus.
    pub(super) fn other_fault(&mut self) -> Option<Kind> {
        let draw = &mut *self.chain.draw;
        let all = other_faults(&draw.allowed);
        let named = self.focus.faults(&all);
        let prefers = !named.is_empty() && draw.stream.ratio(3, 4);
        draw.stream.pick(if prefers { &named } else { &all }).copied()
    }

    /// Sometimes begins another fault before the situation. Returns whether it has.
    fn condition(&mut self) -> bool {
        let draw = &mut *self.chain.draw;
        let is_named = !self.focus.faults(&other_faults(&draw.allowed)).is_empty();
        let is_wanted = draw.stream.ratio(if is_named { 6 } else { 1 }, 10);
        let composes = draw.system.searches_with(SearchPart::ComposedFaults);
        let Some(kind) = self.other_fault().filter(|_| is_wanted && composes) else { return false };
        let draw = &mut *self.chain.draw;
        let lasting = spread(&mut draw.stream, CONDITION[0], CONDITION[1]);
        let age = draw.before(lasting);
        let node = draw.victim();
        let action = draw.action(kind, node, lasting);
        self.chain.then(action);
        self.chain.pause(age);
        true
    }

    /// Draws the number of the occurrence of a point.
    pub(super) fn nth(&mut self, situation: Situation, point: &Point, occurrence: Occurrence) -> u64 {
        let stream = &mut self.chain.draw.stream;
        match occurrence {
            Occurrence::Nth(nth) => nth,
            Occurrence::Late => stream.range(point.count - point.count / 3..=point.count),
            // Clients make such a point again and again, but a command may write far more than they do.
            Occurrence::Any if situation == Situation::Work || point.is_usual && !point.moment.is_call() => {
                stream.range(1..=point.count.min(4))
            }
            Occurrence::Any => log_uniform(stream, 1..=point.count),
        }
    }

    /// Draws the machine on which to wait for a point, or `None` for any.
    pub(super) fn node_of(&mut self, situation: Situation, point: &Point) -> Option<String> {
        // A point of only some peers belongs to a role, which another machine may have in this run.
        match &point.nodes[0] {
            _ if point.is_common() && !situation.is_return() => Some(self.chain.draw.pick(&point.nodes)),
            first if *first == point.center || point.peers.len() <= 2 || point.peers != self.chain.draw.members() => {
                Some(first.clone())
            }
            _ => None,
        }
    }

    /// Brings the situation about, and crashes machines at a point.
    fn crash_at(
        &mut self,
        situation: Situation,
        (point, occurrence): (&Point, Occurrence),
        kind: Kind,
        is_of_all: bool,
    ) -> Vec<Steps> {
        let members = self.chain.draw.members();
        let node = self.node_of(situation, point);
        self.struck = node.clone().filter(|_| !is_of_all).map_or_else(|| members.clone(), |node| vec![node]);
        let began = self.chain.begin(situation, &point.center, &self.struck);
        // Replicas repair each other unless each crashes at the point. In normal work, they crash together.
        let has_own = is_of_all && point.is_common() && situation != Situation::Work;
        let waiting = if has_own { point.nodes.iter().cloned().map(Some).collect() } else { vec![node] };
        let nth = self.nth(situation, point, occurrence);
        let mut all = Vec::new();
        for node in &waiting {
            let when = self.approach(point, (began, node.as_deref(), nth), kind);
            let down = self.chain.draw.short();
            let action = self.chain.draw.action(kind, Target::new(SAME), down);
            let crash = self.chain.beside(when, action);
            all.push(steps(began, crash));
            for other in members.iter().filter(|other| is_of_all && !has_own && Some(*other) != node.as_ref()) {
                let action = self.chain.draw.action(kind, Target::new(other), down);
                self.chain.follow(crash, action);
            }
        }
        self.chain.work(0);
        all
    }

    /// Adds the steps between the `nth` occurrence of a crash point and its crash. Returns the time of the crash.
    fn approach(&mut self, point: &Point, (began, node, nth): (u64, Option<&str>, u64), kind: Kind) -> When {
        let chain = &mut self.chain;
        let at_point = chain.at_point(point, (began, node, nth));
        let ask = Action::Ask { node: Target::new(SAME) };
        let asks = chain.draw.asks_before(kind) && !point.is_usual;
        if asks && nth > 1 {
            let first = chain.at_point(point, (began, node, 1));
            chain.beside(first, ask);
        } else if asks && chain.draw.allows(Kind::Hold) && chain.draw.stream.ratio(1, 3) {
            let hold = chain.beside(at_point, Action::Hold { lasting: Nanos(2 * ANSWER.0) });
            return When::After { step: chain.follow(hold, ask), wait: ANSWER };
        }
        // Within the next sync, further writes are made and not durable.
        if kind == Kind::PowerLoss && !point.moment.is_call() && chain.draw.stream.ratio(1, 2) {
            let wait = Nanos(chain.draw.stream.below(self.sync_time.0 / 1000 + 1) * 1000);
            return When::After { step: chain.beside(at_point, Action::Mark {}), wait };
        }
        at_point
    }

    /// Lets a situation and some commands run to their end, checks the system, and then crashes machines.
    fn crash_after(&mut self, situation: Situation, center: &str, kind: Kind, is_of_all: bool) -> Vec<Steps> {
        let began = self.chain.begin(situation, center, &self.struck);
        let writes = self.chain.draw.stream.below(3);
        self.chain.work(writes);
        if self.chain.draw.stream.ratio(1, 2) {
            self.commands(center);
        }
        if is_of_all {
            self.struck = self.chain.draw.members();
        }
        // The restart may repair what the commands have done.
        if self.chain.draw.stream.ratio(1, 2) {
            self.check(false);
        }
        vec![steps(began, self.chain.crash(kind, &self.struck))]
    }

    /// Brings the situation about, lets a call fail, and runs the same operation again.
    fn fail(&mut self, situation: Situation, point: &Point, occurrence: Occurrence) -> Vec<Steps> {
        let node = self.node_of(situation, point);
        self.struck = vec![node.clone().unwrap_or_else(|| point.center.clone())];
        let began = self.chain.begin(situation, &point.center, &self.struck);
        let nth = self.nth(situation, point, occurrence);
        let when = self.chain.at_point(point, (began, node.as_deref(), nth));
        let failure = self.chain.beside(when, Action::FailedCall {});
        self.again(situation, &point.center);
        vec![steps(began, failure)]
    }

    fn again(&mut self, situation: Situation, center: &str) {
        self.chain.work(1);
        if let Situation::Admin(admin) = situation
            && self.chain.draw.is_command(admin)
        {
            self.chain.admin(admin, center);
        }
    }

    /// Brings the situation about, and crashes a machine at a function, or lets one of the next calls fail.
    fn in_function(&mut self, aim: &Aim<'_>, place: &Place, center: &str) -> Vec<Steps> {
        let began = self.chain.begin(aim.situation, center, &self.struck);
        let when = self.at_function(aim.situation, place, (began, None));
        let Effect::Crash { kind, is_of_all } = aim.effect else {
            let entered = self.chain.beside(when, Action::Mark {});
            let nth = log_uniform(&mut self.chain.draw.stream, 1..=NEXT_CALLS);
            let on = On { nth, ..On::new(CALLS, NEXT_CALL).after(entered) };
            let failure = self.chain.beside(When::On(on), Action::FailedCall {});
            self.again(aim.situation, center);
            return vec![steps(began, failure)];
        };
        let down = self.chain.draw.short();
        let action = self.chain.draw.action(kind, Target::new(SAME), down);
        let crash = self.chain.beside(when, action);
        for other in self.chain.draw.members().into_iter().filter(|_| is_of_all) {
            let action = self.chain.draw.action(kind, Target::new(other), down);
            self.chain.follow(crash, action);
        }
        self.chain.work(0);
        vec![steps(began, crash)]
    }

    /// Adds the check of a round, and sometimes more of what can turn hidden damage into a failure.
    fn aftermath(&mut self, aim: &Aim<'_>, center: &str) {
        let is_crash = matches!(aim.effect, Effect::Crash { .. });
        if aim.situation.is_return() && is_crash && self.chain.draw.stream.ratio(1, 2) {
            self.chain.without_leader(2);
        }
        self.check(aim.effect == Effect::Failure);
        let named = self.focus.faults(&self.chain.draw.allowed_of(&ENDS));
        let is_rare = matches!(aim.spot, Spot::Point(point, _) if !point.is_usual && aim.situation != Situation::Work);
        let is_named = self.focus.of_situation(self.chain.draw.system, aim.situation) != 0;
        let one_of = match () {
            () if aim.situation.is_final(self.chain.draw.system) => 1,
            () if !is_crash && !named.is_empty() => 2,
            () if is_rare && is_crash && is_named => 1,
            () if is_rare => 3,
            () => 10,
        };
        if !self.chain.draw.stream.ratio(1, one_of) {
            return;
        }
        self.chain.draw.overtime.0 += ROUND_TIME.0;
        self.chain.live();
        if let Situation::Admin(admin) = aim.situation
            && self.chain.draw.is_command(admin)
        {
            self.chain.commands(center, Some(admin), COMMANDS_MAX as usize / 2);
            self.chain.admin(admin, center);
        } else {
            self.chain.commands(center, None, 1);
        }
        match self.chain.draw.stream.pick(&named).copied() {
            Some(kind) => self.chain.crash(kind, &self.struck),
            None => self.chain.crash_somehow(&self.struck),
        };
        self.check(false);
    }

    fn check(&mut self, is_needed: bool) {
        let client = &self.chain.draw.system.client;
        let is_slow = client.has_program() && client.dump.is_none() && client.command.is_none();
        if is_needed || !is_slow || self.count.is_multiple_of(ROUNDS_PER_SLOW_CHECK) {
            self.chain.check();
        }
    }
}

pub(super) fn steps(begin: u64, fault: u64) -> Steps {
    Steps { begin: begin as usize, fault: fault as usize }
}
