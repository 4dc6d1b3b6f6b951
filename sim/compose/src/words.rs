//! Splits a command into arguments, as Compose does. No shell runs, so `#` and `$` are ordinary characters. However,
//! `$(…)` and text in backticks are not split.

/// The arguments of a command.
pub fn split(command: &str) -> Result<Vec<String>, String> {
    // `end` is the character that closes the present quotes or brackets.
    let (mut words, mut word, mut end) = (Vec::new(), None::<String>, None);
    let mut chars = command.chars();
    while let Some(c) = chars.next() {
        match (c, end) {
            ('\\', _) if end != Some('\'') => word.get_or_insert_default().push(match chars.next() {
                Some('n') => '\n',
                Some('t') => '\t',
                other => other.ok_or("it ends with `\\`")?,
            }),
            ('"' | '\'', None) => (end, word) = (Some(c), word.or(Some(String::new()))),
            ('"' | '\'', _) if end == Some(c) => end = None,
            (' ' | '\t' | '\r' | '\n', None) => words.extend(word.take()),
            // Compose drops the rest without a word, which no author means.
            (';' | '&' | '|' | '<' | '>', None) => {
                return Err(format!("`{c}` needs a shell; write `sh -c '…'`, or put it in quotes"));
            }
            _ => {
                let word = word.get_or_insert_default();
                end = match (c, end) {
                    ('(', None) if word.ends_with('$') => Some(')'),
                    ('`', None) => Some(c),
                    _ => end.filter(|end| *end != c),
                };
                word.push(c);
            }
        }
    }
    match end {
        Some(')') => Err("a `(` is not closed".to_owned()),
        Some(quote) => Err(format!("a `{quote}` is not closed")),
        None => Ok(words.into_iter().chain(word).collect()),
    }
}
