//! A small random number generator (SplitMix64). The model needs its own, because the shim cannot link other crates.

/// A deterministic stream of random numbers: the same seed always produces the same sequence.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Random(u64);

impl Random {
    /// Returns the stream for a seed.
    pub const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns the next 64 random bits.
    pub fn draw(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number below `count`, or zero if `count` is zero. Either way, it consumes one number.
    pub fn below(&mut self, count: u64) -> u64 {
        ((u128::from(self.draw()) * u128::from(count)) >> 64) as u64
    }

    /// Returns true with a probability of one in `count`. If `count` is zero, returns false and consumes no number.
    pub fn one_in(&mut self, count: u64) -> bool {
        count != 0 && self.below(count) == 0
    }

    /// Fills the slice with random bytes.
    pub fn fill(&mut self, bytes: &mut [u8]) {
        for chunk in bytes.chunks_mut(8) {
            let word = self.draw().to_le_bytes();
            chunk.copy_from_slice(&word[..chunk.len()]);
        }
    }
}

/// Generates a random (version 4) UUID as text with a trailing newline, as in `/proc/sys/kernel/random/uuid`.
pub fn uuid(random: &mut Random) -> [u8; 37] {
    /// The indexes of the hyphens in the text form of a UUID.
    const HYPHEN_POSITIONS: [usize; 4] = [8, 13, 18, 23];

    let mut bytes = [0; 16];
    random.fill(&mut bytes);
    // Set the version and the variant.
    bytes[6] = bytes[6] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;

    let mut text = [b'-'; 37];
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0x0f]);
    let digit_positions = (0..36).filter(|position| !HYPHEN_POSITIONS.contains(position));
    for (position, digit) in digit_positions.zip(digits) {
        text[position] = b"0123456789abcdef"[usize::from(digit)];
    }
    text[36] = b'\n';
    text
}
