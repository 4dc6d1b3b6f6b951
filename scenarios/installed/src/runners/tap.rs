//! Reads the Test Anything Protocol, with subtests. A text may have several documents, one after the other.

use harness::cases::CaseOutcome::{self, Failed, Passed, Skipped, Tolerated};

use super::cases::Cases;

struct Point {
    indent: usize,
    name: String,
    outcome: CaseOutcome,
    text: String,
    /// Whether the outermost point around this one has passed.
    has_passed_parent: bool,
}

/// Adds the cases of a text, which is that of the test `file` unless that is empty. Returns whether it has as many as
/// its plans announce.
pub fn read(cases: &mut Cases, file: &str, text: &str) -> bool {
    let mut points = Vec::<Point>::new();
    let (mut planned, mut count, mut has_bailed_out) = (None, 0, false);
    let mut yaml_indent = None;
    for line in text.trim_start_matches('\u{feff}').lines() {
        let (rest, indent) = (line.trim(), line.len() - line.trim_start().len());
        if yaml_indent.take_if(|own| rest == "..." && *own == indent || indent < *own && !rest.is_empty()).is_none()
            && rest == "---"
            && indent > 0
        {
            yaml_indent.get_or_insert(indent);
        }
        let number = |text: &str| text.split([' ', '#']).next()?.parse::<usize>().ok();
        if let Some(mut point) = point(rest, indent).filter(|_| yaml_indent.is_none()) {
            count += usize::from(indent == 0);
            // Subtests come before the line of their parent.
            let first = points.iter().rposition(|inner| inner.indent <= indent).map_or(0, |at| at + 1);
            for inner in &mut points[first..] {
                inner.name = format!("{} > {}", point.name, inner.name);
                inner.has_passed_parent = point.outcome == Passed;
                // The directive of a parent also covers its subtests.
                if inner.outcome == Failed && matches!(point.outcome, Tolerated | Skipped) {
                    inner.outcome = Tolerated;
                }
            }
            point.text.extend((first == points.len()).then_some(rest));
            points.push(point);
        } else if let Some(number) = rest.strip_prefix("1..").and_then(number).filter(|_| indent == 0) {
            planned = Some(planned.unwrap_or(0) + number);
        } else if let Some(last) = points.last_mut().filter(|last| last.outcome == Failed && !last.text.is_empty()) {
            last.text.extend(["\n", line]);
        }
        has_bailed_out |= rest.starts_with("Bail out!");
    }
    for Point { name, outcome, text, has_passed_parent, .. } in points {
        let name = if file.is_empty() { name } else { format!("{file} > {name}") };
        let name = cases.add_reported(&name, outcome, if outcome == Failed { &text } else { "" });
        // prove counts only the outermost points, so a test of a test helper can have subtests that must fail.
        if has_passed_parent {
            cases.resolve(&name);
        }
    }
    !has_bailed_out && planned.is_none_or(|planned| planned == count)
}

/// Reads a line such as `not ok 2 - saves it # TODO later`.
fn point(line: &str, indent: usize) -> Option<Point> {
    let (is_ok, rest) = line.strip_prefix("not ").map_or((true, line), |rest| (false, rest));
    let rest = rest.strip_prefix("ok").filter(|rest| rest.is_empty() || rest.starts_with(' '))?.trim_start();
    let (number, rest) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len()));
    let is_directive = |at: &usize| {
        let word = rest[at + 1..].trim_start().to_ascii_lowercase();
        !rest[..*at].ends_with('\\') && ["skip", "todo", "time="].iter().any(|start| word.starts_with(start))
    };
    let hash = rest.match_indices('#').map(|(at, _)| at).find(is_directive);
    let (name, directive) = hash.map_or((rest, ""), |at| (&rest[..at], &rest[at + 1..]));
    let outcome = match directive.trim().to_ascii_lowercase() {
        word if word.starts_with("skip") => Skipped,
        word if word.starts_with("todo") => Tolerated,
        _ if is_ok => Passed,
        _ => Failed,
    };
    let name = Some(name.trim().trim_start_matches('-').trim_start()).filter(|name| !name.is_empty()).unwrap_or(number);
    Some(Point { indent, name: name.replace("\\#", "#"), outcome, text: String::new(), has_passed_parent: false })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subtests_have_full_names_and_a_missing_point_is_noticed() {
        let text = "1..4\r\nok 1 - a \\#1 #2\n    not ok 1 - inner\n      ---\n      output: |\n        not ok 9 - fake\n      ...\n\
                    not ok 2 - outer\nokay\nok 3 # SKIP no\nnot ok 4 later # todo\n";
        let mut cases = Cases::default();
        assert!(read(&mut cases, "", text));
        let found = Vec::from_iter(cases.outcomes.iter().map(|(name, outcome)| (name.as_str(), *outcome)));
        let expected =
            [("3", Skipped), ("a #1 #2", Passed), ("later", Tolerated), ("outer", Failed), ("outer > inner", Failed)];
        assert_eq!((found, cases.failed()), (expected.to_vec(), vec!["outer > inner"]));
        assert!(!read(&mut cases, "a.t", "1..2\nok 1") && !read(&mut cases, "", "ok 1\nBail out!"));
    }
}
