//! Everything that the system has confirmed is still there, and nothing else.

use harness::{
    Event,
    check::{Check, Judged},
    event::Body,
};

use crate::{
    check::ledger::{Ledger, contents},
    facts::Fact,
    spec::Installed,
};

/// Compares reads, and all that machines return at the end, with the operations of all clients.
#[derive(Default)]
pub struct Acknowledged {
    ledger: Ledger,
    keys: u64,
}

impl Check<Installed> for Acknowledged {
    fn on(&mut self, event: &Event<Installed>, (): &()) -> Judged {
        let Body::Node(Fact::Contents { machine, entries }) = &event.body else { return self.ledger.follow(event) };
        let judged = self.ledger.judge(&contents(entries), machine);
        self.keys += judged.len() as u64;
        // A system that loses writes mostly loses removals, too. One rule for both keeps its runs in one group.
        let violations = judged.into_iter().filter_map(|(_, judged)| judged.err());
        violations.min_by_key(|violation| violation.rule != "lost-write").map_or(Ok(()), Err)
    }

    fn reached(&self) -> u64 {
        self.ledger.reads + self.keys
    }
}
