//! DNS for the simulated machines: parses a system file's SRV records, and decides whether a run has a name server.

use harness::plan::{Field as _, Fields, PlanError, Spot};

use super::SystemFile;

/// The maximum length of a DNS name.
pub const NAME_BYTES_MAX: usize = 253;

/// The maximum length of a DNS label, which is the part of a name between two dots.
const LABEL_BYTES_MAX: usize = 63;

/// Whether a system's machines get a name server, and environment variables with their addresses. A standalone test has
/// no other machines to look up, and must not find variables such as `ADDRESS` in its environment.
pub fn is_enabled(system: &SystemFile) -> bool {
    system.standalone_test().is_none() || has_srv_records(system)
}

/// Whether any node has the `srv` key.
pub fn has_srv_records(system: &SystemFile) -> bool {
    system.nodes.iter().any(|node| !node.srv_records.is_empty())
}

/// Parses a node's `srv` key, and returns the name and port of each SRV record.
pub fn read_srv_records(node: &Fields<'_, '_>) -> Result<Vec<(String, u16)>, PlanError> {
    let Some(spot) = node.spot("srv") else { return Ok(Vec::new()) };
    spot.fields("the table of SRV records")?.spots().map(|(_, spot)| read_srv_record(&spot)).collect()
}

/// Parses one entry of the `srv` key, such as `"_db._tcp.shop" = 7000`, into a DNS name and a port. Drops a trailing
/// dot from the name.
fn read_srv_record(spot: &Spot<'_, '_>) -> Result<(String, u16), PlanError> {
    let name = spot.key.strip_suffix('.').unwrap_or(spot.key);
    let is_valid_name = name.len() <= NAME_BYTES_MAX && name.split('.').all(is_valid_label);
    let port = u64::read(spot).ok().and_then(|port| u16::try_from(port).ok());
    match port {
        Some(port) if port != 0 && is_valid_name => Ok((name.to_owned(), port)),
        _ => Err(spot.wrong_value("expected a name in quotes and a port, as in `\"_db._tcp.shop\" = 7000`")),
    }
}

/// Whether `label` may appear between two dots in the name of an SRV record.
fn is_valid_label(label: &str) -> bool {
    (1..=LABEL_BYTES_MAX).contains(&label.len()) && label.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
}
