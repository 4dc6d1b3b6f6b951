//! Interpolates `${VARIABLE}` in values, and parses env files such as `.env`.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use crate::{
    BYTES_MAX, EXTENSION, Error, Node, Place, Value,
    scope::{Scope, is_secret},
    text_of,
};

/// Variables by name.
pub type Variables = BTreeMap<String, String>;

/// The deepest nesting of defaults.
const DEPTH_MAX: usize = 32;

type Lookup<'a, 'v> = &'a dyn Fn(&str) -> Option<&'v str>;

/// The keys around a value.
#[derive(Clone, Copy, Default)]
pub struct Within {
    /// Their number.
    depth: usize,
    /// Whether [`EXTENSION`] is among them.
    is_ours: bool,
    /// Whether only programs read the value, so that a reference can stand in it.
    is_for_programs: bool,
    /// Whether it is a list of known failures, which Reenact reads before any run.
    is_known: bool,
}

impl Within {
    fn key(self, key: &str, node: &Node) -> Self {
        let is_for_programs = match key {
            // These keys are the names of services, secrets and volumes.
            _ if self.depth == 1 => false,
            "command" | "entrypoint" | "test" | "content" => !matches!(node.value, Value::Map(_)),
            // In a secret, it is the name of a variable.
            "environment" => !matches!(node.value, Value::Text(_)),
            "env" | "literal-env" | "alarms" => self.is_ours,
            // At other depths, it is the name of a table.
            "files" => self.is_ours && self.depth == 3,
            "ready" | "setup" | "once" | "upgrade" | "write" | "read" | "remove" | "cas" | "dump" | "verify"
            | "text" => self.is_ours && !matches!(node.value, Value::Map(_)),
            _ => false,
        };
        Self {
            depth: self.depth + 1,
            is_ours: self.is_ours || key == EXTENSION,
            is_for_programs: self.is_for_programs || is_for_programs,
            is_known: self.is_ours && key == "known",
        }
    }
}

/// Replaces the variables in all values of a tree. Returns the bytes of these values.
///
/// Commands under [`EXTENSION`] use variables of the run, such as `KEY`. Compose would make them empty, so there a
/// missing variable is an error.
pub fn replace_all(
    node: &mut Node,
    scope: &Scope,
    unset: &mut BTreeSet<String>,
    within: Within,
) -> Result<usize, Error> {
    let inner: Vec<(Within, &mut Node)> = match &mut node.value {
        Value::Null | Value::Literal(_) => return Ok(0),
        Value::List(items) => items.iter_mut().map(|item| (within, item)).collect(),
        Value::Map(map) => map.iter_mut().map(|(key, node)| (within.key(key, node), node)).collect(),
        Value::Text(text) => {
            // Our settings are single words, and our commands are not.
            let is_command = within.is_ours && !within.is_known && text.contains(' ');
            let lookup = |name: &str| match scope.values.get(name)? {
                // Fingerprints have this in the place of a secret.
                value if within.is_known && is_secret(name, value) => Some("*"),
                value if within.is_for_programs || is_command || is_secret(name, value) => {
                    scope.shown.get(name).map(String::as_str)
                }
                value => Some(value.as_str()),
            };
            let mut missing = BTreeSet::new();
            *text = replace(text, &lookup, &mut missing).map_err(|problem| node.place.error(problem))?;
            if let Some(name) = missing.first().filter(|_| within.is_ours) {
                return Err(node
                    .place
                    .error(format!("`{name}` is not set; for a variable of the run, write `$${name}`")));
            }
            unset.append(&mut missing);
            return Ok(text.len());
        }
    };
    let mut bytes = 0;
    for (within, node) in inner {
        bytes += replace_all(node, scope, unset, within)?;
        if bytes > crate::yaml::BYTES_MAX {
            return Err(node.error("with their variables, the values have more than 32 MiB"));
        }
    }
    Ok(bytes)
}

/// Replaces the variables in a text, and notes those that are not set.
pub fn replace(text: &str, lookup: Lookup<'_, '_>, unset: &mut BTreeSet<String>) -> Result<String, String> {
    replace_at(text, lookup, unset, 0)
}

fn replace_at(
    mut text: &str,
    lookup: Lookup<'_, '_>,
    unset: &mut BTreeSet<String>,
    depth: usize,
) -> Result<String, String> {
    let mut result = String::new();
    while let Some((before, rest)) = text.split_once('$') {
        result.push_str(before);
        let (inner, after) = match rest.strip_prefix('{') {
            Some(rest) => braced(rest).filter(|_| depth < DEPTH_MAX).ok_or_else(|| malformed(rest))?,
            None if name_of(rest).is_empty() => {
                result.push('$');
                text = rest.strip_prefix('$').unwrap_or(rest);
                continue;
            }
            None => rest.split_at(name_of(rest).len()),
        };
        let (name, rule) = inner.split_at(name_of(inner).len());
        // With a colon, an empty variable counts as missing.
        let value = lookup(name).filter(|value| !(rule.starts_with(':') && value.is_empty()));
        let mut other = |text| replace_at(text, lookup, unset, depth + 1);
        match (rule.strip_prefix(':').unwrap_or(rule).split_at_checked(1), value) {
            _ if name.is_empty() || rule == ":" => return Err(malformed(inner)),
            (None, None) if rule.is_empty() => drop(unset.insert(name.to_owned())),
            (None, Some(value)) if rule.is_empty() => result.push_str(value),
            (Some(("-" | "?", _)), Some(value)) => result.push_str(value),
            (Some(("-", text)), None) | (Some(("+", text)), Some(_)) => result.push_str(&other(text)?),
            (Some(("+", _)), None) => {}
            (Some(("?", why)), None) => return Err(format!("set the variable `{name}`: {}", other(why)?)),
            _ => return Err(malformed(inner)),
        }
        if result.len() as u64 > BYTES_MAX {
            return Err(format!("with its variables, the value has more than {BYTES_MAX} bytes"));
        }
        text = after;
    }
    Ok(result + text)
}

fn malformed(text: &str) -> String {
    let shown: String = text.chars().take(30).collect();
    format!("`${{{}` is no variable of Compose; for a `$` that the program gets, write `$$`", shown.escape_debug())
}

/// The name with which a text begins.
fn name_of(text: &str) -> &str {
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len());
    if text.starts_with(|c: char| c.is_ascii_digit()) { "" } else { &text[..end] }
}

/// The text up to the brace that closes it, and the rest.
fn braced(text: &str) -> Option<(&str, &str)> {
    let mut open = 1;
    let (end, _) = text.match_indices(['{', '}']).find(|(_, brace)| {
        open += if *brace == "{" { 1 } else { -1 };
        open == 0
    })?;
    Some((&text[..end], &text[end + 1..]))
}

/// Adds the variables of a file to `own`. Its values can use those of `outer`, and earlier ones.
pub fn read_file(
    path: &Path,
    outer: &Variables,
    own: &mut Variables,
    unset: &mut BTreeSet<String>,
) -> Result<(), Error> {
    let text = text_of(path)?;
    let (mut rest, mut bytes) = (text.trim_start(), 0);
    while let Some((line, next)) = rest.split_once('\n') {
        let offset = text.len() - rest.len();
        let error = |problem: String| Place::new(path, 1 + text[..offset].matches('\n').count(), 1).error(problem);
        if line.starts_with('#') {
            rest = next.trim_start();
            continue;
        }
        let end = line.find(['=', ':']).unwrap_or(line.len());
        let name = line[..end]
            .strip_prefix("export")
            .filter(|name| name.starts_with([' ', '\t']))
            .unwrap_or(&line[..end])
            .trim();
        if name.is_empty() || !name.chars().all(|c| c.is_alphanumeric() || "_.-[]".contains(c)) {
            return Err(error("expected a line of the form `NAME=value`".to_owned()));
        }
        let (value, after) = if end == line.len() {
            (outer.get(name).cloned(), next)
        } else {
            let unclosed = || error(format!("the quotes around the value of `{name}` are not closed"));
            let (template, after) = template(rest[end + 1..].trim_start_matches([' ', '\t'])).ok_or_else(unclosed)?;
            let lookup = |name: &str| outer.get(name).or_else(|| own.get(name)).map(String::as_str);
            (Some(replace(&template, &lookup, unset).map_err(error)?), after)
        };
        bytes += value.as_ref().map_or(0, String::len);
        if bytes > crate::yaml::BYTES_MAX {
            return Err(error("with their variables, the values have more than 32 MiB".to_owned()));
        }
        own.extend(value.map(|value| (name.to_owned(), value)));
        rest = after.trim_start();
    }
    Ok(())
}

/// The value with which a text begins, as a text for [`replace`], and the rest.
fn template(text: &str) -> Option<(String, &str)> {
    let Some(quote) = text.chars().next().filter(|c| "\"'".contains(*c)) else {
        let (line, rest) = text.split_once('\n')?;
        return Some((line.split(" #").next()?.trim_end().to_owned(), rest));
    };
    let (mut value, mut chars) = (String::new(), text[1..].chars());
    loop {
        match (chars.next()?, quote) {
            (c, _) if c == quote => return Some((value, chars.as_str())),
            ('\\', _) if chars.as_str().starts_with(quote) => value.extend(chars.next()),
            ('$', '\'') => value.push_str("$$"),
            ('\\', '"') => match chars.next()? {
                'n' => value.push('\n'),
                'r' => value.push('\r'),
                't' => value.push('\t'),
                '\\' => value.push('\\'),
                '$' => value.push_str("$$"),
                other => value.extend(['\\', other]),
            },
            (c, _) => value.push(c),
        }
    }
}
