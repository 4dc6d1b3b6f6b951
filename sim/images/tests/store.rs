//! Tests the image store with generated images in each format, both intact and damaged.

use std::{
    fs,
    io::Write as _,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

use images::{Error, Image, Store, digest_of};
use serde_json::json;
use tar::EntryType::{self, Directory, Link, Regular, Symlink};

/// A tar file. The text of an entry is its contents or its target.
fn tar(entries: &[(&str, EntryType, &[u8])]) -> Vec<u8> {
    let mut builder = tar::Builder::new(Vec::new());
    for &(path, kind, text) in entries {
        let mut header = tar::Header::new_gnu();
        // The builder would refuse some of these paths.
        header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
        let contents = if kind == Regular { text } else { &[] };
        if kind != Regular {
            header.as_old_mut().linkname[..text.len()].copy_from_slice(text);
        }
        header.set_entry_type(kind);
        header.set_size(contents.len() as u64);
        header.set_mode(if path.contains("private") { 0o4700 } else { 0o755 });
        header.set_uid(if path.contains("private") { 999 } else { 0 });
        header.set_mtime(1_000_000);
        header.set_cksum();
        builder.append(&header, contents).unwrap();
    }
    builder.into_inner().unwrap()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn config(layers: &[Vec<u8>], architecture: &str) -> Vec<u8> {
    let digests: Vec<String> = layers.iter().map(|layer| digest_of(layer)).collect();
    let config = json!({ "Cmd": ["server"], "Entrypoint": null });
    json!({ "os": "linux", "architecture": architecture, "config": config, "rootfs": { "diff_ids": digests } })
        .to_string()
        .into()
}

/// A file of `docker save` with this configuration.
fn saved_with(config: &[u8], layers: &[Vec<u8>]) -> Vec<u8> {
    let names: Vec<String> = (0..layers.len()).map(|number| format!("{number}/layer.tar")).collect();
    let manifest = json!([{ "Config": "c.json", "RepoTags": ["db:latest"], "Layers": names }]).to_string();
    let mut entries = vec![("manifest.json", Regular, manifest.as_bytes()), ("c.json", Regular, config)];
    entries.extend(names.iter().zip(layers).map(|(name, layer)| (&name[..], Regular, &layer[..])));
    tar(&entries)
}

fn saved(layers: &[Vec<u8>]) -> Vec<u8> {
    saved_with(&config(layers, "amd64"), layers)
}

fn one_file(text: &str) -> Vec<Vec<u8>> {
    vec![tar(&[("etc/a", Regular, text.as_bytes())])]
}

struct Room {
    folder: tempfile::TempDir,
    store: Store,
}

impl Room {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut store = Store::new(folder.path().join("cache"));
        store.docker = folder.path().join("no-docker");
        Self { folder, store }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn load(&self, archive: &[u8]) -> Result<Image, Error> {
        // A new file has another inode, even if the clock has not moved.
        fs::write(self.path("new"), archive).unwrap();
        fs::rename(self.path("new"), self.path("image.tar")).unwrap();
        self.store.find("image.tar", self.folder.path())
    }
}

fn read(image: &Image, path: &str) -> String {
    fs::read_to_string(image.folder.join(path)).unwrap()
}

#[test]
fn later_layers_replace_and_remove() {
    let first = tar(&[
        ("./gone/inner", Regular, b"1"),
        ("opaque/old", Regular, b"1"),
        ("was-folder/inner", Regular, b"1"),
        ("anew/old", Regular, b"1"),
        ("usr/lib/", Directory, b""),
        ("lib", Symlink, b"usr/lib"),
        ("private", Regular, b"1"),
        ("private-too", Link, b"private"),
    ]);
    let second = tar(&[
        (".wh.gone", Regular, b""),
        ("anew/", Directory, b""),
        (".wh.anew", Regular, b""),
        ("opaque/new", Regular, b"2"),
        ("opaque/.wh..wh..opq", Regular, b""),
        ("was-folder", Regular, b"2"),
        ("lib/through-link", Regular, b"2"),
        ("private", Regular, b"2"),
    ]);
    let room = Room::new();
    let image = room.load(&saved(&[first, second])).unwrap();
    let paths: Vec<&str> = image.tree.below("").map(|(path, _)| path).collect();
    let expected =
        "/anew /lib /opaque /opaque/new /private /private-too /usr /usr/lib /usr/lib/through-link /was-folder";
    assert_eq!(paths.join(" "), expected);
    assert_eq!([read(&image, "private"), read(&image, "private-too")], ["2", "1"]);
    let private = image.tree.get("/private").unwrap();
    assert_eq!((private.owner, private.mode), ([999, 0], 0o4700));
    assert_eq!(image.folder.join("private").metadata().unwrap().mode() & 0o7777, 0o755);
}

#[test]
fn all_forms_of_an_image_have_one_digest() {
    let layers = [one_file("1").remove(0), tar(&[("etc/b", Regular, b"2")])];
    let digest = digest_of(&config(&layers, "amd64"));
    assert_eq!(Room::new().load(&saved(&layers)).unwrap().digest, digest);
    assert_eq!(Room::new().load(&gzip(&saved(&layers))).unwrap().digest, digest);

    let mut room = Room::new();
    fs::create_dir_all(room.path("oci/blobs/sha256")).unwrap();
    let blob = |bytes: &[u8]| {
        fs::write(room.path("oci/blobs").join(digest_of(bytes).replace(':', "/")), bytes).unwrap();
        json!({ "digest": digest_of(bytes) })
    };
    let frame = |bytes: &[u8]| ruzstd::encoding::compress_to_vec(bytes, ruzstd::encoding::CompressionLevel::Fastest);
    let skipped = vec![0x50, 0x2a, 0x4d, 0x18, 2, 0, 0, 0, 7, 7];
    let zstd = [frame(&layers[1][..300]), skipped.clone(), frame(&layers[1][300..]), skipped].concat();
    let manifest = |architecture| {
        let layers_listed = [blob(&gzip(&layers[0])), blob(&zstd)];
        blob(json!({ "config": blob(&config(&layers, architecture)), "layers": layers_listed }).to_string().as_bytes())
    };
    let platforms = json!({ "manifests": [manifest("arm64"), manifest("amd64"), { "digest": digest_of(b"absent") }] });
    let mut index = blob(platforms.to_string().as_bytes());
    index["annotations"] = json!({ "io.containerd.image.name": "docker.io/library/db:1" });
    fs::write(room.path("oci/index.json"), json!({ "manifests": [index] }).to_string()).unwrap();
    let image = room.store.find("./oci", room.folder.path()).unwrap();
    assert_eq!((&image.digest, read(&image, "etc/a"), read(&image, "etc/b")), (&digest, "1".into(), "2".into()));

    room.store.archives.push(room.path("oci"));
    assert_eq!(room.store.find("db:1", Path::new(".")).unwrap().digest, digest);
    let pinned = |digest: &str| room.store.find(&format!("db:1@{digest}"), Path::new("."));
    assert_eq!(pinned(&digest_of(platforms.to_string().as_bytes())).unwrap().digest, digest);
    assert!(matches!(pinned(&digest_of(b"other")), Err(Error::Missing { .. })));
    assert!(matches!(room.store.find("db:2", Path::new(".")), Err(Error::Missing { .. })));
}

#[test]
fn a_link_does_not_lead_out_of_the_image() {
    let room = Room::new();
    fs::create_dir(room.path("outside")).unwrap();
    let outside = room.path("outside").display().to_string();
    let layer = tar(&[
        ("far", Symlink, outside.as_bytes()),
        ("far/file", Regular, b"1"),
        ("up", Symlink, b"../../../../outside"),
        ("up/file", Regular, b"2"),
    ]);
    let image = room.load(&saved(&[layer])).unwrap();
    assert_eq!(fs::read_dir(&outside).unwrap().count(), 0);
    assert_eq!([read(&image, &format!("{}/file", &outside[1..])), read(&image, "outside/file")], ["1", "2"]);
}

#[test]
fn a_wrong_archive_is_refused_and_leaves_nothing() {
    let of = |entries: &[(&str, EntryType, &[u8])]| saved(&[tar(entries)]);
    let large = vec![tar(&[("zeros", Regular, &[0; 3 << 20])])];
    for (archive, message) in [
        (of(&[("a/../../b", Regular, b"")]), "leaves its root"),
        (of(&[("a", Link, b"../b")]), "leaves its root"),
        (of(&[("a", Link, b"b")]), "a file that it lacks"),
        (of(&[("a", Symlink, b"a"), ("a/b", Regular, b"")]), "form a loop"),
        (saved_with(&config(&large, "amd64"), &[gzip(&large[0])]), "more than 2 MiB"),
        (gzip(&saved(&large)), "more than 2 MiB"),
        (saved_with(&config(&one_file("1"), "amd64"), &one_file("2")), "is damaged"),
        (saved_with(&config(&one_file("1"), "arm64"), &one_file("1")), "--platform linux/amd64"),
        (saved(&one_file("1"))[..3000].to_vec(), "no whole tar file"),
        (one_file("1").remove(0), "neither manifest.json nor index.json"),
    ] {
        let mut room = Room::new();
        room.store.bytes_max = 2 << 20;
        let error = room.load(&archive).unwrap_err().to_string();
        assert!(error.contains(message) && error.contains("image.tar"), "{message}: {error}");
        let left: Vec<_> = fs::read_dir(room.path("cache")).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        assert_eq!(left, ["lock"], "{message}");
    }
}

#[test]
fn a_damaged_cache_repairs_itself() {
    let room = Room::new();
    let image = room.load(&saved(&one_file("1"))).unwrap();
    let (file, list) = (image.folder.join("etc/a"), image.folder.with_file_name("list-1"));
    let damages: [&dyn Fn() -> std::io::Result<()>; 6] = [
        &|| fs::write(&file, "2"),
        &|| fs::remove_file(&file),
        &|| fs::write(image.folder.join("etc/b"), ""),
        &|| fs::set_permissions(&file, fs::Permissions::from_mode(0o600)),
        &|| fs::write(&list, fs::read_to_string(&list)?.replace("server", "broken")),
        &|| fs::rename(image.folder.parent().unwrap(), room.path("cache/work")),
    ];
    for damage in damages {
        damage().unwrap();
        let again = room.store.pinned("image.tar", room.folder.path(), &image.digest).unwrap();
        assert_eq!((read(&again, "etc/a"), again.config.cmd.unwrap()), ("1".into(), vec!["server".to_owned()]));
        assert!(!image.folder.join("etc/b").exists() && file.metadata().unwrap().mode() & 0o777 == 0o755);
    }
}

#[test]
fn a_digest_keeps_its_image_when_the_name_moves_on() {
    let room = Room::new();
    let first = room.load(&saved(&one_file("1"))).unwrap();
    assert_eq!(read(&room.load(&saved(&one_file("2"))).unwrap(), "etc/a"), "2");
    let pinned = || room.store.pinned("image.tar", room.folder.path(), &first.digest);
    assert_eq!(read(&pinned().unwrap(), "etc/a"), "1");
    fs::remove_dir_all(room.path("cache")).unwrap();
    assert!(matches!(pinned(), Err(Error::Changed { .. })));
}
