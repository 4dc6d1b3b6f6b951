//! A system file as a flat list of keys with their values.
//!
//! Two files can then be compared by what they say: comments, the order of tables and the kind of quotes do not count.

use std::collections::BTreeMap;

use harness::plan::{Fields, Spot, Vocabulary, read_file};

use super::settings::word;

/// The value of each key, such as `node.db.count`.
pub type Flat = BTreeMap<String, String>;

/// Reads the text of a valid system file.
pub fn of(text: &str) -> Flat {
    let read = |file: &Fields<'_, '_>| {
        let mut flat = Flat::new();
        add(file, "", &mut flat);
        Ok(flat)
    };
    read_file(text, "the system file", &Vocabulary::default(), read).expect("the text is that of a system file")
}

fn add(table: &Fields<'_, '_>, prefix: &str, flat: &mut Flat) {
    for (_, spot) in table.spots() {
        match spot.fields("") {
            Ok(inner) => add(&inner, &format!("{prefix}{}.", spot.key), flat),
            Err(_) => drop(flat.insert(format!("{prefix}{}", spot.key), value(&spot))),
        }
    }
}

fn value(spot: &Spot<'_, '_>) -> String {
    if let Ok(items) = spot.items("") {
        return format!("[{}]", items.map(|item| value(&item)).collect::<Vec<_>>().join(", "));
    }
    // A date is not a word.
    let as_written = |_| spot.context.text[spot.value.span()].to_owned();
    let Ok(table) = spot.fields("") else { return word(spot).unwrap_or_else(as_written) };
    let mut flat = Flat::new();
    add(&table, "", &mut flat);
    format!("{flat:?}")
}
