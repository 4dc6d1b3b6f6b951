//! The interface that an adapter implements for a storage library, and the generated batches that it commits.

use std::{collections::BTreeMap, path::Path};

use harness::{Seed, Stream};

/// Any error of a library.
pub type Error = Box<dyn std::error::Error + Send + Sync>;

/// Changes that belong together: keys with their new values, or `None` to delete.
pub type Batch = Vec<(Vec<u8>, Option<Vec<u8>>)>;

/// Everything that a store contains.
pub type Contents = BTreeMap<Vec<u8>, Vec<u8>>;

/// A storage library, seen as a map that changes by atomic and durable batches.
pub trait Storage: Sized + 'static {
    /// The longest value that the library takes.
    const VALUE_BYTES_MAX: usize = usize::MAX;

    /// Opens the store in this folder, or makes it if there is none.
    fn open(folder: &Path) -> Result<Self, Error>;

    /// Applies a batch. Returns when the library's documentation says that the batch is durable.
    fn commit(&mut self, batch: &Batch) -> Result<(), Error>;

    /// Reads everything.
    fn read(&mut self) -> Result<Contents, Error>;

    /// Compaction, checkpoints and the like, which change nothing that can be read. `choice` is a
    /// random number.
    fn maintain(&mut self, choice: u64) -> Result<(), Error> {
        let _ = choice;
        Ok(())
    }

    /// Closes the store in the proper way.
    fn close(self) -> Result<(), Error> {
        Ok(())
    }
}

/// The keys that batches change.
pub const KEYS: u64 = 60;

/// The longest value.
const LONG: u64 = 20_000;

/// The name of a key.
pub fn key(number: u64) -> Vec<u8> {
    format!("key-{number:02}").into_bytes()
}

/// The batch with this number. The seed of the plan decides what is in it.
pub fn batch(seed: Seed, number: u64) -> Vec<(u64, Option<Vec<u8>>)> {
    let mut stream = seed.split("batch").split(number).stream();
    let mut changes = BTreeMap::new();
    for _ in 0..stream.range(1..=6) {
        let key = stream.below(KEYS);
        let value = (!stream.ratio(1, 5)).then(|| value(&mut stream, number));
        changes.insert(key, value);
    }
    changes.into_iter().collect()
}

/// A value begins with the number of its batch, so that it can be found again.
fn value(stream: &mut Stream, batch: u64) -> Vec<u8> {
    let length = match stream.below(10) {
        0..6 => stream.range(1..=60),
        6..9 => stream.below(2_000),
        _ => stream.below(LONG),
    };
    let mut value = format!("{batch}.").into_bytes();
    let start = value.len();
    value.resize(start + length as usize, 0);
    stream.fill(&mut value[start..]);
    value
}

/// As much of a value as the library takes.
pub fn cut(value: &[u8], bytes_max: usize) -> &[u8] {
    &value[..value.len().min(bytes_max)]
}

/// The batch that wrote a value, or `None` if none did.
pub fn origin(seed: Seed, key: u64, value: &[u8], value_bytes_max: usize) -> Option<u64> {
    let end = value.iter().position(|byte| *byte == b'.')?;
    let number = std::str::from_utf8(&value[..end]).ok()?.parse().ok()?;
    let is_value = |new: &Option<Vec<u8>>| new.as_ref().is_some_and(|new| cut(new, value_bytes_max) == value);
    batch(seed, number).iter().any(|(changed, new)| *changed == key && is_value(new)).then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_leads_back_to_its_batch() {
        let seed = Seed::new(4);
        for number in 0..50 {
            for (key, value) in batch(seed, number) {
                let Some(mut value) = value else { continue };
                assert_eq!(origin(seed, key, &value, usize::MAX), Some(number));
                *value.last_mut().expect("a value is not empty") ^= 1;
                assert_eq!(origin(seed, key, &value, usize::MAX), None);
            }
        }
    }
}
