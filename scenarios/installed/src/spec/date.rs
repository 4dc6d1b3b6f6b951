//! The key `date`: the time at which the clocks of all machines begin.

use std::time::{Duration, SystemTime};

use harness::plan::{PlanError, Spot};
use machine::kernel::EPOCH_NS;
use toml::value::{Datetime, Offset};

const HOUR: u64 = 3600;
const DAY: u64 = 24 * HOUR;

/// Clocks count nanoseconds in 63 bits, which last until 2262.
const YEAR_MAX: u16 = 2200;

/// The variable that takes the place of the present day.
const VARIABLE: &str = "REENACT_DATE";

/// Reads the key, with or without quotes. Returns nanoseconds of Unix time.
pub fn read(spot: Option<Spot<'_, '_>>) -> Result<u64, PlanError> {
    let Some(spot) = spot else { return Ok(EPOCH_NS) };
    let text = spot.text("").unwrap_or(&spot.context.text[spot.value.span()]);
    parse(text).map_err(|why| spot.wrong_value(why.to_string()))
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum DateError {
    #[error("write a date such as 2026-05-31, or a time such as 2026-05-31T23:00:00Z")]
    Form,
    #[error("name a date from 2023-11-15 to {YEAR_MAX}; installed files have the time of the day before")]
    Range,
}

fn parse(text: &str) -> Result<u64, DateError> {
    let Ok(Datetime { date: Some(date), time, offset }) = text.trim().parse() else {
        return Err(DateError::Form);
    };
    let months = (1970..date.year).flat_map(|year| (1..=12).map(move |month| (year, month)));
    let days: u64 = months.chain((1..date.month).map(|month| (date.year, month))).map(days_of).sum();
    let in_day =
        time.map_or(0, |time| u64::from(time.hour) * HOUR + u64::from(time.minute) * 60 + u64::from(time.second));
    let ahead = if let Some(Offset::Custom { minutes }) = offset { i64::from(minutes) * 60 } else { 0 };
    let seconds = ((days + u64::from(date.day) - 1) * DAY + in_day).saturating_add_signed(-ahead);
    match u64::try_from(Duration::from_secs(seconds).as_nanos()) {
        Ok(ns) if ns >= EPOCH_NS && date.year <= YEAR_MAX => Ok(ns),
        _ => Err(DateError::Range),
    }
}

/// Returns the value of `date` for the present day. It is the last hour of the day, so that certificates which were
/// issued today are valid.
pub fn today() -> String {
    if let Some(date) = std::env::var(VARIABLE).ok().filter(|date| parse(date).is_ok()) {
        return date;
    }
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
    let now = now.max(EPOCH_NS / 1_000_000_000);
    text((now / DAY * DAY + DAY - HOUR).max(now.next_multiple_of(HOUR)))
}

/// Returns a whole hour of Unix time as TOML.
fn text(seconds: u64) -> String {
    let mut days = seconds / DAY;
    let mut month = (1970, 1);
    while days >= days_of(month) {
        days -= days_of(month);
        month = if month.1 == 12 { (month.0 + 1, 1) } else { (month.0, month.1 + 1) };
    }
    format!("{}-{:02}-{:02}T{:02}:00:00Z", month.0, month.1, days + 1, seconds % DAY / HOUR)
}

fn days_of((year, month): (u16, u8)) -> u64 {
    match month {
        2 if year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

/// Returns the remedy if a message may be about a certificate that is not valid at the date of the machines.
pub fn hint(message: &str, date_ns: u64) -> Option<String> {
    const WORDS: [&str; 6] = [
        "certificate verify failed",
        "not yet valid",
        "notvalidyet",
        "not_yet_valid",
        "notyetvalid",
        "bad certificate",
    ];
    let lower = message.to_lowercase();
    WORDS.iter().any(|words| lower.contains(words)).then(|| {
        let day = &text(date_ns / 1_000_000_000)[..10];
        format!("the clocks of the machines begin on {day}, so a newer certificate needs `date = {}` in [run]", today())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_date_is_a_time_of_unix() {
        for (written, seconds) in [
            ("2024-02-29", 1_709_164_800),
            ("2026-12-29T23:00:00Z", 1_798_585_200),
            ("2026-12-30 01:00:00+02:00", 1_798_585_200),
            ("2100-03-01", 4_107_542_400),
        ] {
            assert_eq!(parse(written), Ok(seconds * 1_000_000_000), "{written}");
            assert_eq!(parse(&text(seconds)), parse(written));
        }
        for wrong in ["2023-02-29", "2019-01-01", "9999-01-01", "29.12.2026", "12:00:00", ""] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
