//! Repairs SDK messages and log lines that contain numbers which JSON does not allow.
//!
//! C++ prints `nan` and `inf`, and Python prints `NaN` and `Infinity`. Such a number is often the very reason why an
//! assertion failed, so the message must not be rejected.

use std::borrow::Cow;

/// Turns each non-finite number in a line of JSON, such as `NaN`, into a string by quoting it. All other text,
/// including the contents of strings, is unchanged.
pub fn quote_non_finite(line: &str) -> Cow<'_, str> {
    let mut repaired = String::new();
    let mut copied_until = 0;
    let mut offset = 0;
    while offset < line.len() {
        let token = first_token(&line[offset..]);
        if is_non_finite(token) {
            repaired.extend([&line[copied_until..offset], "\"", token, "\""]);
            copied_until = offset + token.len();
        }
        offset += token.len();
    }
    if copied_until == 0 { line.into() } else { (repaired + &line[copied_until..]).into() }
}

/// Returns the JSON token at the start of `text`: a string with its quotes, a bare word or number, or else a single
/// character.
fn first_token(text: &str) -> &str {
    let mut is_escaped = false;
    let is_closing_quote = |c| {
        let closes = c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        closes
    };
    let length = match text.strip_prefix('"') {
        // Count both quotes.
        Some(contents) => contents.find(is_closing_quote).map(|contents_length| contents_length + 2),
        None => text.find(|c: char| !c.is_ascii_alphanumeric() && !"+-._()".contains(c)),
    };
    let length = length.unwrap_or(text.len()).max(1);
    &text[..text.ceil_char_boundary(length)]
}

/// Whether `word` is a NaN or an infinity. A number beyond the range of `f64`, such as a large `long double`, also
/// counts. C may append a payload, as in `nan(0x1)`.
fn is_non_finite(word: &str) -> bool {
    let with_payload = word.strip_suffix(')').and_then(|word| word.split_once('('));
    let number = with_payload.map_or(word, |(number, _payload)| number);
    number.parse::<f64>().is_ok_and(|number| !number.is_finite())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn non_finite_numbers_are_quoted() {
        for word in "nan -nan NaN NAN -nan(ind) nan(0x1f) inf -inf +Inf INF Infinity -Infinity 1e999".split(' ') {
            let line = |value: &str| format!(r#"{{"é\\":{value},"b": [ {value} , 1,{value}]}}"#);
            assert_eq!(quote_non_finite(&line(word)), line(&format!("\"{word}\"")));
        }
    }

    #[test]
    fn other_text_is_unchanged() {
        for line in [
            r#"{"nan": "inf", "a": "say \" nan \\", "b": [1.5e-3, -0, 1e308, true, false, null]}"#,
            r#"{"a": nano, "b": info, "c": -, "d": nan(, "e": 1(2)} é"#,
            r#"{"open": "nan"#,
            "\"\\",
            "",
        ] {
            assert!(matches!(quote_non_finite(line), Cow::Borrowed(same) if same == line), "{line}");
        }
    }
}
