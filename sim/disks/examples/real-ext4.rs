//! Compares the `ext4` disk model with a real ext4.
//!
//! It runs random sequences of operations on a file system in a loop device. At random times it copies the device, and
//! it mounts each copy as if after a power loss. The model must allow every state that it finds. It needs root,
//! `mkfs.ext4` and `mkfs.xfs`.
//!
//! The device's image is stored on XFS, which can copy a file atomically. Each copy contains everything that was
//! written to the device until then.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "an example")]

use std::{
    cell::RefCell,
    collections::{BTreeMap, VecDeque},
    fs::{self, File, OpenOptions},
    io,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    process::{Command, ExitCode},
    time::Duration,
};

use anyhow::{Context as _, bail};
use clap::Parser;
use disks::{Disk, DiskModel, Found, Inode, Name, Synced, Through, Tree};
use seeds::{Seed, Stream};

#[derive(Parser)]
#[command(about = "Compares the model ext4 with a real ext4")]
struct Args {
    /// Number of random sequences of operations
    #[arg(long, default_value_t = 100)]
    sequences: u64,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

fn main() -> ExitCode {
    let args = Args::parse();
    match compare(&args) {
        Ok(0) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::from(3)
        }
    }
}

/// Returns the number of states that the model does not allow.
fn compare(args: &Args) -> anyhow::Result<u64> {
    let place = Place::new()?;
    let (mut states, mut wrong, mut lossy) = (0, 0, 0);
    for seed in args.seed..args.seed + args.sequences {
        for state in Sequence::new(&place, seed)?.run()? {
            let found = place.state(&state.copy)?;
            states += 1;
            match state.disk.explain(DiskModel::Ext4, &found) {
                Ok(kept) => lossy += u64::from(kept.contains(&false)),
                Err(why) => {
                    wrong += 1;
                    println!("seed {seed}, after {} operations:", state.operations.len());
                    state.operations.iter().for_each(|operation| println!("  {operation}"));
                    println!("the real file system has:");
                    found.iter().for_each(|(path, found)| println!("  {path} {}", describe(found)));
                    println!("but the model does not allow it:\n{why}\n");
                }
            }
            place.remove(state.copy).context("cannot remove a copy")?;
        }
    }
    println!(
        "{} sequences, {states} power losses, {lossy} of them lost something; the model does not allow {wrong}",
        args.sequences
    );
    Ok(wrong)
}

fn describe(found: &Found) -> String {
    let Found::File(bytes) = found else { return "directory".to_owned() };
    let mut parts: Vec<(u8, usize)> = Vec::new();
    for byte in bytes {
        match parts.last_mut() {
            Some((last, count)) if last == byte => *count += 1,
            _ => parts.push((*byte, 1)),
        }
    }
    let parts: Vec<String> = parts.iter().map(|(byte, count)| format!("{byte}×{count}")).collect();
    format!("{} bytes: {}", bytes.len(), parts.join(" "))
}

fn shell(command: &str) -> anyhow::Result<()> {
    let output = Command::new("sh").args(["-c", command]).output()?;
    if !output.status.success() {
        bail!("`{command}` fails: {}", String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(())
}

/// A folder on XFS for images, which goes with this value.
struct Place {
    folder: PathBuf,
    /// Images that are no longer needed.
    old: RefCell<VecDeque<PathBuf>>,
}

/// Linux closes a loop device a little after its last use. Until then, it would show the old contents of a new
/// file with the same number.
const OLD_IMAGES: usize = 60;

impl Place {
    fn new() -> anyhow::Result<Self> {
        let folder = std::env::temp_dir().join(format!("real-ext4-{}", std::process::id()));
        let place = Self { folder, old: RefCell::default() };
        let path = place.folder.display();
        shell(&format!(
            "mkdir -p {path}/xfs {path}/mounted && truncate -s 16G {path}/images && mkfs.xfs -q {path}/images && \
             mount -o loop {path}/images {path}/xfs && truncate -s 64M {path}/xfs/empty && \
             mkfs.ext4 -q -F -b 4096 -E lazy_itable_init=0,lazy_journal_init=0 {path}/xfs/empty"
        ))?;
        Ok(place)
    }

    fn image(&self, name: &str) -> PathBuf {
        self.folder.join("xfs").join(name)
    }

    fn root(&self) -> PathBuf {
        self.folder.join("mounted")
    }

    /// Copies a file at one moment.
    fn copy(&self, from: &str, to: &str) -> anyhow::Result<PathBuf> {
        let copy = self.image(to);
        let (from, to) = (File::open(self.image(from))?, File::create(&copy)?);
        rustix::fs::ioctl_ficlone(&to, &from).context("cannot copy an image")?;
        Ok(copy)
    }

    /// Removes an image soon.
    fn remove(&self, image: PathBuf) -> io::Result<()> {
        let mut old = self.old.borrow_mut();
        old.push_back(image);
        if old.len() > OLD_IMAGES { old.pop_front().map_or(Ok(()), fs::remove_file) } else { Ok(()) }
    }

    /// The files that a power loss has left.
    fn state(&self, image: &Path) -> anyhow::Result<Tree> {
        let root = self.root();
        shell(&format!("mount -o loop {} {}", image.display(), root.display()))?;
        let tree = read(&root);
        shell(&format!("umount {}", root.display()))?;
        Ok(tree?)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let path = self.folder.display();
        let removed = shell(&format!("umount {path}/mounted 2>/dev/null; umount --lazy {path}/xfs && rm -r {path}"));
        removed.unwrap_or_else(|error| eprintln!("warning: {error}"));
    }
}

fn read(root: &Path) -> io::Result<Tree> {
    let (mut tree, mut folders) = (Tree::new(), vec![(String::new(), root.to_path_buf())]);
    while let Some((name, folder)) = folders.pop() {
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let path = format!("{name}/{}", entry.file_name().to_string_lossy());
            if path == "/lost+found" {
                continue;
            }
            if entry.file_type()?.is_dir() {
                folders.push((path.clone(), entry.path()));
                tree.insert(path, Found::Directory);
            } else {
                tree.insert(path, Found::File(fs::read(entry.path())?));
            }
        }
    }
    Ok(tree)
}

/// A copy of the device, and everything that happened before.
struct State {
    copy: PathBuf,
    disk: Disk,
    operations: Vec<String>,
}

/// Random operations on the real file system and on the model.
struct Sequence<'a> {
    place: &'a Place,
    seed: u64,
    stream: Stream,
    disk: Disk,
    /// The files by path, with their numbers in the model.
    files: BTreeMap<String, Inode>,
    last: Inode,
    /// The byte that the last write has used.
    byte: u8,
    operations: Vec<String>,
}

const FOLDERS: [(&str, Inode); 2] = [("", 1), ("/d", 2)];
const NAMES: [&str; 4] = ["a", "b", "c", "e"];
const LENGTHS: [u64; 9] = [1, 50, 500, 4_096, 5_000, 8_192, 12_000, 40_000, 70_000];

impl<'a> Sequence<'a> {
    fn new(place: &'a Place, seed: u64) -> anyhow::Result<Self> {
        let image = place.copy("empty", &format!("image-{seed}"))?;
        shell(&format!("mount -o loop {} {}", image.display(), place.root().display()))?;
        fs::create_dir(place.root().join("d"))?;
        shell("sync")?;
        let mut disk = Disk::new(1);
        disk.create(&Name { directory: 1, last: "d".to_owned() }, 2, 0o040_755, None);
        disk.sync_all();
        let (stream, files) = (Seed::new(seed).stream(), BTreeMap::new());
        Ok(Self { place, seed, stream, disk, files, last: 2, byte: 0, operations: Vec::new() })
    }

    fn run(mut self) -> anyhow::Result<Vec<State>> {
        let mut states = Vec::new();
        for _ in 0..self.stream.range(5..=40) {
            self.step()?;
            if self.stream.ratio(1, 6) {
                let names = [format!("image-{}", self.seed), format!("copy-{}-{}", self.seed, states.len())];
                let copy = self.place.copy(&names[0], &names[1])?;
                states.push(State { copy, disk: self.disk.clone(), operations: self.operations.clone() });
            }
        }
        shell(&format!("umount {}", self.place.root().display()))?;
        self.place.remove(self.place.image(&format!("image-{}", self.seed)))?;
        Ok(states)
    }

    fn real(&self, path: &str) -> PathBuf {
        self.place.root().join(path.trim_start_matches('/'))
    }

    fn note(&mut self, text: String) {
        self.operations.push(text);
    }

    /// A random place for a name.
    fn name(&mut self) -> (String, Name) {
        let (folder, directory) = *self.stream.pick(&FOLDERS).expect("there are folders");
        let last = *self.stream.pick(&NAMES).expect("there are names");
        (format!("{folder}/{last}"), Name { directory, last: last.to_owned() })
    }

    fn name_of(path: &str) -> Name {
        let (folder, last) = path.rsplit_once('/').expect("paths begin with a slash");
        let (_, directory) = FOLDERS.iter().find(|(name, _)| *name == folder).expect("the folder is known");
        Name { directory: *directory, last: last.to_owned() }
    }

    fn file(&mut self) -> Option<(String, Inode)> {
        let files: Vec<(String, Inode)> = self.files.iter().map(|(path, inode)| (path.clone(), *inode)).collect();
        self.stream.pick(&files).cloned()
    }

    fn step(&mut self) -> anyhow::Result<()> {
        let choice = self.stream.below(20);
        let Some((path, inode)) = self.file().filter(|_| choice >= 3) else {
            let (path, name) = self.name();
            if !self.files.contains_key(&path) {
                File::create(self.real(&path))?;
                self.last += 1;
                self.disk.create(&name, self.last, 0o100_644, None);
                self.files.insert(path.clone(), self.last);
                self.note(format!("create {path}"));
            }
            return Ok(());
        };
        let file = OpenOptions::new().read(true).write(true).open(self.real(&path))?;
        match choice {
            3..=9 => self.write(&path, inode, &file)?,
            10 => {
                let before = file.metadata()?.len();
                let length = self.stream.range(0..=2 * before);
                if length != before {
                    file.set_len(length)?;
                    self.disk.set_length(inode, length);
                    self.note(format!("set the length of {path} to {length}"));
                }
            }
            11 | 12 => {
                let (to, name) = self.name();
                if self.files.get(&to) != Some(&inode) {
                    fs::rename(self.real(&path), self.real(&to))?;
                    self.disk.rename(&Self::name_of(&path), &name);
                    self.files.remove(&path);
                    self.files.insert(to.clone(), inode);
                    self.note(format!("rename {path} to {to}"));
                }
            }
            13 => {
                let (to, name) = self.name();
                if !self.files.contains_key(&to) {
                    fs::hard_link(self.real(&path), self.real(&to))?;
                    self.disk.link(&name, inode);
                    self.files.insert(to.clone(), inode);
                    self.note(format!("link {path} as {to}"));
                }
            }
            14 => {
                fs::remove_file(self.real(&path))?;
                self.disk.remove(&Self::name_of(&path), inode);
                self.files.remove(&path);
                self.note(format!("remove {path}"));
            }
            15 => {
                file.sync_all()?;
                self.disk.sync(inode, &Synced::All, DiskModel::Ext4);
                self.note(format!("fsync {path}"));
            }
            16 => {
                file.sync_data()?;
                self.disk.sync(inode, &Synced::Data, DiskModel::Ext4);
                self.note(format!("fdatasync {path}"));
            }
            17 => {
                let (folder, directory) = *self.stream.pick(&FOLDERS).expect("there are folders");
                let all = self.stream.ratio(1, 2);
                let opened = File::open(self.real(folder))?;
                if all {
                    opened.sync_all()?
                } else {
                    opened.sync_data()?
                }
                let synced = if all { Synced::All } else { Synced::Data };
                self.disk.sync(directory, &synced, DiskModel::Ext4);
                self.note(format!("{} {folder}/", if all { "fsync" } else { "fdatasync" }));
            }
            // Linux may write back a file at any time, and the model does not learn of it.
            18 => {
                rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?;
                self.note(format!("(write back {path})"));
            }
            _ => {
                std::thread::sleep(Duration::from_millis(self.stream.below(4)));
                self.note("(wait)".to_owned());
            }
        }
        Ok(())
    }

    fn write(&mut self, path: &str, inode: Inode, file: &File) -> anyhow::Result<()> {
        const PAGE: u64 = 4096;
        let length = file.metadata()?.len();
        let offset = if self.stream.ratio(1, 2) { length } else { self.stream.range(0..=length) };
        let count = *self.stream.pick(&LENGTHS).expect("there are lengths");
        self.byte = self.byte % 250 + 1;
        let bytes = vec![self.byte; count as usize];
        file.write_all_at(&bytes, offset)?;
        let (mut at, end) = (offset, offset + count);
        while at < end {
            let to = (at / PAGE * PAGE + PAGE).min(end);
            let through = if to == end { Through::Call } else { Through::PartOfCall };
            self.disk.write(inode, at, &bytes[..(to - at) as usize], through);
            at = to;
        }
        self.note(format!("write {path} {offset}..{end} with {}", self.byte));
        Ok(())
    }
}
