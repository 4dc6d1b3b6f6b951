//! The sections of a plan that describe its cluster: `nodes` and `release`.

use std::marker::PhantomData;

use env::event::Facts;
use harness::{
    plan::{Field as _, Fields, PlanError, field::quote},
    system::Setup,
};

use super::system::installed;

/// The size and the first release of a plan's cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Shape<F> {
    /// The number of nodes in each group.
    pub(super) counts: Vec<u64>,
    /// Empty if the cluster has no releases.
    pub(super) release: String,
    facts: PhantomData<F>,
}

impl<F: Facts> Shape<F> {
    /// Returns the smallest cluster, with the oldest release.
    pub(super) fn smallest() -> Self {
        let cluster = &installed::<F>().cluster;
        let counts = cluster.groups.iter().map(|group| *group.range().start()).collect();
        Self { counts, release: cluster.releases.first().copied().unwrap_or_default().to_owned(), facts: PhantomData }
    }

    /// Returns the names of the nodes in each group.
    pub(super) fn groups(&self) -> Vec<Vec<String>> {
        installed::<F>().cluster.groups.iter().zip(&self.counts).map(|(group, count)| group.names(*count)).collect()
    }

    pub(super) fn node_names(&self) -> Vec<String> {
        self.groups().concat()
    }
}

impl<F: Facts> Setup for Shape<F> {
    const KEYS: &'static [&'static str] = &["nodes", "release"];

    fn read(plan: &Fields<'_, '_>) -> Result<Self, PlanError> {
        let (groups, mut shape) = (&installed::<F>().cluster.groups, Self::smallest());
        if let Some(release) = plan.spot("release") {
            release.listed("release")?.clone_into(&mut shape.release);
        }
        let Some(nodes) = plan.spot("nodes") else { return Ok(shape) };
        let nodes = nodes.fields("the nodes")?;
        nodes.only(&groups.iter().map(|group| group.name).collect::<Vec<_>>())?;
        for (group, count) in groups.iter().zip(&mut shape.counts) {
            let Some(spot) = nodes.spot(group.name) else { continue };
            *count = u64::read(&spot)?;
            if !group.range().contains(count) {
                let (least, most) = group.range().into_inner();
                return Err(spot.wrong_value(format!("it should be in {least} to {most}, as the cluster declares")));
            }
        }
        Ok(shape)
    }

    fn write(&self, key: &str, out: &mut String) {
        if key == "nodes" {
            let groups = installed::<F>().cluster.groups.iter().zip(&self.counts);
            let counts: Vec<_> = groups.map(|(group, count)| format!("{} = {count}", group.name)).collect();
            *out += &format!("{{ {} }}", counts.join(", "));
        } else if !self.release.is_empty() {
            quote(&self.release, out);
        }
    }

    fn nodes(&self) -> Vec<String> {
        self.node_names()
    }

    fn endpoints(&self) -> Vec<String> {
        [self.node_names(), installed::<F>().cluster.client_names()].concat()
    }

    fn simpler(&self) -> Vec<(String, Self)> {
        let mut simpler = Vec::new();
        for (position, group) in installed::<F>().cluster.groups.iter().enumerate() {
            for count in harness::shrink::settings::smaller_counts(self.counts[position], *group.range().start()) {
                let mut shape = self.clone();
                shape.counts[position] = count;
                simpler.push((format!("{count} of `{}`", group.name), shape));
            }
        }
        simpler
    }
}
