//! An image's file list. It records each file's owner, because an unprivileged user cannot `chown` the unpacked files.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Linux follows at most so many links in one path.
const LINKS_MAX: usize = 40;

/// Files by path. A path begins with `/`, and the root is the empty text.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Tree(pub(crate) BTreeMap<String, Entry>);

/// A file, a folder or a link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Its kind.
    pub kind: Kind,
    /// Its permissions.
    pub mode: u32,
    /// Its user and its group.
    pub owner: [u32; 2],
    /// The time of its last change, in seconds since 1970.
    pub modified_s: u32,
}

/// The kind of an entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// A folder.
    Folder,
    /// A file.
    File {
        /// Its length.
        bytes: u64,
        /// The number of its contents, which hard links share.
        number: u32,
    },
    /// A symbolic link, with its target.
    Link(String),
}

impl Tree {
    /// The entry with a path that has no link in it.
    pub fn get(&self, path: &str) -> Option<&Entry> {
        self.0.get(path)
    }

    /// Everything below a folder, at any depth.
    pub fn below<'a>(&'a self, folder: &str) -> impl Iterator<Item = (&'a str, &'a Entry)> + use<'a> {
        // `0` is the character after `/`.
        self.0.range(format!("{folder}/")..format!("{folder}0")).map(|(path, entry)| (&path[..], entry))
    }

    /// Follows the links of a path, as a program with this root does. The result need not exist. `None` if the links
    /// form a loop.
    pub fn resolve(&self, path: &str) -> Option<String> {
        let (mut resolved, mut links) = (String::new(), 0);
        let mut rest: Vec<&str> = path.rsplit('/').collect();
        while let Some(part) = rest.pop() {
            let length = resolved.len();
            match part {
                "" | "." => continue,
                ".." => resolved.truncate(resolved.rfind('/').unwrap_or(0)),
                name => resolved.extend(["/", name]),
            }
            if let Some(Entry { kind: Kind::Link(target), .. }) = self.0.get(&resolved) {
                links += 1;
                if links > LINKS_MAX {
                    return None;
                }
                resolved.truncate(if target.starts_with('/') { 0 } else { length });
                rest.extend(target.rsplit('/'));
            }
        }
        Some(resolved)
    }
}
