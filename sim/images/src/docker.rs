//! Gets an image from the local Docker. It runs the `docker` command, which already knows the user's contexts and
//! sockets.

use std::{
    ffi::OsStr,
    io,
    path::Path,
    process::{Command, Stdio},
};

/// The id of an image. Newer versions of Docker use another hash for it than the digest.
pub fn id(docker: &Path, name: &str) -> Result<String, String> {
    run(docker, ["image", "inspect", "--format", "{{.Id}}", "--", name].map(OsStr::new))
}

/// Writes an image to a file.
pub fn save(docker: &Path, id: &str, file: &Path) -> Result<(), String> {
    let [image, save, output, end, id] = ["image", "save", "--output", "--", id].map(OsStr::new);
    run(docker, [image, save, output, file.as_os_str(), end, id]).map(drop)
}

fn run(docker: &Path, arguments: [&OsStr; 6]) -> Result<String, String> {
    let output =
        Command::new(docker).args(arguments).stdin(Stdio::null()).output().map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => "Docker is not installed".to_owned(),
            _ => format!("`docker` does not start: {error}"),
        })?;
    let last_line = |bytes| String::from_utf8_lossy(bytes).trim().lines().last().unwrap_or_default().to_owned();
    if output.status.success() {
        Ok(last_line(&output.stdout))
    } else {
        Err(format!("Docker says: {}", last_line(&output.stderr)))
    }
}
