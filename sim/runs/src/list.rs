//! The lists with which a system describes itself.

use serde::Serialize;

/// One row in the output of the `list` command, such as a scenario or a knob.
#[derive(Clone, Debug, Serialize)]
pub struct Entry {
    /// The name of the listed item.
    pub name: String,
    /// A one-sentence description.
    pub doc: String,
    /// Further attributes of the item, as pairs of a label and a value.
    pub details: Vec<(String, String)>,
    /// A usage example that the user can copy: a command line, or a line for a plan.
    pub line: String,
}

impl Entry {
    /// Creates a row without details.
    pub fn new(name: impl Into<String>, doc: impl Into<String>, line: impl Into<String>) -> Self {
        Self { name: name.into(), doc: doc.into().trim().to_owned(), details: Vec::new(), line: line.into() }
    }

    /// Adds an attribute with the label `key`, such as a default value, to the row.
    #[must_use]
    pub fn with(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.details.push((key.into(), value.into()));
        self
    }
}

/// A named list that the `list` command can print, such as `steps` or a system's releases.
pub struct List {
    /// The argument of `list` that selects this list.
    pub name: &'static str,
    /// Builds the rows.
    pub entries: fn() -> Vec<Entry>,
}
