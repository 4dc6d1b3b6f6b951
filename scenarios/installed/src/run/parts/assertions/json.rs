//! Repairs the numbers that SDKs write although JSON does not have them.
//!
//! C++ prints `nan` and `inf`, Python `NaN` and `Infinity`. A wrong number is often the very reason why an assertion is
//! false, so such a message must be checked.

use std::borrow::Cow;

/// Puts quotes around each bare word that stands for a number which is not finite. All other text stays as it is.
pub fn quote_non_finite(line: &str) -> Cow<'_, str> {
    let mut repaired = String::new();
    let mut copied = 0;
    let mut at = 0;
    while at < line.len() {
        let token = token(&line[at..]);
        if is_non_finite(token) {
            repaired.extend([&line[copied..at], "\"", token, "\""]);
            copied = at + token.len();
        }
        at += token.len();
    }
    if copied == 0 { line.into() } else { (repaired + &line[copied..]).into() }
}

/// The string, the bare word or the single character with which a text begins.
fn token(text: &str) -> &str {
    let mut is_escaped = false;
    let ends_string = |c| {
        let ends = c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        ends
    };
    let end = match text.strip_prefix('"') {
        Some(rest) => rest.find(ends_string).map(|at| at + 2),
        None => text.find(|c: char| !c.is_ascii_alphanumeric() && !"+-._()".contains(c)),
    };
    &text[..text.ceil_char_boundary(end.unwrap_or(text.len()).max(1))]
}

/// Whether a word is a number that is not finite. A number beyond the range of `f64`, such as a `long double`, counts
/// too. C may print a payload, as in `nan(0x1)`.
fn is_non_finite(word: &str) -> bool {
    let number = word.strip_suffix(')').and_then(|word| word.split_once('(')).map_or(word, |(number, _)| number);
    number.parse::<f64>().is_ok_and(|number| !number.is_finite())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_that_is_not_finite_becomes_a_text() {
        for word in "nan -nan NaN NAN -nan(ind) nan(0x1f) inf -inf +Inf INF Infinity -Infinity 1e999".split(' ') {
            let line = |value: &str| format!(r#"{{"é\\":{value},"b": [ {value} , 1,{value}]}}"#);
            assert_eq!(quote_non_finite(&line(word)), line(&format!("\"{word}\"")));
        }
    }

    #[test]
    fn all_other_text_stays() {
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
