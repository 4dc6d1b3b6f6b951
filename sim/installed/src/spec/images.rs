//! Pins a system's container images to their digests, and makes sure that they are in the cache before a run.
//!
//! A tag can move to another image. The digests therefore go into the text of the system file, which every plan embeds,
//! so that a replay uses the same images.

use std::{collections::BTreeSet, fmt::Write as _, path::Path};

use harness::plan::field::quote;
use images::Store;

use super::{SystemError, SystemFile};

/// The directory in an image that contains its Antithesis test templates, each of which is a directory of test
/// commands.
pub const TEMPLATE_DIRECTORY: &str = "/opt/antithesis/test/v1";

/// Returns the names of all images that the nodes and the client use, including those to upgrade to.
pub fn names(system: &SystemFile) -> BTreeSet<&str> {
    let logins = system.nodes.iter().map(|node| &node.login).chain([&system.client.login]);
    logins.flat_map(|login| &login.container).flat_map(|container| &container.images).map(String::as_str).collect()
}

/// Returns the system file with an `[images]` table appended, which lists the current digest of each image. Plans then
/// replay with the same images, even if a tag moves.
///
/// If the file already pins all of its images, this only makes sure that they are cached. Pinning just some of them is
/// an error.
pub fn pin(system: SystemFile) -> Result<SystemFile, SystemError> {
    let mut lines = String::new();
    for name in names(&system).into_iter().filter(|name| !system.digests.contains_key(*name)) {
        let image = Store::of_user().find(name, Path::new(&system.directory))?;
        quote(name, &mut lines);
        writeln!(lines, " = \"{}\"", image.digest).expect("a String takes every write");
    }

    if lines.is_empty() {
        fetch(&system)?;
        return Ok(system);
    }
    if !system.digests.is_empty() {
        return Err(SystemError::SomeImagesUnpinned { lines });
    }
    let text = format!("{}\n\n[images]\n{lines}", system.text.trim_end());
    SystemFile::parse(&text, &system.directory).map_err(SystemError::after_edit)
}

/// Makes sure that the cache holds an intact copy of each of the system's images, with its pinned digest. Fails if an
/// image is not pinned.
pub fn fetch(system: &SystemFile) -> Result<(), SystemError> {
    for name in names(system) {
        let digest = system.digests.get(name).ok_or_else(|| SystemError::ImageUnpinned(name.to_owned()))?;
        Store::of_user().pinned(name, Path::new(&system.directory), digest)?;
    }
    Ok(())
}
