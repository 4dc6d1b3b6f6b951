//! The names that a plan may use: facts and their fields, defects, scenarios and so on.
//!
//! The parser rejects any other name. Without this check, a typo would silently turn into a step that never takes
//! effect.

use std::collections::BTreeMap;

pub use events::{FactSpec, FieldKind};

use super::{Action as _, name::ROLES};
use crate::{event, run::WORKER_DEFECTS, scenario, seed::Stream, system::System};

/// System-specific lists of valid names. Each key says what its list contains, such as `"release"`.
pub type Words = BTreeMap<&'static str, Vec<&'static str>>;

/// All names that are valid in the plans for one system.
#[derive(Clone, Debug, Default)]
pub struct Vocabulary {
    /// The events that processes report about themselves. Steps can wait for them, and a plan can require a run to
    /// reach them.
    pub facts: Vec<FactSpec>,
    /// The file operations that the simulator reports. Steps can wait for them.
    pub file_events: Vec<FactSpec>,
    /// The historic bugs that a plan can enable, such as `tikv-11746`.
    pub defects: Vec<&'static str>,
    /// The defects that exist only for Reenact's own tests.
    pub test_defects: Vec<&'static str>,
    /// The names of all scenarios, including [`HAND_WRITTEN`].
    pub scenarios: Vec<&'static str>,
    /// The upstream issues that the scenarios re-enact, which are the valid values of a plan's `history` key.
    pub histories: Vec<&'static str>,
    /// The names of patterns of several events, and of coverage marks (named places in the code). A plan can list them
    /// as triggers, which a run must reach to count as a pass.
    pub patterns: Vec<&'static str>,
    /// Further lists of names, such as the system's failpoints and releases.
    pub words: Words,
}

/// The `scenario` of a plan that was written by hand, rather than generated.
pub const HAND_WRITTEN: &str = "hand-written";

impl Vocabulary {
    /// Collects all valid names for system `S`.
    pub fn of<S: System>() -> Self {
        let mut words = S::words();
        words.insert("failpoint site", sites::<S>().map(|site| site.name()).collect());
        if !S::Action::ROLES.is_empty() {
            words.entry(ROLES).or_default().extend(S::Action::ROLES);
        }
        Self {
            facts: S::facts(),
            file_events: event::file_events(),
            defects: defects::<S>().map(|defect| defect.id()).collect(),
            test_defects: S::test_defects().into_iter().chain(WORKER_DEFECTS.iter().copied()).collect(),
            scenarios: scenario::all::<S>().map(|scenario| scenario.name).chain([HAND_WRITTEN]).collect(),
            histories: scenario::all::<S>()
                .flat_map(|scenario| scenario.histories)
                .map(|history| history.name)
                .collect(),
            patterns: S::patterns()
                .iter()
                .map(|pattern| pattern.name)
                .chain(marks::<S>().map(|mark| mark.name()))
                .collect(),
            words,
        }
    }

    /// Returns all kinds of events that a step can wait for: those that processes report, and file operations.
    pub fn awaited(&self) -> impl Iterator<Item = &FactSpec> {
        self.facts.iter().chain(&self.file_events)
    }

    /// Returns the list of valid names for `what`, such as `"release"`. It is empty if the system has no such list.
    pub fn words(&self, what: &str) -> &[&'static str] {
        self.words.get(what).map_or(&[], Vec::as_slice)
    }
}

/// Returns the historic bugs that plans can enable in system `S`, without the defects that exist only for tests.
pub fn defects<S: System>() -> impl Iterator<Item = &'static failpoints::Defect> {
    let test_only = S::test_defects();
    let defects = S::failpoints().defects.iter().flat_map(|table| table.iter().copied());
    defects.filter(move |defect| !test_only.contains(&defect.id()))
}

/// Returns the failpoints of system `S`, grouped by component.
pub fn sites<S: System>() -> impl Iterator<Item = &'static failpoints::Site> {
    failpoints_and_marks::<S>().filter(|site| !site.is_mark())
}

/// Returns the coverage marks of system `S`, grouped by component. A mark counts how often a place in the code is
/// reached, and a plan can require a run to reach it.
pub fn marks<S: System>() -> impl Iterator<Item = &'static failpoints::Site> {
    failpoints_and_marks::<S>().filter(|site| site.is_mark())
}

/// Returns all instrumented places in the code of system `S`: both its failpoints and its coverage marks.
fn failpoints_and_marks<S: System>() -> impl Iterator<Item = &'static failpoints::Site> {
    S::failpoints().sites.iter().flat_map(|table| table.iter().copied())
}

/// The inputs for generating random plan values: a random stream, and the valid names to pick from.
pub struct Draw<'a> {
    /// The source of randomness.
    pub stream: &'a mut Stream,
    /// The names of the plan's processes.
    pub nodes: &'a [String],
    /// The names of the plan's processes and clients.
    pub endpoints: &'a [String],
    /// All other valid names.
    pub vocabulary: &'a Vocabulary,
}

impl Draw<'_> {
    /// Picks a random name from the vocabulary's list for `what`. Returns an empty string if the list is empty.
    pub fn word(&mut self, what: &str) -> &'static str {
        self.stream.pick(self.vocabulary.words(what)).copied().unwrap_or_default()
    }

    /// Generates a number of at most `most`. It picks the order of magnitude first, so small numbers are common.
    pub fn number(&mut self, most: u64) -> u64 {
        let bits = self.stream.range(0..=u64::from(most.checked_ilog2().unwrap_or(0)));
        self.stream.range(0..=most.min(1 << bits))
    }
}
