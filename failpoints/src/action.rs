//! The language of failpoint actions. It extends that of fail-rs.
//!
//! ```text
//! actions = term { "->" term }
//! term    = [ percent "%" ] [ count "*" ] [ nth "#" ] action
//! action  = off | return[(text)] | sleep(duration) | delay(duration) | pause | yield | panic[(text)] | print[(text)]
//! ```
//!
//! Each hit runs the first term that is ready to fire:
//!
//! * With a percentage, the term fires with this probability. The decision comes from a seeded random stream.
//! * With a count, it fires this many times.
//! * With `nth`, it fires once, at the nth hit that reaches it. With `nth` and a count, it fires this many times from
//!   that hit on. fail-rs does not have `nth`.
//!
//! If no term is ready, nothing happens. A duration has a unit, for example `250us` or `1.5s`;
//! without a unit it is in milliseconds, as in fail-rs. Parentheses in a text must match.
//!
//! Printed actions parse to the same value.

mod parse;

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

pub use parse::ParseError;

/// The actions of a failpoint: one or more terms, of which the first that is ready fires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Actions {
    terms: Vec<Term>,
}

impl Actions {
    /// Actions of these terms, or `None` if there are none.
    pub fn new(terms: Vec<Term>) -> Option<Self> {
        (!terms.is_empty()).then_some(Self { terms })
    }

    /// One action that fires at every hit.
    pub fn always(action: Action) -> Self {
        Self { terms: vec![Term::always(action)] }
    }

    /// The terms, in order.
    pub fn terms(&self) -> &[Term] {
        &self.terms
    }

    /// The first action that waits.
    pub fn waiting(&self) -> Option<&Action> {
        self.terms.iter().map(|term| &term.action).find(|action| action.waits())
    }
}

impl FromStr for Actions {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        parse::actions(text)
    }
}

impl fmt::Display for Actions {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, term) in self.terms.iter().enumerate() {
            if index > 0 {
                out.write_str("->")?;
            }
            term.fmt(out)?;
        }
        Ok(())
    }
}

/// An action and the conditions under which it fires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Term {
    /// The probability with which it fires.
    pub ratio: Option<Ratio>,
    /// The largest number of times it fires.
    pub count: Option<u64>,
    /// The first hit at which it fires, counted from 1 among the hits that reach this term. Without
    /// `count`, it fires only there.
    pub nth: Option<u64>,
    /// The action.
    pub action: Action,
}

impl Term {
    /// A term that always fires.
    pub fn always(action: Action) -> Self {
        Self { ratio: None, count: None, nth: None, action }
    }
}

impl fmt::Display for Term {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(ratio) = self.ratio {
            write!(out, "{ratio}%")?;
        }
        if let Some(count) = self.count {
            write!(out, "{count}*")?;
        }
        if let Some(nth) = self.nth {
            write!(out, "{nth}#")?;
        }
        self.action.fmt(out)
    }
}

/// The action of a failpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Does nothing. Later terms are not reached.
    Off,
    /// Returns the text to the code at the failpoint, which then returns early.
    Return(Option<Text>),
    /// Sleeps by the clock of the node. Other tasks run.
    Sleep(Duration),
    /// Sleeps and keeps the processor busy, if the timer of the node can model that.
    Delay(Duration),
    /// Waits until the actions of the failpoint change.
    Pause,
    /// Lets all other ready tasks run once.
    Yield,
    /// Panics.
    Panic(Option<Text>),
    /// Only calls the observer.
    Print(Option<Text>),
}

/// The names of the actions.
pub(crate) const WORDS: [&str; 8] = ["off", "return", "sleep", "delay", "pause", "yield", "panic", "print"];

impl Action {
    /// Whether the action needs asynchronous code.
    pub fn waits(&self) -> bool {
        matches!(self, Self::Sleep(_) | Self::Delay(_) | Self::Pause | Self::Yield)
    }
}

impl fmt::Display for Action {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (word, text) = match self {
            Self::Off => ("off", &None),
            Self::Return(text) => ("return", text),
            Self::Sleep(duration) => return write!(out, "sleep({})", Exact(*duration)),
            Self::Delay(duration) => return write!(out, "delay({})", Exact(*duration)),
            Self::Pause => ("pause", &None),
            Self::Yield => ("yield", &None),
            Self::Panic(text) => ("panic", text),
            Self::Print(text) => ("print", text),
        };
        out.write_str(word)?;
        match text {
            Some(text) => write!(out, "({})", text.as_str()),
            None => Ok(()),
        }
    }
}

/// A text in parentheses. Parentheses inside it match.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Text(String);

impl Text {
    /// The text, or `None` if its parentheses do not match.
    pub fn new(text: impl Into<String>) -> Option<Self> {
        let text = text.into();
        let mut depth = 0_usize;
        for letter in text.chars() {
            match letter {
                '(' => depth += 1,
                ')' => depth = depth.checked_sub(1)?,
                _ => {}
            }
        }
        (depth == 0).then_some(Self(text))
    }

    /// The text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// A probability in parts per million. It prints as a percentage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ratio(u32);

impl Ratio {
    const PER_PERCENT: u32 = 10_000;
    const WHOLE: u32 = 1_000_000;

    /// The probability `parts` / 1,000,000, or `None` if it is greater than 1.
    pub const fn from_millionths(parts: u32) -> Option<Self> {
        if parts <= Self::WHOLE { Some(Self(parts)) } else { None }
    }

    /// Whether a uniform 64-bit draw is below this probability.
    pub fn holds(self, draw: u64) -> bool {
        let scaled = (u128::from(draw) * u128::from(Self::WHOLE)) >> 64;
        scaled < u128::from(self.0)
    }
}

impl fmt::Display for Ratio {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (whole, rest) = (self.0 / Self::PER_PERCENT, self.0 % Self::PER_PERCENT);
        if rest == 0 {
            return write!(out, "{whole}");
        }
        let digits = format!("{rest:04}");
        write!(out, "{whole}.{}", digits.trim_end_matches('0'))
    }
}

/// The units of a duration in nanoseconds, largest first.
pub(crate) const UNITS: [(&str, u128); 4] = [("s", 1_000_000_000), ("ms", 1_000_000), ("us", 1_000), ("ns", 1)];

/// Prints a duration in the largest unit that needs no fraction.
struct Exact(Duration);

impl fmt::Display for Exact {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nanos = self.0.as_nanos();
        let (unit, size) = UNITS
            .into_iter()
            .find(|(_, size)| nanos.is_multiple_of(*size))
            .expect("every duration is a multiple of 1 ns");
        write!(out, "{}{unit}", nanos / size)
    }
}
