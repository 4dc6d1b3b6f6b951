//! Power losses in plans and reports. The crate `disks` decides which changes survive one.

pub use disks::{DiskModel, Lost, OtherLoss, OtherLosses, PowerLoss, Survivors};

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
