//! Notices that a system file uses a binary which cargo has not rebuilt since its sources changed.

use std::path::Path;

use harness::sources::{self, StaleBinary};

use super::{SystemFile, project_files};

/// Fails if a file in `/here/target` that the system file names, or a binary of a `Cluster`, is older than a source.
pub fn require_current_binaries(system: &SystemFile) -> Result<(), StaleBinary> {
    let directory = Path::new(&system.directory);
    let target = project_files::target_directory(&system.text, directory);
    let prefix = format!("{}/{}/", machine::HERE, project_files::OUTPUT_DIRECTORY);
    let ends_path = |c: char| !c.is_alphanumeric() && !"-_./".contains(c);
    let lines = system.text.lines().filter(|line| !line.trim_start().starts_with('#'));
    for rest in lines.flat_map(|line| line.split(&prefix).skip(1)) {
        sources::require_current(&target.join(rest.split(ends_path).next().unwrap_or(rest)))?;
    }
    sources::require_all_listed_current(directory)
}
