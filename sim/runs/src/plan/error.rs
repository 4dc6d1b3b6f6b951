//! Parse errors for plans, with their line and column.
//!
//! An error points at the offending word. If that word must come from a fixed list, the message shows the list and
//! suggests the closest match. Only the first error in a plan is reported.

use std::fmt;

/// A line and column in a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The line number, starting at 1.
    pub line: usize,
    /// The column in characters, starting at 1.
    pub column: usize,
}

impl Place {
    /// Converts a byte offset to a line and column. An offset past the end gives the end of the text.
    pub fn of(text: &str, offset: usize) -> Self {
        let before = &text[..text.floor_char_boundary(offset)];
        let line_start = before.rfind('\n').map_or(0, |newline| newline + 1);
        Self { line: before.matches('\n').count() + 1, column: before[line_start..].chars().count() + 1 }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.line, self.column)
    }
}

/// An error in the text of a plan, and where it is.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{place}: {problem}")]
pub struct PlanError {
    /// The start of the offending word.
    pub place: Place,
    /// The number of characters to underline: the length of the offending word, up to its first line break.
    pub width: usize,
    /// The reason why the text was rejected.
    pub problem: Problem,
}

impl PlanError {
    /// Creates an error that points at the byte range `span` of `text`.
    pub fn at(text: &str, span: std::ops::Range<usize>, problem: Problem) -> Self {
        let word = text.get(span.clone()).unwrap_or("");
        let width = word.lines().next().unwrap_or("").chars().count().max(1);
        Self { place: Place::of(text, span.start), width, problem }
    }

    /// Formats the error like a compiler: `file:line:column: problem`, then the line with the word underlined.
    pub fn render(&self, file: &str, text: &str) -> String {
        let Place { line, column } = self.place;
        let source_line = text.lines().nth(line - 1).filter(|source_line| !source_line.trim().is_empty());
        let Some(source_line) = source_line else { return format!("{file}:{self}") };

        let number = line.to_string();
        let gutter = " ".repeat(number.len());
        // Keep the tabs, so that the underline is aligned for any tab width.
        let padding: String = source_line.chars().take(column - 1).map(|c| if c == '\t' { c } else { ' ' }).collect();
        let underline = "^".repeat(self.width);
        format!("{file}:{self}\n{gutter} |\n{number} | {source_line}\n{gutter} | {padding}{underline}")
    }
}

/// The ways in which the text of a plan can be invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// The file is not valid UTF-8, or contains a NUL byte.
    #[error("the file is not text: a plan is a TOML file in UTF-8")]
    NotText,
    /// The plan contains only whitespace and comments.
    #[error("the plan is empty: its first line should be `reenact = 1`")]
    Empty,
    /// The text is not valid TOML.
    #[error("this is not TOML: {0}")]
    Syntax(String),
    /// The plan uses a format version that this build does not support.
    #[error("this build reads plans of version 1, not {0}: write `reenact = 1`")]
    Version(String),
    /// A key or name is not among those allowed at its position.
    #[error("unknown {what} `{word}`{}{}", .inside.as_ref().map(|i| format!(" in {i}")).unwrap_or_default(), suggest_alternatives(.word, .allowed))]
    Unknown {
        /// The kind of name that was expected, such as `key`, `fact` or `node`.
        what: &'static str,
        /// The enclosing table, with an article: "a `crash` step".
        inside: Option<String>,
        /// The unknown word.
        word: String,
        /// The words that would have been accepted.
        allowed: Vec<String>,
    },
    /// A required key is missing.
    #[error("{what} needs `{key}`{}", .example.map(|line| format!(", as in `{line}`")).unwrap_or_default())]
    Missing {
        /// The table that lacks the key, with an article: "the plan", "a `crash` step".
        what: String,
        /// The missing key.
        key: &'static str,
        /// An example line that uses the key.
        example: Option<&'static str>,
    },
    /// The value has the wrong type.
    #[error("`{key}` should be {expected}, not {found}")]
    Type {
        /// The value's key.
        key: String,
        /// The expected type, with an article.
        expected: String,
        /// The actual type, with an article.
        found: &'static str,
    },
    /// The value has the right type but is not allowed.
    #[error("`{key}` is {value}: {why}")]
    Value {
        /// The value's key.
        key: String,
        /// The value as written in the plan.
        value: String,
        /// Why it is not allowed.
        why: String,
    },
    /// Two keys contradict each other.
    #[error("{0}")]
    Conflict(String),
}

/// Returns the end of the error message for an unknown `word` in a plan: the closest match, if there is one, and all
/// allowed words.
fn suggest_alternatives(word: &str, allowed: &[String]) -> String {
    let hint = nearest(word, allowed).map(|near| format!(", did you mean `{near}`?")).unwrap_or_default();
    match allowed {
        [] => "; none is allowed here".to_owned(),
        _ if hint.is_empty() => format!("; allowed: {}", allowed.join(", ")),
        _ => format!("{hint} Allowed: {}", allowed.join(", ")),
    }
}

/// Returns the allowed word that is most similar to `word`, for a "did you mean" hint. A candidate counts only if it
/// differs by a single edit, or in at most a third of its letters.
pub fn nearest<'a>(word: &str, allowed: &'a [String]) -> Option<&'a str> {
    allowed
        .iter()
        .map(|candidate| (strsim::osa_distance(word, candidate), candidate.as_str()))
        .filter(|(distance, candidate)| *distance <= (candidate.len().max(word.len()) / 3).max(1))
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_and_columns_count_characters_from_one() {
        assert_eq!(Place::of("ab\nçd", 0), Place { line: 1, column: 1 });
        assert_eq!(Place::of("ab\nçd", 5), Place { line: 2, column: 2 });
        assert_eq!(Place::of("ab", 99), Place { line: 1, column: 3 });
    }

    #[test]
    fn nearest_suggests_a_word_despite_typos() {
        let words: Vec<String> = ["crash", "clock", "compact"].map(String::from).into();
        assert_eq!(nearest("crsh", &words), Some("crash"));
        assert_eq!(nearest("compcat", &words), Some("compact"));
        assert_eq!(nearest("od", &["do".to_owned()]), Some("do"));
        assert_eq!(nearest("zzzzz", &words), None);
    }
}
