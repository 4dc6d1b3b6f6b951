//! The real disk: one directory of the file system. Calls run on tokio's blocking threads.
//!
//! Paths that escape from the directory are refused. An append locks its inode, so that two appends never write
//! to the same offset.

use std::{
    fs,
    io::{self, ErrorKind},
    os::unix::fs::{FileExt, MetadataExt},
    path::{Component, Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::{BoxFuture, Disk, File, Open, Stat};

const APPEND_LOCKS: usize = 32;

/// A longer read first asks for the file's length, so that its buffer is no larger than the file.
const BLIND_READ_BYTES_MAX: usize = 1 << 20;

/// One directory tree.
pub(super) struct RealDisk {
    root: PathBuf,
    /// The locks for appends. Each file uses the one that its inode selects.
    appends: [Arc<Mutex<()>>; APPEND_LOCKS],
}

struct RealFile {
    file: Arc<fs::File>,
    appends: Arc<Mutex<()>>,
}

impl RealDisk {
    /// The tree below `root`. The directory is created if it is missing, and then survives a power loss.
    #[expect(clippy::disallowed_methods, reason = "this is the real disk")]
    pub(super) fn new(root: &Path) -> io::Result<RealDisk> {
        let absolute = std::path::absolute(root).unwrap_or_default();
        let missing: Vec<&Path> = absolute.ancestors().take_while(|directory| !directory.exists()).collect();
        fs::create_dir_all(root)?;
        for parent in missing.into_iter().filter_map(Path::parent) {
            fs::File::open(parent)?.sync_all()?;
        }
        Ok(RealDisk { root: root.to_owned(), appends: Default::default() })
    }

    fn path(&self, path: &str) -> io::Result<PathBuf> {
        let path = Path::new(path);
        if path.components().all(|part| matches!(part, Component::Normal(_))) {
            return Ok(self.root.join(path));
        }
        Err(io::Error::new(
            ErrorKind::InvalidInput,
            format!("`{}` is not a relative path without `.` and `..`", path.display()),
        ))
    }
}

/// Runs `work` on a thread that may block.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        Err(_) => Err(io::Error::other("the process is stopping")),
    }
}

impl Disk for RealDisk {
    #[expect(clippy::disallowed_methods, reason = "this is the real disk")]
    fn open<'a>(&'a self, path: &'a str, how: Open) -> BoxFuture<'a, io::Result<Arc<dyn File>>> {
        Box::pin(async move {
            let path = self.path(path)?;
            let (file, inode) = blocking(move || {
                let mut options = fs::OpenOptions::new();
                options.read(true).write(how != Open::Read);
                match how {
                    Open::Read | Open::Write => &mut options,
                    Open::Create => options.create(true),
                    Open::CreateNew => options.create_new(true),
                    Open::Truncate => options.create(true).truncate(true),
                };
                let file = options.open(path)?;
                let found = file.metadata()?;
                if found.is_dir() { Err(ErrorKind::IsADirectory.into()) } else { Ok((file, found.ino())) }
            })
            .await?;
            let appends = Arc::clone(&self.appends[inode as usize % APPEND_LOCKS]);
            Ok(Arc::new(RealFile { file: Arc::new(file), appends }) as Arc<dyn File>)
        })
    }

    fn create_dir<'a>(&'a self, path: &'a str) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let path = self.path(path)?;
            blocking(move || match fs::create_dir(&path) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
                result => result,
            })
            .await
        })
    }

    #[expect(clippy::disallowed_methods, reason = "this is the real disk")]
    fn list<'a>(&'a self, path: &'a str) -> BoxFuture<'a, io::Result<Vec<String>>> {
        Box::pin(async move {
            let path = self.path(path)?;
            blocking(move || {
                let mut names = Vec::new();
                for entry in fs::read_dir(path)? {
                    names.push(entry?.file_name().into_string().map_err(|name| {
                        io::Error::new(ErrorKind::InvalidData, format!("the file name {name:?} is not UTF-8"))
                    })?);
                }
                names.sort();
                Ok(names)
            })
            .await
        })
    }

    #[expect(clippy::disallowed_methods, reason = "this is the real disk")]
    fn rename<'a>(&'a self, from: &'a str, to: &'a str) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let (from, to) = (self.path(from)?, self.path(to)?);
            blocking(move || fs::rename(from, to)).await
        })
    }

    #[expect(clippy::disallowed_methods, reason = "this is the real disk")]
    fn remove<'a>(&'a self, path: &'a str) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let path = self.path(path)?;
            blocking(move || fs::remove_file(path)).await
        })
    }

    fn remove_dir<'a>(&'a self, path: &'a str) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let path = self.path(path)?;
            blocking(move || fs::remove_dir(path)).await
        })
    }

    fn stat<'a>(&'a self, path: &'a str) -> BoxFuture<'a, io::Result<Option<Stat>>> {
        Box::pin(async move {
            let path = self.path(path)?;
            blocking(move || match fs::metadata(path) {
                Ok(found) if found.is_dir() => Ok(Some(Stat::Dir)),
                Ok(found) => Ok(Some(Stat::File(found.len()))),
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
                Err(error) => Err(error),
            })
            .await
        })
    }

    #[expect(clippy::disallowed_methods, reason = "this is the real disk")]
    fn sync_dir<'a>(&'a self, path: &'a str) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let path = self.path(path)?;
            // With the dot, a file gives an error.
            blocking(move || fs::File::open(path.join("."))?.sync_all()).await
        })
    }
}

impl RealFile {
    async fn with<T: Send + 'static>(
        &self,
        work: impl FnOnce(&fs::File) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let file = Arc::clone(&self.file);
        blocking(move || work(&file)).await
    }
}

impl File for RealFile {
    fn read_at(&self, offset: u64, len: usize) -> BoxFuture<'_, io::Result<Bytes>> {
        Box::pin(self.with(move |file| {
            let mut len = len;
            if len > BLIND_READ_BYTES_MAX {
                len = len.min(file.metadata()?.len().saturating_sub(offset) as usize);
            }
            let mut buffer = vec![0; len];
            let mut filled = 0;
            while filled < len {
                match file.read_at(&mut buffer[filled..], offset + filled as u64) {
                    Ok(0) => break,
                    Ok(read) => filled += read,
                    Err(error) if error.kind() == ErrorKind::Interrupted => {}
                    Err(error) => return Err(error),
                }
            }
            buffer.truncate(filled);
            Ok(buffer.into())
        }))
    }

    fn write_at(&self, offset: u64, data: Bytes) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(self.with(move |file| file.write_all_at(&data, offset)))
    }

    fn append(&self, data: Bytes) -> BoxFuture<'_, io::Result<u64>> {
        let appends = Arc::clone(&self.appends);
        Box::pin(self.with(move |file| {
            let _one_at_a_time = appends.lock();
            let end = file.metadata()?.len();
            file.write_all_at(&data, end)?;
            Ok(end)
        }))
    }

    fn truncate(&self, len: u64) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(self.with(move |file| file.set_len(len)))
    }

    fn len(&self) -> BoxFuture<'_, io::Result<u64>> {
        Box::pin(self.with(|file| Ok(file.metadata()?.len())))
    }

    fn sync(&self) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(self.with(|file| file.sync_all()))
    }
}
