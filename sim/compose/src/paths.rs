//! Rewrites the relative paths in an included or extended file.
//!
//! Afterwards, all paths are relative to the same directory, so a later file can override any of them.

use std::path::Path;

use crate::{Node, Value, clean, mounts};

/// Lets the paths of a project begin at the folder `outer`. So far they begin at `own`. Its services must
/// have their long forms.
pub fn move_out(project: &mut Node, own: &Path, outer: &Path) {
    let way = own.strip_prefix(outer).unwrap_or(own);
    for (_, service) in project.entries_mut("services") {
        prefix(service.get_mut("extends").and_then(|extends| extends.get_mut("file")), way);
        for file in service.items_mut("env_file") {
            prefix(file.get_mut("path"), way);
        }
        for mount in service.items_mut("volumes") {
            if mount.get("type").is_some_and(|kind| kind.text() == Ok("bind")) {
                prefix(mount.get_mut("source"), way);
            }
        }
    }
    for table in ["secrets", "configs"] {
        project.entries_mut(table).for_each(|(_, entry)| prefix(entry.get_mut("file"), way));
    }
    for options in project.entries_mut("volumes").filter_map(|(_, volume)| volume.get_mut("driver_opts")) {
        if options.get("o").is_some_and(|flags| flags.text().is_ok_and(mounts::binds)) {
            prefix(options.get_mut("device"), way);
        }
    }
}

fn prefix(path: Option<&mut Node>, way: &Path) {
    if let Some(Node { value: Value::Text(text) | Value::Literal(text), .. }) = path
        && !text.is_empty()
        && !text.starts_with('~')
    {
        *text = clean(&way.join(&text)).to_string_lossy().into_owned();
    }
}
