//! The simulated CPU, and the patches that the shim applies to mapped code.
//!
//! Programs pick their code paths by the results of `cpuid`, so every host must give the same ones: x86-64-v3 cores
//! with AES and PCLMULQDQ. It has neither `rdrand` nor transactional memory, which would make runs random.
//!
//! To intercept `cpuid` and a few other instructions, the harness scans each executable file once, and stores a list of
//! byte patches here. The shim's `mapped_code` module applies them to every private mapping of that file.

/// The size of the `xsave` area that `cpuid` reports. The real CPU decides which registers `xsave` writes, so this is
/// the size with AVX-512, although programs do not see that feature. For the same reason, `xsavec` is not advertised.
const XSAVE_AREA_BYTES: u32 = 2696;

/// The maximum number of files whose code patches are cached at a time.
const SCANNED_FILES_MAX: usize = 4096;

/// The maximum number of patched bytes that are cached at a time, for all files together.
pub(crate) const PATCHES_MAX: usize = 1 << 16;

/// The simulated CPU's baseline features, such as MMX and SSE2: the bits in edx of `cpuid` leaf 1, which are also the
/// value of `AT_HWCAP`.
pub const OLD_FEATURES: u32 = 0x078b_fbff;

/// The `cpuid` results that hold the [`FEATURES`] bits. Each is a leaf and a register, from 0 for eax to 3 for edx.
pub const FEATURE_WORDS: [(u32, usize); 3] = [(1, 2), (7, 1), (0x8000_0001, 2)];

/// The simulated CPU's features beyond the baseline in [`OLD_FEATURES`]. Each has its name in `/proc/cpuinfo`, its
/// index in [`FEATURE_WORDS`] and its bit number.
pub const FEATURES: [(&str, usize, u32); 19] = [
    ("pni", 0, 0),
    ("pclmulqdq", 0, 1),
    ("ssse3", 0, 9),
    ("fma", 0, 12),
    ("cx16", 0, 13),
    ("sse4_1", 0, 19),
    ("sse4_2", 0, 20),
    ("movbe", 0, 22),
    ("popcnt", 0, 23),
    ("aes", 0, 25),
    ("xsave", 0, 26),
    ("osxsave", 0, 27),
    ("avx", 0, 28),
    ("f16c", 0, 29),
    ("bmi1", 1, 3),
    ("avx2", 1, 5),
    ("bmi2", 1, 8),
    ("lahf_lm", 2, 0),
    ("abm", 2, 5),
];

/// `mov esi, 1`: the first instruction of glibc's `pthread_mutex_unlock`.
pub const UNLOCK: [u8; 5] = [0xbe, 1, 0, 0, 0];

/// [`UNLOCK`] with `int 0xa3` written over its start, so that an unlock traps into the shim's `unlocks` module.
pub const UNLOCK_MARK: [u8; 5] = [0xcd, 0xa3, 0, 0, 0];

/// Identifies a file and its version, by its device, inode, size and ctime.
pub type Key = [u64; 4];

/// A one-byte patch to a file's code: the file offset, and the new byte.
pub type Change = (u32, u8);

/// An executable or library that the harness has scanned for instructions to patch.
#[repr(C)]
struct ScannedFile {
    key: Key,
    /// The start and end of the file's patches in [`Processor::patches`].
    patch_range: [usize; 2],
}

/// The features of the simulated CPU, and a cache of the code patches for mapped files. The cache is empty when zeroed.
#[repr(C)]
pub struct Processor {
    /// The feature bits that programs see in each of the [`FEATURE_WORDS`]: all [`FEATURES`] that the real CPU has.
    pub features: [u32; FEATURE_WORDS.len()],
    /// The file that the running thread is asking the harness to scan, and that thread's descriptor for it.
    pub question: (Key, i32),
    /// The number of CPUs besides the first. They only size thread pools, because one thread runs at a time.
    pub extra_cpus: u32,
    /// The programs of this many machines may use those CPUs.
    pub hosts_with_extra_cpus: u32,
    files_used: usize,
    patches_used: usize,
    files: [ScannedFile; SCANNED_FILES_MAX],
    patches: [Change; PATCHES_MAX],
}

impl Processor {
    /// Emulates `cpuid`. `leaf` and `subleaf` are the inputs in eax and ecx. Returns eax, ebx, ecx and edx.
    pub fn describe(&self, leaf: u32, subleaf: u32) -> [u32; 4] {
        let ascii = |text: &[u8; 4]| u32::from_le_bytes(*text);
        let cpus = self.extra_cpus + 1;
        let has_several = u32::from(cpus > 1) << 28;
        let cores = self.extra_cpus << 26;
        match (leaf, subleaf) {
            // The highest basic leaf, and the vendor.
            (0, _) => [0xd, ascii(b"Genu"), ascii(b"ntel"), ascii(b"ineI")],
            // The model is Haswell.
            (1, _) => [0x306f2, cpus << 16 | 0x800, self.features[0], OLD_FEATURES | has_several],
            // Leaf 2 refers to leaf 4 for the caches: two L1 caches of 32 KiB, 256 KiB of L2 and 8 MiB of L3.
            (2, _) => [0xff01, 0, 0, 0],
            (4, 0 | 1) => [cores | (0x121 + subleaf), 0x01c0_003f, 0x3f, 0],
            (4, 2) => [cores | 0x143, 0x01c0_003f, 0x1ff, 0],
            (4, 3) => [cores | self.extra_cpus << 14 | 0x163, 0x03c0_003f, 0x1fff, 0],
            (7, 0) => [0, self.features[1], 0, 0],
            // The topology: each core has one thread.
            (0xb, 0) => [0, 1, 0x100, 0],
            (0xb, 1) => [cpus.next_power_of_two().ilog2(), cpus, 0x201, 0],
            // `xsave` covers the x87, SSE and AVX state. Subleaf 2 gives the size and offset of the AVX part.
            (0xd, 0) => [7, XSAVE_AREA_BYTES, XSAVE_AREA_BYTES, 0],
            (0xd, 2) => [256, 576, 0, 0],
            // The highest extended leaf.
            (0x8000_0000, _) => [0x8000_0008, 0, 0, 0],
            (0x8000_0001, _) => [0, 0, self.features[2], 0x2810_0800],
            // The brand string.
            (0x8000_0002, _) => [ascii(b"simu"), ascii(b"late"), ascii(b"d\0\0\0"), 0],
            // The L2 cache.
            (0x8000_0006, _) => [0, 0, 0x0100_6040, 0],
            // The time stamp counter has a constant rate.
            (0x8000_0007, _) => [0, 0, 0, 0x100],
            // Physical addresses have 46 bits, and virtual ones 48.
            (0x8000_0008, _) => [0x302e, 0, 0, 0],
            _ => [0; 4],
        }
    }

    /// Returns the byte patches for an executable or library, such as those that make `cpuid` fault. Returns `None` if
    /// they are not cached, in which case the harness has to scan the file.
    pub fn changes_of(&self, key: Key) -> Option<&[Change]> {
        let file = self.files.iter().take(self.files_used).find(|file| file.key == key)?;
        let [begin, end] = file.patch_range;
        self.patches.get(begin..end)
    }

    /// Stores the harness's response: the byte patches for the file in [`Processor::question`]. If they do not fit,
    /// this evicts all other files first, and then drops any patches beyond the capacity of the whole cache.
    pub fn answer(&mut self, patches: &[Change]) {
        let patches = &patches[..patches.len().min(PATCHES_MAX)];
        if self.files_used == SCANNED_FILES_MAX || self.patches_used + patches.len() > PATCHES_MAX {
            self.files_used = 0;
            self.patches_used = 0;
        }

        let begin = self.patches_used;
        let end = begin + patches.len();
        self.patches[begin..end].copy_from_slice(patches);
        self.patches_used = end;

        let (key, _descriptor) = self.question;
        self.files[self.files_used] = ScannedFile { key, patch_range: [begin, end] };
        self.files_used += 1;
    }
}
