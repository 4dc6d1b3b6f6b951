//! Decides when each group of steps begins.
//!
//! Most groups begin at a fixed time, some of them in bursts. The others begin when a process reports a fact, because
//! some states occur only if something happens at exactly that point. In some plans, groups also begin shortly after
//! others, so that their effects collide.
//!
//! Other states occur only if nothing happens for a while: stores compact their logs, regions hibernate, and repairs
//! finish. So plans without a theme have quiet periods, and pauses after disruptive faults such as crashes and
//! partitions. Neither affects groups that wait for facts.

use std::collections::BTreeSet;

use harness::{Seed, Stream};

use super::{ScheduledGroup, theme::Theme, topology::TopologyChange};
use crate::{
    plan::{Cluster, FactSpec, Nanos, Node, On, Plan, PlanBuilder, builder::one_of, knobs},
    situations::{
        effects,
        facts::{FREQUENT, nth, usual_facts},
        step_group::Start,
    },
};

/// Whether a process of this plan can report a fact. Waiting for others is useless.
pub(super) fn can_occur(plan: &Plan, changes: &[TopologyChange], fact: &str) -> bool {
    let is_of_recovery = ["recovery-", "force-leader-", "demotion-"].iter().any(|family| fact.starts_with(family));
    let has_recovery = changes.iter().any(|change| change.recovers());
    (plan.knobs.get(knobs::CACHE_ENABLED) || !fact.starts_with("cache-")) && (has_recovery || !is_of_recovery)
}

/// Makes the groups that wait for a fact wait for one that a timed step causes, or that occurs all the time.
pub(super) fn await_only_effects(groups: &mut [ScheduledGroup], seed: Seed) {
    let timed = groups.iter().filter(|group| matches!(group.start, Start::At(_)));
    let actions = timed.flat_map(|group| &group.group.steps).map(|(_, action)| action);
    let caused: BTreeSet<&str> = actions.flat_map(effects::of).copied().collect();
    let likely: Vec<&str> = caused.into_iter().chain(FREQUENT).collect();
    for ScheduledGroup { name: (kind, number), start, .. } in groups.iter_mut().filter(|group| !group.is_fixed) {
        let Start::Fact(on, _) = start else { continue };
        if !likely.contains(&on.fact.as_str()) {
            *on = On::new(one_of(&mut seed.split(*kind).split(*number).stream(), &likely), on.within);
        }
        if !FREQUENT.contains(&on.fact.as_str()) {
            (on.node, on.nth) = (None, 1);
        }
    }
}

/// Draws when groups begin.
pub(super) struct Schedule {
    /// Whether few other steps interfere with the topology changes.
    pub is_undisturbed: bool,
    last_ms: u64,
    /// The beginnings of the bursts. If there are any, all timed groups begin in a burst.
    bursts_ms: Vec<u64>,
    /// Periods in which no group begins.
    quiet: Vec<(Nanos, Nanos)>,
    /// The pause after a crash or a partition.
    pause: Nanos,
    /// Of eight groups, this many wait for a fact.
    on_facts: u64,
    /// Of eight groups, this many begin shortly after another one.
    collisions: u64,
    stores: u64,
    facts: Vec<FactSpec>,
}

impl Schedule {
    pub(super) fn draw(builder: &PlanBuilder, changes: &[TopologyChange], theme: Option<&Theme>) -> Schedule {
        let (plan, mut stream) = (&builder.plan, builder.stream("moments"));
        let (has_theme, is_undisturbed) = (theme.is_some(), theme.is_some_and(Theme::is_undisturbed));
        let last_ms = plan.setup.workload.lasting.0 / 1_000_000;
        let mut quiet = Vec::new();
        let quiet_periods = if has_theme { 0 } else { stream.below(3) };
        for _ in 0..quiet_periods {
            let from = stream.range(0..=last_ms);
            quiet.push((Nanos::millis(from), Nanos::millis(from + stream.range(500..=last_ms / 3))));
        }
        let pause =
            if !has_theme && stream.ratio(1, 2) { Nanos::millis(stream.range(200..=3_000)) } else { Nanos::ZERO };
        let bursts = if stream.ratio(1, 3) { stream.range(1..=3) } else { 0 };
        let bursts_ms = (0..bursts).map(|_| stream.range(100..=last_ms)).collect();
        let mut facts = usual_facts();
        facts.retain(|fact| can_occur(plan, changes, fact.name));
        let on_facts = one_of(&mut stream, &[0, 1, 2, 4]);
        let collisions = one_of(&mut stream, &[0, 0, 2, 4]);
        let stores = plan.setup.cluster.stores;
        Schedule { is_undisturbed, last_ms, bursts_ms, quiet, pause, on_facts, collisions, stores, facts }
    }

    /// Lets every group collide that is allowed to.
    #[cfg(test)]
    pub(super) fn always_colliding(self) -> Schedule {
        Schedule { collisions: 8, ..self }
    }

    pub(super) fn draw_start(&self, stream: &mut Stream) -> Start {
        if stream.ratio(self.on_facts, 8) {
            let node = stream.ratio(1, 2).then(|| Cluster::store(stream.range(1..=self.stores)));
            return self.draw_fact(node, |_| true, stream);
        }
        self.draw_time(stream)
    }

    /// Draws when a topology change begins. If nothing else interferes, it begins when the first
    /// steps have taken effect, and has time to end.
    pub(super) fn draw_change(&self, stream: &mut Stream) -> Start {
        match self.is_undisturbed {
            true => Start::At(Nanos::millis(stream.range(self.last_ms / 4..=self.last_ms / 2))),
            false => self.draw_start(stream),
        }
    }

    /// Draws the start of a situation from its place in the sequence of a theme.
    pub(super) fn draw_round(&self, (part, of): (u64, u64), stream: &mut Stream) -> Start {
        Start::At(Nanos::millis(self.last_ms * part / of + stream.range(100..=500)))
    }

    pub(super) fn draw_time(&self, stream: &mut Stream) -> Start {
        let anywhere = stream.range(100..=self.last_ms);
        let after = stream.range(0..=1_500);
        let at = stream.pick(&self.bursts_ms).map_or(anywhere, |burst| burst + after);
        Start::At(Nanos::millis(at.min(self.last_ms)))
    }

    /// Waits for a random fact whose name `is_suitable`.
    pub(super) fn draw_fact(&self, node: Option<Node>, is_suitable: fn(&str) -> bool, stream: &mut Stream) -> Start {
        let names: Vec<&str> = self.facts.iter().map(|fact| fact.name).filter(|name| is_suitable(name)).collect();
        let fact = one_of(stream, &names);
        let is_of_pd = self.facts.iter().any(|spec| spec.name == fact && spec.component == "placement");
        let (node, nth) = (node.filter(|_| !is_of_pd), nth(fact, stream));
        let wait = if stream.ratio(1, 2) { Nanos::ZERO } else { Nanos::millis(stream.range(1..=400)) };
        Start::Fact(On { node, nth, ..On::new(fact, Nanos::millis(self.last_ms)) }, wait)
    }

    /// Moves some groups to shortly after another one.
    ///
    /// Each group draws a number for every other group and collides with the one that has the least
    /// number. So another group in the plan affects only those that collide with it.
    pub(super) fn add_collisions(&self, groups: &mut [ScheduledGroup], seed: Seed) {
        let by_name = |seed: Seed, (name, number): (&'static str, u64)| seed.split(name).split(number);
        for position in 0..groups.len() {
            let own = by_name(seed, groups[position].name);
            let stream = &mut own.stream();
            let wait = Nanos::millis(match stream.below(3) {
                0 => stream.range(0..=20),
                1 => stream.range(10..=200),
                _ => stream.range(100..=1_000),
            });
            if !stream.ratio(self.collisions, 8) || groups[position].is_fixed {
                continue;
            }
            let chance = |other: &usize| by_name(own.split("with"), groups[*other].name).value();
            let others = (0..groups.len()).filter(|other| *other != position);
            let Some(with) = others.min_by_key(chance) else { continue };
            groups[position].start = match &groups[with].start {
                Start::At(at) => Start::At(Nanos(at.0 + wait.0)),
                Start::Fact(on, first) => Start::Fact(on.clone(), Nanos(first.0 + wait.0)),
            };
        }
    }

    /// Removes groups that begin in a quiet period or too soon after a shock. Sorts the others by
    /// time.
    pub(super) fn without_quiet_periods(&self, mut groups: Vec<ScheduledGroup>) -> Vec<ScheduledGroup> {
        groups.sort_by_key(|group| match group.start {
            Start::At(at) => at,
            Start::Fact(..) => Nanos::secs(3_600),
        });
        let mut paused_until = Nanos::ZERO;
        groups.retain(|group| {
            let Start::At(at) = group.start else { return true };
            let is_quiet = self.quiet.iter().any(|(from, to)| (*from..*to).contains(&at));
            if !group.is_topology_change && (is_quiet || at < paused_until) {
                return false;
            }
            if group.is_shock {
                paused_until = Nanos(at.0 + self.pause.0);
            }
            true
        });
        groups
    }
}
