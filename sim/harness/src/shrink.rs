//! Finds a smaller plan that fails in the same way.
//!
//! [`Search`] proposes simpler plans. The caller runs them and reports which one fails with the same fingerprint, and
//! the search continues from that plan. The search is greedy and deterministic: the same reports lead to the same plan.
//!
//! Any change to a plan changes the whole schedule after it, so one seed may miss a race that another seed hits. The
//! search therefore works in rounds. It first uses the plan's own seed, and tries other seeds when that makes no more
//! progress. It tries twenty seeds before it concludes that a single step is needed.
//!
//! Runs of a system file are expensive, so two extra rules apply to them:
//! * Other seeds are tried only for removing steps. This saves runs. It also avoids accepting a rounder time that fails
//!   with only one of several seeds, which would make the failure rarer.
//! * Rejected simplifications are retried only after a step was removed.

pub mod settings;
mod steps;
pub mod times;

pub use self::steps::without_step;

use crate::{
    plan::{Plan, Vocabulary, When},
    system::System,
};

/// The rounds of shrinking, each with more seeds than the one before. The search moves on when a round makes no
/// progress, and ends after the last.
const ROUNDS: [Round; 3] = [
    Round { other_seeds: 0, only_single_steps: false },
    Round { other_seeds: 4, only_single_steps: false },
    Round { other_seeds: 20, only_single_steps: true },
];

/// One stage of shrinking, which determines the simplifications to try and the seeds to run each one with.
struct Round {
    /// How many seeds other than the plan's own to try. If this is 0, only the plan's own seed is tried.
    other_seeds: usize,
    /// Whether the round tries nothing but removing one step at a time.
    only_single_steps: bool,
}

impl Round {
    /// Returns the seeds with which this round runs each simplification: `own_seed` alone, or else the lowest seeds
    /// from 1 on that differ from it.
    fn seeds(&self, own_seed: u64) -> Vec<u64> {
        if self.other_seeds == 0 {
            return vec![own_seed];
        }
        (1..).filter(|seed| *seed != own_seed).take(self.other_seeds).collect()
    }
}

/// A simpler plan that [`Search`] proposes, for the caller to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attempt<S: System> {
    /// A description of the simplification, such as `without steps 3 to 4`.
    pub what: String,
    /// The simplified plan, with the seed to try.
    pub plan: Plan<S>,
    /// The index of this simplification in the list that `Search::reductions` returned.
    pub(crate) reduction_index: usize,
}

/// One way to simplify a plan during shrinking. It becomes one [`Attempt`] for each seed that is tried.
struct Reduction<'a, S: System> {
    /// The change, for the progress message.
    description: String,
    /// Builds the plan after the change. A long plan has thousands of simplifications, and few of them ever run.
    build: Box<dyn FnOnce() -> Plan<S> + 'a>,
    /// The number of steps that the change removes.
    removed_steps: usize,
}

impl<'a, S: System> Reduction<'a, S> {
    /// Creates a simplification that applies `edit` to a copy of `plan`, and removes no step.
    fn new(description: impl Into<String>, plan: &'a Plan<S>, edit: impl FnOnce(&mut Plan<S>) + 'a) -> Self {
        let build = move || {
            let mut plan = plan.clone();
            edit(&mut plan);
            plan
        };
        Reduction { description: description.into(), build: Box::new(build), removed_steps: 0 }
    }
}

/// The state of a search for a smaller failing plan. It only proposes plans, and the caller runs them.
pub struct Search<'a, S: System> {
    /// The names that plans may use, for checking that a simplified plan still parses.
    vocabulary: &'a Vocabulary,
    /// The plan with which the search started.
    original: Plan<S>,
    /// The smallest plan that is known to fail.
    best: Plan<S>,
    /// Every plan that has been `best`, with its seed set to 0. Without this, two simplifications that undo each other
    /// would alternate forever.
    seen: Vec<Plan<S>>,
    /// The index of the current round in `ROUNDS`.
    round: usize,
    /// The index of the first simplification of `best` that the current pass has not tried.
    next_reduction: usize,
    /// Whether the current pass over the simplifications made enough progress to start again from the first round.
    has_improved: bool,
    /// The conditions of steps that must not be relaxed, as pairs of a fact and one of its fields.
    kept_fields: Vec<(String, String)>,
}

impl<'a, S: System> Search<'a, S> {
    /// Starts a search from a failing plan.
    pub fn new(plan: &Plan<S>, vocabulary: &'a Vocabulary) -> Self {
        let best = plan.without_record();
        Search {
            vocabulary,
            original: best.clone(),
            seen: vec![Plan { seed: 0, ..best.clone() }],
            best,
            round: 0,
            next_reduction: 0,
            has_improved: false,
            kept_fields: Vec::new(),
        }
    }

    /// Keeps each field in the steps' conditions for which `is_kept(fact, field)` is true.
    pub(crate) fn keeping_fields(mut self, is_kept: impl Fn(&str, &str) -> bool) -> Self {
        for step in &self.original.steps {
            let When::On(on) = &step.when else { continue };
            let fields = on.fields.keys().filter(|field| is_kept(&on.fact, field));
            self.kept_fields.extend(fields.map(|field| (on.fact.clone(), field.clone())));
        }
        self
    }

    /// Returns the smallest failing plan so far.
    pub fn best(&self) -> &Plan<S> {
        &self.best
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.round >= ROUNDS.len()
    }

    pub(crate) fn is_in_last_round(&self) -> bool {
        self.round + 1 >= ROUNDS.len()
    }

    /// Returns the next plans to try, most promising first. The list is empty once the search is finished.
    ///
    /// Then call [`Search::adopt`] with the first attempt that fails in the same way, or [`Search::reject`] if none
    /// does.
    pub fn attempts(&mut self) -> Vec<Attempt<S>> {
        while !self.is_finished() {
            let attempts: Vec<_> = self.untried(true).chain(self.untried(false)).collect();
            if !attempts.is_empty() {
                return attempts;
            }
            self.start_next_pass();
        }
        Vec::new()
    }

    /// Reports that `attempt` failed in the same way, so that the search continues from it.
    pub fn adopt(&mut self, attempt: Attempt<S>) {
        let removes_steps = attempt.plan.steps.len() < self.best.steps.len();
        if removes_steps || !S::NEEDS_SYSTEM_FILE {
            self.has_improved = true;
        }

        self.best = attempt.plan;
        self.seen.push(Plan { seed: 0, ..self.best.clone() });
        // Resume at the adopted simplification's index. The earlier simplifications were just rejected, and the next
        // one has moved to that index.
        self.next_reduction = attempt.reduction_index;
    }

    /// Reports that none of the attempts failed in the same way.
    pub fn reject(&mut self) {
        self.start_next_pass();
    }

    /// Starts a new pass over all simplifications: in the first round if the last pass made progress, or else in the
    /// next round.
    fn start_next_pass(&mut self) {
        self.next_reduction = 0;
        // A simplification that was rejected earlier may work on the smaller plan, so progress restarts the rounds.
        self.round = if self.has_improved { 0 } else { self.round + 1 };
        self.has_improved = false;
    }

    /// Builds the plans that the current pass has not tried, one by one: those that remove steps, or else the others.
    /// Each simplification comes with each seed of the round.
    pub(crate) fn untried(&self, removes_steps: bool) -> impl Iterator<Item = Attempt<S>> {
        let round = &ROUNDS[self.round];
        let untried = self.reductions().into_iter().enumerate().skip(self.next_reduction);
        untried
            .filter(move |(_, it)| (it.removed_steps > 0) == removes_steps && self.belongs_in_round(it, round))
            .map(|(index, reduction)| (index, reduction.description, (reduction.build)()))
            .filter(|(_, _, plan)| self.is_worth_running(plan))
            .flat_map(move |(reduction_index, what, plan)| {
                let attempt =
                    move |seed| Attempt { what: what.clone(), plan: Plan { seed, ..plan.clone() }, reduction_index };
                round.seeds(self.best.seed).into_iter().map(attempt)
            })
    }

    /// Whether `round`, a stage of shrinking, should try this simplification of the plan. The stages that use more
    /// seeds try fewer kinds of simplifications.
    fn belongs_in_round(&self, reduction: &Reduction<'_, S>, round: &Round) -> bool {
        if round.only_single_steps && reduction.removed_steps != 1 {
            return false;
        }
        if S::NEEDS_SYSTEM_FILE {
            // Without any steps, other seeds could only find a different failure, one that needs no fault.
            if round.only_single_steps && reduction.removed_steps == self.best.steps.len() {
                return false;
            }
            // Other seeds are worth their expensive runs only for removing steps.
            if round.other_seeds > 0 && reduction.removed_steps == 0 {
                return false;
            }
        }
        true
    }

    /// Returns all simplifications of the smallest failing plan so far, most promising first.
    fn reductions(&self) -> Vec<Reduction<'_, S>> {
        let mut reductions = steps::removals(&self.best);
        reductions.extend(settings::reductions(&self.best));
        reductions.extend(steps::field_simplifications(&self.best, &self.kept_fields));
        reductions.extend(times::reductions(&self.best));
        reductions
    }

    /// Whether a simplified plan is valid, and does not lead back to an earlier one.
    fn is_worth_running(&self, plan: &Plan<S>) -> bool {
        let is_new = !self.seen.contains(&Plan { seed: 0, ..plan.clone() });
        // The parser rejects plans that refer to a removed process, or that have a number outside its range.
        is_new && S::may_shrink(&self.original, plan) && Plan::<S>::parse(&plan.to_string(), self.vocabulary).is_ok()
    }
}
