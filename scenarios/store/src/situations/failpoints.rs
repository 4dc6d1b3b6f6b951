//! Generates the failpoint steps of random plans, including those that slow down or hang one component.

use harness::{Stream, plan::vocabulary};

use super::{
    focus::Focus,
    step_group::{StepGroup, Steps},
};
use crate::{
    Store,
    plan::{Cluster, Nanos, Node, Plan, PlanBuilder, builder::failpoint, knobs},
    sim_env::runner::random::Failpoints,
};

/// Failpoints that only delay, with the reasons. Their action `return` is not used.
pub const POINTS_ONLY_WAIT: &[(&str, &str)] = &[
    ("engine-before-flush", "`return` is a failed write, which only a disk fault may cause"),
    ("engine-before-manifest", "`return` is a failed write, which only a disk fault may cause"),
    ("engine-after-wal-append", "`return` is a failed write, which only a disk fault may cause"),
    ("engine-before-blob-sync", "`return` is a failed write, which only a disk fault may cause"),
    ("engine-before-ingest", "`return` is a failed write, which only a disk fault may cause"),
    ("snapshot-before-apply", "`return` is a failed read that stops the store, which only a disk fault may cause"),
];

/// About the most failpoints that slow one component down, summed over all processes.
const SITES_MAX: usize = 5;

/// Sets failpoints for the whole run, in one of three plans.
pub fn add_permanent(builder: &mut PlanBuilder) {
    if builder.stream("failpoints").ratio(2, 3) {
        return;
    }
    for (number, site, action) in
        sites(&builder.plan).permanent(builder.seed("site"), builder.plan.setup.cluster.stores)
    {
        builder.at(Nanos::ZERO, failpoint(&Cluster::store(number), site.name(), action));
    }
}

/// Sets one failpoint for a while, on one store or on all.
pub fn temporary(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let (site, action) = sites(focus.plan).temporary(stream)?;
    let lasting = Nanos::millis(stream.range(200..=4_000));
    let nodes = if stream.ratio(1, 3) { focus.stores() } else { vec![focus.store(stream)] };
    let off = |node: &Node| (lasting, failpoint(node, site.name(), "off"));
    let on = |node: &Node| (Nanos::ZERO, failpoint(node, site.name(), action.as_str()));
    let steps: Steps = nodes.iter().map(on).chain(nodes.iter().map(off)).collect();
    Some(steps.into())
}

/// One component of a process hangs for a while, like a thread that gets no processor time.
pub fn hang_component(plan: &Plan, node: &Node, lasting: Nanos, stream: &mut Stream) -> Steps {
    delay_components(plan, std::slice::from_ref(node), None, lasting, "pause", stream)
}

/// One component of some processes is slow for a while.
pub fn slow_component(
    plan: &Plan,
    nodes: &[Node],
    component: Option<&str>,
    lasting: Nanos,
    stream: &mut Stream,
) -> Steps {
    let slow = format!("sleep({}ms)", stream.range(20..=900));
    delay_components(plan, nodes, component, lasting, &slow, stream)
}

/// Sets some of the failpoints of a component. Sites that cannot wait return an error
/// instead.
pub fn delay_components(
    plan: &Plan,
    nodes: &[Node],
    component: Option<&str>,
    lasting: Nanos,
    delay: &str,
    stream: &mut Stream,
) -> Steps {
    let mut some = sites(plan).of_component(component, delay, stream);
    // Most sites are reached only by rare work, so further ones would rarely fire.
    some.truncate(SITES_MAX.div_ceil(nodes.len().max(1)));
    let mut steps = Vec::new();
    for (node, (site, action)) in nodes.iter().flat_map(|node| some.iter().map(move |site| (node, site))) {
        steps.push((Nanos::ZERO, failpoint(node, site.name(), action)));
        steps.push((lasting, failpoint(node, site.name(), "off")));
    }
    steps
}

/// All sites that a run can reach. A disabled cache has none.
fn sites(plan: &Plan) -> Failpoints {
    let has_cache = plan.knobs.get(knobs::CACHE_ENABLED);
    let sites = vocabulary::sites::<Store>().filter(|site| has_cache || site.component() != "cache");
    Failpoints::new(sites.collect(), POINTS_ONLY_WAIT.iter().map(|(name, _)| *name).collect())
}
