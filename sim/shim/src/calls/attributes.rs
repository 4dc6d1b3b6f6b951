//! Extended attributes of files.
//!
//! A tmpfs has them only on new kernels. So the attributes of each file lie in a file of their own, in
//! [`ATTRIBUTES`], where the harness finds them at a power loss. As on ext4, all of them must fit into one block.

use super::rights;
use crate::{kernel::user::ATTRIBUTES, prelude::*};

/// The attributes of a file. Each is the length of its name in one byte, that of its value in two, the name, and the
/// value.
struct Block {
    bytes: [u8; PAGE_SIZE],
    used: usize,
}

const HEAD: usize = 3;

impl Block {
    fn open(key: u64, flags: u32) -> Result<Fd> {
        real::open(AT_FDCWD, real::format(&mut [0; 64], format_args!("{ATTRIBUTES}/{key}")), flags, 0o600)
    }

    /// Files of the real computer have no attributes.
    fn read(task: &Task, file: &Stat) -> Result<Self> {
        let mut block = Self { bytes: [0; PAGE_SIZE], used: 0 };
        match rights::key(task, file).map(|key| Self::open(key, O_RDONLY)) {
            _ if !task.kernel.settings.cluster => return Err(EOPNOTSUPP),
            None | Some(Err(ENOENT)) => {}
            Some(fd) => {
                block.used = real::read(fd?, &mut block.bytes).unwrap_or(0);
                real::close(fd?);
            }
        }
        Ok(block)
    }

    fn write(&self, task: &mut Task, file: &Stat) -> Result<()> {
        let fd = Self::open(rights::key(task, file).ok_or(EROFS)?, O_WRONLY | O_CREAT | O_TRUNC)?;
        real::write(fd, &self.bytes[..self.used]);
        real::close(fd);
        if record::is_on_disk(task, file) {
            record::touch(task, file.st_ino, false);
        }
        Ok(())
    }

    /// The place, the name and the value of each attribute.
    fn all(&self) -> impl Iterator<Item = (usize, &[u8], &[u8])> {
        let mut next = 0;
        core::iter::from_fn(move || {
            let (&[name, low, high], rest) = self.bytes[next..self.used].split_first_chunk::<HEAD>()?;
            let (name, rest) = rest.split_at_checked(name.into())?;
            let (at, value) = (next, rest.get(..u16::from_le_bytes([low, high]).into())?);
            next += HEAD + name.len() + value.len();
            Some((at, name, value))
        })
    }

    /// Returns whether there was such an attribute.
    fn remove(&mut self, name: &[u8]) -> bool {
        let Some((at, _, value)) = self.all().find(|(_, known, _)| *known == name) else { return false };
        let end = at + HEAD + name.len() + value.len();
        self.bytes.copy_within(end..self.used, at);
        self.used -= end - at;
        true
    }

    fn add(&mut self, name: &[u8], value: Bytes) -> Result<()> {
        let room = self.bytes[self.used..].get_mut(..HEAD + name.len() + value.length).ok_or(ENOSPC)?;
        let (head, rest) = room.split_at_mut(HEAD);
        head.copy_from_slice(&[name.len() as u8, value.length as u8, (value.length >> 8) as u8]);
        rest[..name.len()].copy_from_slice(name);
        value.at.read(&mut rest[name.len()..]).map(|()| self.used += HEAD + name.len() + value.length)
    }
}

/// Copies the name of an attribute, if the user may use it in the way `wanted`.
fn name_for<'a>(
    task: &mut Task,
    file: &Stat,
    name: Ptr<u8>,
    wanted: u32,
    copy: &'a mut [u8; PATH_MAX],
) -> Result<&'a [u8]> {
    let name = name.text(copy).map_err(|error| if error == ENAMETOOLONG { ERANGE } else { error })?;
    let refusal = if wanted == W_OK { EPERM } else { ENODATA };
    match name.split_inclusive(|byte| *byte == b'.').next() {
        _ if name.is_empty() || name.len() > NAME_MAX => Err(ERANGE),
        Some(b"user.") if !file.is(S_IFREG) && !file.is(S_IFDIR) => Err(refusal),
        Some(b"user.") => rights::need(task, file, wanted),
        Some(b"security.") if wanted == R_OK => Ok(()),
        Some(b"trusted." | b"security.") => task.identity().is_root().then_some(()).ok_or(refusal),
        // The disk has no access control lists.
        _ => Err(EOPNOTSUPP),
    }?;
    Ok(name)
}

fn get(task: &mut Task, file: &Stat, name: Ptr<u8>, out: Bytes) -> Result {
    let (block, mut copy) = (Block::read(task, file)?, [0; PATH_MAX]);
    let name = name_for(task, file, name, R_OK, &mut copy)?;
    let (.., value) = block.all().find(|(_, known, _)| *known == name).ok_or(ENODATA)?;
    match out.length {
        0 => Ok(value.len()),
        room if room < value.len() => Err(ERANGE),
        _ => out.at.write(value).map(|()| value.len()),
    }
}

fn list(task: &mut Task, file: &Stat, out: Bytes) -> Result {
    Block::read(task, file)?.all().try_fold(0, |at, (_, name, _)| {
        let end = at + name.len();
        match out.length {
            0 => Ok(()),
            room if room <= end => Err(ERANGE),
            _ => out.at.element(at).write(name).and(out.at.element(end).store(0)),
        }
        .map(|()| end + 1)
    })
}

type How = Flags<{ XATTR_CREATE | XATTR_REPLACE }>;

fn set(task: &mut Task, file: &Stat, name: Ptr<u8>, value: Option<Bytes>, Flags(flags): How) -> Result<()> {
    let (mut block, mut copy) = (Block::read(task, file)?, [0; PATH_MAX]);
    let name = name_for(task, file, name, W_OK, &mut copy)?;
    match (block.remove(name), value) {
        (_, Some(value)) if value.length > XATTR_SIZE_MAX => Err(E2BIG),
        (true, _) if flags & XATTR_CREATE != 0 => Err(EEXIST),
        (false, _) if flags & XATTR_REPLACE != 0 => Err(ENODATA),
        _ => value.map_or(Ok(()), |value| block.add(name, value)),
    }?;
    block.write(task, file)
}

/// Declares the four calls for one way to name a file.
macro_rules! handlers {
    ($($get:ident $list:ident $set:ident $remove:ident: $kind:ty => $find:expr;)*) => {$(
        pub fn $get(task: &mut Task, file: $kind, name: Ptr<u8>, out: Bytes) -> Result {
            $find(task, file).and_then(|file| get(task, &file, name, out))
        }

        pub fn $list(task: &mut Task, file: $kind, out: Bytes) -> Result {
            $find(task, file).and_then(|file| list(task, &file, out))
        }

        pub fn $set(task: &mut Task, file: $kind, name: Ptr<u8>, value: Bytes, how: How) -> Result<()> {
            $find(task, file).and_then(|file| set(task, &file, name, Some(value), how))
        }

        pub fn $remove(task: &mut Task, file: $kind, name: Ptr<u8>) -> Result<()> {
            $find(task, file).and_then(|file| set(task, &file, name, None, Flags(XATTR_REPLACE)))
        }
    )*};
}

handlers! {
    getxattr listxattr setxattr removexattr: Ptr<u8> => at_path::<0>;
    lgetxattr llistxattr lsetxattr lremovexattr: Ptr<u8> => at_path::<AT_SYMLINK_NOFOLLOW>;
    fgetxattr flistxattr fsetxattr fremovexattr: Fd => behind;
}

fn at_path<const FLAGS: u32>(task: &mut Task, path: Ptr<u8>) -> Result<Stat> {
    rights::need_file(task, Path::cwd(path), 0).and_then(|()| Path::cwd(path).stat(FLAGS))
}

fn behind(_: &mut Task, fd: Fd) -> Result<Stat> {
    real::fstat(fd)
}
