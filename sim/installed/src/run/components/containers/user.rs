//! Looks up a container's user and groups in the `/etc/passwd` and `/etc/group` of its image, as Docker does.

use std::fs;

use images::{Image, Kind};

use crate::spec::container::Container;

/// The column with the name of a user in `/etc/passwd`, or of a group in `/etc/group`.
const NAME_COLUMN: usize = 0;

/// The column with the numeric id of a user in `/etc/passwd`, or of a group in `/etc/group`.
const ID_COLUMN: usize = 2;

/// The column of `/etc/passwd` with the id of the user's primary group.
const PRIMARY_GROUP_COLUMN: usize = 3;

/// The column of `/etc/passwd` with the user's home directory.
const HOME_COLUMN: usize = 5;

/// The column of `/etc/group` with the comma-separated names of the group's members.
const MEMBERS_COLUMN: usize = 3;

/// A line of `/etc/passwd` or `/etc/group`, split at its colons.
type Record = Vec<String>;

/// The user as which the programs in a container run.
#[derive(Clone, Debug)]
pub struct User {
    /// The user id and the primary group id.
    pub owner: [u32; 2],
    /// The ids of the supplementary groups, including the primary one.
    pub groups: Vec<u32>,
    /// The home directory.
    pub home: String,
}

/// A user or group name that is neither in the image's `/etc/passwd` or `/etc/group`, nor a number.
#[derive(Debug, thiserror::Error)]
#[error("its image has no {kind} `{name}`; name one that it has, or a number")]
pub struct UnknownName {
    /// Either `user` or `group`.
    kind: &'static str,
    name: String,
}

impl User {
    /// Resolves the `USER` or `USER:GROUP` that the system file specifies, or else the image. The default is root.
    pub fn look_up(container: &Container, image: &Image) -> Result<Self, UnknownName> {
        let specified = container.user.as_ref().or(image.config.user.as_ref()).map_or("", String::as_str);
        let (user, explicit_group) = specified.split_once(':').unwrap_or((specified, ""));
        let user = if user.is_empty() { "0" } else { user };

        let user_records = read_records(image, "/etc/passwd");
        let group_records = read_records(image, "/etc/group");
        let user_record = find_record(&user_records, user);
        let user_field = |column: usize| user_record?.get(column).map(String::as_str);

        let primary_group =
            if explicit_group.is_empty() { user_field(PRIMARY_GROUP_COLUMN).unwrap_or("0") } else { explicit_group };
        let user_id = numeric_id(&user_records, user, "user")?;
        let group_id = numeric_id(&group_records, primary_group, "group")?;

        let mut groups = Vec::new();
        // An explicit group replaces the user's memberships.
        if explicit_group.is_empty() {
            for record in &group_records {
                if record[MEMBERS_COLUMN].split(',').any(|member| Some(member) == user_field(NAME_COLUMN)) {
                    groups.push(numeric_id(&group_records, &record[ID_COLUMN], "group")?);
                }
            }
        }
        for group in &container.groups {
            groups.push(numeric_id(&group_records, group, "group")?);
        }
        if !groups.contains(&group_id) {
            groups.push(group_id);
        }

        Ok(Self { owner: [user_id, group_id], groups, home: user_field(HOME_COLUMN).unwrap_or("/").to_owned() })
    }
}

/// Returns the first user or group that has this name or this numeric id.
fn find_record<'a>(records: &'a [Record], name_or_id: &str) -> Option<&'a Record> {
    records.iter().find(|record| record[NAME_COLUMN] == name_or_id || record[ID_COLUMN] == name_or_id)
}

/// Returns the id of the user or group `name`. A number is valid even if it has no record. `kind` is for the error.
fn numeric_id(records: &[Record], name: &str, kind: &'static str) -> Result<u32, UnknownName> {
    let id = find_record(records, name).map_or(name, |record| &record[ID_COLUMN]);
    id.parse().map_err(|_| UnknownName { kind, name: name.to_owned() })
}

/// Reads a colon-separated file such as `/etc/passwd` from an image. Lines with fewer than four fields are skipped, and
/// a missing or unreadable file counts as empty.
fn read_records(image: &Image, path: &str) -> Vec<Record> {
    let is_file = |path: &String| image.tree.get(path).is_some_and(|entry| matches!(entry.kind, Kind::File { .. }));
    let bytes = image.tree.resolve(path).filter(is_file).and_then(|path| fs::read(image.folder.join(&path[1..])).ok());
    String::from_utf8_lossy(&bytes.unwrap_or_default())
        .lines()
        .map(|line| line.split(':').map(str::to_owned).collect::<Record>())
        .filter(|record| record.len() > MEMBERS_COLUMN)
        .collect()
}
