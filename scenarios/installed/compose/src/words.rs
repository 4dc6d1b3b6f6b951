//! Splits a command into arguments, as Compose does. No shell runs, so `#` and `$` mean nothing.

/// The arguments of a command.
pub fn split(command: &str) -> Result<Vec<String>, String> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut chars = command.chars();
    while let Some(c) = chars.next() {
        match (c, quote) {
            ('\\', None | Some('"')) => word.get_or_insert_default().push(chars.next().ok_or("it ends with `\\`")?),
            ('"' | '\'', None) => (quote, word) = (Some(c), word.or(Some(String::new()))),
            (c, Some(open)) if c == open => quote = None,
            (' ' | '\t' | '\r' | '\n', None) => words.extend(word.take()),
            // Compose drops the rest without a word, which no author means.
            (';' | '&' | '|' | '<' | '>', None) => {
                return Err(format!("`{c}` needs a shell; write `sh -c '…'`, or put it in quotes"));
            }
            _ => word.get_or_insert_default().push(c),
        }
    }
    match quote {
        Some(quote) => Err(format!("a `{quote}` is not closed")),
        None => Ok(words.into_iter().chain(word).collect()),
    }
}
