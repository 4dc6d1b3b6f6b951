//! Finds out which features of the simulated CPU the host's CPU has.
//!
//! Programs run on the real CPU, so they are shown only the features that both have. An old host can therefore still
//! run them, but its traces may differ from those of other hosts.

use std::arch::x86_64::{__cpuid, __cpuid_count};

use crate::kernel::processor::{FEATURE_WORDS, FEATURES};

/// The first extended `cpuid` leaf. It returns the highest extended leaf, as leaf 0 does for the basic ones.
const EXTENDED_LEAVES: u32 = 1 << 31;

/// Returns the name of each optional feature of the simulated CPU, and whether the host's CPU has it.
pub fn features() -> impl Iterator<Item = (&'static str, bool)> {
    let words = feature_words();
    FEATURES.into_iter().map(move |(name, word, bit)| (name, words[word] >> bit & 1 != 0))
}

/// Returns the `cpuid` feature bits that programs see: those of the simulated CPU that the host's CPU also has.
pub fn feature_words() -> [u32; FEATURE_WORDS.len()] {
    let host_words = FEATURE_WORDS.map(|(leaf, register)| {
        let result = __cpuid_count(leaf, 0);
        let highest_leaf = __cpuid(leaf & EXTENDED_LEAVES).eax;
        if highest_leaf < leaf { 0 } else { [result.eax, result.ebx, result.ecx, result.edx][register] }
    });
    let mut words = [0; _];
    for (_, word, bit) in FEATURES {
        words[word] |= host_words[word] & (1 << bit);
    }
    words
}
