//! Reads the runs and the totals in the corpora of releases up to 0.5.0, which keep their evidence among the counts of
//! failpoints.
//!
//! `#[serde(remote = "Self")]` turns the derived code into inherent functions, which these implementations call.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Ran, Totals};
use crate::evidence::Evidence;

impl<'de> Deserialize<'de> for Ran {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let mut ran = Self::deserialize(from)?;
        ran.evidence.add(&Evidence::take(&mut ran.stats.coverage.points_reached));
        Ok(ran)
    }
}

impl<'de> Deserialize<'de> for Totals {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let mut totals = Self::deserialize(from)?;
        totals.evidence.add(&Evidence::take(&mut totals.points_reached));
        Ok(totals)
    }
}

impl Serialize for Ran {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, to)
    }
}

impl Serialize for Totals {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::Row;

    #[test]
    fn the_totals_of_earlier_releases_keep_their_evidence() {
        let checked = Row::Checked("log".to_owned());
        let counts = serde_json::json!({ "a-failpoint": 1, "judged by log": 2, checked.key(): 3 });
        let totals: Totals = serde_json::from_value(serde_json::json!({ "points_reached": counts })).expect("totals");
        assert_eq!(totals.evidence.count(&checked), 5);
        assert_eq!(Vec::from_iter(totals.points_reached.keys()), ["a-failpoint"]);
    }
}
