//! Names in plans and event files that changed after a release.
//!
//! Users' saved files may still contain the old names. Reenact accepts them and prints a hint, but always writes the
//! new names.

use std::fmt;

/// The old and new name of a plan key, step, fact or field. It displays as the hint for the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Renamed {
    /// The kind of thing that was renamed.
    pub kind: NameKind,
    /// The old name. It must not be reused for anything else of this kind.
    pub old: &'static str,
    /// The current name.
    pub new: &'static str,
}

/// The kinds of names that can be renamed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameKind {
    /// A key at the top level of a plan.
    PlanKey,
    /// A kind of step.
    Step,
    /// A fact (an event that a process reports), in plans and event files.
    Fact,
    /// A field name in any fact, in version 1 event files.
    FactField,
}

impl fmt::Display for Renamed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            NameKind::PlanKey => "key",
            NameKind::Step => "step",
            NameKind::Fact => "fact",
            NameKind::FactField => "field",
        };
        write!(f, "the {kind} `{}` is now called `{}`", self.old, self.new)
    }
}
