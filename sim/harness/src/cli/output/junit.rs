//! Results as a JUnit file, which every CI server reads: one suite for each scenario, one case for
//! each run.
//!
//! | outcome | element |
//! |---|---|
//! | violation | `failure` |
//! | run without a verdict | `error` |
//! | unarmed run, or known failure | `skipped` |
//!
//! The type of a failure is its fingerprint, so that servers group equal failures. Many servers need the attribute
//! `time`. It is the simulated time, because real time depends on the host.
//!
//! GitLab refuses files of more than 30 MB. So later failures lose their reports, and keep the commands
//! that repeat them. Runs that passed appear only up to a number.

use std::{collections::BTreeMap, io, time::Duration};

use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite, XmlString};

use super::case::Case;
use crate::verdict::Class;

/// The most bytes of all reports together.
const REPORT_BYTES_MAX: usize = 16_000_000;

/// The most passing runs that the file lists. Each takes about 130 bytes.
const PASSES_MAX: usize = 50_000;

/// The text of the file.
pub fn text(cases: &[Case]) -> io::Result<String> {
    let mut suites = BTreeMap::<&str, Vec<&Case>>::new();
    let mut passes = 0;
    for case in cases {
        passes += usize::from(case.class == Class::Pass);
        if case.class != Class::Pass || passes <= PASSES_MAX {
            suites.entry(&case.suite).or_default().push(case);
        }
    }
    let mut report = Report::new("reenact");
    report.set_time(suites.values().flatten().copied().map(time).sum());
    let mut bytes_left = REPORT_BYTES_MAX;
    for (name, cases) in suites {
        let mut suite = TestSuite::new(plain(name));
        suite.set_time(cases.iter().copied().map(time).sum());
        for case in cases {
            let mut element = TestCase::new(plain(&case.name), status(case, &mut bytes_left));
            element.set_classname(plain(&format!("reenact.{}", case.suite))).set_time(time(case));
            suite.add_test_case(element);
        }
        report.add_test_suite(suite);
    }
    let text = report.to_string().map_err(io::Error::other)?;
    // The library also counts skipped cases in the root element, where the schema of Jenkins refuses that attribute.
    Ok(text.replacen(&format!(" skipped=\"{}\"", report.skipped), "", 1))
}

/// Returns the outcome of a run. `bytes_left` is the number of bytes that reports may still take.
fn status(case: &Case, bytes_left: &mut usize) -> TestCaseStatus {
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
    status.set_message(plain(&format!("{}: {}", case.class, case.headline)));
    status.set_type(plain(&case.fingerprint)).set_description(plain(description));
    status
}

fn skipped(headline: &str) -> TestCaseStatus {
    let reason = match headline {
        "" => "unarmed: the run never reached its trigger, so it proves nothing",
        reason => reason,
    };
    let mut status = TestCaseStatus::skipped();
    status.set_message(plain(reason));
    status
}

fn time(case: &Case) -> Duration {
    Duration::from_nanos(case.simulated_ns)
}

/// Returns an upper bound of the bytes that a text takes after escaping.
fn size_in_file(text: &str) -> usize {
    let size = |byte| if matches!(byte, b'<' | b'>' | b'&' | b'"' | b'\'' | b'\t') { "&quot;".len() } else { 1 };
    text.bytes().map(size).sum()
}

/// Prepares a user's text, so that the library drops none of its words.
///
/// The library reads text as a terminal does. It drops tabs, and after a stray ESC it can drop all that follows. It
/// also keeps U+FFFE and U+FFFF, which XML does not allow.
fn plain(text: &str) -> XmlString {
    XmlString::new(text.replace(['\u{1b}', '\u{7f}', '\u{fffe}', '\u{ffff}'], "").replace('\t', "    "))
}

#[cfg(test)]
mod tests {
    use quick_xml::{Reader, XmlVersion, events::Event};

    use super::*;

    fn case(number: usize, class: Class) -> Case {
        let said = |text: String| if class == Class::Pass { String::new() } else { text };
        Case {
            suite: format!("scenario\u{0}-{}", number % 3),
            name: format!("seed \u{1b}{number}"),
            class,
            fingerprint: said("some-check: <rule>\u{0} \"site\" & more".to_owned()),
            headline: said(format!("some-check: key {number}\u{0}\u{1b}[31m broken ]]>")),
            text: said("what\nhappened \u{8}\n".to_owned()),
            commands: said("Reproduce: cargo reenact replay x.toml\n".to_owned()),
            simulated_ns: 1_500_000_000,
        }
    }

    /// The schema of Jenkins (`junit-10.xsd` of its xUnit plugin): element, parent, required
    /// attributes, and optional attributes.
    const SCHEMA: &[(&str, &str, &[&str], &[&str])] = &[
        ("testsuites", "", &[], &["name", "time", "tests", "failures", "errors"]),
        ("testsuite", "testsuites", &["name", "tests", "failures", "errors"], &["skipped", "time", "timestamp"]),
        ("testcase", "testsuite", &["name"], &["classname", "time"]),
        ("failure", "testcase", &[], &["message", "type"]),
        ("error", "testcase", &[], &["message", "type"]),
        ("skipped", "testcase", &[], &["message", "type"]),
    ];

    /// Checks the elements against the schema, and returns their attributes by name.
    fn checked(text: &str) -> BTreeMap<String, Vec<BTreeMap<String, String>>> {
        let is_allowed = |c: char| !c.is_control() || matches!(c, '\n' | '\t' | '\r');
        let (mut reader, mut open, mut seen) =
            (Reader::from_str(text), vec![String::new()], BTreeMap::<_, Vec<_>>::new());
        loop {
            let event = reader.read_event().expect("the file is well-formed");
            match &event {
                Event::Start(tag) | Event::Empty(tag) => {
                    let name = String::from_utf8(tag.name().as_ref().to_vec()).expect("names are UTF-8");
                    let rule = SCHEMA.iter().find(|rule| rule.0 == name);
                    let (_, parent, must, may) = rule.unwrap_or_else(|| panic!("`{name}` is not in the schema"));
                    assert_eq!(open.last().expect("the root has no parent"), parent, "the parent of `{name}`");
                    let attributes: BTreeMap<String, String> = tag
                        .attributes()
                        .map(|attribute| {
                            let attribute = attribute.expect("no attribute appears twice");
                            let key = String::from_utf8(attribute.key.as_ref().to_vec()).expect("names are UTF-8");
                            let value =
                                attribute.normalized_value(XmlVersion::Implicit1_0).expect("the value is escaped");
                            assert!(value.chars().all(is_allowed), "XML has no such character: {value:?}");
                            (key, value.into_owned())
                        })
                        .collect();
                    for key in attributes.keys() {
                        assert!(must.contains(&key.as_str()) || may.contains(&key.as_str()), "`{key}` of `{name}`");
                    }
                    for key in *must {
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
                    let words = words.decode().expect("the text is UTF-8");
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
        let text = text(&cases).expect("any text is accepted");
        let seen = checked(&text);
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
        let text = text(&[Case { text: report, ..case(0, Class::Crash) }]).expect("any text is accepted");
        assert_eq!(checked(&text)["failure"].len(), 1);
        assert!(text.contains(">a]bPc    de ]]&gt; &lt;f&gt;\nReproduce: "), "{text}");
    }

    #[test]
    fn times_are_simulated_seconds() {
        let seen =
            checked(&text(&[case(0, Class::Pass), case(3, Class::Pass), case(1, Class::Crash)]).expect("a file"));
        assert_eq!((&*seen["testsuites"][0]["time"], &*seen["testcase"][0]["time"]), ("4.500", "1.500"));
        assert_eq!(seen["testsuite"][0]["time"], "3.000");
    }

    #[test]
    fn a_file_stays_below_the_limit_of_gitlab() {
        let long = |number| Case { text: "<what> happened\n".repeat(20_000), ..case(number, Class::Safety) };
        let cases: Vec<Case> = (0..120).map(long).chain((0..200_000).map(|i| case(i, Class::Pass))).collect();
        let text = text(&cases).expect("any text is accepted");
        assert!((15_000_000..30_000_000).contains(&text.len()), "{} bytes", text.len());
        assert_eq!(checked(&text)["failure"].len(), 120, "each failure is in the file");
        assert_eq!(text.matches("Reproduce: ").count(), 120, "with its commands");
    }

    #[test]
    fn a_file_without_cases_is_valid() {
        assert_eq!(checked(&text(&[]).expect("an empty file is valid"))["testsuites"][0]["tests"], "0");
    }
}
