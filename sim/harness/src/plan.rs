//! A plan: everything that a run depends on, as a value and as TOML text.
//!
//! Scenarios, reproductions and regressions are all plans. A run is a function of its plan. The
//! `[recorded]` table says what happened when the plan was kept; it never affects a run. Parsing a
//! printed plan gives an equal plan.
//!
//! | module | contents |
//! |---|---|
//! | `action` | the table of step kinds: [`actions!`](crate::actions) |
//! | `knobs` | the table of knobs: [`knobs!`](crate::knobs) |
//! | `kernel` | the version of the simulated kernel |
//! | `name` | names that the parser checks: [`checked_names!`](crate::checked_names) |
//! | `step` | when a step takes effect |
//! | `quantity` | times, sizes and ratios |
//! | `vocabulary` | the names that a plan may use |
//! | `field`, `parse`, `print`, `error` | the text form |
//! | `review` | mistakes and hints that the parser does not report |
//! | `old_names` | reads the names of earlier versions |

mod about;
pub mod action;
pub mod error;
pub mod field;
pub(crate) mod files;
mod kernel;
pub mod knobs;
pub mod name;
mod needs;
mod old_names;
mod parse;
mod print;
pub mod quantity;
pub mod recorded;
mod review;
mod spaces;
pub mod step;
pub mod vocabulary;

#[doc(hidden)]
pub use self::about::RecordedFailure;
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
#[doc(hidden)]
pub use self::{kernel::Kernels, needs::Needs};

pub(crate) use self::{parse::text_of, print::comment, review::Remark};
use crate::system::{Setup as _, System};

/// The version of the text form.
pub const FORMAT: i64 = 1;

/// The key with the name of the system that a plan tests.
pub(crate) const TESTS: &str = "tests";

/// Everything that a run depends on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan<S: System> {
    /// The scenario that made the plan.
    pub scenario: String,
    /// The upstream issue that the plan re-enacts, if there is one.
    pub history: Option<String>,
    /// The root of every random stream of the run.
    pub seed: u64,
    /// Historic defects that are switched on.
    pub defects: Vec<String>,
    /// Defects that only tests switch on.
    pub test_defects: Vec<String>,
    /// The sections that only this system has.
    pub setup: S::Setup,
    /// Settings that differ from their defaults.
    pub knobs: Knobs,
    /// Events that the run must reach to prove anything.
    pub trigger: Vec<String>,
    /// The steps that happen to the system.
    pub steps: Vec<Step<S::Action>>,
    /// The outcome when the plan was kept.
    pub recorded: Option<Recorded>,
}

impl<S: System> Plan<S> {
    /// A plan without steps, defects and knobs.
    pub fn new(scenario: &str, seed: u64, setup: S::Setup) -> Self {
        Self {
            scenario: scenario.to_owned(),
            history: None,
            seed,
            defects: Vec::new(),
            test_defects: Vec::new(),
            setup,
            knobs: Knobs::default().with_kernel(S::Setup::KERNELS.map(|kernels| kernels.newest)),
            trigger: Vec::new(),
            steps: Vec::new(),
            recorded: None,
        }
    }

    /// Returns a copy of the plan without its `[recorded]` table.
    #[must_use]
    pub fn without_record(&self) -> Self {
        Self { recorded: None, ..self.clone() }
    }
}
