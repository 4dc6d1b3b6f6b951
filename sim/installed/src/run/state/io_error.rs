//! Serializable forms of I/O errors, for errors that travel between Reenact's processes.

use std::{error::Error as _, fmt, io, path::Path};

use machine::MachineError;
use serde::{Deserialize, Serialize};

/// A serializable copy of an [`io::Error`], with the path that it is about.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct IoError {
    /// `None` if no file was involved, or if the path is unknown. It is text because JSON cannot hold every path.
    pub path: Option<String>,
    /// The value of `errno`, if the operating system reported the error.
    pub os_code: Option<i32>,
    /// The text of the original error, without the path.
    message: String,
}

impl IoError {
    /// Copies an error that is about no particular file.
    pub fn new(error: &io::Error) -> Self {
        Self { path: None, os_code: error.raw_os_error(), message: error.to_string() }
    }
}

impl fmt::Display for IoError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.path {
            Some(path) => write!(f, "{path}: {}", self.message),
            None => f.write_str(&self.message),
        }
    }
}

impl std::error::Error for IoError {}

/// Adds a path to the error of a file operation.
pub trait WithPath<T> {
    /// Converts the error, if any, into an [`IoError`] whose message begins with `path`.
    fn with_path(self, path: impl AsRef<Path>) -> Result<T, IoError>;
}

impl<T> WithPath<T> for io::Result<T> {
    fn with_path(self, path: impl AsRef<Path>) -> Result<T, IoError> {
        self.map_err(|error| IoError { path: Some(path.as_ref().display().to_string()), ..IoError::new(&error) })
    }
}

/// A serializable copy of a [`MachineError`].
#[derive(Clone, Debug, thiserror::Error, Serialize, Deserialize)]
#[error("{message}")]
pub struct MachineFailure {
    /// The action that failed, followed by the text of `source`.
    message: String,
    source: Option<IoError>,
}

impl From<MachineError> for MachineFailure {
    fn from(error: MachineError) -> Self {
        let source = error.source().and_then(|source| source.downcast_ref()).map(IoError::new);
        Self { message: error.to_string(), source }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_path_and_the_os_code_survive_serialization() {
        let failed: io::Result<()> = Err(io::Error::from_raw_os_error(libc::ENOENT));
        let json = serde_json::to_string(&failed.with_path("/a/b").expect_err("it is an error")).expect("it is data");

        let received: IoError = serde_json::from_str(&json).expect("the JSON is valid");
        assert_eq!(received.path.as_deref(), Some("/a/b"));
        assert_eq!(received.os_code, Some(libc::ENOENT));
        assert_eq!(received.to_string(), format!("/a/b: {}", io::Error::from_raw_os_error(libc::ENOENT)));
    }
}
