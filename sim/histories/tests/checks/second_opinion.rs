//! Compares the verdicts on transactions with those of the `adya` crate, on histories from its simulated databases.

use std::time::Duration;

use adya::sim::{Isolation, SimOpts};
use histories::{
    reader::read_any,
    workload::{Level, Promise},
};

#[test]
fn the_verdicts_on_lists_are_those_of_adya() {
    use Isolation::*;
    let mut verdicts = [0, 0];
    for isolation in [Serializable, SnapshotIsolation, ReadCommitted, ReadUncommitted, LostUpdate] {
        for seed in 0..20 {
            let text = adya::sim::run(&SimOpts { isolation, seed, txns: 20 + 5 * seed as usize, ..SimOpts::default() });
            let history = adya::History::from_json(&text).expect("it has written the history");
            for level in
                [Level::ReadCommitted, Level::SnapshotIsolation, Level::Serializable, Level::StrictSerializable]
            {
                // Its search must not end by the clock.
                let (models, timeout) = (vec![level.to_string()], Duration::from_secs(3600));
                let other = adya::check(
                    &history,
                    adya::Workload::ListAppend,
                    &adya::Opts { models, timeout, ..Default::default() },
                );
                let any =
                    read_any(text.as_bytes(), &Promise::default(), Some(level)).expect("the history is well formed");
                let anomalies = any.judged.expect("these are transactions").1.anomalies;
                let context = format!("{isolation:?}, seed {seed}, {level}: {anomalies:#?} {:?}", other.anomaly_types);
                assert_eq!(anomalies.is_empty(), other.valid == adya::Valid::True, "{context}");
                verdicts[usize::from(anomalies.is_empty())] += 1;
            }
        }
    }
    assert!(verdicts.iter().all(|count| *count > 100), "{verdicts:?}");
}
