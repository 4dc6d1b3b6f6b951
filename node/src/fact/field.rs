//! Keeps the import paths that the first release offered for the field types of facts. New code uses the crate
//! `events`.

pub use super::{Digest, FactSpec, Feed, Field, Mark, Marks, Text, Value};

/// The description of a field.
#[derive(Debug)]
#[deprecated(note = "`FactSpec::fields` has pairs of a name and an `events::FieldKind`")]
pub struct FieldSpec {
    pub name: &'static str,
    pub kind: &'static str,
}
