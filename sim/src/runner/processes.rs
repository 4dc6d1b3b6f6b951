//! Runs a system that `small_system!` declares: one main function, and the same processes in every plan.

use std::{future::Future, panic::Location, pin::pin, sync::Arc};

use env::{BoxFuture, Env};
use futures::future::{Either, select};
use harness::{Outcome, Plan, RunOptions, System, aiming::Aiming, run::Failure, system::Named};

use super::{
    Action, Hooks, Runner, phases, progress,
    random::{self, Menu},
};
use crate::{
    Exit, Handle,
    run::{Run, RunConfig},
};

/// A system's steps, each of which is a general one.
pub(crate) trait GeneralSteps: harness::plan::Action {
    fn to_general(&self) -> Action;

    /// Panics for a kind of step that is not in `KINDS`.
    fn from_general(action: Action) -> Self;
}

impl GeneralSteps for Action {
    fn to_general(&self) -> Action {
        self.clone()
    }

    fn from_general(action: Action) -> Self {
        action
    }
}

/// Runs a plan: starts all processes and clients, executes the steps, ends all faults, and waits for progress.
///
/// `main` is the main function of each process. It gets the name of the process and its environment.
#[track_caller]
pub fn run<S, F, Fut>(plan: &Plan<S>, options: &RunOptions, main: F) -> Outcome
where
    S: System<Action = Action>,
    F: Fn(Arc<str>, Env<S::Fact>) -> Fut + Clone + Send + Sync + 'static,
    Fut: Future + Send + 'static,
    Fut::Output: Into<Exit>,
{
    run_with_steps(plan, options, main)
}

#[track_caller]
pub(crate) fn run_with_steps<S, F, Fut>(plan: &Plan<S>, options: &RunOptions, main: F) -> Outcome
where
    S: System<Action: GeneralSteps>,
    F: Fn(Arc<str>, Env<S::Fact>) -> Fut + Clone + Send + Sync + 'static,
    Fut: Future + Send + 'static,
    Fut::Output: Into<Exit>,
{
    let (place, has_all_checks) =
        (Location::caller(), options.without_checks.is_empty() && !plan.knobs.disables_checks());
    crate::run::run(plan, options, &RunConfig::of(plan), move |run: Run<S>| {
        phases(Arc::new(Processes { runner: Runner::new(&run), main, place, has_all_checks }))
    })
}

struct Processes<S: System, F> {
    runner: Arc<Runner<S>>,
    main: F,
    place: &'static Location<'static>,
    has_all_checks: bool,
}

impl<S, F, Fut> Hooks<S> for Processes<S, F>
where
    S: System<Action: GeneralSteps>,
    F: Fn(Arc<str>, Env<S::Fact>) -> Fut + Clone + Send + Sync + 'static,
    Fut: Future + Send + 'static,
    Fut::Output: Into<Exit>,
{
    fn runner(&self) -> &Arc<Runner<S>> {
        &self.runner
    }

    fn start(&self, name: &str, release: Option<&str>) {
        if let Some(release) = release {
            self.runner.machine(name).set_release(release);
        }
        let main = self.main.clone();
        self.runner.start_from(self.place, name, move |handle, env| {
            until_stopped(handle.clone(), main(handle.name().clone(), env), || false)
        });
    }

    fn general_step(&self, action: &S::Action) -> Option<Action> {
        Some(action.to_general())
    }

    fn converge(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(progress::converge(&self.runner, self.has_all_checks))
    }
}

/// Runs `main`. A request to stop ends it at once, as SIGTERM does without a handler, unless it `handles_stop` or
/// has waited for Ctrl-C.
pub(crate) async fn until_stopped(
    handle: Handle,
    main: impl Future<Output: Into<Exit>>,
    handles_stop: impl Fn() -> bool,
) -> Exit {
    let (main, requested) = (pin!(main), pin!(handle.stop_requested()));
    let main = match select(main, requested).await {
        Either::Left((ended, _)) => return ended.into(),
        Either::Right(((), main)) => main,
    };
    if handles_stop() || handle.interrupt() { main.await.into() } else { Exit::Done }
}

/// Returns the generator of such a system's random plans.
pub(crate) fn aiming<S: System<Action: GeneralSteps, Setup = Named<S>>>() -> Aiming<S> {
    Aiming {
        recording_plan: || random::recording_plan(Named::default()),
        generate: |seed, options, recording| {
            let mut plan = Plan::new(random::SCENARIO, seed, Named::default());
            plan.defects.clone_from(&options.defects);
            let mut menu = Menu::new::<S>(&plan.setup);
            recording.inspect(|recording| menu.add_recording::<S>(recording, &plan.setup));
            random::add_faults(&mut plan, menu);
            plan
        },
        left_out: || Menu::new::<S>(&Named::default()).left_out(),
        is_declared: false,
    }
}
