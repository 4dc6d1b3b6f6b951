//! Parses and prints the individual values of a plan.
//!
//! Every type that can be the value of a key implements [`Field`]. A [`Spot`] is a TOML value with its position in the
//! text, and [`Fields`] is a TOML table. This module does not use serde, because serde's errors can point at a table,
//! but not at the offending word in it.

use std::fmt::Write as _;

use toml::{
    Spanned,
    de::{DeTable, DeValue},
};

use super::{
    error::{PlanError, Problem},
    quantity::{Nanos, QuantityError, Ratio, SignedNanos, Size},
    vocabulary::{Draw, Vocabulary},
};

/// The context for parsing any value in a plan: the source text, for error positions, and the names that are valid.
pub struct Context<'a> {
    /// The text of the plan.
    pub text: &'a str,
    /// The names that a plan may use.
    pub vocabulary: &'a Vocabulary,
    /// The names of the plan's processes.
    pub nodes: Vec<String>,
    /// The names of the plan's processes and clients.
    pub endpoints: Vec<String>,
}

/// A key and its unparsed TOML value, with the value's position in the text.
#[derive(Clone, Copy)]
pub struct Spot<'a, 'i> {
    /// The key. For an array item, this is the key of the array.
    pub key: &'a str,
    /// The value and its byte range.
    pub value: &'a Spanned<DeValue<'i>>,
    /// The source text and the names that are valid.
    pub context: &'a Context<'a>,
}

impl<'a, 'i> Spot<'a, 'i> {
    /// Creates an error that points at this value.
    pub fn error(&self, problem: Problem) -> PlanError {
        PlanError::at(self.context.text, self.value.span(), problem)
    }

    /// Creates an error that says that this value has the wrong type. `expected` includes an article: "a string".
    pub fn wrong_type(&self, expected: impl Into<String>) -> PlanError {
        let found = match self.value.get_ref() {
            DeValue::String(_) => "a string",
            DeValue::Integer(_) => "an integer",
            DeValue::Float(_) => "a float",
            DeValue::Boolean(_) => "a boolean",
            DeValue::Datetime(_) => "a date",
            DeValue::Array(_) => "an array",
            DeValue::Table(_) => "a table",
        };
        self.error(Problem::Type { key: self.key.to_owned(), expected: expected.into(), found })
    }

    /// Creates an error that says that this value has the right type, but is invalid for the reason `why`.
    pub fn wrong_value(&self, why: impl Into<String>) -> PlanError {
        let value = self.context.text.get(self.value.span()).unwrap_or("").to_owned();
        self.error(Problem::Value { key: self.key.to_owned(), value, why: why.into() })
    }

    /// Creates an error that says that `word` is not one of the `allowed` names. `what` is their kind, such as `fact`.
    pub fn unknown(&self, what: &'static str, word: &str, allowed: Vec<String>) -> PlanError {
        self.error(Problem::Unknown { what, inside: None, word: word.to_owned(), allowed })
    }

    /// Returns the value as a string. For any other type, the error says that it should be `expected`.
    pub fn text(&self, expected: &str) -> Result<&'a str, PlanError> {
        match self.value.get_ref() {
            DeValue::String(text) => Ok(text),
            _ => Err(self.wrong_type(expected)),
        }
    }

    /// Returns the value as a string, which must be one of `allowed`. `what` names their kind in errors.
    pub fn word<S: AsRef<str>>(&self, what: &'static str, allowed: &[S]) -> Result<&'a str, PlanError> {
        let word = self.text(&format!("the name of a {what}"))?;
        if allowed.iter().any(|name| name.as_ref() == word) {
            return Ok(word);
        }
        Err(self.unknown(what, word, allowed.iter().map(|name| name.as_ref().to_owned()).collect()))
    }

    /// Returns the value as a string, which must be one of the system's valid names of the kind `what`, such as
    /// `failpoint site`.
    pub fn listed(&self, what: &'static str) -> Result<&'a str, PlanError> {
        self.word(what, self.context.vocabulary.words(what))
    }

    /// Returns the items of an array. For any other type, the error says that it should be `expected`.
    pub fn items(&self, expected: &str) -> Result<impl Iterator<Item = Spot<'a, 'i>> + use<'a, 'i>, PlanError> {
        let Self { key, context, .. } = *self;
        match self.value.get_ref() {
            DeValue::Array(items) => Ok(items.iter().map(move |value| Spot { key, value, context })),
            _ => Err(self.wrong_type(expected)),
        }
    }

    /// Returns the value as a table. `inside` names the table in errors, with an article: "a step".
    pub fn fields(&self, inside: impl Into<String>) -> Result<Fields<'a, 'i>, PlanError> {
        match self.value.get_ref() {
            DeValue::Table(table) => {
                Ok(Fields { table, start: self.value.span().start, inside: inside.into(), context: self.context })
            }
            _ => Err(self.wrong_type("a table")),
        }
    }

    /// Returns the value as an integer, which may be written in any radix that TOML supports.
    pub fn integer(&self) -> Result<i64, PlanError> {
        match self.value.get_ref() {
            DeValue::Integer(integer) => i64::from_str_radix(integer.as_str(), integer.radix())
                .map_err(|_| self.wrong_value("it does not fit into 64 bits")),
            _ => Err(self.wrong_type("an integer")),
        }
    }

    /// Parses a string as a time, size or ratio. For any other type, the error says that it should be `expected`.
    fn quantity<T: std::str::FromStr<Err = QuantityError>>(&self, expected: &str) -> Result<T, PlanError> {
        self.text(expected)?.parse().map_err(|error: QuantityError| self.wrong_value(error.to_string()))
    }
}

/// An unparsed TOML table of a plan, with the position and the description that its errors use.
pub struct Fields<'a, 'i> {
    /// The table's keys and values.
    pub table: &'a DeTable<'i>,
    /// The byte offset at which the table begins in the text.
    pub start: usize,
    /// The table's name in errors, with an article: "a step".
    pub inside: String,
    /// The source text and the names that are valid.
    pub context: &'a Context<'a>,
}

impl<'a, 'i> Fields<'a, 'i> {
    /// Checks that the table has no keys other than `allowed`. The error points at the first unknown key.
    pub fn only(&self, allowed: &[&str]) -> Result<(), PlanError> {
        let Some(unknown) = self.table.keys().find(|key| !allowed.contains(&key.get_ref().as_ref())) else {
            return Ok(());
        };
        Err(self.key_error(unknown, "key", allowed.iter().map(|key| (*key).to_owned()).collect()))
    }

    /// Creates an error that says that `key` is not one of the `allowed` keys. `what` is their kind, such as `knob`.
    pub fn key_error(
        &self,
        key: &Spanned<std::borrow::Cow<'_, str>>,
        what: &'static str,
        allowed: Vec<String>,
    ) -> PlanError {
        let inside = Some(self.inside.clone());
        let word = key.get_ref().to_string();
        PlanError::at(self.context.text, key.span(), Problem::Unknown { what, inside, word, allowed })
    }

    /// Creates an error that says that `key` conflicts with the table's other keys. The message is the table's name,
    /// followed by `why`.
    pub fn conflict(&self, key: &Spanned<std::borrow::Cow<'_, str>>, why: &str) -> PlanError {
        PlanError::at(self.context.text, key.span(), Problem::Conflict(format!("{} {why}", self.inside)))
    }

    /// Creates an error that points at the start of the table.
    pub fn error(&self, problem: Problem) -> PlanError {
        PlanError::at(self.context.text, self.start..self.start + 1, problem)
    }

    /// Returns all keys and their values, in the order in which they appear in the text.
    pub fn spots(&self) -> impl Iterator<Item = (&'a Spanned<std::borrow::Cow<'i, str>>, Spot<'a, 'i>)> + use<'a, 'i> {
        let Self { table, context, .. } = *self;
        table.iter().map(move |(key, value)| (key, Spot { key: key.get_ref(), value, context }))
    }

    /// Returns the unparsed value of `key`, or `None` if the key is absent.
    pub fn spot(&self, key: &str) -> Option<Spot<'a, 'i>> {
        self.spots().map(|(_, spot)| spot).find(|spot| spot.key == key)
    }

    /// Parses the value of `key`, or returns `None` if the key is absent.
    pub fn optional<T: Field>(&self, key: &str) -> Result<Option<T>, PlanError> {
        self.spot(key).map(|spot| T::read(&spot)).transpose()
    }

    /// Parses the value of `key`. If the key is absent, the error shows `example`, a line that uses it.
    pub fn required<T: Field>(&self, key: &'static str, example: Option<&'static str>) -> Result<T, PlanError> {
        match self.spot(key) {
            Some(spot) => T::read(&spot),
            None => Err(self.error(Problem::Missing { what: self.inside.clone(), key, example })),
        }
    }
}

/// A type that can be the value of a key in a plan.
pub trait Field: Sized {
    /// A short description of the type for the `list` command, such as `time` or `true|false`.
    const UNIT: &'static str;

    /// Parses and validates a value.
    fn read(spot: &Spot<'_, '_>) -> Result<Self, PlanError>;

    /// Appends the value as TOML that `read` can parse. Only a long list may span several lines.
    fn write(&self, out: &mut String);

    /// Calls `change` on the value if it is a duration.
    fn each_time(&mut self, _change: &mut dyn FnMut(&mut Nanos)) {}

    /// Calls `change` on each name of a process or a role in the value.
    fn each_process(&mut self, _change: &mut dyn FnMut(&mut String)) {}

    /// Returns simpler values for shrinking to try, each with a description of the change.
    fn simpler(&self) -> Vec<(String, Self)> {
        Vec::new()
    }

    /// Generates a random value, for random plans and property tests.
    fn draw(draw: &mut Draw<'_>) -> Self;
}

/// Returns `text` as a quoted, single-line TOML string.
pub fn quoted(text: &str) -> String {
    let mut out = String::new();
    quote(text, &mut out);
    out
}

/// Appends `text` as a quoted, single-line TOML string.
pub fn quote(text: &str, out: &mut String) {
    out.push('"');
    for c in text.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\t' => out.push_str("\\t"),
            '\r' => out.push_str("\\r"),
            c if c.is_control() => write!(out, "\\u{:04X}", u32::from(c)).expect("a String takes every write"),
            c => out.push(c),
        }
    }
    out.push('"');
}

/// Appends `items` as a single-line TOML array, using `write` to print each item.
pub fn write_list<T>(items: &[T], out: &mut String, write: impl Fn(&T, &mut String)) {
    out.push('[');
    for (i, item) in items.iter().enumerate() {
        if i > 0 {
            out.push_str(", ");
        }
        write(item, out);
    }
    out.push(']');
}

/// Implements [`Field`] for a quantity that plans write as a string, such as `"1.5s"`. The arguments are the type, its
/// `UNIT`, its description in type errors, a generator of random values, and optionally one more method.
macro_rules! quantity_field {
    ($type:ty, $unit:literal, $expected:literal, |$draw:ident| $random:expr $(, $method:item)?) => {
        impl Field for $type {
            const UNIT: &'static str = $unit;

            fn read(spot: &Spot<'_, '_>) -> Result<Self, PlanError> {
                spot.quantity($expected)
            }

            fn write(&self, out: &mut String) {
                write!(out, "\"{self}\"").expect("a String takes every write");
            }

            $($method)?

            fn draw($draw: &mut Draw<'_>) -> Self {
                $random
            }
        }
    };
}

quantity_field!(
    Nanos,
    "time",
    "a time such as \"1.5s\"",
    |draw| Nanos(draw.number(20_000_000_000)),
    fn each_time(&mut self, change: &mut dyn FnMut(&mut Nanos)) {
        change(self);
    }
);
quantity_field!(SignedNanos, "time, may be negative", "a time such as \"-1.5s\"", |draw| SignedNanos(
    i64::draw(draw) % 20_000_000_000
));
quantity_field!(Size, "size", "a size such as \"32KiB\"", |draw| Size(draw.number(1 << 30)));
quantity_field!(Ratio, "ratio", "a ratio such as \"2.5%\"", |draw| Ratio::ppm(draw.number(1_000_000) as u32));

impl Field for u64 {
    const UNIT: &'static str = "number";

    fn read(spot: &Spot<'_, '_>) -> Result<Self, PlanError> {
        u64::try_from(spot.integer()?).map_err(|_| spot.wrong_value("it is negative"))
    }

    fn write(&self, out: &mut String) {
        write!(out, "{self}").expect("a String takes every write");
    }

    fn draw(draw: &mut Draw<'_>) -> Self {
        draw.number(i64::MAX as u64)
    }
}

impl Field for i64 {
    const UNIT: &'static str = "number, may be negative";

    fn read(spot: &Spot<'_, '_>) -> Result<Self, PlanError> {
        spot.integer()
    }

    fn write(&self, out: &mut String) {
        write!(out, "{self}").expect("a String takes every write");
    }

    fn draw(draw: &mut Draw<'_>) -> Self {
        let magnitude = draw.number(i64::MAX as u64) as i64;
        if draw.stream.ratio(1, 2) { magnitude } else { -magnitude }
    }
}

impl Field for bool {
    const UNIT: &'static str = "true|false";

    fn read(spot: &Spot<'_, '_>) -> Result<Self, PlanError> {
        match spot.value.get_ref() {
            DeValue::Boolean(flag) => Ok(*flag),
            _ => Err(spot.wrong_type("true or false")),
        }
    }

    fn write(&self, out: &mut String) {
        write!(out, "{self}").expect("a String takes every write");
    }

    fn draw(draw: &mut Draw<'_>) -> Self {
        draw.stream.ratio(1, 2)
    }
}

impl Field for String {
    const UNIT: &'static str = "text";

    fn read(spot: &Spot<'_, '_>) -> Result<Self, PlanError> {
        Ok(spot.text("a string")?.to_owned())
    }

    fn write(&self, out: &mut String) {
        quote(self, out);
    }

    fn draw(draw: &mut Draw<'_>) -> Self {
        /// The characters of random strings: a few ordinary ones, and many that are special in TOML or need escaping.
        const ALPHABET: &[char] =
            &['a', 'b', '0', ' ', '"', '\'', '\\', '\n', '\t', '#', '=', 'é', '\u{1}', '\u{2028}'];

        let length = draw.stream.below(13);
        (0..length).filter_map(|_| draw.stream.pick(ALPHABET).copied()).collect()
    }
}

/// `None` stands for an absent key. The printer omits fields that have their default, so it never has to write `None`.
impl<T: Field + std::fmt::Debug + 'static> Field for Option<T> {
    const UNIT: &'static str = T::UNIT;

    fn read(spot: &Spot<'_, '_>) -> Result<Self, PlanError> {
        T::read(spot).map(Some)
    }

    fn write(&self, out: &mut String) {
        if let Some(value) = self {
            value.write(out);
        }
    }

    fn each_time(&mut self, change: &mut dyn FnMut(&mut Nanos)) {
        if let Some(value) = self {
            value.each_time(change);
        }
    }

    fn each_process(&mut self, change: &mut dyn FnMut(&mut String)) {
        if let Some(value) = self {
            value.each_process(change);
        }
    }

    fn draw(draw: &mut Draw<'_>) -> Self {
        if draw.stream.ratio(1, 2) { Some(T::draw(draw)) } else { None }
    }
}
