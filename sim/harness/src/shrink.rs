//! Finds a smaller plan that fails in the same way.
//!
//! [`Search`] proposes simpler plans. The caller runs them and reports which one fails with the
//! same fingerprint; the search continues from that plan. The search is greedy and deterministic:
//! the same answers lead to the same plan.
//!
//! A change to a plan changes the whole schedule after it, so one seed may miss a race that another
//! seed hits. The search tries the plan's own seed first, and other seeds when nothing more can be
//! removed. It tries twenty seeds before it decides that a single step is needed.
//!
//! The runs of a system file are expensive, so for those the search tries other seeds only to remove steps. A rounder
//! time that fails with one of several seeds would also make the failure rarer. To save runs, the search tries rejected
//! simplifications again only after it has removed a step.

pub mod settings;
mod steps;
pub mod times;

pub use self::steps::without_step;

use crate::{
    plan::{Plan, Vocabulary},
    system::System,
};

/// The rounds of a search, each with more seeds than the one before.
const ROUNDS: [Round; 3] = [
    Round { seeds: 0, only_steps: false },
    Round { seeds: 4, only_steps: false },
    Round { seeds: 20, only_steps: true },
];

struct Round {
    /// Further seeds to try. With 0, the plan's own seed is tried.
    seeds: u64,
    /// Whether the round only tries to leave out single steps.
    only_steps: bool,
}

/// A simpler plan to try.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attempt<S: System> {
    /// The simplification, in words.
    pub what: String,
    /// The plan.
    pub plan: Plan<S>,
    /// The position among the simplifications of the best plan.
    place: usize,
}

/// One way to simplify a plan.
struct Reduction<S: System> {
    what: String,
    plan: Plan<S>,
    /// Whether the simplification leaves out exactly one step.
    is_single_step: bool,
}

impl<S: System> Reduction<S> {
    fn new(what: impl Into<String>, plan: Plan<S>) -> Self {
        Reduction { what: what.into(), plan, is_single_step: false }
    }
}

/// The search for a smaller plan.
pub struct Search<'a, S: System> {
    vocabulary: &'a Vocabulary,
    /// The plan with which the search began.
    original: Plan<S>,
    best: Plan<S>,
    /// Every plan that was the best one, without its seed. Two simplifications that undo each other
    /// would otherwise repeat for ever.
    seen: Vec<Plan<S>>,
    round: usize,
    /// The first simplification that this round has not tried.
    place: usize,
    has_improved: bool,
}

impl<'a, S: System> Search<'a, S> {
    /// Begins with a plan that fails.
    pub fn new(plan: &Plan<S>, vocabulary: &'a Vocabulary) -> Self {
        let best = plan.without_record();
        Search {
            vocabulary,
            original: best.clone(),
            seen: vec![Plan { seed: 0, ..best.clone() }],
            best,
            round: 0,
            place: 0,
            has_improved: false,
        }
    }

    /// The smallest plan so far.
    pub fn best(&self) -> &Plan<S> {
        &self.best
    }

    /// The next plans to try, the most promising first. Empty when the search has ended.
    ///
    /// Answer with [`Search::adopt`] for the first attempt that fails in the same way, or with
    /// [`Search::reject`].
    pub fn attempts(&mut self) -> Vec<Attempt<S>> {
        while let Some(round) = ROUNDS.get(self.round) {
            let attempts = self.of_round(round);
            if !attempts.is_empty() {
                return attempts;
            }
            self.next_pass();
        }
        Vec::new()
    }

    /// Makes an attempt the best plan.
    pub fn adopt(&mut self, attempt: Attempt<S>) {
        self.has_improved |= !S::NEEDS_SYSTEM_FILE || attempt.plan.steps.len() < self.best.steps.len();
        self.best = attempt.plan;
        self.seen.push(Plan { seed: 0, ..self.best.clone() });
        // Continue at the same position. The simplifications before it have just failed, and the
        // next one has moved to it.
        self.place = attempt.place;
    }

    /// Reports that none of the attempts has failed in the same way.
    pub fn reject(&mut self) {
        self.next_pass();
    }

    fn next_pass(&mut self) {
        self.place = 0;
        // A simplification that failed before may work for a smaller plan.
        self.round = if self.has_improved { 0 } else { self.round + 1 };
        self.has_improved = false;
    }

    fn of_round(&self, round: &Round) -> Vec<Attempt<S>> {
        let mut attempts = Vec::new();
        for (place, reduction) in self.reductions().into_iter().enumerate().skip(self.place) {
            let is_for_own_seed = S::NEEDS_SYSTEM_FILE && reduction.plan.steps.len() == self.best.steps.len();
            // Other seeds could only show another failure, which needs no fault.
            let is_without_faults = S::NEEDS_SYSTEM_FILE && reduction.plan.steps.is_empty();
            if round.only_steps && (!reduction.is_single_step || is_without_faults)
                || round.seeds > 0 && is_for_own_seed
            {
                continue;
            }
            let others = (1..=round.seeds + 1).filter(|seed| *seed != self.best.seed).take(round.seeds as usize);
            let own = (round.seeds == 0).then_some(self.best.seed);
            for seed in own.into_iter().chain(others) {
                let plan = Plan { seed, ..reduction.plan.clone() };
                attempts.push(Attempt { what: reduction.what.clone(), plan, place });
            }
        }
        attempts
    }

    /// Every simplification of the best plan, the most promising first.
    fn reductions(&self) -> Vec<Reduction<S>> {
        let mut all = steps::fewer(&self.best);
        all.extend(settings::simpler(&self.best));
        all.extend(steps::plainer(&self.best));
        all.extend(times::shorter(&self.best));
        // The parser refuses plans that name a removed process, or that have a number outside its
        // range.
        all.retain(|reduction| {
            let is_new = !self.seen.contains(&Plan { seed: 0, ..reduction.plan.clone() });
            is_new
                && S::may_shrink(&self.original, &reduction.plan)
                && Plan::<S>::parse(&reduction.plan.to_string(), self.vocabulary).is_ok()
        });
        all
    }
}
