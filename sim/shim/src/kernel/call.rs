//! The numbers and names of Linux's system calls on x86-64. `build.rs` generates them from `calls::table`.

include!(concat!(env!("OUT_DIR"), "/call.rs"));

/// Returns the name of a system call for reports, or a placeholder if the number is unknown.
pub fn name(number: usize) -> &'static str {
    NAMES.iter().find(|(known, _)| *known == number).map_or("(a call without a name)", |(_, name)| name)
}
