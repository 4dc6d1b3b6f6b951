//! The numbers and names of Linux's system calls on x86-64. `build.rs` makes them of the table of calls.

include!(concat!(env!("OUT_DIR"), "/call.rs"));

/// The name of a call, for reports.
pub fn name(number: usize) -> &'static str {
    NAMES.iter().find(|(known, _)| *known == number).map_or("(a call without a name)", |(_, name)| name)
}
