//! Converts between TOML text and the tree of values that the compose translation works on.
//!
//! The tree is printed with each key on its own line, and each line remembers the source position of its key. A parse
//! error in the generated text can therefore be reported in the file that the user wrote.

use std::path::Path;

use compose::{EXTENSION, Node, Place, Value};
use harness::plan::{Spot, field::quoted};

use super::Table;
use crate::spec::{SystemError, SystemFile};

/// A line of generated TOML, and the position in the user's files that it came from.
struct Line<'a> {
    text: String,
    origin: &'a Place,
}

/// Converts a TOML value from the system file at `path` into a tree that can be merged with a compose project's.
pub fn to_tree(spot: &Spot<'_, '_>, path: &Path) -> Node {
    let file_text = spot.context.text;
    let value = if let Ok(text) = spot.text("") {
        Value::Text(text.to_owned())
    } else if let Ok(items) = spot.items("") {
        Value::List(items.map(|item| to_tree(&item, path)).collect())
    } else if let Ok(fields) = spot.fields("") {
        Value::Map(fields.spots().map(|(_, field)| (field.key.to_owned(), to_tree(&field, path))).collect())
    } else {
        Value::Literal(file_text[spot.value.span()].to_owned())
    };
    let position = harness::plan::Place::of(file_text, spot.value.span().start);
    Node::new(Place::new(path, position.line, position.column), value)
}

/// Prints a tree as TOML, and parses that as a system file in `directory`. An error points to the position in the
/// user's files from which the offending key came.
pub fn parse_tree(tree: &Node, directory: &Path) -> Result<SystemFile, SystemError> {
    let top_level =
        tree.map().map_err(|_| tree.place.error(format!("`{EXTENSION}` must have lines of the form `key: value`")))?;
    let mut lines = Vec::new();
    write_table(top_level, "", &mut lines);
    let text: String = lines.iter().flat_map(|line| [&line.text, "\n"]).collect();

    SystemFile::parse(text.trim_start(), &directory.to_string_lossy()).map_err(|error| {
        // The parser counts lines from 1, and did not see the leading blank ones.
        let trimmed = lines.iter().take_while(|line| line.text.is_empty()).count();
        let origin = lines.get(trimmed + error.place.line - 1).map_or(&tree.place, |line| line.origin);
        origin.error(error.problem.to_string()).into()
    })
}

/// Appends a table to `lines` as TOML: first its plain keys, and then its nested tables with their headers. `prefix` is
/// the table's own dotted path, including the trailing dot. Keys with a null value are skipped.
fn write_table<'a>(table: &'a Table, prefix: &str, lines: &mut Vec<Line<'a>>) {
    let is_table = |node: &Node| matches!(node.value, Value::Map(_));

    for (key, node) in table {
        let origin = &node.place;
        match &node.value {
            Value::Map(_) | Value::Null => {}
            // Each table in a list gets its own line, so that an error in it points to the right item.
            Value::List(items) if items.iter().any(is_table) => {
                lines.push(Line { text: format!("{} = [", format_key(key)), origin });
                for item in items {
                    lines.push(Line { text: format!("  {},", format_inline(item)), origin: &item.place });
                }
                lines.push(Line { text: "]".to_owned(), origin });
            }
            _ => lines.push(Line { text: format!("{} = {}", format_key(key), format_inline(node)), origin }),
        }
    }

    for (key, node) in table {
        let Value::Map(nested) = &node.value else { continue };
        let path = format!("{prefix}{}", format_key(key));
        // A table that contains only other tables is implied by their headers.
        if nested.is_empty() || !nested.values().all(is_table) {
            lines.push(Line { text: String::new(), origin: &node.place });
            lines.push(Line { text: format!("[{path}]"), origin: &node.place });
        }
        write_table(nested, &format!("{path}."), lines);
    }
}

/// Formats a value as TOML on a single line. A null becomes an empty string.
pub fn format_inline(node: &Node) -> String {
    match &node.value {
        Value::Literal(text) => text.clone(),
        Value::Text(text) => quoted(text),
        Value::List(items) => format!("[{}]", items.iter().map(format_inline).collect::<Vec<_>>().join(", ")),
        Value::Map(map) => {
            let entries: Vec<String> =
                map.iter().map(|(key, node)| format!("{} = {}", format_key(key), format_inline(node))).collect();
            format!("{{ {} }}", entries.join(", "))
        }
        _ => quoted(""),
    }
}

/// Formats a TOML key, with quotes only if it needs them.
fn format_key(key: &str) -> String {
    let is_bare = !key.is_empty() && key.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    if is_bare { key.to_owned() } else { quoted(key) }
}
