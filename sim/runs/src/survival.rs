//! The types that describe power losses in plans and reports.
//!
//! They are re-exported from the `disks` crate, which decides which file operations survive a power loss. This module
//! also lets a plan step have a [`DiskModel`] field.

pub use disks::{DiskModel, Lost, OtherLoss, OtherLosses, PowerLoss, Survivors};

use crate::plan::{Field, PlanError, Spot, field::quote, vocabulary::Draw};

impl Field for DiskModel {
    const UNIT: &'static str = "disk model";

    fn read(spot: &Spot<'_, '_>) -> Result<Self, PlanError> {
        let names: Vec<&str> = Self::ALL.iter().map(|model| model.as_str()).collect();
        let name = spot.word(Self::UNIT, &names)?;
        Ok(*Self::ALL.iter().find(|model| model.as_str() == name).expect("the word is in the list"))
    }

    fn write(&self, out: &mut String) {
        quote(self.as_str(), out);
    }

    fn draw(draw: &mut Draw<'_>) -> Self {
        *draw.stream.pick(Self::ALL).expect("the list is not empty")
    }
}
