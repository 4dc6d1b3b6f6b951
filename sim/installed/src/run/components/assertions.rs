//! Handles the assertions and other messages that programs send through the Antithesis SDKs.
//!
//! An SDK writes each message as a line of JSON, either through the library `libvoidstar.so` or to a file that an
//! environment variable names. Reenact provides both, and both write to one file that the cluster reads, [`NOTES`]. The
//! run passes each line of that file to [`Assertions`], which turns it into events for the checkers.

use std::{
    collections::BTreeMap,
    fmt,
    fs::{self, Permissions},
    io,
    os::unix::fs::PermissionsExt as _,
};

use harness::{
    event::Text,
    evidence::Row,
    plan::Nanos,
    properties::{Property, SdkAssertion},
    run::Failure,
};
use machine::cluster::NOTES;
use serde::Deserialize;
use serde_json::Value;

use super::{faults::Faults, logs::Logs};
use crate::{
    facts::Fact,
    log_tail::display_line,
    run::state::{RunState, Stop, fail},
    spec::settings::Variables,
};

/// The directory in which the Antithesis SDKs look for their native library.
pub const SDK_LIBRARY_DIR: &str = "/usr/lib";

/// The file name of the native library that the Antithesis SDKs load.
pub const SDK_LIBRARY_NAME: &str = "libvoidstar.so";

/// Reenact's own implementation of the Antithesis SDKs' native library, which the build script compiles.
pub const SDK_LIBRARY_BYTES: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/libvoidstar.so"));

/// The executable that a program under test can run to suspend faults for some seconds. Programs find it through
/// `$ANTITHESIS_STOP_FAULTS`.
const STOP_FAULTS_PATH: &str = "/machine/stop-faults";

/// The directory that programs know as `$ANTITHESIS_OUTPUT_DIR`.
const SDK_OUTPUT_DIR: &str = "/machine/output-of-programs";

/// The file to which programs append SDK messages if they do not use the native library.
const SDK_OUTPUT_FILE: &str = "/machine/output-of-programs/sdk.jsonl";

/// The maximum number of distinct assertions in a run. More suggests that their messages contain changing values.
const PROPERTIES_MAX: usize = 10_000;

/// The JSON `details` of an SDK message are truncated to this many bytes before they are recorded as an event.
const DETAILS_BYTES_MAX: usize = 2000;

/// The assertions that programs have declared or evaluated in this run, and the other state that SDK messages set.
#[derive(Default)]
pub struct Assertions {
    /// One property per distinct assertion, keyed by its kind, such as `always`, and its message.
    properties: BTreeMap<(&'static str, String), Property>,
    /// Whether a program has sent `antithesis_setup`, to say that the system is ready for testing.
    is_set_up: bool,
    /// The total size of the SDK messages so far. It counts against the `log-space` limit.
    received_bytes: usize,
    ignores_clients: bool,
}

/// Creates the files that the Antithesis SDKs use: the output file, the executable that suspends faults, and the native
/// library for machines without a container image.
pub fn create_sdk_files() -> io::Result<()> {
    machine::cluster::add_library(SDK_LIBRARY_NAME, SDK_LIBRARY_BYTES)?;

    fs::create_dir(SDK_OUTPUT_DIR)?;
    fs::set_permissions(SDK_OUTPUT_DIR, Permissions::from_mode(0o1777))?;
    fs::hard_link(NOTES, SDK_OUTPUT_FILE)?;

    fs::write(STOP_FAULTS_PATH, include_bytes!(concat!(env!("OUT_DIR"), "/stop-faults")))?;
    fs::set_permissions(STOP_FAULTS_PATH, Permissions::from_mode(0o755))
}

/// Returns the environment variables that tell the Antithesis SDKs where their files are. Every program gets them.
pub fn sdk_variables() -> Variables {
    let variables = [
        ("ANTITHESIS_OUTPUT_DIR", SDK_OUTPUT_DIR),
        ("ANTITHESIS_SDK_LOCAL_OUTPUT", SDK_OUTPUT_FILE),
        ("ANTITHESIS_STOP_FAULTS", STOP_FAULTS_PATH),
    ];
    variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
}

impl Assertions {
    /// Returns rows for the run's summary, which say for each assertion whether it was declared, held or failed.
    pub fn rows(&self) -> impl Iterator<Item = (Row, u64)> {
        self.properties.values().flat_map(Property::rows)
    }

    /// Returns the counters of the assertion with this kind and message, and declares it if it is new. `must_hit` says
    /// whether some run must reach it.
    pub fn property(&mut self, kind: &'static str, message: &str, must_hit: bool) -> &mut Property {
        self.properties.entry((kind, message.to_owned())).or_insert_with(|| Property::new(kind, message, must_hit))
    }

    /// Whether a program has sent `antithesis_setup`, to say that the system is ready for testing.
    pub fn is_set_up(&self) -> bool {
        self.is_set_up
    }

    /// Handles a line of JSON that a program on `host` sent through an Antithesis SDK. Stops the run without a verdict
    /// if the line is malformed.
    pub fn handle_line(
        &mut self,
        run: &mut RunState<'_>,
        (logs, faults): (&Logs, &mut Faults),
        host: usize,
        line: &str,
    ) -> Result<(), Stop> {
        self.received_bytes += line.len();
        logs.check_space(run, host, self.received_bytes)?;

        let repaired = crate::log_tail::quote_non_finite(line);
        // A shell script may send any number of messages in one line.
        for message in serde_json::Deserializer::from_str(&repaired).into_iter::<BTreeMap<String, Value>>() {
            let message = message.map_err(|error| malformed_message(run, host, line, &error))?;
            for (key, value) in message {
                match &key[..] {
                    "antithesis_assert" => {
                        let assertion = SdkAssertion::deserialize(value)
                            .map_err(|error| malformed_message(run, host, line, &error))?;
                        self.handle_assertion(run, host, assertion, line)?;
                    }
                    "antithesis_sdk" | "antithesis_guidance" => {}
                    "reenact_stop_faults" => {
                        let seconds: Option<f64> = value.as_str().and_then(|seconds| seconds.parse().ok());
                        faults.suspend(run, Nanos((seconds.unwrap_or(0.0) * 1e9) as u64));
                    }
                    _ => {
                        self.is_set_up |= key == "antithesis_setup";
                        let now_ns = run.now_ns();
                        if run.record_if_listed(host, now_ns, &key, &value) {
                            continue;
                        }
                        run.event_feed.add_sdk_event(host, now_ns, &key, &value);
                        let name = Text::from(display_line(&key));
                        run.record_fact(host, Fact::Event { name, details: format_details(&value) });
                    }
                }
            }
        }
        Ok(())
    }

    /// Ignores the further assertions of clients. One that is started again may expect an empty system.
    pub fn ignore_clients(&mut self) {
        self.ignores_clients = true;
    }

    /// Declares an assertion and, if the program evaluated it, counts the result and records it as an event for the
    /// checkers. `line` is the raw message, for errors.
    fn handle_assertion(
        &mut self,
        run: &mut RunState<'_>,
        host: usize,
        assertion: SdkAssertion,
        line: &str,
    ) -> Result<(), Stop> {
        let Some((kind, holds)) = assertion.result() else {
            return Err(malformed_message(run, host, line, &"it needs a known `assert_type`, and a `condition`"));
        };
        let message: String = display_line(assertion.name()).replace(char::is_control, " ");

        if self.properties.len() >= PROPERTIES_MAX {
            let problem = format!(
                "programs have more than {PROPERTIES_MAX} assertions; keep changing values out of their messages"
            );
            return fail("messages", problem);
        }
        if self.ignores_clients && !run.machines.nodes().contains(&host) {
            return Ok(());
        }
        let property = self.property(kind, &message, assertion.must_hit);
        let Some(holds) = holds else { return Ok(()) };

        let message = Text::from(message);
        let kind = Text::from(kind);
        let fact = if holds {
            property.held += 1;
            Fact::AssertionHeld { message, kind }
        } else {
            property.failed += 1;
            Fact::AssertionFailed {
                message,
                kind,
                place: Text::from(display_line(&assertion.place())),
                details: format_details(&assertion.details),
            }
        };
        run.record_fact(host, fact);
        Ok(())
    }
}

/// Returns the error for an SDK message that cannot be parsed. It stops the run without a verdict, because the message
/// may have been a failed assertion.
fn malformed_message(run: &RunState<'_>, host: usize, line: &str, why: &dyn fmt::Display) -> Stop {
    let name = run.machine_name(host);
    let line = display_line(line);
    let detail =
        format!("`{name}` sends a message that cannot be read ({why}): {line}; send one object of JSON in each line");
    Stop::Failed(Failure::harness("messages", detail))
}

/// Formats the JSON that a program attached to an SDK message, truncated for a report. `null` and `{}` become an empty
/// text.
fn format_details(value: &Value) -> Text {
    let is_empty = value.is_null() || value.as_object().is_some_and(serde_json::Map::is_empty);
    let text = if is_empty { String::new() } else { value.to_string() };
    Text::from(&text[..text.floor_char_boundary(DETAILS_BYTES_MAX)])
}
