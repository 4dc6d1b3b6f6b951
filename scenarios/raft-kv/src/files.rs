//! Checksummed records, and atomic replacement of files.

use std::io;

use reenact::{Bytes, Open, read_exact_at};
use serde::{Serialize, de::DeserializeOwned};

use crate::Env;

/// Only the event loop writes files, so one temporary name is enough.
const TEMPORARY: &str = "new.tmp";

/// Encodes a record: a checksum of the rest, the length of the value, and the value.
pub fn encode(value: &impl Serialize) -> Vec<u8> {
    let payload = postcard::to_vec(value).expect("postcard supports all stored types");
    let body = [&(payload.len() as u32).to_le_bytes()[..], &payload].concat();
    [&crc32c::crc32c(&body).to_le_bytes()[..], &body].concat()
}

/// Takes the first record from `bytes`. Returns `None` if the record is incomplete or damaged.
pub fn decode<T: DeserializeOwned>(bytes: &mut &[u8]) -> Option<T> {
    let (checksum, body) = bytes.split_first_chunk()?;
    let (length, rest) = body.split_first_chunk()?;
    let (payload, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    if crc32c::crc32c(&body[..length.len() + payload.len()]) != u32::from_le_bytes(*checksum) {
        return None;
    }
    *bytes = rest;
    postcard::from_bytes(payload).ok()
}

pub async fn read(env: &Env, path: &str) -> io::Result<Bytes> {
    let named = |error: io::Error| io::Error::new(error.kind(), format!("cannot open {path}: {error}"));
    let file = env.disk.open(path, Open::Read).await.map_err(named)?;
    read_exact_at(&*file, 0, file.len().await? as usize).await
}

/// Replaces a file durably. A crash leaves either the old or the new contents.
pub async fn replace(env: &Env, path: &str, contents: Vec<u8>) -> io::Result<()> {
    let file = env.disk.open(TEMPORARY, Open::Truncate).await?;
    file.append(contents.into()).await?;
    file.sync().await?;
    env.disk.rename(TEMPORARY, path).await?;
    env.disk.sync_dir("").await
}

pub fn damaged(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{what} is damaged"))
}
