//! The recording runs of a system: one for each variant and each group of situations.
//!
//! A recording run has a fixed seed, so the plan of a seed stays the same. Each is made when a plan first needs it.
//!
//! A failure ends a recording run. The situations after it then get a further one, so that one bug does not hide their
//! crash points. The runs of the plans report the failure, and each situation that is still incomplete.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use harness::{
    Plan, Seed, Stream,
    evidence::Row,
    plan::{Nanos, vocabulary::HAND_WRITTEN},
    system::{Unplanned, may_accept},
};

use super::{
    chain::Chain,
    draw::Draw,
    places::{self, Places},
    points::{self, Recorded, SYNC_TIME, Span},
    recording,
    situation::{Group, Situation},
};
use crate::{
    run::{Observed, Purpose},
    spec::{
        Installed, SystemFile,
        choices::{self, Choice, Of},
        knobs,
        settings::SearchPart,
        steps::Action,
        terms::{Gap, Sort, Why},
    },
};

/// The time for which a recording run may outlast that of the system file.
const OVERTIME: Nanos = Nanos::secs(240);

/// The effects of an admin command may come up to this time after its end.
const AFTERMATH: Nanos = Nanos::millis(400);

/// The most values of a choice that have a recording run.
const VALUES_MAX: usize = 8;

/// The variants of a system. The first one has the most machines, and the first value of each choice. The others have
/// the fewest machines, and each value of each choice.
#[derive(Default)]
pub struct Recordings {
    variants: Vec<Variant>,
    /// If no recording run may be made: whether a plan has asked for one.
    asked: Option<AtomicBool>,
}

/// A system with one value for each choice.
pub struct Variant {
    pub system: SystemFile,
    /// The position of the variant's values among the distinct values of each choice.
    pub position: usize,
    has_most: bool,
    situations: Vec<Situation>,
    made: BTreeMap<Group, OnceLock<Made>>,
    /// The recording runs that also count the entries of functions, with the keys of `made`. They cost more, and only
    /// plans with holds need them.
    counted: BTreeMap<Group, OnceLock<Made>>,
}

/// The results of one recording run.
struct Made {
    plan: Plan<Installed>,
    situations: BTreeMap<Situation, Recorded>,
    places: BTreeMap<Situation, Places>,
    can_check: bool,
    observed: Observed,
    /// The situations whose end the recording run has not seen, in their order.
    unfinished: Vec<Situation>,
    /// The failures of the recording run, and the situations that they have cut short.
    evidence: Vec<Row>,
    /// The plan of the first failure in `evidence` that is a violation, and not known.
    violated: Option<Plan<Installed>>,
}

/// The recording runs as one plan sees them. A plan must not depend on the runs that only other plans have needed.
pub struct Reader<'a> {
    recordings: &'a Recordings,
    /// The first recording run that the plan has needed, and that has failed.
    failed: Cell<Option<&'a Made>>,
    evidence: RefCell<BTreeSet<&'a Row>>,
    /// The variant that the plan runs, if it has the choices of one.
    own: Cell<Option<&'a Variant>>,
}

impl Recordings {
    pub fn of(system: &SystemFile) -> Self {
        if !system.searches_with(SearchPart::AimedFaults) {
            return Self::default();
        }
        let variables = choices::all(&system.text).into_iter().filter(|choice| choice.of == Of::Variable);
        let values = variables.map(|choice| different(&choice).len()).max().unwrap_or(1).min(VALUES_MAX);
        let mut all: Vec<Variant> = Vec::new();
        for (has_most, position) in [(true, 0)].into_iter().chain((0..values).map(|position| (false, position))) {
            let system = system.chosen(|choice| value(choice, has_most, position));
            if all.iter().all(|known| known.system.text != system.text) {
                let none = Self::default();
                let situations = Draw::new(&system, system.limits.time, none.reader(), fixed()).situations();
                let runs = || situations.iter().map(|situation| (situation.group(&system), OnceLock::new())).collect();
                let (made, counted) = (runs(), runs());
                all.push(Variant { system, position, has_most, situations, made, counted });
            }
        }
        Self { variants: all, asked: None }
    }

    /// Returns these variants with their recording runs withheld: none is made. A plan that asks for one then differs
    /// from the real plan of its seed.
    pub fn withheld(self) -> Self {
        Self { asked: Some(AtomicBool::new(false)), ..self }
    }

    /// Whether a plan has asked for a withheld run since the last call.
    pub fn take_asked(&self) -> bool {
        self.asked.as_ref().is_some_and(|asked| asked.swap(false, Ordering::Relaxed))
    }

    /// Notes that a plan asks for a recording run. Returns `None` if the runs are withheld.
    fn ask(&self) -> Option<()> {
        self.asked.as_ref().inspect(|asked| asked.store(true, Ordering::Relaxed)).is_none().then_some(())
    }

    /// The plan of the first recording run with a violation that is not known.
    pub fn first_violated(&self) -> Option<&Plan<Installed>> {
        self.variants.iter().find_map(|variant| {
            variant.made.iter().find_map(|(group, made)| {
                made.get_or_init(|| variant.recording(*group, Purpose::Recording)).violated.as_ref()
            })
        })
    }

    pub fn reader(&self) -> Reader<'_> {
        Reader { recordings: self, failed: Cell::new(None), evidence: RefCell::default(), own: Cell::new(None) }
    }
}

fn fixed() -> Stream {
    Seed::new(0).split("survey").stream()
}

/// The positions of the values of a choice that no earlier one equals.
fn different(choice: &Choice) -> Vec<usize> {
    (0..choice.values.len()).filter(|at| !choice.values[..*at].contains(&choice.values[*at])).collect()
}

/// The position of the value of a choice in a variant.
fn value(choice: &Choice, has_most: bool, position: usize) -> usize {
    match choice.of {
        Of::Count => choice.extreme(has_most),
        Of::Variable => different(choice).get(position).copied().unwrap_or(0),
        Of::Disk => 0,
    }
}

impl Variant {
    pub fn situations(&self) -> &[Situation] {
        &self.situations
    }

    /// This variant of a system for a plan, which draws its disk. With `varies`, it also draws some variables.
    pub fn drawn(&self, system: &SystemFile, varies: bool, stream: &mut Stream) -> SystemFile {
        system.chosen(|choice| match choice.of {
            Of::Disk => stream.below(choice.values.len() as u64) as usize,
            Of::Variable if varies && self.position == 0 && stream.ratio(1, 2) => {
                stream.below(choice.values.len() as u64) as usize
            }
            Of::Count | Of::Variable => value(choice, self.has_most, self.position),
        })
    }

    /// The situations of a group.
    pub fn situations_of(&self, group: Group) -> Vec<Situation> {
        self.situations.iter().copied().filter(|situation| situation.group(&self.system) == group).collect()
    }

    /// Makes the recording run of a group.
    fn recording(&self, group: Group, purpose: Purpose) -> Made {
        let mut wanted = self.situations_of(group);
        wanted.extend((group == Group::Returns).then_some(Situation::Work));
        // A bug ends the recording run, so the situations without faults come first.
        wanted.sort_by_key(|situation| (*situation != Situation::Work, situation.is_return(), *situation));
        let mut all = self.record_all(&wanted, group, purpose);
        let mut observed = all.observed.clone();
        let mut left = std::mem::take(&mut all.unfinished);
        let mut plan = all.plan.clone();
        // Normal work tells the points of the other situations from the usual ones.
        let mut usual = Vec::from_iter(wanted.first().copied().filter(|first| *first == Situation::Work));
        while let Observed::Violated(why) | Observed::Stopped(why) = &observed {
            let failure = self.failure(&observed, why, purpose);
            if matches!(failure, Row::Against(..)) {
                all.violated.get_or_insert(plan);
            }
            all.evidence.push(failure);
            // The failure may be a late effect of an earlier situation, so only the first one is given up.
            let first = wanted.iter().find(|situation| !usual.contains(situation));
            if let Some(cut) = left.first().copied().filter(|cut| first == Some(cut) || usual.contains(cut)) {
                let situation = Sort::Situation.with(&[&cut.name(&self.system)]);
                all.evidence.push(Row::Lacking(situation, Why::RecordingCut.with(&[why])));
                left.remove(0);
                usual.retain(|situation| *situation != cut);
            }
            wanted = left.iter().copied().filter(|situation| !usual.contains(situation)).collect();
            if wanted.is_empty() {
                break;
            }
            let next = self.record_all(&[&usual[..], &wanted].concat(), group, purpose);
            if matches!(next.observed, Observed::Broken(_)) {
                return next;
            }
            all.situations.extend(next.situations.into_iter().filter(|(situation, _)| wanted.contains(situation)));
            all.places.extend(next.places.into_iter().filter(|(situation, _)| wanted.contains(situation)));
            (plan, observed, left) = (next.plan, next.observed, next.unfinished);
        }
        all
    }

    /// The evidence for the failure of a recording run. A violation that is not known must not end in status 0.
    fn failure(&self, observed: &Observed, why: &str, purpose: Purpose) -> Row {
        // A program may notice the breakpoints that count its functions.
        let is_violation = matches!((observed, purpose), (Observed::Violated(_), Purpose::Recording));
        if is_violation && !may_accept(&self.system.known, why) {
            return Row::Against(Sort::Recording.into(), Why::RecordingFails.with(&[why]));
        }
        Row::Gap(Gap::Recording.with(&[why]))
    }

    /// Makes one run with these situations of a group.
    fn record_all(&self, situations: &[Situation], group: Group, purpose: Purpose) -> Made {
        let is_own = matches!(group, Group::Final(_));
        let system = &self.system;
        let none = Recordings::default();
        let mut draw = Draw::new(system, system.limits.time, none.reader(), fixed());
        let mut chain = Chain::new(&mut draw);
        let mut spans = Vec::new();
        let mut check = None;
        chain.work(if is_own { 10 } else { 1 });
        for situation in situations.iter().copied() {
            // A command may do different things from time to time, and from machine to machine.
            let turns = if matches!(situation, Situation::Admin(_)) && !is_own { 2 } else { 1 };
            for center in chain.draw.centers(situation).into_iter().cycle().take(turns) {
                let (first, last) = record(&mut chain, situation, &center);
                spans.push(Span { situation, center, first, last });
            }
            if situation == Situation::Work && group == Group::Main && system.searches_with(SearchPart::Checks) {
                check = Some(chain.then(Action::Check { lasting: Some(Nanos::secs(10)) }));
            }
        }
        chain.finish();
        let mut plan = Plan::<Installed>::new(HAND_WRITTEN, 0, system.clone());
        plan.steps = draw.finish();
        plan.knobs.set(knobs::SETTLED, true);
        plan.knobs.set(knobs::FORKS, system.searches_with(SearchPart::Forks));
        plan.knobs.set(knobs::THROTTLE, true);
        plan.knobs.set(knobs::IMPATIENT, true);
        plan.knobs.set(knobs::ONLY_KEYS, true);
        plan.knobs.set(knobs::SYNC_TIME, SYNC_TIME);
        plan.knobs.set(knobs::OVERTIME, OVERTIME);
        plan.knobs.set(knobs::REST, Nanos::ZERO);
        plan.knobs.set(knobs::BURST, 2);
        plan.knobs.set(knobs::INVARIANTS_EVERY, 1);
        let recording = recording::of(&plan, purpose);
        let can_check = check.is_some_and(|step| recording.steps.contains_key(&(step as usize - 1)));
        let situations = points::of(&recording, &spans, system);
        let places = places::of(&recording, &spans);
        let unfinished = spans.iter().filter(|span| !recording.steps.contains_key(&(span.last as usize - 1)));
        let mut unfinished: Vec<Situation> = unfinished.map(|span| span.situation).collect();
        unfinished.dedup();
        let observed = recording.observed;
        Made { plan, situations, places, can_check, observed, unfinished, evidence: Vec::new(), violated: None }
    }
}

/// Adds a situation to a recording run. Returns the steps between which it lasts.
fn record(chain: &mut Chain<'_, '_>, situation: Situation, center: &str) -> (u64, u64) {
    let members = chain.draw.members();
    let first = chain.begin(situation, center, &members);
    match situation {
        Situation::Work => drop(chain.work(50)),
        Situation::Admin(_) => drop(chain.work(0)),
        _ => {
            chain.pause(Nanos::secs(2));
            chain.work(2);
        }
    }
    chain.pause(AFTERMATH);
    (first, chain.then(Action::Mark {}))
}

impl<'a> Reader<'a> {
    /// The first recording run that the plan has needed, and that has failed.
    pub fn failure(&self) -> Option<Unplanned<Installed>> {
        let Made { plan, observed: Observed::Broken(why), .. } = self.failed.get()? else { return None };
        Some(Unplanned::new(plan.clone(), why))
    }

    /// The evidence of the recording runs that the plan has needed.
    pub fn evidence(&self) -> Vec<Row> {
        self.evidence.borrow().iter().copied().cloned().collect()
    }

    /// The variants of the system. There are none if the system file leaves out aimed faults.
    pub fn variants(&self) -> &'a [Variant] {
        &self.recordings.variants
    }

    fn made(&self, variant: &'a Variant, group: Group) -> Option<&'a Made> {
        self.recordings.ask()?;
        Some(self.noted(variant.made.get(&group)?.get_or_init(|| variant.recording(group, Purpose::Recording))))
    }

    fn noted(&self, made: &'a Made) -> &'a Made {
        if matches!(made.observed, Observed::Broken(_)) {
            self.failed.set(self.failed.get().or(Some(made)));
        }
        self.evidence.borrow_mut().extend(&made.evidence);
        made
    }

    /// From now on, questions without a variant are about this one, and not about the first.
    pub fn settle_on(&self, variant: &'a Variant) {
        self.own.set(Some(variant));
    }

    fn own(&self) -> Option<&'a Variant> {
        self.own.get().or(self.variants().first())
    }

    /// The functions at which threads can be held in a situation of a variant, if it has any.
    pub fn places_in(&self, variant: &'a Variant, situation: Situation) -> Option<&'a Places> {
        let group = situation.group(&variant.system);
        self.recordings.ask()?;
        let made = variant.counted.get(&group)?.get_or_init(|| variant.recording(group, Purpose::RecordingFunctions));
        self.noted(made).places.get(&situation)
    }

    /// The record of a situation in a variant, if its recording run has got so far.
    pub fn recorded_in(&self, variant: &'a Variant, situation: Situation) -> Option<&'a Recorded> {
        self.made(variant, situation.group(&variant.system))?.situations.get(&situation)
    }

    /// The functions of a situation in the plan's own variant.
    pub fn places(&self, situation: Situation) -> Option<&'a Places> {
        self.places_in(self.own()?, situation)
    }

    /// The record of a situation in the plan's own variant.
    pub fn recorded(&self, situation: Situation) -> Option<&'a Recorded> {
        self.recorded_in(self.own()?, situation)
    }

    /// Whether a check without faults has passed.
    pub fn can_check(&self) -> bool {
        self.own().and_then(|variant| self.made(variant, Group::Main)).is_some_and(|made| made.can_check)
    }
}
