//! Ages a plan's stores before its first step, so that their tables span several levels and compactions have dropped
//! deleted keys.
//!
//! Most runs are so short that all data is still in memory. In an aged plan, clients first write and delete for a while
//! without faults. Small memtables and tables, and a safe point that trails closely, make this period resemble days of
//! operation.

use harness::Stream;

use crate::{
    plan::{Nanos, Plan, Size, builder::one_of, knobs},
    situations::step_group::{Start, StepGroup, delayed},
};

/// The time before the first step.
pub(super) const AGE: Nanos = Nanos::secs(3);

/// Changes the workload and the knobs, so that data ages fast.
pub(super) fn prepare(plan: &mut Plan, stream: &mut Stream) {
    let workload = &mut plan.setup.workload;
    (workload.clients, workload.rate) = (workload.clients.max(4), stream.range(80..=120));
    (workload.keys, workload.value_bytes) = (workload.keys.max(64), [64, one_of(stream, &[512, 1_024])]);
    (workload.mix.put, workload.mix.delete) = (workload.mix.put.max(100), workload.mix.delete.max(40));
    let knobs = &mut plan.knobs;
    knobs.set(knobs::ENGINE_MEMTABLE, Size::kib(one_of(stream, &[4, 8])));
    knobs.set(knobs::ENGINE_TABLE, Size::kib(one_of(stream, &[2, 4])));
    knobs.set(knobs::ENGINE_LEVEL0_TABLES, 2);
    knobs.set(knobs::ENGINE_LEVEL1, Size::kib(4));
    knobs.set(knobs::ENGINE_LEVEL_RATIO, 2);
    for often in [knobs::PD_SAFE_POINT_RETENTION, knobs::PD_TICK, knobs::PD_STORE_HEARTBEAT] {
        knobs.set(often, Nanos::millis(stream.range(100..=300)));
    }
}

/// Lets a group begin after the data has aged. Facts before that do not count.
pub(super) fn postpone((start, mut group): (Start, StepGroup)) -> (Start, StepGroup) {
    match start {
        Start::At(at) => (Start::At(Nanos(at.0 + AGE.0)), group),
        Start::Fact(on, wait) => {
            group.then.insert(0, (on, delayed(wait, std::mem::take(&mut group.steps))));
            (Start::At(AGE), group)
        }
    }
}
