//! Copes with TOML that was copied from a web page or typed in a word processor.
//!
//! Such text may contain Unicode spaces that look like ordinary ones, but that TOML rejects. This module replaces them.
//! It cannot replace typographic quotes, because a string may legitimately contain them, so it only explains the error.

use std::borrow::Cow;

use text_files::is_special_space;
use toml_parser::{Source, lexer::TokenKind};

/// Replaces the Unicode spaces that TOML rejects with ASCII spaces, except inside strings and comments.
///
/// Each byte becomes one space, so byte offsets don't change, and errors still point at the right place.
pub(crate) fn normalize(text: &str) -> Cow<'_, str> {
    if !text.contains(is_special_space) {
        return Cow::Borrowed(text);
    }

    let blank = |c: char| if is_special_space(c) { " ".repeat(c.len_utf8()) } else { c.to_string() };
    let blanked: String = text.chars().map(blank).collect();
    let mut normalized = blanked.clone();
    for token in Source::new(&blanked).lex() {
        // Only strings have an encoding.
        if token.kind().encoding().is_some() || token.kind() == TokenKind::Comment {
            let span = token.span().start()..token.span().end();
            normalized.replace_range(span.clone(), &text[span]);
        }
    }
    Cow::Owned(normalized)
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
