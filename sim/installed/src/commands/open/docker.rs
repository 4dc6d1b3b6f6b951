//! Builds the `docker run` command that `open` prints for a machine with a container image.
//!
//! `open` does not start containers itself. The command mounts the files that a failing run left behind as volumes.

use std::{collections::BTreeMap, path::Path};

use harness::called::word;
use images::Store;

use crate::spec::{SystemFile, container::MountSource};

/// Returns the shell-quoted `docker run` command for the node with index `node_index`, whose simulated disk was
/// extracted into `disk`. The container gets no network.
///
/// Panics if the node has no image.
pub fn run_command(system: &SystemFile, node_index: usize, disk: &Path) -> String {
    let node = &system.nodes[node_index];
    let container = node.login.container.as_ref().expect("the node has an image");
    let digest = system.digests.get(&container.images[0]).unwrap_or(&container.images[0]);
    let image = Store::of_user().cached(digest);

    let mut words: Vec<String> = "docker run --rm --network none --hostname".split(' ').map(str::to_owned).collect();
    words.push(container.hostname.clone().unwrap_or_else(|| node.name.clone()));

    // The volumes that the image declares have no source. A mount in the system file overrides such a volume.
    let image_volumes = image.iter().flat_map(|image| image.config.volumes.iter().flat_map(BTreeMap::keys));
    let mut mounts: BTreeMap<&String, Option<&MountSource>> = image_volumes.map(|target| (target, None)).collect();
    mounts.extend(container.mounts.iter().map(|mount| (&mount.target, Some(&mount.source))));
    for (target, source) in mounts {
        let resolved = image.as_ref().and_then(|image| image.tree.resolve(target)).unwrap_or_else(|| target.clone());
        let extracted = disk.join(resolved.trim_start_matches('/'));
        words.extend(mount_option(system, target, source, &extracted));
    }

    for (name, value) in &container.env {
        words.extend(["--env".to_owned(), format!("{name}={value}")]);
    }
    if let Some(user) = &container.user {
        words.extend(["--user".to_owned(), user.clone()]);
    }
    if let Some(directory) = &container.working_directory {
        words.extend(["--workdir".to_owned(), directory.clone()]);
    }

    // `--entrypoint` takes only the program. The rest of the entrypoint goes after the image, before the command.
    let mut entrypoint = container.entrypoint.iter().flatten().cloned();
    if container.entrypoint.is_some() {
        words.push(format!("--entrypoint={}", entrypoint.next().unwrap_or_default()));
    }
    words.push(digest.clone());
    words.extend(entrypoint);

    // The command is either a JSON array of arguments, or a line for the shell.
    match serde_json::from_str::<Vec<String>>(&node.command) {
        Ok(arguments) => words.extend(arguments),
        Err(_) => words.extend(["/bin/sh", "-c", &node.command].map(str::to_owned)),
    }

    let quoted: Vec<String> = words.iter().map(|text| word(Path::new(text))).collect();
    quoted.join(" ")
}

/// Returns the `docker run` option, and its value, that mounts something at `target` in the container. `extracted` is
/// the corresponding path in the extracted disk, which is what gets mounted in most cases. `source` is `None` for a
/// volume that the image itself declares.
fn mount_option(system: &SystemFile, target: &str, source: Option<&MountSource>, extracted: &Path) -> [String; 2] {
    let is_missing_or_empty_directory =
        extracted.read_dir().map_or(!extracted.is_file(), |mut entries| entries.next().is_none());
    match source {
        Some(MountSource::Memory) => ["--tmpfs".to_owned(), target.to_owned()],
        // Large and read-only host files are not copied to the simulated disk, so mount the originals.
        Some(MountSource::Path(path))
            if is_missing_or_empty_directory || extracted.metadata().is_ok_and(|file| file.len() == 0) =>
        {
            let original = std::path::absolute(Path::new(&system.directory).join(path)).unwrap_or_default();
            ["--volume".to_owned(), format!("{}:{target}:ro", original.display())]
        }
        _ => {
            let extracted = std::path::absolute(extracted).unwrap_or_default();
            ["--volume".to_owned(), format!("{}:{target}", extracted.display())]
        }
    }
}
