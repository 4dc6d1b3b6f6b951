//! A small random stream (SplitMix64), because the kernel model can use no crate.

/// A stream of random numbers. The same seed gives the same numbers.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Random(u64);

impl Random {
    /// The stream of a seed.
    pub const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// The next number.
    pub fn draw(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    /// A number below `count`, or zero if `count` is zero.
    pub fn below(&mut self, count: u64) -> u64 {
        ((u128::from(self.draw()) * u128::from(count)) >> 64) as u64
    }

    /// True once in `count` calls on average, and never if `count` is zero.
    pub fn one_in(&mut self, count: u64) -> bool {
        count != 0 && self.below(count) == 0
    }

    /// Fills the slice with random bytes.
    pub fn fill(&mut self, bytes: &mut [u8]) {
        for chunk in bytes.chunks_mut(8) {
            let drawn = self.draw().to_le_bytes();
            chunk.copy_from_slice(&drawn[..chunk.len()]);
        }
    }
}

/// A random number in the form of a UUID, with the end of the line.
pub fn uuid(random: &mut Random) -> [u8; 37] {
    let (mut bytes, mut text) = ([0; 16], [b'-'; 37]);
    random.fill(&mut bytes);
    (bytes[6], bytes[8]) = (bytes[6] & 15 | 0x40, bytes[8] & 0x3f | 0x80);
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    let places = (0..36).filter(|place| ![8, 13, 18, 23].contains(place));
    for (place, digit) in places.zip(digits) {
        text[place] = b"0123456789abcdef"[usize::from(digit)];
    }
    text[36] = b'\n';
    text
}
