//! A setup and hooks for test systems that call the runner themselves: three nodes and a client with one main function.

use std::{io, sync::Arc};

use env::{BoxFuture, Env};
use futures::future::{Either, select};
use harness::{
    Outcome, Plan, RunOptions, Scenario, System,
    plan::{Fields, PlanError},
    system::Setup,
};
use sim::{
    run::{Run, RunConfig},
    runner::{self, Action, Hooks, Runner},
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Processes;

impl Setup for Processes {
    const KEYS: &'static [&'static str] = &[];

    fn read(_: &Fields<'_, '_>) -> Result<Self, PlanError> {
        Ok(Self)
    }

    fn write(&self, _: &str, _: &mut String) {}

    fn nodes(&self) -> Vec<String> {
        ["node-1", "node-2", "node-3"].map(String::from).into()
    }

    fn endpoints(&self) -> Vec<String> {
        [self.nodes(), vec!["client".to_owned()]].concat()
    }
}

pub const fn without_steps<S: System<Setup = Processes>>() -> Scenario<S> {
    Scenario {
        name: "quiet",
        doc: "No steps.",
        histories: &[],
        generate: |seed, _| Plan::new("quiet", seed, Processes),
    }
}

/// It gets the name of the process, its environment, and the plan's scenario, which selects a behaviour.
type Main<S> = fn(Arc<str>, Env<<S as System>::Fact>, String) -> BoxFuture<'static, io::Result<()>>;

pub fn run<S: System<Action = Action>>(plan: &Plan<S>, options: &RunOptions, main: Main<S>) -> Outcome {
    sim::run::run(plan, options, &RunConfig::of(plan), move |run: Run<S>| {
        runner::phases(Arc::new(Running { runner: Runner::new(&run), main }))
    })
}

struct Running<S: System> {
    runner: Arc<Runner<S>>,
    main: Main<S>,
}

impl<S: System<Action = Action>> Hooks<S> for Running<S> {
    fn runner(&self) -> &Arc<Runner<S>> {
        &self.runner
    }

    fn start(&self, name: &str, _: Option<&str>) {
        let (main, behaviour) = (self.main, self.runner.run.plan.scenario.clone());
        self.runner.start(name, move |handle, env| {
            let main = main(handle.name().clone(), env, behaviour.clone());
            async move {
                match select(main, std::pin::pin!(handle.stop_requested())).await {
                    Either::Left((ended, _)) => ended,
                    Either::Right(_) => Ok(()),
                }
            }
        });
    }

    fn general_step(&self, action: &Action) -> Option<Action> {
        Some(action.clone())
    }
}
