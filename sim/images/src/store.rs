//! Finds an image by name or by digest.

use std::{
    env, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use crate::{
    Error, Image,
    archive::{Archive, Manifest},
    cache::{Cache, Work},
    docker, invalid,
};

/// The only platform of simulated machines.
const PLATFORM: &str = "linux/amd64";

/// The directory with all that Reenact keeps between commands. The variable `REENACT_CACHE` can name it.
pub fn cache_directory() -> PathBuf {
    let shared = || variable("XDG_CACHE_HOME").or_else(|| Some(env::home_dir()?.join(".cache")));
    let cache = variable("REENACT_CACHE").unwrap_or_else(|| shared().unwrap_or("target".into()).join("reenact"));
    std::path::absolute(&cache).unwrap_or(cache)
}

fn variable(name: &str) -> Option<PathBuf> {
    env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

/// The places that have images, and their cache.
#[derive(Clone, Debug)]
pub struct Store {
    /// Files and folders whose images count before those of Docker.
    pub archives: Vec<PathBuf>,
    /// The command of Docker.
    pub docker: PathBuf,
    /// The most bytes of all files in the layers of one image.
    pub bytes_max: u64,
    cache: Cache,
}

impl Store {
    /// A store with its cache in this folder.
    pub fn new(cache: PathBuf) -> Self {
        Self { archives: Vec::new(), docker: "docker".into(), bytes_max: 16 << 30, cache: Cache(cache) }
    }

    /// The store that the variables `REENACT_CACHE` and `REENACT_IMAGES` describe.
    pub fn of_user() -> Self {
        let cache = cache_directory().join("images");
        let archives = variable("REENACT_IMAGES").iter().flat_map(env::split_paths).collect::<Vec<_>>();
        Self { archives: archives.into_iter().filter(|path| path != Path::new("")).collect(), ..Self::new(cache) }
    }

    /// Whether a name stands for a file or a folder. A relative one begins at `folder`.
    pub fn is_path(name: &str, folder: &Path) -> bool {
        name.starts_with(['.', '/'])
            || [".tar", ".tar.gz", ".tgz", ".tar.zst"].iter().any(|ending| name.ends_with(ending))
            || folder.join(name).join("oci-layout").is_file()
    }

    /// The image that a name stands for now.
    pub fn find(&self, name: &str, folder: &Path) -> Result<Image, Error> {
        if Self::is_path(name, folder) {
            let image = self.in_archive(&folder.join(name), None)?;
            return Ok(image.expect("without a name, the only image counts"));
        }
        self.in_archives(name)?.map_or_else(|| self.in_docker(name), Ok)
    }

    /// The image with a digest. It had this name once. The cache is asked first, and repaired if it is damaged.
    pub fn pinned(&self, name: &str, folder: &Path, digest: &str) -> Result<Image, Error> {
        if let Some(image) =
            self.cache.whole(digest).map_or_else(|| self.in_archives(digest), |image| Ok(Some(image)))?
        {
            return Ok(image);
        }
        let problem = match self.find(name, folder) {
            Ok(image) if image.digest == digest => return Ok(image),
            Ok(image) => Error::Changed { name: name.to_owned(), wanted: digest.to_owned(), found: image.digest },
            Err(error) => error,
        };
        // Docker keeps an image whose name has moved on.
        self.in_docker(digest).ok().filter(|image| image.digest == digest).ok_or(problem)
    }

    /// An image that [`Store::pinned`] has just returned, without another look at its files.
    pub fn cached(&self, digest: &str) -> Option<Image> {
        self.cache.read(digest)
    }

    fn in_archives(&self, name: &str) -> Result<Option<Image>, Error> {
        self.archives.iter().find_map(|path| self.in_archive(path, Some(name)).transpose()).transpose()
    }

    /// The image with a name or a digest in a file or a folder, or else its only one.
    fn in_archive(&self, path: &Path, name: Option<&str>) -> Result<Option<Image>, Error> {
        let file = path.metadata().map_err(Error::refused(path))?;
        // A compressed file takes long to read. A folder is read at once, and its times say nothing.
        let version = (file.dev(), file.ino(), file.len(), file.ctime(), file.ctime_nsec());
        let question = file.is_file().then(|| format!("{version:?} {name:?}"));
        if let Some(image) = question.as_ref().and_then(|question| self.cache.whole(&self.cache.recall(question)?)) {
            return Ok(Some(image));
        }
        let work = self.cache.lock()?;
        let image = self.unpack(&work, path, name).map_err(Error::refused(path))?;
        if let (Some(question), Some(image)) = (question, &image) {
            self.cache.remember(&question, &image.digest)?;
        }
        Ok(image)
    }

    fn in_docker(&self, name: &str) -> Result<Image, Error> {
        let missing = |why| Error::Missing { name: name.to_owned(), why };
        let id = docker::id(&self.docker, name).map_err(missing)?;
        let known = || self.cache.whole(&self.cache.recall(&id)?);
        if let Some(image) = known() {
            return Ok(image);
        }
        let work = self.cache.lock()?;
        // Another process may have unpacked it while this one waited.
        if let Some(image) = known() {
            return Ok(image);
        }
        let file = work.folder.join("saved.tar");
        docker::save(&self.docker, &id, &file).map_err(missing)?;
        let image = self.unpack(&work, &file, None).map_err(Error::refused(Path::new(name)))?;
        let image = image.expect("without a name, the only image counts");
        self.cache.remember(&id, &image.digest)?;
        Ok(image)
    }

    fn unpack(&self, work: &Work, path: &Path, name: Option<&str>) -> io::Result<Option<Image>> {
        let archive = Archive::open(path, &work.folder.join("plain.tar"), self.bytes_max)?;
        let manifest = choose(archive.manifests()?, name)?;
        manifest.map(|manifest| self.cache.add(work, &archive, manifest, self.bytes_max)).transpose()
    }
}

fn choose(mut all: Vec<Manifest>, name: Option<&str>) -> io::Result<Option<Manifest>> {
    if let Some(name) = name {
        // As in Docker, a digest decides alone.
        let name = name.find('@').map_or(name, |at| &name[at..]);
        all.retain(|image| image.digest == name || image.names.iter().any(|own| short(own) == short(name)));
    }
    let Some(platform) = all.first().map(|image| image.platform.clone()) else {
        return if name.is_some() { Ok(None) } else { Err(invalid("it has no image")) };
    };
    all.retain(|image| image.platform == PLATFORM);
    match &all[..] {
        [] => Err(invalid(format!("it is for {platform}; build or pull it with `--platform {PLATFORM}`"))),
        [first, others @ ..] if others.iter().all(|other| other.digest == first.digest) => Ok(all.pop()),
        _ => {
            let names: Vec<&str> = all
                .iter()
                .map(|image| &image.names.iter().find(|name| !name.starts_with('@')).unwrap_or(&image.digest)[..])
                .collect();
            let names = names.join(", ");
            Err(invalid(format!("it has several images ({names}); name one of them, and this file in REENACT_IMAGES")))
        }
    }
}

/// A name without the parts that Docker and Podman add by default.
fn short(name: &str) -> &str {
    let name = ["docker.io/", "localhost/", "library/"]
        .iter()
        .fold(name, |name, part| name.strip_prefix(part).unwrap_or(name));
    name.strip_suffix(":latest").unwrap_or(name)
}
