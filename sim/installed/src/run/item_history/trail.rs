//! Follows the bytes of a lost or duplicated item through the machines' messages, files and logs.
//!
//! An item is often a small number, and unrelated data contains such numbers too. So a match must meet two conditions.
//! The same connection, file or log must not have contained the number before the client sent it. And the machine must
//! have received the number from another machine that already had it. An item that travels in binary or encrypted form
//! leaves no trail.

use std::collections::BTreeSet;

use harness::Body;
use machine::payloads::Channel;

use super::{StoryLine, item::Item};
use crate::{facts::Fact, run::state::RunState, spec::secrets::Mask};

/// The maximum number of lines in a report that say where an item's bytes were received, written or logged.
const TRAIL_LINES_MAX: usize = 12;

/// The number of bytes of a log line that a report quotes on each side of the item.
const LOG_CONTEXT_BYTES: usize = 45;

/// The text that precedes a length in the redis protocol, or in HTTP's `Content-Length` header. A number after one of
/// these is not mistaken for the item that is being traced.
const LENGTH_PREFIXES: [&[u8]; 3] = [b"$", b"*", b"ength: "];

/// The path that a lost or duplicated item took through the cluster.
pub struct Trail {
    /// One line for the first time that each node received the item, wrote it to a file, and logged it.
    pub lines: Vec<StoryLine>,
    /// The nodes that the item reached.
    pub holders: BTreeSet<usize>,
}

/// The part of a machine in which an item's bytes appeared.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Location {
    /// The messages that the machine received from one peer, or its writes to one file.
    Channel(Channel),
    /// The machine's log.
    Log,
}

/// One appearance of an item's text in a message, a file write or a log line.
struct Occurrence {
    at_ns: u64,
    /// The machine that received, wrote or logged the text.
    host: usize,
    location: Location,
    /// For a log line, the part of it around the text. Otherwise empty.
    log_excerpt: String,
}

/// Traces `item` from the client that sent it to every node that received, stored or logged it. `mask` hides secrets in
/// the quoted log lines.
pub fn follow(run: &RunState<'_>, mask: &Mask, item: &Item) -> Trail {
    let mut holders = BTreeSet::from([item.write.client]);
    // The locations that contained the text before the client sent it, so that a match there proves nothing.
    let mut ambiguous = BTreeSet::new();
    let mut reported = BTreeSet::new();
    let mut lines = Vec::new();
    for Occurrence { at_ns, host, location, log_excerpt } in find_occurrences(run, mask, &item.search_text) {
        if at_ns < item.write.began_ns {
            ambiguous.insert((host, location));
            continue;
        }
        let (source, verb, object) = match &location {
            Location::Channel(Channel::From(peer)) => {
                (*peer as usize, "receives it from", run.machine_name(*peer as usize))
            }
            Location::Channel(Channel::File(path)) => (host, "writes it to", format!("`{path}`")),
            Location::Log => (host, "logs", format!("`{log_excerpt}`")),
        };
        let is_node = run.machines.nodes().contains(&host);
        if !is_node || !holders.contains(&source) || ambiguous.contains(&(host, location)) {
            continue;
        }

        holders.insert(host);
        if reported.insert((host, verb)) {
            lines.push(StoryLine { at_ns, text: format!("{} {verb} {object}", run.machine_name(host)) });
        }
    }

    holders.remove(&item.write.client);
    lines.truncate(TRAIL_LINES_MAX);
    Trail { lines, holders }
}

/// Finds `text` in all messages, file writes and log lines of the run, and returns the matches in order of time.
fn find_occurrences(run: &RunState<'_>, mask: &Mask, text: &str) -> Vec<Occurrence> {
    if text.is_empty() {
        return Vec::new();
    }

    let mut occurrences = Vec::new();
    for sighting in run.cluster.sightings(text.as_bytes(), boundary_test(text)) {
        occurrences.push(Occurrence {
            at_ns: sighting.at_ns,
            host: sighting.host as usize,
            location: Location::Channel(sighting.channel),
            log_excerpt: String::new(),
        });
    }
    for entry in run.journal.entries() {
        // Hide secrets before cutting the line, because the mask would not recognise one whose start is missing.
        if let Body::Node(Fact::Log { line }) = &entry.body
            && line.contains(text)
            && let Some(log_excerpt) = excerpt_around(&mask.hide(line), text)
        {
            occurrences.push(Occurrence { at_ns: entry.at_ns, host: entry.host, location: Location::Log, log_excerpt });
        }
    }

    occurrences.retain(|occurrence| involves_only_known_machines(run, occurrence));
    occurrences.sort_by_key(|occurrence| occurrence.at_ns);
    occurrences
}

/// Whether the machine of `occurrence` and, for a message, its sender both belong to the run. They may not, because a
/// program can send to any address.
fn involves_only_known_machines(run: &RunState<'_>, occurrence: &Occurrence) -> bool {
    let machine_count = run.machines.names().len();
    let source = match occurrence.location {
        Location::Channel(Channel::From(peer)) => peer as usize,
        _ => occurrence.host,
    };
    occurrence.host < machine_count && source < machine_count
}

/// Returns the part of a log line around the first match of `text` that is not merely part of a longer value. An
/// ellipsis marks each end at which the line was cut. Returns `None` if there is no such match.
fn excerpt_around(line: &str, text: &str) -> Option<String> {
    let is_whole = boundary_test(text);
    let bytes = line.as_bytes();
    let (at, _) = line.match_indices(text).find(|(at, _)| is_whole(&bytes[..*at], &bytes[at + text.len()..]))?;

    let start = line.floor_char_boundary(at.saturating_sub(LOG_CONTEXT_BYTES));
    let end = line.ceil_char_boundary(at + text.len() + LOG_CONTEXT_BYTES);
    let ellipsis = |is_cut: bool| if is_cut { "…" } else { "" };
    Some(format!("{}{}{}", ellipsis(start > 0), line[start..end].trim(), ellipsis(end < line.len())))
}

/// Returns the function that decides, from the bytes before and after a match of `text`, whether the match is the item
/// itself or only part of something longer.
fn boundary_test(text: &str) -> fn(&[u8], &[u8]) -> bool {
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    if is_number { is_whole_number } else { is_whole_value }
}

/// Whether a match of a key's value is that value, and not the start of another one, as `v0-1` is of `v0-15`. A value
/// ends with a number or with padding, so no digit may follow the match.
fn is_whole_value(_before: &[u8], after: &[u8]) -> bool {
    !after.first().is_some_and(u8::is_ascii_digit)
}

/// Whether a number between the bytes `before` and `after` stands alone. It must not be part of a word, a date, a time
/// or an address, and must not be a length in HTTP or the redis protocol.
fn is_whole_number(before: &[u8], after: &[u8]) -> bool {
    let is_length = LENGTH_PREFIXES.iter().any(|prefix| before.ends_with(prefix));
    !is_length && !continues_token(before.iter().rev().copied()) && !continues_token(after.iter().copied())
}

/// Whether the bytes next to a number, nearest first, make it part of a longer token. They do if they start with a word
/// character, or with `.`, `:` or `-` followed by a letter or a digit.
fn continues_token(mut neighbours: impl Iterator<Item = u8>) -> bool {
    match neighbours.next() {
        Some(b'.' | b':' | b'-') => neighbours.next().is_some_and(|byte| byte.is_ascii_alphanumeric()),
        Some(byte) => byte.is_ascii_alphanumeric() || byte == b'_',
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::excerpt_around;

    #[test]
    fn an_item_matches_only_if_it_is_not_part_of_a_longer_token() {
        for line in ["POST /orders/14 HTTP", "values (14)", "charged 14.", "{\"id\":14}", "14", "id=14,"] {
            assert_eq!(excerpt_around(line, "14").as_deref(), Some(line));
        }
        for line in ["at 07:14:02", "2023-11-14 22", "10.0.0.14", "a14", "140", "Content-Length: 14", "$14", "14ms"] {
            assert_eq!(excerpt_around(line, "14"), None, "{line}");
        }
        assert_eq!(excerpt_around("set k v0-15", "v0-1"), None);
        assert!(excerpt_around("xv0-1.", "v0-1").is_some());
    }
}
