//! Reads images in the `docker save` and OCI layouts. Either layout can be a tar file or a directory.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, BufRead as _, BufReader, Read, Seek as _, SeekFrom},
    path::{Path, PathBuf},
};

use ruzstd::decoding::{
    BlockDecodingStrategy, FrameDecoder,
    errors::{FrameDecoderError, ReadFrameHeaderError},
};
use serde::{Deserialize, de::DeserializeOwned};

use crate::{Config, digest_of, invalid, is_digest, layers::too_large};

/// The longest manifest or configuration, as in registries.
const JSON_BYTES_MAX: u64 = 4 << 20;

/// The most manifests that are read, and the most files in a tar file.
const PARTS_MAX: usize = 10_000;

/// The files of one or more images.
pub enum Archive {
    Folder(PathBuf),
    /// A tar file without compression, and the range of each file in it.
    Tar(PathBuf, BTreeMap<String, (u64, u64)>),
}

/// An image in an archive.
pub struct Manifest {
    pub digest: String,
    /// Its names. The digests of its manifest and its indexes follow, each behind `@`.
    pub names: Vec<String>,
    pub config: Config,
    /// The file of each layer, and its digest without compression.
    pub layers: Vec<(String, String)>,
    /// Such as `linux/amd64`.
    pub platform: String,
}

/// An entry of `manifest.json`, which `docker save` writes.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Saved {
    config: String,
    repo_tags: Option<Vec<String>>,
    layers: Option<Vec<String>>,
}

/// An index or a manifest of an OCI folder.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Listing {
    manifests: Vec<Descriptor>,
    config: Option<Descriptor>,
    layers: Vec<Descriptor>,
}

#[derive(Deserialize)]
struct Descriptor {
    digest: String,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Configuration {
    os: String,
    architecture: String,
    config: Option<Config>,
    rootfs: Layers,
}

#[derive(Default, Deserialize)]
struct Layers {
    diff_ids: Option<Vec<String>>,
}

impl Archive {
    /// Opens a file or a folder. A compressed file is first written to `plain`.
    pub fn open(path: &Path, plain: &Path, bytes_max: u64) -> io::Result<Self> {
        if path.is_dir() {
            return Ok(Self::Folder(path.to_owned()));
        }
        let mut head = Vec::new();
        regular(path)?.take(4).read_to_end(&mut head)?;
        let mut path = path;
        if head.starts_with(GZIP) || head.starts_with(ZSTD) {
            let mut reader = decompressed(regular(path)?)?.take(bytes_max + 1);
            if io::copy(&mut reader, &mut File::create(plain)?)? > bytes_max {
                return Err(too_large(bytes_max));
            }
            path = plain;
        }
        let files = list(path).map_err(|_| invalid("it is no whole tar file; write it with `docker save -o FILE`"))?;
        Ok(Self::Tar(path.to_owned(), files))
    }

    /// Opens one of its files.
    pub fn file(&self, name: &str) -> io::Result<Box<dyn Read>> {
        let name = inside(name)?;
        let missing = || io::Error::new(io::ErrorKind::NotFound, format!("it lacks the file {name}; save it again"));
        match self {
            Self::Folder(folder) if !folder.join(&name).exists() => Err(missing()),
            Self::Folder(folder) => Ok(Box::new(regular(&folder.join(&name))?)),
            Self::Tar(path, files) => {
                let ((start, bytes), mut file) = (files.get(&name).ok_or_else(missing)?, File::open(path)?);
                file.seek(SeekFrom::Start(*start))?;
                Ok(Box::new(file.take(*bytes)))
            }
        }
    }

    /// Reads a file with JSON. Returns its digest, too.
    fn json<T: DeserializeOwned>(&self, name: &str) -> io::Result<(T, String)> {
        let mut bytes = Vec::new();
        self.file(name)?.take(JSON_BYTES_MAX).read_to_end(&mut bytes)?;
        let value =
            serde_json::from_slice(&bytes).map_err(|error| invalid(format!("its {name} is damaged: {error}")))?;
        Ok((value, digest_of(&bytes)))
    }

    /// All its images.
    pub fn manifests(&self) -> io::Result<Vec<Manifest>> {
        if self.file("manifest.json").is_ok() {
            // Docker 25 and later write both forms, and only the index has digests.
            let indexed = self.indexed().unwrap_or_default();
            let read = |saved: Saved| {
                let (names, layers) = (saved.repo_tags.unwrap_or_default(), saved.layers.unwrap_or_default());
                let mut image = self.manifest(&saved.config, names, layers)?;
                let same = indexed.iter().filter(|other| other.digest == image.digest).flat_map(|other| &other.names);
                image.names.extend(same.filter(|name| name.starts_with('@')).cloned().collect::<Vec<_>>());
                Ok(image)
            };
            return self.json::<Vec<Saved>>("manifest.json")?.0.into_iter().take(PARTS_MAX).map(read).collect();
        }
        self.indexed()
    }

    /// The images of an OCI folder.
    fn indexed(&self) -> io::Result<Vec<Manifest>> {
        if self.file("index.json").is_err() {
            return Err(invalid("it has neither manifest.json nor index.json; write it with `docker save -o FILE`"));
        }
        let (mut found, mut open) = (Vec::new(), vec![("index.json".to_owned(), Vec::new())]);
        for _ in 0..PARTS_MAX {
            let Some((file, names)) = open.pop() else { return Ok(found) };
            // An index may list platforms that were not saved.
            let listing: Listing = match self.json(&file) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                read => read?.0,
            };
            for inner in listing.manifests {
                let keys = ["io.containerd.image.name", "org.opencontainers.image.ref.name"];
                let own = keys.iter().filter_map(|key| inner.annotations.get(*key));
                let digest = format!("@{}", inner.digest);
                open.push((inner.file()?, own.chain(&names).cloned().chain([digest]).collect()));
            }
            if let Some(config) = listing.config {
                let layers = listing.layers.iter().map(Descriptor::file).collect::<io::Result<_>>()?;
                found.push(self.manifest(&config.file()?, names, layers)?);
            }
        }
        Err(invalid(format!("it has more than {PARTS_MAX} manifests")))
    }

    fn manifest(&self, file: &str, names: Vec<String>, layers: Vec<String>) -> io::Result<Manifest> {
        let (Configuration { os, architecture, config, rootfs }, digest) = self.json(file)?;
        let digests = rootfs.diff_ids.unwrap_or_default();
        if os == "linux" && digests.len() != layers.len() {
            return Err(invalid(format!("it has {} of {} layers; save it again", layers.len(), digests.len())));
        }
        let (config, layers) = (config.unwrap_or_default(), layers.into_iter().zip(digests).collect());
        Ok(Manifest { digest, names, config, layers, platform: format!("{os}/{architecture}") })
    }
}

impl Descriptor {
    fn file(&self) -> io::Result<String> {
        let digits = self.digest.strip_prefix("sha256:").filter(|_| is_digest(&self.digest));
        let digits = digits.ok_or_else(|| invalid(format!("`{}` is no digest", self.digest.escape_debug())))?;
        Ok(format!("blobs/sha256/{digits}"))
    }
}

/// The range of each file in a tar file.
fn list(path: &Path) -> io::Result<BTreeMap<String, (u64, u64)>> {
    let (mut files, mut links) = (BTreeMap::new(), Vec::new());
    let length = path.metadata()?.len();
    for entry in tar::Archive::new(File::open(path)?).entries_with_seek()?.take(PARTS_MAX) {
        let entry = entry?;
        let Ok(name) = inside(&String::from_utf8_lossy(&entry.path_bytes())) else { continue };
        match entry.link_name_bytes().filter(|_| entry.header().entry_type().is_symlink()) {
            // Docker saves a layer that occurs twice as a link.
            Some(target) => links.push((format!("{name}/../{}", String::from_utf8_lossy(&target)), name)),
            None if entry.raw_file_position().saturating_add(entry.size()) > length => return Err(invalid("cut")),
            None => drop(files.insert(name, (entry.raw_file_position(), entry.size()))),
        }
    }
    for (target, name) in links {
        let range = inside(&target).ok().and_then(|target| files.get(&target).copied());
        files.extend(range.map(|range| (name, range)));
    }
    Ok(files)
}

/// A path in an archive, without `.` and `..`.
fn inside(name: &str) -> io::Result<String> {
    let mut parts = Vec::new();
    for part in name.split('/').filter(|part| !matches!(*part, "" | ".")) {
        if part != ".." {
            parts.push(part);
        } else if parts.pop().is_none() {
            return Err(invalid(format!("the path `{}` leaves its root", name.escape_debug())));
        }
    }
    Ok(parts.join("/"))
}

/// Opens a file. A pipe would block.
fn regular(path: &Path) -> io::Result<File> {
    if path.metadata()?.is_file() { File::open(path) } else { Err(invalid(format!("{} is no file", path.display()))) }
}

const GZIP: &[u8] = &[0x1f, 0x8b];
const ZSTD: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];

/// The bytes of a stream without its compression, if it has one.
pub fn decompressed<'a>(reader: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut reader = BufReader::with_capacity(1 << 16, reader);
    Ok(match reader.fill_buf()? {
        head if head.starts_with(GZIP) => Box::new(flate2::bufread::MultiGzDecoder::new(reader)),
        head if head.starts_with(ZSTD) => Box::new(Frames { reader, frame: FrameDecoder::new() }),
        _ => Box::new(reader),
    })
}

/// The bytes in all frames of zstd. `zstd:chunked` has many, and frames with an index that readers skip.
struct Frames<R> {
    reader: BufReader<R>,
    frame: FrameDecoder,
}

impl<R: Read> Read for Frames<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let damaged = |error: FrameDecoderError| invalid(error.to_string());
        while self.frame.can_collect() == 0 {
            if !self.frame.is_finished() {
                self.frame.decode_blocks(&mut self.reader, BlockDecodingStrategy::UptoBlocks(1)).map_err(damaged)?;
            } else if self.reader.fill_buf()?.is_empty() {
                return Ok(0);
            } else {
                match self.frame.reset(&mut self.reader) {
                    Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                        length, ..
                    })) => {
                        io::copy(&mut (&mut self.reader).take(length.into()), &mut io::sink())?;
                    }
                    other => other.map_err(damaged)?,
                }
            }
        }
        self.frame.read(buffer)
    }
}
