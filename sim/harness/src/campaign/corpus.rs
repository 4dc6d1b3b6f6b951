//! The corpus: the directory in which campaigns save their failures and progress.
//!
//! Corpora of earlier releases must stay readable, so the JSON keys, file names and hashes in these modules must not
//! change.
//!
//! | module | contents |
//! |---|---|
//! | `directory` | the layout of a corpus, its lock, and the start and end of campaigns |
//! | `header` | the description of a campaign, which decides whether it can be resumed |
//! | `shard_state` | the seeds that one shard of a campaign finished, and their totals |
//! | `failure` | the files of one saved failure |
//! | `placement` | decides whether and where to save a failing run, and saves it |
//! | `status` | classifies failures as new, ongoing, known, rare or resolved |
//! | `sightings` | counts how often campaigns saw the cause of a failure |
//! | `reader` | reads files that may be damaged |

pub mod directory;
pub mod duplicates;
pub mod failure;
pub mod header;
pub mod missing_shards;
pub mod placement;
pub mod reader;
pub mod shard_state;
mod sightings;
pub mod status;

/// Returns the 64-bit FNV-1a hash of a text. Corpora store these hashes in directory names and campaign identities, so
/// the function must never change.
pub fn stable_hash(text: &str) -> u64 {
    const OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
    const PRIME: u64 = 0x0000_0100_0000_01b3;
    text.bytes().fold(OFFSET_BASIS, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(PRIME))
}
