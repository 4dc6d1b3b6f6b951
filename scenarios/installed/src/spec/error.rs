//! The reasons why a system file cannot be read, or cannot be used on this host.

use std::{
    io,
    path::{Path, PathBuf},
};

use harness::{
    cli::{called::word, input::Refused},
    plan::{PlanError, Problem},
};

/// A system file that cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SystemError {
    #[error("{} is a directory; name a system file in it", .0.display())]
    IsDirectory(PathBuf),
    #[error("cannot read the system file {}: {}", .path.display(), cause_of(.error))]
    Unreadable { path: PathBuf, error: io::Error },
    #[error("{} has more than {bytes_max} bytes; put long files beside it, and read them from /here", .path.display())]
    TooLong { path: PathBuf, bytes_max: u64 },
    #[error("{}:{line}: the file is not valid UTF-8; save it as UTF-8", .path.display())]
    NotText { path: PathBuf, line: usize },
    #[error(
        "{} is a plan; name the system file that it was made from, or run `{program} replay {}`",
        .path.display(),
        word(.path)
    )]
    IsPlan { path: PathBuf, program: String },
    #[error("{}", .error.render(&.path.display().to_string(), .text))]
    Mistake { path: PathBuf, text: String, error: Box<PlanError> },
    /// The text has a mistake after Reenact has added to it, so the place would mislead.
    #[error("{0}")]
    Changed(Box<Problem>),
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
    Compose(Vec<compose::Error>),
    #[error("{}", explained(.0, None))]
    Image(Box<images::Error>),
    #[error("the table `images` lacks some images; add these lines, or remove it:\n{lines}")]
    SomeImagesUnpinned { lines: String },
    #[error("the table `images` lacks `{0}`; make the plan from its system file")]
    ImageUnpinned(String),
    #[error(
        "the plan needs the variable `{name}`, and does not keep its value; {} {}",
        if *.is_of_environment { "set it, or add it to" } else { "add it to" },
        .file.display()
    )]
    MissingVariable { name: String, file: PathBuf, is_of_environment: bool },
    #[error("with the present values of its variables, {0}")]
    WrongVariable(Box<Problem>),
    #[error("the system file has a table `path`; remove it, or name the directories there")]
    PathsTwice,
    #[error("{flag} {}: {error}", .folder.display())]
    Release { flag: &'static str, folder: PathBuf, error: ReleaseError },
    #[error("{0}: the plan has no such directory to replace; name its system file with --system")]
    NoPathToReplace(&'static str),
}

/// A directory that cannot be that of a release.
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
    pub(super) fn changed(error: PlanError) -> Self {
        Self::Changed(Box::new(error.problem))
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

fn cause_of(error: &io::Error) -> String {
    if error.kind() == io::ErrorKind::NotFound { "no such file".to_owned() } else { error.to_string() }
}

/// An error, with the command that gets a missing image. `build` is that command if no registry has the image.
pub(super) fn explained(error: &images::Error, build: Option<String>) -> String {
    let images::Error::Missing { name, .. } = error else { return error.to_string() };
    let command = build.unwrap_or_else(|| format!("docker pull --platform linux/amd64 {}", word(Path::new(name))));
    format!("{error}; run `{command}`, or name a file of `docker save` in REENACT_IMAGES")
}
