//! Finds the user of a machine in the files of its image, as Docker does.

use std::fs;

use images::{Image, Kind};

use crate::spec::container::Container;

/// The user of a machine.
#[derive(Clone, Debug)]
pub struct User {
    /// The numbers of the user and of the group.
    pub owner: [u32; 2],
    /// The supplementary groups. The primary one is among them.
    pub groups: Vec<u32>,
    /// The home directory.
    pub home: String,
}

/// A user or a group that the image does not have.
#[derive(Debug, thiserror::Error)]
#[error("its image has no {what} `{name}`; name one that it has, or a number")]
pub struct UnknownName {
    what: &'static str,
    name: String,
}

impl User {
    /// The user that a machine names, or else its image.
    pub fn of(container: &Container, image: &Image) -> Result<Self, UnknownName> {
        let written = container.user.as_ref().or(image.config.user.as_ref()).map_or("", String::as_str);
        let (user, group) = written.split_once(':').unwrap_or((written, ""));
        let user = if user.is_empty() { "0" } else { user };
        let [users, groups] = ["/etc/passwd", "/etc/group"].map(|path| table(image, path));
        let row =
            |rows: &'_ [Vec<String>], name: &str| rows.iter().find(|row| row[0] == name || row[2] == name).cloned();
        let number = |rows: &[Vec<String>], name: &str, what: &'static str| {
            let number = row(rows, name).map_or_else(|| name.parse(), |row| row[2].parse());
            number.map_err(|_| UnknownName { what, name: name.to_owned() })
        };
        let own = row(&users, user).unwrap_or_default();
        let first = if group.is_empty() { own.get(3).map_or("0", String::as_str) } else { group };
        // A group after the colon replaces those of the user.
        let has_user = |row: &&Vec<String>| {
            group.is_empty() && row[3].split(',').any(|name| Some(name) == own.first().map(String::as_str))
        };
        let further = groups.iter().filter(has_user).map(|row| &row[2]).chain(&container.groups);
        let owner = [number(&users, user, "user")?, number(&groups, first, "group")?];
        let mut groups = further.map(|name| number(&groups, name, "group")).collect::<Result<Vec<_>, _>>()?;
        groups.extend(Some(owner[1]).filter(|primary| !groups.contains(primary)));
        Ok(Self { owner, groups, home: own.get(5).cloned().unwrap_or_else(|| "/".to_owned()) })
    }
}

/// The rows of a file such as `/etc/passwd`, each with at least four fields.
fn table(image: &Image, path: &str) -> Vec<Vec<String>> {
    let is_file = |path: &String| image.tree.get(path).is_some_and(|entry| matches!(entry.kind, Kind::File { .. }));
    let bytes = image.tree.resolve(path).filter(is_file).and_then(|path| fs::read(image.folder.join(&path[1..])).ok());
    let text = String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned();
    text.lines()
        .map(|line| line.split(':').map(str::to_owned).collect::<Vec<_>>())
        .filter(|row| row.len() >= 4)
        .collect()
}
