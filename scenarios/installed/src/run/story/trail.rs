//! Finds the bytes of an item in the messages, the files and the logs of the machines.
//!
//! An item is often a small number, and other things have such numbers, too. So a place counts only if it never had the
//! number before the client sent it, and if its machine has received the number from one that had it. An item that
//! travels in binary or encrypted form leaves no trail.

use std::collections::BTreeSet;

use harness::Body;
use machine::payloads::Channel;

use super::{Line, item::Item};
use crate::{facts::Fact, run::core::Core, spec::secrets::Mask};

/// The most lines of a trail.
const LINES_MAX: usize = 12;

/// The characters of a log line that are shown before the item, and behind it.
const CONTEXT: usize = 45;

/// A place in a machine at which bytes can be seen.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    Channel(Channel),
    Log,
}

/// Returns a line for the first time that each node has received, written and logged an item, and all these nodes.
pub fn follow(core: &Core<'_>, mask: &Mask, item: &Item) -> (Vec<Line>, BTreeSet<usize>) {
    let mut holders = BTreeSet::from([item.write.client]);
    let (mut ambiguous, mut told) = (BTreeSet::new(), BTreeSet::new());
    let mut lines = Vec::new();
    for (at_ns, host, place, quoted) in sightings(core, mask, &item.text) {
        if at_ns < item.write.began_ns {
            ambiguous.insert((host, place));
            continue;
        }
        let (source, verb, rest) = match &place {
            Place::Channel(Channel::From(peer)) => (*peer as usize, "receives it from", core.name(*peer as usize)),
            Place::Channel(Channel::File(path)) => (host, "writes it to", format!("`{path}`")),
            Place::Log => (host, "logs", format!("`{quoted}`")),
        };
        if core.machines.nodes().contains(&host) && holders.contains(&source) && !ambiguous.contains(&(host, place)) {
            holders.insert(host);
            lines.extend(told.insert((host, verb)).then(|| (at_ns, format!("{} {verb} {rest}", core.name(host)))));
        }
    }
    holders.remove(&item.write.client);
    lines.truncate(LINES_MAX);
    (lines, holders)
}

/// Returns the time, the machine and the place of each occurrence of a text, and for a log the words around it.
fn sightings(core: &Core<'_>, mask: &Mask, text: &str) -> Vec<(u64, usize, Place, String)> {
    if text.is_empty() {
        return Vec::new();
    }
    let of_bytes = core.cluster.sightings(text.as_bytes(), if is_number(text) { is_whole_number } else { is_whole });
    let of_bytes =
        of_bytes.into_iter().map(|it| (it.at_ns, it.host as usize, Place::Channel(it.channel), String::new()));
    let of_logs = core.journal.entries().iter().filter_map(|entry| {
        let Body::Node(Fact::Log { line }) = &entry.body else { return None };
        // The mask would not recognise a secret whose beginning is cut off.
        let line = line.contains(text).then(|| mask.hide(line))?;
        Some((entry.at_ns, entry.host, Place::Log, around(&line, text)?))
    });
    let mut all = Vec::from_iter(of_bytes.chain(of_logs).filter(|(_, host, place, _)| is_known(core, *host, place)));
    all.sort_by_key(|(at_ns, ..)| *at_ns);
    all
}

/// Whether both ends of a place are machines of the run. A program can send to any address.
fn is_known(core: &Core<'_>, host: usize, place: &Place) -> bool {
    let peer = if let Place::Channel(Channel::From(peer)) = place { *peer as usize } else { host };
    host.max(peer) < core.machines.names().len()
}

/// Returns the part of a line around the first whole occurrence of a text.
fn around(line: &str, text: &str) -> Option<String> {
    let counts = if is_number(text) { is_whole_number } else { is_whole };
    let bytes = line.as_bytes();
    let (at, _) = line.match_indices(text).find(|(at, _)| counts(&bytes[..*at], &bytes[at + text.len()..]))?;
    let (start, end) =
        (line.floor_char_boundary(at.saturating_sub(CONTEXT)), line.ceil_char_boundary(at + text.len() + CONTEXT));
    let dots = |is_cut: bool| if is_cut { "…" } else { "" };
    Some(format!("{}{}{}", dots(start > 0), line[start..end].trim(), dots(end < line.len())))
}

fn is_number(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether a value of a key ends here. It ends with a number, or with filling.
fn is_whole(_before: &[u8], behind: &[u8]) -> bool {
    !behind.first().is_some_and(u8::is_ascii_digit)
}

/// Whether a number stands by itself. It is then no part of a word, a date, a time or an address, and no length in HTTP
/// or in the protocol of redis.
fn is_whole_number(before: &[u8], behind: &[u8]) -> bool {
    let joins = |mut bytes: std::slice::Iter<'_, u8>, next: fn(&mut std::slice::Iter<'_, u8>) -> Option<u8>| match next(
        &mut bytes,
    ) {
        Some(b'.' | b':' | b'-') => next(&mut bytes).is_some_and(|byte| byte.is_ascii_alphanumeric()),
        byte => byte.is_some_and(|byte| byte.is_ascii_alphanumeric() || byte == b'_'),
    };
    let is_length = [&b"$"[..], b"*", b"ength: "].iter().any(|start| before.ends_with(start));
    !is_length
        && !joins(before.iter(), |bytes| bytes.next_back().copied())
        && !joins(behind.iter(), |bytes| bytes.next().copied())
}

#[cfg(test)]
mod tests {
    use super::around;

    #[test]
    fn a_number_counts_only_if_it_stands_by_itself() {
        for line in ["POST /orders/14 HTTP", "values (14)", "charged 14.", "{\"id\":14}", "14", "id=14,"] {
            assert_eq!(around(line, "14").as_deref(), Some(line));
        }
        for line in ["at 07:14:02", "2023-11-14 22", "10.0.0.14", "a14", "140", "Content-Length: 14", "$14", "14ms"] {
            assert_eq!(around(line, "14"), None, "{line}");
        }
        assert_eq!((around("set k v0-15", "v0-1"), around("xv0-1.", "v0-1").is_some()), (None, true));
    }
}
