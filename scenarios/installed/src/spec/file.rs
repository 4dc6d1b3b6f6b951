//! Finds and reads the system file that a command names.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::Read as _,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use harness::{System as _, cli::output::hint, plan::is_plan};

use super::{Installed, SystemError, SystemFile, compose, images, settings::Variables};

/// The longest system file, in bytes. Each plan contains it.
const BYTES_MAX: u64 = 1 << 20;

/// Whether an argument stands for a system file, and not for a scenario or a program. The file need not exist.
pub fn is_named(name: &Path) -> bool {
    let is_toml = name.extension().is_some_and(|ending| ending.eq_ignore_ascii_case("toml"));
    is_toml
        || compose::is_named(name)
        || fs::metadata(name).is_ok_and(|file| !file.is_file() || file.permissions().mode() & 0o111 == 0)
}

/// Reads a system file.
pub fn read(path: &Path) -> Result<SystemFile, SystemError> {
    if path.is_dir() {
        return Err(SystemError::IsDirectory(path.to_owned()));
    }
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes));
    read.map_err(|error| SystemError::Unreadable { path: path.to_owned(), error })?;
    if bytes.len() as u64 > BYTES_MAX {
        return Err(SystemError::TooLong { path: path.to_owned(), bytes_max: BYTES_MAX });
    }
    let text = String::from_utf8(bytes).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        SystemError::NotText { path: path.to_owned(), line: 1 + valid.iter().filter(|byte| **byte == b'\n').count() }
    })?;
    // Editors add byte order marks and carriage returns. A plan must be the same as that of a clean file.
    let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
    if is_plan(&text) {
        return Err(SystemError::IsPlan { path: path.to_owned(), program: Installed::command() });
    }
    let folder = folder_of(path);
    let mistake = |error| SystemError::Mistake { path: path.to_owned(), text: text.clone(), error: Box::new(error) };
    let plain = || SystemFile::parse(&text, &folder.to_string_lossy()).map_err(mistake);
    let system = match compose::is_named(path) {
        // Compose reads the files beside a link, not those beside its target.
        true => {
            compose::of_compose_file(path, path.parent().filter(|own| *own != Path::new("")).unwrap_or(Path::new(".")))?
        }
        false => compose::of_system_file(path, &text, &folder).unwrap_or_else(plain)?,
    };
    hint_at_empty_choices(&system);
    images::pinned(system)
}

/// Prints a hint for each choice that the command `once` uses, but `env` lacks. `once` gets only the variables of
/// `env`, so the choice is empty there.
fn hint_at_empty_choices(system: &SystemFile) {
    let mut empty = BTreeSet::new();
    for node in &system.nodes {
        let used = node.once.iter().flat_map(|text| text.split('$').skip(1)).map(|rest| rest.trim_start_matches('{'));
        let used = used.filter_map(|rest| rest.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next());
        let has = |all: &Variables, name: &str| all.iter().any(|(own, _)| own == name);
        let used = used.filter(|name| has(&system.choices, name) && !has(&node.login.env, name));
        empty.extend(used.map(|name| (&node.kind, name)));
    }
    for (kind, name) in empty {
        hint(&format!("`{name}` is empty in `once` of `{kind}`; add `{name} = \"${name}\"` to `env` of that node"));
    }
}

/// The directory with the scripts of a system file. For a link, it is that of the target. It stays relative if it can,
/// so that plans also work in another checkout.
fn folder_of(path: &Path) -> PathBuf {
    if !path.is_file() {
        return ".".into();
    }
    let mut file = path.to_owned();
    // The kernel has just followed these links, so they form no loop.
    while let Ok(target) = fs::read_link(&file) {
        file = file.with_file_name("").join(target);
    }
    file.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new(".")).to_owned()
}
