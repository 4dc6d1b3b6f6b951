//! Deserializes run records and totals in a way that also accepts the corpora of releases up to 0.5.0.
//!
//! Those releases stored the counts of what a run checked among the failpoint counters in `points_reached`, so this
//! module moves them to `evidence`. The calls below are not recursive: `#[serde(remote = "Self")]` turns the derived
//! code into inherent functions, which take precedence over the trait methods.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{RunRecord, Totals};
use crate::evidence::Evidence;

impl<'de> Deserialize<'de> for RunRecord {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut run = Self::deserialize(deserializer)?;
        run.evidence.add(&Evidence::take_from_counts(&mut run.stats.coverage.points_reached));
        Ok(run)
    }
}

impl<'de> Deserialize<'de> for Totals {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut totals = Self::deserialize(deserializer)?;
        totals.evidence.add(&Evidence::take_from_counts(&mut totals.points_reached));
        Ok(totals)
    }
}

impl Serialize for RunRecord {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

impl Serialize for Totals {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::Row;

    #[test]
    fn totals_from_earlier_releases_keep_their_evidence() {
        let checked = Row::Checked("log".to_owned());
        let counts = serde_json::json!({ "a-failpoint": 1, "judged by log": 2, r#"evidence {"checked":"log"}"#: 3 });
        let totals: Totals = serde_json::from_value(serde_json::json!({ "points_reached": counts })).expect("totals");
        assert_eq!(totals.evidence.count(&checked), 5);
        assert_eq!(totals.points_reached.keys().collect::<Vec<_>>(), ["a-failpoint"]);
    }
}
