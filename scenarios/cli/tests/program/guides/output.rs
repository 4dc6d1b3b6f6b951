//! Compares a command's output with the excerpt that a page shows.
//!
//! A `…` line on the page matches any number of whole lines. All other lines must appear in order, with nothing between
//! them. Numbers and hashes may differ, because they depend on the host's programs, but the number of runs and their
//! verdicts must match. Line breaks may differ too, because a longer or shorter number rewraps a report.

use std::ops::Range;

/// The line that stands for other lines.
pub const ELLIPSIS: &str = "…";

/// The shortest word of hexadecimal digits that counts as a hash.
const HASH_MIN: usize = 8;

/// Returns the text for the page with the present numbers, or else the first passage that the output lacks.
pub fn refreshed(shown: &str, output: &str) -> Result<String, String> {
    let (shown, lines): (Vec<&str>, Vec<&str>) = (shown.lines().collect(), output.lines().map(str::trim_end).collect());
    let passages: Vec<&[&str]> = shown.split(|line| *line == ELLIPSIS).collect();
    let printed: Vec<Vec<String>> = lines.iter().map(|line| words(line)).collect();
    let (mut text, mut next) = (Vec::new(), 0);
    for (number, passage) in passages.iter().enumerate() {
        let wanted: Vec<String> = passage.iter().flat_map(|line| words(line)).collect();
        let is_last = number + 1 == passages.len();
        let starts = next..=if number == 0 { 0 } else { lines.len() };
        let begins_with_words = |start: &usize| number == 0 || printed.get(*start).is_none_or(|line| !line.is_empty());
        let mut found = starts.filter(begins_with_words).filter_map(|start| lines_with(&wanted, &printed, start));
        let Some(range) = found.find(|range| !is_last || printed[range.end..].iter().all(Vec::is_empty)) else {
            return Err(passage.join("\n"));
        };
        next = range.end;
        text.extend(&lines[range]);
        text.extend((!is_last).then_some(ELLIPSIS));
    }
    Ok(text.iter().map(|line| format!("{line}\n")).collect())
}

/// Returns the lines from `start` on that have exactly these words.
fn lines_with(mut wanted: &[String], printed: &[Vec<String>], start: usize) -> Option<Range<usize>> {
    let mut end = start;
    while !wanted.is_empty() {
        wanted = wanted.strip_prefix(&printed.get(end)?[..])?;
        end += 1;
    }
    Some(start..end)
}

/// The words of a line that are the same on all hosts.
fn words(line: &str) -> Vec<String> {
    let counts_runs = line.split(' ').nth(1).is_some_and(|word| ["run:", "runs:"].contains(&word));
    let exact = if counts_runs || line.parse::<u8>().is_ok() { line.find("; ").unwrap_or(line.len()) } else { 0 };
    let rest = line[exact..].split_whitespace().filter(|word| *word != "|").map(without_numbers);
    let mut words: Vec<String> = line[..exact].split_whitespace().map(str::to_owned).chain(rest).collect();
    // A list of numbers, such as the seeds that have failed, may have another length.
    words.dedup_by(|one, other| one == "#" && other == "#");
    words
}

fn without_numbers(word: &str) -> String {
    let bare = word.trim_matches(|c: char| !c.is_alphanumeric());
    if bare.len() >= HASH_MIN && bare.chars().all(|c| c.is_ascii_hexdigit()) {
        return word.replace(bare, "#");
    }
    if !bare.is_empty() && bare.chars().all(|c| c.is_ascii_digit()) {
        return "#".to_owned();
    }
    let mut text = String::new();
    for c in word.chars() {
        let continues = text.ends_with('#') && (c.is_ascii_digit() || c == '.');
        text.extend((!continues).then_some(if c.is_ascii_digit() { '#' } else { c }));
    }
    text
}

#[test]
fn an_ellipsis_stands_only_for_whole_lines() {
    let output = "2 runs: 1 pass\n\n  at 1.5s, it was\n  | lost\ntrace 105c3602b41a62d8\n";
    let all = refreshed("2 runs: 1 pass\n  at 17s, it\n  | was lost\ntrace abcdefabcdefabcd\n", output);
    assert_eq!(all.as_deref(), Ok(output));
    assert_eq!(refreshed("…\nat 2s, it was lost\n…\n", output).as_deref(), Ok("…\n  at 1.5s, it was\n  | lost\n…\n"));
    for wrong in [
        "2 runs: 2 pass\n…",
        "2 runs: …\n…",
        "2 runs: 1 pass",
        "2 runs: 1 pass\ntrace 105c3602b41a62d8",
        "trace 105c3602b41a62d8",
        "…\nit was\n…",
        "…\nlost\n…\n2 runs: 1 pass\n…",
        "",
    ] {
        assert!(refreshed(wrong, output).is_err(), "{wrong}");
    }
    assert!(refreshed("0", "1\n").is_err() && refreshed("seeds (5)", "seeds (3, 5)\n").is_ok());
}
