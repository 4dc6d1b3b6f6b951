//! Recipes, which build the plan that re-enacts a history (the events that led to one historic bug).
//!
//! A recipe runs one situation that random plans also use, once or several times. Nothing else happens in these plans,
//! because the swarm already mixes situations with each other and with other faults.

use harness::{Seed, Stream};

use super::{GenerateOptions, History, Scenario};
use crate::{
    plan::{Cluster, Nanos, Plan, PlanBuilder, Release, Setup, Workload},
    situations::{
        focus::Focus,
        settings::Setting,
        step_group::{self, Start, StepGroup},
    },
};

/// A situation, and the plans in which it occurs.
pub(super) struct Recipe {
    setting: Setting,
    adjust: Box<dyn Fn(&mut Plan)>,
    rounds: u64,
    round_ms: u64,
    situation: Box<Situation>,
}

/// Draws the steps of a situation.
type Situation = dyn Fn(&Focus<'_>, &mut Stream) -> Option<StepGroup>;

impl Recipe {
    /// The situation begins once.
    pub(super) fn once(
        setting: Setting,
        lasting_ms: u64,
        situation: impl Fn(&Focus<'_>, &mut Stream) -> Option<StepGroup> + 'static,
    ) -> Self {
        Self::repeated(setting, 1, lasting_ms, situation)
    }

    /// The situation begins several times, because one try does not always reach the events.
    pub(super) fn repeated(
        setting: Setting,
        rounds: u64,
        round_ms: u64,
        situation: impl Fn(&Focus<'_>, &mut Stream) -> Option<StepGroup> + 'static,
    ) -> Self {
        Self { setting, adjust: Box::new(|_| {}), rounds, round_ms, situation: Box::new(situation) }
    }

    /// Changes the cluster, the workload or the knobs of the setting.
    pub(super) fn with(self, adjust: impl Fn(&mut Plan) + 'static) -> Self {
        Self { adjust: Box::new(adjust), ..self }
    }
}

/// Draws a history of a scenario, and makes the plan of its recipe.
pub(super) fn plan(
    scenario: &Scenario,
    seed: u64,
    options: &GenerateOptions,
    recipe: fn(history: &str) -> Recipe,
) -> Plan {
    let root = Seed::new(seed).split("plan").split(scenario.name);
    let history = history(&mut root.split("history").stream(), scenario.histories, options);
    let Recipe { setting, adjust, rounds, round_ms, situation } = recipe(history.name);
    let cluster = Cluster { stores: 3, tiflash: 0, spare: 0, release: Release::new("8.5.0"), regions: 1 };
    let setup = Setup { cluster, workload: Workload::default(), converge_within: Nanos::secs(60) };
    let mut plan = Plan::new(scenario.name, seed, setup);
    plan.defects = options.defects.clone();
    plan.history = Some(history.name.to_owned());
    plan.trigger = history.trigger.iter().map(|&trigger| trigger.to_owned()).collect();
    (setting.shape)(&mut plan.setup, &mut root.split("shape").stream());
    (setting.tune)(&mut plan.knobs, &mut root.split("knobs").stream());
    plan.setup.workload.lasting = Nanos::millis(rounds * round_ms + 500);
    adjust(&mut plan);
    let mut builder = PlanBuilder::new(plan, root);
    let focus = Focus::draw(&builder);
    let draw = |round| {
        let mut stream = root.split("round").split(round).stream();
        let start = Start::At(Nanos::millis(round * round_ms + stream.range(100..=500)));
        Some((start, situation(&focus, &mut stream)?))
    };
    let groups: Vec<_> = (0..rounds).filter_map(draw).collect();
    step_group::place(&mut builder, groups.into_iter());
    builder.plan
}

/// Draws the history that a plan re-enacts. If defects are switched on, it is the history of one of
/// them.
fn history(stream: &mut Stream, histories: &'static [History], options: &GenerateOptions) -> &'static History {
    let has_defect = |history: &&History| options.defects.iter().any(|defect| defect == history.name);
    let of_defects: Vec<_> = histories.iter().filter(has_defect).collect();
    stream.pick(&of_defects).copied().or_else(|| stream.pick(histories)).expect("a scenario has histories")
}
