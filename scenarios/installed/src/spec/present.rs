//! Replaces what a plan pins by what is there now: the digests of its images, and the directories of its releases.

use std::{ops::Range, path::Path};

use harness::plan::{Fields, Vocabulary, field::quote, read_file};
use images::Store;

use super::{SystemError, SystemFile, paths};

/// A sentence for each image whose name now stands for another one.
pub fn moved_images(system: &SystemFile) -> Vec<String> {
    let moved = |(name, pinned): (&String, &String)| {
        let now = Store::of_user().find(name, Path::new(&system.folder)).ok().filter(|now| now.digest != *pinned)?;
        let pinned = short(pinned);
        let now = short(&now.digest);
        Some(format!("the image `{name}` is now {now}, but the plan has run {pinned}; --present runs the new one"))
    };
    system.digests.iter().filter_map(moved).collect()
}

/// A digest as Docker lists it.
fn short(digest: &str) -> String {
    digest.rsplit(':').next().unwrap_or_default().chars().take(12).collect()
}

/// The system with the present images, and with these directories in place of its own.
pub fn renewed(system: &SystemFile, path: Option<&Path>, upgrade: Option<&Path>) -> Result<SystemFile, SystemError> {
    let mut text = system.text.clone();
    for name in system.digests.keys() {
        let image = Store::of_user().find(name, Path::new(&system.folder))?;
        replace(&mut text, ["images", name], &image.digest);
    }
    let has_paths = system.paths.all().next().is_some();
    for (flag, key, folder) in [("--path", "first", path), ("--upgrade-path", "upgrade", upgrade)] {
        let Some(folder) = folder.filter(|_| has_paths) else { continue };
        let found = paths::programs_of(system, flag, folder)?;
        if !replace(&mut text, ["path", key], &found.to_string_lossy()) {
            return Err(SystemError::NoPathToReplace(flag));
        }
    }
    let system = SystemFile::read_text(&text, &system.folder, false).map_err(SystemError::changed)?;
    if has_paths || path.or(upgrade).is_none() { Ok(system) } else { paths::add(&system, path, upgrade) }
}

/// Gives a key of a table another text. Returns whether it exists.
fn replace(text: &mut String, [table, key]: [&str; 2], value: &str) -> bool {
    let find = |file: &Fields<'_, '_>| -> Option<Range<usize>> {
        let (_, spot) = file.spot(table)?.fields("").ok()?.spots().find(|(_, spot)| spot.key == key)?;
        Some(spot.value.span())
    };
    let Ok(Some(place)) = read_file(text, "the system file", &Vocabulary::default(), |file| Ok(find(file))) else {
        return false;
    };
    let mut quoted = String::new();
    quote(value, &mut quoted);
    text.replace_range(place, &quoted);
    true
}
