//! The SRV records of a system file, and the plans whose machines have a name server.

use harness::{
    Plan,
    plan::{Field as _, Fields, PlanError, Spot},
};

use super::{Installed, kernel};

/// The longest name of DNS, and the longest part between its dots.
const NAME_MAX: usize = 253;
const LABEL_MAX: usize = 63;

/// Whether the machines of a plan have a name server and the variables with their addresses. The key `srv` asks for
/// them on every kernel.
pub fn are_served(plan: &Plan<Installed>) -> bool {
    kernel::has_name_server(&plan.knobs, plan.setup.lone_test().is_some())
        || plan.setup.nodes.iter().any(|node| !node.services.is_empty())
}

/// The key `srv` of a node: the name of each record, and its port.
pub fn services(node: &Fields<'_, '_>) -> Result<Vec<(String, u16)>, PlanError> {
    let Some(spot) = node.spot("srv") else { return Ok(Vec::new()) };
    spot.fields("the table of SRV records")?.spots().map(|(_, spot)| service(&spot)).collect()
}

fn service(spot: &Spot<'_, '_>) -> Result<(String, u16), PlanError> {
    let is_label = |label: &str| {
        (1..=LABEL_MAX).contains(&label.len()) && label.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
    };
    let name = spot.key.strip_suffix('.').unwrap_or(spot.key);
    let port = u64::read(spot).ok().and_then(|port| u16::try_from(port).ok());
    match port.filter(|port| *port != 0 && name.len() <= NAME_MAX && name.split('.').all(is_label)) {
        Some(port) => Ok((name.to_owned(), port)),
        None => Err(spot.wrong_value("expected a name in quotes and a port, as in `\"_db._tcp.shop\" = 7000`")),
    }
}
