//! The table of faults, commands and situations that can occur several times in a random plan.

use harness::Stream;

use crate::{
    plan::{
        Action, Cluster, DiskFault, Endpoint, General, Key, Keys, Nanos, Node, On, Ratio, Release, Sides, SignedNanos,
        builder::{one_of, restart},
    },
    situations::{
        cached, commands, elections, failpoints, faults,
        focus::Focus,
        merges, narrow, requests, snapshots, splits,
        step_group::{StepGroup, any_duration, fault_duration, keep},
    },
};

/// A kind of event that can happen several times in a plan.
#[derive(Clone, Copy)]
pub struct Kind {
    /// The name, which also names the random streams of the kind. Another name changes all plans.
    pub name: &'static str,
    /// Whether a cluster needs time to recover.
    pub is_shock: bool,
    /// Draws the steps of one occurrence. Some plans do not allow every kind.
    pub draw: fn(&Focus<'_>, &mut Stream) -> Option<StepGroup>,
}

pub const KINDS: &[Kind] = &[
    shock("bounce", |focus, stream| {
        one(General::PowerLoss { node: focus.store(stream), keep: keep(stream), down: any_duration(stream) }.into())
    }),
    shock("bounce-any", |focus, stream| {
        let node = no_voter(focus, stream)?;
        one(General::PowerLoss { node, keep: keep(stream), down: Nanos::millis(stream.range(10..=2_000)) }.into())
    }),
    shock("crash", |focus, stream| one(General::Crash { node: focus.store(stream), keep: keep(stream) }.into())),
    shock("power-loss", faults::power_loss_at_file_event),
    shock("power-loss-after-a-conflict", faults::power_loss_after_a_conflict),
    shock("clock-step-and-restart", |focus, stream| {
        let node = focus.process(stream);
        let back = SignedNanos(-(Nanos::millis(stream.range(1_000..=60_000)).0 as i64));
        let step = General::Clock { node: node.clone(), drift_ppm: 0, wall_step: back }.into();
        let restart =
            General::PowerLoss { node, keep: keep(stream), down: Nanos::millis(stream.range(1..=500)) }.into();
        let (one, other) = if stream.ratio(1, 2) { (step, restart) } else { (restart, step) };
        Some(vec![(Nanos::ZERO, one), (Nanos::millis(stream.range(0..=400)), other)].into())
    }),
    shock("stop", |focus, stream| {
        let node = focus.store(stream);
        let start = restart(&node, None);
        Some(
            vec![(Nanos::ZERO, General::Stop { node }.into()), (Nanos::millis(stream.range(1_000..=4_000)), start)]
                .into(),
        )
    }),
    kind("pause", |focus, stream| {
        one(General::Pause { node: focus.process(stream), lasting: Some(fault_duration(stream)) }.into())
    }),
    shock("partition", partition),
    shock("isolate", |focus, stream| {
        one(General::Isolate { node: focus.process(stream), lasting: Some(fault_duration(stream)) }.into())
    }),
    kind("clog", |focus, stream| {
        let (from, to) = focus.link(stream)?;
        one(General::Cut { from, to, lasting: Some(fault_duration(stream)) }.into())
    }),
    kind("slow-link", |focus, stream| {
        let (from, to) = focus.link(stream)?;
        one(General::SlowLink {
            from,
            to,
            delay: Nanos::millis(stream.range(5..=400)),
            lasting: Some(fault_duration(stream)),
        }
        .into())
    }),
    kind("lossy", |focus, stream| {
        let (from, to) = focus.link(stream)?;
        let mut share = |most| Ratio::percent(stream.range(0..=most) as u32);
        let (drop, duplicate, reorder) = (share(40), share(30), share(30));
        one(General::Lossy { from, to, drop, duplicate, reorder, lasting: Some(fault_duration(stream)) }.into())
    }),
    kind("reset-connections", |focus, stream| {
        let (node, other) = (focus.process(stream), focus.process(stream));
        let with = (stream.ratio(1, 2) && node != other).then(|| Endpoint::from(&other));
        one(General::Reset { node, with }.into())
    }),
    kind("forget-connections", |focus, stream| {
        let (node, other) = (focus.process(stream), focus.process(stream));
        let with = (stream.ratio(1, 2) && node != other).then(|| Endpoint::from(&other));
        one(General::Forget { node, with }.into())
    }),
    kind("clock-drift", |focus, stream| {
        // Leases are safe with up to this drift.
        let drift_ppm = stream.range(0..=90_000) as i64 - 45_000;
        one(General::Clock { node: focus.store(stream), drift_ppm, wall_step: SignedNanos(0) }.into())
    }),
    kind("clock-step", |focus, stream| {
        let step = Nanos::millis(stream.range(1..=60_000)).0 as i64;
        let wall_step = SignedNanos(if stream.ratio(1, 2) { step } else { -step });
        one(General::Clock { node: focus.process(stream), drift_ppm: 0, wall_step }.into())
    }),
    kind("disk-stall", |focus, stream| {
        let delay = Some(Nanos::millis(stream.range(1..=500)));
        disk(focus, stream, DiskFault::Stall, delay)
    }),
    kind("read-eio", |focus, stream| disk(focus, stream, DiskFault::ReadEio, None)),
    kind("short-read", |focus, stream| disk(focus, stream, DiskFault::ShortRead, None)),
    kind("rot", |focus, stream| {
        let (node, path, lasting) = (focus.store(stream), Some("snap/gen_*".to_owned()), Some(Nanos::secs(4)));
        one(General::DiskFault { node, kind: DiskFault::Rot, path, count: None, delay: None, lasting }.into())
    }),
    shock("write-eio", |focus, stream| disk(focus, stream, DiskFault::WriteEio, None)),
    shock("sync-eio", |focus, stream| disk(focus, stream, DiskFault::SyncEio, None)),
    shock("name-eio", |focus, stream| disk(focus, stream, DiskFault::NameEio, None)),
    shock("enospc", |focus, stream| disk(focus, stream, DiskFault::NoSpace, None)),
    kind("unreadable-stats", |focus, stream| {
        one(General::UnreadableStats { node: focus.store(stream), lasting: Some(fault_duration(stream)) }.into())
    }),
    kind("replaced-while-held", narrow::replaced_while_held),
    shock("damaged-file", narrow::damaged_file),
    kind("damaged-snapshots", narrow::damaged_snapshots),
    kind("hang-disk", |focus, stream| {
        one(General::HangDisk { node: focus.process(stream), lasting: Some(fault_duration(stream)) }.into())
    }),
    kind("lift", |_, _| one(General::Lift { node: None }.into())),
    kind("failpoint", failpoints::temporary),
    kind("fall-behind", faults::fall_behind),
    shock("lead-and-lose", faults::lead_and_fail),
    kind("bustle", |focus, stream| Some(commands::command_burst(focus, stream))),
    shock("chase", commands::chase),
    shock("old-answers", elections::old_answers),
    shock("unfinished-change", |focus, stream| elections::unfinished_change(focus, None, stream)),
    shock("power-loss-in-an-election", elections::power_loss_in_an_election),
    shock("restart-before-an-election", elections::restart_before_an_election),
    shock("slow-successor", elections::slow_successor),
    shock("interrupted-snapshot", |focus, stream| snapshots::interrupted_snapshot(focus, false, stream)),
    shock("interrupted-merge", |focus, stream| snapshots::interrupted_snapshot(focus, true, stream)),
    shock("repeated-snapshot", snapshots::repeated_snapshot),
    kind("held-requests", requests::held_requests),
    kind("slow-disk", commands::commands_on_a_slow_disk),
    shock("missed-merge", merges::missed_merge),
    kind("merge-behind-a-snapshot", merges::merge_behind_a_snapshot),
    kind("contested-merge", commands::contested_merge),
    shock("late-splits", splits::late_splits),
    kind("splits-on-a-slow-log", splits::splits_on_a_slow_log),
    kind("overtaken-splits", splits::overtaken_splits),
    kind("spread-replicas", commands::spread_replicas),
    kind("long-cached-reads", cached::long_cached_reads),
    kind("slow-loads", cached::slow_loads),
    kind("split-before-a-load", cached::split_before_a_load),
    kind("loads-between-writes", cached::loads_between_writes),
    kind("load-in-a-cancelled-merge", cached::load_in_a_cancelled_merge),
    shock("snapshot-of-a-cached-region", cached::snapshot_of_a_cached_region),
    shock("failing-loads", cached::failing_loads),
    kind("unreachable-target", faults::unreachable_target),
    shock("two-power-losses", faults::two_power_losses),
    shock("flap", faults::repeated_crashes),
    kind("wander", commands::repeated_transfers),
    kind("heal", |_, _| one(General::Heal {}.into())),
    kind("split", |focus, stream| one(Action::Split { key: focus.border(stream) })),
    kind("batch-split", |focus, stream| {
        let mut keys: Vec<Key> = (0..stream.range(2..=4)).map(|_| focus.border(stream)).collect();
        keys.sort();
        keys.dedup();
        one(Action::BatchSplit { keys: Keys(keys) })
    }),
    kind("merge", |focus, stream| {
        let into = stream.ratio(1, 8).then(|| focus.border(stream));
        one(Action::Merge { key: focus.key(stream), into })
    }),
    kind("transfer-leader", |focus, stream| {
        let key = focus.key(stream);
        one(Action::TransferLeader { to: commands::role("follower", &key), key })
    }),
    kind("add-peer", |focus, stream| one(commands::add_peer(focus, focus.key(stream), stream)?)),
    kind("remove-peer", |focus, stream| one(commands::remove_peer(focus.key(stream), stream))),
    kind("replace-peer", |focus, stream| one(commands::replace_peer(focus, focus.key(stream), stream)?)),
    kind("flush", |focus, stream| one(Action::Flush { node: focus.store(stream) })),
    kind("compact", |focus, stream| one(Action::Compact { node: focus.store(stream) })),
    kind("compact-log", |focus, stream| {
        let key = stream.ratio(1, 2).then(|| focus.key(stream));
        let leader = key.as_ref().map(|key| commands::role("leader", key));
        one(Action::CompactLog { node: leader.unwrap_or(focus.store(stream)), key })
    }),
    kind("gc-snapshots", |focus, stream| one(Action::GcSnapshots { node: focus.store(stream) })),
    kind("compute-hash", |focus, stream| one(Action::ComputeHash { key: focus.key(stream) })),
    kind("cache-load", |focus, stream| {
        let node = cache_node(focus, stream)?;
        one(Action::CacheLoad { node, key: focus.key(stream) })
    }),
    kind("cache-evict", |focus, stream| {
        let node = cache_node(focus, stream)?;
        one(Action::CacheEvict { node, key: focus.key(stream) })
    }),
    kind("reload", cached::repeated_loads),
    kind("set-tiflash-replica", |focus, stream| {
        if focus.plan.setup.cluster.tiflash == 0 {
            return None;
        }
        let edge = |stream: &mut Stream| stream.ratio(1, 3).then(|| stream.below(focus.plan.setup.workload.keys));
        let (start, end) = (edge(stream), edge(stream));
        let (start, end) = match (start, end) {
            (Some(start), Some(end)) if start == end => (None, None),
            (Some(start), Some(end)) => (Some(start.min(end)), Some(start.max(end))),
            edges => edges,
        };
        let (table, count) = (stream.range(1..=2), stream.range(0..=focus.plan.setup.cluster.tiflash + 1));
        one(Action::SetTiflashReplica { table, start: start.map(Key::numbered), end: end.map(Key::numbered), count })
    }),
    kind("move-learners", commands::move_learners),
    kind("forbidden-release", |focus, stream| {
        // If the disk does not fit the release, the store refuses to start and keeps its old
        // release.
        let wrong = stream.pick(node::release::RELEASES)?.name;
        let from = node::release::Release::parse(focus.plan.setup.cluster.release.as_str()).ok()?;
        let to = node::release::Release::parse(wrong).ok()?;
        if from.exports_raft_log_to(to) || from.raft_log == node::release::RaftLogLayout::Old {
            return None;
        }
        one(restart(&focus.store(stream), Some(Release::new(wrong))))
    }),
];

const fn kind(name: &'static str, draw: fn(&Focus<'_>, &mut Stream) -> Option<StepGroup>) -> Kind {
    Kind { name, is_shock: false, draw }
}

const fn shock(name: &'static str, draw: fn(&Focus<'_>, &mut Stream) -> Option<StepGroup>) -> Kind {
    Kind { name, is_shock: true, draw }
}

fn one(action: Action) -> Option<StepGroup> {
    Some(action.into())
}

/// The placement driver or a TiFlash store.
fn no_voter(focus: &Focus<'_>, stream: &mut Stream) -> Option<Node> {
    let tiflash = (1..=focus.plan.setup.cluster.tiflash).map(Cluster::tiflash);
    let others: Vec<Node> = tiflash.chain([Node::new(Cluster::PD)]).collect();
    stream.pick(&others).cloned()
}

/// A store for a command to its cache, or no store for the leader. `None` if the cache is off.
fn cache_node(focus: &Focus<'_>, stream: &mut Stream) -> Option<Option<Node>> {
    let node = stream.ratio(2, 3).then(|| focus.store(stream));
    focus.has_cache().then_some(node)
}

/// A partition of one of six kinds, which may affect only one direction.
fn partition(focus: &Focus<'_>, stream: &mut Stream) -> Option<StepGroup> {
    let mut ends: Vec<Endpoint> = focus.stores().iter().map(Endpoint::from).collect();
    stream.shuffle(&mut ends);
    let mut sides = match stream.below(6) {
        // Two halves.
        0 => {
            let rest = ends.split_off(ends.len() / 2);
            vec![ends, rest]
        }
        // One store and all others.
        1 => {
            let rest = ends.split_off(1);
            vec![ends, rest]
        }
        // Two halves, and one store that reaches both.
        2 if ends.len() > 2 => {
            ends.pop();
            let rest = ends.split_off(ends.len() / 2);
            vec![ends, rest]
        }
        // Every store alone.
        3 => ends.into_iter().map(|end| vec![end]).collect(),
        // Two stores that do not reach each other.
        4 => {
            ends.truncate(2);
            ends.into_iter().map(|end| vec![end]).collect()
        }
        // The placement driver and all stores.
        _ => vec![vec![Endpoint::new(Cluster::PD)], ends],
    };
    if sides.len() < 2 || sides.iter().any(Vec::is_empty) {
        return None;
    }
    faults::add_clients(focus, &mut sides, stream);
    one(General::Partition {
        sides: Sides(sides),
        symmetric: stream.ratio(2, 3),
        lasting: Some(fault_duration(stream)),
    }
    .into())
}

/// Without a path, nearly every fault hits the raft log, which has most of the calls. Other files are written
/// seldom and briefly, so half of their faults begin when such a file is created.
fn disk(focus: &Focus<'_>, stream: &mut Stream, kind: DiskFault, delay: Option<Nanos>) -> Option<StepGroup> {
    let (node, count, lasting) = (focus.store(stream), Some(stream.range(1..=10)), Some(fault_duration(stream)));
    let fault = |path: Option<&str>| {
        General::DiskFault { node: node.clone(), kind, path: path.map(str::to_owned), count, delay, lasting }.into()
    };
    let files = one_of(stream, &faults::FILES);
    match stream.below(3) {
        0 => one(fault(None)),
        1 if kind == DiskFault::NameEio => one(fault(Some(one_of(stream, &["snap", "engine", files])))),
        1 => one(fault(Some(files))),
        _ => {
            let mut created = On::new("file-created", Nanos::secs(2)).by(&node).with("path", files);
            created.nth = stream.range(1..=4);
            Some(StepGroup { steps: Vec::new(), then: vec![(created, vec![(Nanos::ZERO, fault(Some(files)))])] })
        }
    }
}
