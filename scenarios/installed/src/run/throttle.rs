//! Slows all links down while programs send messages in a loop.
//!
//! Their work takes no simulated time, so a request that is repeated without a pause makes thousands of rounds a
//! second. One such run would cost as much as a hundred others.

use harness::plan::Nanos;

use super::{World, world::Phase};
use crate::knobs;

/// The further delay of each link, and the time for which it lasts.
pub const DELAY: Nanos = Nanos::millis(5);
const LASTING: Nanos = Nanos::secs(4);

/// The shortest time over which messages are counted.
const WINDOW: Nanos = Nanos::millis(250);

/// The most messages of a window, and the further ones for each operation in it.
const MESSAGES_MAX: (u64, u64) = (1000, 50);

/// The state of the throttle.
#[derive(Default)]
pub struct Throttle {
    /// The time, the messages and the operations at the beginning of the window.
    began: [u64; 3],
    /// Whether the last window had too many, or was delayed. A single one may be the copy of a file.
    pub is_alert: bool,
    /// The end of the delay, while it lasts.
    pub until_ns: Option<u64>,
}

impl World<'_> {
    /// Begins or ends the delay.
    pub fn throttle(&mut self) {
        let (now_ns, [began_ns, messages, operations]) = (self.cluster.now_ns(), self.throttle.began);
        if now_ns < began_ns + WINDOW.0 || !self.plan.knobs.get(knobs::THROTTLE) {
            return;
        }
        let now = [now_ns, self.cluster.wire.sent[0], self.all_counts().map(|(_, counts)| counts.begun).sum()];
        let most = MESSAGES_MAX.0 * (now_ns - began_ns) / WINDOW.0 + MESSAGES_MAX.1 * (now[2] - operations);
        let (is_full, state) = (self.phase >= Phase::Work && now[1] - messages > most, &mut self.throttle);
        let until_ns = (is_full && state.is_alert).then_some(now_ns + LASTING.0);
        let until_ns = until_ns.or(state.until_ns.filter(|until_ns| now_ns < *until_ns));
        let has_changed = until_ns.is_some() != state.until_ns.is_some();
        *state = Throttle { began: now, is_alert: is_full || state.until_ns.is_some(), until_ns };
        if has_changed {
            self.log(None, || format!("the throttle is {}", if until_ns.is_some() { "on" } else { "off" }));
            self.apply();
        }
    }
}
