//! The checkers and the state of the released `Installed`, which pass its events on to the private ones.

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

/// The checkers that the releases have. `make` takes no argument, so each one needs a function of its own.
macro_rules! specs {
    ($($position:literal)*) => { &[$(spec::<$position>()),*] };
}

pub const CHECKS: &[CheckSpec<Installed>] = specs!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18);

const fn spec<const POSITION: usize>() -> CheckSpec<Installed> {
    let CheckSpec { name, family, class, property, source, topics, .. } = check::ALL[POSITION];
    CheckSpec {
        name,
        family,
        class,
        property,
        source,
        topics,
        make: || Box::new(Private((check::ALL[POSITION].make)())),
    }
}

struct Private(Box<dyn Check<spec::Installed>>);

impl Check<Installed> for Private {
    fn begin(&mut self, header: &Header) {
        self.0.begin(header);
    }

    fn on(&mut self, event: &Event<Installed>, context: &()) -> Judged {
        self.0.on(&private(event), context)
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
        State::<spec::Installed>::on(self, &private(event));
    }
}

pub fn private(event: &Event<Installed>) -> Event<spec::Installed> {
    let Event { seq, time_ns, node, incarnation, body } = event.clone();
    let body = match body {
        Body::Node(fact) => Body::Node(fact),
        Body::Simulator(event) => Body::Simulator(event),
        Body::Client(operation) => Body::Client(operation),
    };
    Event { seq, time_ns, node, incarnation, body }
}
