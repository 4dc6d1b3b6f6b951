//! Finds container images on the host, and unpacks them into a cache.
//!
//! An image comes from the local Docker, a `docker save` file or an OCI directory. Nothing is pulled. An image's
//! *digest* is the hash of its configuration, which contains the hash of each layer. The digest therefore pins every
//! byte, and is the same for all three sources.
//!
//! | module | contents |
//! |---|---|
//! | `store` | finds an image by name or by digest |
//! | `docker` | gets images from the local Docker |
//! | `archive` | reads `docker save` files and OCI directories |
//! | `layers` | applies layers, and writes the files |
//! | `cache` | caches unpacked images, and detects damage |
//! | `tree` | an image's file list |

mod archive;
mod cache;
mod docker;
mod layers;
mod store;
mod tree;

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

pub use self::{
    store::{Store, cache_directory},
    tree::{Entry, Kind, Tree},
};

/// An unpacked image.
#[derive(Clone, Debug)]
pub struct Image {
    /// `sha256:` and 64 digits.
    pub digest: String,
    /// The way to start its program.
    pub config: Config,
    /// Its files, with their true owners and modes.
    pub tree: Tree,
    /// The folder with these files. They belong to the user of this process.
    pub folder: PathBuf,
}

/// The way to start the program of an image.
///
/// The crate `oci-spec` has this type, too. It needs `regex` and three crates of macros, which would lengthen the first
/// build, and it lacks Docker's health check.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Config {
    /// `USER` or `USER:GROUP`, by name or by number.
    pub user: Option<String>,
    /// Variables, as `NAME=VALUE`.
    pub env: Option<Vec<String>>,
    /// The program and its first arguments.
    pub entrypoint: Option<Vec<String>>,
    /// Further arguments.
    pub cmd: Option<Vec<String>>,
    /// The folder in which it begins.
    pub working_dir: Option<String>,
    /// The folders that keep their files when the image is replaced.
    pub volumes: Option<BTreeMap<String, serde_json::Value>>,
    /// The signal that asks it to stop.
    pub stop_signal: Option<String>,
    /// The command that succeeds when it can be used.
    pub healthcheck: Option<Healthcheck>,
}

/// The health check of an image.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Healthcheck {
    /// `NONE`, `CMD` and the arguments, or `CMD-SHELL` and a text.
    pub test: Option<Vec<String>>,
}

/// The reason why an image cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Neither a file nor Docker has an image with this name.
    #[error("the image `{name}` is not on this computer ({why})")]
    Missing {
        /// The name.
        name: String,
        /// The answer of Docker.
        why: String,
    },
    /// The name stands for another image than the one that was asked for.
    #[error("`{name}` is now the image {found}, not {wanted}; load the earlier image, or correct the digest")]
    Changed {
        /// The name.
        name: String,
        /// The digest that was asked for.
        wanted: String,
        /// The digest of the image with this name.
        found: String,
    },
    /// The archive is damaged, is no image, or breaks a limit.
    #[error("cannot use the image {place}: {problem}")]
    Refused {
        /// The file, the folder or the name.
        place: String,
        /// The problem, and its remedy.
        problem: io::Error,
    },
    /// The cache cannot be written.
    #[error("cannot use the cache of images {}: {source}; name another folder in REENACT_CACHE", folder.display())]
    Cache {
        /// Its folder.
        folder: PathBuf,
        /// The cause.
        source: io::Error,
    },
}

impl Error {
    fn refused(place: &Path) -> impl Fn(io::Error) -> Self {
        move |problem| Self::Refused { place: place.display().to_string(), problem }
    }
}

/// Whether a text is `sha256:` and 64 digits.
pub fn is_digest(text: &str) -> bool {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    text.strip_prefix("sha256:").is_some_and(|digits| digits.len() == 64 && digits.bytes().all(is_digit))
}

/// The digest of some bytes.
pub fn digest_of(bytes: &[u8]) -> String {
    spelled(&<sha2::Sha256 as sha2::Digest>::digest(bytes))
}

fn spelled(hash: &[u8]) -> String {
    hash.iter().fold("sha256:".to_owned(), |text, byte| format!("{text}{byte:02x}"))
}

fn invalid(problem: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, problem.into())
}
