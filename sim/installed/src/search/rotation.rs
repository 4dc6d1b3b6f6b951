//! Rotations: plans that take one machine after another out of the cluster, to force several elections in a row.
//!
//! In each *phase*, one machine is unavailable, usually the leader. The others process a few writes, and the next phase
//! starts as soon as the machine is back. So each leader leaves unacknowledged entries behind, and the next majority
//! depends on a machine that only just returned or restarted. A check follows each series of a few phases.

use harness::{Plan, plan::Nanos};

use super::{
    builder::{HARD_CRASHES, PlanBuilder},
    chain::{Chain, UNTIL_HEALED},
    log_uniform_time,
};
use crate::spec::{
    Installed, knobs,
    operator::{BUSIEST_TARGETS, SAME},
    settings::SearchPart,
    steps::{Action, Isolation, StepKind, Target},
};

/// A plan that takes out one leader after another has one series of such changes per this much of the fault phase, but
/// at least one and at most two.
const TIME_PER_SERIES: Nanos = Nanos::secs(12);

/// The lengths, in seconds, from which a plan picks the idle period that follows its leader changes. They let the
/// programs' timers expire.
const IDLE_SECONDS: [u64; 4] = [70, 70, 130, 310];

/// A network fault under which a leader still accepts requests but cannot complete them. A rotation plan can inject it
/// before it isolates the leader completely.
#[derive(Clone, Copy)]
struct PartialIsolation {
    isolation: Isolation,
    /// The kind of fault that the system file must allow in addition to `isolate`.
    required_fault: StepKind,
    /// The longest time before the complete isolation follows.
    duration_max: Nanos,
}

/// Cuts the leader off from its peers, and leaves the clients on its side.
const WITH_CLIENTS: PartialIsolation = PartialIsolation {
    isolation: Isolation::WithClients,
    required_fault: StepKind::Partition,
    duration_max: Nanos::secs(12),
};

/// Blocks the messages that the leader's peers send to it, but not those that it sends.
const INBOUND_BLOCKED: PartialIsolation =
    PartialIsolation { isolation: Isolation::Deaf, required_fault: StepKind::Cut, duration_max: Nanos::secs(4) };

impl PlanBuilder<'_> {
    /// Adds the steps of a plan in the `Rotation` family, which takes out one leader after another. Plans with an even
    /// `number` then idle for minutes, and the others keep the leader out for more writes.
    pub fn add_rotation_steps(&mut self, plan: &mut Plan<Installed>, number: u64) {
        let nodes = self.faultable_nodes();
        let series_count = (self.fault_phase.0 / TIME_PER_SERIES.0).clamp(1, 2);
        let mut chain = Chain::new(self);

        for _ in 0..series_count {
            chain.work_with_mild_fault();
            let phase_count = chain.builder.pick(&[2, 3, 3, 3, 3, 4]);
            for phase in 1..=phase_count {
                let is_last = phase == phase_count;
                chain.rotation_phase(is_last);
            }
            chain.check();
        }

        if number.is_multiple_of(2) && chain.builder.system.searches_with(SearchPart::Idling) {
            // This outage comes after the series, because a restart would clear the timers that it sets.
            chain.work_briefly();
            let node = Target::new(chain.builder.pick(&nodes));
            if let Some(outage) = chain.builder.pick_outage(node, Nanos::secs(8)) {
                chain.then(outage);
            }
            let idle_time = Nanos::secs(chain.builder.pick(&IDLE_SECONDS));
            chain.idle_in_overtime(idle_time);
        } else {
            // Clients that avoid the old leader would not see its stale reads.
            plan.knobs.set(knobs::IMPATIENT, false);
            chain.work_briefly();
            chain.work_without_leader(16);
        }
        chain.finish_with_crash(&nodes[..1]);
    }
}

impl Chain<'_, '_> {
    /// Appends steps that take one machine, usually the leader, out of the cluster for a few writes, and then heal all
    /// faults.
    ///
    /// The last phase of a series (`is_last`) usually also crashes all machines before the writes, so that only what is
    /// on their disks counts.
    pub fn rotation_phase(&mut self, is_last: bool) {
        let crash_kinds = self.builder.allowed_among(&HARD_CRASHES);
        let crashes_all = self.builder.stream.ratio(if is_last { 7 } else { 0 }, 8);
        let picked_kind = self.builder.stream.pick(&crash_kinds).copied();
        let crash_kind = if crashes_all { picked_kind } else { None };

        self.take_out_one_machine(crash_kind);
        if let Some(kind) = crash_kind {
            self.crash(kind, &self.builder.faultable_nodes());
        }

        let writes = self.builder.pick(&[1, 1, 1, 2, 4]);
        self.then(Action::Work { writes, lasting: Nanos::secs(10) });
        self.then(Action::Heal { node: None });
    }

    /// Appends steps that take the leader out of the cluster until the clients complete `writes` writes, and then heal
    /// all faults. Appends nothing if the system file allows no suitable fault.
    pub fn work_without_leader(&mut self, writes: u64) {
        let leader = self.builder.pick_leader();
        if let Some(outage) = self.builder.pick_outage(leader, UNTIL_HEALED) {
            self.then(outage);
            self.then(Action::Work { writes, lasting: Nanos::secs(12) });
            self.then(Action::Heal { node: None });
        }
    }

    /// Appends a step that lets the whole cluster process a few writes. Half of the time, a mild fault precedes it,
    /// such as a clock jump or a connection reset.
    fn work_with_mild_fault(&mut self) {
        let kinds = self.builder.allowed_among(&[
            StepKind::Clock,
            StepKind::Reset,
            StepKind::Forget,
            StepKind::SlowLink,
            StepKind::Stall,
        ]);
        if let Some(kind) = self.builder.stream.pick(&kinds).copied()
            && self.builder.stream.ratio(1, 2)
        {
            let node = self.builder.pick_target();
            let action = self.builder.fault_action(kind, node, Nanos::secs(1));
            self.then(action);
        }
        self.work_briefly();
    }

    /// Appends steps that make the leader or the second-busiest machine unavailable until the next `heal` step. A
    /// leader may first be partially isolated, so that it accepts requests that it cannot complete.
    ///
    /// `upcoming_crash` is the kind of crash that the caller injects into all machines next, if any.
    fn take_out_one_machine(&mut self, upcoming_crash: Option<StepKind>) {
        // Before a power loss, prefer the follower. The next majority then has only the entries that the leader synced.
        let leader_eighths = if upcoming_crash == Some(StepKind::PowerLoss) { 2 } else { 7 };
        let is_leader = self.builder.stream.ratio(leader_eighths, 8);
        let [_, second_busiest] = BUSIEST_TARGETS;
        let node = if is_leader { self.builder.pick_leader() } else { Target::new(second_busiest) };

        let partial = self.builder.pick(&[Some(WITH_CLIENTS), Some(INBOUND_BLOCKED), Some(INBOUND_BLOCKED), None]);
        let can_isolate_leader = upcoming_crash.is_none() && is_leader && self.builder.allows(StepKind::Isolate);
        if let Some(PartialIsolation { isolation, required_fault, duration_max }) = partial
            && can_isolate_leader
            && self.builder.allows(required_fault)
        {
            let lasting = log_uniform_time(&mut self.builder.stream, Nanos(duration_max.0 / 4)..=duration_max);
            self.then(Action::Isolate { node, lasting, how: isolation });
            self.delay(lasting);
            self.then(Action::Isolate { node: Target::new(SAME), lasting: UNTIL_HEALED, how: Isolation::Alone });
        } else {
            let outage = self.builder.pick_outage(node, UNTIL_HEALED);
            self.then(outage.unwrap_or(Action::Mark {}));
        }
    }
}
