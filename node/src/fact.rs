//! Facts: the events that a node emits.
//!
//! Each component has an enum of its facts, which [`events::facts!`] defines. [`Fact`] has one variant
//! per component.

mod digest;
#[cfg(feature = "metrics")]
mod metrics;

use std::borrow::Cow;

use events::{Fields, NamedEvent};
use serde::{Deserialize, Deserializer, Serialize, de::Error as _};

pub use digest::Digest;
pub use events::{FactSpec, Feed, Field, Text, Value};
#[cfg(feature = "metrics")]
pub use metrics::METRICS;
pub use raftlog::fact::{Mark, Marks};

/// Defines [`Fact`] from one row for each component.
macro_rules! components {
    ($($(#[doc = $doc:literal])* $variant:ident $name:literal $module:path;)*) => {
        /// A fact of any component.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize)]
        #[serde(tag = "component")]
        pub enum Fact {
            $($(#[doc = $doc])* #[serde(rename = $name)] $variant($module),)*
        }

        /// The number of facts of each component.
        const COUNTS: &[usize] = &[$(<$module>::COUNT),*];

        impl Fact {
            /// The descriptions of all facts.
            pub fn specs() -> Vec<FactSpec> {
                [$(<$module>::specs()),*].into_iter().flatten().collect()
            }

            /// The position of the component, and that of the fact among its facts.
            #[inline]
            fn place(&self) -> (usize, usize) {
                enum Number { $($variant),* }
                match self { $(Fact::$variant(fact) => (Number::$variant as usize, fact.number())),* }
            }

            /// The name in plans and event files.
            pub fn name(&self) -> &'static str {
                match self { $(Fact::$variant(fact) => fact.name()),* }
            }

            /// The value of a field.
            pub fn field(&self, name: &str) -> Option<Value<'_>> {
                match self { $(Fact::$variant(fact) => fact.field(name)),* }
            }

            /// Adds all fields to a hash, but not the name. The result is the same on every machine.
            pub fn feed(&self, to: &mut impl Feed) {
                match self { $(Fact::$variant(fact) => fact.feed(to)),* }
            }

            /// Makes the fact with this name from its fields. `None` if the component has no such fact.
            fn read(component: &str, name: &str, fields: &mut Fields) -> Result<Option<Fact>, String> {
                match component {
                    $($name => <$module>::read(name, fields).map(|fact| fact.map(Fact::$variant)),)*
                    _ => Ok(None),
                }
            }
        }

        $(impl From<$module> for Fact {
            fn from(fact: $module) -> Fact {
                Fact::$variant(fact)
            }
        })*
    };
}

components! {
    Engine "engine" engine::fact::Fact;
    /// The raft log of a store, which holds the logs of all its regions.
    RaftLog "raft-log" raftlog::fact::Fact;
    /// Consensus of one peer.
    Raft "raft" crate::store::fact::raft::Fact;
    /// Range and epoch of regions, and the region maps of a store.
    Region "region" crate::store::fact::region::Fact;
    /// Committed entries that are applied to the engine.
    Apply "apply" crate::store::fact::apply::Fact;
    Snapshot "snapshot" crate::store::fact::snapshot::Fact;
    /// The part of a store in an unsafe recovery.
    Recovery "recovery" crate::store::fact::recovery::Fact;
    /// A store as a process.
    Store "store" crate::store::fact::lifecycle::Fact;
    Cache "cache" crate::cache::fact::Fact;
    Placement "placement" crate::pd::fact::Fact;
}

impl Fact {
    /// The position of this kind of fact in [`Fact::specs`].
    #[inline]
    pub fn index(&self) -> usize {
        /// The position of each component's first fact.
        const FIRST: [usize; COUNTS.len()] = {
            let (mut first, mut next) = ([0; COUNTS.len()], 1);
            while next < first.len() {
                first[next] = first[next - 1] + COUNTS[next - 1];
                next += 1;
            }
            first
        };
        let (component, number) = self.place();
        FIRST[component] + number
    }
}

impl NamedEvent for Fact {
    fn name(&self) -> &'static str {
        Fact::name(self)
    }

    fn field(&self, name: &str) -> Option<Cow<'_, str>> {
        Fact::field(self, name).map(Value::into_text)
    }
}

impl<'de> Deserialize<'de> for Fact {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Fact, D::Error> {
        let mut fields = Fields::new(serde_json::Map::deserialize(deserializer)?);
        let mut read = || {
            let (component, name): (String, String) = (fields.take("component")?, fields.take("fact")?);
            Fact::read(&component, &name, &mut fields)?
                .ok_or_else(|| format!("there is no fact `{name}` of the component `{component}`"))
        };
        read().map_err(D::Error::custom)
    }
}
