//! Knobs: the settings that a plan can override, each with a type, a default and a valid range.
//!
//! [`knobs!`](crate::knobs) defines a typed constant for each knob, so a misspelt name is a compile error:
//! `plan.knobs.get(knobs::RAFT_TICK)`. A plan stores only the knobs that it sets.

use std::{collections::BTreeMap, marker::PhantomData};

use super::{
    error::PlanError,
    field::{Field, Fields, Spot, write_list},
    quantity::{Nanos, Ratio, Size},
    vocabulary::Draw,
};

/// The maximum number of knobs (settings) that [`Knobs::draw`] sets in one random plan.
const RANDOM_KNOBS_MAX: u64 = 5;

/// The row of the first knob that belongs to the runner of a system's steps. The system's own knobs come before.
const FIRST_RUNNER_ROW: usize = usize::MAX / 2;

/// A typed handle to one knob (a setting in a plan), for [`Knobs::get`] and [`Knobs::set`]. `T` is the type of its
/// value.
#[derive(Clone, Copy, Debug)]
pub struct Knob<T> {
    /// The definitions of all of the system's knobs.
    table: &'static [KnobSpec],
    /// This knob's index in `table`.
    row: usize,
    value: PhantomData<T>,
}

impl<T> Knob<T> {
    /// Creates the handle for a row of a knob table. Only [`knobs!`](crate::knobs) should call this.
    pub const fn new(table: &'static [KnobSpec], row: usize) -> Self {
        Self { table, row, value: PhantomData }
    }

    /// Returns the knob's name in plans.
    pub fn name(self) -> &'static str {
        self.spec().name
    }

    /// Returns the knob's definition: its name, default and range.
    fn spec(self) -> &'static KnobSpec {
        &self.table[self.row]
    }
}

/// The definition of a knob (a setting in a plan): one row of a system's knob table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KnobSpec {
    /// The knob's name in plans.
    pub name: &'static str,
    /// A description of what the knob controls.
    pub doc: &'static str,
    /// The value that applies if a plan does not set the knob.
    pub default: KnobValue,
    /// The minimum value, inclusive.
    pub least: KnobValue,
    /// The maximum value, inclusive.
    pub most: KnobValue,
}

impl KnobSpec {
    /// Generates a random value within the valid range of this plan setting.
    fn random_value(&self, draw: &mut Draw<'_>) -> KnobValue {
        let mut number = |least: u64, most: u64| least + draw.number(most - least);
        match (self.least, self.most) {
            (KnobValue::Time(least), KnobValue::Time(most)) => KnobValue::Time(Nanos(number(least.0, most.0))),
            (KnobValue::Size(least), KnobValue::Size(most)) => KnobValue::Size(Size(number(least.0, most.0))),
            (KnobValue::Count(least), KnobValue::Count(most)) => KnobValue::Count(number(least, most)),
            (KnobValue::Ratio(least), KnobValue::Ratio(most)) => {
                KnobValue::Ratio(Ratio::ppm(number(least.as_ppm().into(), most.as_ppm().into()) as u32))
            }
            (KnobValue::Between(least), KnobValue::Between(most)) => {
                let one = number(least.least.0, most.most.0);
                let other = number(least.least.0, most.most.0);
                KnobValue::Between(Between::new(Nanos(one.min(other)), Nanos(one.max(other))))
            }
            _ => KnobValue::Flag(draw.stream.ratio(1, 2)),
        }
    }

    /// Formats the valid range for messages, such as `1ms to 60s`.
    pub fn range(&self) -> String {
        let range = match (&self.least, &self.most) {
            (KnobValue::Between(least), KnobValue::Between(most)) => format!("{} to {}", least.least, most.most),
            (least, most) => format!("{least} to {most}"),
        };
        range.replace('"', "")
    }
}

/// The value of a knob, which is a setting in a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KnobValue {
    /// A duration.
    Time(Nanos),
    /// A number of bytes.
    Size(Size),
    /// A count.
    Count(u64),
    /// A percentage.
    Ratio(Ratio),
    /// On or off.
    Flag(bool),
    /// A range of durations, from which the run picks a new value each time.
    Between(Between),
}

/// A range of durations, from which the run picks a new value each time: `["0.2ms", "2ms"]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Between {
    /// The shortest duration.
    pub least: Nanos,
    /// The longest duration.
    pub most: Nanos,
}

impl Between {
    /// Creates the range from `least` to `most`.
    pub const fn new(least: Nanos, most: Nanos) -> Self {
        Self { least, most }
    }
}

impl KnobValue {
    /// Returns a short description of the value's type for the `list` command, such as `time`.
    pub fn unit(&self) -> &'static str {
        match self {
            Self::Time(_) => Nanos::UNIT,
            Self::Size(_) => Size::UNIT,
            Self::Count(_) => u64::UNIT,
            Self::Ratio(_) => Ratio::UNIT,
            Self::Flag(_) => bool::UNIT,
            Self::Between(_) => Between::UNIT,
        }
    }

    /// Returns whether the value lies in `least..=most`. For a `Between`, both of its bounds must.
    fn is_within(&self, least: &Self, most: &Self) -> bool {
        match (self, least, most) {
            (Self::Between(value), Self::Between(least), Self::Between(most)) => {
                value.least >= least.least && value.most <= most.most
            }
            _ => self >= least && self <= most,
        }
    }

    /// Parses the TOML value in `spot` as the same variant as `self`. Callers pass a setting's default as `self`, to
    /// select the type.
    fn read_same_type(&self, spot: &Spot<'_, '_>) -> Result<Self, PlanError> {
        Ok(match self {
            Self::Time(_) => Self::Time(Field::read(spot)?),
            Self::Size(_) => Self::Size(Field::read(spot)?),
            Self::Count(_) => Self::Count(Field::read(spot)?),
            Self::Ratio(_) => Self::Ratio(Field::read(spot)?),
            Self::Flag(_) => Self::Flag(Field::read(spot)?),
            Self::Between(_) => Self::Between(Field::read(spot)?),
        })
    }

    /// Appends the value as TOML.
    pub fn write(&self, out: &mut String) {
        match self {
            Self::Time(time) => time.write(out),
            Self::Size(size) => size.write(out),
            Self::Count(count) => count.write(out),
            Self::Ratio(ratio) => ratio.write(out),
            Self::Flag(flag) => flag.write(out),
            Self::Between(between) => between.write(out),
        }
    }
}

impl std::fmt::Display for KnobValue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut text = String::new();
        self.write(&mut text);
        f.write_str(&text)
    }
}

/// A Rust type that the value of a knob (a setting in a plan) can have.
pub trait KnobType: Copy {
    /// Wraps the value in the matching variant of [`KnobValue`].
    fn into_value(self) -> KnobValue;
    /// Unwraps a [`KnobValue`], or returns `None` if it holds another type.
    fn from_value(value: KnobValue) -> Option<Self>;
}

/// Implements [`KnobType`] for each type, given the [`KnobValue`] variant that holds it.
macro_rules! knob_types {
    ($($type:ty => $variant:ident,)*) => {$(
        impl KnobType for $type {
            fn into_value(self) -> KnobValue {
                KnobValue::$variant(self)
            }

            fn from_value(value: KnobValue) -> Option<Self> {
                match value {
                    KnobValue::$variant(value) => Some(value),
                    _ => None,
                }
            }
        }
    )*};
}

knob_types! {
    Nanos => Time,
    Size => Size,
    u64 => Count,
    Ratio => Ratio,
    bool => Flag,
    Between => Between,
}

/// The knobs (settings) that a plan sets. All other knobs have their default values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Knobs {
    /// The definition and value of each knob that is set, keyed by its row in the system's knob table.
    set: BTreeMap<usize, (&'static KnobSpec, KnobValue)>,
}

impl Knobs {
    /// Returns the value that the plan sets for `knob`, or else its default.
    pub fn get<T: KnobType>(&self, knob: Knob<T>) -> T {
        let value = self.set.get(&knob.row).map_or(knob.spec().default, |(_, value)| *value);
        T::from_value(value).expect("the constant of a knob has the type of its row")
    }

    /// Returns the value of a runner's knob. If the system's `table` has a knob of the same name and type, that knob's
    /// default applies.
    pub fn get_for_runner<T: KnobType>(&self, knob: Knob<T>, table: &[KnobSpec]) -> T {
        let set = self.iter().find(|(name, _)| *name == knob.name()).map(|(_, value)| value);
        let value = set.or_else(|| Some(table.iter().find(|spec| spec.name == knob.name())?.default));
        value.and_then(T::from_value).unwrap_or_else(|| Self::default().get(knob))
    }

    /// Sets a runner's knob, unless the system's `table` has its own knob of that name.
    pub fn set_for_runner<T: KnobType>(&mut self, knob: Knob<T>, value: T, table: &[KnobSpec]) {
        if table.iter().all(|spec| spec.name != knob.name()) {
            self.set_row(FIRST_RUNNER_ROW + knob.row, knob, value);
        }
    }

    /// Sets a knob. The value is clamped to the knob's range.
    pub fn set<T: KnobType>(&mut self, knob: Knob<T>, value: T) {
        self.set_row(knob.row, knob, value);
    }

    /// Sets each knob that `other` sets.
    pub fn set_all(&mut self, other: &Self) {
        self.set.extend(&other.set);
    }

    fn set_row<T: KnobType>(&mut self, row: usize, knob: Knob<T>, value: T) {
        let KnobSpec { least, most, .. } = *knob.spec();
        let value = match (value.into_value(), least, most) {
            (KnobValue::Between(value), KnobValue::Between(least), KnobValue::Between(most)) => {
                let low = value.least.clamp(least.least, most.most);
                KnobValue::Between(Between::new(low, value.most.clamp(low, most.most)))
            }
            (value, least, most) => value.clamp(least, most),
        };
        self.set.insert(row, (knob.spec(), value));
    }

    /// Returns the name and value of each knob that the plan sets, in table order.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, KnobValue)> {
        self.set.values().map(|(spec, value)| (spec.name, *value))
    }

    /// Resets the knob with this name to its default.
    pub fn reset(&mut self, name: &str) {
        self.set.retain(|_, (spec, _)| spec.name != name);
    }

    /// Parses a plan's `knobs` table, and rejects unknown names and out-of-range values.
    pub(super) fn read(
        fields: &Fields<'_, '_>,
        table: &'static [KnobSpec],
        runner_table: &'static [KnobSpec],
    ) -> Result<Self, PlanError> {
        let rows = || table.iter().enumerate().chain((FIRST_RUNNER_ROW..).zip(runner_table));
        let mut set = BTreeMap::new();
        for (key, spot) in fields.spots() {
            let Some((row, spec)) = rows().find(|(_, spec)| spec.name == spot.key) else {
                return Err(fields.key_error(key, "knob", rows().map(|(_, spec)| spec.name.to_owned()).collect()));
            };
            let value = spec.default.read_same_type(&spot)?;
            if !value.is_within(&spec.least, &spec.most) {
                return Err(spot.wrong_value(format!("it should be in the range {}", spec.range())));
            }
            set.insert(row, (spec, value));
        }
        Ok(Self { set })
    }

    /// Picks up to five knobs (settings) from `table` at random, and gives each a random value within its range.
    pub fn draw(table: &'static [KnobSpec], draw: &mut Draw<'_>) -> Self {
        let count = draw.stream.below(RANDOM_KNOBS_MAX + 1).min(table.len() as u64);
        let mut set = BTreeMap::new();
        for _ in 0..count {
            let row = draw.stream.below(table.len() as u64) as usize;
            set.insert(row, (&table[row], table[row].random_value(draw)));
        }
        Self { set }
    }
}

impl Field for Between {
    const UNIT: &'static str = "two times";

    fn read(spot: &Spot<'_, '_>) -> Result<Self, PlanError> {
        let expected = "two times, such as [\"0.2ms\", \"2ms\"]";
        let times = spot.items(expected)?.map(|item| Nanos::read(&item)).collect::<Result<Vec<_>, _>>()?;
        let [least, most] = times[..] else { return Err(spot.wrong_type(expected)) };
        if least > most {
            return Err(spot.wrong_value("the first is more than the second"));
        }
        Ok(Self { least, most })
    }

    fn write(&self, out: &mut String) {
        write_list(&[self.least, self.most], out, |time, out| time.write(out));
    }

    fn draw(draw: &mut Draw<'_>) -> Self {
        let one = Nanos::draw(draw);
        let other = Nanos::draw(draw);
        Self { least: one.min(other), most: one.max(other) }
    }
}

/// Defines a system's knob table, `TABLE`, and a typed constant for each knob.
///
/// Each row gives the constant, the name in plans, the type, the default and the range, as `minimum => maximum`.
///
/// ```
/// use runs::plan::Nanos;
///
/// runs::knobs! {
///     /// The time between two heartbeats.
///     HEARTBEAT "heartbeat": Nanos = Nanos::millis(100), Nanos::millis(1) => Nanos::secs(60);
/// }
/// assert_eq!(runs::plan::Knobs::default().get(HEARTBEAT), Nanos::millis(100));
/// ```
#[macro_export]
macro_rules! knobs {
    ($(#[doc = $doc:literal] $id:ident $name:literal: $type:ident = $default:expr, $least:expr => $most:expr;)*) => {
        /// Assigns each knob its row number in `TABLE`.
        #[allow(clippy::upper_case_acronyms, non_camel_case_types, reason = "the constant and its row share a name")]
        enum KnobIndex { $($id,)* }

        $(#[doc = $doc]
        pub const $id: $crate::plan::Knob<$type> = $crate::plan::Knob::new(TABLE, KnobIndex::$id as usize);)*

        /// The definitions of all knobs.
        pub const TABLE: &[$crate::plan::KnobSpec] = &[$($crate::plan::KnobSpec {
            name: $name,
            doc: $doc,
            default: $crate::knob_value!($type, $default),
            least: $crate::knob_value!($type, $least),
            most: $crate::knob_value!($type, $most),
        },)*];
    };
}

/// Wraps a constant in the [`KnobValue`] variant for its type. This is a macro because trait methods such as
/// `KnobType::into_value` cannot be `const`.
#[doc(hidden)]
#[macro_export]
macro_rules! knob_value {
    (Nanos, $value:expr) => {
        $crate::plan::KnobValue::Time($value)
    };
    (Size, $value:expr) => {
        $crate::plan::KnobValue::Size($value)
    };
    (u64, $value:expr) => {
        $crate::plan::KnobValue::Count($value)
    };
    (Ratio, $value:expr) => {
        $crate::plan::KnobValue::Ratio($value)
    };
    (bool, $value:expr) => {
        $crate::plan::KnobValue::Flag($value)
    };
    (Between, $value:expr) => {
        $crate::plan::KnobValue::Between($value)
    };
}
