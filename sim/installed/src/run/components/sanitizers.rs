//! Turns off LeakSanitizer, which AddressSanitizer includes. It needs `ptrace`, and so fails every program at its exit.
//!
//! The option comes from a file, because the kernel can then tell whether any program had a sanitizer.

use std::{fs, io};

use machine::kernel::refusals::SANITIZER_OPTIONS;

use crate::spec::settings::Variables;

const VARIABLE: &str = "LSAN_OPTIONS";

pub fn write_options_file() -> io::Result<()> {
    fs::write(SANITIZER_OPTIONS, "detect_leaks=0\n")
}

/// Adds the file to the options in `environment`, unless the user has decided about `detect_leaks`.
pub fn turn_off_leak_check(environment: &mut Variables) {
    let value = |name: &str| environment.iter().rfind(|(other, _)| other == name).map(|(_, value)| value.as_str());
    if ["ASAN_OPTIONS", VARIABLE].into_iter().filter_map(value).any(|options| options.contains("detect_leaks")) {
        return;
    }
    let earlier = value(VARIABLE).map(|options| format!("{options}:")).unwrap_or_default();
    environment.push((VARIABLE.to_owned(), format!("{earlier}include_if_exists={SANITIZER_OPTIONS}")));
}
