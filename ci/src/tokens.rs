//! Splits a Rust source file into a flat list of tokens, using `proc-macro2`.
//!
//! The rules work on tokens because they also look inside macro bodies, which `syn` does not parse. Besides, `syn`
//! would take longer to compile and run than all the rules together.

use std::ops::Range;

use proc_macro2::{Delimiter, Spacing, Span, TokenStream, TokenTree};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind<'a> {
    /// An identifier or a keyword.
    Ident(&'a str),
    /// A string without its quotes and with its escapes, or another literal as it is written.
    Literal(&'a str),
    /// `::`.
    PathSeparator,
    /// Any other character.
    Punctuation(char),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token<'a> {
    pub kind: Kind<'a>,
    /// The line on which the token begins, from 1.
    pub line: usize,
    bytes: Range<usize>,
}

/// Returns the tokens of a source, without its comments.
///
/// A source with unbalanced brackets or quotes has no tokens. The compiler reports it.
pub fn tokens(text: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    flatten(text.parse().unwrap_or_default(), text, &mut tokens);
    // Otherwise the library keeps a copy of each source.
    proc_macro2::extra::invalidate_current_thread_spans();
    tokens
}

fn flatten<'a>(stream: TokenStream, text: &'a str, tokens: &mut Vec<Token<'a>>) {
    let token = |kind, span: Span| Token { kind, line: span.start().line, bytes: span.byte_range() };
    let mut trees = stream.into_iter().peekable();
    while let Some(tree) = trees.next() {
        let source = &text[tree.span().byte_range()];
        // The library turns a documentation comment into an attribute, whose tokens all span that comment.
        if source.starts_with("//") || source.starts_with("/*") {
            continue;
        }
        let kind = match &tree {
            TokenTree::Ident(_) => Kind::Ident(source),
            TokenTree::Literal(_) => Kind::Literal(without_quotes(source)),
            TokenTree::Punct(sign) => {
                let is_colon = |next: &TokenTree| matches!(next, TokenTree::Punct(next) if next.as_char() == ':');
                let is_pair = source == ":" && sign.spacing() == Spacing::Joint && trees.next_if(is_colon).is_some();
                if is_pair { Kind::PathSeparator } else { Kind::Punctuation(sign.as_char()) }
            }
            TokenTree::Group(group) => {
                let [open, close] = match group.delimiter() {
                    Delimiter::Brace => ['{', '}'],
                    Delimiter::Bracket => ['[', ']'],
                    Delimiter::Parenthesis | Delimiter::None => ['(', ')'],
                };
                tokens.push(token(Kind::Punctuation(open), group.span_open()));
                flatten(group.stream(), text, tokens);
                tokens.push(token(Kind::Punctuation(close), group.span_close()));
                continue;
            }
        };
        tokens.push(token(kind, tree.span()));
    }
}

fn without_quotes(literal: &str) -> &str {
    literal.split_once('"').and_then(|(_, rest)| rest.rsplit_once('"')).map_or(literal, |(inside, _)| inside)
}

/// Returns each run of comments between two tokens, with the line on which it begins.
pub fn comments(text: &str) -> Vec<(usize, &str)> {
    let tokens = tokens(text);
    let begins = [0].into_iter().chain(tokens.iter().map(|token| token.bytes.end));
    let ends = tokens.iter().map(|token| token.bytes.start).chain([text.len()]);
    let comment = |(begin, end): (usize, usize)| {
        let begin = begin + text[begin..end].find('/')?;
        Some((1 + text[..begin].matches('\n').count(), text[begin..end].trim_end()))
    };
    begins.zip(ends).filter_map(comment).collect()
}

/// Whether the identifier at `at` is the first segment of a path, or the whole path of an import.
/// `crate::` does not count as a segment.
pub fn begins_path(tokens: &[Token<'_>], at: usize) -> bool {
    let kind = |at: Option<usize>| at.and_then(|at| tokens.get(at)).map(|token| &token.kind);
    let before = kind(at.checked_sub(1));
    if before == Some(&Kind::PathSeparator) {
        return match kind(at.checked_sub(2)) {
            Some(Kind::Ident(name)) => matches!(*name, "crate" | "use"),
            Some(Kind::Punctuation(sign)) => *sign != '>',
            _ => true,
        };
    }
    matches!(before, Some(Kind::Ident("use" | "crate"))) || kind(Some(at + 1)) == Some(&Kind::PathSeparator)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identifiers(text: &str) -> Vec<&str> {
        tokens(text)
            .into_iter()
            .filter_map(|token| match token.kind {
                Kind::Ident(name) => Some(name),
                _ => None,
            })
            .collect()
    }

    #[test]
    fn comments_and_literals_contain_no_identifiers() {
        let text = "a // b\n/* c /* d */ e */ f \"g \\\" h\" r#\"i \" j\"# 'k' '\\'' l<'m> b\"n\" o";
        assert_eq!(identifiers(text), ["a", "f", "l", "m", "o"]);
    }

    #[test]
    fn comments_are_the_text_between_tokens() {
        let text = "//! ä\nb // c\n/* d\ne */ \"// f\" / g::h\n/// i\nj";
        assert_eq!(comments(text), [(1, "//! ä"), (2, "// c\n/* d\ne */"), (5, "/// i")]);
    }

    #[test]
    fn line_breaks_in_comments_and_literals_count() {
        let text = "/* a\nb */ \"c\nd\"\ne";
        assert_eq!(tokens(text).pop().map(|token| (token.kind, token.line)), Some((Kind::Ident("e"), 4)));
    }

    #[test]
    fn only_the_first_segment_begins_a_path() {
        for (text, expected) in [
            ("use sim::World;", true),
            ("use sim;", true),
            ("use ::sim::World;", true),
            ("use crate::sim;", true),
            ("extern crate sim;", true),
            ("let x = ::sim::new();", true),
            ("use {sim::World};", true),
            ("let sim = 1; sim.run();", false),
            ("use crate::env::sim::World;", false),
            ("<T>::sim::new()", false),
            ("// sim::World", false),
            ("\"sim::World\"", false),
        ] {
            let tokens = tokens(text);
            let found = (0..tokens.len()).any(|at| tokens[at].kind == Kind::Ident("sim") && begins_path(&tokens, at));
            assert_eq!(found, expected, "{text}");
        }
    }
}
