//! Tests that the store's release build reports an integer overflow. `ci/jobs/builds` runs it with `--release`.

use std::hint::black_box;

#[test]
#[should_panic(expected = "overflow")]
fn an_overflow_panics_in_every_profile() {
    black_box(black_box(u64::MAX) + 1);
}
