//! git: each batch is a commit, and each key a file.
//!
//! `REENACT_GIT_FSYNC` sets git's `core.fsync` option, for example to `all`.

use std::{
    fs::{self, DirEntry},
    path::{Path, PathBuf},
    process::{Command, ExitCode},
};

use storage::{Batch, Contents, Error, Storage};

struct Git(PathBuf);

impl Git {
    fn run(&self, arguments: &[&str]) -> Result<(), Error> {
        let mut command = Command::new("git");
        command.current_dir(&self.0).args(["-c", "user.name=a", "-c", "user.email=a", "-c", "maintenance.auto=false"]);
        if let Ok(value) = std::env::var("REENACT_GIT_FSYNC") {
            command.args(["-c", &format!("core.fsync={value}")]);
        }
        let output = command.args(arguments).output()?;
        if output.status.success() {
            return Ok(());
        }
        Err(format!("git {}: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr).trim_end()).into())
    }

    /// The files of the working tree.
    fn files(&self) -> Result<Vec<DirEntry>, Error> {
        let entries = fs::read_dir(&self.0)?.collect::<Result<Vec<_>, _>>()?;
        Ok(entries.into_iter().filter(|entry| entry.file_name() != ".git").collect())
    }
}

/// Removes the lock files of processes that no longer run, as git asks its users to do.
fn remove_locks(folder: &Path) -> Result<(), Error> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            remove_locks(&path)?;
        } else if path.extension().is_some_and(|extension| extension == "lock") {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

impl Storage for Git {
    fn open(folder: &Path) -> Result<Self, Error> {
        let git = Self(folder.join("repository"));
        fs::create_dir_all(git.0.join(".git"))?;
        remove_locks(&git.0.join(".git"))?;
        git.run(&["init", "-q", "-b", "main"])?;
        Ok(git)
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        for (key, value) in batch {
            let file = self.0.join(std::str::from_utf8(key)?);
            match value {
                Some(value) => fs::write(file, value)?,
                None if file.exists() => fs::remove_file(file)?,
                None => {}
            }
        }
        self.run(&["add", "-A"])?;
        self.run(&["commit", "-q", "--allow-empty", "-m", "a batch"])
    }

    fn read(&mut self) -> Result<Contents, Error> {
        if self.run(&["rev-parse", "-q", "--verify", "HEAD"]).is_err() {
            // There is no commit yet. The files are those of a commit that was interrupted.
            self.files()?.iter().try_for_each(|file| fs::remove_file(file.path()))?;
            return Ok(Contents::new());
        }
        self.run(&["fsck", "--no-dangling"])?;
        self.run(&["reset", "-q", "--hard"])?;
        self.run(&["clean", "-q", "-f"])?;
        let contents = |file: &DirEntry| Ok((file.file_name().into_encoded_bytes(), fs::read(file.path())?));
        self.files()?.iter().map(contents).collect()
    }

    fn maintain(&mut self, _: u64) -> Result<(), Error> {
        self.run(&["gc", "-q"])
    }
}

fn main() -> ExitCode {
    storage::main::<Git>()
}
