//! Writes results as a JUnit XML file, which CI servers read. Each scenario is a test suite, and each run a test case.
//!
//! | outcome | element |
//! |---|---|
//! | violation | `failure` |
//! | run without a verdict | `error` |
//! | run that missed what it was meant to test (unarmed), or known failure | `skipped` |
//!
//! A failure's `type` is its fingerprint, so that servers group equal failures. Many servers require the `time`
//! attribute. It holds the simulated time, because wall-clock time depends on the host.
//!
//! GitLab rejects files over 30 MB. To stay below that, later failures omit their reports and keep only the commands
//! that reproduce them, and the number of passing runs is capped.

use std::{collections::BTreeMap, io, time::Duration};

use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite, XmlString};

use super::case::Case;
use crate::verdict::Class;

/// The total size allowed for the failure reports in one JUnit file. Later failures get only the commands that
/// reproduce them.
const REPORT_BYTES_MAX: usize = 16_000_000;

/// The maximum number of passing runs that a JUnit file lists. Each takes about 130 bytes.
const PASSES_MAX: usize = 50_000;

/// Renders the cases as a JUnit XML document, grouped into suites and within the size limits.
pub fn render(cases: &[Case]) -> io::Result<String> {
    let mut suites = BTreeMap::<&str, Vec<&Case>>::new();
    let mut passes = 0;
    for case in cases {
        passes += usize::from(case.class == Class::Pass);
        if case.class != Class::Pass || passes <= PASSES_MAX {
            suites.entry(&case.suite).or_default().push(case);
        }
    }

    let mut report = Report::new("reenact");
    report.set_time(suites.values().flatten().copied().map(duration).sum());
    let mut bytes_left = REPORT_BYTES_MAX;
    for (name, cases) in suites {
        let mut suite = TestSuite::new(sanitize(name));
        suite.set_time(cases.iter().copied().map(duration).sum());
        for case in cases {
            let mut element = TestCase::new(sanitize(&case.name), case_status(case, &mut bytes_left));
            element.set_classname(sanitize(&format!("reenact.{}", case.suite))).set_time(duration(case));
            suite.add_test_case(element);
        }
        report.add_test_suite(suite);
    }

    let text = report.to_string().map_err(io::Error::other)?;
    // `quick_junit` also counts skipped cases in the root element, where Jenkins's schema rejects that attribute.
    Ok(text.replacen(&format!(" skipped=\"{}\"", report.skipped), "", 1))
}

/// Converts a case's verdict to its JUnit status. A failure includes its full report only if that fits into
/// `bytes_left`, the remaining budget for reports, which this function reduces.
fn case_status(case: &Case, bytes_left: &mut usize) -> TestCaseStatus {
    let kind = match case.class {
        Class::Pass => return TestCaseStatus::success(),
        Class::Unarmed => return skipped(&case.headline),
        Class::Harness | Class::Inconclusive => NonSuccessKind::Error,
        Class::Safety | Class::Liveness | Class::Crash => NonSuccessKind::Failure,
    };
    let report = format!("{}{}", case.text, case.commands);
    let description = if size_in_file(&report) <= *bytes_left { &report } else { &case.commands };
    *bytes_left = bytes_left.saturating_sub(size_in_file(description));
    let mut status = TestCaseStatus::non_success(kind);
    status.set_message(sanitize(&format!("{}: {}", case.class, case.headline)));
    status.set_type(sanitize(&case.fingerprint)).set_description(sanitize(description));
    status
}

/// Returns the JUnit status `skipped`, with `headline` as the reason. If the headline is empty, the reason says that
/// the run missed what it was meant to test.
fn skipped(headline: &str) -> TestCaseStatus {
    let reason = match headline {
        "" => "unarmed: the run never reached its trigger, so it proves nothing",
        reason => reason,
    };
    let mut status = TestCaseStatus::skipped();
    status.set_message(sanitize(reason));
    status
}

/// Returns the simulated duration of a case's run, for the JUnit `time` attribute.
fn duration(case: &Case) -> Duration {
    Duration::from_nanos(case.simulated_ns)
}

/// Returns an upper bound on the size of a text after XML escaping, in bytes.
fn size_in_file(text: &str) -> usize {
    let size = |byte| if matches!(byte, b'<' | b'>' | b'&' | b'"' | b'\'' | b'\t') { "&quot;".len() } else { 1 };
    text.bytes().map(size).sum()
}

/// Removes or replaces the characters in untrusted text that `quick_junit` mishandles.
///
/// The library strips terminal escape sequences. It drops tabs, and after a stray ESC it can drop all that follows. It
/// also keeps U+FFFE and U+FFFF, which XML does not allow.
fn sanitize(text: &str) -> XmlString {
    XmlString::new(text.replace(['\u{1b}', '\u{7f}', '\u{fffe}', '\u{ffff}'], "").replace('\t', "    "))
}

#[cfg(test)]
mod tests {
    use quick_xml::{Reader, XmlVersion, events::Event};

    use super::*;

    /// Builds a case whose texts contain control characters and XML markup. `number` selects one of three suites.
    fn case(number: usize, class: Class) -> Case {
        let unless_pass = |text: String| if class == Class::Pass { String::new() } else { text };
        Case {
            suite: format!("scenario\u{0}-{}", number % 3),
            name: format!("seed \u{1b}{number}"),
            class,
            fingerprint: unless_pass("some-check: <rule>\u{0} \"site\" & more".to_owned()),
            headline: unless_pass(format!("some-check: key {number}\u{0}\u{1b}[31m broken ]]>")),
            text: unless_pass("what\nhappened \u{8}\n".to_owned()),
            commands: unless_pass("Reproduce: cargo reenact replay x.toml\n".to_owned()),
            simulated_ns: 1_500_000_000,
        }
    }

    /// Jenkins's JUnit schema (`junit-10.xsd` in its xUnit plugin). Each row has an element, its parent, its required
    /// attributes, and its optional attributes.
    const SCHEMA: &[(&str, &str, &[&str], &[&str])] = &[
        ("testsuites", "", &[], &["name", "time", "tests", "failures", "errors"]),
        ("testsuite", "testsuites", &["name", "tests", "failures", "errors"], &["skipped", "time", "timestamp"]),
        ("testcase", "testsuite", &["name"], &["classname", "time"]),
        ("failure", "testcase", &[], &["message", "type"]),
        ("error", "testcase", &[], &["message", "type"]),
        ("skipped", "testcase", &[], &["message", "type"]),
    ];

    /// Checks the XML against [`SCHEMA`], and returns the attributes of every element, grouped by element name.
    fn validate_schema(text: &str) -> BTreeMap<String, Vec<BTreeMap<String, String>>> {
        let is_allowed = |c: char| !c.is_control() || matches!(c, '\n' | '\t' | '\r');
        let mut reader = Reader::from_str(text);
        let mut open = vec![String::new()];
        let mut seen = BTreeMap::<_, Vec<_>>::new();
        loop {
            let event = reader.read_event().expect("the file is well-formed");
            match &event {
                Event::Start(tag) | Event::Empty(tag) => {
                    let name = tag.name().as_ref().to_owned();
                    let rule = SCHEMA.iter().find(|rule| rule.0 == name);
                    let (_, parent, required, optional) =
                        rule.unwrap_or_else(|| panic!("`{name}` is not in the schema"));
                    assert_eq!(open.last().expect("the root has no parent"), parent, "the parent of `{name}`");
                    let attributes: BTreeMap<String, String> = tag
                        .attributes()
                        .map(|attribute| {
                            let attribute = attribute.expect("no attribute appears twice");
                            let key = attribute.key.as_ref().to_owned();
                            let value =
                                attribute.normalized_value(XmlVersion::Implicit1_0).expect("the value is escaped");
                            assert!(value.chars().all(is_allowed), "XML has no such character: {value:?}");
                            (key, value.into_owned())
                        })
                        .collect();
                    for key in attributes.keys() {
                        assert!(
                            required.contains(&key.as_str()) || optional.contains(&key.as_str()),
                            "`{key}` of `{name}`"
                        );
                    }
                    for key in *required {
                        assert!(attributes.contains_key(*key), "`{name}` lacks `{key}`");
                    }
                    seen.entry(name.clone()).or_default().push(attributes);
                    if matches!(event, Event::Start(_)) {
                        open.push(name);
                    }
                }
                Event::End(_) => {
                    open.pop();
                }
                Event::Text(words) => {
                    assert!(words.chars().all(is_allowed), "XML has no such character: {words:?}");
                }
                Event::Eof => return seen,
                _ => {}
            }
        }
    }

    #[test]
    fn a_file_of_a_thousand_failures_follows_the_schema() {
        let classes = [Class::Pass, Class::Safety, Class::Unarmed, Class::Harness, Class::Crash];
        let cases: Vec<Case> = (0..1_250).map(|i| case(i, classes[i % classes.len()])).collect();
        let text = render(&cases).expect("any text is accepted");
        let seen = validate_schema(&text);
        let count = |name: &str| seen.get(name).map_or(0, Vec::len);
        assert_eq!((count("testsuite"), count("testcase")), (3, 1_250));
        assert_eq!((count("failure"), count("error"), count("skipped")), (500, 250, 250));
        let total = |key: &str| seen["testsuites"][0][key].parse::<usize>().expect("counts are numbers");
        assert_eq!((total("tests"), total("failures"), total("errors")), (1_250, 500, 250));
        assert_eq!(seen["failure"][0]["message"], "safety: some-check: key 6[31m broken ]]>");
        assert_eq!(seen["failure"][0]["type"], "some-check: <rule> \"site\" & more");
    }

    #[test]
    fn the_words_of_a_report_survive_any_control_character() {
        let report = "a\u{1b}]b\u{1b}Pc\td\u{0}\u{ffff}\u{9d}e ]]> <f>\n".to_owned();
        let text = render(&[Case { text: report, ..case(0, Class::Crash) }]).expect("any text is accepted");
        assert_eq!(validate_schema(&text)["failure"].len(), 1);
        assert!(text.contains(">a]bPc    de ]]&gt; &lt;f&gt;\nReproduce: "), "{text}");
    }

    #[test]
    fn times_are_simulated_seconds() {
        let seen = validate_schema(
            &render(&[case(0, Class::Pass), case(3, Class::Pass), case(1, Class::Crash)]).expect("a file"),
        );
        assert_eq!((&*seen["testsuites"][0]["time"], &*seen["testcase"][0]["time"]), ("4.500", "1.500"));
        assert_eq!(seen["testsuite"][0]["time"], "3.000");
    }

    #[test]
    fn a_file_stays_below_the_limit_of_gitlab() {
        let long = |number| Case { text: "<what> happened\n".repeat(20_000), ..case(number, Class::Safety) };
        let cases: Vec<Case> = (0..120).map(long).chain((0..200_000).map(|i| case(i, Class::Pass))).collect();
        let text = render(&cases).expect("any text is accepted");
        assert!((15_000_000..30_000_000).contains(&text.len()), "{} bytes", text.len());
        assert_eq!(validate_schema(&text)["failure"].len(), 120, "each failure is in the file");
        assert_eq!(text.matches("Reproduce: ").count(), 120, "with its commands");
    }

    #[test]
    fn a_file_without_cases_is_valid() {
        assert_eq!(validate_schema(&render(&[]).expect("an empty file is valid"))["testsuites"][0]["tests"], "0");
    }
}
