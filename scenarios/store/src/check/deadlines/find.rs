//! Finds the unfinished jobs of each kind of work in the deadline table.

use failpoints::mark;
use node::region::{Peer, Region, RegionId, Role, StoreId, has_majority};

use super::{Job, Needs, view::View};
use crate::{
    check::context::{
        health::Condition,
        jobs::{Log, ProcessJobs},
    },
    event::NodeId,
    plan::knobs,
    site::check as site,
};

fn job(node: NodeId, region: RegionId, progress: u64) -> Job {
    Job { node, region, progress }
}

fn log(view: &View<'_>, node: NodeId, region: RegionId) -> Log {
    view.context.jobs().processes.get(&node).and_then(|jobs| jobs.logs.get(&region)).copied().unwrap_or_default()
}

/// The jobs that `find` returns for each region with a healthy leader.
fn of_leaders<J: IntoIterator<Item = Job>>(view: &View<'_>, find: impl Fn(&Region, NodeId) -> J) -> Vec<Job> {
    view.regions.values().filter_map(|region| Some(find(region, view.leader(region)?))).flatten().collect()
}

/// The region and progress of the jobs that `find` returns for each store that serves requests.
fn of_stores<'a, J>(view: &View<'a>, find: impl Fn(NodeId, &'a ProcessJobs) -> J) -> Vec<Job>
where
    J: IntoIterator<Item = (RegionId, u64)>,
{
    let all = view
        .context
        .processes()
        .serving()
        .filter_map(|(node, _)| Some((node, view.context.jobs().processes.get(&node)?)));
    all.flat_map(|(node, jobs)| find(node, jobs).into_iter().map(move |(region, mark)| job(node, region, mark)))
        .collect()
}

/// The same for the placement driver.
fn of_placement(view: &View<'_>, jobs: impl IntoIterator<Item = (RegionId, u64)>) -> Vec<Job> {
    let Some(node) = view.context.jobs().placement.node else { return Vec::new() };
    jobs.into_iter().map(|(region, progress)| job(node, region, progress)).collect()
}

fn stores<'a>(view: &View<'a>, state: &'a str) -> impl Iterator<Item = StoreId> + use<'a> {
    let all = view.context.jobs().placement.stores.iter();
    all.filter(move |(_, other)| other.as_str() == state).map(|(store, _)| *store)
}

fn is_tiflash(view: &View<'_>, store: StoreId) -> bool {
    view.context.processes().node_of(store).is_some_and(|node| view.context.node_name(node).starts_with("tiflash-"))
}

fn peers_on(view: &View<'_>, store: StoreId) -> u64 {
    view.regions.values().filter(|region| region.peer_on(store).is_some()).count() as u64
}

/// A leader notices a hung disk only when it writes. A hibernated region notices a partition only at its next request.
pub(super) fn elections(view: &View<'_>) -> Vec<Job> {
    let needs_election = |region: &Region| {
        let nodes = || region.peers.iter().filter_map(|peer| view.node_of(peer));
        let is_idle_leader = |node| {
            let leads = view.context.processes().replica(node, region.id).is_some_and(|replica| replica.leads);
            leads && view.context.health().disk_hangs(node) && !log(view, node, region.id).waits_for_disk
        };
        let replica = |node| view.context.processes().replica(node, region.id);
        let works = |node| view.context.health().works_from_ns(node).is_some();
        let leads_and_works = |node| replica(node).is_some_and(|it| it.leads) && works(node);
        let is_cut_off = |node| works(node) && view.context.health().condition(node) == Condition::Gone;
        // A leader that is cut off may wake up and step down, and its followers cannot know that.
        let has_unseen_leader = nodes().all(works) && nodes().any(is_cut_off);
        let seen = nodes().filter(|node| !(has_unseen_leader && is_cut_off(*node)));
        let is_asleep =
            seen.filter_map(replica).all(|it| it.hibernates) && (has_unseen_leader || nodes().any(leads_and_works));
        let node = nodes().find(|node| view.is_healthy(*node))?;
        let lacks_leader = view.leader(region).is_none() && !nodes().any(is_idle_leader) && !is_asleep;
        let election = lacks_leader.then(|| job(node, region.id, 0))?;
        if has_candidate(view, region) {
            return Some(election);
        }
        let seems_possible = || view.free_from_ns(Needs::Majority, election).is_some();
        mark!(view.context.marks(), site::VOTERS_DO_NOT_KNOW_THEIR_MAJORITY, seems_possible());
        None
    };
    view.regions.values().filter_map(|region| needs_election(region)).collect()
}

/// Whether the newest membership that a healthy voter knows has a healthy majority. A leader may be cut off right after
/// it has committed a change, and the others then count their votes by the earlier membership.
fn has_candidate(view: &View<'_>, region: &Region) -> bool {
    let healthy_node = |peer: &Peer| view.node_of(peer).filter(|node| view.is_healthy(*node));
    let voters = region.peers.iter().filter(|peer| peer.role() != Role::Learner).filter_map(healthy_node);
    let known = voters.filter_map(|node| view.context.processes().replica(node, region.id)?.region.as_ref());
    let newest = known.filter(|known| known.is_initialized()).max_by_key(|known| known.epoch.conf_ver);
    newest.is_none_or(|newest| has_majority(newest, |peer| healthy_node(peer).is_none(), false))
}

pub(super) fn commands(view: &View<'_>) -> Vec<Job> {
    of_leaders(view, |region, leader| {
        let Log { appended, applied, .. } = log(view, leader, region.id);
        (applied < appended).then(|| job(leader, region.id, applied))
    })
}

pub(super) fn lagging_peers(view: &View<'_>) -> Vec<Job> {
    let is_member =
        |store| view.context.jobs().placement.stores.get(&store).is_some_and(|it| it.as_str() != "tombstone");
    of_leaders(view, |region, leader| {
        let lagging = region.peers.iter().filter(|peer| is_member(peer.store)).filter_map(|peer| {
            let node = view.node_of(peer)?;
            view.context.processes().get(node)?.serves_since_ns?;
            let applied =
                if view.context.processes().runs(region.id, peer) { log(view, node, region.id).applied } else { 0 };
            (applied < log(view, leader, region.id).applied).then(|| job(node, region.id, applied))
        });
        lagging.collect::<Vec<_>>()
    })
}

pub(super) fn joint_changes(view: &View<'_>) -> Vec<Job> {
    of_leaders(view, |region, leader| {
        let is_joint = region.peers.iter().any(|peer| matches!(peer.role(), Role::IncomingVoter | Role::DemotingVoter));
        is_joint.then(|| job(leader, region.id, region.epoch.conf_ver))
    })
}

pub(super) fn merges(view: &View<'_>) -> Vec<Job> {
    let exists = |job: &Job| view.context.processes().replica(job.node, job.region).is_some();
    let all = of_stores(view, |_, jobs| jobs.merges.iter().map(|(region, mark)| (*region, *mark)));
    all.into_iter().filter(exists).collect()
}

pub(super) fn stale_peers(view: &View<'_>) -> Vec<Job> {
    of_stores(view, |node, _| {
        let peers = view.context.processes().get(node).into_iter().flat_map(|process| &process.peers);
        let is_wanted = |region, peer| view.regions.get(&region).is_some_and(|region| region.peer(peer).is_some());
        peers.map(|(region, it)| (*region, it.peer)).filter(move |(region, peer)| !is_wanted(*region, *peer))
    })
}

pub(super) fn unreported_regions(view: &View<'_>) -> Vec<Job> {
    of_leaders(view, |region, leader| {
        let own = view.context.processes().replica(leader, region.id)?.region.as_ref()?.epoch;
        let known = view.context.records().region(region.id)?.epoch;
        let is_older = known.version < own.version || known.conf_ver < own.conf_ver;
        is_older.then(|| job(leader, region.id, known.version + known.conf_ver))
    })
}

fn snapshots(view: &View<'_>, builds: bool) -> Vec<Job> {
    of_stores(view, |_, jobs| {
        let uses = jobs.snapshots.iter().filter(move |(_, _, purpose, _)| (purpose.as_str() == "generating") == builds);
        uses.map(|(region, .., mark)| (*region, *mark))
    })
}

pub(super) fn snapshot_builds(view: &View<'_>) -> Vec<Job> {
    snapshots(view, true)
}

/// Snapshots that are sent, received or applied.
pub(super) fn snapshot_uses(view: &View<'_>) -> Vec<Job> {
    snapshots(view, false)
}

pub(super) fn cache_changes(view: &View<'_>) -> Vec<Job> {
    of_stores(view, |_, jobs| jobs.cache.iter().map(|(region, mark)| (*region, *mark)))
}

pub(super) fn compactions(view: &View<'_>) -> Vec<Job> {
    let limit = view.knobs.get(knobs::ENGINE_LEVEL0_TABLES);
    of_stores(view, |_, jobs| (jobs.level_zero_tables >= limit).then_some((0, jobs.compacted)))
}

pub(super) fn blob_collections(view: &View<'_>) -> Vec<Job> {
    let limit = u64::from(view.knobs.get(knobs::ENGINE_BLOB_GC_RATIO).as_ppm());
    of_stores(view, |_, jobs| (jobs.dead_blob_ppm > limit).then_some((0, jobs.compacted)))
}

pub(super) fn operators(view: &View<'_>) -> Vec<Job> {
    of_placement(view, view.context.jobs().placement.operators.iter().map(|(region, mark)| (*region, *mark)))
}

/// The voters of a store can move only if enough other stores are in service.
pub(super) fn drains(view: &View<'_>) -> Vec<Job> {
    let others = stores(view, "up").filter(|store| !is_tiflash(view, *store)).count() as u64;
    let can_move = others >= view.knobs.get(knobs::PD_REPLICAS) && view.context.jobs().placement.recovery.is_none();
    let drained = stores(view, "offline").filter(|store| can_move && !is_tiflash(view, *store));
    of_placement(view, drained.map(|store| (0, peers_on(view, store))).filter(|(_, peers)| *peers > 0))
}

pub(super) fn empty_stores(view: &View<'_>) -> Vec<Job> {
    let is_calm = || {
        view.context.jobs().placement.recovery.is_none() && view.regions.values().all(|it| view.leader(it).is_some())
    };
    of_placement(view, stores(view, "offline").filter(|it| peers_on(view, *it) == 0 && is_calm()).map(|it| (0, it)))
}

pub(super) fn running_tombstones(view: &View<'_>) -> Vec<Job> {
    let processes = view.context.processes();
    let running = stores(view, "tombstone").filter_map(|store| {
        let node = processes.present_node_of(store)?;
        Some(job(node, 0, processes.get(node)?.serves_since_ns?))
    });
    running.collect()
}

/// The progress of each table has to name the number of TiFlash stores in service.
pub(super) fn wrong_progress(view: &View<'_>) -> Vec<Job> {
    let placement = &view.context.jobs().placement;
    let serving = stores(view, "up").filter(|store| is_tiflash(view, *store)).count() as u64;
    let wrong = placement.table_stores.iter().filter(|(_, stores)| **stores != serving && placement.recovery.is_none());
    of_placement(view, wrong.map(|(table, _)| (0, *table)))
}

pub(super) fn recovery_stages(view: &View<'_>) -> Vec<Job> {
    of_placement(view, view.context.jobs().placement.recovery.map(|mark| (0, mark)))
}

pub(super) fn starts(view: &View<'_>) -> Vec<Job> {
    let is_store = |node| ["store-", "tiflash-"].iter().any(|kind| view.context.node_name(node).starts_with(kind));
    let stores = view.context.jobs().processes.iter().filter(|(node, _)| is_store(**node));
    stores.filter_map(|(node, jobs)| Some(job(*node, 0, jobs.start?))).collect()
}

pub(super) fn stops(view: &View<'_>) -> Vec<Job> {
    view.context.jobs().processes.iter().filter_map(|(node, jobs)| Some(job(*node, 0, jobs.stop?))).collect()
}
