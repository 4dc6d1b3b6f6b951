//! Checks that no process panics.
//!
//! A store that cannot continue must report the cause and exit. No injected fault excuses a panic. A violation's site
//! consists of the source file and the message.

use harness::verdict::{self, Class};

use super::{
    super::{Check, CheckContext, CheckSpec, Judged, Store, Violation},
    file_of,
};
use crate::event::{Body, Event, Exit, SimulatorEvent, Topic};

pub const NO_PANIC: CheckSpec<Store> = CheckSpec {
    name: "no-panic",
    family: "process",
    class: Class::Crash,
    property: "No process panics.",
    source: "tikv#18030, tikv#2923",
    topics: &[Topic::Process],
    make: || Box::new(NoPanic { exits: 0 }),
};

struct NoPanic {
    exits: u64,
}

impl Check<Store> for NoPanic {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let Body::Simulator(SimulatorEvent::ProcessExited { cause }) = &event.body else { return Ok(()) };
        self.exits += 1;
        let Exit::Panicked { message, location } = cause else { return Ok(()) };
        Err(Violation::new("panicked", format!("{} panicked at {location}: {message}", context.node_name(event.node)))
            .at(&format!("{} {}", file_of(location.as_str()), verdict::cause(message.as_str()))))
    }

    fn reached(&self) -> u64 {
        self.exits
    }
}
