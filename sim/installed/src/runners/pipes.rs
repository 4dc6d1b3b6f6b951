//! Rewrites the pipelines in a test's command line, so that each fails if one of its commands does.
//!
//! `set -o pipefail` would not do: dash lacks it, and it fails `yes | head`, in which SIGPIPE ends the first command.

use std::ops::Range;

use super::has_file_name;
use crate::spec::test::{Test, shell_join};

/// The status of a command that SIGPIPE ended, because a later one in its pipeline stopped reading.
const SIGPIPE_STATUS: i32 = 128 + libc::SIGPIPE;

/// A command line with one of these texts is not rewritten. It handles statuses itself, or has syntax of bash that
/// [`find_pipelines`] would split wrongly.
const UNSUPPORTED: [&str; 6] = ["pipefail", "PIPESTATUS", "[[ ", "|&", "&>", "<("];

/// Returns the test's command line with rewritten pipelines, also if it has the form `bash -c SCRIPT`.
pub fn command_line(test: &Test) -> String {
    match &test.command_words[..] {
        [shell, .., option, script] if option == "-c" && has_file_name(shell, &["sh", "bash"]) => {
            let start = &test.command_words[..test.command_words.len() - 1];
            shell_join(&[start, &[keep_failures(script)]].concat())
        }
        _ => keep_failures(&test.command_line),
    }
}

/// Returns a command line in which each outermost pipeline has the status of the command that failed last.
fn keep_failures(line: &str) -> String {
    let mut rewritten = line.to_owned();
    for stages in find_pipelines(line).unwrap_or_default().into_iter().rev() {
        let whole = stages[0].start..stages[stages.len() - 1].end;
        let text = line[whole.clone()].trim_start();
        // `!` expects a failure, and the added commands would change `$?`.
        if stages.len() > 1 && !text.starts_with("! ") && !text.contains("$?") {
            let stages: Vec<&str> = stages.into_iter().map(|stage| &line[stage]).collect();
            rewritten.replace_range(whole, &checked_pipeline(&stages));
        }
    }
    rewritten
}

/// Builds a pipeline whose commands write their statuses to descriptor 9. Descriptor 8 carries the output meanwhile.
fn checked_pipeline(stages: &[&str]) -> String {
    let report = |(index, stage): (usize, &&str)| {
        let harmless = if index + 1 < stages.len() { SIGPIPE_STATUS } else { 0 };
        format!("( trap 's=$?; [ $s = 0 ] || [ $s = {harmless} ] || echo $s >&9' EXIT; ( {stage}\n) 8>&- 9>&- )")
    };
    let pipeline = stages.iter().enumerate().map(report).collect::<Vec<_>>().join(" | ");
    format!(" ( ( {pipeline} ) 9>&1 >&8 | ( s=0; while read -r n; do s=$n; done; exit $s ) ) 8>&1 ")
}

/// Returns the places of the commands in each pipeline that is not nested in another construct. Returns `None` for a
/// here-document, a `case`, the descriptors 8 and 9, or a syntax error.
fn find_pipelines(line: &str) -> Option<Vec<Vec<Range<usize>>>> {
    if UNSUPPORTED.iter().any(|text| line.contains(text)) {
        return None;
    }
    let (mut pipelines, mut stages, mut start) = (Vec::new(), Vec::new(), 0);
    // The closing character of each open quote or bracket, and the number of open compound commands.
    let (mut closers, mut compounds) = (Vec::new(), 0_usize);
    let (mut offset, mut starts_command, mut is_stage_empty) = (0, true, true);
    let bytes = line.as_bytes();

    while let Some(&byte) = bytes.get(offset) {
        let rest = &bytes[offset..];
        let mut length = 1;
        let mut is_text = !byte.is_ascii_whitespace();
        let follows_blank = offset == 0 || b" \t\n;&|(".contains(&bytes[offset - 1]);
        match (closers.last(), rest) {
            (Some(&closer), _) if closer == byte => drop(closers.pop()),
            (Some(b'\''), _) => {}
            (_, [b'\\', next, ..]) => (length, is_text) = (2, *next != b'\n'),
            (_, [b'$', bracket @ (b'(' | b'{'), ..]) => {
                closers.push(if *bracket == b'(' { b')' } else { b'}' });
                length = 2;
            }
            (_, [b'`' | b'"', ..]) => closers.push(byte),
            (Some(b'"' | b'}'), _) => {}
            (_, [b'$', b'\'', ..]) => return None,
            (_, [b'\'', ..]) => closers.push(byte),
            (_, [b'(', ..]) => closers.push(b')'),
            (_, [b'#', ..]) if follows_blank => {
                (length, is_text) = (rest.iter().take_while(|byte| **byte != b'\n').count(), false);
            }
            (_, [b'<', b'<', ..] | [b'<' | b'>', b'&', b'8' | b'9', ..]) | (None, [b')', ..]) => return None,
            (Some(_), _) => {}
            (None, [b'<' | b'>', b'&' | b'|', ..]) => length = 2,
            (None, [b'|' | b'&' | b';' | b'\n', ..]) => {
                length = if rest.starts_with(b"||") || rest.starts_with(b"&&") { 2 } else { 1 };
                // A command may follow its `|` on the next line.
                if compounds == 0 && !(byte == b'\n' && is_stage_empty) {
                    stages.push(start..offset);
                    if byte != b'|' || length == 2 {
                        pipelines.push(std::mem::take(&mut stages));
                    }
                    (start, is_stage_empty) = (offset + length, true);
                } else if compounds == 0 && stages.is_empty() {
                    start = offset + length;
                }
                (starts_command, is_text) = (true, false);
            }
            (None, _) if is_text && follows_blank && (starts_command || line[..offset].trim_end().ends_with("()")) => {
                let word = line[offset..].split([' ', '\t', '\n', ';', '&', '|', '<', '>']).next()?;
                let is_opener = ["if", "while", "until", "for", "{"].contains(&word);
                if word == "case" {
                    return None;
                } else if is_opener {
                    compounds += 1;
                } else if ["fi", "done", "}"].contains(&word) {
                    compounds = compounds.checked_sub(1)?;
                }
                if is_opener && word != "for" || ["then", "elif", "else", "do", "!"].contains(&word) {
                    (length, is_text, starts_command, is_stage_empty) = (word.len(), false, true, false);
                }
            }
            (None, _) => {}
        }
        if is_text {
            (starts_command, is_stage_empty) = (false, false);
        }
        offset += length;
    }

    stages.push(start..line.len());
    pipelines.push(stages);
    (closers.is_empty() && compounds == 0).then_some(pipelines)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_pipeline_fails_with_any_command_except_by_sigpipe() {
        for (line, status, output) in [
            ("(echo a; exit 7) | tail -n 1", 7, "a\n"),
            ("echo é | cat 2>&1 | grep b", 1, ""),
            ("yes | head -n 1 && echo b", 0, "y\nb\n"),
            ("false | cat && echo a", 1, ""),
            ("false | cat || echo a", 0, "a\n"),
            ("set -e; false | cat; echo a", 1, ""),
            ("{ set -e; false; echo a; } | cat", 1, ""),
            ("for a in 1 2; do echo $a; false; done | # it's |\n tail -n 1 # |", 1, "2\n"),
            ("f() { echo a; return 3; }\n\nf | cat\n", 3, "a\n"),
            ("if false | cat; then echo a; fi", 0, "a\n"),
            ("! false | grep a", 0, ""),
            ("false; echo $? | cat", 0, "1\n"),
            (r#"echo 'a|b' "c|$(echo "d'" | cat)" e\|f ${g:-h|i} | cat"#, 0, "a|b c|d' e|f h|i\n"),
            ("case a in a|b) echo a;; esac", 0, "a\n"),
            ("cat <<E\na|b\nE", 0, "a|b\n"),
        ] {
            let line = super::keep_failures(line);
            for shell in ["sh", "bash"] {
                let actual = std::process::Command::new(shell).args(["-c", &line]).output().unwrap();
                assert_eq!((actual.status.code(), &actual.stdout[..]), (Some(status), output.as_bytes()), "{line}");
            }
        }
    }
}
