//! Chooses the cluster and the workload of a random plan.

use harness::{Seed, Stream};
use node::release::{RELEASES, Release as ReleaseRow};

use super::NAME;
use crate::plan::{Cluster, Mix, Nanos, Plan, Release, Setup, Workload, builder::one_of};

/// Draws a plan without knobs and steps.
pub(super) fn draw(seed: u64, root: Seed) -> Plan {
    let mut stream = root.split("shape").stream();
    let stores = one_of(&mut stream, &[2, 3, 3, 3, 3, 4, 4, 5, 6]);
    let regions = one_of(&mut stream, &[1, 1, 1, 2, 3, 4, 6]);
    let mut tiflash = root.split("tiflash").stream();
    let tiflash = if tiflash.ratio(1, 2) { 0 } else { tiflash.range(1..=2) };
    let mut release = root.split("release").stream();
    let any = release.pick(RELEASES).expect("the table is not empty").name;
    let release = if release.ratio(1, 2) { ReleaseRow::DEFAULT } else { any };
    let mut workload = workload(&mut root.split("workload").stream());
    long_reads(&mut workload.mix, &mut root.split("long-reads").stream());
    // Each region needs a key at which it begins.
    let regions = regions.min(workload.keys);
    let cluster = Cluster { stores, tiflash, spare: 0, release: Release::new(release), regions };
    Plan::new(NAME, seed, Setup { cluster, workload, converge_within: Nanos::secs(90) })
}

/// Reads of many regions occur in a third of the plans, with little weight: each costs as much as
/// hundreds of other operations.
fn long_reads(mix: &mut Mix, stream: &mut Stream) {
    let mut weight = || if stream.ratio(1, 3) { stream.range(1..=4) } else { 0 };
    (mix.wide_scan, mix.snapshot_scan) = (weight(), weight());
}

/// Each kind of operation occurs in half of the plans. Reads and writes of single keys always
/// occur.
fn workload(stream: &mut Stream) -> Workload {
    let mut weight = |usual: u64| if stream.ratio(1, 2) { usual * stream.range(1..=4) } else { 0 };
    let mix = Mix {
        read: weight(20) + 5,
        read_index: weight(15),
        follower_read: weight(10),
        put: weight(30) + 10,
        cas: weight(5),
        delete: weight(5),
        scan: weight(5),
        batch: weight(5),
        ..Mix::NONE
    };
    let (least, most) = one_of(stream, &[(2, 20), (2, 20), (20, 100), (20, 100), (20, 100), (100, 500)]);
    let rate = stream.range(least..=most);
    // A busy cluster takes long to simulate, so it is busy for a short time.
    let seconds = if rate > 200 { 2..=4 } else { 3..=7 };
    // A client waits for each answer, so one region without a leader soon stops a few clients altogether.
    let is_crowded = rate > 200 || stream.ratio(1, 2);
    Workload {
        clients: if is_crowded { stream.range(4..=16) } else { stream.range(1..=6) },
        rate,
        keys: one_of(stream, &[4, 4, 16, 16, 64, 64, 128, 512]),
        value_bytes: one_of(stream, &[[16, 64], [16, 1_024], [256, 4_096], [16, 16_384]]),
        lasting: Nanos::secs(stream.range(seconds)),
        mix,
        ..Workload::default()
    }
}
