//! Reads facts from JSON.
//!
//! Many programs and tests read event files. If serde derived the code for two hundred facts, it would be compiled
//! again for each of them, and take half of their build time. This code is compiled once.

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

/// The fields of a fact that is being read.
pub struct Fields(Map<String, Value>);

impl Fields {
    /// The fields of a JSON object.
    pub fn new(object: Map<String, Value>) -> Self {
        Self(object)
    }

    /// Takes a field out.
    pub fn take<T: DeserializeOwned>(&mut self, name: &str) -> Result<T, String> {
        let value = self.0.remove(name).ok_or_else(|| format!("missing field `{name}`"))?;
        serde_json::from_value(value).map_err(|error| format!("field `{name}`: {error}"))
    }
}
