//! Flattens a system file into a map from dotted keys to values.
//!
//! Two files can then be compared by what they say, regardless of comments, table order and quoting style.

use std::collections::BTreeMap;

use harness::plan::{Fields, Spot};

use super::{read::parse_toml, settings::read_scalar};

/// A system file as a map from each dotted key, such as `node.db.count`, to its value as normalized text.
pub type FlatKeys = BTreeMap<String, String>;

/// Maps each dotted key in a system file to its value. Panics if `text` is not valid TOML.
pub fn flatten(text: &str) -> FlatKeys {
    let read = |file: &Fields<'_, '_>| {
        let mut flat = FlatKeys::new();
        insert_table(file, "", &mut flat);
        Ok(flat)
    };
    parse_toml(text, read).expect("the text is that of a system file")
}

/// Inserts the keys of `table` and of its nested tables into `flat`. `prefix` is the table's own dotted path, including
/// the trailing dot.
fn insert_table(table: &Fields<'_, '_>, prefix: &str, flat: &mut FlatKeys) {
    for (_, spot) in table.spots() {
        if let Ok(nested) = spot.fields("") {
            insert_table(&nested, &format!("{prefix}{}.", spot.key), flat);
        } else {
            flat.insert(format!("{prefix}{}", spot.key), format_value(&spot));
        }
    }
}

/// Formats a TOML value for comparison, so that its quoting, spacing and key order don't affect the result.
fn format_value(spot: &Spot<'_, '_>) -> String {
    if let Ok(items) = spot.items("") {
        let items: Vec<String> = items.map(|item| format_value(&item)).collect();
        return format!("[{}]", items.join(", "));
    }
    if let Ok(table) = spot.fields("") {
        let mut flat = FlatKeys::new();
        insert_table(&table, "", &mut flat);
        return format!("{flat:?}");
    }
    // `read_scalar` rejects dates, so take those as they are written.
    read_scalar(spot).unwrap_or_else(|_| spot.context.text[spot.value.span()].to_owned())
}
