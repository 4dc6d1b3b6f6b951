//! A saved plan's `[recorded.files]` table: hashes of the host files that its run used.
//!
//! A run of real programs repeats only if those files are unchanged, so `replay` tells the user which ones differ. An
//! entry may also cover several files: `dir/*.py` stands for all files in a directory with that extension, and `dir/**`
//! for the whole directory tree.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{self, Read as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use super::{
    Vocabulary,
    error::PlanError,
    field::{Fields, quote},
    parse::read_file,
};

/// A file of up to this many bytes may hold a password, so only a short prefix of its hash is saved. The full hash
/// would let a reader of the plan verify a guess.
const SECRET_BYTES_MAX: u64 = 64;

/// The number of hex digits that are saved of the hash of a file that may hold a password.
const SECRET_HASH_DIGITS: usize = 4;

/// A larger file is neither a password nor a short list of credentials.
const CREDENTIALS_BYTES_MAX: u64 = 4096;

/// A file that has another extension, such as `token.py`, may be a program, whose changes must be noticed.
const CREDENTIALS_EXTENSIONS: &str = "cfg cnf conf ini json key pass password pem secret token txt yaml yml";

/// The words that mark a file as a secret if its name contains one, as in `db_password.txt`.
const CREDENTIALS_WORDS: &str = "apikey credentials htpasswd key netrc pass passphrase passwd password \
                                 passwords pgpass pw pwd secret secrets token";

/// The key of the special `[recorded.files]` entry that holds a short hash of each file name in the system file's
/// directory. Python lists that directory to resolve imports, so a file there can change a run that never opens it.
const DIRECTORY_LISTING_KEY: &str = ".";

/// The size of the buffer through which a file is read for hashing.
const READ_BUFFER_BYTES: usize = 1 << 16;

/// The host files that one or more runs used, as a map from each file's name to the hash of its contents.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsedFiles(BTreeMap<String, String>);

/// A function that converts a file name, as a plan or corpus records it, to the file's path on this host.
pub type PathResolver<'a> = &'a dyn Fn(&str) -> PathBuf;

impl UsedFiles {
    /// Hashes the current contents of the named files. It skips those that cannot be read or hold credentials.
    pub fn hash_files(names: Vec<String>, resolve: PathResolver<'_>) -> Self {
        let mut hashes = BTreeMap::new();
        for name in names {
            let path = resolve(&name);
            if holds_credentials(&path) {
                continue;
            }
            let Ok(mut hash) = hash_contents(&path) else { continue };

            let may_be_secret = path.metadata().is_ok_and(|file| file.len() <= SECRET_BYTES_MAX) && path.is_file();
            if may_be_secret {
                hash.truncate(SECRET_HASH_DIGITS);
            }
            hashes.insert(name, hash);
        }
        Self(hashes)
    }

    /// Hashes and adds those of the named files that have no entry yet. Returns whether it added any.
    pub fn add(&mut self, mut names: Vec<String>, resolve: PathResolver<'_>) -> bool {
        names.retain(|name| !self.0.contains_key(name));
        let new = Self::hash_files(names, resolve);
        self.merge(&new);
        !new.0.is_empty()
    }

    /// Adds the files that other runs used. If both maps list a file, the hash in `other` wins.
    pub fn merge(&mut self, other: &Self) {
        self.0.extend(other.0.clone());
    }

    /// Returns whether `self` and `other` record different hashes for the same file.
    pub fn contradicts(&self, other: &Self) -> bool {
        self.0.iter().any(|(name, hash)| other.0.get(name).is_some_and(|other_hash| other_hash != hash))
    }

    /// Adds an entry with a short hash of each of `names`, the files in the system file's directory. Does nothing if
    /// `names` is empty, as it is when there is no system file.
    pub fn with_listing(mut self, names: &[String]) -> Self {
        if !names.is_empty() {
            let hashes: Vec<String> = names.iter().map(|name| hash_name(name)).collect();
            self.0.insert(DIRECTORY_LISTING_KEY.to_owned(), hashes.join(" "));
        }
        self
    }

    /// Reads only the `[recorded.files]` table, with the hashes of the files that the run used, from a saved plan's
    /// text. The result is empty if there is no such table.
    pub fn from_plan_text(text: &str) -> Result<Self, PlanError> {
        read_file(text, "the plan", &Vocabulary::default(), |plan| match plan.spot("recorded") {
            Some(recorded) => Self::read(&recorded.fields("[recorded]")?),
            None => Ok(Self::default()),
        })
    }

    /// Reads the `files` subtable of the given `[recorded]` table. The result is empty if there is none.
    pub(super) fn read(recorded: &Fields<'_, '_>) -> Result<Self, PlanError> {
        let Some(spot) = recorded.spot("files") else { return Ok(Self::default()) };

        let mut hashes = BTreeMap::new();
        for (name, hash) in spot.fields("[recorded.files]")?.spots() {
            hashes.insert(name.get_ref().to_string(), hash.text("a hash")?.to_owned());
        }
        Ok(Self(hashes))
    }

    /// Appends the `[recorded.files]` table to plan text that ends with `[recorded]`, unless there are no files.
    pub fn write(&self, out: &mut String) {
        if !self.0.is_empty() {
            out.push_str("\n[recorded.files] # hashes of the files that the run used\n");
        }
        for (name, hash) in &self.0 {
            quote(name, out);
            out.push_str(&format!(" = \"{hash}\"\n"));
        }
    }

    /// Returns a message for each recorded file that changed or became unreadable after the plan was saved.
    pub fn changes(&self, resolve: PathResolver<'_>) -> Vec<String> {
        self.changes_since("the plan was kept", resolve)
    }

    /// Returns a message for each recorded file that changed or became unreadable. `occasion` says when the hashes
    /// were recorded, and completes the phrase "has changed since".
    pub fn changes_since(&self, occasion: &str, resolve: PathResolver<'_>) -> Vec<String> {
        let mut messages = Vec::new();
        for (name, recorded) in &self.0 {
            if name == DIRECTORY_LISTING_KEY || is_env_file(Path::new(name)) {
                continue;
            }
            match hash_contents(&resolve(name)) {
                // For a small file, only a prefix of the hash was recorded.
                Ok(current) if current.starts_with(recorded) => {}
                Ok(_) => messages.push(format!("{name} has changed since {occasion}")),
                Err(error) => messages.push(format!("{name} cannot be read any more: {error}")),
            }
        }
        messages
    }

    /// Compares `names`, the current contents of the system file's directory, with the recorded listing.
    ///
    /// Returns a message for each new file, and a single one if any files are missing. Missing files cannot be named,
    /// because only the hashes of their names were recorded.
    pub fn listing_changes(&self, names: &[String]) -> Vec<String> {
        let Some(listing) = self.0.get(DIRECTORY_LISTING_KEY) else { return Vec::new() };
        let recorded: BTreeSet<String> = listing.split(' ').map(str::to_owned).collect();
        let current: BTreeSet<String> = names.iter().map(|name| hash_name(name)).collect();

        let new_names = names.iter().filter(|name| !recorded.contains(&hash_name(name)));
        let mut changes: Vec<String> = new_names.map(|name| format!("{name} is new")).collect();
        if !recorded.is_subset(&current) {
            changes.push("a file is missing".to_owned());
        }

        changes
            .iter()
            .map(|change| format!("{change} beside the system file, and programs can list that directory"))
            .collect()
    }
}

/// Returns a four-digit hash of a file's name (not of its contents), for the recorded directory listing.
fn hash_name(name: &str) -> String {
    format!("{:04x}", xxh3_64(name.as_bytes()) as u16)
}

/// Returns the hex hash of a file's contents. `path` may also be a pattern: `dir/*.ext` covers the names and contents
/// of the directory's files with that extension, and `dir/**` covers the whole tree.
fn hash_contents(path: &Path) -> io::Result<String> {
    let mut hasher = Xxh3::new();
    match (path.parent(), path.file_stem()) {
        (Some(directory), Some(stem)) if stem == "**" => feed_tree(&mut hasher, directory)?,
        (Some(directory), Some(stem)) if stem == "*" => {
            for file in sorted_entries(directory)? {
                if file.extension() == path.extension() && file.is_file() && !holds_credentials(&file) {
                    hasher.update(file.file_name().unwrap_or_default().as_encoded_bytes());
                    feed_file(&mut hasher, &file)?;
                }
            }
        }
        _ => feed_file(&mut hasher, path)?,
    }
    Ok(format!("{:016x}", hasher.digest()))
}

/// Returns the paths of a directory's entries in sorted order, so that hashes don't depend on the file system's order.
fn sorted_entries(directory: &Path) -> io::Result<BTreeSet<PathBuf>> {
    fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect()
}

/// Feeds a directory tree to `hasher`: all names, file contents and symlink targets. Symlinks are not followed.
fn feed_tree(hasher: &mut Xxh3, directory: &Path) -> io::Result<()> {
    for path in sorted_entries(directory)? {
        hasher.update(path.file_name().unwrap_or_default().as_encoded_bytes());

        let file_type = path.symlink_metadata()?.file_type();
        if file_type.is_dir() {
            feed_tree(hasher, &path)?;
        } else if file_type.is_symlink() {
            hasher.update(fs::read_link(&path)?.as_os_str().as_encoded_bytes());
        } else if file_type.is_file() && !holds_credentials(&path) {
            feed_file(hasher, &path)?;
        }
        // A zero byte marks the end of each entry.
        hasher.update(&[0]);
    }
    Ok(())
}

/// Feeds the contents of a regular file to `hasher`. Fails for any other type of file.
fn feed_file(hasher: &mut Xxh3, path: &Path) -> io::Result<()> {
    // A plan may name a pipe, a device or an endless file in `/proc`. So that reading always ends, accept only regular
    // files, and stop at their reported length.
    let metadata = path.metadata()?;
    if !metadata.is_file() {
        return Err(io::Error::other("it is no file"));
    }
    if is_env_file(path) {
        return Ok(());
    }
    let mut file = File::open(path)?.take(metadata.len());

    let mut buffer = vec![0; READ_BUFFER_BYTES];
    loop {
        let count = file.read(&mut buffer)?;
        if count == 0 {
            return Ok(());
        }
        hasher.update(&buffer[..count]);
    }
}

/// Whether a file is named like `.env`, `.env.local` or `db.env`. The hash of its contents would let a reader of the
/// plan test guesses of its values.
fn is_env_file(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.ends_with(".env") || name.starts_with(".env.")
}

/// Whether a small file that is not a program is named like a secret, or is private. Any hash of it would let a reader
/// of the plan test guesses.
fn holds_credentials(path: &Path) -> bool {
    let (Ok(file), Some(directory)) = (path.metadata(), path.parent()) else { return false };
    let is_among = |list: &str, word: &str| list.split(' ').any(|listed| listed.eq_ignore_ascii_case(word));
    let is_data = file.is_file()
        && file.len() <= CREDENTIALS_BYTES_MAX
        && file.permissions().mode() & 0o111 == 0
        && path.extension().is_none_or(|extension| is_among(CREDENTIALS_EXTENSIONS, &extension.to_string_lossy()));

    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let has_word = name.split(|c: char| !c.is_ascii_alphabetic()).any(|word| is_among(CREDENTIALS_WORDS, word));
    let is_named = (has_word && path != Path::new("/etc/passwd")) || directory.ends_with("secrets");

    // With a strict umask, every file is private, and so is its directory.
    let is_shared = |metadata: fs::Metadata| metadata.permissions().mode() & 0o044 != 0;
    is_data && (is_named || (!is_shared(file) && directory.metadata().is_ok_and(is_shared)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_hash_depends_on_credentials_but_programs_keep_theirs() {
        let directory = tempfile::tempdir().expect("a temporary folder");
        let resolve = |name: &str| directory.path().join(name);
        let set_mode = |name, mode| fs::set_permissions(resolve(name), fs::Permissions::from_mode(mode)).unwrap();
        set_mode("", 0o755);
        for (name, mode, is_hashed) in [
            ("db_password.txt", 0o644, false),
            ("db.txt", 0o600, false),
            ("settings.txt", 0o644, true),
            ("token.py", 0o600, true),
            ("rotate-key", 0o700, true),
        ] {
            let hashes = |contents| {
                fs::write(resolve(name), contents).expect("the folder is writable");
                set_mode(name, mode);
                UsedFiles::hash_files([name, "*.txt", "**"].map(String::from).to_vec(), &resolve)
            };
            assert_eq!(hashes("sesame") != hashes("barley"), is_hashed, "{name}");
        }
    }

    #[test]
    fn changed_and_removed_files_are_reported() {
        let directory = tempfile::tempdir().expect("a temporary folder");
        let resolve = |name: &str| directory.path().join(name);
        let write = |name: &str, text: &str| fs::write(resolve(name), text).expect("the folder is writable");
        for name in ["a.py", "gone", "\"odd\"", "same.so"] {
            write(name, "before");
        }

        let mut text = "[recorded]\n".to_owned();
        UsedFiles::hash_files(["*.py", "gone", "\"odd\"", "same.so"].map(String::from).to_vec(), &resolve)
            .write(&mut text);
        let used = UsedFiles::from_plan_text(&text).expect("it was just written");
        assert_eq!(used.changes(&resolve), [""; 0]);

        for name in ["b.py", "\"odd\""] {
            write(name, "after");
        }
        fs::remove_file(resolve("gone")).expect("the file exists");
        let changes = used.changes(&resolve);
        let found: Vec<_> =
            changes.iter().map(|change| change.split(' ').take(2).collect::<Vec<_>>().join(" ")).collect();
        assert_eq!(found, ["\"odd\" has", "*.py has", "gone cannot"]);
    }
}
