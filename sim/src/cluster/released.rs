//! The six steps and the `run` function of earlier releases, as an adapter for the [runner](crate::runner).

use std::{future::Future, sync::Arc};

use env::Env;
use harness::{
    Outcome, Plan, RunOptions, System,
    aiming::Aiming,
    plan::{Endpoint, KnobSpec, Nanos, Node},
    system::Named,
};

use crate::{
    Exit,
    disk::CrashKeep,
    runner::{
        self, Action as General,
        processes::{self, GeneralSteps},
    },
};

harness::actions! {
    /// A process loses power and starts again. Its disk keeps synced data and some of the rest.
    Bounce "power-loss", r#"{ at = "1s", do = "power-loss", node = "node-2", down = "500ms" }"# {
        /// The process that loses power.
        node "node": Node,
        /// How long it stays down.
        down "down": Nanos = Nanos::ZERO,
    }

    /// A process is suspended. Its clocks continue.
    Pause "pause", r#"{ at = "1s", do = "pause", node = "node-1", for = "3s" }"# {
        /// The process that is suspended.
        node "node": Node,
        /// How long it is suspended.
        lasting "for": Nanos = Nanos::millis(500),
    }

    /// No message reaches a process or leaves it.
    Isolate "isolate", r#"{ at = "4s", do = "isolate", node = "node-1", for = "2s" }"# {
        /// The process that is cut off.
        node "node": Node,
        /// How long it is cut off.
        lasting "for": Nanos = Nanos::millis(500),
    }

    /// Messages in one direction wait. They arrive in order when the fault ends.
    Clog "cut", r#"{ at = "4s", do = "cut", from = "node-1", to = "node-2", for = "1s" }"# {
        /// The sender.
        from "from": Endpoint,
        /// The receiver.
        to "to": Endpoint,
        /// How long messages wait.
        lasting "for": Nanos = Nanos::millis(500),
    }

    /// The connections of a process break once. Both ends notice it and can connect again.
    ResetConnections "reset", r#"{ at = "4s", do = "reset", node = "node-1" }"# {
        /// The process whose connections break.
        node "node": Node,
    }

    /// A firewall forgets the connections of a process: nothing passes on them any more. New ones work.
    ForgetConnections "forget", r#"{ at = "4s", do = "forget", node = "node-1" }"# {
        /// The process whose connections are forgotten.
        node "node": Node,
    }

    impl {
        const KNOBS: &'static [KnobSpec] = runner::knobs::TABLE;

        fn aiming<S: System<Action = Self, Setup = Named<S>>>() -> Option<Aiming<S>> {
            Some(processes::aiming())
        }
    }
}

/// Runs a plan like [`runner::run`], for a system that has only the six steps of [`Action`].
#[track_caller]
pub fn run<S, F, Fut>(plan: &Plan<S>, options: &RunOptions, main: F) -> Outcome
where
    S: System<Action = Action>,
    F: Fn(Arc<str>, Env<S::Fact>) -> Fut + Clone + Send + Sync + 'static,
    Fut: Future + Send + 'static,
    Fut::Output: Into<Exit>,
{
    processes::run_with_steps(plan, options, main)
}

impl GeneralSteps for Action {
    fn to_general(&self) -> General {
        match self.clone() {
            Self::Bounce { node, down } => General::PowerLoss { node, keep: CrashKeep::Seeded, down },
            Self::Pause { node, lasting } => General::Pause { node, lasting: Some(lasting) },
            Self::Isolate { node, lasting } => General::Isolate { node, lasting: Some(lasting) },
            Self::Clog { from, to, lasting } => General::Cut { from, to, lasting: Some(lasting) },
            Self::ResetConnections { node } => General::Reset { node, with: None },
            Self::ForgetConnections { node } => General::Forget { node, with: None },
        }
    }

    fn from_general(action: General) -> Self {
        match action {
            General::PowerLoss { node, down, .. } => Self::Bounce { node, down },
            General::Pause { node, lasting: Some(lasting) } => Self::Pause { node, lasting },
            General::Isolate { node, lasting: Some(lasting) } => Self::Isolate { node, lasting },
            General::Cut { from, to, lasting: Some(lasting) } => Self::Clog { from, to, lasting },
            General::Reset { node, .. } => Self::ResetConnections { node },
            General::Forget { node, .. } => Self::ForgetConnections { node },
            other => unreachable!("random plans have only a system's own kinds of steps, not {other:?}"),
        }
    }
}
