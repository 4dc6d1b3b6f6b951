//! Finds a client's call that stays open for the recovery time, although no fault is active at any time meanwhile.

use crate::plan::Nanos;

/// Tells a client of a calm period how many nanoseconds it must wait for each reply.
pub const PATIENCE_VARIABLE: &str = "REENACT_PATIENCE";

/// Watches the calls that no fault has disturbed. `K` identifies a call.
#[derive(Debug)]
pub struct OpenCalls<K> {
    limit: Nanos,
    disturbed_ns: Option<u64>,
    /// In the order of their starts.
    watched: Vec<OpenCall<K>>,
    overdue: Option<OpenCall<K>>,
}

/// A call without an answer.
#[derive(Clone, Debug)]
pub struct OpenCall<K> {
    /// Identifies the call.
    pub key: K,
    /// The client's function, such as `write`.
    pub function: &'static str,
    /// The simulated time of its start.
    pub began_ns: u64,
    deadline_ns: u64,
}

impl<K> OpenCalls<K> {
    /// Creates a watcher that gives each call this much time.
    pub fn new(limit: Nanos) -> Self {
        Self { limit, disturbed_ns: None, watched: Vec::new(), overdue: None }
    }

    /// Watches a call, unless it began before the end of a disturbance.
    pub fn begin(&mut self, key: K, function: &'static str, began_ns: u64) {
        if self.overdue.is_none() && self.disturbed_ns < Some(began_ns) {
            let deadline_ns = began_ns.saturating_add(self.limit.0);
            self.watched.push(OpenCall { key, function, began_ns, deadline_ns });
        }
    }

    /// Notes that the calls with these keys have returned, or that their client is gone.
    pub fn end(&mut self, at_ns: u64, is_meant: impl Fn(&K) -> bool) {
        self.expire(at_ns, &is_meant);
        self.watched.retain(|call| !is_meant(&call.key));
    }

    /// Excuses all open calls, because a fault is active.
    pub fn disturb(&mut self, now_ns: u64) {
        self.disturbed_ns = Some(now_ns);
        self.watched.clear();
    }

    /// Gives each open call the full time again, because the clients are paused.
    pub fn postpone(&mut self, now_ns: u64) {
        self.watched.iter_mut().for_each(|call| call.deadline_ns = now_ns.saturating_add(self.limit.0));
    }

    /// Notes that the open calls have had no answer until now.
    pub fn advance(&mut self, now_ns: u64) {
        self.expire(now_ns, |_| true);
    }

    fn expire(&mut self, now_ns: u64, is_meant: impl Fn(&K) -> bool) {
        if let Some(position) = self.watched.iter().position(|call| call.deadline_ns <= now_ns && is_meant(&call.key)) {
            self.overdue = Some(self.watched.remove(position));
            self.watched.clear();
        }
    }

    /// Whether a call that began by this time may still become the overdue one.
    pub fn awaits_call_from(&self, latest_ns: u64) -> bool {
        self.watched.iter().any(|call| call.began_ns <= latest_ns)
    }

    /// Returns the first call that has stayed open for too long.
    pub fn overdue(&self) -> Option<&OpenCall<K>> {
        self.overdue.as_ref()
    }

    /// Describes the overdue `call` of a `client`. Reports count times from `origin_ns`.
    pub fn describe(&self, call: &OpenCall<K>, client: &str, origin_ns: u64) -> String {
        let (function, began) = (call.function, Nanos::millis(call.began_ns.saturating_sub(origin_ns) / 1_000_000));
        let limit = self.limit;
        format!(
            "the `{function}` that {client} began at {began} got no answer in {limit}, although no fault was active"
        )
    }
}
