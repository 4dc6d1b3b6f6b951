//! Pins the images of a system by their digests, and makes sure that a run has them.

use std::{collections::BTreeSet, fmt::Write as _, path::Path};

use harness::plan::field::quote;
use images::Store;

use super::{SystemError, SystemFile};

/// The directory of test templates.
pub const TEMPLATES: &str = "/opt/antithesis/test/v1";

/// The names of all images of a system.
pub fn names(system: &SystemFile) -> BTreeSet<&str> {
    let logins = system.nodes.iter().map(|node| &node.login).chain([&system.client.login]);
    logins.flat_map(|login| &login.container).flat_map(|container| &container.images).map(String::as_str).collect()
}

/// The system with the present digest of each image in its text, which plans contain.
pub fn pinned(system: SystemFile) -> Result<SystemFile, SystemError> {
    let mut lines = String::new();
    for name in names(&system).into_iter().filter(|name| !system.digests.contains_key(*name)) {
        let image = Store::of_user().find(name, Path::new(&system.folder))?;
        quote(name, &mut lines);
        writeln!(lines, " = \"{}\"", image.digest).expect("a String takes every write");
    }
    if lines.is_empty() {
        return fetch(&system).map(|()| system);
    }
    if !system.digests.is_empty() {
        return Err(SystemError::SomeImagesUnpinned { lines });
    }
    let text = format!("{}\n\n[images]\n{lines}", system.text.trim_end());
    SystemFile::parse(&text, &system.folder).map_err(SystemError::changed)
}

/// Makes sure that the cache has each image of a system, undamaged.
pub fn fetch(system: &SystemFile) -> Result<(), SystemError> {
    for name in names(system) {
        let digest = system.digests.get(name);
        let digest = digest.ok_or_else(|| SystemError::ImageUnpinned(name.to_owned()))?;
        Store::of_user().pinned(name, Path::new(&system.folder), digest)?;
    }
    Ok(())
}
