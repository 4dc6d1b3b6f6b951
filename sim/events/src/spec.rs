//! Describes each kind of fact and its fields, for `list facts` and the plan parser.

/// The type of one field of a fact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldKind {
    /// A whole number, such as an index, a term, an id or a count.
    Number,
    /// A word or a key.
    Text,
    /// True or false.
    Flag,
    /// The name of a process.
    Node,
    /// A number by which the system knows a process. Reports show the name instead.
    ProcessId,
}

impl FieldKind {
    /// The name in `list facts`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Number | Self::ProcessId => "number",
            Self::Text => "text",
            Self::Flag => "true|false",
            Self::Node => "node",
        }
    }
}

/// One kind of fact that a process can report.
#[derive(Clone, Debug)]
pub struct FactSpec {
    /// The name in plans, such as `snapshot-generating`.
    pub name: &'static str,
    /// The component that reports it.
    pub component: &'static str,
    /// The meaning, in one sentence.
    pub doc: &'static str,
    /// The fields, beside `node`, `nth` and `fact`, which every fact has.
    pub fields: Vec<(&'static str, FieldKind)>,
}

/// The description of a field. The type `StoreId` is a number by which a system knows a process.
pub fn field(name: &'static str, declared: &str, kind: FieldKind) -> (&'static str, FieldKind) {
    (name, if declared == "StoreId" { FieldKind::ProcessId } else { kind })
}
