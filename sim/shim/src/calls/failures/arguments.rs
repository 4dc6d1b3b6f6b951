//! Typed access to the arguments of a system call whose handler has not decoded them yet.

use crate::prelude::*;

/// The raw arguments of the current system call. Each method takes the position of an argument.
#[derive(Clone, Copy)]
pub struct Arguments([usize; 6]);

impl Arguments {
    pub fn of(task: &Task) -> Self {
        Self(task.arguments())
    }

    pub fn word(self, index: usize) -> usize {
        self.0[index]
    }

    pub fn flags(self, index: usize) -> u32 {
        self.0[index] as u32
    }

    pub fn fd(self, index: usize) -> Fd {
        Fd(self.0[index] as i32)
    }

    pub fn pointer<T>(self, index: usize) -> Ptr<T> {
        // SAFETY: the address comes from the program's registers.
        unsafe { Ptr::from_address(self.0[index]) }
    }

    /// Decodes an address and the length that follows it.
    pub fn bytes(self, index: usize) -> Bytes {
        Bytes { at: self.pointer(index), length: self.0[index + 1] }
    }

    /// Decodes a path that is relative to the working directory.
    pub fn cwd_path(self, index: usize) -> Path {
        Path::cwd(self.pointer(index))
    }

    /// Decodes a directory descriptor and the path that follows it.
    pub fn at_path(self, index: usize) -> Path {
        Path { directory: self.fd(index), text: self.pointer(index + 1) }
    }
}

/// The part of a file that a call reads or writes. For a copy, it is the part that is written.
#[derive(Clone, Copy)]
pub struct Transfer {
    pub fd: Fd,
    /// The file offset, or `None` for the descriptor's own.
    pub offset: Option<usize>,
    pub length: usize,
    /// The flags of `preadv2` or `pwritev2`.
    pub flags: u32,
}

impl Transfer {
    /// Decodes the current call. Returns `None` if it is no read, write or copy, or if its arguments are invalid.
    pub fn of(task: &Task) -> Option<Self> {
        let arguments = Arguments::of(task);
        let plain = Self { fd: arguments.fd(0), offset: None, length: arguments.word(2), flags: 0 };
        let offset = Some(arguments.word(3)).filter(|offset| *offset != usize::MAX);
        let vector_length = || Buffers::new(arguments.pointer(1), arguments.word(2)).ok().map(Buffers::length);
        let transfer = match task.number() {
            __NR_read | __NR_write => plain,
            __NR_pread64 | __NR_pwrite64 => Self { offset: Some(offset?), ..plain },
            __NR_readv | __NR_writev => Self { length: vector_length()?, ..plain },
            __NR_preadv | __NR_pwritev => Self { offset: Some(offset?), length: vector_length()?, ..plain },
            __NR_preadv2 | __NR_pwritev2 => {
                Self { offset, length: vector_length()?, flags: arguments.flags(5), ..plain }
            }
            __NR_sendfile => {
                Self { length: bytes_left(arguments.fd(1), arguments.pointer(2))?.min(arguments.word(3)), ..plain }
            }
            __NR_copy_file_range => Self {
                fd: arguments.fd(2),
                offset: arguments.pointer(3).load_optional().ok()?,
                length: bytes_left(arguments.fd(0), arguments.pointer(1))?.min(arguments.word(4)),
                flags: 0,
            },
            _ => return None,
        };
        let end = transfer.offset.unwrap_or(0).checked_add(transfer.length)?;
        i64::try_from(end).is_ok().then_some(transfer)
    }
}

/// Returns how many bytes the source of a copy has after `*offset`, or after its own offset if the pointer is null.
fn bytes_left(source: Fd, offset: Ptr<usize>) -> Option<usize> {
    let start = offset.load_optional().ok()?.or_else(|| real::file_offset(source).ok())?;
    (real::fstat(source).ok()?.st_size as usize).checked_sub(start)
}
