//! Builds images in the `docker save` format from a few programs on the host, so that the tests do not need Docker.

use std::{collections::BTreeSet, fs, process::Command};

use serde_json::{Value, json};

use crate::{folder::Folder, outcome::Outcome};

/// A path in an image, its mode, its user and group, and its text. A path with `/` at its end is a folder.
pub type Item<'a> = (&'a str, u32, [u64; 2], &'a str);

fn add(archive: &mut tar::Builder<Vec<u8>>, (path, mode, [user, group], _): Item<'_>, bytes: &[u8]) {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(if path.ends_with('/') { tar::EntryType::Directory } else { tar::EntryType::Regular });
    header.set_size(bytes.len() as u64);
    header.set_mode(mode);
    header.set_uid(user);
    header.set_gid(group);
    archive.append_data(&mut header, path.trim_start_matches('/'), bytes).expect("memory takes every write");
}

/// Writes `target/NAME.tar`, with a shell, some tools, `keeper`, the user `db`, and these items.
pub fn write(folder: &Folder, name: &str, config: &Value, items: &[Item<'_>]) {
    let tools = ["sh", "cat", "id", "sleep", "sync", "mkdir"].map(|tool| format!("/bin/{tool}"));
    let programs: Vec<&str> = tools.iter().map(String::as_str).chain([env!("CARGO_BIN_EXE_keeper")]).collect();
    let listed = Command::new("ldd").args(&programs).output().expect("the test needs `ldd`").stdout;
    let listed = String::from_utf8_lossy(&listed);
    let libraries: BTreeSet<&str> =
        listed.split_whitespace().filter(|word| word.starts_with('/') && word.contains(".so")).collect();
    let mut layer = tar::Builder::new(Vec::new());
    let named = programs.iter().map(|path| (format!("/bin/{}", path.rsplit('/').next().unwrap_or_default()), *path));
    for (inside, real) in named.chain(libraries.into_iter().map(|path| (path.to_owned(), path))) {
        add(&mut layer, (&inside, 0o755, [0; 2], ""), &fs::read(real).expect("the test needs this program"));
    }
    let accounts: [Item<'_>; 3] = [
        ("/etc/passwd", 0o644, [0; 2], "root:x:0:0::/root:/bin/sh\ndb:x:999:998::/var/lib/db:/bin/sh\n"),
        ("/etc/group", 0o644, [0; 2], "root:x:0:\ndb:x:998:\nmail:x:8:db\n"),
        ("/var/lib/db/", 0o700, [999, 998], ""),
    ];
    accounts.iter().chain(items).for_each(|item| add(&mut layer, *item, item.3.as_bytes()));
    let layer = layer.into_inner().expect("memory takes every write");
    let rootfs = json!({ "diff_ids": [images::digest_of(&layer)] });
    let config = json!({ "os": "linux", "architecture": "amd64", "config": config, "rootfs": rootfs }).to_string();
    let manifest = json!([{ "Config": "config", "RepoTags": [name], "Layers": ["layer"] }]).to_string();
    let mut archive = tar::Builder::new(Vec::new());
    for (path, bytes) in [("manifest.json", manifest.as_bytes()), ("config", config.as_bytes()), ("layer", &layer)] {
        add(&mut archive, (path, 0o644, [0; 2], ""), bytes);
    }
    folder.write(&format!("target/{name}.tar"), "");
    let bytes = archive.into_inner().expect("memory takes every write");
    fs::write(folder.path(&format!("target/{name}.tar")), bytes).expect("the folder is writable");
}

/// A folder with the image `db`, whose program is a server that keeps its promises.
pub fn folder(items: &[Item<'_>]) -> Folder {
    let folder = Folder::new("");
    let config = json!({ "Entrypoint": ["keeper", "serve"], "Cmd": ["log"], "User": "db", "WorkingDir": "/var/lib/db",
        "Env": ["PATH=/bin", "FROM=image", "REPLACED=image"] });
    write(&folder, "db", &config, items);
    folder
}

impl Folder {
    /// Runs a plan with the system of a compose file, and with these steps. The text of the outcome is the log.
    pub fn compose(&self, text: &str, steps: &str) -> Outcome {
        self.write("compose.yaml", text);
        let (status, plan) = self.run(&["plan", "compose.yaml", "--seed", "1"]);
        let Some((_, rest)) = plan.split_once("system = '''\n").filter(|_| status == 0) else {
            return (status, plan).into();
        };
        self.log(rest.split_once("'''").expect("the text ends").0, steps)
    }
}
