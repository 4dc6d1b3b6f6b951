//! The `date` key in `[run]`, which sets the time at which the clocks of all machines start.
//!
//! The default is a fixed day in 2023, on which newer TLS certificates are not yet valid. So this module also suggests
//! a current date, for new system files and for errors about certificates.

use std::time::{Duration, SystemTime};

use harness::plan::{PlanError, Spot};
use jiff::{SignedDuration, Timestamp, civil};
use machine::kernel::EPOCH_NS;
use toml::value::{Datetime, Offset};

const NANOS_PER_SECOND: u64 = 1_000_000_000;
const SECONDS_PER_HOUR: u64 = 3600;
const SECONDS_PER_DAY: u64 = 24 * SECONDS_PER_HOUR;

/// The last year that `date` may name. Clocks count nanoseconds in 63 bits, which overflow in 2262.
const YEAR_MAX: u16 = 2200;

/// The environment variable with which the user can override the date that [`today`] suggests.
const TODAY_OVERRIDE_VARIABLE: &str = "REENACT_DATE";

/// Lower-case fragments of the errors that TLS libraries print if a certificate may not be valid yet.
const CERTIFICATE_ERRORS: [&str; 6] =
    ["certificate verify failed", "not yet valid", "notvalidyet", "not_yet_valid", "notyetvalid", "bad certificate"];

/// The reason why a value of the `date` key is invalid.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum DateError {
    #[error("write a date such as 2026-05-31, or a time such as 2026-05-31T23:00:00Z")]
    Malformed,
    #[error("name a date from 2023-11-15 to {YEAR_MAX}; installed files have the time of the day before")]
    OutOfRange,
}

/// Parses the `date` key, which is a TOML date with or without quotes, into Unix time in nanoseconds. Returns the
/// default date if the key is absent.
pub fn read(spot: Option<Spot<'_, '_>>) -> Result<u64, PlanError> {
    let Some(spot) = spot else { return Ok(EPOCH_NS) };
    let text = spot.text("").unwrap_or(&spot.context.text[spot.value.span()]);
    parse(text).map_err(|error| spot.wrong_value(error.to_string()))
}

/// Converts a TOML date, with an optional time and UTC offset, to Unix time in nanoseconds. Rejects times before the
/// default date, and years after [`YEAR_MAX`].
fn parse(text: &str) -> Result<u64, DateError> {
    let Ok(Datetime { date: Some(date), time, offset }) = text.trim().parse() else {
        return Err(DateError::Malformed);
    };

    // TOML has years of four digits.
    let day = civil::Date::new(date.year as i16, date.month as i8, date.day as i8).map_err(|_| DateError::Malformed)?;
    let (hour, minute, second) = time.map_or((0, 0, 0), |time| (time.hour, time.minute, time.second.unwrap_or(0)));
    let offset = if let Some(Offset::Custom { minutes }) = offset { i64::from(minutes) } else { 0 };
    let since_epoch = day.duration_since(civil::date(1970, 1, 1))
        + SignedDuration::from_hours(hour.into())
        + SignedDuration::from_mins(i64::from(minute) - offset)
        + SignedDuration::from_secs(second.into());
    let ns = u64::try_from(since_epoch.as_nanos()).ok();
    ns.filter(|ns| *ns >= EPOCH_NS && date.year <= YEAR_MAX).ok_or(DateError::OutOfRange)
}

/// Returns a value for the `date` key in `[run]` that stands for today, as TOML. It is 23:00 UTC, or the next full hour
/// if that has passed, so that certificates that were issued today are valid. `REENACT_DATE` overrides it.
pub fn today() -> String {
    if let Ok(date) = std::env::var(TODAY_OVERRIDE_VARIABLE)
        && parse(&date).is_ok()
    {
        return date;
    }
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
    let now = now.max(EPOCH_NS / NANOS_PER_SECOND);
    let start_of_day = now / SECONDS_PER_DAY * SECONDS_PER_DAY;
    let last_hour = start_of_day + SECONDS_PER_DAY - SECONDS_PER_HOUR;
    format_hour(last_hour.max(now.next_multiple_of(SECONDS_PER_HOUR)))
}

/// Formats a Unix time as a TOML date and time in UTC, rounded down to the hour.
fn format_hour(seconds: u64) -> String {
    let time = Timestamp::UNIX_EPOCH + Duration::from_secs(seconds / SECONDS_PER_HOUR * SECONDS_PER_HOUR);
    time.to_string()
}

/// Returns advice to set the `date` key, if `message` looks like an error about a TLS certificate that is not yet
/// valid. `date_ns` is the time at which the machines' clocks start.
pub fn certificate_hint(message: &str, date_ns: u64) -> Option<String> {
    let message = message.to_lowercase();
    if !CERTIFICATE_ERRORS.iter().any(|fragment| message.contains(fragment)) {
        return None;
    }
    // The first ten characters are `YYYY-MM-DD`.
    let day = &format_hour(date_ns / NANOS_PER_SECOND)[..10];
    Some(format!(
        "the clocks of the machines begin on {day}, so a newer certificate needs `date = {}` in [run]",
        today()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_convert_to_and_from_unix_time() {
        for (written, seconds) in [
            ("2024-02-29", 1_709_164_800),
            ("2026-12-29T23:00:00Z", 1_798_585_200),
            ("2026-12-30 01:00:00+02:00", 1_798_585_200),
            ("2100-03-01", 4_107_542_400),
        ] {
            assert_eq!(parse(written), Ok(seconds * 1_000_000_000), "{written}");
            assert_eq!(parse(&format_hour(seconds)), parse(written));
        }
        for wrong in ["2023-02-29", "2019-01-01", "9999-01-01", "29.12.2026", "12:00:00", ""] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
