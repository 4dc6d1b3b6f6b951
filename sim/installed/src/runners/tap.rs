//! Parses test results in the Test Anything Protocol (TAP), including indented subtests.
//!
//! The input may consist of several documents in a row, because a test's report files are concatenated.

use harness::cases::CaseOutcome::{self, Failed, Passed, Skipped, Tolerated};

use super::cases::Cases;

/// One `ok` or `not ok` line of TAP, which gives the result of a test case.
struct TestPoint {
    /// The line's indentation in bytes. Subtests are indented further than their parent.
    indent: usize,
    /// The case's description, or else its number. The names of its parents are prepended when their lines arrive.
    names: Vec<String>,
    outcome: CaseOutcome,
    /// The line itself and, for a failure, the diagnostics that follow it. Empty for a case that has subtests.
    output: String,
    /// Whether this is a subtest whose outermost parent passed.
    has_passed_parent: bool,
}

/// Parses TAP, and adds its test cases to `cases`. Their names are prefixed with `file`, unless that is empty.
///
/// Returns whether the report is complete: it did not bail out, and has as many top-level results as its `1..N` lines
/// announce. Only informal output without a `TAP version` line may omit them.
pub fn parse(cases: &mut Cases, file: &str, tap: &str) -> bool {
    let mut points: Vec<TestPoint> = Vec::new();
    let mut planned_count = None;
    let mut top_level_count = 0;
    let mut has_bailed_out = false;
    // The indentation of the YAML block that is currently open, if any.
    let mut yaml_indent = None;

    for line in tap.lines().map(|line| line.trim_start_matches(text_files::is_special_space)) {
        let content = line.trim();
        let indent = line.len() - line.trim_start().len();
        yaml_indent = track_yaml_block(yaml_indent, content, indent);

        // A YAML block may quote a test's output, which can look like a result.
        if yaml_indent.is_none()
            && let Some(point) = parse_test_point(content, indent)
        {
            if indent == 0 {
                top_level_count += 1;
            }
            push_test_point(&mut points, point, content);
        } else if indent == 0
            && let Some(count) = parse_plan(content)
        {
            planned_count = Some(planned_count.unwrap_or(0) + count);
        } else if let Some(last) = points.last_mut()
            && last.outcome == Failed
            && !last.output.is_empty()
        {
            last.output.extend(["\n", line]);
        }
        has_bailed_out |= content.starts_with("Bail out!");
    }

    for TestPoint { mut names, outcome, output, has_passed_parent, .. } in points {
        if !file.is_empty() {
            names.insert(0, file.to_owned());
        }
        let name = names.join(" > ");
        cases.nesting.insert(&name, names);
        let name = cases.add_from_report(&name, outcome, if outcome == Failed { &output } else { "" });
        // prove counts only top-level results, so a test for a test helper can have subtests that are meant to fail.
        if has_passed_parent {
            cases.resolve(&name);
        }
    }
    let needs_plan = tap.lines().any(|line| line.starts_with("TAP version "));
    !has_bailed_out && planned_count.map_or(!needs_plan, |planned| planned == top_level_count)
}

/// Whether a line gives the result of a case.
pub fn is_result(line: &str) -> bool {
    parse_test_point(line.trim(), 0).is_some()
}

/// Tracks whether a TAP line is inside a YAML diagnostics block. `open` is the indentation of the block that was open
/// before the line, if any. Returns the indentation of the block that is open after it. An indented `---` begins a
/// block. A matching `...`, or any line that is indented less, ends it.
fn track_yaml_block(open: Option<usize>, content: &str, indent: usize) -> Option<usize> {
    let Some(block_indent) = open else { return (content == "---" && indent > 0).then_some(indent) };
    let is_terminator = content == "..." && indent == block_indent;
    let is_dedented = indent < block_indent && !content.is_empty();
    if is_terminator || is_dedented { None } else { open }
}

/// Returns the number of tests that a TAP plan line such as `1..4` announces, or `None` for any other line.
fn parse_plan(line: &str) -> Option<usize> {
    line.strip_prefix("1..")?.split([' ', '#']).next()?.parse().ok()
}

/// Appends the result that was parsed from `line` to `points`. Subtests precede their parent, so the preceding results
/// with a deeper indentation become subtests of the new one.
fn push_test_point(points: &mut Vec<TestPoint>, mut point: TestPoint, line: &str) {
    let first_subtest = points.iter().rposition(|earlier| earlier.indent <= point.indent).map_or(0, |index| index + 1);
    let subtests = &mut points[first_subtest..];
    if subtests.is_empty() {
        point.output.push_str(line);
    }

    for subtest in subtests {
        subtest.names.insert(0, point.names[0].clone());
        subtest.has_passed_parent = point.outcome == Passed;
        // A parent's `TODO` or `SKIP` directive also covers its subtests.
        if subtest.outcome == Failed && matches!(point.outcome, Tolerated | Skipped) {
            subtest.outcome = Tolerated;
        }
    }
    points.push(point);
}

/// Parses a result line such as `not ok 2 - saves it # TODO later`. Returns `None` for any other line.
fn parse_test_point(line: &str, indent: usize) -> Option<TestPoint> {
    let (is_ok, rest) = match line.strip_prefix("not ") {
        Some(rest) => (false, rest),
        None => (true, line),
    };
    let rest = rest.strip_prefix("ok").filter(|rest| rest.is_empty() || rest.starts_with(' '))?.trim_start();
    let (number, rest) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len()));
    let (description, directive) = split_directive(rest);

    let outcome = match directive.trim().to_ascii_lowercase() {
        directive if directive.starts_with("skip") => Skipped,
        directive if directive.starts_with("todo") => Tolerated,
        _ if is_ok => Passed,
        _ => Failed,
    };
    let description = description.trim().trim_start_matches('-').trim_start();
    let name = if description.is_empty() { number } else { description };
    let names = vec![name.replace("\\#", "#")];
    Some(TestPoint { indent, names, outcome, output: String::new(), has_passed_parent: false })
}

/// Splits the end of a result line into the description and the directive, at the first unescaped `#` that is followed
/// by `SKIP`, `TODO` or `time=`. The directive is empty if there is none.
fn split_directive(text: &str) -> (&str, &str) {
    for (index, _) in text.match_indices('#') {
        let description = &text[..index];
        let directive = &text[index + 1..];
        let keyword = directive.trim_start().to_ascii_lowercase();
        if !description.ends_with('\\') && ["skip", "todo", "time="].iter().any(|start| keyword.starts_with(start)) {
            return (description, directive);
        }
    }
    (text, "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subtests_have_full_names_and_a_missing_point_is_noticed() {
        let text = "1..4\r\nok 1 - a \\#1 #2\n    not ok 1 - inner\n      ---\n      output: |\n        not ok 9 - fake\n      ...\n\
                    not ok 2 - outer\nokay\nok 3 # SKIP no\nnot ok 4 later # todo\n";
        let mut cases = Cases::default();
        assert!(parse(&mut cases, "", text));
        let found: Vec<_> = cases.outcomes.iter().map(|(name, outcome)| (name.as_str(), *outcome)).collect();
        let expected =
            [("3", Skipped), ("a #1 #2", Passed), ("later", Tolerated), ("outer", Failed), ("outer > inner", Failed)];
        assert_eq!((found, cases.failed()), (expected.to_vec(), vec!["outer > inner"]));
        assert!(!parse(&mut cases, "", "TAP version 14\nok 1"));
        assert!(!parse(&mut cases, "a.t", "1..2\nok 1") && !parse(&mut cases, "", "ok 1\nBail out!"));
    }
}
