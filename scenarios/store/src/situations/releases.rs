//! Situations in which stores are upgraded and rolled back.

use harness::Stream;
use node::release::{RELEASES, Release as ReleaseRow};

use super::{step_group::*, stores::any_store};
use crate::plan::{
    Action, Cluster, General, Nanos, On, Plan, Release,
    builder::{one_of, restart},
};

/// Stores change their releases up to three times, as the release table allows it.
pub fn upgrade(plan: &Plan, stream: &mut Stream) -> Steps {
    let release = plan.setup.cluster.release.as_str();
    let mut here = ReleaseRow::parse(release).expect("the shape draws a release of the table");
    let every = stream.ratio(2, 3).then(|| Nanos::millis(stream.range(100..=600)));
    let whole = every.map_or(0, |every| every.0) * (plan.setup.cluster.stores + plan.setup.cluster.tiflash);
    let mut steps = Vec::new();
    let mut at = Nanos::ZERO;
    for _ in 0..stream.range(1..=3) {
        if stream.ratio(1, 2) {
            // The next release has to read these files.
            steps.extend(flush(plan, at));
            at = Nanos(at.0 + Nanos::millis(300).0);
        }
        let is_possible = |to: &&ReleaseRow| to.name != here.name && to.change_from(here).is_ok();
        let possible: Vec<_> = RELEASES.iter().filter(is_possible).collect();
        // At least half of the other changes go to the next later release, if there is one.
        let later = possible.iter().copied().filter(|to| to.is_later_than(here));
        let following = later.reduce(|one, other| if one.is_later_than(other) { other } else { one });
        let following = following.filter(|_| stream.ratio(1, 2));
        // Few releases can go back to the old layout of the raft log. If one can, it often does.
        let with_export = possible.iter().copied().find(|to| here.exports_raft_log_to(to));
        let with_export = with_export.filter(|_| stream.ratio(1, 2));
        let next = with_export.or(following).or_else(|| stream.pick(&possible).copied());
        let Some(next) = next else { break };
        if here.exports_raft_log_to(next) && stream.ratio(1, 2) {
            steps.extend(delayed(at, forgotten_export(plan, next.name, here.name, 600, stream)));
            at = Nanos(steps.last().map_or(at, |(at, _)| *at).0 + Nanos::millis(stream.range(500..=2_000)).0);
            continue;
        }
        let some = stream.ratio(1, 4).then(|| stream.range(1..=plan.setup.cluster.stores));
        steps.push((at, Action::Upgrade { release: Release::new(next.name), every, stores: some }));
        at = Nanos(at.0 + whole + Nanos::millis(stream.range(800..=3_000)).0);
        if some.is_some() {
            // Either all stores change, or the changed ones return if the release table allows it.
            let to = if here.change_from(next).is_ok() && stream.ratio(1, 2) { here } else { next };
            steps.push((at, Action::Upgrade { release: Release::new(to.name), every, stores: None }));
            at = Nanos(at.0 + whole + Nanos::millis(stream.range(800..=3_000)).0);
            here = to;
        } else {
            here = next;
        }
    }
    steps
}

/// Stores run many releases in quick succession, mostly each one that follows in the order of age.
///
/// Before each change, the stores write files that the next release has to read.
pub fn release_tour(plan: &Plan, stream: &mut Stream) -> Steps {
    let stores = plan.setup.cluster.stores;
    let release = plan.setup.cluster.release.as_str();
    let mut here = ReleaseRow::parse(release).expect("the shape draws a release of the table");
    let mut earlier = vec![here];
    let every = stream.ratio(1, 3).then(|| Nanos::millis(stream.range(50..=200)));
    let whole = every.map_or(0, |every| every.0) * stores;
    let mut steps = Vec::new();
    let mut at = Nanos::ZERO;
    for _ in 0..stream.range(5..=7) {
        let Some(next) = next_of_tour(here, &earlier, stream) else { break };
        steps.extend(flush(plan, at));
        at = Nanos(at.0 + Nanos::millis(stream.range(10..=100)).0);
        steps.push((at, Action::Upgrade { release: Release::new(next.name), every, stores: None }));
        at = Nanos(at.0 + whole + Nanos::millis(stream.range(200..=500)).0);
        here = next;
        earlier.push(here);
        let unprepared = RELEASES.iter().find(|to| here.may_roll_back_to(to) && here.exports_raft_log_to(to));
        if let Some(old) = unprepared.filter(|_| stream.ratio(3, 4)) {
            steps.extend(delayed(at, forgotten_export(plan, old.name, here.name, 500, stream)));
            at = Nanos(steps.last().map_or(at, |(at, _)| *at).0 + Nanos::millis(stream.range(200..=500)).0);
        }
    }
    steps
}

/// The next release of a tour. It reads the files of all `earlier` ones. Three of four times it is
/// the one that follows, otherwise any, perhaps an older one.
fn next_of_tour(here: &ReleaseRow, earlier: &[&ReleaseRow], stream: &mut Stream) -> Option<&'static ReleaseRow> {
    let is_possible = |to: &&ReleaseRow| {
        to.name != here.name && to.change_from(here).is_ok() && earlier.iter().all(|from| to.reads_blobs_of(from))
    };
    let possible: Vec<&'static ReleaseRow> = RELEASES.iter().filter(is_possible).collect();
    let later = possible.iter().copied().filter(|to| to.is_later_than(here));
    let following = later.reduce(|one, other| if one.is_later_than(other) { other } else { one });
    following.filter(|_| stream.ratio(3, 4)).or_else(|| stream.pick(&possible).copied())
}

/// All stores change to each of these releases in turn. Before each change, they write files that
/// the next release has to read.
pub fn change_to(plan: &Plan, releases: &[&str], stream: &mut Stream) -> Steps {
    let every = stream.ratio(2, 3).then(|| Nanos::millis(stream.range(100..=500)));
    let whole = every.map_or(0, |every| every.0) * plan.setup.cluster.stores;
    let mut steps = Vec::new();
    let mut at = Nanos::millis(stream.range(500..=1_500));
    for release in releases {
        steps.extend(flush(plan, at));
        at = Nanos(at.0 + Nanos::millis(300).0);
        steps.push((at, Action::Upgrade { release: Release::new(*release), every, stores: None }));
        at = Nanos(at.0 + whole + Nanos::millis(stream.range(1_000..=2_000)).0);
    }
    steps
}

/// An operator starts an older release on one store, but forgets to export its raft log. So the
/// operator soon starts the current release again.
pub fn forgotten_export(plan: &Plan, older: &str, current: &str, most_ms: u64, stream: &mut Stream) -> Steps {
    let (node, release) = (any_store(plan, stream), Some(Release::new(older)));
    let again = Nanos::millis(stream.range(150..=most_ms));
    vec![
        (Nanos::ZERO, Action::Restart { node: node.clone(), release, prepared: false }),
        (again, restart(&node, Some(Release::new(current)))),
    ]
}

fn flush(plan: &Plan, at: Nanos) -> impl Iterator<Item = (Nanos, Action)> {
    (1..=plan.setup.cluster.stores).map(move |number| (at, Action::Flush { node: Cluster::store(number) }))
}

/// A store loses power at one of the file operations with which it moves its raft log to another directory.
pub fn interrupted_move(plan: &Plan, stream: &mut Stream) -> (On, StepGroup) {
    let node = any_store(plan, stream);
    let moves =
        On { nth: one_of(stream, &[1, 1, 1, 2]), ..On::new("raft-log-moving", plan.setup.workload.lasting).by(&node) };
    let event = one_of(stream, &["file-created", "file-synced", "file-renamed", "file-removed", "dir-synced"]);
    let most = if event.ends_with("synced") { 6 } else { 2 };
    let on = On { nth: stream.range(1..=most), ..On::new(event, Nanos::millis(500)).by(&node) };
    let lost = General::PowerLoss { node, keep: keep(stream), down: Nanos::millis(stream.range(1..=100)) }.into();
    (moves, StepGroup { steps: one(General::Note {}.into()), then: vec![(on, one(lost))] })
}
