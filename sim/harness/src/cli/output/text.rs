//! Text of users and of their programs, as a part of the output.
//!
//! Terminals obey control characters. CI servers obey lines that begin with `::`, and `##[` anywhere in a line. So
//! such text never begins a line, and its control characters are escaped.

/// Begins a line that continues a text.
pub const BAR: &str = "| ";

/// The text as a part of one line.
pub fn inline(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for c in text.chars() {
        match c != '\t' && c.is_control() || matches!(c, '\u{2028}' | '\u{2029}') {
            true => line.extend(c.escape_default()),
            false => line.push(c),
        }
    }
    line.replace("##[", r"##\[")
}

/// A text whose first line follows words of Reenact. Each further line begins with `indent` and [`BAR`].
pub fn continued(text: &str, indent: &str) -> String {
    text.trim_end().lines().map(inline).collect::<Vec<_>>().join(&format!("\n{indent}{BAR}"))
}

/// Lines that are meant for the output, but whose origin is unknown, such as those of a log or of a file.
pub fn guarded(text: &str) -> String {
    let guard = |line: &str| if line.trim_start().starts_with("::") { BAR } else { "" };
    text.lines().map(|line| format!("{}{}\n", guard(line), inline(line))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_text_begins_a_line_or_steers_a_terminal() {
        assert_eq!(
            inline("a\r::b\n\u{1b}[31m\u{9b}\u{2028}\t##[c]ü"),
            "a\\r::b\\n\\u{1b}[31m\\u{9b}\\u{2028}\t##\\[c]ü"
        );
        assert_eq!(continued("a\r\n::b\rc\n", "  "), "a\n  | ::b\\rc");
        assert_eq!(guarded("a\n  ::b"), "a\n|   ::b\n");
    }
}
