//! Snapshot files. Each holds the state of one group at one log index.

use std::io;

use serde::{Deserialize, Serialize};

use crate::{Env, Release, files, state::State};

pub const SUFFIX: &str = ".snapshot";

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Format {
    Plain,
    /// Stores keys relative to the start of the range, which saves space. Release 1.0 cannot read it.
    Relative,
}

pub fn path(group: u64, index: u64) -> String {
    format!("{group}-{index}{SUFFIX}")
}

pub async fn write(env: &Env, state: &State, format: Format) -> io::Result<()> {
    let mut stored = state.clone();
    if format == Format::Relative {
        stored.data = state.data.iter().map(|(key, value)| (key - state.range.start, *value)).collect();
    }
    files::replace(env, &path(state.group(), state.index), files::encode(&(format, stored))).await
}

pub fn decode(mut bytes: &[u8], release: Release) -> io::Result<State> {
    let (format, mut state): (Format, State) = files::decode(&mut bytes).ok_or_else(|| files::damaged("a snapshot"))?;
    if format == Format::Relative {
        if release == Release::V1_0 {
            return Err(io::Error::other("a snapshot has an unknown format; upgrade this node"));
        }
        state.data = state.data.iter().map(|(key, value)| (key + state.range.start, *value)).collect();
    }
    Ok(state)
}
