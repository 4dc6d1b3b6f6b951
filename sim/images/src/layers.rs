//! Applies the layers of an image, and writes its files.
//!
//! Layers only update an in-memory file list, while the file contents are stored under numeric names. The real tree is
//! created at the end, from paths whose links are already resolved. An archive entry therefore cannot escape from the
//! target directory.

use std::{
    borrow::Cow,
    collections::BTreeSet,
    fs::{self, File, Permissions},
    io::{self, Read},
    os::unix::fs::{PermissionsExt as _, symlink},
    path::{Path, PathBuf},
    str::Utf8Chunk,
};

use rustix::fs::{AtFlags, CWD, Timespec, Timestamps};
use sha2::{Digest as _, Sha256};
use tar::EntryType;

use crate::{Entry, Kind, Tree, archive::decompressed, invalid, spelled};

/// The most entries of all layers.
const ENTRIES_MAX: u32 = 1_000_000;

/// The longest path, as in Linux.
const PATH_BYTES_MAX: usize = 4096;

/// The most bytes between two files. The crate `tar` keeps long names and attributes in memory.
const HEAD_BYTES_MAX: u64 = 1 << 20;

/// An entry with this name hides all that earlier layers have in its folder.
const OPAQUE: &str = ".wh..wh..opq";

/// An entry with this prefix removes the one with the rest of the name.
const WHITEOUT: &str = ".wh.";

const FOLDER: Entry = Entry { kind: Kind::Folder, mode: 0o755, owner: [0; 2], modified_s: 0 };

/// The layers so far.
pub struct Layers {
    tree: Tree,
    /// The folder with the contents of files.
    contents: PathBuf,
    entries: u32,
    bytes: u64,
    bytes_max: u64,
}

/// Hashes what passes, and ends after an allowance of bytes.
struct Metered<'a, R> {
    reader: R,
    hash: Sha256,
    allowed: &'a std::cell::Cell<u64>,
}

impl<R: Read> Read for Metered<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.reader.read(buffer)?;
        let left = self.allowed.get().checked_sub(count as u64);
        self.allowed.set(left.ok_or_else(|| invalid("a layer has more than 1 MiB between two files"))?);
        self.hash.update(&buffer[..count]);
        Ok(count)
    }
}

impl Layers {
    /// No layer yet. `contents` is an empty folder.
    pub fn new(contents: PathBuf, bytes_max: u64) -> Self {
        Self { tree: Tree([(String::new(), FOLDER)].into()), contents, entries: 0, bytes: 0, bytes_max }
    }

    /// Applies a layer, which must have this digest without its compression.
    pub fn apply(&mut self, layer: impl Read, digest: &str) -> io::Result<()> {
        let allowed = HEAD_BYTES_MAX.into();
        let mut archive =
            tar::Archive::new(Metered { reader: decompressed(layer)?, hash: Sha256::new(), allowed: &allowed });
        let mut own = BTreeSet::new();
        for entry in archive.entries()? {
            let entry = entry?;
            self.count(entry.size())?;
            allowed.set(entry.size() + HEAD_BYTES_MAX);
            self.add(entry, &mut own)?;
        }
        let mut rest = archive.into_inner();
        io::copy(&mut rest, &mut io::sink())?;
        match spelled(&rest.hash.finalize()) {
            found if found == digest => Ok(()),
            found => Err(invalid(format!("its layer {digest} is damaged, and has the digest {found}; save it again"))),
        }
    }

    /// Counts an entry against the limits.
    fn count(&mut self, bytes: u64) -> io::Result<()> {
        (self.entries, self.bytes) = (self.entries + 1, self.bytes.saturating_add(bytes));
        match () {
            () if self.entries > ENTRIES_MAX => Err(invalid(format!("it has more than {ENTRIES_MAX} files"))),
            () if self.bytes > self.bytes_max => Err(too_large(self.bytes_max)),
            () => Ok(()),
        }
    }

    /// Applies one entry. `own` has the paths of its layer, which whiteouts of the same layer leave alone.
    fn add(&mut self, mut entry: tar::Entry<'_, impl Read>, own: &mut BTreeSet<String>) -> io::Result<()> {
        let path = self.place(&entry.path_bytes())?;
        let (folder, name) = path.rsplit_once('/').unwrap_or_default();
        if let Some(hidden) = name.strip_prefix(WHITEOUT) {
            if name == OPAQUE {
                self.remove_below(folder, own);
            } else {
                let path = format!("{folder}/{hidden}");
                self.remove_below(&path, own);
                if !own.contains(&path) {
                    self.tree.0.remove(&path);
                }
            }
            return Ok(());
        }
        let header = entry.header();
        // Some tools leave these fields empty.
        let number = |field: io::Result<u64>| field.map_or(0, |number| number.min(u32::MAX.into()) as u32);
        let (mode, owner) = (header.mode()? & 0o7777, [header.uid(), header.gid()].map(number));
        let (modified_s, target) = (number(header.mtime()), entry.link_name_bytes().unwrap_or_default().into_owned());
        let kind = match header.entry_type() {
            EntryType::Directory => Kind::Folder,
            EntryType::Symlink if !target.is_empty() => Kind::Link(text(&target)?.into_owned()),
            EntryType::Link => match self.tree.get(&self.place(&target)?) {
                Some(first) if first.kind != Kind::Folder => first.kind.clone(),
                _ => return Err(invalid(format!("`{path}` is a hard link to a file that it lacks"))),
            },
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                let mut file = File::create(self.contents.join(self.entries.to_string()))?;
                Kind::File { bytes: io::copy(&mut entry, &mut file)?, number: self.entries }
            }
            // Machines have devices of their own, and programs make their pipes when they start.
            _ => return Ok(()),
        };
        if kind != Kind::Folder {
            if path.is_empty() {
                return Err(invalid("its root is no folder"));
            }
            self.remove_below(&path, &BTreeSet::new());
        }
        for (end, _) in path.match_indices('/') {
            let folder = &path[..end];
            if self.tree.get(folder).is_none_or(|known| known.kind != Kind::Folder) {
                self.count(0)?;
                self.tree.0.insert(folder.to_owned(), FOLDER);
            }
            own.insert(folder.to_owned());
        }
        own.insert(path.clone());
        self.tree.0.insert(path, Entry { kind, mode, owner, modified_s });
        Ok(())
    }

    /// The path of an entry in the tree. Links in its folder are followed, and end at the root of the image.
    fn place(&self, written: &[u8]) -> io::Result<String> {
        let (written, mut parts) = (text(written)?, Vec::new());
        for part in written.split('/') {
            match part {
                "" | "." => {}
                ".." if parts.pop().is_some() => {}
                ".." => return Err(invalid(format!("the path `{}` leaves its root", written.escape_debug()))),
                name => parts.push(name),
            }
        }
        let Some(name) = parts.pop() else { return Ok(String::new()) };
        let folder = self.tree.resolve(&parts.join("/"));
        let folder = folder.ok_or_else(|| invalid(format!("the links in `{}` form a loop", written.escape_debug())))?;
        Ok(format!("{folder}/{name}"))
    }

    fn remove_below(&mut self, folder: &str, kept: &BTreeSet<String>) {
        let range = format!("{folder}/")..format!("{folder}0");
        self.tree.0.extract_if(range, |path, _| !kept.contains(path)).for_each(drop);
    }

    /// Makes the files in a new folder. Returns their list.
    pub fn write(self, root: &Path) -> io::Result<Tree> {
        for (path, entry) in &self.tree.0 {
            let real = real_path(root, path);
            match &entry.kind {
                Kind::Folder => fs::create_dir(real)?,
                Kind::File { number, .. } => fs::hard_link(self.contents.join(number.to_string()), real)?,
                Kind::Link(target) => symlink(target, real)?,
            }
        }
        fs::remove_dir_all(&self.contents)?;
        // A folder changes with each name in it, so the times come last. Hard links share one mode and one time.
        let mut tree = self.tree;
        let mut firsts = std::collections::BTreeMap::new();
        for (path, entry) in &mut tree.0 {
            if let Kind::File { number, .. } = entry.kind {
                *entry = firsts.entry(number).or_insert_with(|| entry.clone()).clone();
            }
            let (real, time) = (real_path(root, path), Timespec { tv_sec: entry.modified_s.into(), tv_nsec: 0 });
            if let Some(mode) = real_mode(entry) {
                fs::set_permissions(&real, Permissions::from_mode(mode))?;
            }
            let times = Timestamps { last_access: time, last_modification: time };
            rustix::fs::utimensat(CWD, &real, &times, AtFlags::SYMLINK_NOFOLLOW)?;
        }
        Ok(tree)
    }
}

/// The place of an entry in an unpacked image.
pub fn real_path(root: &Path, path: &str) -> PathBuf {
    root.join(path.trim_start_matches('/'))
}

/// The mode of an entry in the cache. Links have none.
///
/// Programs see all files of the cache as root's. So everybody may read what another owner or group may read. No
/// file there changes the user who runs it, and the user of this process can read and remove all.
pub fn real_mode(entry: &Entry) -> Option<u32> {
    let of = |part: usize, shift: u32| if entry.owner[part] == 0 { 0 } else { (entry.mode >> shift & 0o5) * 0o11 };
    let mode = entry.mode & 0o777 | of(0, 6) | of(1, 3);
    match entry.kind {
        Kind::Folder => Some(mode | 0o700),
        Kind::File { .. } => Some(mode | 0o400),
        Kind::Link(_) => None,
    }
}

/// The error of an image that breaks the limit of its size.
pub fn too_large(bytes_max: u64) -> io::Error {
    invalid(format!("it unpacks to more than {} MiB; use a smaller image", bytes_max >> 20))
}

/// Bytes that are no UTF-8 become escapes. Such names are mostly those of test data, which no server reads.
fn text(path: &[u8]) -> io::Result<Cow<'_, str>> {
    if path.len() > PATH_BYTES_MAX {
        return Err(invalid(format!("a path has more than {PATH_BYTES_MAX} bytes")));
    }
    let escaped = |part: Utf8Chunk<'_>| format!("{}{}", part.valid(), part.invalid().escape_ascii());
    Ok(str::from_utf8(path).map_or_else(|_| path.utf8_chunks().map(escaped).collect(), Cow::Borrowed))
}
