//! Identifies this release and this build of Reenact.

use std::{
    fs::File,
    io::{BufRead as _, BufReader},
};

use xxhash_rust::xxh3::Xxh3;

/// The release number that `--version` prints and saved plans record.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// The buffer size for hashing the executable. Reading it into memory all at once would cost more than a small run.
const HASH_BUFFER_BYTES: usize = 1 << 16;

/// Identifies this build of Reenact by its release number and a hash of its executable. Saved plans and corpora record
/// this text, because trace steps and trace hashes are comparable only within one build.
///
/// This reads the whole executable, so call it lazily if a command may not need the result.
pub fn build_id() -> String {
    let mut hash = Xxh3::new();
    if let Ok(file) = File::open("/proc/self/exe") {
        let mut executable = BufReader::with_capacity(HASH_BUFFER_BYTES, file);
        while let Ok(bytes @ [_, ..]) = executable.fill_buf() {
            let length = bytes.len();
            hash.update(bytes);
            executable.consume(length);
        }
    }
    format!("{} {:016x}", RELEASE, hash.digest())
}
