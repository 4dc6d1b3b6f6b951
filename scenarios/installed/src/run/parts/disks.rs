//! The disks that the key `once` has made, and with which machines begin.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use machine::{
    cluster::HostId,
    disk::{Disk, Image},
};
use serde::{Deserialize, Serialize};

use crate::run::core::{Core, RunError, Stop, fail};

/// The disk that a command has left.
#[derive(Clone, Serialize, Deserialize)]
pub struct Kept {
    /// The bytes of an [`Image`], which travel behind the JSON of a request, and their number.
    #[serde(skip)]
    pub bytes: Arc<Vec<u8>>,
    pub length: usize,
    /// The files of this host that the command has used.
    pub used: Vec<PathBuf>,
    /// The lines that the command has sent through an SDK.
    pub notes: Vec<String>,
}

/// The disks of a system, by the kind of machine.
pub type Disks = BTreeMap<String, Result<Kept, RunError>>;

/// Gives a node the files of `once`, if it has the key. Returns the lines that the command has sent through an SDK.
pub fn copy<'d>(core: &mut Core<'_>, disks: &'d Disks, node: usize) -> Result<&'d [String], Stop> {
    let kind = &core.system.nodes[node].kind;
    let kept = match disks.get(kind) {
        Some(Ok(kept)) => kept,
        Some(Err(why)) => return fail("node-setup", format!("`once` of `{kind}` fails: {why}")),
        None => return Ok(&[]),
    };
    let image = Image::from_bytes(&kept.bytes).expect("the same program has written the bytes");
    core.cluster.replace_disk(node as HostId, Disk::from(image))?;
    Ok(&kept.notes)
}
