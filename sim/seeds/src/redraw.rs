//! Makes all random streams of a run produce different numbers from a given point on.
//!
//! Streams are plain values that are spread over all parts of a run, so each one consults the thread-local state here.
//! Each run has its own thread, so runs do not affect each other.

use std::cell::Cell;

thread_local! {
    /// 0 while the streams of this thread give the numbers of their seeds.
    static OTHER: Cell<u64> = const { Cell::new(0) };
}

/// Makes all streams of this thread give other numbers from now on. `seed` chooses the numbers.
pub fn redraw(seed: u64) {
    OTHER.set(mixed(seed) | 1);
}

/// The number that a stream gives instead of `number`.
pub(super) fn drawn(number: u64) -> u64 {
    match OTHER.get() {
        0 => number,
        other => mixed(number ^ other),
    }
}

/// The last part of SplitMix64. Different numbers give different results, so that uniform numbers
/// stay uniform.
fn mixed(number: u64) -> u64 {
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}

#[cfg(test)]
mod tests {
    use super::{OTHER, redraw};
    use crate::Seed;

    #[test]
    fn a_redraw_changes_all_streams_of_its_thread() {
        let draws = |seed: u64| {
            let mut stream = Seed::new(3).stream();
            let first = stream.next_u64();
            redraw(seed);
            let second = stream.next_u64();
            OTHER.set(0);
            [first, second]
        };
        let mut stream = Seed::new(3).stream();
        let plain = [stream.next_u64(), stream.next_u64()];
        let (one, two) = (draws(1), draws(2));
        assert_eq!([one[0], two[0]], [plain[0]; 2]);
        assert!(one[1] != plain[1] && two[1] != plain[1] && one[1] != two[1]);
        assert_eq!(one, draws(1));
    }
}
