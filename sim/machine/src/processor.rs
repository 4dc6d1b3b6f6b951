//! The real processor, compared with the simulated one.

use std::arch::x86_64::{__cpuid, __cpuid_count};

use crate::kernel::processor::{FEATURE_WORDS, FEATURES};

/// The features of the simulated processor, and whether the real one has each. Programs do not see the others, so an
/// old computer can run them, but with other traces.
pub fn features() -> impl Iterator<Item = (&'static str, bool)> {
    let words = words();
    FEATURES.into_iter().map(move |(name, word, bit)| (name, words[word] >> bit & 1 != 0))
}

/// The bits of the features that programs see.
pub fn words() -> [u32; FEATURE_WORDS.len()] {
    let real = FEATURE_WORDS.map(|(leaf, register)| {
        let found = __cpuid_count(leaf, 0);
        if __cpuid(leaf & 1 << 31).eax < leaf { 0 } else { [found.eax, found.ebx, found.ecx, found.edx][register] }
    });
    let mut words = [0; _];
    FEATURES.into_iter().for_each(|(_, word, bit)| words[word] |= real[word] & 1 << bit);
    words
}
