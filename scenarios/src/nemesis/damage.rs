//! Corrupts one durable byte of a randomly chosen file that matches a pattern.

use crate::{
    cluster::Cluster,
    event::{NodeId, SimulatorEvent},
    sim_env::{ActiveFault, Fault, FaultRule},
};

/// Lets a byte of a random file read wrong. The error says why no file was damaged.
pub(super) fn damage_file(cluster: &Cluster, node: &str, files: &str, position: usize) -> Result<ActiveFault, String> {
    let (process, recorder) = (&cluster.member(node).process, cluster.recorder());
    let (disk, number) = (process.disk(), process.id().number() as NodeId);
    let protected = |path: &str| {
        let durable = disk.durable_len(path)?;
        let len = recorder.with_state(|state| state.protected_len(number, path)).unwrap_or(durable);
        Some(len.min(durable)).filter(|len| *len > 0)
    };
    let paths = disk.visible_paths().into_iter().filter(|path| harness::event::path_matches(files, path));
    let all: Vec<_> = paths.filter_map(|path| Some((protected(&path)?, path))).collect();
    let mut stream = cluster.sim().stream(&format!("damage of step {position}"));
    let (len, path) = stream.pick(&all).ok_or_else(|| format!("no file with durable bytes matched `{files}`"))?;
    cluster.record(process.id(), SimulatorEvent::DiskFault { kind: "rot".into(), path: path.clone().into() });
    Ok(ActiveFault::Disk(disk.inject(FaultRule::new(path, Fault::RotAt { offset: stream.below(*len), len: 1 }))))
}
