//! Writes and matches the part of a `known` entry that blames a fault: `caused by kill of db at file-removed meta.key`.
//!
//! One step must match the whole part. That alone accepts nothing: the system must also confirm with a control run
//! that the failure needs the step, and list the part in the run's result.

use events::wildcard;

use crate::text::inline;

/// Starts a part of a cause that a control run must confirm.
const PREFIX: &str = "caused by ";

/// Separates the fault from the event at which it was injected.
const EVENT_SEPARATOR: &str = " at ";

/// Describes a fault step in the words of a `known` entry. No field contains a comma.
#[derive(Clone, Debug)]
pub struct FaultLabel {
    /// The kind of step, such as `kill`.
    pub kind: &'static str,
    /// The kind of machine that the step hit.
    pub target: Option<String>,
    /// The event at which the step was aimed, with its file or function, such as `calls write meta.inf`.
    pub event: Option<String>,
}

impl FaultLabel {
    /// Returns the narrowest part of a cause that matches this step.
    pub fn to_part(&self) -> String {
        format_part(self.kind, self.target.as_deref(), self.event.as_deref())
    }

    /// Whether a part of a cause describes this step. The part may omit the target and the event, and use `*`.
    pub fn matches(&self, part: &str) -> bool {
        [self.target.as_deref(), None].into_iter().any(|target| {
            let forms = [self.event.as_deref(), None].map(|event| format_part(self.kind, target, event));
            forms.iter().any(|form| wildcard::matches(&inline(part), &inline(form)))
        })
    }
}

/// Formats `caused by KIND of TARGET at EVENT`.
fn format_part(kind: &str, target: Option<&str>, event: Option<&str>) -> String {
    let target = target.map(|target| format!(" of {target}")).unwrap_or_default();
    let event = event.map(|event| format!("{EVENT_SEPARATOR}{event}")).unwrap_or_default();
    format!("{PREFIX}{kind}{target}{event}")
}

/// Whether a control run must confirm this part of a cause.
pub fn needs_control(part: &str) -> bool {
    part.starts_with(PREFIX)
}

/// Whether this part of a cause blames a fault that was aimed at an event.
pub fn is_aimed(part: &str) -> bool {
    needs_control(part) && part.contains(EVENT_SEPARATOR)
}

/// Whether this part of a cause names only a kind of step, perhaps with its target, or a number of machines. Most
/// plans have these.
pub fn is_only_step_kind(part: &str) -> bool {
    let words: Vec<&str> = part.strip_prefix(PREFIX).unwrap_or(part).split(' ').collect();
    matches!(words[..], [_] | [_, "of", _] | [_, "count", "=", _])
}
