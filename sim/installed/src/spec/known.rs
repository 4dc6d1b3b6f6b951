//! Parses the `known` key, which lists the failures that the user accepts, and those that only get a hint.

use harness::{
    plan::{PlanError, Spot},
    system::KnownEntry,
};

use super::settings::{read_list, read_pattern};

/// The entries of the `known` key.
#[derive(Default)]
pub struct KnownList {
    /// The failures that do not fail a command.
    pub accepted: Vec<KnownEntry>,
    /// The entries with `resembles`, which only add their note to a failure.
    pub hints: Vec<KnownEntry>,
}

/// One item of the list, which can stand for several entries with the same note.
struct Item {
    failures: Vec<String>,
    similar: Vec<String>,
    note: String,
}

/// Parses the key. Each item is an entry, or a table with `note` and with `failure`, `resembles` or both.
pub fn read(spot: Option<Spot<'_, '_>>) -> Result<KnownList, PlanError> {
    let mut list = KnownList::default();
    for Item { failures, similar, note } in read_list(spot, read_item)? {
        let parse = |text: &String| KnownEntry::parse(text).with_note(&note);
        list.accepted.extend(failures.iter().map(parse));
        list.hints.extend(similar.iter().map(parse));
    }
    Ok(list)
}

/// Parses a string or a table in the list.
fn read_item(item: &Spot<'_, '_>) -> Result<Item, PlanError> {
    let Ok(table) = item.fields("an entry of `known`") else {
        return Ok(Item { failures: vec![read_pattern(item)?], similar: Vec::new(), note: String::new() });
    };
    table.only(&["failure", "resembles", "note"])?;
    let failures = read_list(table.spot("failure"), read_pattern)?;
    let similar = read_list(table.spot("resembles"), read_hint)?;
    if failures.is_empty() && similar.is_empty() {
        return Err(item.wrong_value("the entry matches nothing; add `failure` or `resembles`"));
    }
    let note = table.optional::<String>("note")?.unwrap_or_default();
    if note.trim().is_empty() {
        return Err(item.wrong_value("the entry does not name its bug; add a `note`, such as a link to the report"));
    }
    Ok(Item { failures, similar, note })
}

/// Parses a value of `resembles`.
fn read_hint(spot: &Spot<'_, '_>) -> Result<String, PlanError> {
    let text = read_pattern(spot)?;
    if KnownEntry::parse(&text).blames_fault() {
        return Err(spot.wrong_value("a hint gets no control run; remove `caused by`, or use `failure`"));
    }
    Ok(text)
}
