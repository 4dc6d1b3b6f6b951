//! Copes with TOML that was copied from a web page or typed in a word processor.
//!
//! Such text may contain Unicode spaces that look like ordinary ones, but that TOML rejects. This module replaces them.
//! It cannot replace typographic quotes, because a string may legitimately contain them, so it only explains the error.

use std::borrow::Cow;

/// Returns whether `c` is a Unicode space that TOML rejects: non-ASCII whitespace, a zero-width space, a word joiner or
/// a byte order mark.
fn is_special_space(c: char) -> bool {
    (c.is_whitespace() && !c.is_ascii()) || matches!(c, '\u{200b}' | '\u{2060}' | '\u{feff}')
}

/// Replaces the Unicode spaces that TOML rejects with ASCII spaces, except inside strings and comments.
///
/// Each byte becomes one space, so byte offsets don't change, and errors still point at the right place.
pub(crate) fn normalize(text: &str) -> Cow<'_, str> {
    if !text.contains(is_special_space) {
        return Cow::Borrowed(text);
    }

    let mut normalized = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(c) = rest.chars().next() {
        let token_len = match c {
            '#' => rest.find('\n').unwrap_or(rest.len()),
            '"' | '\'' => string_literal_len(rest, c),
            _ => c.len_utf8(),
        };
        if is_special_space(c) {
            normalized.extend(std::iter::repeat_n(' ', token_len));
        } else {
            normalized.push_str(&rest[..token_len]);
        }
        rest = &rest[token_len..];
    }
    Cow::Owned(normalized)
}

/// Returns the length in bytes of the TOML string at the start of `text`, including its quotes. `quote` is the first
/// character of `text`.
fn string_literal_len(text: &str, quote: char) -> usize {
    let triple_quote = String::from_iter([quote; 3]);
    let is_multi_line = text.starts_with(&triple_quote);
    let delimiter = if is_multi_line { triple_quote.as_str() } else { &triple_quote[..1] };

    let mut offset = delimiter.len();
    while let Some(c) = text[offset..].chars().next() {
        if text[offset..].starts_with(delimiter) {
            return offset + delimiter.len();
        }
        match c {
            // Skip the backslash and the character that it escapes.
            '\\' if quote == '"' => offset += 1 + text[offset + 1..].chars().next().map_or(0, char::len_utf8),
            // The string is unterminated. The TOML parser will report that.
            '\n' if !is_multi_line => return offset,
            _ => offset += c.len_utf8(),
        }
    }
    text.len()
}

/// Returns a clearer message for a TOML syntax error at byte `error_offset`, if that line contains a typographic quote.
pub(super) fn typographic_quote_hint(text: &str, error_offset: usize) -> Option<String> {
    let line_start = text[..error_offset].rfind('\n').map_or(0, |newline| newline + 1);
    let line_end = text[error_offset..].find('\n').map_or(text.len(), |newline| error_offset + newline);
    let line = &text[line_start..line_end];

    let quote = line.chars().find(|c| matches!(c, '“' | '”' | '„' | '‘' | '’' | '«' | '»'))?;
    Some(format!("`{quote}` is no quote in TOML; type \" instead"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_spaces_outside_of_strings_and_comments_change() {
        assert_eq!(normalize("a\u{a0}= 1"), "a  = 1");
        assert_eq!(normalize("a = 1\u{3000}# b\u{a0}c\n\u{200b}b = 2"), "a = 1   # b\u{a0}c\n   b = 2");
        for string in ["\"a\u{a0}b\"", "'a\u{a0}b'", "\"\"\"a\n\"\u{a0}b\"\"\"", "\"a\\\"\u{a0}b\"", "'''\n\u{a0}'''"] {
            assert_eq!(normalize(&format!("{string}\u{a0}")), format!("{string}  "));
        }
        assert_eq!(normalize("\"no end\n\u{a0}"), "\"no end\n  ");
        assert!(matches!(normalize("a = \"ü\""), Cow::Borrowed(_)));
    }
}
