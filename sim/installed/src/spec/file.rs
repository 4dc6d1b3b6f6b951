//! Loads the system file or compose file that the user names on the command line.

use std::{
    collections::BTreeSet,
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use harness::{System as _, notices::hint, plan::is_plan};

use super::{Installed, SystemError, SystemFile, compose, images, settings::Variables, stale};

/// The maximum size of a system file. Every plan embeds the whole text.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Whether a command-line argument refers to a system file or compose file, and not to a scenario or a program.
///
/// An argument with a TOML or YAML extension qualifies, even if no such file exists. So does any existing path on the
/// host that is not an executable file.
pub fn names_system_file(argument: &Path) -> bool {
    let is_toml = argument.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("toml"));
    is_toml
        || compose::has_yaml_extension(argument)
        || fs::metadata(argument).is_ok_and(|file| !file.is_file() || file.permissions().mode() & 0o111 == 0)
}

/// Loads and parses a system file or compose file, and pins its images to their digests. It may print hints.
pub fn read(path: &Path) -> Result<SystemFile, SystemError> {
    let text = read_normalized_text(path)?;
    if is_plan(&text) {
        return Err(SystemError::IsPlan {
            path: path.to_owned(),
            program: harness::called::command(Installed::COMMAND),
        });
    }

    let directory = project_directory(path);
    let system = if compose::has_yaml_extension(path) {
        // For a symlink, Docker Compose reads the files next to the link, not those next to its target.
        compose::load_compose_file(path, parent_or_current(path))?
    } else if let Some(translated) = compose::load_from_compose_key(path, &text, &directory) {
        translated?
    } else {
        let parsed = SystemFile::parse(&text, &directory.to_string_lossy());
        parsed.map_err(|error| SystemError::Invalid { path: path.to_owned(), text, error: Box::new(error) })?
    };

    stale::require_current_binaries(&system)?;
    warn_about_choices_in_once(&system);
    images::pin(system)
}

/// Reads a system file. Replaces CRLF line endings, so that they don't change the plans.
fn read_normalized_text(path: &Path) -> Result<String, SystemError> {
    if path.is_dir() {
        return Err(SystemError::IsDirectory(path.to_owned()));
    }

    let text = text_files::read_at_most(path, FILE_BYTES_MAX).map_err(|error| match error {
        text_files::Error::Io(error) => SystemError::Unreadable { path: path.to_owned(), error },
        text_files::Error::TooLarge => SystemError::TooLong { path: path.to_owned(), bytes_max: FILE_BYTES_MAX },
        text_files::Error::NotUtf8 { line } => SystemError::NotUtf8 { path: path.to_owned(), line },
    })?;
    Ok(text.replace("\r\n", "\n"))
}

/// Prints a hint for each `[choices]` variable that would be empty in a node's `once` command, which prepares its
/// initial disk. That command gets only the variables in the node's `env`.
fn warn_about_choices_in_once(system: &SystemFile) {
    let defines = |variables: &Variables, name: &str| variables.iter().any(|(defined, _)| defined == name);

    // Several machines can come from one table, which needs only one hint.
    let mut missing = BTreeSet::new();
    for node in &system.nodes {
        let Some(command) = &node.once else { continue };
        for name in referenced_variables(command) {
            if defines(&system.choices, name) && !defines(&node.login.env, name) {
                missing.insert((&node.kind, name));
            }
        }
    }

    for (kind, name) in missing {
        hint(&format!("`{name}` is empty in `once` of `{kind}`; add `{name} = \"${name}\"` to `env` of that node"));
    }
}

/// Returns the names of the variables that a shell command refers to, as `$NAME` or `${NAME}`. It ignores quoting.
fn referenced_variables(command: &str) -> impl Iterator<Item = &str> {
    let ends_name = |c: char| !c.is_ascii_alphanumeric() && c != '_';
    command.split('$').skip(1).filter_map(move |rest| rest.trim_start_matches('{').split(ends_name).next())
}

/// Returns the directory that contains a system file and its scripts. If `path` is a symlink, this is the directory of
/// its target. If it is not a regular file, such as a pipe, this is the current directory.
///
/// The result stays relative where possible, so that plans also work in another checkout.
fn project_directory(path: &Path) -> PathBuf {
    if !path.is_file() {
        return ".".into();
    }
    let mut file = path.to_owned();
    // `is_file` just followed these links, so they don't form a loop.
    while let Ok(target) = fs::read_link(&file) {
        file = file.with_file_name("").join(target);
    }
    parent_or_current(&file).to_owned()
}

/// Returns the parent directory of `path`, or `.` if it is a bare file name.
fn parent_or_current(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}
