//! Checkers of availability.

mod available_at_rest;
mod converges;
mod majority_takes_writes;
mod work_ends_in_time;
mod work_waits_for_no_tick;

pub use available_at_rest::AVAILABLE_AT_REST;
pub use converges::CONVERGES;
pub use majority_takes_writes::MAJORITY_TAKES_WRITES;
pub use work_ends_in_time::WORK_ENDS_IN_TIME;
pub use work_waits_for_no_tick::WORK_WAITS_FOR_NO_TICK;
