//! Switches for mutation testing. A *mutation* is a small bug that the `mutator` program compiles into the store.
//!
//! The switches are global to the process, because a mutation can be in code that has no access to a node. A search can
//! also watch mutations that are off, to learn when one of them would first take effect.

use std::sync::{
    OnceLock,
    atomic::{AtomicU32, AtomicU64, Ordering::Relaxed},
};

/// The greatest number of a mutation. They count from 1.
pub const MOST: u32 = 4095;

static ON: AtomicU32 = AtomicU32::new(0);
static WATCHED: [AtomicU64; 64] = [const { AtomicU64::new(0) }; 64];
static WATCHER: OnceLock<fn(u32) -> bool> = OnceLock::new();

/// Whether a mutation acts here.
#[inline]
pub fn acts(number: u32) -> bool {
    ON.load(Relaxed) == number
        || WATCHED[number as usize / 64].load(Relaxed) >> (number % 64) & 1 != 0 && reached(number)
}

#[cold]
fn reached(number: u32) -> bool {
    WATCHED[number as usize / 64].fetch_and(!(1 << (number % 64)), Relaxed);
    WATCHER.get().is_some_and(|watcher| watcher(number))
}

/// Switches on one mutation, and all others off. Zero is none.
pub fn switch_on(number: u32) {
    ON.store(number, Relaxed);
}

/// Watches these mutations, and no others. `watcher` is called when one of them is reached for the first time,
/// and says whether it acts there.
pub fn watch(numbers: impl Iterator<Item = u32>, watcher: fn(u32) -> bool) {
    let _ = WATCHER.set(watcher);
    WATCHED.iter().for_each(|word| word.store(0, Relaxed));
    for number in numbers {
        WATCHED[number as usize / 64].fetch_or(1 << (number % 64), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watched_mutation_is_reached_once() {
        static REACHED: AtomicU32 = AtomicU32::new(0);
        watch([3, MOST].into_iter(), |number| REACHED.fetch_add(number, Relaxed) > 0);
        assert_eq!([3, 3, 4, MOST, MOST].map(acts), [false, false, false, true, false]);
        switch_on(4);
        assert_eq!([3, 4].map(acts), [false, true]);
        switch_on(0);
        assert!(!acts(4));
    }
}
