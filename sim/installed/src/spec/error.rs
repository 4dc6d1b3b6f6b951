//! The errors for a system file that cannot be loaded, or that cannot be used on this host.

use std::{
    io,
    path::{Path, PathBuf},
};

use harness::{
    called::word,
    error::Refused,
    plan::{PlanError, Problem},
};

/// The reason why a system file or compose file cannot be loaded, or cannot be used on this host.
#[derive(Debug, thiserror::Error)]
pub enum SystemError {
    #[error("{} is a directory; name a system file in it", .0.display())]
    IsDirectory(PathBuf),
    #[error("cannot read the system file {}: {}", .path.display(), describe_io_error(.error))]
    Unreadable { path: PathBuf, error: io::Error },
    #[error("{} has more than {bytes_max} bytes; put long files beside it, and read them from /here", .path.display())]
    TooLong { path: PathBuf, bytes_max: u64 },
    #[error("{}:{line}: the file is not valid UTF-8; save it as UTF-8", .path.display())]
    NotUtf8 { path: PathBuf, line: usize },
    /// The user passed a plan where a system file was expected. `program` is the command that starts Reenact.
    #[error(
        "{} is a plan; name the system file that it was made from, or run `{program} replay {}`",
        .path.display(),
        word(.path)
    )]
    IsPlan { path: PathBuf, program: String },
    #[error(transparent)]
    StaleBinary(#[from] harness::sources::StaleBinary),
    /// The file does not parse. `text` is kept so that the message can quote the offending line.
    #[error("{}", .error.render(&.path.display().to_string(), .text))]
    Invalid { path: PathBuf, text: String, error: Box<PlanError> },
    /// The text does not parse after Reenact edited it, for example to pin images. The error has no position, because
    /// that would not match the user's file.
    #[error("{0}")]
    InvalidAfterEdit(Box<Problem>),
    /// A compose file, or the system file translated from it, is invalid, or its images are missing.
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
    Compose(Vec<compose::Error>),
    /// A container image is missing or cannot be read.
    #[error("{}", describe_image_error(.0, None))]
    Image(Box<images::Error>),
    /// The `[images]` table pins only some of the images. `lines` is the TOML for the others.
    #[error("the table `images` lacks some images; add these lines, or remove it:\n{lines}")]
    SomeImagesUnpinned { lines: String },
    /// A plan uses the image with this name, but does not pin its digest.
    #[error("the table `images` lacks `{0}`; make the plan from its system file")]
    ImageUnpinned(String),
    /// A plan refers to a compose variable that is not set. `file` is the `.env` file or `env_file` that could set it.
    #[error("the plan needs the variable `{name}`, and does not keep its value; {}", match .file {
        None => "set it".to_owned(),
        Some(file) if *.may_be_in_environment => format!("set it, or add it to {}", file.display()),
        Some(file) => format!("add it to {}", file.display()),
    })]
    MissingVariable { name: String, file: Option<PathBuf>, may_be_in_environment: bool },
    /// The text does not parse after its references to compose variables were replaced by the current values.
    #[error("with the present values of its variables, {0}")]
    InvalidWithVariables(Box<Problem>),
    /// The user passed `--path` or `--upgrade-path`, but the file already has a `[path]` table.
    #[error("the system file has a table `path`; remove it, or name the directories there")]
    PathsAlreadySet,
    /// The directory passed to `flag`, which is `--path` or `--upgrade-path`, does not contain a usable release.
    #[error("{flag} {}: {error}", .directory.display())]
    Release { flag: &'static str, directory: PathBuf, error: ReleaseError },
    /// The user passed this flag to replace a release directory, but the plan's `[path]` table lacks the matching key.
    #[error("{0}: the plan has no such directory to replace; name its system file with --system")]
    NoPathToReplace(&'static str),
}

/// The reason why the directory passed to `--path` or `--upgrade-path` does not contain a usable release.
#[derive(Debug, thiserror::Error)]
pub enum ReleaseError {
    #[error("cannot find the directory: {0}")]
    NotFound(io::Error),
    #[error("this is not a directory; name the one that contains the program")]
    NotDirectory,
    #[error(
        "the system file uses no program from this directory; name the directory with the programs, and let the system \
         file name them without a path"
    )]
    Unused,
}

impl SystemError {
    /// Converts a parse error in text that Reenact edited, and drops its position, which would not match the user's
    /// file.
    pub(super) fn after_edit(error: PlanError) -> Self {
        Self::InvalidAfterEdit(Box::new(error.problem))
    }
}

impl From<compose::Error> for SystemError {
    fn from(error: compose::Error) -> Self {
        Self::Compose(vec![error])
    }
}

impl From<images::Error> for SystemError {
    fn from(error: images::Error) -> Self {
        Self::Image(Box::new(error))
    }
}

impl From<SystemError> for Refused {
    fn from(error: SystemError) -> Self {
        Self(error.to_string())
    }
}

/// Formats an I/O error for the user, with a shorter message if the file does not exist.
fn describe_io_error(error: &io::Error) -> String {
    if error.kind() == io::ErrorKind::NotFound { "no such file".to_owned() } else { error.to_string() }
}

/// Formats an image error for the user. If the image is missing, the message suggests a command to get it:
/// `build_command` for an image that is built locally, and `docker pull` otherwise.
pub(super) fn describe_image_error(error: &images::Error, build_command: Option<String>) -> String {
    let images::Error::Missing { name, .. } = error else { return error.to_string() };
    let command =
        build_command.unwrap_or_else(|| format!("docker pull --platform linux/amd64 {}", word(Path::new(name))));
    format!("{error}; run `{command}`, or name a file of `docker save` in REENACT_IMAGES")
}
