//! Extended attributes (`getxattr`, `setxattr` and so on).
//!
//! The real files are on a tmpfs, which supports these attributes only on new kernels. So the shim stores each file's
//! attributes in a separate backing file under [`ATTRIBUTES`], where the harness finds them after a power loss. As on
//! ext4, all attributes of a file must fit into one block.

use super::permissions;
use crate::{kernel::user::ATTRIBUTES, prelude::*};

/// All extended attributes of one file, in the format of their backing file.
///
/// The attributes follow each other without padding. Each consists of the name length (one byte), the value length (two
/// bytes, little-endian), the name and the value.
struct AttributeBlock {
    bytes: [u8; PAGE_SIZE],
    /// The number of bytes in use.
    used: usize,
}

/// The size of the two length fields that precede each attribute in an [`AttributeBlock`].
const HEADER_BYTES: usize = 3;

/// One extended attribute in an [`AttributeBlock`].
struct Attribute<'a> {
    /// The offset of the attribute's header in the block.
    offset: usize,
    name: &'a [u8],
    value: &'a [u8],
}

impl AttributeBlock {
    /// Opens the file that stores the attributes of the file with this [`permissions::file_key`].
    fn open_backing_file(key: u64, flags: u32) -> Result<Fd> {
        real::open(AT_FDCWD, real::format(&mut [0; 64], format_args!("{ATTRIBUTES}/{key}")), flags, 0o600)
    }

    /// Loads the attributes of `file`. The host's files have none. Fails with `EOPNOTSUPP` outside a cluster.
    fn load(task: &Task, file: &Stat) -> Result<Self> {
        let mut block = Self { bytes: [0; PAGE_SIZE], used: 0 };
        let opened = permissions::file_key(task, file).map(|key| Self::open_backing_file(key, O_RDONLY));
        if !task.kernel.settings.cluster {
            return Err(EOPNOTSUPP);
        }
        match opened {
            None | Some(Err(ENOENT)) => {}
            Some(Err(error)) => return Err(error),
            Some(Ok(fd)) => {
                block.used = real::read(fd, &mut block.bytes).unwrap_or(0);
                real::close(fd);
            }
        }
        Ok(block)
    }

    /// Stores the block as the attributes of `file`. Fails with `EROFS` if the file belongs to the host.
    fn save(&self, task: &mut Task, file: &Stat) -> Result<()> {
        let key = permissions::file_key(task, file).ok_or(EROFS)?;
        let fd = Self::open_backing_file(key, O_WRONLY | O_CREAT | O_TRUNC)?;
        real::write(fd, &self.bytes[..self.used]);
        real::close(fd);
        if record::is_on_disk(task, file) {
            record::touch(task, file.st_ino, Changed::Metadata);
        }
        Ok(())
    }

    /// Iterates over the attributes, in the order in which they were last set.
    fn iter(&self) -> impl Iterator<Item = Attribute<'_>> {
        let mut next_offset = 0;
        core::iter::from_fn(move || {
            let offset = next_offset;
            let (&[name_length, low, high], rest) =
                self.bytes[offset..self.used].split_first_chunk::<HEADER_BYTES>()?;
            let (name, rest) = rest.split_at_checked(name_length.into())?;
            let value = rest.get(..u16::from_le_bytes([low, high]).into())?;
            next_offset += HEADER_BYTES + name.len() + value.len();
            Some(Attribute { offset, name, value })
        })
    }

    /// Returns the attribute with this name.
    fn find(&self, name: &[u8]) -> Option<Attribute<'_>> {
        self.iter().find(|attribute| attribute.name == name)
    }

    /// Removes the attribute with this name, and returns whether it existed.
    fn remove(&mut self, name: &[u8]) -> bool {
        let Some(Attribute { offset, value, .. }) = self.find(name) else { return false };
        let end = offset + HEADER_BYTES + name.len() + value.len();
        self.bytes.copy_within(end..self.used, offset);
        self.used -= end - offset;
        true
    }

    /// Appends an attribute, and copies its value from the program's memory. Fails with `ENOSPC` if it does not fit.
    fn append(&mut self, name: &[u8], value: Bytes) -> Result<()> {
        let length = HEADER_BYTES + name.len() + value.length;
        let space = self.bytes[self.used..].get_mut(..length).ok_or(ENOSPC)?;
        let (header, rest) = space.split_at_mut(HEADER_BYTES);
        header.copy_from_slice(&[name.len() as u8, value.length as u8, (value.length >> 8) as u8]);
        rest[..name.len()].copy_from_slice(name);
        value.at.read(&mut rest[name.len()..])?;
        self.used += length;
        Ok(())
    }
}

/// Copies an attribute name from the program into `buffer`, and checks that the caller may access that attribute of
/// `file`. `access` is `R_OK` or `W_OK`. The rules depend on the name's namespace, such as `user.`.
fn read_checked_name<'a>(
    task: &mut Task,
    file: &Stat,
    name: Ptr<u8>,
    access: u32,
    buffer: &'a mut [u8; PATH_MAX],
) -> Result<&'a [u8]> {
    let name = name.read_c_str(buffer).map_err(|error| if error == ENAMETOOLONG { ERANGE } else { error })?;
    if name.is_empty() || name.len() > NAME_MAX {
        return Err(ERANGE);
    }

    let denied = if access == W_OK { EPERM } else { ENODATA };
    let namespace = name.split_inclusive(|byte| *byte == b'.').next();
    match namespace {
        Some(b"user.") if !file.is(S_IFREG) && !file.is(S_IFDIR) => return Err(denied),
        Some(b"user.") => permissions::check_access(task, file, access)?,
        Some(b"security.") if access == R_OK => {}
        Some(b"trusted." | b"security.") => {
            if !task.identity().is_root() {
                return Err(denied);
            }
        }
        // This includes `system.`, because the simulated disk has no access control lists.
        _ => return Err(EOPNOTSUPP),
    }
    Ok(name)
}

/// Implements the `getxattr` family: copies a value to `out`, and returns its length. An empty `out` asks only for the
/// length.
fn get_attribute(task: &mut Task, file: &Stat, name: Ptr<u8>, out: Bytes) -> Result {
    let block = AttributeBlock::load(task, file)?;
    let mut name_buffer = [0; PATH_MAX];
    let name = read_checked_name(task, file, name, R_OK, &mut name_buffer)?;
    let value = block.find(name).ok_or(ENODATA)?.value;
    match out.length {
        0 => Ok(value.len()),
        capacity if capacity < value.len() => Err(ERANGE),
        _ => out.at.write(value).map(|()| value.len()),
    }
}

/// Implements the `listxattr` family: copies the NUL-terminated names to `out`, and returns their total length. An
/// empty `out` asks only for the length.
fn list_attributes(task: &mut Task, file: &Stat, out: Bytes) -> Result {
    let mut total = 0;
    for Attribute { name, .. } in AttributeBlock::load(task, file)?.iter() {
        let name_end = total + name.len();
        match out.length {
            0 => {}
            capacity if capacity <= name_end => return Err(ERANGE),
            _ => out.at.element(total).write(name).and(out.at.element(name_end).store(0))?,
        }
        total = name_end + 1;
    }
    Ok(total)
}

/// The flags that the `setxattr` family accepts.
type SetFlags = Flags<{ XATTR_CREATE | XATTR_REPLACE }>;

/// Implements the `setxattr` and `removexattr` families: sets an attribute, or removes it if `value` is `None`.
fn set_attribute(
    task: &mut Task,
    file: &Stat,
    name: Ptr<u8>,
    value: Option<Bytes>,
    Flags(flags): SetFlags,
) -> Result<()> {
    let mut block = AttributeBlock::load(task, file)?;
    let mut name_buffer = [0; PATH_MAX];
    let name = read_checked_name(task, file, name, W_OK, &mut name_buffer)?;

    // This changes only the copy in memory, so an error below leaves the stored attributes as they were.
    let existed = block.remove(name);
    if value.is_some_and(|value| value.length > XATTR_SIZE_MAX) {
        return Err(E2BIG);
    }
    if existed && flags & XATTR_CREATE != 0 {
        return Err(EEXIST);
    }
    if !existed && flags & XATTR_REPLACE != 0 {
        return Err(ENODATA);
    }

    if let Some(value) = value {
        block.append(name, value)?;
    }
    block.save(task, file)
}

/// Defines the get, list, set and remove handlers for each way to identify a file. A row gives the four names, the type
/// of the first argument, and the function that turns that argument into a [`Stat`].
macro_rules! handlers {
    ($($get:ident $list:ident $set:ident $remove:ident: $argument:ty => $stat:expr;)*) => {$(
        pub fn $get(task: &mut Task, file: $argument, name: Ptr<u8>, out: Bytes) -> Result {
            $stat(task, file).and_then(|file| get_attribute(task, &file, name, out))
        }

        pub fn $list(task: &mut Task, file: $argument, out: Bytes) -> Result {
            $stat(task, file).and_then(|file| list_attributes(task, &file, out))
        }

        pub fn $set(task: &mut Task, file: $argument, name: Ptr<u8>, value: Bytes, flags: SetFlags) -> Result<()> {
            $stat(task, file).and_then(|file| set_attribute(task, &file, name, Some(value), flags))
        }

        pub fn $remove(task: &mut Task, file: $argument, name: Ptr<u8>) -> Result<()> {
            $stat(task, file).and_then(|file| set_attribute(task, &file, name, None, Flags(XATTR_REPLACE)))
        }
    )*};
}

handlers! {
    getxattr listxattr setxattr removexattr: Ptr<u8> => stat_path::<0>;
    lgetxattr llistxattr lsetxattr lremovexattr: Ptr<u8> => stat_path::<AT_SYMLINK_NOFOLLOW>;
    fgetxattr flistxattr fsetxattr fremovexattr: Fd => stat_fd;
}

/// Stats `path` with the `newfstatat` flags `FLAGS`, after checking that the caller may search its directories.
fn stat_path<const FLAGS: u32>(task: &mut Task, path: Ptr<u8>) -> Result<Stat> {
    permissions::check_path_access(task, Path::cwd(path), F_OK)?;
    Path::cwd(path).stat(FLAGS)
}

/// Stats an open file. It takes a task only to match [`stat_path`], as `handlers!` requires.
fn stat_fd(_: &mut Task, fd: Fd) -> Result<Stat> {
    real::fstat(fd)
}
