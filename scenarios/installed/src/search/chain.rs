//! Plans whose steps follow each other. Each step waits for the system, so none needs to know how fast that recovers.

use harness::plan::{Nanos, On, Step, When};

use super::draw::{Draw, ENDS};
use crate::spec::{
    operator::{BY_TRAFFIC, Property},
    settings::SearchPart,
    steps::{Action, Kind, Target},
};

/// The time of a fault that a later step `heal` ends.
pub const UNTIL_HEALED: Nanos = Nanos::secs(3600);

/// The time that the answer to an invariant gets before a crash.
pub const ANSWER: Nanos = Nanos::millis(50);

/// Builds a chain: a sequence of steps, each of which follows the one before it.
pub struct Chain<'d, 'a> {
    pub draw: &'d mut Draw<'a>,
    steps: Vec<Step<Action>>,
    /// The number of the step that the next one follows, and the time between the two.
    last: u64,
    wait: Nanos,
    /// Whether the chain has a power loss that waits for no event.
    has_power_loss: bool,
}

impl<'d, 'a> Chain<'d, 'a> {
    pub fn new(draw: &'d mut Draw<'a>) -> Self {
        let steps = vec![Step { when: When::At(Nanos::ZERO), action: Action::Mark {} }];
        Self { draw, steps, last: 1, wait: Nanos::ZERO, has_power_loss: false }
    }

    /// Gives the steps to the plan.
    pub fn finish(self) {
        self.draw.add(Nanos::ZERO, self.steps);
    }

    /// Adds a step for which the chain does not wait. Returns its number.
    pub fn beside(&mut self, when: When, action: Action) -> u64 {
        self.steps.push(Step { when, action });
        self.steps.len() as u64
    }

    /// Adds a step that follows the step with the number `step` at once. The chain does not wait for it. Returns its
    /// number.
    pub fn follow(&mut self, step: u64, action: Action) -> u64 {
        self.beside(When::After { step, wait: Nanos::ZERO }, action)
    }

    /// Adds the next step of the chain. Returns its number.
    pub fn then(&mut self, action: Action) -> u64 {
        let when = When::After { step: self.last, wait: std::mem::take(&mut self.wait) };
        self.last = self.beside(when, action);
        self.last
    }

    /// The next step of the chain waits for an event, but at most for the event's time.
    pub fn wait_for(&mut self, on: On) {
        let began = self.then(Action::Mark {});
        self.wait_after(began, on);
    }

    /// The next step of the chain waits for an event that follows the step with the number `step`.
    pub fn wait_after(&mut self, step: u64, on: On) {
        self.last = self.beside(When::On(on.after(step)), Action::Await {});
    }

    /// Whether all steps so far only order others.
    pub fn is_passive(&self) -> bool {
        self.steps.iter().all(|step| step.action.sort().is_passive())
    }

    /// The next step comes later.
    pub fn pause(&mut self, time: Nanos) {
        self.wait = Nanos(self.wait.0 + time.0);
    }

    /// Adds a step `work`, which waits for all that has begun, and then for `writes` writes. Returns its number.
    pub fn work(&mut self, writes: u64) -> u64 {
        self.then(Action::Work { writes, lasting: Nanos::secs(15) })
    }

    /// Adds a step `work`, which waits for all that has begun, and then for a few writes.
    pub fn live(&mut self) {
        let writes = 1 << self.draw.stream.below(5);
        self.work(writes);
    }

    /// Adds a check, if one has passed in the recording run. An invariant may hold only once the clients have ended.
    pub fn check(&mut self) {
        if self.draw.recordings.can_check() {
            self.then(Action::Check { lasting: None });
        }
    }

    /// Injects a kill, a power loss or a clean stop, as `kind` says, into all `nodes` at the same time. Returns the
    /// last step.
    pub fn crash(&mut self, kind: Kind, nodes: &[String]) -> u64 {
        let mut members = self.draw.members();
        members.retain(|member| nodes.contains(member));
        // No fault reaches a machine with `keep-up`, and a spare one may not have started.
        let nodes = &if members.is_empty() { vec![self.draw.members().swap_remove(0)] } else { members };
        if self.draw.asks_before(kind) {
            for node in nodes {
                self.then(Action::Ask { node: Target::new(node) });
            }
            self.pause(ANSWER);
        }
        self.has_power_loss |= kind == Kind::PowerLoss;
        let down = self.draw.short();
        for node in nodes {
            let action = self.draw.action(kind, Target::new(node), down);
            self.then(action);
        }
        self.last
    }

    /// Crashes `nodes` at the same time, with a kind of fault that the system file allows. Returns the last step. A
    /// clean stop repairs too much to be the first choice.
    pub fn crash_somehow(&mut self, nodes: &[String]) -> u64 {
        let hard = Some(self.draw.allowed_of(&[Kind::Kill, Kind::PowerLoss])).filter(|kinds| !kinds.is_empty());
        match self.draw.stream.pick(&hard.unwrap_or_else(|| self.draw.allowed_of(&ENDS))).copied() {
            Some(kind) => self.crash(kind, nodes),
            None => self.then(Action::Mark {}),
        }
    }

    /// Runs an admin table to its end, on this machine if it allows that.
    pub fn admin(&mut self, admin: usize, node: &str) {
        let action = self.draw.admin_on(admin, node);
        self.then(action);
        self.work(0);
    }

    /// Runs at most `most` admin commands in a random order, except the one at the position `but`.
    pub fn commands(&mut self, node: &str, but: Option<usize>, most: usize) {
        let mut all = self.draw.commands();
        all.retain(|admin| Some(*admin) != but);
        self.draw.stream.shuffle(&mut all);
        all.into_iter().take(most).for_each(|admin| self.admin(admin, node));
    }

    /// Ends the chain with a last crash, of `nodes` or of all machines. The last checks then get the data from the
    /// disks. Each plan has a power loss, if the system file allows one.
    pub fn end(mut self, nodes: &[String]) {
        let can_cut = self.draw.allows(Kind::PowerLoss);
        if can_cut && self.draw.stream.ratio(1, 3) {
            self.live();
            self.crash(Kind::PowerLoss, &self.draw.members());
        } else if can_cut && !self.has_power_loss {
            self.crash(Kind::PowerLoss, nodes);
        } else {
            self.crash_somehow(nodes);
        }
        self.finish();
    }

    /// Adds a step `idle` of some minutes, in which the timers of the programs expire.
    pub fn idle(&mut self) {
        let lasting = Nanos::secs(*self.draw.stream.pick(&[70, 70, 130, 310]).expect("the list is not empty"));
        self.draw.overtime = Nanos(self.draw.overtime.0 + lasting.0);
        self.then(Action::Idle { lasting });
    }
}

impl Draw<'_> {
    /// Whether plans ask the invariants just before a fault of this kind, so that a `never-falls` invariant can see its
    /// number fall.
    pub fn asks_before(&self, kind: Kind) -> bool {
        let has_number = self.system.operator.invariants.iter().any(|it| it.holds.contains(&Property::NeverFalls));
        has_number && [Kind::Kill, Kind::PowerLoss].contains(&kind) && self.system.searches_with(SearchPart::Checks)
    }

    /// The machine that the others follow, as well as the plan can know it.
    pub fn leader(&mut self) -> Target {
        let roles = self.system.operator.roles.iter().map(|(name, _)| &name[..]);
        let names: Vec<&str> = roles.chain([BY_TRAFFIC[0]]).collect();
        Target::new(self.pick(&names))
    }

    /// A fault that takes a machine away from the others, if the system file allows one.
    pub fn away(&mut self, node: Target, lasting: Nanos) -> Option<Action> {
        let kinds =
            self.allowed_of(&[[Kind::Isolate; 9].as_slice(), &[Kind::Kill, Kind::PowerLoss, Kind::Pause]].concat());
        let kind = *self.stream.pick(&kinds)?;
        Some(self.action(kind, node, lasting))
    }
}
