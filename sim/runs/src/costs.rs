//! The costs of a run, which are the same on every host.

use std::collections::BTreeMap;

/// The total of each cost in one run, such as the number of disk syncs, by name.
pub type Costs = BTreeMap<String, u64>;

/// The name of the cost that totals how long clients waited for their operations to complete, in nanoseconds.
pub const WAITING: &str = "waiting time of clients";

/// The name of the cost that measures a run's simulated duration, in nanoseconds.
pub const TIME: &str = "simulated time";
