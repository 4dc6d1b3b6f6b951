//! Notices that a system file names a binary which cargo has not rebuilt since its sources changed.
//!
//! Reenact does not build servers, so its runs would say nothing about those changes.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::{SystemError, SystemFile, project_files};

/// Fails if the system file names a file in `/here/target` that is older than one of its sources.
pub fn require_current_binaries(system: &SystemFile) -> Result<(), SystemError> {
    let target = project_files::target_directory(&system.text, Path::new(&system.directory));
    let prefix = format!("{}/{}/", machine::HERE, project_files::OUTPUT_DIRECTORY);
    let ends_path = |c: char| !c.is_alphanumeric() && !"-_./".contains(c);
    let lines = system.text.lines().filter(|line| !line.trim_start().starts_with('#'));
    for rest in lines.flat_map(|line| line.split(&prefix).skip(1)) {
        let binary = target.join(rest.split(ends_path).next().unwrap_or(rest));
        if let Some(changed) = newer_source(&binary) {
            return Err(SystemError::StaleBinary { binary, changed });
        }
    }
    Ok(())
}

/// Reads the dependency file that cargo writes next to a binary, which has the line `BINARY: SOURCE SOURCE`.
fn newer_source(binary: &Path) -> Option<PathBuf> {
    let modified = |path: &Path| path.metadata().ok().filter(fs::Metadata::is_file)?.modified().ok();
    let built = modified(binary)?;
    let rule = fs::read_to_string(binary.with_extension("d")).ok()?.replace("\\ ", "\0");
    let (_, sources) = rule.lines().next()?.split_once(": ")?;
    let mut sources = sources.split(' ').map(|source| PathBuf::from(source.replace('\0', " ")));
    sources.find(|source| source.is_absolute() && modified(source) > Some(built))
}
