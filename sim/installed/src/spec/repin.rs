//! Points a saved plan at the host's current images and releases.
//!
//! A plan pins the digests of its images and the directories of its releases. To test a fix, the user replays it with
//! `--present`, `--path` or `--upgrade-path`, and this module replaces those values in the plan's system file.

use std::{ops::Range, path::Path};

use harness::plan::{Fields, field::quoted};
use images::Store;

use super::{
    SystemError, SystemFile, flat, paths,
    read::{parse_toml, table_entries},
};

/// Returns a message for each image whose name resolves to a different digest on this host than the one that the system
/// file pins. Images that the host lacks are skipped.
pub fn outdated_image_messages(system: &SystemFile) -> Vec<String> {
    let mut messages = Vec::new();
    for (name, pinned) in &system.digests {
        let Ok(current) = Store::of_user().find(name, Path::new(&system.directory)) else { continue };
        if current.digest == *pinned {
            continue;
        }
        let pinned = short_digest(pinned);
        let now = short_digest(&current.digest);
        messages.push(format!(
            "the image `{name}` is now {now}, but the plan has run {pinned}; --present runs the new one"
        ));
    }
    messages
}

/// Abbreviates an image digest to its first twelve hex digits, as Docker does in its lists.
fn short_digest(digest: &str) -> String {
    digest.rsplit(':').next().unwrap_or_default().chars().take(12).collect()
}

/// Returns a copy of the system file that pins the host's current digest for each image, and that uses the directories
/// given to `--path` and `--upgrade-path`, if any.
///
/// If the file names no release directory, the flags add a `[path]` table. Otherwise, a flag can only replace a
/// directory that the table already has.
pub fn to_current(system: &SystemFile, path: Option<&Path>, upgrade: Option<&Path>) -> Result<SystemFile, SystemError> {
    let mut text = system.text.clone();
    for name in system.digests.keys() {
        let image = Store::of_user().find(name, Path::new(&system.directory))?;
        replace_value(&mut text, "images", name, &image.digest);
    }

    let has_paths = system.paths.directories().next().is_some();
    if has_paths {
        for (flag, key, directory) in [("--path", "first", path), ("--upgrade-path", "upgrade", upgrade)] {
            let Some(directory) = directory else { continue };
            let resolved = paths::resolve_release_directory(system, flag, directory)?;
            if !replace_value(&mut text, "path", key, &resolved.to_string_lossy()) {
                return Err(SystemError::NoPathToReplace(flag));
            }
        }
    }

    let system = SystemFile::parse_for_plan(&text, &system.directory).map_err(SystemError::after_edit)?;
    if !has_paths && (path.is_some() || upgrade.is_some()) {
        return paths::append_table(&system, path, upgrade);
    }
    Ok(system)
}

/// Returns `current` with the `time` and `recovery` of a plan's `saved` system file, and a sentence for each of them
/// that differed. The plan's steps and its failure rate are valid only for those.
pub fn with_timing_of(current: &SystemFile, saved: &SystemFile) -> (SystemFile, Vec<String>) {
    let mut system = current.clone();
    let mut sentences = Vec::new();
    for (key, now, wanted) in
        [("time", current.limits.time, saved.limits.time), ("recovery", current.limits.recovery, saved.limits.recovery)]
    {
        if now != wanted
            && let Some(edited) = with_run_key(&system, key, &wanted.to_string())
        {
            system = edited;
            sentences.push(format!("the plan keeps its own `run.{key}` of {wanted}"));
        }
    }
    (system, sentences)
}

/// Returns a copy of the system file in which `[run]` sets `key`. Returns `None` if the table is written in a way that
/// this cannot extend. The key then counts as a changed setting.
fn with_run_key(system: &SystemFile, key: &str, value: &str) -> Option<SystemFile> {
    let parse = |text: &String| SystemFile::parse(text, &system.directory).ok();
    let mut text = system.text.clone();
    if replace_value(&mut text, "run", key, value) {
        return parse(&text);
    }
    let entry = format!("{key} = {}", quoted(value));
    let edits = [
        format!("{text}\n[run]\n{entry}\n"),
        format!("run.{entry}\n{text}"),
        format!("\n{text}").replacen("\n[run]", &format!("\n[run]\n{entry}"), 1),
        text.replacen("run = {", &format!("run = {{ {entry},"), 1),
    ];
    edits.iter().filter_map(parse).find(|edited| flat::flatten(&edited.text).contains_key(&format!("run.{key}")))
}

/// Sets `key` in the top-level table `table` to the string `value`, by editing the TOML `text` in place. Returns false,
/// and changes nothing, if the key does not exist.
fn replace_value(text: &mut String, table: &str, key: &str, value: &str) -> bool {
    let find_span = |file: &Fields<'_, '_>| -> Option<Range<usize>> {
        table_entries(file, table).find(|spot| spot.key == key).map(|spot| spot.value.span())
    };
    let Ok(Some(span)) = parse_toml(text, |file| Ok(find_span(file))) else { return false };
    text.replace_range(span, &quoted(value));
    true
}
