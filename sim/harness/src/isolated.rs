//! The parts that systems on the simulated Linux machine share: the faults of its disks, and the request and the answer
//! of a run in another process, which has namespaces of its own.

use std::fmt::Display;

use serde::{Deserialize, Serialize};

use crate::{
    Outcome, Plan, RunOptions, System,
    plan::{PlanError, Vocabulary},
    recorder::RecordedRun,
    run::Ended,
};

failpoints::defects! {
    /// Defects of the machine, which show that a test would notice them.
    pub mod defects {
        /// The disk acknowledges each sync, but writes nothing.
        SYNCS_DO_NOTHING: "syncs-do-nothing" from "disks that lie" = "disks acknowledge syncs and do nothing";
    }
}

crate::closed_list! {
    /// A kind of disk fault.
    DiskFault, "kind of disk fault", "write-eio|enospc|sync-eio|stall" {
        /// A write fails with EIO.
        WriteEio = "write-eio",
        /// A write fails with ENOSPC.
        NoSpace = "enospc",
        /// A sync fails with EIO. The bytes that it should write never reach the disk.
        SyncEio = "sync-eio",
        /// A sync takes 200 ms.
        Stall = "stall",
    }
}

/// A request for a run in an isolated process, which has namespaces of its own. `P` is the purpose of the run.
#[derive(Serialize, Deserialize)]
#[non_exhaustive]
pub struct Request<P> {
    plan: String,
    /// The options of the run.
    pub options: RunOptions,
    /// The purpose of the run.
    pub purpose: P,
}

impl<P> Request<P> {
    /// The request for a plan.
    pub fn new<S: System>(plan: &Plan<S>, options: &RunOptions, purpose: P) -> Self {
        Self { plan: plan.to_string(), options: options.clone(), purpose }
    }

    /// Parses the plan of the request.
    #[doc(hidden)]
    pub fn plan<S: System>(&self) -> Result<Plan<S>, PlanError> {
        Plan::parse(&self.plan, &Vocabulary::of::<S>())
    }

    /// Parses the plan of the request and passes it to `run`. If the plan cannot be parsed, the answer has no verdict.
    pub fn answer<S: System, M: Default>(&self, run: impl FnOnce(&Plan<S>) -> Answer<M>) -> Answer<M> {
        match self.plan() {
            Ok(plan) => run(&plan),
            Err(error) => Outcome::harness("plan", error.to_string()).into(),
        }
    }
}

/// The result of a run in an isolated process. That process cannot write the user's files, so the answer has their
/// contents.
#[derive(Serialize, Deserialize)]
#[non_exhaustive]
pub struct Answer<M> {
    /// The outcome.
    pub outcome: Outcome,
    events: Option<Vec<u8>>,
    trace: String,
    /// Further results, if the purpose asks for some.
    pub more: M,
}

/// JSON for a value with megabytes of text. `Value` prints with the optimised code of its own crate. `to_string` of
/// `serde_json` is generic, and would have the optimisation of this crate: none.
pub(crate) fn json_with_disks(value: &impl Serialize) -> String {
    serde_json::to_value(value).expect("the value is plain data").to_string()
}

impl<M: Default> From<Outcome> for Answer<M> {
    fn from(outcome: Outcome) -> Self {
        Self { outcome, events: None, trace: String::new(), more: M::default() }
    }
}

impl<M: Default> Answer<M> {
    /// The answer of a run that has ended. `trace` has all calls, if the options ask for them. After a violation, the
    /// outcome keeps the `state` for the command `open`.
    pub fn new<S: System, T: Serialize>(
        plan: &Plan<S>,
        ended: Ended,
        mut recorded: RecordedRun,
        trace: String,
        state: impl FnOnce() -> T,
    ) -> Self {
        let events = recorded.file.take();
        let mut outcome = Outcome::new(plan, ended, recorded);
        if outcome.verdict.class.is_violation() {
            outcome.state = Some(json_with_disks(&state()));
        }
        Self { outcome, events, trace, more: M::default() }
    }

    /// Returns the answer for a run whose isolated process or simulated machine has failed. It has no verdict.
    pub fn of_broken_machine(error: impl Display) -> Self {
        Outcome::harness("machine", error.to_string()).into()
    }

    /// Adds further results.
    #[must_use]
    pub fn with(self, more: M) -> Self {
        Self { more, ..self }
    }

    /// Writes the files that the options ask for.
    pub fn write_files(self, options: &RunOptions) -> Outcome {
        options.write_files(self.outcome, self.events.as_deref(), self.trace.as_bytes())
    }
}
