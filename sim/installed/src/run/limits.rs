//! Records the [limits](harness::limits) that apply to a run.

use harness::{
    Outcome, Plan,
    evidence::{Row, Term},
    limits::Limit,
};
use histories::workload::Kind;

use crate::{
    runners::Runner,
    spec::{
        Installed, faults::lacks_optional_faults, settings::StoredData, steps::StepKind, terms::ExcuseTerm, workloads,
    },
};

pub fn record(plan: &Plan<Installed>, result: &mut Outcome) {
    let system = &plan.setup;
    let has_step = |kinds: &[StepKind]| plan.steps.iter().any(|step| kinds.contains(&step.action.step_kind()));
    let has_shards = system.nodes.iter().any(|node| node.stores == StoredData::Part);
    let excuses_exits = |excuse: &Term| {
        use ExcuseTerm::{DiskError, FailedCall, InjectedPanic, Watchdog};
        matches!(ExcuseTerm::from_term(excuse), Some(DiskError | FailedCall | InjectedPanic | Watchdog))
    };
    let has_excuse = result.evidence.rows().any(|(row, _)| matches!(row, Row::Excuse(it) if excuses_exits(it)));
    let limits = [
        (Limit::MemoryOrder, true),
        (Limit::OptionalFaults, lacks_optional_faults(system)),
        (Limit::MappedFiles, has_step(&[StepKind::DiskFault, StepKind::DiskFull, StepKind::FailedCall])),
        (Limit::LateLoops, !system.nodes.is_empty()),
        (Limit::LogFiles, system.nodes.iter().any(|node| !node.logs.is_empty())),
        (Limit::InventedKeys, system.client.has_program() && system.client.dump.is_none()),
        (Limit::BankTransfers, workloads::selected_table(plan).is_some_and(|table| table.kind == Kind::Bank)),
        (Limit::ShardCopies, has_shards && !system.operator.states.is_empty()),
        (Limit::TestScripts, system.test.as_ref().is_some_and(|test| Runner::detect(test).0.is_script())),
        (Limit::Excuses, has_excuse),
    ];
    result.evidence.extend(limits.into_iter().filter(|(_, applies)| *applies).map(|(limit, _)| (Row::Limit(limit), 1)));
}
