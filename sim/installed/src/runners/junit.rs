//! Parses test reports in the JUnit XML format.
//!
//! The input may consist of several documents in a row, because a test's report files are concatenated.

use harness::cases::CaseOutcome::{self, Failed, Passed, Skipped};
use quick_xml::{
    Reader, XmlVersion,
    events::{BytesEnd, BytesStart, Event},
};

use super::cases::Cases;

/// The reason why a JUnit report is not valid XML.
#[derive(Debug, thiserror::Error)]
pub enum XmlError {
    #[error("at byte {position}: {source}")]
    Syntax { position: u64, source: quick_xml::Error },
    #[error("it ends within an element")]
    Truncated,
}

/// Tracks which elements of a JUnit report are open while its XML events are read.
#[derive(Default)]
struct Parser {
    /// The names of the open `testsuite` elements, outermost first.
    suites: Vec<String>,
    /// The `testcase` element that is currently open, if any.
    case: Option<OpenCase>,
    /// The number of open elements of any kind.
    depth: i32,
}

/// A `testcase` element whose end tag has not been read yet.
struct OpenCase {
    name: String,
    outcome: CaseOutcome,
    /// The text inside the element so far, including the `message` attributes of its children.
    output: String,
}

/// Parses one or more JUnit XML documents, and adds their test cases to `cases`.
pub fn parse(cases: &mut Cases, xml: &str) -> Result<(), XmlError> {
    let mut reader = Reader::from_str(xml);
    reader.config_mut().expand_empty_elements = true;
    let mut parser = Parser::default();
    loop {
        let event =
            reader.read_event().map_err(|source| XmlError::Syntax { position: reader.error_position(), source })?;
        match &event {
            Event::Start(tag) => parser.start_element(cases, tag),
            Event::End(tag) => parser.end_element(cases, tag),
            Event::Text(text) => parser.append_output(text),
            Event::CData(text) => parser.append_output(text),
            Event::GeneralRef(name) => {
                let entity = format!("&{};", &**name);
                parser.append_output(&quick_xml::escape::unescape(&entity).unwrap_or_default());
            }
            Event::Eof if parser.depth == 0 => return Ok(()),
            Event::Eof => return Err(XmlError::Truncated),
            _ => {}
        }
    }
}

impl Parser {
    /// Handles a start tag, which may open a suite or a case, or give the outcome of the open case.
    fn start_element(&mut self, cases: &mut Cases, tag: &BytesStart<'_>) {
        self.depth += 1;
        match tag.name().as_ref() {
            "testsuite" => self.suites.push(attribute(tag, "name").unwrap_or_default()),
            "testcase" => self.start_case(cases, tag),
            "failure" | "error" if self.case.is_none() => {
                let suite = self.suites.last().filter(|name| !name.is_empty());
                cases.fail_group(suite.map_or("the suite", String::as_str), "");
            }
            "failure" | "error" | "flakyFailure" | "flakyError" => self.set_outcome(tag, Failed),
            "skipped" => self.set_outcome(tag, Skipped),
            _ => {}
        }
    }

    /// Opens a `testcase` element. The case's name is prefixed with its class or suite, unless it already starts with
    /// that.
    fn start_case(&mut self, cases: &mut Cases, tag: &BytesStart<'_>) {
        let name = attribute(tag, "name").unwrap_or_default();
        let group = attribute(tag, "classname").or_else(|| self.suites.last().cloned()).unwrap_or_default();
        let is_qualified = name.strip_prefix(&group).is_some_and(|rest| !rest.starts_with(char::is_alphanumeric));
        // The format has no subtests, so converters join their names as Go or as JavaScript's runners do.
        let separator = if name.starts_with("Test") && !name.contains(' ') { "/" } else { " > " };
        let names = [&*group].into_iter().chain(name.split(separator)).map(str::to_owned).collect();
        let name = if is_qualified || group.is_empty() { name } else { format!("{group}.{name}") };
        cases.nesting.insert(&name, names);

        let outcome = match attribute(tag, "status").as_deref() {
            Some("notrun" | "disabled" | "skipped") => Skipped,
            _ => Passed,
        };
        self.case = Some(OpenCase { name, outcome, output: String::new() });
    }

    /// Sets the open case's outcome, unless it has already failed, and adds the tag's `message` to its output.
    fn set_outcome(&mut self, tag: &BytesStart<'_>, outcome: CaseOutcome) {
        let Some(case) = &mut self.case else { return };
        if case.outcome != Failed {
            case.outcome = outcome;
        }
        if let Some(message) = attribute(tag, "message") {
            case.output += &message;
            case.output += "\n";
        }
    }

    /// Handles an end tag. At the end of a `testcase` element, adds that case to `cases`.
    fn end_element(&mut self, cases: &mut Cases, tag: &BytesEnd<'_>) {
        self.depth -= 1;
        match tag.name().as_ref() {
            "testsuite" => {
                self.suites.pop();
            }
            "testcase" => {
                let Some(OpenCase { name, outcome, output }) = self.case.take() else { return };
                cases.add_from_report(&name, outcome, if outcome == Failed { &output } else { "" });
            }
            _ => {}
        }
    }

    /// Appends text to the output of the open case. Text outside any case is discarded.
    fn append_output(&mut self, text: &str) {
        if let Some(case) = &mut self.case {
            case.output += text;
        }
    }
}

/// Returns the unescaped value of an XML attribute, or `None` if it is missing, empty or malformed.
fn attribute(tag: &BytesStart<'_>, name: &str) -> Option<String> {
    let raw = tag.try_get_attribute(name).ok().flatten()?;
    let value = raw.normalized_value(XmlVersion::Implicit1_0).ok()?;
    if value.is_empty() { None } else { Some(value.into_owned()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_case_has_its_class_and_its_result() {
        let text = r#"<?xml version="1.0"?><testsuite name="S"><testcase classname="a.B" name="x &amp; y">
            <failure message="no">1 &lt; 2</failure></testcase><testcase name="z"><skipped/></testcase></testsuite>
            <?xml version="1.0"?><testsuite name="S"><testcase name="z"/><testcase classname="c" name="c"><flakyFailure/></testcase></testsuite>"#;
        let mut cases = Cases::default();
        parse(&mut cases, text).expect("the report is valid");
        let found: Vec<_> = cases.outcomes.iter().map(|(name, outcome)| (name.as_str(), *outcome)).collect();
        assert_eq!(found, [("S.z", Skipped), ("S.z #2", Passed), ("a.B.x & y", Failed), ("c", Failed)]);
        assert_eq!(cases.output("a.B.x & y").trim(), "no\n1 < 2");
        assert!(parse(&mut cases, &text[..120]).is_err());
        assert!(parse(&mut cases, "<testsuite name='T'><error/></testsuite>").is_ok() && cases.failed().contains(&"T"));
    }
}
