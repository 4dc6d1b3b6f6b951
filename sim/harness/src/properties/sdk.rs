//! The assertions of the Antithesis SDKs, which define the names of the fields.

use serde::Deserialize;
use serde_json::Value;

/// The body of an `antithesis_assert` message.
#[derive(Deserialize)]
pub struct SdkAssertion {
    message: Option<String>,
    /// Identifies the assertion if it has no `message`.
    id: Option<String>,
    assert_type: String,
    /// Without a hit, the message only declares that the assertion exists.
    #[serde(default = "yes")]
    hit: bool,
    /// Whether some run must reach the assertion.
    #[serde(default = "yes")]
    pub must_hit: bool,
    condition: Option<bool>,
    #[serde(default)]
    location: Value,
    /// Any JSON that the program attached to help with debugging.
    #[serde(default)]
    pub details: Value,
}

fn yes() -> bool {
    true
}

impl SdkAssertion {
    /// Parses a line that the Rust SDK wrote. Returns `None` for its other messages.
    pub fn from_line(line: &str) -> Option<Self> {
        Self::deserialize(serde_json::from_str::<Value>(line).ok()?.get("antithesis_assert")?).ok()
    }

    /// Returns the text that identifies the assertion.
    pub fn name(&self) -> &str {
        self.message.as_deref().or(self.id.as_deref()).unwrap_or_default()
    }

    /// Returns the assertion's kind, such as `always`, and whether it held or failed. A declaration does neither, nor
    /// does a false `sometimes`. The result is `None` for a message without a known type or a condition.
    pub fn result(&self) -> Option<(&'static str, Option<bool>)> {
        let condition = if self.hit { self.condition } else { Some(false) };
        let (kind, holds) = match (&self.assert_type[..], self.must_hit, condition) {
            ("reachability", true, _) => ("reachable", Some(true)),
            ("reachability", false, _) => ("unreachable", Some(false)),
            ("always", true, Some(_)) => ("always", condition),
            ("always", false, Some(_)) => ("always-or-unreachable", condition),
            ("sometimes", _, Some(holds)) => ("sometimes", holds.then_some(true)),
            _ => return None,
        };
        Some((kind, holds.filter(|_| self.hit)))
    }

    /// Formats the source location as `file:line in function`, without the parts that the SDK did not send.
    pub fn place(&self) -> String {
        let part = |key: &str, prefix: &str| match &self.location[key] {
            Value::String(text) if !text.is_empty() => format!("{prefix}{text}"),
            Value::Number(number) => format!("{prefix}{number}"),
            _ => String::new(),
        };
        [part("file", ""), part("begin_line", ":"), part("function", " in ")].concat()
    }
}
