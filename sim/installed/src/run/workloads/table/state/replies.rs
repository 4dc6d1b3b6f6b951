//! Validates the results of the workers' calls, and adds them to the history.

use serde_json::Value;

use super::{PendingCall, WorkerPool, WorkerRole, counter_key, process_number, worker_id};
use crate::{
    client::results,
    facts::{Completion, Fact, Operation, frozen, json_to_text},
    log_tail::display_line,
    run::{
        components::{clients::OperationError, successes::FinishedCall},
        state::{Phase, RunState, Stop, fail},
        world::workload::WorkloadContext,
    },
    spec::{obligations::ObligationKind, workloads::Function},
};

impl WorkerPool {
    /// Handles a worker's report that its call returned. `value` is the result if `answer` is `Ok`, and the error
    /// otherwise.
    ///
    /// It normalises the result, counts it, adds it to the history, and saves it if the run may be waiting for it.
    /// A result of the wrong form stops the run.
    pub(super) fn end_call(
        &mut self,
        WorkloadContext { run, clients, .. }: &mut WorkloadContext<'_, '_>,
        worker: usize,
        answer: Completion,
        value: &Value,
        at_ns: u64,
    ) -> Result<(), Stop> {
        let Some(call) = self.workers[worker].pending.take() else { return Ok(()) };
        let PendingCall { number, function, argument, began_ns, is_calm } = call;
        clients.end_call(worker_id(worker), "", at_ns);
        let host = clients.get(worker_id(worker)).host();
        let is_proven = self.proven_functions.contains(&function);
        let reply = if answer == Completion::Ok {
            match results::normalize(self.table.kind, function, &argument, value) {
                Ok(result) => Ok(result),
                Err(error) if !is_proven => return fail("client-works", error.to_string()),
                // A probe's replica may be damaged.
                Err(error) if self.workers[worker].role == WorkerRole::Probe => Err(error.to_string()),
                Err(error) => return report_malformed_reply(run, host, function, &error.to_string()),
            }
        } else {
            Err(display_line(&json_to_text(value)))
        };
        if let (Function::Acquire, Ok(grant)) = (function, &reply) {
            self.reject_ambiguous_grant(value, grant)?;
        }

        // The run waits for every call except the random operations of the clients.
        let id = worker_id(worker);
        if run.phase() != Phase::Work || !matches!(self.workers[worker].role, WorkerRole::Client(_)) {
            clients.push_reply(id, reply.clone().map_err(OperationError::Reported));
        }
        clients.count_end(counter_key(function), is_calm, answer, reply.clone().err());
        let call =
            FinishedCall { began_ns, was_healthy: is_calm, has_worked: counter_key(function).has_worked(answer) };
        clients.count_call(run, ObligationKind::Function.qualified(function.as_str(), self.table.kind.as_str()), &call);

        if let Err(error) = &reply {
            run.print_log_line(Some(host), || format!("<{} fails> {error}", function.as_str()));
        }
        if !is_proven && reply.is_ok() && value.to_string().contains(char::is_numeric) {
            self.proven_functions.push(function);
        }
        let value = reply.unwrap_or_default().to_string();
        let operation = Operation::Returns { number, worker: process_number(worker), answer, value };
        match self.add_to_history(run, worker, host, at_ns, operation) {
            Err(Stop::Failed(failure)) if is_proven => report_malformed_reply(run, host, function, &failure.detail),
            added => added,
        }
    }

    /// Stops the run without a verdict if the user's `acquire` seems to signal a refused lease with a value such as 0.
    /// `grant` is the normalised form of `raw_result`.
    ///
    /// The Python module treats every result except `False` and `None` as a grant, so the worker would later release a
    /// lease that it does not hold. But if the very first grant was 0, then 0 is a valid fencing token.
    fn reject_ambiguous_grant(&mut self, raw_result: &Value, grant: &Value) -> Result<(), Stop> {
        if !results::has_content(grant) {
            return Ok(());
        }
        let first_grant = self.first_grant.get_or_insert_with(|| grant.clone());
        if *first_grant != 0 && results::looks_like_refusal(raw_result) {
            let remedy = "if another holder has the lease, it must return `False` or `None`";
            return fail(
                "client-works",
                format!("`acquire` gives {}; {remedy}", display_line(&raw_result.to_string())),
            );
        }
        Ok(())
    }

    /// Passes the start or the end of a worker's call to this pool's checker, and records it as an event of the
    /// simulated machine `host`. A probe's calls are left out. Stops the run without a verdict if the checker finds the
    /// event malformed.
    pub(super) fn add_to_history(
        &mut self,
        run: &mut RunState<'_>,
        worker: usize,
        host: usize,
        time_ns: u64,
        operation: Operation,
    ) -> Result<(), Stop> {
        if self.workers[worker].role == WorkerRole::Probe {
            return Ok(());
        }
        // The event is not recorded yet, so 0 stands in for its sequence number.
        if let Some(checker) = &mut self.checker
            && let Err(error) = checker.observe(0, time_ns, &operation)
        {
            return fail("client-works", format!("in the workload `{}`, {error}", self.table.kind.as_str()));
        }
        run.record_operation(host, time_ns, operation);
        Ok(())
    }
}

/// Reports a reply of the wrong form as a violation, because the function has returned proper ones before.
fn report_malformed_reply(run: &mut RunState<'_>, host: usize, function: Function, problem: &str) -> Result<(), Stop> {
    let hint = "its earlier replies were valid, so either the server is wrong or the client prints an error";
    let objection = format!("{problem}; {hint}").into();
    run.record_fact(host, Fact::Judged { objection, site: Some(frozen::malformed_reply(function.as_str())) });
    Err(Stop::Violated)
}
