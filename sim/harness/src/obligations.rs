//! The things that a system file declares, and the evidence of runs that they have happened.
//!
//! One run need not meet every obligation. So each run reports its evidence as coverage marks, and campaigns add them
//! up. A command then names the obligations that no run has met.

use serde_json::json;

/// The beginning of the marks. A JSON array follows, with the kind of evidence, the subject and the reason.
const MARK: &str = "obligation ";

/// What one run shows about an obligation. A text says why, with a remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Evidence {
    /// The run has met the obligation.
    Met,
    /// The run has not met it, but another run may.
    Lacking(String),
    /// The run shows that it cannot be met.
    Against(String),
}

/// The marks of one run. `subject` names the obligation in any words, such as "the workload `lease`".
pub fn marks(subject: &str, evidence: &Evidence) -> impl Iterator<Item = (String, u64)> + use<> {
    let (kind, why) = match evidence {
        Evidence::Met => ("met", ""),
        Evidence::Lacking(why) => ("lacking", why.as_str()),
        Evidence::Against(why) => ("against", why.as_str()),
    };
    std::iter::once((format!("{MARK}{}", json!([kind, subject, why])), 1))
}
