//! Times, sizes and ratios: `1.25s`, `300ms`, `32KiB`, `0.5%`.
//!
//! Each quantity is stored as an integer in its smallest unit: nanoseconds, bytes or parts per million. Nothing is ever
//! rounded, because a run must be the same on every host. A quantity is printed in the largest unit that fits, and
//! parses back to the same value.

use std::{fmt, str::FromStr};

/// A duration, or a time since the start of a run, in nanoseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Nanos(pub u64);

impl Nanos {
    /// A duration of zero.
    pub const ZERO: Self = Self(0);

    /// Creates a duration of `count` microseconds.
    pub const fn micros(count: u64) -> Self {
        Self(count * 1_000)
    }

    /// Creates a duration of `count` milliseconds.
    pub const fn millis(count: u64) -> Self {
        Self(count * 1_000_000)
    }

    /// Creates a duration of `count` seconds.
    pub const fn secs(count: u64) -> Self {
        Self(count * 1_000_000_000)
    }

    /// Converts to the standard library's `Duration`.
    pub const fn duration(self) -> std::time::Duration {
        std::time::Duration::from_nanos(self.0)
    }
}

/// A duration in nanoseconds that may be negative, such as a jump of the wall clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SignedNanos(pub i64);

/// A number of bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Size(pub u64);

impl Size {
    /// Creates a size of `count` KiB.
    pub const fn kib(count: u64) -> Self {
        Self(count << 10)
    }

    /// Creates a size of `count` MiB.
    pub const fn mib(count: u64) -> Self {
        Self(count << 20)
    }
}

/// A ratio from 0% to 100%, in parts per million.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ratio {
    ppm: u32,
}

impl Ratio {
    /// 0%.
    pub const ZERO: Self = Self { ppm: 0 };
    /// 100%.
    pub const ONE: Self = Self { ppm: 1_000_000 };

    /// Creates a ratio from parts per million. Values above a million are clamped to 100%.
    pub const fn ppm(parts: u32) -> Self {
        Self { ppm: if parts > 1_000_000 { 1_000_000 } else { parts } }
    }

    /// Creates a ratio from a percentage. Values above 100 are clamped to 100%.
    pub const fn percent(parts: u32) -> Self {
        Self::ppm(if parts > 100 { 1_000_000 } else { parts * 10_000 })
    }

    /// Returns the ratio in parts per million.
    pub const fn as_ppm(self) -> u32 {
        self.ppm
    }
}

/// The reason why a string is not a valid time, size or ratio.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuantityError {
    /// The number is negative.
    #[error("it is negative")]
    Negative,
    /// The text does not begin with a well-formed number.
    #[error("a number should come first, as in {0}")]
    NoNumber(&'static str),
    /// The unit is missing or unknown.
    #[error("its unit should be one of {0}")]
    Unit(&'static str),
    /// The number has more decimals than the smallest unit allows.
    #[error("it is finer than {0}")]
    TooFine(&'static str),
    /// The number is too large.
    #[error("it is more than {0}")]
    TooLarge(&'static str),
}

/// The way in which plans write one kind of quantity: its units, and the phrases for its parse errors.
struct Notation {
    /// Each unit's suffix and its size in the base unit, such as nanoseconds, in ascending order.
    units: &'static [(&'static str, u64)],
    /// All unit suffixes, for [`QuantityError::Unit`].
    unit_names: &'static str,
    /// A valid value, for [`QuantityError::NoNumber`].
    example: &'static str,
    /// The finest resolution in words, for [`QuantityError::TooFine`].
    smallest: &'static str,
    /// The maximum in words, for [`QuantityError::TooLarge`].
    largest: &'static str,
}

/// The notation for durations, such as `1.5s`. The base unit is a nanosecond.
const TIME_NOTATION: Notation = Notation {
    units: &[
        ("ns", 1),
        ("us", 1_000),
        ("ms", 1_000_000),
        ("s", 1_000_000_000),
        ("m", 60_000_000_000),
        ("h", 3_600_000_000_000),
    ],
    unit_names: "ns, us, ms, s, m, h",
    example: "\"1.5s\"",
    smallest: "a nanosecond",
    largest: "584 years",
};

/// The number of units in [`TIME_NOTATION`] that are used for printing: those up to seconds. Minutes and hours are only
/// parsed, because "90s" is easier to compare with "30s" than "1.5m" is.
const PRINTED_TIME_UNITS: usize = 4;

/// The notation for sizes, such as `32KiB`. The base unit is a byte.
const SIZE_NOTATION: Notation = Notation {
    units: &[("B", 1), ("KiB", 1 << 10), ("MiB", 1 << 20), ("GiB", 1 << 30)],
    unit_names: "B, KiB, MiB, GiB",
    example: "\"32KiB\"",
    smallest: "a byte",
    largest: "16 EiB",
};

/// The notation for ratios, such as `2.5%`. The base unit is one part per million.
const RATIO_NOTATION: Notation =
    Notation { units: &[("%", 10_000)], unit_names: "%", example: "\"2.5%\"", smallest: "0.0001%", largest: "100%" };

/// The largest denominator that the fractional part of a quantity may have, which allows 18 decimals. The limit keeps
/// the parser's 128-bit arithmetic from overflowing.
const DENOMINATOR_MAX: u128 = 1_000_000_000_000_000_000;

impl fmt::Display for Nanos {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (unit, scale) = match self.0 {
            0 => ("s", 1_000_000_000),
            ns => *TIME_NOTATION.units[..PRINTED_TIME_UNITS]
                .iter()
                .rfind(|(_, scale)| *scale <= ns)
                .expect("every other time is at least a nanosecond"),
        };
        write_decimal(f, self.0, scale)?;
        f.write_str(unit)
    }
}

impl FromStr for Nanos {
    type Err = QuantityError;

    fn from_str(text: &str) -> Result<Self, QuantityError> {
        TIME_NOTATION.parse(text).map(Self)
    }
}

impl fmt::Display for SignedNanos {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.0 < 0 { "-" } else { "" };
        write!(f, "{sign}{}", Nanos(self.0.unsigned_abs()))
    }
}

impl FromStr for SignedNanos {
    type Err = QuantityError;

    fn from_str(text: &str) -> Result<Self, QuantityError> {
        let too_large = |_| QuantityError::TooLarge("292 years");
        match text.strip_prefix('-') {
            Some(rest) => {
                let magnitude = i64::try_from(rest.parse::<Nanos>()?.0).map_err(too_large)?;
                Ok(Self(-magnitude))
            }
            None => Ok(Self(i64::try_from(text.parse::<Nanos>()?.0).map_err(too_large)?)),
        }
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Sizes are printed without decimals: next to 512-byte blocks, "1536B" is clearer than "1.5KiB".
        let (unit, scale) = SIZE_NOTATION
            .units
            .iter()
            .rfind(|(_, scale)| self.0 >= *scale && self.0.is_multiple_of(*scale))
            .unwrap_or(&SIZE_NOTATION.units[0]);
        write!(f, "{}{unit}", self.0 / scale)
    }
}

impl FromStr for Size {
    type Err = QuantityError;

    fn from_str(text: &str) -> Result<Self, QuantityError> {
        SIZE_NOTATION.parse(text).map(Self)
    }
}

impl fmt::Display for Ratio {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_decimal(f, u64::from(self.ppm), 10_000)?;
        f.write_str("%")
    }
}

impl FromStr for Ratio {
    type Err = QuantityError;

    fn from_str(text: &str) -> Result<Self, QuantityError> {
        let ppm = RATIO_NOTATION.parse(text)?;
        match u32::try_from(ppm) {
            Ok(ppm) if ppm <= 1_000_000 => Ok(Self { ppm }),
            _ => Err(QuantityError::TooLarge(RATIO_NOTATION.largest)),
        }
    }
}

/// Writes `value / scale` exactly, with as many decimals as necessary. `scale` must be a power of ten.
fn write_decimal(f: &mut fmt::Formatter<'_>, value: u64, scale: u64) -> fmt::Result {
    write!(f, "{}", value / scale)?;
    let mut remainder = value % scale;
    if remainder > 0 {
        f.write_str(".")?;
        let mut digit_value = scale;
        while remainder > 0 {
            digit_value /= 10;
            write!(f, "{}", remainder / digit_value)?;
            remainder %= digit_value;
        }
    }
    Ok(())
}

impl Notation {
    /// Parses text of the form `digits[.digits]unit`, and returns its exact value in the base unit.
    fn parse(&self, text: &str) -> Result<u64, QuantityError> {
        if text.starts_with('-') {
            return Err(QuantityError::Negative);
        }

        let number_end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
        let (number, unit) = text.split_at(number_end);
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        if whole.is_empty() || number.ends_with('.') || fraction.contains('.') {
            return Err(QuantityError::NoNumber(self.example));
        }
        let Some(&(_, scale)) = self.units.iter().find(|(name, _)| *name == unit) else {
            return Err(QuantityError::Unit(self.unit_names));
        };

        let too_large = || QuantityError::TooLarge(self.largest);
        let whole = whole.parse::<u64>().map_err(|_| too_large())?;
        let scaled_whole = whole.checked_mul(scale).ok_or_else(too_large)?;
        let scaled_fraction = self.scale_fraction(fraction, scale)?;
        scaled_whole.checked_add(scaled_fraction).ok_or_else(too_large)
    }

    /// Converts the digits after the decimal point to base units, where `scale` is the size of the written unit. Fails
    /// instead of rounding if the result is not a whole number.
    fn scale_fraction(&self, digits: &str, scale: u64) -> Result<u64, QuantityError> {
        let mut numerator = 0u128;
        let mut denominator = 1u128;
        for digit in digits.trim_end_matches('0').bytes() {
            denominator *= 10;
            if denominator > DENOMINATOR_MAX {
                return Err(QuantityError::TooFine(self.smallest));
            }
            numerator = numerator * 10 + u128::from(digit - b'0');
        }

        let scaled = numerator * u128::from(scale);
        if !scaled.is_multiple_of(denominator) {
            return Err(QuantityError::TooFine(self.smallest));
        }
        Ok(u64::try_from(scaled / denominator).expect("a fraction is less than its unit"))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_quantity_is_printed_exactly_in_the_largest_unit() {
        for (nanos, text) in [
            (0, "0s"),
            (1, "1ns"),
            (1_500, "1.5us"),
            (200_000, "200us"),
            (300_000_000, "300ms"),
            (1_250_000_000, "1.25s"),
            (90_000_000_000, "90s"),
            (1_000_000_001, "1.000000001s"),
        ] {
            assert_eq!(Nanos(nanos).to_string(), text);
        }
        assert_eq!("2m".parse(), Ok(Nanos::secs(120)));
        assert_eq!("0.2ms".parse(), Ok(Nanos::micros(200)));
        assert_eq!(SignedNanos(-2_000_000_000).to_string(), "-2s");
        assert_eq!(Size(32 << 10).to_string(), "32KiB");
        assert_eq!(Size(1536).to_string(), "1536B");
        assert_eq!(Ratio::percent(1).to_string(), "1%");
        assert_eq!(Ratio::ppm(2_500).to_string(), "0.25%");
    }

    #[test]
    fn an_invalid_quantity_is_rejected_with_the_reason() {
        let time = |text: &str| text.parse::<Nanos>().unwrap_err().to_string();
        assert_eq!(time("-1s"), "it is negative");
        assert_eq!(time("s"), "a number should come first, as in \"1.5s\"");
        assert_eq!(time("1.s"), "a number should come first, as in \"1.5s\"");
        assert_eq!(time("1.2.3s"), "a number should come first, as in \"1.5s\"");
        assert_eq!(time("15"), "its unit should be one of ns, us, ms, s, m, h");
        assert_eq!(time("1.5ns"), "it is finer than a nanosecond");
        assert_eq!(time("99999999999999999999s"), "it is more than 584 years");
        assert_eq!(time("18446744074s"), "it is more than 584 years");
        assert_eq!("101%".parse::<Ratio>(), Err(QuantityError::TooLarge("100%")));
        assert_eq!("1KB".parse::<Size>(), Err(QuantityError::Unit(SIZE_NOTATION.unit_names)));
        assert_eq!("-3ms".parse::<SignedNanos>(), Ok(SignedNanos(-3_000_000)));
        assert_eq!("--3ms".parse::<SignedNanos>(), Err(QuantityError::Negative));
    }

    proptest! {
        #[test]
        fn a_printed_quantity_parses_to_itself(nanos: u64, signed in -i64::MAX..=i64::MAX, bytes: u64, ppm in 0..=1_000_000u32) {
            prop_assert_eq!(Nanos(nanos).to_string().parse(), Ok(Nanos(nanos)));
            prop_assert_eq!(SignedNanos(signed).to_string().parse(), Ok(SignedNanos(signed)));
            prop_assert_eq!(Size(bytes).to_string().parse(), Ok(Size(bytes)));
            prop_assert_eq!(Ratio::ppm(ppm).to_string().parse(), Ok(Ratio::ppm(ppm)));
        }

        #[test]
        fn no_text_panics_the_parser(text in "\\PC*", digits in "[0-9.]{0,24}(ns|us|ms|s|m|h|B|KiB|%)") {
            for text in [&text, &digits] {
                let _ = text.parse::<Nanos>();
                let _ = text.parse::<SignedNanos>();
                let _ = text.parse::<Size>();
                let _ = text.parse::<Ratio>();
            }
        }
    }
}
