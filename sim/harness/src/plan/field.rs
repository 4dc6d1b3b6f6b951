//! Reads one value of a plan from its place in the text, and writes it back.
//!
//! Every type that can follow a key implements [`Field`]. A [`Spot`] is a value with its position,
//! so that an error can point at the word. [`Fields`] holds the keys of one table. serde is not
//! used here, because its errors know the position of a table but not of a word in it.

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

/// The text, for positions in errors, and the names that are allowed.
pub struct Context<'a> {
    /// The text of the plan.
    pub text: &'a str,
    /// The names that a plan may use.
    pub vocabulary: &'a Vocabulary,
    /// The plan's processes.
    pub nodes: Vec<String>,
    /// The plan's processes and clients.
    pub endpoints: Vec<String>,
}

/// A key and its value, at their place in the text.
#[derive(Clone, Copy)]
pub struct Spot<'a, 'i> {
    /// The key.
    pub key: &'a str,
    /// The value.
    pub value: &'a Spanned<DeValue<'i>>,
    /// The text and the names that are allowed.
    pub context: &'a Context<'a>,
}

impl<'a, 'i> Spot<'a, 'i> {
    /// An error about this value.
    pub fn error(&self, problem: Problem) -> PlanError {
        PlanError::at(self.context.text, self.value.span(), problem)
    }

    /// Returns the error that this value has another type than `expected`, which comes with its article.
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

    /// Returns the error that this value makes no sense, because of `why`.
    pub fn wrong_value(&self, why: impl Into<String>) -> PlanError {
        let value = self.context.text.get(self.value.span()).unwrap_or("").to_owned();
        self.error(Problem::Value { key: self.key.to_owned(), value, why: why.into() })
    }

    /// Returns the error that `word` is none of the `allowed` names. `what` is their kind, such as `fact`.
    pub fn unknown(&self, what: &'static str, word: &str, allowed: Vec<String>) -> PlanError {
        self.error(Problem::Unknown { what, inside: None, word: word.to_owned(), allowed })
    }

    /// The text of a string.
    pub fn text(&self, expected: &str) -> Result<&'a str, PlanError> {
        match self.value.get_ref() {
            DeValue::String(text) => Ok(text),
            _ => Err(self.wrong_type(expected)),
        }
    }

    /// A string that is one of `allowed`.
    pub fn word<S: AsRef<str>>(&self, what: &'static str, allowed: &[S]) -> Result<&'a str, PlanError> {
        let word = self.text(&format!("the name of a {what}"))?;
        if allowed.iter().any(|name| name.as_ref() == word) {
            return Ok(word);
        }
        Err(self.unknown(what, word, allowed.iter().map(|name| name.as_ref().to_owned()).collect()))
    }

    /// A string of the vocabulary's closed list for `what`.
    pub fn listed(&self, what: &'static str) -> Result<&'a str, PlanError> {
        self.word(what, self.context.vocabulary.words(what))
    }

    /// The items of an array.
    pub fn items(&self, expected: &str) -> Result<impl Iterator<Item = Spot<'a, 'i>> + use<'a, 'i>, PlanError> {
        let (key, context) = (self.key, self.context);
        match self.value.get_ref() {
            DeValue::Array(items) => Ok(items.iter().map(move |value| Spot { key, value, context })),
            _ => Err(self.wrong_type(expected)),
        }
    }

    /// The keys of a table. `inside` says what the table is, with its article.
    pub fn fields(&self, inside: impl Into<String>) -> Result<Fields<'a, 'i>, PlanError> {
        match self.value.get_ref() {
            DeValue::Table(table) => {
                Ok(Fields { table, start: self.value.span().start, inside: inside.into(), context: self.context })
            }
            _ => Err(self.wrong_type("a table")),
        }
    }

    /// An integer of any radix.
    pub fn integer(&self) -> Result<i64, PlanError> {
        match self.value.get_ref() {
            DeValue::Integer(integer) => i64::from_str_radix(integer.as_str(), integer.radix())
                .map_err(|_| self.wrong_value("it does not fit into 64 bits")),
            _ => Err(self.wrong_type("an integer")),
        }
    }

    fn quantity<T: std::str::FromStr<Err = QuantityError>>(&self, what: &str) -> Result<T, PlanError> {
        self.text(what)?.parse().map_err(|error: QuantityError| self.wrong_value(error.to_string()))
    }
}

/// The keys of one table and what it is, for errors.
pub struct Fields<'a, 'i> {
    /// The table.
    pub table: &'a DeTable<'i>,
    /// The byte offset at which the table begins in the text.
    pub start: usize,
    /// The kind of table, with its article: "a step".
    pub inside: String,
    /// The text and the names that are allowed.
    pub context: &'a Context<'a>,
}

impl<'a, 'i> Fields<'a, 'i> {
    /// Refuses the first key that is not one of `allowed`.
    pub fn only(&self, allowed: &[&str]) -> Result<(), PlanError> {
        let Some(stray) = self.table.keys().find(|key| !allowed.contains(&key.get_ref().as_ref())) else {
            return Ok(());
        };
        Err(self.key_error(stray, "key", allowed.iter().map(|key| (*key).to_owned()).collect()))
    }

    /// An error about a key.
    pub fn key_error(
        &self,
        key: &Spanned<std::borrow::Cow<'_, str>>,
        what: &'static str,
        allowed: Vec<String>,
    ) -> PlanError {
        let (inside, word) = (Some(self.inside.clone()), key.get_ref().to_string());
        PlanError::at(self.context.text, key.span(), Problem::Unknown { what, inside, word, allowed })
    }

    /// Returns the error that `key` contradicts another key of the table.
    pub fn conflict(&self, key: &Spanned<std::borrow::Cow<'_, str>>, why: &str) -> PlanError {
        PlanError::at(self.context.text, key.span(), Problem::Conflict(format!("{} {why}", self.inside)))
    }

    /// An error about the table as a whole.
    pub fn error(&self, problem: Problem) -> PlanError {
        PlanError::at(self.context.text, self.start..self.start + 1, problem)
    }

    /// All keys and their values, in the order of the text.
    pub fn spots(&self) -> impl Iterator<Item = (&'a Spanned<std::borrow::Cow<'i, str>>, Spot<'a, 'i>)> + use<'a, 'i> {
        let (table, context) = (self.table, self.context);
        table.iter().map(move |(key, value)| (key, Spot { key: key.get_ref(), value, context }))
    }

    /// The value of a key, if the table has the key.
    pub fn spot(&self, key: &str) -> Option<Spot<'a, 'i>> {
        self.spots().map(|(_, spot)| spot).find(|spot| spot.key == key)
    }

    /// Reads a key that may be absent.
    pub fn optional<T: Field>(&self, key: &str) -> Result<Option<T>, PlanError> {
        self.spot(key).map(|spot| T::read(&spot)).transpose()
    }

    /// Reads a key that must be there; `example` is a line that has it.
    pub fn required<T: Field>(&self, key: &'static str, example: Option<&'static str>) -> Result<T, PlanError> {
        match self.spot(key) {
            Some(spot) => T::read(&spot),
            None => Err(self.error(Problem::Missing { what: self.inside.clone(), key, example })),
        }
    }
}

/// A type that can follow a key of a plan.
pub trait Field: Sized {
    /// The values that the type takes, as lists show them.
    const UNIT: &'static str;

    /// Reads a value, or returns the error for it.
    fn read(spot: &Spot<'_, '_>) -> Result<Self, PlanError>;

    /// Appends the value as TOML that `read` reads back. Only a long list may have several lines.
    fn write(&self, out: &mut String);

    /// Calls `change` if the value is a duration.
    fn each_time(&mut self, _change: &mut dyn FnMut(&mut Nanos)) {}

    /// Simpler values, each with a description, for shrinking.
    fn simpler(&self) -> Vec<(String, Self)> {
        Vec::new()
    }

    /// Draws a random value, for generated plans and tests.
    fn draw(draw: &mut Draw<'_>) -> Self;
}

/// Returns a string as TOML, always on one line.
#[doc(hidden)]
pub fn quoted(text: &str) -> String {
    let mut out = String::new();
    quote(text, &mut out);
    out
}

/// Appends a string as TOML, always on one line.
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

/// Appends a list with `, ` between its items.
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

macro_rules! quantity_field {
    ($type:ty, $unit:literal, $expected:literal, |$draw:ident| $any:expr $(, $more:item)?) => {
        impl Field for $type {
            const UNIT: &'static str = $unit;

            fn read(spot: &Spot<'_, '_>) -> Result<Self, PlanError> {
                spot.quantity($expected)
            }

            fn write(&self, out: &mut String) {
                write!(out, "\"{self}\"").expect("a String takes every write");
            }

            $($more)?

            fn draw($draw: &mut Draw<'_>) -> Self {
                $any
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
        draw.number(i64::MAX as u64) as i64 * if draw.stream.ratio(1, 2) { 1 } else { -1 }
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
        const LETTERS: &[char] = &['a', 'b', '0', ' ', '"', '\'', '\\', '\n', '\t', '#', '=', 'é', '\u{1}', '\u{2028}'];
        let length = draw.stream.below(13);
        (0..length).filter_map(|_| draw.stream.pick(LETTERS).copied()).collect()
    }
}

/// An absent key is `None`. The printer leaves out defaults, so it never writes `None`.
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

    fn draw(draw: &mut Draw<'_>) -> Self {
        draw.stream.ratio(1, 2).then(|| T::draw(draw))
    }
}
