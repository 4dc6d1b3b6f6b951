//! Generates random plans from the kinds of steps that a system defines.
//!
//! Each plan enables each kind of step with probability 1/2, and gives it a random weight. Plans that repeat a few
//! kinds of steps reach states that plans with all kinds miss. This is swarm testing (Groce et al., ISSTA 2012). A
//! system can provide its own generator instead, for example to combine steps that belong together.

use crate::{
    plan::{Action as _, Kind, Nanos, On, Plan, Step, Vocabulary, When, vocabulary::Draw},
    seed::Seed,
    system::{Setup as _, System},
};

/// The maximum number of steps in a random plan.
const STEPS_MAX: u64 = 12;

const NANOS_PER_MILLI: u64 = 1_000_000;

/// Generates a random plan. Steps with a fixed time are scheduled within `duration`, and a step that waits for an event
/// waits at most that long.
pub fn random<S: System>(scenario: &str, seed: u64, setup: S::Setup, duration: Nanos) -> Plan<S> {
    let root = Seed::new(seed).split("random").split(scenario);
    let vocabulary = Vocabulary::of::<S>();
    let nodes = setup.nodes();
    let endpoints = setup.endpoints();

    let with_weight = |kind: &'static Kind| {
        let mut stream = root.split("weight").split(kind.name).stream();
        let weight = if stream.ratio(1, 2) { stream.range(1..=100) } else { 0 };
        (kind, weight)
    };
    let weighted_kinds: Vec<_> = S::Action::KINDS.iter().map(with_weight).collect();
    let total_weight: u64 = weighted_kinds.iter().map(|(_, weight)| weight).sum();

    let mut plan = Plan::new(scenario, seed, setup);
    let stream = &mut root.split("steps").stream();
    let mut draw = Draw { stream, nodes: &nodes, endpoints: &endpoints, vocabulary: &vocabulary };
    let step_count = draw.stream.range(1..=STEPS_MAX);
    if total_weight == 0 {
        return plan;
    }

    for _ in 0..step_count {
        let offset = draw.stream.below(total_weight);
        let kind = kind_at_offset(&weighted_kinds, offset).expect("the draw is below the sum of the weights");
        let when = random_when(&mut draw, duration, plan.steps.len() as u64);
        plan.steps.push(Step { when, action: S::Action::draw(kind, &mut draw) });
    }
    plan
}

/// Lays the weights end to end, and returns the kind of step whose interval contains `offset`. A uniformly random
/// offset therefore picks each kind in proportion to its weight.
fn kind_at_offset(weighted_kinds: &[(&'static Kind, u64)], mut offset: u64) -> Option<&'static Kind> {
    for &(kind, weight) in weighted_kinds {
        if offset < weight {
            return Some(kind);
        }
        offset -= weight;
    }
    None
}

/// Chooses when a random step takes effect: usually at a fixed time within `duration`, and sometimes when a process
/// reports an event, or shortly after an earlier step. `earlier_steps` is the number of steps before this one.
fn random_when(draw: &mut Draw<'_>, duration: Nanos, earlier_steps: u64) -> When {
    let mut random_time = |max_ns: u64| Nanos::millis(draw.stream.range(0..=max_ns / NANOS_PER_MILLI));
    let at = random_time(duration.0);
    let wait = random_time(duration.0 / 10);

    let facts = &draw.vocabulary.facts;
    // On average, two of eight steps wait for an event, and one follows an earlier step, where that is possible.
    match draw.stream.below(8) {
        0 | 1 if !facts.is_empty() => {
            let fact = draw.stream.pick(facts).expect("the list is not empty").name.to_owned();
            // 1 is listed twice, so that waiting for the first occurrence is the most likely choice.
            let nth = *draw.stream.pick(&[1, 1, 2, 3, 8]).expect("the list is not empty");
            When::On(On { fact, node: None, nth, fields: Default::default(), within: duration, after: None })
        }
        2 if earlier_steps > 0 => When::After { step: draw.stream.range(1..=earlier_steps), wait },
        _ => When::At(at),
    }
}
