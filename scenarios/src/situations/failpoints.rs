//! Generates the failpoint steps of random plans, including those that slow down or hang one component.

use harness::{Stream, plan::vocabulary};

use super::{
    focus::Focus,
    step_group::{StepGroup, Steps, any_duration},
};
use crate::{
    Store,
    plan::{
        Cluster, Nanos, Node, Plan, PlanBuilder,
        builder::{failpoint, one_of},
        knobs,
    },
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

/// Sets failpoints for the whole run, in one of three plans.
///
/// A quarter of all sites get an action, on one store or on all, and each action fires one time in
/// four.
pub fn add_permanent(builder: &mut PlanBuilder) {
    if builder.stream("failpoints").ratio(2, 3) {
        return;
    }
    let stores = builder.plan.setup.cluster.stores;
    for site in sites(&builder.plan).collect::<Vec<_>>() {
        let mut stream = builder.seed("site").split(site.name()).stream();
        if !stream.ratio(1, 4) {
            continue;
        }
        let action = match stream.below(3) {
            _ if !site.waits() => "25%return".to_owned(),
            0 if may_return(site) => "25%return".to_owned(),
            1 if site.waits() => "25%yield".to_owned(),
            _ if site.waits() => format!("25%sleep({}ms)", stream.range(1..=300)),
            _ => continue,
        };
        let is_everywhere = stream.ratio(1, 4);
        let one = stream.range(1..=stores);
        for number in (1..=stores).filter(|number| is_everywhere || *number == one) {
            builder.at(Nanos::ZERO, failpoint(&Cluster::store(number), site.name(), action.clone()));
        }
    }
}

/// Sets one failpoint for a while, on one store or on all.
pub fn temporary(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let sites: Vec<_> = sites(focus.plan).collect();
    let site = *stream.pick(&sites)?;
    let share = one_of(stream, &["", "", "50%", "1*", "2*"]);
    let action = match stream.below(4) {
        _ if !site.waits() => format!("{share}return"),
        0 if may_return(site) => format!("{share}return"),
        1 if site.waits() => "pause".to_owned(),
        _ if site.waits() => format!("{share}sleep({}ms)", any_duration(stream).0 / 1_000_000),
        _ => return None,
    };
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

/// Sets up to half of the failpoints of a component. Sites that cannot wait return an error
/// instead.
pub fn delay_components(
    plan: &Plan,
    nodes: &[Node],
    component: Option<&str>,
    lasting: Nanos,
    delay: &str,
    stream: &mut Stream,
) -> Steps {
    // Components with more sites are more likely.
    let components: Vec<&str> = sites(plan).map(failpoints::Site::component).collect();
    let any = *stream.pick(&components).expect("the store has failpoints");
    let component = component.unwrap_or(any);
    let mut some: Vec<_> = sites(plan).filter(|site| site.component() == component).collect();
    stream.shuffle(&mut some);
    some.truncate(stream.range(1..=(some.len() as u64).div_ceil(2)) as usize);
    let mut steps = Vec::new();
    for (node, site) in nodes.iter().flat_map(|node| some.iter().map(move |site| (node, *site))) {
        let action = if site.waits() { delay } else { "return" };
        steps.push((Nanos::ZERO, failpoint(node, site.name(), action)));
        steps.push((lasting, failpoint(node, site.name(), "off")));
    }
    steps
}

/// All sites that a run can reach. A disabled cache has none.
fn sites(plan: &Plan) -> impl Iterator<Item = &'static failpoints::Site> {
    let has_cache = plan.knobs.get(knobs::CACHE_ENABLED);
    vocabulary::sites::<Store>().filter(move |site| has_cache || site.component() != "cache")
}

/// Whether the failpoint may return an error.
fn may_return(site: &failpoints::Site) -> bool {
    !POINTS_ONLY_WAIT.iter().any(|(name, _)| *name == site.name())
}
