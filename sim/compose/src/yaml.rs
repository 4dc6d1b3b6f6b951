//! Parses a compose file into a tree. It resolves anchors and merge keys, and records the location of each value.
//!
//! Like Compose, it uses a port of libyaml. Strict YAML 1.2 parsers reject the indentation of many public compose
//! files.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use libyaml_safer::{EventData, Mark, Parser, ScalarStyle};

use crate::{Error, Map};

/// The deepest nesting.
const DEPTH_MAX: usize = 64;

/// The most bytes of a tree. Each alias is a copy, so a short file can describe a huge tree.
pub const BYTES_MAX: usize = 32 << 20;

/// A place in a file. Lines and columns begin at 1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The file.
    pub file: Arc<Path>,
    /// The line.
    pub line: usize,
    /// The column.
    pub column: usize,
}

impl Place {
    /// A place.
    pub fn new(file: &Path, line: usize, column: usize) -> Self {
        Self { file: file.into(), line, column }
    }

    /// An error at this place.
    pub fn error(&self, problem: impl Into<String>) -> Error {
        Error { place: self.clone(), problem: problem.into() }
    }
}

/// A value, and its place. For a value in a map, that is the place of its key.
#[derive(Clone, Debug)]
pub struct Node {
    /// The place.
    pub place: Place,
    /// The value.
    pub value: Value,
    pub(crate) tag: Tag,
}

/// The way in which a value changes that of an earlier file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tag {
    /// Both are joined.
    None,
    /// `!override` replaces it.
    Override,
    /// `!reset` removes it.
    Reset,
}

/// A value of YAML.
#[derive(Clone, Debug)]
pub enum Value {
    /// Nothing.
    Null,
    /// A number or a boolean, as Compose prints it.
    Literal(String),
    /// A text.
    Text(String),
    /// A list.
    List(Vec<Node>),
    /// Values by key.
    Map(BTreeMap<String, Node>),
}

impl Node {
    /// A value at a place.
    pub fn new(place: Place, value: Value) -> Self {
        Self { place, value, tag: Tag::None }
    }

    pub(crate) fn error(&self, problem: impl Into<String>) -> Error {
        self.place.error(problem)
    }

    /// The value of a key, unless it is missing or null.
    pub fn get(&self, key: &str) -> Option<&Self> {
        let Value::Map(map) = &self.value else { return None };
        map.get(key).filter(|node| !matches!(node.value, Value::Null))
    }

    /// The same, to change it.
    pub(crate) fn get_mut(&mut self, key: &str) -> Option<&mut Self> {
        let Value::Map(map) = &mut self.value else { return None };
        map.get_mut(key).filter(|node| !matches!(node.value, Value::Null))
    }

    /// Removes a key. Returns its value, unless it is missing or null.
    pub(crate) fn remove(&mut self, key: &str) -> Option<Self> {
        let Value::Map(map) = &mut self.value else { return None };
        map.remove(key).filter(|node| !matches!(node.value, Value::Null))
    }

    /// Sets a key of a map. Null counts as an empty map.
    pub(crate) fn insert(&mut self, key: &str, value: Value) {
        if matches!(self.value, Value::Null) {
            self.value = Value::Map(Map::new());
        }
        if let Value::Map(map) = &mut self.value {
            map.insert(key.to_owned(), Self::new(self.place.clone(), value));
        }
    }

    /// The entries under a key, if it has a map.
    pub(crate) fn entries_mut(&mut self, key: &str) -> impl Iterator<Item = (&String, &mut Self)> {
        let map =
            self.get_mut(key).and_then(|node| if let Value::Map(map) = &mut node.value { Some(map) } else { None });
        map.into_iter().flatten()
    }

    /// The items under a key, if it has a list.
    pub(crate) fn items_mut(&mut self, key: &str) -> &mut [Self] {
        if let Some(Self { value: Value::List(items), .. }) = self.get_mut(key) { items } else { &mut [] }
    }

    /// The keys and values of a map.
    pub fn map(&self) -> Result<&BTreeMap<String, Self>, Error> {
        match &self.value {
            Value::Map(map) => Ok(map),
            Value::Null => Ok(const { &Map::new() }),
            _ => Err(self.error("expected lines of the form `key: value`")),
        }
    }

    pub(crate) fn text(&self) -> Result<&str, Error> {
        match &self.value {
            Value::Text(text) | Value::Literal(text) => Ok(text),
            _ => Err(self.error("expected a text; put it in quotes if it has `: ` in it")),
        }
    }

    /// The items of a list. A single text counts as one.
    pub(crate) fn items(&self) -> Result<&[Self], Error> {
        match &self.value {
            Value::List(items) => Ok(items),
            Value::Map(_) => Err(self.error("expected a list, with `- ` before each item")),
            _ => Ok(std::slice::from_ref(self)),
        }
    }

    pub(crate) fn texts(&self) -> Result<Vec<String>, Error> {
        self.items()?.iter().map(|item| item.text().map(str::to_owned)).collect()
    }

    /// The text of a key.
    pub(crate) fn text_of(&self, key: &str) -> Result<Option<String>, Error> {
        self.get(key).map(|node| node.text().map(str::to_owned)).transpose()
    }

    /// The boolean of a key.
    pub(crate) fn flag(&self, key: &str) -> Result<Option<bool>, Error> {
        let read = |node: &Self| match &node.text()?.to_lowercase()[..] {
            "true" | "yes" | "y" | "on" => Ok(true),
            "false" | "no" | "n" | "off" => Ok(false),
            _ => Err(node.error("expected `true` or `false`")),
        };
        self.get(key).map(read).transpose()
    }

    /// Its bytes in memory, and its depth.
    fn extent(&self) -> (usize, usize) {
        let add = |(bytes, depth): (usize, usize), (key, node): (usize, &Self)| {
            let inner = node.extent();
            (bytes + key + inner.0, depth.max(inner.1 + 1))
        };
        let own = (size_of::<Self>(), 0);
        match &self.value {
            Value::Null => own,
            Value::Text(text) | Value::Literal(text) => (own.0 + text.len(), 0),
            Value::List(items) => items.iter().map(|item| (0, item)).fold(own, add),
            Value::Map(map) => map.iter().map(|(key, node)| (key.len(), node)).fold(own, add),
        }
    }
}

/// Reads the documents of a text, without the empty ones.
pub fn parse(text: &str, file: &Path) -> Result<Vec<Node>, Error> {
    let mut parser = Parser::new();
    parser.set_input(text.as_bytes());
    let mut reader = Reader { parser, text, file: file.into(), anchors: BTreeMap::new(), copied_bytes: 0 };
    let mut documents = std::iter::from_fn(|| reader.node(0).transpose()).collect::<Result<Vec<_>, _>>()?;
    documents.retain(|document| !matches!(document.value, Value::Null));
    Ok(documents)
}

struct Reader<'a> {
    parser: Parser<&'a [u8]>,
    text: &'a str,
    file: Arc<Path>,
    anchors: Map,
    copied_bytes: usize,
}

impl Reader<'_> {
    fn place(&self, mark: Mark) -> Place {
        Place { file: self.file.clone(), line: mark.line as usize + 1, column: mark.column as usize + 1 }
    }

    /// The next value. `None` at the end of a list, a map or the text.
    fn node(&mut self, depth: usize) -> Result<Option<Node>, Error> {
        let (data, place) = loop {
            let event = self.parser.parse().map_err(|error| self.syntax(&error))?;
            match event.data {
                EventData::StreamStart { .. } | EventData::DocumentStart { .. } | EventData::DocumentEnd { .. } => {}
                data => break (data, self.place(event.start_mark)),
            }
        };
        if depth > DEPTH_MAX {
            return Err(too_deep(&place));
        }
        let tag = match &data {
            EventData::Scalar { tag, .. }
            | EventData::SequenceStart { tag, .. }
            | EventData::MappingStart { tag, .. } => tag.as_deref(),
            _ => None,
        };
        let tag = match tag {
            Some("!reset") => Tag::Reset,
            Some("!override") => Tag::Override,
            _ => Tag::None,
        };
        let (anchor, value) = match data {
            EventData::Alias { anchor } => {
                let missing = || place.error(format!("no anchor `&{anchor}` stands before this alias"));
                let node = self.anchors.get(&anchor).ok_or_else(missing)?.clone();
                return self.count(&node, &place, depth).map(|()| Some(node));
            }
            EventData::Scalar { anchor, tag, value, style, .. } => match tag.as_deref() {
                Some("tag:yaml.org,2002:str" | "!reset") => (anchor, Value::Text(value)),
                _ => (anchor, if style == ScalarStyle::Plain { plain(value) } else { Value::Text(value) }),
            },
            EventData::SequenceStart { anchor, .. } => (
                anchor,
                Value::List(std::iter::from_fn(|| self.node(depth + 1).transpose()).collect::<Result<_, _>>()?),
            ),
            EventData::MappingStart { anchor, .. } => (anchor, Value::Map(self.map(depth + 1)?)),
            _ => return Ok(None),
        };
        let node = Node { place, value, tag };
        if let Some(anchor) = anchor {
            self.count(&node, &node.place, depth)?;
            self.anchors.insert(anchor, node.clone());
        }
        Ok(Some(node))
    }

    fn map(&mut self, depth: usize) -> Result<Map, Error> {
        let (mut map, mut merged) = (Map::new(), Vec::new());
        while let Some(key) = self.node(depth)? {
            let (value, tag) = self.node(depth)?.map_or((Value::Null, Tag::None), |node| (node.value, node.tag));
            let (name, node) = (key.text()?.to_owned(), Node { place: key.place, value, tag });
            match node.value {
                Value::List(items) if name == "<<" => merged.extend(items),
                _ if name == "<<" => merged.push(node),
                _ if map.contains_key(&name) => return Err(node.error(format!("`{name}` occurs twice; remove one"))),
                _ => drop(map.insert(name, node)),
            }
        }
        for other in merged {
            for (key, node) in other.map()? {
                let own = map.entry(key.clone()).or_insert_with(|| node.clone());
                // Compose drops a key with `!reset` before it follows `<<`, so the value of the anchor remains.
                if own.tag == Tag::Reset && node.tag != Tag::Reset {
                    *own = Node { tag: Tag::Override, ..node.clone() };
                }
            }
        }
        Ok(map)
    }

    /// Counts a copy against the limits.
    fn count(&mut self, node: &Node, place: &Place, depth: usize) -> Result<(), Error> {
        let (bytes, inner) = node.extent();
        self.copied_bytes += bytes;
        match () {
            () if depth + inner > DEPTH_MAX => Err(too_deep(place)),
            () if self.copied_bytes > BYTES_MAX => Err(place.error("aliases copy more than 32 MiB; use fewer")),
            () => Ok(()),
        }
    }

    fn syntax(&self, error: &libyaml_safer::Error) -> Error {
        let place = error.problem_mark().map_or_else(|| Place::new(&self.file, 1, 1), |mark| self.place(mark));
        let line = self.text.lines().nth(place.line - 1).unwrap_or_default();
        let remedy = match line.trim_start_matches(' ').starts_with(['\t', '\u{a0}']) {
            true => "indent with plain spaces",
            false => "check the indentation and the quotes",
        };
        place.error(format!("this is no YAML: {}; {remedy}", error.problem()))
    }
}

fn too_deep(place: &Place) -> Error {
    place.error(format!("values are nested more than {DEPTH_MAX} deep"))
}

/// The meaning of a value without quotes. Programs get `1.10` as `1.1`, and `010` as `8`, as under Compose.
fn plain(text: String) -> Value {
    match &text[..] {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" | "True" | "TRUE" | "false" | "False" | "FALSE" => Value::Literal(text.to_lowercase()),
        _ => number(&text).map_or(Value::Text(text), Value::Literal),
    }
}

fn number(text: &str) -> Option<String> {
    let text = text.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c)).then(|| text.replace('_', ""))?;
    let digits = text.strip_prefix(['+', '-']).unwrap_or(&text);
    let prefixes = [("0x", 16), ("0X", 16), ("0o", 8), ("0b", 2), ("0", 8), ("", 10)];
    let integer = prefixes.into_iter().find_map(|(prefix, radix)| {
        u64::from_str_radix(digits.strip_prefix(prefix).filter(|rest| !rest.starts_with('+'))?, radix).ok()
    });
    if let Some(integer) = integer {
        return Some((i128::from(integer) * if text.starts_with('-') { -1 } else { 1 }).to_string());
    }
    let float = text.parse::<f64>().ok().filter(|float| float.is_finite())?;
    // Go prints the shortest form, with an exponent for very small and for large numbers.
    let scientific = format!("{float:e}");
    let (mantissa, exponent) = scientific.split_once('e')?;
    let exponent: i32 = exponent.parse().ok()?;
    Some(if (-4..6).contains(&exponent) { float.to_string() } else { format!("{mantissa}e{exponent:+03}") })
}
