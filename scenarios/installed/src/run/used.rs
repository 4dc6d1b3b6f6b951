//! The state of a failing run: its disks, and the files that it has used, under the names that its plan keeps.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use machine::{HERE, disk::Image};
use serde::{Deserialize, Serialize};

use crate::spec::Description;

/// The disks at the end of a run that failed.
#[derive(Serialize, Deserialize)]
pub struct State {
    /// The plan.
    pub plan: String,
    /// The disk of each machine.
    pub disks: BTreeMap<String, Image>,
    /// The names of the files that the run has used.
    #[serde(default)]
    pub used: Vec<String>,
}

/// The names for some paths. Several modules of one folder become one name, such as `/usr/lib/python3/json/*.py`, which
/// keeps plans short. Programs, libraries, and the files beside the system file have names of their own.
pub fn names(paths: Vec<PathBuf>) -> Vec<String> {
    let mut groups = BTreeMap::<PathBuf, BTreeSet<PathBuf>>::new();
    for path in paths.into_iter().map(source) {
        let ending = path.extension().and_then(|ending| ending.to_str());
        let is_module = |ending: &&str| ending.bytes().all(|byte| byte.is_ascii_alphabetic()) && *ending != "so";
        let group = match ending.filter(is_module) {
            Some(ending) if path.parent() != Some(Path::new(HERE)) => path.with_file_name(format!("*.{ending}")),
            _ => path.clone(),
        };
        groups.entry(group).or_default().insert(path);
    }
    let name = |(group, mut paths): (PathBuf, BTreeSet<PathBuf>)| match paths.pop_first() {
        Some(only) if paths.is_empty() => only,
        _ => group,
    };
    groups.into_iter().filter_map(|group| name(group).into_os_string().into_string().ok()).collect()
}

/// Python compiles its modules on each computer anew, so the source stands for them.
fn source(path: PathBuf) -> PathBuf {
    let folder = path.parent().filter(|folder| folder.ends_with("__pycache__"));
    let module = path.file_name().and_then(|name| name.to_str()?.split('.').next());
    folder.zip(module).map_or(path.clone(), |(folder, module)| folder.with_file_name(format!("{module}.py")))
}

/// The names in the state of a failure.
pub fn of_state(state: &str) -> Vec<String> {
    #[derive(Deserialize)]
    struct State {
        used: Vec<String>,
    }
    serde_json::from_str(state).map(|State { used }| used).unwrap_or_default()
}

/// The place of a name on this computer.
pub fn place(system: &Description, name: &str) -> PathBuf {
    Path::new(name).strip_prefix(HERE).map_or(name.into(), |inside| Path::new(&system.folder).join(inside))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modules_of_one_folder_share_a_name() {
        let paths = "/here/a.py /here/b.py /lib/a.so /lib/b.so /lib/c.so.6 /py/__pycache__/a.cpython-311.pyc /py/b.py \
                     /py/json/__pycache__/a.cpython-311.pyc";
        let found = names(paths.split(' ').map(PathBuf::from).collect());
        assert_eq!(found.join(" "), "/here/a.py /here/b.py /lib/a.so /lib/b.so /lib/c.so.6 /py/*.py /py/json/a.py");
    }
}
