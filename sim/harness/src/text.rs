//! Formats text for the output of commands.

pub use runs::text::*;
use textwrap::{Options, WordSeparator, WordSplitter, WrapAlgorithm};

/// Splits a line at spaces into lines of at most `width` columns. A longer word is not split.
pub(crate) fn wrap(line: &str, width: usize) -> Vec<String> {
    // Another crate of a user's build can turn on features that change the defaults.
    let options = Options::new(width)
        .break_words(false)
        .word_separator(WordSeparator::AsciiSpace)
        .word_splitter(WordSplitter::NoHyphenation)
        .wrap_algorithm(WrapAlgorithm::FirstFit);
    textwrap::wrap(line, options).into_iter().map(String::from).collect()
}
