//! Adapts the checkers, and the `Ledger` that tracks the clients' data, to the released `Installed`.
//!
//! Events are generic over the system type, so each event is converted before the private implementation sees it.

use harness::{
    check::{Check, CheckSpec, Judged},
    event::{Body, Event, Header},
    system::State,
};

use super::Installed;
use crate::{
    check::{self, ledger::Ledger},
    spec,
};

/// Expands to a slice with the [`adapted_check`] for each of the given indices into `check::CHECK_SPECS`.
macro_rules! adapted_checks {
    ($($index:literal)*) => { &[$(adapted_check::<$index>()),*] };
}

/// The checkers that earlier releases had, adapted to the released `Installed`.
pub const CHECKS: &[CheckSpec<Installed>] = adapted_checks!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18);

/// Returns the checker at `check::CHECK_SPECS[INDEX]`, adapted to the released `Installed`.
///
/// The index is a const parameter because `make` is a function pointer without arguments, so it cannot capture one.
const fn adapted_check<const INDEX: usize>() -> CheckSpec<Installed> {
    let CheckSpec { name, family, class, property, source, topics, .. } = check::CHECK_SPECS[INDEX];
    CheckSpec {
        name,
        family,
        class,
        property,
        source,
        topics,
        make: || Box::new(CheckAdapter((check::CHECK_SPECS[INDEX].make)())),
    }
}

/// Wraps a checker of the private system type, so that it accepts the events of the released one.
struct CheckAdapter(Box<dyn Check<spec::Installed>>);

impl Check<Installed> for CheckAdapter {
    fn begin(&mut self, header: &Header) {
        self.0.begin(header);
    }

    fn on(&mut self, event: &Event<Installed>, context: &()) -> Judged {
        self.0.on(&to_private_event(event), context)
    }

    fn finish(&mut self, context: &()) -> Judged {
        self.0.finish(context)
    }

    fn reached(&self) -> u64 {
        self.0.reached()
    }
}

impl State<Installed> for Ledger {
    fn new(header: &Header) -> Self {
        State::<spec::Installed>::new(header)
    }

    fn on(&mut self, event: &Event<Installed>) {
        State::<spec::Installed>::on(self, &to_private_event(event));
    }
}

/// Copies an event of the released `Installed` into the same event of the crate's private system type.
pub fn to_private_event(event: &Event<Installed>) -> Event<spec::Installed> {
    let Event { seq, time_ns, node, incarnation, body } = event.clone();
    let body = match body {
        Body::Node(fact) => Body::Node(fact),
        Body::Simulator(event) => Body::Simulator(event),
        Body::Client(operation) => Body::Client(operation),
    };
    Event { seq, time_ns, node, incarnation, body }
}
