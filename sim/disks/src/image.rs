//! Converts a disk into an image that can be saved, or into a tree of real files.

mod block;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink},
    path::Path,
    time::Duration,
};

use rustix::fs::{AtFlags, CWD, FileType, Mode, Timestamps, mknodat, utimensat};
use serde::{Deserialize, Serialize};

use self::block::{BLOCK_BYTES, Block};
use super::{Contents, Disk, Inode, Name, Names, Node, Salvaged};

/// The files of a disk without pending changes, in a form that can be saved.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Image {
    root: Inode,
    nodes: Vec<(Inode, SavedNode)>,
    names: Vec<(Name, Inode)>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct SavedNode {
    mode: u32,
    target: Option<String>,
    length: u64,
    /// The blocks, by number. Blocks of zeroes are left out.
    blocks: Vec<(usize, Block)>,
    #[serde(default)]
    modified_ns: u64,
}

impl Image {
    /// Encodes the image much faster than JSON does. Only the same build can read the result, so a cache must have the
    /// build in its key.
    pub fn to_bytes(&self) -> Vec<u8> {
        let length = postcard::serialized_size(self).expect("an image is plain data");
        let mut bytes = Vec::with_capacity(length);
        postcard::to_extend(self, &mut bytes).expect("an image is plain data");
        bytes
    }

    /// Writes the image as JSON. It is not generic, so that this optimised crate compiles the loops.
    pub fn write_json(&self, out: &mut io::BufWriter<fs::File>) -> io::Result<()> {
        Ok(serde_json::to_writer(out, self)?)
    }

    /// Decodes the result of [`Self::to_bytes`].
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }
}

impl From<&Disk> for Image {
    fn from(disk: &Disk) -> Self {
        let save = |(inode, node): (&Inode, &Node)| {
            let blocks = node.durable.nonzero_blocks(BLOCK_BYTES).map(|(number, bytes)| (number, Block(bytes)));
            let blocks = blocks.collect();
            let mode = node.mode;
            let target = node.target.clone();
            let length = node.durable.length();
            (*inode, SavedNode { mode, target, length, blocks, modified_ns: node.modified_ns })
        };
        let names = disk.durable.iter().map(|(name, inode)| (name.clone(), *inode)).collect();
        Self { root: disk.root, nodes: disk.nodes.iter().map(save).collect(), names }
    }
}

impl From<Image> for Disk {
    fn from(image: Image) -> Self {
        let load = |(inode, saved): (Inode, SavedNode)| {
            let mut durable = Contents::default();
            let SavedNode { mode, target, length, modified_ns, blocks } = saved;
            blocks.into_iter().for_each(|(number, block)| durable.write((number * BLOCK_BYTES) as u64, &block.0));
            durable.set_length(length);
            (inode, Node { mode, target, durable, length, modified_ns, ..Node::default() })
        };
        let names: Names = image.names.into_iter().collect();
        let nodes = image.nodes.into_iter().map(load).collect();
        Self { nodes, visible: names.clone(), durable: names, ..Self::new(image.root) }
    }
}

impl Disk {
    /// Keeps the names that the root directory reaches, and the files that they name.
    pub(super) fn keep_reachable(&mut self, names: Names) {
        let mut reached = vec![self.root];
        let mut kept = Names::new();
        while let Some(directory) = reached.pop() {
            let from = Name { directory, last: String::new() };
            for (name, inode) in names.range(from..).take_while(|(name, _)| name.directory == directory) {
                if kept.insert(name.clone(), *inode).is_none() && self.is_directory(*inode) {
                    reached.push(*inode);
                }
            }
        }
        let root = self.root;
        let nodes = std::mem::take(&mut self.nodes);
        let named: BTreeSet<Inode> = kept.values().copied().chain([root]).collect();
        self.nodes = nodes.into_iter().filter(|(inode, _)| named.contains(inode)).collect();
        self.nodes.values_mut().for_each(|node| node.length = node.durable.length());
        (self.visible, self.durable) = (kept.clone(), kept);
    }

    /// Takes away all access to the top directory, except that of its owner.
    pub fn into_private(mut self) -> Self {
        self.nodes.entry(self.root).and_modify(|root| root.mode &= !0o077);
        self
    }

    /// Makes the files in an empty folder. Returns the disk with the inodes that the files got.
    pub fn lay_out(self, folder: &Path) -> io::Result<Self> {
        self.lay_out_with(folder, &Salvaged::default())
    }

    /// Works like [`Self::lay_out`], but moves the `salvaged` files into place instead of writing them.
    pub fn lay_out_with(self, folder: &Path, salvaged: &Salvaged) -> io::Result<Self> {
        let mut disk = Self::new(fs::metadata(folder)?.ino());
        let Node { mode, ref attributes, .. } = self.nodes[&self.root];
        disk.nodes.entry(disk.root).and_modify(|root| (root.mode, root.attributes) = (mode, attributes.clone()));
        fs::set_permissions(folder, fs::Permissions::from_mode(mode & 0o7777))?;
        let mut made = BTreeMap::from([(self.root, (disk.root, folder.to_path_buf()))]);
        let mut names: Vec<(&Name, &Inode)> = self.visible.iter().collect();
        // A directory must exist before the names in it.
        while !names.is_empty() {
            let (now, later): (Vec<_>, Vec<_>) =
                names.into_iter().partition(|(name, _)| made.contains_key(&name.directory));
            for (name, inode) in now {
                let (directory, parent) = &made[&name.directory];
                let (name, path) = (Name { directory: *directory, last: name.last.clone() }, parent.join(&name.last));
                let new = match made.get(inode) {
                    Some((new, first)) => {
                        fs::hard_link(first, &path)?;
                        *new
                    }
                    None => {
                        let node = &self.nodes[inode];
                        if !salvaged.move_to(*inode, &path)? {
                            node.create(&path, self.is_directory(*inode))?;
                        }
                        if node.target.is_none() {
                            fs::set_permissions(&path, fs::Permissions::from_mode(node.mode & 0o7777))?;
                        }
                        let new = fs::symlink_metadata(&path)?.ino();
                        disk.nodes.insert(new, node.clone());
                        made.insert(*inode, (new, path));
                        new
                    }
                };
                disk.visible.insert(name, new);
            }
            names = later;
        }
        disk.durable.clone_from(&disk.visible);
        // A directory changes with each name in it, so the times come last.
        for (inode, (_, path)) in &made {
            let time = Duration::from_nanos(self.nodes[inode].modified_ns).try_into().map_err(io::Error::other)?;
            // The folder itself may be named by a link.
            let flags = if *inode == self.root { AtFlags::empty() } else { AtFlags::SYMLINK_NOFOLLOW };
            utimensat(CWD, path, &Timestamps { last_access: time, last_modification: time }, flags)?;
        }
        Ok(disk)
    }

    /// Compares the disk with real files. A difference means that an operation was not recorded.
    pub fn difference(&self, folder: &Path) -> io::Result<Option<String>> {
        let mut disk = self.clone();
        disk.nodes.values_mut().for_each(Node::settle);
        let mut names = disk.visible.clone();
        let mut folders = vec![(disk.root, folder.to_path_buf())];
        while let Some((directory, path)) = folders.pop() {
            for entry in fs::read_dir(&path)? {
                let entry = entry?;
                let path = entry.path();
                let last = entry.file_name().to_string_lossy().into_owned();
                let Some(inode) = names.remove(&Name { directory, last }) else {
                    return Ok(Some(format!("{} exists, but was not recorded", path.display())));
                };
                match entry.file_type()? {
                    kind if kind.is_dir() => folders.push((inode, path)),
                    kind if kind.is_file() && !disk.nodes[&inode].durable.is(&fs::read(&path)?) => {
                        return Ok(Some(format!("{} has other bytes than were recorded", path.display())));
                    }
                    _ => {}
                }
            }
        }
        Ok(names.keys().next().map(|name| format!("{} was recorded, but does not exist", name.last)))
    }
}

impl Node {
    /// Whether this is a named pipe or the name of a socket.
    fn is_special(&self) -> bool {
        matches!(FileType::from_raw_mode(self.mode), FileType::Fifo | FileType::Socket)
    }

    fn create(&self, path: &Path, is_directory: bool) -> io::Result<()> {
        if let Some(target) = &self.target {
            symlink(target, path)
        } else if is_directory {
            fs::create_dir(path)
        } else if self.is_special() {
            Ok(mknodat(CWD, path, FileType::from_raw_mode(self.mode), Mode::from_raw_mode(self.mode), 0)?)
        } else {
            let file = fs::File::create(path)?;
            self.durable.copy_to(&file, 0..self.durable.stored())?;
            if self.durable.has_implied_zeros() {
                file.set_len(self.durable.length())?;
            }
            Ok(())
        }
    }
}
