//! Defines the facts of a user's system. `env::facts!` and `harness::facts!` both expand to this macro.

use serde::{Serialize, de::DeserializeOwned};

use crate::{FactSpec, Value};

/// An enum of facts that `facts!` defined.
pub trait Facts: Clone + std::fmt::Debug + Eq + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// Describes all kinds of facts, in table order.
    fn kinds() -> Vec<FactSpec>;

    /// Returns the index and the name of this fact's kind.
    fn kind(&self) -> (usize, &'static str);

    /// Returns the value of a field that steps can wait for.
    fn value(&self, field: &str) -> Option<Value<'static>>;
}

/// A system without facts.
impl Facts for () {
    fn kinds() -> Vec<FactSpec> {
        Vec::new()
    }

    fn kind(&self) -> (usize, &'static str) {
        panic!("`()` is no fact; define the facts with `facts!`")
    }

    fn value(&self, _: &str) -> Option<Value<'static>> {
        None
    }
}

/// Takes the caller's path to serde and the type of text fields in brackets, followed by the rows.
#[doc(hidden)]
#[macro_export]
macro_rules! fact_table {
    ([$serde:tt, $text:ty] $(#[doc = $doc:literal] $variant:ident $name:literal { $($field:ident),* },)*) => {
        $crate::fact_table! { [$serde, $text] $(#[doc = $doc] $variant $name { $($field: Number),* } {})* }

        impl Copy for Fact {}
    };
    ([$serde:tt, $text:ty] $(#[doc = $doc:literal] $variant:ident $name:literal { $($field:ident: $kind:ident),* } { $($checker_field:ident: $type:ty),* })*) => {
        /// An event that a process reports about itself.
        #[derive(Clone, Debug, PartialEq, Eq, $crate::serde::Serialize, $crate::serde::Deserialize)]
        #[serde(crate = $serde, tag = "fact", rename_all = "kebab-case")]
        pub enum Fact {
            $(#[doc = $doc] #[serde(alias = $name)] $variant {
                $(#[doc = "A field for which steps can wait."] $field: $crate::fact_table!(@type $kind $text),)*
                $(#[doc = "A field for checkers."] #[serde(default)] $checker_field: $type,)*
            },)*
        }

        impl Fact {
            /// Describes all kinds of facts, in table order.
            pub fn specs() -> Vec<$crate::FactSpec> {
                vec![$($crate::FactSpec {
                    name: $name,
                    component: "",
                    doc: $doc.trim_ascii_start(),
                    fields: vec![$((stringify!($field), $crate::FieldKind::$kind)),*],
                }),*]
            }

            /// Returns the index of this fact's kind in `specs`.
            pub fn index(&self) -> usize {
                enum Row { $($variant),* }
                match self { $(Self::$variant { .. } => Row::$variant as usize),* }
            }

            /// Returns the name of this fact's kind, as plans write it.
            pub fn name(&self) -> &'static str {
                match self { $(Self::$variant { .. } => $name),* }
            }

            /// Returns the value of a field that steps can wait for, or `None` if this fact has no such field.
            pub fn field(&self, name: &str) -> Option<$crate::Value<'static>> {
                match self { $(Self::$variant { $($field,)* .. } => {
                    $(if name == stringify!($field) { return Some($crate::fact_table!(@$kind $field)); })*
                    None
                })* }
            }
        }

        impl $crate::Facts for Fact {
            fn kinds() -> Vec<$crate::FactSpec> {
                Self::specs()
            }

            fn kind(&self) -> (usize, &'static str) {
                (self.index(), self.name())
            }

            fn value(&self, field: &str) -> Option<$crate::Value<'static>> {
                self.field(field)
            }
        }
    };
    (@type Number $text:ty) => { u64 };
    (@type Text $text:ty) => { $text };
    (@Number $field:ident) => { $crate::Value::Number(*$field) };
    (@Text $field:ident) => { $crate::Value::Text($field.as_str().to_owned().into()) };
}
