//! The command with which Docker starts the image of a machine on the files that a failure has left.

use std::{collections::BTreeMap, path::Path};

use harness::cli::called::word;
use images::Store;

use crate::spec::{SystemFile, container::Source};

/// The command for a node whose disk is in `disk`.
pub fn command(system: &SystemFile, node: usize, disk: &Path) -> String {
    let own = &system.nodes[node];
    let container = own.login.container.as_ref().expect("the node has an image");
    let digest = system.digests.get(&container.images[0]).unwrap_or(&container.images[0]);
    let image = Store::of_user().cached(digest);
    let of_image = image.iter().flat_map(|image| image.config.volumes.iter().flat_map(BTreeMap::keys));
    let mut mounts: BTreeMap<&String, Option<&Source>> = of_image.map(|target| (target, None)).collect();
    mounts.extend(container.mounts.iter().map(|mount| (&mount.target, Some(&mount.source))));
    let mut words: Vec<String> = "docker run --rm --network none --hostname".split(' ').map(str::to_owned).collect();
    words.push(container.hostname.clone().unwrap_or_else(|| own.name.clone()));
    for (target, source) in mounts {
        let resolved = image.as_ref().and_then(|image| image.tree.resolve(target)).unwrap_or_else(|| target.clone());
        let on_disk = disk.join(resolved.trim_start_matches('/'));
        let is_empty = on_disk.read_dir().map_or(!on_disk.is_file(), |mut entries| entries.next().is_none());
        match source {
            Some(Source::Memory) => words.extend(["--tmpfs".to_owned(), target.clone()]),
            // Large and read-only files of the host are not on the disk.
            Some(Source::Path(path)) if is_empty || on_disk.metadata().is_ok_and(|file| file.len() == 0) => {
                let real = std::path::absolute(Path::new(&system.folder).join(path)).unwrap_or_default();
                words.extend(["--volume".to_owned(), format!("{}:{target}:ro", real.display())]);
            }
            _ => {
                let real = std::path::absolute(on_disk).unwrap_or_default();
                words.extend(["--volume".to_owned(), format!("{}:{target}", real.display())]);
            }
        }
    }
    words.extend(container.env.iter().flat_map(|(name, value)| ["--env".to_owned(), format!("{name}={value}")]));
    words.extend(container.user.iter().flat_map(|user| ["--user".to_owned(), user.clone()]));
    words.extend(container.folder.iter().flat_map(|folder| ["--workdir".to_owned(), folder.clone()]));
    let mut entrypoint = container.entrypoint.iter().flatten().cloned();
    if container.entrypoint.is_some() {
        words.push(format!("--entrypoint={}", entrypoint.next().unwrap_or_default()));
    }
    let shell = || ["/bin/sh", "-c", &own.command].map(str::to_owned).to_vec();
    let arguments = serde_json::from_str::<Vec<String>>(&own.command).unwrap_or_else(|_| shell());
    words.extend([digest.clone()].into_iter().chain(entrypoint).chain(arguments));
    words.iter().map(|text| word(Path::new(text))).collect::<Vec<_>>().join(" ")
}
