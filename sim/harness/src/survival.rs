//! Power losses in plans and reports. The crate `disks` decides which changes survive one.

use std::collections::{BTreeMap, BTreeSet};

pub use disks::{DiskModel, Survivors};
use serde::{Deserialize, Serialize};

use crate::plan::{Field, PlanError, Spot, field::quote, vocabulary::Draw};

impl Field for DiskModel {
    const UNIT: &'static str = "disk model";

    fn read(spot: &Spot<'_, '_>) -> Result<Self, PlanError> {
        let words: Vec<&str> = Self::ALL.iter().map(|model| model.as_str()).collect();
        let word = spot.word(Self::UNIT, &words)?;
        Ok(*Self::ALL.iter().find(|model| model.as_str() == word).expect("the word is in the list"))
    }

    fn write(&self, out: &mut String) {
        quote(self.as_str(), out);
    }

    fn draw(draw: &mut Draw<'_>) -> Self {
        *draw.stream.pick(Self::ALL).expect("the list is not empty")
    }
}

/// Another choice for a power loss than that of the plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherLoss {
    /// The model.
    pub model: DiskModel,
    /// The changes that are lost.
    pub lost: Lost,
}

/// The pending changes that are lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lost {
    /// Those that this number chooses.
    Drawn(u64),
    /// Those at these positions.
    These(BTreeSet<u32>),
}

/// Other choices for the power losses of a run, by their positions.
pub type OtherLosses = BTreeMap<u32, OtherLoss>;

/// The pending changes at a power loss, and those that were lost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PowerLoss {
    /// The process that lost power.
    pub process: String,
    /// The simulated time, in nanoseconds.
    pub time_ns: u64,
    /// The number of pending changes.
    pub pending: u32,
    /// The lost ones: their positions, and the changes in words.
    pub lost: Vec<(u32, String)>,
}
