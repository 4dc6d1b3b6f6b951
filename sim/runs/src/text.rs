//! Formats text, and escapes what comes from users and their programs before it becomes part of the output.
//!
//! Terminals interpret control characters. CI servers interpret lines that begin with `::`, and `##[` anywhere in a
//! line. So untrusted text never begins a line, and its control characters are escaped.

/// The prefix of a continuation line. It keeps untrusted text from beginning a line.
pub const BAR: &str = "| ";

/// Escapes text for use within one line of output: line breaks, control characters other than tab, and the CI command
/// marker `##[`.
pub fn inline(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for c in text.chars() {
        let is_unicode_line_break = matches!(c, '\u{2028}' | '\u{2029}');
        if (c.is_control() && c != '\t') || is_unicode_line_break {
            line.extend(c.escape_default());
        } else {
            line.push(c);
        }
    }
    line.replace("##[", r"##\[")
}

/// Escapes multi-line text that the caller appends to a line of its own. Each further line begins with `indent` and
/// [`BAR`].
pub fn continued(text: &str, indent: &str) -> String {
    text.trim_end().lines().map(inline).collect::<Vec<_>>().join(&format!("\n{indent}{BAR}"))
}

/// Escapes whole lines of unknown origin, such as a log or a file, and prefixes with [`BAR`] any line that a CI server
/// would take for a `::` command.
pub fn guarded(text: &str) -> String {
    let guard = |line: &str| if line.trim_start().starts_with("::") { BAR } else { "" };
    text.lines().map(|line| format!("{}{}\n", guard(line), inline(line))).collect()
}

/// Returns a count with its noun, such as `1 run` or `2 runs`.
pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaped_text_contains_no_terminal_or_ci_commands() {
        assert_eq!(
            inline("a\r::b\n\u{1b}[31m\u{9b}\u{2028}\t##[c]ü"),
            "a\\r::b\\n\\u{1b}[31m\\u{9b}\\u{2028}\t##\\[c]ü"
        );
        assert_eq!(continued("a\r\n::b\rc\n", "  "), "a\n  | ::b\\rc");
        assert_eq!(guarded("a\n  ::b"), "a\n|   ::b\n");
    }
}
