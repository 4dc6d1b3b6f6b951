//! Defines the kinds of steps that a system supports, from one table.
//!
//! [`actions!`](crate::actions) turns the table into an enum, along with its parser, its printer and the rows that
//! `list steps` shows. A field without a default is required. The printer omits fields that have their default value.

use std::fmt;

use super::{
    error::PlanError,
    field::{Field, Fields},
    knobs::KnobSpec,
    quantity::Nanos,
    vocabulary::Draw,
};

/// The thing that a step does, such as crashing a node. [`actions!`](crate::actions) implements this trait.
pub trait Action: Clone + fmt::Debug + PartialEq + Eq + Send + Sync + 'static {
    /// All kinds of steps that the system supports.
    const KINDS: &'static [Kind];

    /// The knobs that the runner of these steps reads. Plans may set them in addition to the system's own.
    const KNOBS: &'static [KnobSpec] = &[];

    /// The roles that the runner of these steps resolves for every system.
    const ROLES: &'static [&'static str] = &[];

    /// Calls `change` on every name of a process or a role in the fields, always in the same order.
    fn each_process(&mut self, _change: &mut dyn FnMut(&mut String)) {}

    /// Returns the name of this action's kind, which is the value of `do` in a plan.
    fn kind(&self) -> &'static str;

    /// Parses an action of the given kind from the keys of its step.
    fn read(kind: &Kind, fields: &Fields<'_, '_>) -> Result<Self, PlanError>;

    /// Appends `, key = value` for each field that differs from its default.
    fn write(&self, out: &mut String);

    /// Returns variants of this action for shrinking. Each one resets one field to its default, and is paired with
    /// that field's key.
    fn plainer(&self) -> Vec<(&'static str, Self)>;

    /// Returns variants of this action for shrinking. Each one simplifies the value of one field, and is paired with a
    /// description of the change.
    fn simpler(&self) -> Vec<(String, Self)>;

    /// Calls `change` on every field that is a duration, always in the same order.
    fn each_time(&mut self, change: &mut dyn FnMut(&mut Nanos));

    /// Generates an action of the given kind with random field values.
    fn draw(kind: &Kind, draw: &mut Draw<'_>) -> Self;
}

/// One kind of step, as `list steps` shows it.
#[derive(Clone, Copy, Debug)]
pub struct Kind {
    /// The value of `do` in a plan.
    pub name: &'static str,
    /// A description of what the step does.
    pub doc: &'static str,
    /// An example step that users can copy into a plan.
    pub example: &'static str,
    /// The step's fields, in the order in which they are printed.
    pub fields: &'static [KindField],
}

/// One field of a step kind, as `list steps` shows it.
#[derive(Clone, Copy, Debug)]
pub struct KindField {
    /// The field's key in a plan.
    pub name: &'static str,
    /// A short description of the field's type, such as `time`.
    pub unit: &'static str,
    /// A description of the field.
    pub doc: &'static str,
    /// A function that returns the default value as TOML, or an empty string if the field is optional and absent by
    /// default. This is `None` for a required field.
    pub default: Option<fn() -> String>,
}

/// Returns the kinds of `general` that `without` does not name, followed by those of `own`.
pub const fn merge_kinds<const COUNT: usize>(general: &[Kind], without: &[&str], own: &[Kind]) -> [Kind; COUNT] {
    let mut merged = [own[0]; COUNT];
    let (mut count, mut position) = (0, 0);
    while position < general.len() {
        let mut excluded = 0;
        while excluded < without.len() && !without[excluded].eq_ignore_ascii_case(general[position].name) {
            excluded += 1;
        }
        if excluded == without.len() {
            merged[count] = general[position];
            count += 1;
        }
        position += 1;
    }
    merged.split_at_mut(count).1.copy_from_slice(own);
    merged
}

/// Appends `, key = value` to a step that is being printed.
pub fn write_field(key: &str, value: &impl Field, out: &mut String) {
    out.push_str(", ");
    out.push_str(key);
    out.push_str(" = ");
    value.write(out);
}

/// Parses one field of an action for `actions!`. The field is required unless a default is given.
#[doc(hidden)]
#[macro_export]
macro_rules! read_action_field {
    ($fields:ident, $key:literal, $type:ty, $example:literal) => {
        $fields.required::<$type>($key, Some($example))?
    };
    ($fields:ident, $key:literal, $type:ty, $example:literal, $default:expr) => {
        $fields.optional::<$type>($key)?.unwrap_or($default)
    };
}

/// Expands to the value of `KindField::default` for `actions!`: a function that prints the default, if one is given.
#[doc(hidden)]
#[macro_export]
macro_rules! action_field_default {
    ($type:ty) => {
        None
    };
    ($type:ty, $default:expr) => {
        Some(|| {
            let default: $type = $default;
            let mut text = String::new();
            $crate::plan::Field::write(&default, &mut text);
            text
        })
    };
}

/// Prints one field of an action for `actions!`, unless the field has its default value.
#[doc(hidden)]
#[macro_export]
macro_rules! write_action_field {
    ($out:ident, $value:ident, $key:literal, $type:ty) => {
        $crate::plan::action::write_field($key, $value, $out);
    };
    ($out:ident, $value:ident, $key:literal, $type:ty, $default:expr) => {
        let default: $type = $default;
        if *$value != default {
            $crate::plan::action::write_field($key, $value, $out);
        }
    };
}

/// Defines a system's `Action` enum from a table of step kinds.
///
/// Each row gives the variant, its name in plans, an example step and the fields. Each field gives its Rust name, its
/// key in plans, its type and optionally a default. `list steps` shows the doc comments to users.
///
/// ```
/// use runs::plan::{Nanos, Node};
///
/// runs::actions! {
///     /// A process loses power.
///     Crash "crash", r#"{ at = "1s", do = "crash", node = "store-2" }"# {
///         /// The process.
///         node "node": Node,
///         /// How long it stays down.
///         down "down": Nanos = Nanos::ZERO,
///     }
/// }
/// ```
///
/// A first line such as `wraps sim::runner::Action, without ["admin"];` adds the variant `General`, which has the kinds
/// of that enum except for those in the list.
#[macro_export]
macro_rules! actions {
    ($(wraps $general:ty, without $without:expr;)? $(
        #[doc = $doc:literal]
        $variant:ident $name:literal, $example:literal {
            $(#[doc = $field_doc:literal] $field:ident $key:literal: $type:ty $(= $default:expr)?,)*
        }
    )* $(impl { $($member:item)* })?) => {
        /// The action of a step, with its fields.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Action {
            $(
                /// A step that other systems have too.
                General($general),
            )?
            $(#[doc = $doc] $variant { $(#[doc = $field_doc] $field: $type,)* },)*
        }

        $(impl From<$general> for Action {
            fn from(action: $general) -> Self {
                Self::General(action)
            }
        })?

        #[allow(unreachable_patterns, reason = "the wrapped enum takes all other kinds")]
        #[allow(unused_variables, unused_mut, reason = "some kinds have no field, or none with a default")]
        impl $crate::plan::Action for Action {
            const KINDS: &'static [$crate::plan::Kind] = {
                const OWN: &[$crate::plan::Kind] = &[$($crate::plan::Kind {
                    name: $name,
                    doc: $doc,
                    example: $example,
                    fields: &[$($crate::plan::KindField {
                        name: $key,
                        unit: <$type as $crate::plan::Field>::UNIT,
                        doc: $field_doc,
                        default: $crate::action_field_default!($type $(, $default)?),
                    },)*],
                },)*];
                let kinds = OWN;
                $(
                    const GENERAL: &[$crate::plan::Kind] = <$general as $crate::plan::Action>::KINDS;
                    const COUNT: usize = GENERAL.len() - $without.len() + OWN.len();
                    let kinds = const { &$crate::plan::action::merge_kinds::<COUNT>(GENERAL, &$without, OWN) };
                )?
                kinds
            };

            fn kind(&self) -> &'static str {
                match self {
                    $(Self::General(action) => <$general as $crate::plan::Action>::kind(action),)?
                    $(Self::$variant { .. } => $name,)*
                }
            }

            fn read(
                kind: &$crate::plan::Kind,
                fields: &$crate::plan::Fields<'_, '_>,
            ) -> Result<Self, $crate::plan::PlanError> {
                match kind.name {
                    $($name => Ok(Self::$variant {
                        $($field: $crate::read_action_field!(fields, $key, $type, $example $(, $default)?),)*
                    }),)*
                    $(_ => <$general as $crate::plan::Action>::read(kind, fields).map(Self::General),)?
                    other => unreachable!("the table has no kind of step {other}"),
                }
            }

            fn write(&self, out: &mut String) {
                match self { $(Self::General(action) => <$general as $crate::plan::Action>::write(action, out),)?
                $(Self::$variant { $($field,)* } => {
                    $($crate::write_action_field!(out, $field, $key, $type $(, $default)?);)*
                })* }
            }

            fn plainer(&self) -> Vec<(&'static str, Self)> {
                let mut plainer = Vec::new();
                match self { $(Self::General(action) => {
                    let variants = <$general as $crate::plan::Action>::plainer(action).into_iter();
                    plainer.extend(variants.map(|(key, action)| (key, action.into())));
                },)?
                $(Self::$variant { .. } => {
                    $($(
                        let default: $type = $default;
                        let mut action = self.clone();
                        if let Self::$variant { $field, .. } = &mut action
                            && *$field != default
                        {
                            *$field = default;
                            plainer.push(($key, action));
                        }
                    )?)*
                })* }
                plainer
            }

            fn simpler(&self) -> Vec<(String, Self)> {
                let mut simpler = Vec::new();
                match self { $(Self::General(action) => {
                    let variants = <$general as $crate::plan::Action>::simpler(action).into_iter();
                    simpler.extend(variants.map(|(description, action)| (description, action.into())));
                },)?
                $(Self::$variant { $($field,)* } => {
                    $(for (description, value) in $crate::plan::Field::simpler($field) {
                        let mut action = self.clone();
                        if let Self::$variant { $field, .. } = &mut action {
                            *$field = value;
                        }
                        simpler.push((description, action));
                    })*
                })* }
                simpler
            }

            fn each_time(&mut self, change: &mut dyn FnMut(&mut $crate::plan::Nanos)) {
                match self { $(Self::General(action) => <$general as $crate::plan::Action>::each_time(action, change),)?
                $(Self::$variant { $($field,)* } => {
                    $($crate::plan::Field::each_time($field, change);)*
                })* }
            }

            fn each_process(&mut self, change: &mut dyn FnMut(&mut String)) {
                match self { $(Self::General(action) => <$general as $crate::plan::Action>::each_process(action, change),)?
                $(Self::$variant { $($field,)* } => {
                    $($crate::plan::Field::each_process($field, change);)*
                })* }
            }

            $($($member)*)?

            fn draw(kind: &$crate::plan::Kind, draw: &mut $crate::plan::vocabulary::Draw<'_>) -> Self {
                match kind.name {
                    $($name => Self::$variant { $($field: <$type as $crate::plan::Field>::draw(draw),)* },)*
                    $(_ => Self::General(<$general as $crate::plan::Action>::draw(kind, draw)),)?
                    other => unreachable!("the table has no kind of step {other}"),
                }
            }
        }
    };
}
