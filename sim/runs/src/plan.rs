//! Plans: all inputs to one run, as a Rust value and as TOML text.
//!
//! Generated tests, reproductions and regression tests are all plans, and a run depends on nothing but its plan. A
//! saved plan also has a `[recorded]` table with the result of the run that saved it. That table never affects a run.
//! Printing a plan and parsing it again gives an equal plan.
//!
//! | module | contents |
//! |---|---|
//! | `action` | the table of step kinds: [`actions!`](crate::actions) |
//! | `knobs` | the table of knobs, which are a plan's settings: [`knobs!`](crate::knobs) |
//! | `name` | names that the parser validates: [`checked_names!`](crate::checked_names) |
//! | `step` | steps, and when they take effect |
//! | `quantity` | times, sizes and ratios |
//! | `vocabulary` | the names that a plan may use |
//! | `field`, `parse`, `print`, `error`, `spaces` | the text format |
//! | `recorded`, `recorded_failure`, `needs`, `measured`, `files` | the `[recorded]` table and its subtables |
//! | `required` | the steps that must take effect |
//! | `review` | mistakes and hints that the parser does not report |

pub mod action;
pub mod error;
pub mod field;
pub mod file_times;
pub mod files;
pub mod knobs;
pub mod measured;
pub mod name;
mod needs;
mod parse;
mod print;
pub mod quantity;
pub mod recorded;
mod recorded_failure;
pub mod required;
mod review;
pub mod rounding;
pub(crate) mod spaces;
pub mod step;
pub mod vocabulary;
pub mod written;

pub use self::needs::Needs;
pub use self::recorded_failure::RecordedFailure;
pub use self::{
    action::{Action, Kind, KindField},
    error::{Place, PlanError, Problem},
    field::{Context, Field, Fields, Spot},
    knobs::{Between, Knob, KnobSpec, KnobType, KnobValue, Knobs},
    name::{Endpoint, Node, Nodes, PointAction, Sides, Site},
    parse::{is_plan, read_file},
    quantity::{Nanos, Ratio, SignedNanos, Size},
    recorded::Recorded,
    step::{FactValue, On, Step, When},
    vocabulary::{FactSpec, FieldKind, Vocabulary, Words},
};

pub use self::{parse::decode_utf8, print::to_toml_comment, review::Remark};
use crate::system::{Setup as _, System};

/// The version of the plan format. A plan states it in its `reenact` key.
pub const FORMAT: i64 = 1;

/// The plan key that names the system under test, so that a binary with several systems can pick the right one.
pub const SYSTEM_NAME_KEY: &str = "tests";

/// All inputs to one run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan<S: System> {
    /// The name of the scenario that generated the plan.
    pub scenario: String,
    /// The upstream issue that the plan re-enacts, if there is one.
    pub history: Option<String>,
    /// The seed from which all random streams of the run are derived.
    pub seed: u64,
    /// The historic bugs to enable in the system under test.
    pub defects: Vec<String>,
    /// The defects to enable that exist only for Reenact's own tests.
    pub test_defects: Vec<String>,
    /// The checkers that are off in this plan.
    pub without_checks: Vec<String>,
    /// The plan's system-specific sections, such as its processes and its workload.
    pub setup: S::Setup,
    /// The settings that the plan overrides.
    pub knobs: Knobs,
    /// The events that the run must reach to count as a pass. They show that it got into the state that the plan tests.
    pub trigger: Vec<String>,
    /// The faults to inject and the commands to run.
    pub steps: Vec<Step<S::Action>>,
    /// The result of the run that saved this plan, if there was one.
    pub recorded: Option<Recorded>,
}

impl<S: System> Plan<S> {
    /// Creates a plan without steps or defects, with default settings.
    pub fn new(scenario: &str, seed: u64, setup: S::Setup) -> Self {
        Self {
            scenario: scenario.to_owned(),
            history: None,
            seed,
            defects: Vec::new(),
            test_defects: Vec::new(),
            without_checks: Vec::new(),
            setup,
            knobs: Knobs::default(),
            trigger: Vec::new(),
            steps: Vec::new(),
            recorded: None,
        }
    }

    /// Returns a copy of the plan without its `[recorded]` table, which holds the result of the run that saved it.
    #[must_use]
    pub fn without_record(&self) -> Self {
        Self { recorded: None, ..self.clone() }
    }

    /// Returns this plan's knobs reset to their defaults, except for the [kept ones](crate::system::Setup::KEPT_KNOBS).
    pub fn default_knobs(&self) -> Knobs {
        let mut knobs = self.knobs.clone();
        for name in self.resettable_knobs() {
            knobs.reset(name);
        }
        knobs
    }

    /// Returns the names of the knobs that the plan sets, and that shrinking may reset.
    pub fn resettable_knobs(&self) -> impl Iterator<Item = &'static str> {
        self.knobs.iter().map(|(name, _)| name).filter(|name| !S::Setup::KEPT_KNOBS.contains(name))
    }
}
