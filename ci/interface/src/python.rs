//! Lists the public names of the module that Python clients import, in the same format as the Rust listings.
//!
//! It parses the source text, so that the check does not need Python. This is simple, because the formatter puts each
//! definition at the start of a line. Callers can pass an argument by name or by position, so both are part of the API.

use std::collections::BTreeSet;

use crate::{listing::Item, rules::REQUIRED};

/// The place of the module today, and in earlier releases.
pub const FILES: [&str; 2] = ["scenarios/installed/src/reenact.py", "sim/installed/src/reenact.py"];

/// The beginning of the paths. No crate can have this name.
pub const MODULE: &str = "reenact.py::";

pub fn items(source: &str) -> Vec<Item> {
    let (mut items, mut is_in_text) = (Vec::new(), false);
    let mut rest = source;
    for line in source.split_inclusive('\n') {
        if let Some((name, lines)) = definition(rest).filter(|(name, _)| !is_in_text && !name.starts_with('_')) {
            items.push(Item { paths: vec![format!("{MODULE}{name}")], lines });
        }
        is_in_text ^= line.matches("\"\"\"").count() % 2 == 1;
        rest = &rest[line.len()..];
    }
    items
}

/// Returns the name and the lines of the definition with which the text begins.
fn definition(text: &str) -> Option<(&str, BTreeSet<String>)> {
    if let Some((name, rest)) = text.strip_prefix("def ").and_then(|text| text.split_once('(')) {
        let all = parameters(rest);
        let names = all.iter().map(|parameter| parameter.split([':', '=']).next().unwrap_or_default().trim());
        let mut lines: BTreeSet<String> = names.zip(1..).map(|(name, at)| format!("parameter {at}: {name}")).collect();
        let required = all.iter().filter(|parameter| !parameter.contains(['=', '*'])).filter_map(|text| assigned(text));
        lines.insert(format!("{REQUIRED}:{}", String::from_iter(required.map(|name| format!(" {name}")))));
        return Some((name, lines));
    }
    let (head, body) = text.split_once('\n').unwrap_or((text, ""));
    if let Some(class) = head.strip_prefix("class ") {
        let name = class.split(['(', ':']).next()?;
        let body = body.lines().take_while(|line| line.is_empty() || line.starts_with(' '));
        let fields =
            body.filter_map(|line| line.strip_prefix("    ")).filter(|line| line.contains(':')).filter_map(assigned);
        let fields = fields.zip(1..).map(|(name, at)| format!("field {at}: {name}"));
        return Some((name, fields.chain([format!("class @{}", class[name.len()..].trim_end_matches(':'))]).collect()));
    }
    Some((assigned(head).filter(|_| head.contains(" = "))?, ["variable @".to_owned()].into()))
}

/// Returns the text before the first `:` or `=`, if it is a name.
fn assigned(text: &str) -> Option<&str> {
    let name = text.split([':', '=']).next()?.trim_end();
    (!name.is_empty() && name.chars().all(|letter| letter.is_alphanumeric() || letter == '_')).then_some(name)
}

/// Splits the text behind an opening parenthesis at the commas of its own level.
fn parameters(text: &str) -> Vec<&str> {
    let (mut all, mut begin, mut depth) = (Vec::new(), 0, 0);
    for (at, letter) in text.char_indices() {
        match letter {
            ',' | ')' if depth == 0 => {
                all.extend(Some(text[begin..at].trim()).filter(|parameter| !parameter.is_empty()));
                begin = at + 1;
                if letter == ')' {
                    break;
                }
            }
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth -= 1,
            _ => {}
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use crate::listing::Listing;

    #[test]
    fn public_definitions_are_listed_with_their_parameters_and_fields() {
        let source = r#""""An example:
client = connect()
"""
Number = int
_PRIVATE: int = 1

class Step(NamedTuple):
    """A step: a read or a write."""

    key: int

def run(
    write: Callable[[str, str], None],
    read: dict[str, int] = {},
) -> None:
    local = 1

def _say(text): ...
"#;
        let expected = "\
reenact.py::Number
  variable @
reenact.py::Step
  class @(NamedTuple)
  field 1: key
reenact.py::run
  parameter 1: write
  parameter 2: read
  required: write
";
        assert_eq!(Listing::from_iter(super::items(source)).to_string(), expected);
    }
}
