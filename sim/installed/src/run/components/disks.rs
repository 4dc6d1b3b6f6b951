//! Gives nodes the disks that their `once` commands prepared.
//!
//! A node's `once` command does slow setup, such as initialising a database. `run/once` runs it in a separate process,
//! and many runs then start from a copy of the resulting disk.

use std::{collections::BTreeMap, path::PathBuf};

use machine::{Attachment, cluster::HostId, disk::Disk};
use serde::{Deserialize, Serialize};

use crate::run::state::{RunError, RunState, Stop, fail};

/// The disk that a node's one-time setup command (`once`), such as `initdb`, left behind, from which runs start.
#[derive(Clone, Serialize, Deserialize)]
pub struct PreparedDisk {
    /// The serialized disk [`Image`](machine::disk::Image). An isolated process gets it after the JSON of its request.
    #[serde(skip)]
    pub bytes: Attachment,
    /// In the isolated process, the decoded `bytes`. All nodes of a kind share its memory.
    #[serde(skip)]
    pub image: Option<Disk>,
    /// The length of `bytes`, which tells the receiver how much to read.
    pub length: usize,
    /// The host files that the command used.
    pub used: Vec<PathBuf>,
    /// The lines that the command sent through an Antithesis SDK.
    pub notes: Vec<String>,
}

/// The result of each `once` command in a system file, keyed by the name of its node table, such as `db`.
pub type PreparedDisks = BTreeMap<String, Result<PreparedDisk, RunError>>;

/// Replaces a node's disk with the one that its `once` command prepared, if it has such a command. Returns the lines
/// that the command sent through an Antithesis SDK.
pub fn install_prepared_disk<'d>(
    run: &mut RunState<'_>,
    disks: &'d PreparedDisks,
    node: usize,
) -> Result<&'d [String], Stop> {
    let kind = &run.system.nodes[node].kind;
    let prepared = match disks.get(kind) {
        Some(Ok(prepared)) => prepared,
        Some(Err(why)) => return fail("node-setup", format!("`once` of `{kind}` fails: {why}")),
        None => return Ok(&[]),
    };
    let disk = prepared.image.clone().expect("the same program has written the bytes");
    run.cluster.replace_disk(node as HostId, disk)?;
    Ok(&prepared.notes)
}
