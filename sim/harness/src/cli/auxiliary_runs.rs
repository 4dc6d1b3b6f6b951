//! The real-time limit of the runs that a command performs outside its workers, to generate plans or to explain a
//! failure. The released interfaces that start them take no options, so the limit comes from the process's arguments.

use std::time::Duration;

use crate::{System, plan::Nanos};

/// Returns the real time that an auxiliary run may take. `--run-timeout` only raises it, because a recording run can
/// take much longer than the plans for which the user chose that timeout.
pub fn limit<S: System>() -> Duration {
    requested_limit().map(Nanos::duration).unwrap_or_default().max(S::RUN_TIMEOUT)
}

/// Returns this command's `--run-timeout`.
pub(super) fn requested_limit() -> Option<Nanos> {
    requested_timeout(super::invocation::arguments().map(|argument| argument.to_string_lossy().into_owned()))
}

/// Returns the value of `--run-timeout` in a command line that clap has accepted.
fn requested_timeout(arguments: impl Iterator<Item = String>) -> Option<Nanos> {
    let mut options = arguments.take_while(|argument| argument != "--");
    let option = options.find(|option| option.split('=').next() == Some("--run-timeout"))?;
    let value = option.split_once('=').map(|(_, value)| value.to_owned()).or_else(|| options.next())?;
    value.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_spellings_count_unless_they_belong_to_the_tested_command() {
        for (line, seconds) in [
            ("reenact run --run-timeout 1h a.toml", Some(3600)),
            ("reenact test --run-timeout=2m -- make --run-timeout=1h", Some(120)),
            ("reenact test -- make --run-timeout 1h", None),
            ("reenact run a.toml", None),
        ] {
            let found = requested_timeout(line.split(' ').map(str::to_owned));
            assert_eq!(found, seconds.map(Nanos::secs), "{line}");
        }
    }
}
