//! Measures how many transactions per second this crate and the `adya` crate check: `cargo bench -p reenact-histories`.
//!
//! Both read the same JSON text and check it for strict serializability, on one thread. The history is valid, so
//! neither can stop early.

#![allow(clippy::print_stdout, reason = "a program")]

use adya::sim::{Isolation, SimOpts};
use histories::{reader::read_any, workload::Promise};

/// The processor time of this process, in seconds. Linux counts it in hundredths.
fn seconds() -> f64 {
    let status = std::fs::read_to_string("/proc/self/stat").expect("this is Linux");
    let fields = status.rsplit(") ").next().unwrap_or_default().split(' ');
    fields.skip(11).take(2).map(|ticks| ticks.parse::<f64>().expect("a time is a number") / 100.0).sum()
}

fn main() {
    for txns in [100_000, 1_000_000] {
        let text = adya::sim::run(&SimOpts { isolation: Isolation::Serializable, txns, ..SimOpts::default() });
        let reenact = || {
            let any = read_any(text.as_bytes(), &Promise::default(), None).expect("the history is well formed");
            any.judged.is_some_and(|(_, report)| report.anomalies.is_empty() && report.judged > 0)
        };
        let adya = || {
            let history = adya::History::from_json(&text).expect("it has written the history");
            adya::check(&history, adya::Workload::ListAppend, &adya::Opts::default()).valid == adya::Valid::True
        };
        for (name, is_valid) in [("reenact", &reenact as &dyn Fn() -> bool), ("adya", &adya)] {
            let began = seconds();
            assert!(is_valid(), "{name} rejects the history");
            let time = seconds() - began;
            println!("{name:<8} {txns:>8} transactions {time:>6.2} s {:>8.0} a second", txns as f64 / time);
        }
    }
}
