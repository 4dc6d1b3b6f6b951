//! A range of seeds on the command line: `7`, or `1..50` with both ends included.

use std::str::FromStr;

/// The seeds from `first` to `last`, both included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seeds {
    /// The first seed.
    pub first: u64,
    /// The last seed.
    pub last: u64,
}

impl Seeds {
    /// Returns the seeds in ascending order.
    pub fn iter(self) -> std::ops::RangeInclusive<u64> {
        self.first..=self.last
    }

    /// Returns the number of seeds, or `u64::MAX` for the full range.
    pub fn count(self) -> u64 {
        (self.last - self.first).saturating_add(1)
    }
}

impl FromStr for Seeds {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (first, last) = text.split_once("..").unwrap_or((text, text));
        let seeds = Self { first: parse_seed(first)?, last: parse_seed(last)? };
        if seeds.first > seeds.last {
            return Err(format!("the range ends before it begins; write `{}..{}`", seeds.last, seeds.first));
        }
        Ok(seeds)
    }
}

/// Parses one end of a seed range. Accepts only decimal digits, whereas `u64::from_str` also allows a leading `+`.
fn parse_seed(text: &str) -> Result<u64, String> {
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(format!("`{text}` is not a decimal number; write `1..50`, which includes both ends"));
    }
    text.parse().map_err(|_| format!("`{text}` is more than {}", u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_includes_both_ends() {
        assert_eq!("1..3".parse::<Seeds>().map(|seeds| seeds.iter().collect()), Ok(vec![1, 2, 3]));
        assert_eq!("7".parse(), Ok(Seeds { first: 7, last: 7 }));
        assert_eq!("18446744073709551615".parse(), Ok(Seeds { first: u64::MAX, last: u64::MAX }));
    }

    #[test]
    fn an_invalid_range_is_refused_with_the_reason() {
        assert_eq!("9..3".parse::<Seeds>().unwrap_err(), "the range ends before it begins; write `3..9`");
        for text in ["", "..", "1..", "..2", "a..b", "-1", "1...2", "+1", "18446744073709551616"] {
            assert!(text.parse::<Seeds>().is_err(), "{text}");
        }
    }
}
