//! Caches unpacked images by digest, and detects damaged entries.
//!
//! An image is unpacked into the `work` directory under a lock, and then renamed, so no process sees a partial image.
//! On each use, the cache compares the length, mode and modification time of every file with the saved file list.
//! Hashing the files would take longer than a run.

use std::{
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _},
    path::{Path, PathBuf},
};

use crate::{
    Entry, Error, Image, Kind,
    archive::{Archive, Manifest},
    digest_of, is_digest,
    layers::{Layers, real_mode, real_path},
};

/// The file with the configuration and the list of files. Its first line is the digest of the rest.
const LIST: &str = "list-1";

/// The folder of a cache.
#[derive(Clone, Debug)]
pub struct Cache(pub PathBuf);

/// The right to change a cache, with an empty folder.
pub struct Work {
    pub folder: PathBuf,
    _lock: File,
}

impl Drop for Work {
    fn drop(&mut self) {
        // The next process tries again.
        let _ = remove(&self.folder);
    }
}

impl Cache {
    fn place(&self, digest: &str) -> PathBuf {
        self.0.join(digest.replace(':', "-"))
    }

    /// An image, without a look at its files.
    pub fn read(&self, digest: &str) -> Option<Image> {
        let place = is_digest(digest).then(|| self.place(digest))?;
        let text = fs::read_to_string(place.join(LIST)).ok()?;
        let (_, list) = text.split_once('\n').filter(|(hash, list)| *hash == digest_of(list.as_bytes()))?;
        let (config, tree) = serde_json::from_str(list).ok()?;
        Some(Image { digest: digest.to_owned(), config, tree, folder: place.join("root") })
    }

    /// An image whose files are as they were unpacked.
    pub fn whole(&self, digest: &str) -> Option<Image> {
        self.read(digest).filter(|image| image.tree.0.iter().all(|(path, entry)| is_same(&image.folder, path, entry)))
    }

    /// The digest that was found for a question, such as "the image with this name in this file".
    pub fn recall(&self, question: &str) -> Option<String> {
        fs::read_to_string(self.0.join("found").join(digest_of(question.as_bytes()))).ok()
    }

    /// Keeps the answer to a question.
    pub fn remember(&self, question: &str, digest: &str) -> Result<(), Error> {
        let folder = self.0.join("found");
        let written =
            fs::create_dir_all(&folder).and_then(|()| fs::write(folder.join(digest_of(question.as_bytes())), digest));
        written.map_err(|source| self.error(source))
    }

    /// Waits until no other process changes the cache.
    pub fn lock(&self) -> Result<Work, Error> {
        let lock = || {
            // Images can have secrets, and files that everybody may write.
            DirBuilder::new().recursive(true).mode(0o700).create(&self.0)?;
            let (lock, folder) = (File::create(self.0.join("lock"))?, self.0.join("work"));
            lock.lock()?;
            remove(&folder)?;
            fs::create_dir_all(folder.join("contents"))?;
            Ok(Work { folder, _lock: lock })
        };
        lock().map_err(|source| self.error(source))
    }

    /// Unpacks an image, unless the cache has it.
    pub fn add(&self, work: &Work, archive: &Archive, manifest: Manifest, bytes_max: u64) -> io::Result<Image> {
        if let Some(image) = self.whole(&manifest.digest) {
            return Ok(image);
        }
        let mut layers = Layers::new(work.folder.join("contents"), bytes_max);
        for (file, digest) in &manifest.layers {
            layers.apply(archive.file(file)?, digest)?;
        }
        let (new, place) = (work.folder.join("image"), self.place(&manifest.digest));
        fs::create_dir(&new)?;
        let tree = layers.write(&new.join("root"))?;
        let list = serde_json::to_string(&(&manifest.config, &tree))?;
        fs::write(new.join(LIST), format!("{}\n{list}", digest_of(list.as_bytes())))?;
        remove(&place)?;
        fs::rename(new, &place)?;
        Ok(Image { digest: manifest.digest, config: manifest.config, tree, folder: place.join("root") })
    }

    fn error(&self, source: io::Error) -> Error {
        Error::Cache { folder: self.0.clone(), source }
    }
}

/// Whether a file is as it was unpacked. A new name in a folder changes the time of that folder.
fn is_same(root: &Path, path: &str, entry: &Entry) -> bool {
    fs::symlink_metadata(real_path(root, path)).is_ok_and(|file| {
        let has_kind = match entry.kind {
            Kind::Folder => file.is_dir(),
            Kind::File { bytes, .. } => file.is_file() && file.len() == bytes,
            Kind::Link(_) => file.is_symlink(),
        };
        let has_time = (file.mtime(), file.mtime_nsec()) == (entry.modified_s.into(), 0);
        has_kind && has_time && real_mode(entry).is_none_or(|mode| mode == file.mode() & 0o777)
    })
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(file) if file.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(_) => Ok(()),
    }
}
