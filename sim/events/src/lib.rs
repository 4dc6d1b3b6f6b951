//! The event vocabulary: the facts that processes report about themselves, and the header of event files.
//!
//! A *fact* is an event that a process reports. Each component of a system defines an enum of its facts with
//! [`facts!`]. Facts have names, so that plans can wait for them and event files can be read back. They hash to the
//! same value on every host. A fact says what happened or is about to happen, not whether that is correct.
//!
//! | module | contents |
//! |---|---|
//! | [`field`] | field types, their values in plans, and their hashes |
//! | [`spec`] | the description of a fact, for `list facts` and the plan parser |
//! | [`read`] | reads facts from JSON |
//! | [`header`] | the first line of an event file |
//! | [`wildcard`] | patterns with `*` |
//! | `table` | the facts of users' systems |
//! | `message` | what a simulated network did with a message |

pub mod field;
pub mod header;
mod message;
pub mod read;
pub mod spec;
mod table;
pub mod wildcard;

use std::borrow::Cow;

pub use field::{Feed, Field, Text, Value};
pub use header::{EventSource, Header};
pub use message::MessageEnd;
pub use read::Fields;
// The code of the macro uses it.
#[doc(hidden)]
pub use serde;
pub use spec::{FactSpec, FieldKind};
pub use table::Facts;

/// An event that metrics and traces can name.
pub trait NamedEvent {
    /// The name of this kind of event.
    fn name(&self) -> &'static str;

    /// The value of a field as text, if the event has this field.
    fn field(&self, name: &str) -> Option<Cow<'_, str>> {
        let _ = name;
        None
    }
}

/// Defines the facts of a component: the enum, names, specifications, access to fields, and
/// hashing.
///
/// ```
/// # type PeerId = u64;
/// events::facts! { component "raft";
///     /// A candidate won its election.
///     Elected "elected" { peer: PeerId, term: u64 }
/// }
/// assert_eq!(Fact::Elected { peer: 1, term: 5 }.field("term"), Some(events::Value::Number(5)));
/// ```
#[doc(hidden)]
#[macro_export]
macro_rules! facts {
    (component $component:literal; $($(#[doc = $doc:literal])+ $variant:ident $name:literal { $($field:ident : $type:ty),* $(,)? })*) => {
        #[doc = concat!("Facts of the component `", $component, "`.")]
        #[derive(Clone, Debug, PartialEq, Eq, $crate::serde::Serialize)]
        #[serde(crate = "events::serde", tag = "fact")]
        #[allow(missing_docs, reason = "the description of a fact explains its fields")]
        pub enum Fact {
            $($(#[doc = $doc])+ #[serde(rename = $name)] $variant { $($field: $type),* },)*
        }

        impl Fact {
            /// The number of facts of this component.
            pub const COUNT: usize = [$($name),*].len();

            /// The descriptions of all facts of this component.
            pub fn specs() -> Vec<$crate::FactSpec> {
                vec![$($crate::FactSpec {
                    name: $name,
                    component: $component,
                    doc: concat!($($doc),+),
                    fields: vec![$($crate::spec::field(
                        stringify!($field),
                        stringify!($type),
                        <$type as $crate::Field>::KIND,
                    )),*],
                }),*]
            }

            /// The name in plans and event files.
            pub fn name(&self) -> &'static str {
                match self { $(Fact::$variant { .. } => $name),* }
            }

            /// The position in [`Fact::specs`].
            pub fn number(&self) -> usize {
                enum Number { $($variant),* }
                match self { $(Fact::$variant { .. } => Number::$variant as usize),* }
            }

            /// Makes the fact with this name from its fields. `None` if there is no such fact.
            pub fn read(name: &str, fields: &mut $crate::Fields) -> Result<Option<Self>, String> {
                Ok(Some(match name {
                    $($name => Fact::$variant { $($field: fields.take(stringify!($field))?),* },)*
                    _ => return Ok(None),
                }))
            }

            /// The value of a field.
            #[allow(unused_variables, reason = "facts without fields")]
            pub fn field(&self, name: &str) -> Option<$crate::Value<'_>> {
                match self {
                    $(Fact::$variant { $($field),* } => {
                        $(if name == stringify!($field) { return Some($crate::Field::value($field)); })*
                        None
                    })*
                }
            }

            /// Adds all fields to a hash, but not the name.
            #[allow(unused_variables, reason = "facts without fields")]
            pub fn feed(&self, to: &mut impl $crate::Feed) {
                match self {
                    $(Fact::$variant { $($field),* } => { $($crate::Field::feed($field, to);)* })*
                }
            }
        }

        impl $crate::NamedEvent for Fact {
            fn name(&self) -> &'static str {
                Fact::name(self)
            }

            fn field(&self, name: &str) -> Option<std::borrow::Cow<'_, str>> {
                Fact::field(self, name).map($crate::Value::into_text)
            }
        }
    };
}
