//! A ready-made setup and random scenario for systems whose processes are the same in every plan.

use std::marker::PhantomData;

use super::{Setup, System};
use crate::{
    generate,
    plan::{Action as _, Fields, Nanos, Plan, PlanError},
    scenario::{GenerateOptions, Scenario},
    seed::Seed,
};

/// In the plans of [`Scenario::RANDOM`], a fault lasts 2^n milliseconds, where n is at most this.
const DURATION_EXPONENT_MAX: u64 = 9;

/// A [`Setup`] that takes its processes from [`System::processes`] and [`System::clients`], so plans need no section
/// for them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Named<S>(PhantomData<S>);

impl<S> Default for Named<S> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<S: System> Setup for Named<S> {
    const KEYS: &'static [&'static str] = &[];

    fn read(_: &Fields<'_, '_>) -> Result<Self, PlanError> {
        Ok(Self::default())
    }

    fn write(&self, _: &str, _: &mut String) {}

    fn nodes(&self) -> Vec<String> {
        S::processes().iter().map(|&name| name.to_owned()).collect()
    }

    fn endpoints(&self) -> Vec<String> {
        S::processes().iter().chain(S::clients()).map(|&name| name.to_owned()).collect()
    }
}

impl<S: System<Setup = Named<S>>> Scenario<S> {
    /// A scenario that generates random plans. With the steps of `sim`, they span up to tens of seconds. Other steps
    /// take effect within a second, and last at most 512 ms.
    pub const RANDOM: Self =
        Self { name: "random", doc: "Random steps at random times.", histories: &[], generate: generate_random };
}

fn generate_random<S: System<Setup = Named<S>>>(seed: u64, options: &GenerateOptions) -> Plan<S> {
    if let Some(aiming) = S::Action::aiming::<S>() {
        return (aiming.generate)(seed, options, None);
    }
    let mut plan: Plan<S> = generate::random("random", seed, Named::default(), Nanos::secs(1));
    plan.defects.clone_from(&options.defects);

    let mut stream = Seed::new(seed).split("times").stream();
    for step in &mut plan.steps {
        step.action.each_time(&mut |time| *time = Nanos::millis(1 << stream.range(0..=DURATION_EXPONENT_MAX)));
    }
    plan
}
