//! Generates the plans of a `[scenario.NAME]` table. The user supplies the steps, and the seed varies the rest.

use harness::{
    Plan, Stream,
    plan::{Nanos, Vocabulary, read_file},
    system::Unplanned,
};

use super::{PlanningResult, delivery::generate_delivery_knobs, log_uniform_time};
use crate::{
    run::generator,
    spec::{Installed, knobs, scenarios::NamedScenario},
};

/// The steps may take this long beyond `time`. The fault phase ends when they are done.
const OVERTIME: Nanos = Nanos::secs(3600);

/// Adds the steps and the knobs to an empty plan.
pub fn complete(
    empty: Plan<Installed>,
    scenario: &NamedScenario,
    stream: &mut Stream,
) -> PlanningResult<Plan<Installed>> {
    let invalid = |why: String| {
        Box::new(Unplanned::new(empty.clone(), format!("the scenario `{}` is invalid: {why}", scenario.name)))
    };
    let text = match scenario.is_generated {
        true => generator::generate(&empty, "").map_err(|error| invalid(error.to_string()))?,
        false => scenario.source.clone(),
    };
    let vocabulary = Vocabulary::of::<Installed>();
    let written = read_file(&text, "a scenario", &vocabulary, |fields| fields.only(&["steps", "knobs"]))
        .and_then(|()| Plan::<Installed>::parse(&format!("{empty}{text}"), &vocabulary))
        .map_err(|error| invalid(error.problem.to_string()))?;

    let mut plan = Plan { steps: written.steps, ..empty };
    plan.knobs.set(knobs::SYNC_TIME, log_uniform_time(stream, Nanos::micros(100)..=Nanos::millis(5)));
    plan.knobs.set(knobs::BURST, stream.range(1..=4));
    plan.knobs.set(knobs::THROTTLE, true);
    plan.knobs.set(knobs::REST, Nanos::secs(1));
    plan.knobs.set(knobs::OVERTIME, OVERTIME);
    let system = plan.setup.clone();
    generate_delivery_knobs(&mut plan, &system, stream);
    plan.knobs.set_all(&written.knobs);
    Ok(plan)
}
