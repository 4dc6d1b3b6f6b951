//! Finds the shards of a campaign from which a corpus has no seeds.

use std::collections::BTreeSet;

use super::{directory::Corpus, reader::Reader};
use crate::campaign::shard::Shard;

/// The list ends here, because a shard count can be any 64-bit number.
const LISTED_MAX: usize = 10_000;

const PRINTED_MAX: usize = 20;

/// Returns the shards without a finished seed, for each shard count that the current campaign uses.
pub fn find(corpus: &Corpus) -> anyhow::Result<Vec<Shard>> {
    let Some(header) = corpus.current_campaign(&mut Reader::read_only())? else { return Ok(Vec::new()) };
    let mut counts = BTreeSet::new();
    let mut present = BTreeSet::new();
    for state in corpus.shard_states(&header, &mut Reader::read_only())? {
        counts.insert(state.shard.count);
        if state.finished.len() > 0 {
            present.insert((state.shard.index, state.shard.count));
        }
    }

    let divided = counts.into_iter().filter(|count| *count > 1);
    let all = divided.flat_map(|count| (1..=count).map(move |index| Shard { index, count }));
    Ok(all.filter(|shard| !present.contains(&(shard.index, shard.count))).take(LISTED_MAX).collect())
}

/// Returns the line that names the `missing` shards, or an empty string if there are none.
pub fn line(missing: &[Shard]) -> String {
    if missing.is_empty() {
        return String::new();
    }
    let names: Vec<String> = missing.iter().take(PRINTED_MAX).map(Shard::to_string).collect();
    let rest = if missing.len() > PRINTED_MAX { " and more" } else { "" };
    format!("missing shards: {}{rest}\n", names.join(", "))
}
