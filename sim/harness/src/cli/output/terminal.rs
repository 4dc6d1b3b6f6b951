//! Fits sentences to the width of the terminal. Output to a pipe keeps its long lines, so that scripts can search it.

use crate::text::{guarded, wrap};

/// The narrowest width that text is wrapped to.
const COLUMNS_MIN: usize = 40;

/// The indentation of a line that continues the previous one.
const CONTINUATION: &str = "    ";

/// Returns the width of the terminal, or `None` if standard output goes elsewhere.
pub(crate) fn columns() -> Option<usize> {
    let (width, _) = terminal_size::terminal_size_of(std::io::stdout())?;
    Some(usize::from(width.0).max(COLUMNS_MIN))
}

/// Wraps escaped lines to the terminal. Do not pass commands, because users copy them.
pub(crate) fn fit(text: &str) -> String {
    columns().map_or_else(|| text.to_owned(), |columns| fit_to(text, columns))
}

/// Wraps the lines that are longer than `columns`, and indents their continuations.
fn fit_to(text: &str, columns: usize) -> String {
    let mut fitted = String::new();
    for line in text.lines() {
        if line.chars().count() <= columns {
            fitted += line;
        } else {
            let words = line.trim_start();
            let indent = &line[..line.len() - words.len()];
            let width = columns.saturating_sub(indent.len() + CONTINUATION.len());
            fitted += indent;
            fitted += &wrap(words, width).join(&format!("\n{indent}{CONTINUATION}"));
        }
        fitted += "\n";
    }
    // Untrusted text may now begin a line, and some CI servers provide a terminal.
    guarded(&fitted)
}

#[cfg(test)]
mod tests {
    #[test]
    fn long_lines_are_indented_and_begin_no_ci_command() {
        assert_eq!(
            super::fit_to("a  b\n  one two three ::four\n", 14),
            "a  b\n  one two\n      three\n|       ::four\n"
        );
    }
}
