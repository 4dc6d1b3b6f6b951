//! Encodes batches as log entries, for libraries that store a log or a queue instead of a map.

use crate::library::{Batch, Contents, Error};

/// The entry of a batch.
pub fn encode(batch: &Batch) -> Vec<u8> {
    serde_json::to_vec(batch).expect("a batch is plain data")
}

/// The contents after all entries, the oldest first.
pub fn replay<E: AsRef<[u8]>>(entries: impl IntoIterator<Item = E>) -> Result<Contents, Error> {
    let mut contents = Contents::new();
    for entry in entries {
        for (key, value) in serde_json::from_slice::<Batch>(entry.as_ref())? {
            match value {
                Some(value) => contents.insert(key, value),
                None => contents.remove(&key),
            };
        }
    }
    Ok(contents)
}
