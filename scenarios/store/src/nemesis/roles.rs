//! The store's roles, which a step can name instead of a store.

use node::region::Role;

use crate::{cluster::Cluster, plan::Key};

/// The leader of a key's region, a voter in it that does not lead, and a running store without a peer of it.
pub(crate) const ROLES: &[&str] = &["leader of KEY", "follower of KEY", "outsider of KEY"];

/// Returns the store that has a role now. Of several, that is the one with the lowest number.
pub(super) fn resolve(cluster: &Cluster, role: &str) -> Option<String> {
    let (role, key) = role.split_once(" of ")?;
    let key = Key::new(key).bytes();
    let mut running = cluster.running_stores().into_iter().map(|name| (cluster.id(&name).number() as u16, name));
    cluster.recorder().with_state(|state| {
        let region = state.regions().into_iter().find(|region| region.contains(&key))?;
        let leader = state.leader(region.id);
        let has_role = |(node, name): &(u16, String)| {
            let peer = state.store_of(*node).and_then(|store| region.peer_on(store));
            match role {
                "leader" => leader == Some(*node),
                "follower" => leader != Some(*node) && peer.is_some_and(|peer| peer.role == Role::Voter as i32),
                _ => peer.is_none() && name.starts_with("store-"),
            }
        };
        running.find(has_role).map(|(_, name)| name)
    })
}
