//! The types shared by the systems that run on simulated Linux machines: installed programs and storage libraries.
//!
//! Each of their runs takes place in an *isolated process*, which has its own Linux namespaces. The worker sends that
//! process a [`Request`], and [`Answer`] is a ready-made response type. This module also defines the disk faults that
//! their plans can inject.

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

/// The message that asks an isolated process (a child with its own namespaces) to run a plan.
#[derive(Serialize, Deserialize)]
pub struct Request<P> {
    /// The plan as TOML text.
    plan: String,
    /// The options for the run.
    pub options: RunOptions,
    /// The system-specific part of the request, which says what the run is for.
    pub purpose: P,
}

impl<P> Request<P> {
    /// Creates the request to run `plan`.
    pub fn new<S: System>(plan: &Plan<S>, options: &RunOptions, purpose: P) -> Self {
        Self { plan: plan.to_string(), options: options.clone(), purpose }
    }

    /// Parses the request's plan.
    pub fn plan<S: System>(&self) -> Result<Plan<S>, PlanError> {
        Plan::parse(&self.plan, &Vocabulary::of::<S>())
    }

    /// Parses the request's plan and passes it to `run`. If parsing fails, returns an answer with a harness error
    /// instead.
    pub fn answer<S: System, M: Default>(&self, run: impl FnOnce(&Plan<S>) -> Answer<M>) -> Answer<M> {
        match self.plan() {
            Ok(plan) => run(&plan),
            Err(error) => Outcome::harness("plan", error.to_string()).into(),
        }
    }
}

/// The response of an isolated process to a [`Request`]. That process cannot write to the user's files, so it returns
/// the contents of the event file and the trace for the worker to write.
#[derive(Serialize, Deserialize)]
pub struct Answer<M> {
    /// The outcome of the run.
    pub outcome: Outcome,
    /// The contents of the event file, if the options asked for one.
    events: Option<Vec<u8>>,
    /// The contents of the trace file.
    trace: String,
    /// System-specific results, if the request's purpose asks for any.
    pub more: M,
}

/// Returns the JSON for a value that contains megabytes of text, such as disk images, faster than
/// `serde_json::to_string` would.
///
/// `to_string` is generic, so it would be compiled as part of this crate, without optimisation. Printing a
/// `serde_json::Value` runs the optimised code in `serde_json` itself.
pub fn large_value_to_json(value: &impl Serialize) -> String {
    serde_json::to_value(value).expect("the value is plain data").to_string()
}

impl<M: Default> From<Outcome> for Answer<M> {
    fn from(outcome: Outcome) -> Self {
        Self { outcome, events: None, trace: String::new(), more: M::default() }
    }
}

impl<M: Default> Answer<M> {
    /// Creates the answer for a finished run. `trace` lists all system calls, if the options ask for that.
    ///
    /// `state` is called only after a violation. It returns what the `open` command needs to start a program on the
    /// failed run's data, such as the disks.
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
            outcome.state = Some(large_value_to_json(&state()));
        }
        Self { outcome, events, trace, more: M::default() }
    }

    /// Creates an answer with a harness error, for a run whose isolated process or simulated machine failed.
    pub fn of_broken_machine(error: impl Display) -> Self {
        Outcome::harness("machine", error.to_string()).into()
    }

    /// Sets the system-specific results.
    #[must_use]
    pub fn with(self, more: M) -> Self {
        Self { more, ..self }
    }

    /// Writes the event file and the trace, if the options ask for them. Returns the run's outcome, or a harness error
    /// if a write fails.
    pub fn write_files(self, options: &RunOptions) -> Outcome {
        options.write_files(self.outcome, self.events.as_deref(), self.trace.as_bytes())
    }
}
