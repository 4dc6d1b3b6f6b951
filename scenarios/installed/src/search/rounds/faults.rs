//! The fault of a round, and the event at which it comes.
//!
//! Each fault follows a step `await`, so it also comes if its event does not. A frequent event of a recording run gets
//! no more faults than a rare one.

use harness::plan::{Nanos, Node, On, When};
use machine::kernel::failable::Failable;

use super::{Pace, Round, Rounds};
use crate::{
    facts::{FILE_WRITTEN, MESSAGE_RECEIVED, MESSAGE_SENT},
    search::{
        draw::ENDS,
        letters::{Activity, Moment, Onset, Whom},
        log_uniform,
        situation::Situation,
    },
    spec::{
        calls::{CALL, CALLS},
        entries::{ENTERS, FUNCTION},
        faults::OF_LINKS,
        operator::SAME,
        settings::SearchPart,
        steps::{Action, Kind, Target},
    },
};

/// The number of holds that stand for a hold on all machines.
const SEVERAL: usize = 5;

/// The most events that pass before a fault. Programs send more messages than they change files.
const NTH_MAX: u64 = 8;
const MESSAGES_MAX: u64 = 16;

/// The calls that a plan without a recording run waits for.
const COMMON_CALLS: [Failable; 3] = [Failable::Write, Failable::Sync, Failable::Open];

/// The shortest hold. The longest lasts two units, and so outlasts most background jobs.
const HOLD_MIN: Nanos = Nanos::millis(10);

impl Rounds<'_, '_> {
    /// Adds the fault, which waits from the step `start` on for an event of the activity. Returns its first step.
    pub(super) fn fault(&mut self, round: &Round, start: u64) -> u64 {
        let Some(kind) = round.letters.fault else { return start };
        let whom = round.letters.whom;
        let mut moment = round.letters.moment;
        let during = round.letters.activity;
        if kind == Kind::Hold && moment == Moment::Time {
            moment = Moment::FileOperation;
        } else if kind == Kind::FailedCall {
            moment = Moment::Call;
        } else if moment == Moment::Call && !self.chain.draw.allows(Kind::FailedCall) {
            moment = Moment::Write;
        }
        if self.chain.draw.asks_before(kind) {
            for node in self.chain.draw.members() {
                self.chain.follow(start, Action::Ask { node: Target::new(node) });
            }
        }
        let at = self.moment(moment, during, start);
        let same = Target::new(if moment == Moment::Time { &round.center[..] } else { SAME });
        let lasting = match kind {
            Kind::Hold => self.hold_time(),
            _ if ENDS.contains(&kind) && self.chain.draw.stream.ratio(2, 3) => self.chain.draw.short(),
            _ => self.time_between(Nanos(self.unit.0 / 12), Nanos(2 * self.unit.0)),
        };
        let target = if whom == Whom::Any { self.chain.draw.victim() } else { same };
        let draw = &mut *self.chain.draw;
        let mut actions = match (kind, whom) {
            (Kind::Upgrade, _) => vec![self.change_of_one(&round.center)],
            (Kind::Hold, _) => vec![Action::Hold { lasting }],
            (Kind::FailedCall, _) => vec![Action::FailedCall {}],
            (_, Whom::Same | Whom::All) if OF_LINKS.contains(&kind) => draw.of_links(kind, &round.center, lasting),
            (_, Whom::All) => {
                let nodes = [target].into_iter().chain(draw.members().into_iter().map(Target::new));
                nodes.map(|node| draw.action(kind, node, lasting)).collect()
            }
            _ => vec![draw.action(kind, target, lasting)],
        };
        actions.truncate(if whom == Whom::All { usize::MAX } else { 1 });
        let steps: Vec<u64> = actions.into_iter().map(|action| self.chain.follow(at, action)).collect();
        self.chain.beside(When::After { step: steps[0], wait: lasting }, Action::Mark {});
        if (kind, whom) == (Kind::Hold, Whom::All) {
            (1..SEVERAL).for_each(|_| self.further_hold(moment, during, start));
        }
        steps[0]
    }

    /// Holds a thread of the round's machine at a file operation or a function after the step `start`. Returns the step
    /// of the hold, or that of the wait if the system file allows no holds.
    pub(super) fn hold_for_onset(&mut self, round: &Round, start: u64) -> u64 {
        let situation = match (round.letters.onset, round.letters.condition.lasts()) {
            (Onset::InReturn, true) => self.situation(Activity::Return),
            (Onset::InReturn, false) => Some(Situation::Start).filter(|_| self.pace != Pace::Blind),
            _ => self.situation(Activity::Work),
        };
        let is_in_function = round.letters.onset == Onset::InFunction;
        let moment = if is_in_function { Moment::Function } else { Moment::FileOperation };
        let on = self.event(moment, situation).expect("only a time has no event");
        let at = self.chain.beside(When::On(on.by(&Node::new(&round.center)).after(start)), Action::Await {});
        if round.letters.onset == Onset::InReturn {
            self.come_back(round, start);
        }
        if !self.chain.draw.allows(Kind::Hold) {
            return at;
        }
        let lasting =
            if is_in_function { self.units(1, 3) } else { self.time_between(Nanos(self.unit.0 / 8), self.unit) };
        let hold = self.chain.follow(at, Action::Hold { lasting });
        self.chain.beside(When::After { step: hold, wait: lasting }, Action::Mark {});
        hold
    }

    fn hold_time(&mut self) -> Nanos {
        self.time_between(HOLD_MIN, Nanos(2 * self.unit.0))
    }

    fn further_hold(&mut self, moment: Moment, during: Activity, start: u64) {
        let at = self.moment(moment, during, start);
        let lasting = self.hold_time();
        self.chain.follow(at, Action::Hold { lasting });
    }

    /// A crash while the system recovers from the fault at a step, or while its thread is held.
    pub(super) fn second_fault(&mut self, round: &Round, fault: u64) {
        let is_down = round.letters.fault.is_some_and(|kind| ENDS.contains(&kind));
        let moments = [Moment::Time, Moment::FileOperation, Moment::Write, Moment::Sent];
        let moment =
            if round.letters.fault == Some(Kind::Hold) { Moment::Time } else { self.chain.draw.pick(&moments) };
        let at = self.moment(moment, if is_down { Activity::Return } else { Activity::Work }, fault);
        let has_machine = moment != Moment::Time || round.letters.fault == Some(Kind::Hold);
        let action = self.crash(Target::new(if has_machine { SAME } else { &round.center[..] }));
        self.chain.follow(at, action);
    }

    /// A short outage, of a kind that this plan prefers.
    pub(super) fn crash(&mut self, node: Target) -> Action {
        let draw = &mut *self.chain.draw;
        let preferred: Vec<Kind> = ENDS.into_iter().filter(|kind| draw.kinds.contains(kind)).collect();
        let kinds = if preferred.is_empty() { draw.allowed_of(&ENDS) } else { preferred };
        let kind = draw.pick(&kinds);
        let down = draw.short();
        draw.action(kind, node, down)
    }

    /// Adds a step that comes at an event of the kind `moment` during an activity, or at a random time, after the step
    /// `start`. Returns its number.
    fn moment(&mut self, moment: Moment, during: Activity, start: u64) -> u64 {
        let situation = self.situation(during);
        match self.event(moment, situation) {
            Some(on) => self.chain.beside(When::On(on.after(start)), Action::Await {}),
            None => {
                let wait = self.time_between(Nanos(self.unit.0 / 2500), self.unit);
                self.chain.beside(When::After { step: start, wait }, Action::Mark {})
            }
        }
    }

    fn event(&mut self, moment: Moment, situation: Option<Situation>) -> Option<On> {
        let within = Nanos::millis(self.unit.0 / 1_000_000 + 1);
        let with_peer = |rounds: &mut Self, fact: &str, field: &str| {
            let on = On::new(fact, within);
            let draw = &mut *rounds.chain.draw;
            if draw.stream.ratio(1, 2) { on.with(field, &draw.pick(&draw.endpoints.clone())[..]) } else { on }
        };
        let (on, most) = match moment {
            Moment::Time => return None,
            Moment::FileOperation | Moment::Log | Moment::Call
                if let Some(aim) = self.recorded(moment, situation, within) =>
            {
                aim
            }
            Moment::Function if let Some(aim) = self.function(situation, within) => aim,
            Moment::FileOperation => (On::new("file-synced", within), NTH_MAX),
            Moment::Write | Moment::Log | Moment::Function => (On::new(FILE_WRITTEN, within), NTH_MAX),
            Moment::Call => (On::new(CALLS, within).with(CALL, self.chain.draw.pick(&COMMON_CALLS).name()), NTH_MAX),
            Moment::Sent => (with_peer(self, MESSAGE_SENT, "to"), MESSAGES_MAX),
            Moment::Received => (with_peer(self, MESSAGE_RECEIVED, "from"), MESSAGES_MAX),
        };
        let most = if matches!(moment, Moment::Sent | Moment::Received) { most } else { most.min(NTH_MAX) };
        Some(On { nth: log_uniform(&mut self.chain.draw.stream, 1..=most), ..on })
    }

    /// The situation whose recording run shows the events of an activity. There is none in a blind plan.
    fn situation(&mut self, activity: Activity) -> Option<Situation> {
        let draw = &mut *self.chain.draw;
        let wanted = match activity {
            _ if self.pace == Pace::Blind => return None,
            Activity::Work | Activity::Idle => vec![Situation::Work],
            Activity::Return => vec![Situation::Start, Situation::CatchUp, Situation::Rejoin],
            Activity::Upgrade => vec![Situation::Upgrade],
            Activity::Admin(admin) => vec![Situation::Admin(admin)],
            Activity::Tables | Activity::Together => draw.commands().into_iter().map(Situation::Admin).collect(),
        };
        let known: Vec<Situation> = draw.situations().into_iter().filter(|it| wanted.contains(it)).collect();
        draw.stream.pick(&known).copied()
    }

    /// A file operation, a call or a line of a log from a recording run, and how often it came.
    fn recorded(&mut self, moment: Moment, situation: Option<Situation>, within: Nanos) -> Option<(On, u64)> {
        let recorded = self.chain.draw.recordings.recorded(situation?)?;
        let stream = &mut self.chain.draw.stream;
        let (aim, count) = if moment == Moment::Log {
            let lines: Vec<_> = recorded.moments.iter().filter(|(it, _)| !it.is_of_file() && !it.is_call()).collect();
            stream.pick(&lines).map(|(aim, count)| (*aim, **count))?
        } else if moment == Moment::Call {
            stream.pick(&recorded.calls).map(|call| (&call.moment, call.count))?
        } else {
            // The rare points come first. The draw is among the first two, or four, or eight, and so on.
            let points: Vec<_> = recorded.points.iter().filter(|point| point.anchor.is_none()).collect();
            let most = 2 << stream.below(u64::from(points.len().checked_ilog2()?) + 1);
            stream.pick(&points[..points.len().min(most)]).map(|point| (&point.moment, point.count))?
        };
        // The event of a procedure or of a return may come late.
        let took = Nanos::millis(recorded.took.0.min(3 * within.0) / 1_000_000);
        let within = if situation == Some(Situation::Work) || self.pace != Pace::Waiting { within } else { took };
        Some((aim.on(within), count))
    }

    /// Draws a function from a recording run, and the entry to wait for. Returns `None` for a procedure or an upgrade,
    /// which would need a further recording run.
    fn function(&mut self, situation: Option<Situation>, within: Nanos) -> Option<(On, u64)> {
        let draw = &mut *self.chain.draw;
        let has_holds = draw.allows(Kind::Hold) && draw.system.searches_with(SearchPart::Holds);
        let places = draw.recordings.places(situation.filter(|it| has_holds && !it.is_final(draw.system))?)?;
        let place = places.draw(&mut draw.stream)?;
        Some((On::new(ENTERS, within).with(FUNCTION, &place.function[..]), place.nth(&mut draw.stream, draw.system)))
    }
}
