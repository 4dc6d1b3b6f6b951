//! Runs the invariants with `property = "events"` after the end of a run.
//!
//! Each command reads the events as JSON lines. Its last line of output is either the number of events that it checked,
//! or, with exit status 99, the number of the event that breaks the rule, followed by a message.
//!
//! Among faults, the event `ready` means only that the program listens on its ports, or has none. The extra power
//! losses of a sweep have no events.

use std::{fs, path::Path};

use harness::plan::Nanos;
use machine::{Program, cluster::Epilogue};

use super::{FULL_PYTHON_MODULE, PYTHON_MODULE_FILE};
use crate::{
    check::{INVARIANTS, evidence::ObligationStatus},
    facts::Fact,
    log_tail::display_line,
    run::{
        components::{
            commands::{PYTHON_MODULE_DIR, client_shell_program},
            invariants::VIOLATION_EXIT_CODE,
        },
        state::{
            OutputTail, Stop,
            event_feed::{self, FeedEvent},
            fail,
        },
        world::{FIRST_CLIENT, WHOLE_SYSTEM, World},
    },
    spec::{obligations::ObligationKind, operator::EventInvariant, secrets::Mask, terms::UnmetReason},
};

/// Computing takes no simulated time, so only a command that waits for something reaches this.
const TIMEOUT: Nanos = Nanos::secs(600);

/// The word that follows the number of checked events if a command does not mistake `null` fields for empty ones.
const HANDLES_NULL: &str = "handles-null";

/// The answer of an invariant's command.
enum Answer<'a> {
    Checked(u64),
    Broken(&'a FeedEvent, String),
}

/// Passes `events` to each invariant, and withholds the violations. The error is about the first command that gave no
/// answer. No program of the run can continue afterwards.
pub fn check_all(world: &mut World<'_>, events: &[FeedEvent]) -> Result<(), Stop> {
    let invariants = &world.system().operator.event_invariants;
    if invariants.is_empty() {
        return Ok(());
    }
    let directory = Path::new(PYTHON_MODULE_DIR);
    fs::create_dir_all(directory)
        .and_then(|()| fs::write(directory.join(PYTHON_MODULE_FILE), FULL_PYTHON_MODULE))
        .or_else(|error| fail("files", format!("cannot write the module for Python: {error}")))?;
    let input = event_feed::to_json_lines(events, 1, world.machines().names(), world.run().faults_began_ns());

    let mut result = Ok(());
    for invariant in invariants {
        let name = &invariant.name;
        let mut program = Program {
            input: input.clone(),
            ..client_shell_program(world.machines(), &invariant.command, FIRST_CLIENT)
        };
        // This makes an older copy of the Python module in the user's directory load the current one.
        program.environment.push(("REENACT_ORDERS".to_owned(), "/dev/null".to_owned()));
        let epilogue = world
            .cluster()
            .run_epilogue(&program, TIMEOUT.0)
            .or_else(|error| fail("invariant-works", format!("the invariant `{name}` does not finish: {error}")))?;
        match read_answer(&epilogue, events, &world.run().mask) {
            Ok(answer) => record(world, invariant, answer),
            Err(problem) => result = result.and(fail("invariant-works", format!("the invariant `{name}` {problem}"))),
        }
    }
    result
}

/// Reads the answer from a command's exit status and last line. The error completes a sentence about the command.
fn read_answer<'a>(epilogue: &Epilogue, events: &'a [FeedEvent], mask: &Mask) -> Result<Answer<'a>, String> {
    let Epilogue { status, stdout, stderr, .. } = epilogue;
    let Some(status) = status else { return Err(format!("does not end within {TIMEOUT}")) };
    let last_line = stdout.lines().map(str::trim).rfind(|line| !line.is_empty()).unwrap_or_default();
    let unexpected = |expected: &str| format!("ends with the line `{}`; {expected}", display_line(last_line));

    match status.code() {
        Some(0) => {
            let before_word = last_line.strip_suffix(HANDLES_NULL).map(str::trim_end);
            let expected = "print the number of events that it checked, or use `reenact.events()`";
            let checked = before_word.unwrap_or(last_line).parse().map_err(|_| unexpected(expected))?;
            match events.iter().find(|event| event.is_invalid_json()) {
                Some(event) if before_word.is_none() => Err(format!(
                    "may have skipped a line that is not valid JSON; correct the line, or handle `null` fields and \
                     answer `{checked} {HANDLES_NULL}`: `{}`",
                    display_line(&mask.hide(&event.text))
                )),
                _ => Ok(Answer::Checked(checked)),
            }
        }
        Some(VIOLATION_EXIT_CODE) => {
            let (number, message) = last_line.split_once(char::is_whitespace).unwrap_or((last_line, ""));
            let event = number.parse().ok().and_then(|number: usize| events.get(number.checked_sub(1)?));
            event
                .map(|event| Answer::Broken(event, display_line(message.trim())))
                .ok_or_else(|| unexpected("print the `number` of the event that breaks the rule, and a message"))
        }
        _ => Err(format!("fails with {status}: {}", OutputTail::new(stderr))),
    }
}

fn record(world: &mut World<'_>, invariant: &EventInvariant, answer: Answer<'_>) {
    let status = match answer {
        Answer::Checked(0) => ObligationStatus::Against(UnmetReason::NoEvent.into()),
        Answer::Checked(_) | Answer::Broken(..) => ObligationStatus::Met,
    };
    let name = invariant.name.as_str();
    world.obligations().set_status(ObligationKind::Invariant.qualified(name, EventInvariant::PROPERTY), status);

    let Answer::Broken(event, message) = answer else { return };
    let subject = event.host.map_or("the system".to_owned(), |host| world.machine_name(host));
    let explanation = if message.is_empty() { String::new() } else { format!(": {message}") };
    let why = format!("when {subject} {}{explanation}", event.in_words());
    let site = format!("{name}: {}", world.run().mask.cause(&message));
    let fact = Fact::Objected { name: name.into(), why: why.into(), site };
    world.withhold_at(INVARIANTS, event.host.unwrap_or(WHOLE_SYSTEM), event.at_ns, fact);
}
