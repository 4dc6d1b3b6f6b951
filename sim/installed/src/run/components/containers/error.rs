//! The errors that keep a machine from getting the files of its container image.

use std::{
    io,
    path::{Path, PathBuf},
};

use machine::MachineError;

use super::user::UnknownName;

/// The advice for a bind mount that Reenact cannot read completely.
const UNREADABLE_MOUNT_REMEDY: &str = "remove it, make it readable, or use a volume in its place";

/// The reason why the container images and mounts of a system file cannot be installed on its machines.
#[derive(Debug, thiserror::Error)]
pub enum ImageError {
    /// The directory of an unpacked image, or the host path of a bind mount, cannot be opened.
    #[error("cannot mount {}: {source}", .path.display())]
    Mount { path: PathBuf, source: io::Error },
    /// The image with this name is not in the cache, although it was fetched before the run.
    #[error("the cache has lost the image `{0}`; run the command again")]
    NotInCache(String),
    /// The root file system of a machine cannot be assembled.
    #[error("`{machine}` cannot start: {source}")]
    Root { machine: String, source: RootError },
    #[error(transparent)]
    Machine(#[from] MachineError),
}

/// The reason why one machine's root file system cannot be assembled from its image and its mounts.
#[derive(Debug, thiserror::Error)]
pub enum RootError {
    /// Resolving this path in the image runs into a loop of symbolic links.
    #[error("the links in {path} form a loop")]
    LinkLoop { path: String },
    #[error(transparent)]
    UnknownName(#[from] UnknownName),
    /// The image has too many files at the volume's `path` to copy them to the disk. `limit` describes the maximum.
    #[error("the volume {path} has more than {limit}; make one of a folder in it")]
    VolumeTooLarge { path: String, limit: String },
    /// The mount at `target` lies inside a read-only bind mount, which lacks its mount point `host_path`. Docker would
    /// create that among the user's files, but Reenact never changes them.
    #[error(
        "the mount at {target} has no place in the read-only mount around it; {}",
        mount_point_remedy(.host_path, *.is_dir)
    )]
    MissingMountPoint { target: String, host_path: PathBuf, is_dir: bool },
    /// The host files of a bind mount cannot be copied. For example, `docker compose up` leaves directories behind that
    /// only a database's user can read.
    #[error("cannot read all files of the mount {}: {source}; {UNREADABLE_MOUNT_REMEDY}", .path.display())]
    UnreadableMount { path: PathBuf, source: Box<RootError> },
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Machine(#[from] MachineError),
}

/// Returns the advice to create a missing mount point on the host.
fn mount_point_remedy(host_path: &Path, is_dir: bool) -> String {
    let kind = if is_dir { "directory" } else { "file" };
    format!("create the empty {kind} {}", host_path.display())
}
