//! The assertions inside of programs, through the open interface of the SDKs of Antithesis.
//!
//! An SDK sends each message as a line of JSON: through a library, or else to a file that a variable names. All ways
//! end in the notes of the machine.

mod json;

use std::{
    collections::BTreeMap,
    fs::{self, Permissions},
    io,
    os::unix::fs::PermissionsExt as _,
};

use harness::{event::Text, plan::Nanos, properties::Property};
use machine::cluster::NOTES;
use serde::Deserialize;
use serde_json::Value;

use super::{faults::Faults, logs::Logs};
use crate::{
    facts::Fact,
    last_words::shown,
    run::core::{Core, Stop, fail},
    spec::settings::Variables,
};

/// The directory in which the SDKs look for their library.
pub const LIBRARY_FOLDER: &str = "/usr/lib";

/// The name and the bytes of the library.
pub const LIBRARY: (&str, &[u8]) = ("libvoidstar.so", include_bytes!(concat!(env!("OUT_DIR"), "/libvoidstar.so")));

/// The variable that names the program that stops faults for some seconds.
const STOP_FAULTS: (&str, &str) = ("ANTITHESIS_STOP_FAULTS", "/machine/stop-faults");

/// The directory for the output of programs, and the file of messages in it.
const OUTPUT: (&str, &str) = ("/machine/output-of-programs", "/machine/output-of-programs/sdk.jsonl");

/// The most properties of a run.
const PROPERTIES_MAX: usize = 10_000;

/// The messages of a run so far.
#[derive(Default)]
pub struct Assertions {
    /// The properties that programs have declared, by kind and by message.
    properties: BTreeMap<(&'static str, String), Property>,
    /// Whether a program has said that the system is set up.
    is_set_up: bool,
    bytes: usize,
}

/// The value of `antithesis_assert`.
#[derive(Deserialize)]
struct Assertion {
    message: Option<String>,
    id: Option<String>,
    assert_type: String,
    #[serde(default = "yes")]
    hit: bool,
    #[serde(default = "yes")]
    must_hit: bool,
    condition: Option<bool>,
    #[serde(default)]
    location: Value,
    #[serde(default)]
    details: Value,
}

fn yes() -> bool {
    true
}

/// Creates the files that the variables of the SDKs name, and the SDK library for the machines without an image.
pub fn make_files() -> io::Result<()> {
    machine::cluster::add_library(LIBRARY.0, LIBRARY.1)?;
    fs::create_dir(OUTPUT.0)?;
    fs::set_permissions(OUTPUT.0, Permissions::from_mode(0o1777))?;
    fs::hard_link(NOTES, OUTPUT.1)?;
    fs::write(STOP_FAULTS.1, include_bytes!(concat!(env!("OUT_DIR"), "/stop-faults")))?;
    fs::set_permissions(STOP_FAULTS.1, Permissions::from_mode(0o755))
}

/// The variables of all programs.
pub fn variables() -> Variables {
    let all = [("ANTITHESIS_OUTPUT_DIR", OUTPUT.0), ("ANTITHESIS_SDK_LOCAL_OUTPUT", OUTPUT.1), STOP_FAULTS];
    all.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
}

impl Assertions {
    /// The coverage marks of all properties.
    pub fn rows(&self) -> impl Iterator<Item = (harness::evidence::Row, u64)> {
        self.properties.values().flat_map(Property::rows)
    }

    /// Returns the property with this kind and message, and declares it if it is new.
    pub fn property(&mut self, kind: &'static str, message: &str, is_needed: bool) -> &mut Property {
        self.properties.entry((kind, message.to_owned())).or_insert_with(|| Property::new(kind, message, is_needed))
    }

    pub fn is_set_up(&self) -> bool {
        self.is_set_up
    }

    /// A program has sent a line.
    pub fn noted(
        &mut self,
        core: &mut Core<'_>,
        (logs, faults): (&Logs, &mut Faults),
        host: usize,
        line: &str,
    ) -> Result<(), Stop> {
        self.bytes += line.len();
        logs.check_space(core, host, self.bytes)?;
        let repaired = json::quote_non_finite(line);
        // A shell script may send any number of messages in one line.
        for message in serde_json::Deserializer::from_str(&repaired).into_iter::<BTreeMap<String, Value>>() {
            let message = message.map_err(|error| unreadable(core, host, line, &error))?;
            for (key, value) in message {
                match &key[..] {
                    "antithesis_assert" => {
                        let assertion =
                            Assertion::deserialize(value).map_err(|error| unreadable(core, host, line, &error))?;
                        self.asserted(core, host, assertion, line)?;
                    }
                    "antithesis_sdk" | "antithesis_guidance" => {}
                    "reenact_stop_faults" => {
                        let seconds: Option<f64> = value.as_str().and_then(|seconds| seconds.parse().ok());
                        faults.suspend(core, Nanos((seconds.unwrap_or(0.0) * 1e9) as u64));
                    }
                    _ => {
                        self.is_set_up |= key == "antithesis_setup";
                        core.fact(host, Fact::Event { name: Text::from(shown(&key)), details: details(&value) });
                    }
                }
            }
        }
        Ok(())
    }

    fn asserted(&mut self, core: &mut Core<'_>, host: usize, assertion: Assertion, line: &str) -> Result<(), Stop> {
        let Assertion { message, id, assert_type, hit, must_hit, condition, location, details: data } = assertion;
        let (kind, holds) = match (&assert_type[..], must_hit, condition.or((!hit).then_some(false))) {
            ("reachability", true, _) => ("reachable", true),
            ("reachability", false, _) => ("unreachable", false),
            ("always", true, Some(holds)) => ("always", holds),
            ("always", false, Some(holds)) => ("always-or-unreachable", holds),
            ("sometimes", _, Some(holds)) => ("sometimes", holds),
            _ => return Err(unreadable(core, host, line, &"it needs a known `assert_type`, and a `condition`")),
        };
        let message: String = shown(&message.or(id).unwrap_or_default()).replace(char::is_control, " ");
        if self.properties.len() >= PROPERTIES_MAX {
            let problem = format!(
                "programs have more than {PROPERTIES_MAX} assertions; keep changing values out of their messages"
            );
            return fail("messages", problem);
        }
        let property = self.property(kind, &message, must_hit);
        if !hit || kind == "sometimes" && !holds {
            return Ok(());
        }
        *if holds { &mut property.held } else { &mut property.failed } += 1;
        let message = Text::from(message);
        let kind = Text::from(kind);
        let fact = match holds {
            true => Fact::AssertionHeld { message, kind },
            false => Fact::AssertionFailed { message, kind, place: place(&location), details: details(&data) },
        };
        core.fact(host, fact);
        Ok(())
    }
}

/// Ends the run without a verdict, because a message that cannot be read may have been a false assertion.
fn unreadable(core: &Core<'_>, host: usize, line: &str, why: &dyn std::fmt::Display) -> Stop {
    let name = core.name(host);
    let line = shown(line);
    let detail =
        format!("`{name}` sends a message that cannot be read ({why}): {line}; send one object of JSON in each line");
    Stop::Failed(harness::run::Failure::harness("messages", detail))
}

/// The file, the line and the function of an assertion, as far as they are known.
fn place(location: &Value) -> Text {
    let part = |key: &str, before: &str| match &location[key] {
        Value::String(text) if !text.is_empty() => format!("{before}{text}"),
        Value::Number(number) => format!("{before}{number}"),
        _ => String::new(),
    };
    Text::from(shown(&[part("file", ""), part("begin_line", ":"), part("function", " in ")].concat()))
}

fn details(value: &Value) -> Text {
    const BYTES_MAX: usize = 2000;
    let is_empty = value.is_null() || value.as_object().is_some_and(serde_json::Map::is_empty);
    let text = if is_empty { String::new() } else { value.to_string() };
    Text::from(&text[..text.floor_char_boundary(BYTES_MAX)])
}
