//! Reads reports in JUnit's XML. A text may have several documents, one after the other.

use harness::cases::CaseOutcome::{self, Failed, Passed, Skipped, Tolerated};
use quick_xml::{
    Reader, XmlVersion,
    events::{BytesStart, Event},
};

use super::cases::Cases;

/// The reason why a report is not valid XML.
#[derive(Debug, thiserror::Error)]
pub enum XmlError {
    #[error("at byte {position}: {source}")]
    Syntax { position: u64, source: quick_xml::Error },
    #[error("it ends within an element")]
    Truncated,
}

/// The element `testcase` that is being read.
struct Open {
    name: String,
    outcome: CaseOutcome,
    text: String,
}

/// Adds the cases of a report.
pub fn read(cases: &mut Cases, text: &str) -> Result<(), XmlError> {
    let mut reader = Reader::from_str(text);
    reader.config_mut().expand_empty_elements = true;
    let (mut suites, mut open, mut depth) = (Vec::new(), None::<Open>, 0);
    loop {
        let event =
            reader.read_event().map_err(|source| XmlError::Syntax { position: reader.error_position(), source })?;
        let text = match &event {
            Event::Start(tag) => {
                depth += 1;
                if open.is_none() && matches!(tag.name().as_ref(), b"error" | b"failure") {
                    cases.fail_group(
                        suites.last().filter(|name: &&String| !name.is_empty()).map_or("the suite", String::as_str),
                        "",
                    );
                }
                start(tag, &mut suites, &mut open)
            }
            Event::End(tag) => {
                depth -= 1;
                suites.pop_if(|_| tag.name().as_ref() == b"testsuite");
                if let Some(Open { name, outcome, text }) = open.take_if(|_| tag.name().as_ref() == b"testcase") {
                    let name = cases.add_reported(&name, outcome, if outcome == Failed { &text } else { "" });
                    // Only a retry gives this outcome.
                    if outcome == Tolerated {
                        cases.retried.insert(name);
                    }
                }
                continue;
            }
            Event::Text(text) => String::from_utf8_lossy(text).into_owned(),
            Event::CData(text) => String::from_utf8_lossy(text).into_owned(),
            Event::GeneralRef(name) => {
                let entity = format!("&{};", String::from_utf8_lossy(name));
                quick_xml::escape::unescape(&entity).unwrap_or_default().into_owned()
            }
            Event::Eof if depth == 0 => return Ok(()),
            Event::Eof => return Err(XmlError::Truncated),
            _ => continue,
        };
        open.iter_mut().for_each(|open| open.text += &text);
    }
}

/// Begins an element. Returns its message.
fn start(tag: &BytesStart<'_>, suites: &mut Vec<String>, open: &mut Option<Open>) -> String {
    let attribute = |name: &str| {
        let value = tag.try_get_attribute(name).ok().flatten()?;
        value.normalized_value(XmlVersion::Implicit1_0).ok().map(String::from).filter(|value| !value.is_empty())
    };
    let outcome = match tag.name().as_ref() {
        b"testsuite" => {
            suites.push(attribute("name").unwrap_or_default());
            return String::new();
        }
        b"testcase" => {
            let name = attribute("name").unwrap_or_default();
            let group = attribute("classname").or_else(|| suites.last().cloned()).unwrap_or_default();
            let is_whole = name.strip_prefix(&group).is_some_and(|rest| !rest.starts_with(char::is_alphanumeric));
            let name = if is_whole || group.is_empty() { name } else { format!("{group}.{name}") };
            let has_run = !matches!(attribute("status").as_deref(), Some("notrun" | "disabled" | "skipped"));
            *open = Some(Open { name, outcome: if has_run { Passed } else { Skipped }, text: String::new() });
            return String::new();
        }
        b"failure" | b"error" => Failed,
        b"flakyFailure" | b"flakyError" => Tolerated,
        b"skipped" => Skipped,
        _ => return String::new(),
    };
    open.iter_mut().filter(|open| open.outcome != Failed).for_each(|open| open.outcome = outcome);
    attribute("message").map_or_else(String::new, |message| message + "\n")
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
        read(&mut cases, text).expect("the report is valid");
        let found = Vec::from_iter(cases.outcomes.iter().map(|(name, outcome)| (name.as_str(), *outcome)));
        assert_eq!(found, [("S.z", Skipped), ("S.z #2", Passed), ("a.B.x & y", Failed), ("c", Tolerated)]);
        assert_eq!(cases.text("a.B.x & y").trim(), "no\n1 < 2");
        assert!(read(&mut cases, &text[..120]).is_err());
        assert!(read(&mut cases, "<testsuite name='T'><error/></testsuite>").is_ok() && cases.failed().contains(&"T"));
    }
}
