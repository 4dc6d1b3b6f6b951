//! Makes system calls to the real kernel. They are not intercepted, because the shim's own code is exempt from syscall
//! user dispatch.
//!
//! [`sys!`] can make any call, and is unsafe, because a call can write to an address, unmap it, or run code there. The
//! wrappers here and in `typed` each make one specific call with typed arguments, so most of them are safe. To pass the
//! shim's own memory to the kernel, use [`lend`].

mod typed;

use core::{arch::asm, ffi::CStr, fmt};

pub use self::typed::*;
use crate::prelude::*;

/// Makes a system call to the real kernel, as in `sys!(__NR_close, fd)`. The safety rules of [`call`] apply.
macro_rules! sys {
    ($number:expr $(, $argument:expr)*) => {
        $crate::real::call($number, [$($crate::arguments::Word::word($argument)),*])
    };
}
pub(crate) use sys;

/// Makes system call `number` to the real kernel, and retries it on `EINTR`. Missing arguments are zero. Most callers
/// use the [`sys!`] macro, which also converts the arguments.
///
/// # Safety
///
/// The call must write, map or unmap only the program's memory, or memory that the caller may use in that way.
#[inline(always)]
pub unsafe fn call<const N: usize>(number: usize, arguments: [usize; N]) -> Result {
    let [a, b, c, d, e, f] = core::array::from_fn(|index| arguments.get(index).copied().unwrap_or(0));
    loop {
        let result;
        // SAFETY: the caller guarantees that the call is sound. `syscall` clobbers only the listed registers, and does
        // not use the stack.
        unsafe {
            asm!("syscall", inlateout("rax") number => result, in("rdi") a, in("rsi") b, in("rdx") c, in("r10") d,
            in("r8") e, in("r9") f, out("rcx") _, out("r11") _, options(nostack));
        }
        // The harness's `INTERRUPT` signal arrives at an arbitrary real time, and can fail even a `poll` that does not
        // block. Retry, so that it cannot affect the run.
        if decode_result(result) != Err(EINTR) {
            return decode_result(result);
        }
    }
}

/// Converts a system call's raw return value into a `Result`. Values from -4095 to -1 are errors.
pub fn decode_result(result: usize) -> Result {
    /// The highest error number that Linux returns from a system call.
    const MAX_ERRNO: usize = 4095;
    match result.wrapping_neg() {
        number @ 1..=MAX_ERRNO => Err(Errno(number as u16)),
        _ => Ok(result),
    }
}

/// Wraps a pointer to the shim's own memory in a [`Ptr`], so that it can be passed to a real system call, or to code
/// that expects the program's memory.
///
/// # Safety
///
/// The result must be used only within the bounds and the lifetime of the value. It may be written through only if
/// `pointer` may, and only with valid values. Lend a variable, because a temporary is dropped at the end of the
/// `unsafe` block.
pub unsafe fn lend<T>(pointer: *const T) -> Ptr<T> {
    // SAFETY: the caller guarantees that the pointer is used only within the value's bounds and lifetime.
    unsafe { Ptr::from_address(pointer as usize) }
}

/// Wraps a byte slice in the shim's own memory in a [`Bytes`], for code that expects a range of the program's memory.
///
/// # Safety
///
/// The rules of [`lend`] apply to the whole slice.
pub unsafe fn lend_bytes(bytes: *const [u8]) -> Bytes {
    // SAFETY: the caller upholds the rules of `lend`.
    Bytes { at: unsafe { lend(bytes.cast()) }, length: bytes.len() }
}

/// Runs a system call that has an output parameter. `call` receives a pointer to a zeroed `T`, which is returned if the
/// call succeeds.
///
/// # Safety
///
/// `call` must write at most one `T` through the pointer.
pub unsafe fn call_with_output<T: Plain>(call: impl FnOnce(Ptr<T>) -> Result) -> Result<T> {
    let mut value = T::ZERO;
    // SAFETY: the caller guarantees that `call` stays within `value`, and every bit pattern is a valid `T`.
    call(unsafe { lend(&raw mut value) }).map(|_| value)
}

/// Converts the return value of a call such as `openat` into a file descriptor.
pub fn to_fd(result: usize) -> Fd {
    Fd(result as i32)
}

/// Opens a real file with `openat`, without any of the simulation's checks or logging.
pub fn open(directory: Fd, path: impl Pathname, flags: u32, mode: u32) -> Result<Fd> {
    // SAFETY: the call only reads the path.
    unsafe { sys!(__NR_openat, directory, path, flags, mode) }.map(to_fd)
}

/// Closes a descriptor, ignoring errors.
pub fn close(fd: Fd) {
    // SAFETY: the call takes only integers, and accesses no memory.
    let _ = unsafe { sys!(__NR_close, fd) };
}

/// Returns the real kernel's metadata for an open file, not the simulated values that programs see.
pub fn fstat(fd: Fd) -> Result<Stat> {
    // SAFETY: the call writes a `struct stat`.
    unsafe { call_with_output(|stat| sys!(__NR_fstat, fd, stat)) }
}

/// Returns the real kernel's metadata for a path, not the simulated values that programs see. `flags` are those of
/// `newfstatat`.
pub fn stat(directory: Fd, path: impl Pathname, flags: u32) -> Result<Stat> {
    // SAFETY: the call writes a `struct stat`.
    unsafe { call_with_output(|stat| sys!(__NR_newfstatat, directory, path, stat, flags)) }
}

/// Returns the status flags of an open file (`F_GETFL`), such as `O_NONBLOCK`.
pub fn status_flags(fd: Fd) -> Result<u32> {
    // SAFETY: this command takes only integers, and accesses no memory.
    unsafe { sys!(__NR_fcntl, fd, F_GETFL) }.map(|flags| flags as u32)
}

/// Sets the status flags of an open file (`F_SETFL`), ignoring errors.
pub fn set_status_flags(fd: Fd, flags: u32) {
    // SAFETY: this command takes only integers, and accesses no memory.
    let _ = unsafe { sys!(__NR_fcntl, fd, F_SETFL, flags) };
}

/// Whether a descriptor is open and in blocking mode, that is, without `O_NONBLOCK`.
pub fn is_blocking(fd: Fd) -> bool {
    status_flags(fd).is_ok_and(|flags| flags & O_NONBLOCK == 0)
}

/// Returns the current offset of an open file.
pub fn file_offset(fd: Fd) -> Result {
    lseek(fd, 0, SEEK_CUR)
}

/// Reads from a real descriptor into the shim's own buffer. Returns the number of bytes read.
pub fn read(fd: Fd, buffer: &mut [u8]) -> Result {
    // SAFETY: the call writes at most `buffer.len()` bytes.
    unsafe { sys!(__NR_read, fd, lend(buffer.as_mut_ptr()), buffer.len()) }
}

/// Reads from a real file at `offset` into the shim's own buffer. Returns the number of bytes read.
pub fn pread(fd: Fd, buffer: &mut [u8], offset: usize) -> Result {
    // SAFETY: the call writes at most `buffer.len()` bytes.
    unsafe { sys!(__NR_pread64, fd, lend(buffer.as_mut_ptr()), buffer.len(), offset) }
}

/// Writes the shim's own bytes with a single `write` call, ignoring errors and short writes.
pub fn write(fd: Fd, bytes: &[u8]) {
    // SAFETY: the call only reads, and stays within the slice's length.
    let _ = write_from(fd, unsafe { lend(bytes.as_ptr()) }, bytes.len());
}

/// Reads the next entries of a real directory into the shim's own buffer, in the real order. Returns the number of
/// bytes filled, which is zero at the end.
pub fn getdents(fd: Fd, buffer: &mut [u8]) -> Result {
    // SAFETY: the call writes at most `buffer.len()` bytes.
    unsafe { sys!(__NR_getdents64, fd, lend(buffer.as_mut_ptr()), buffer.len()) }
}

/// Reads the target of a symlink into `buffer`, and returns it. The result is empty on any error.
pub fn readlink<'a>(path: &CStr, buffer: &'a mut [u8]) -> &'a [u8] {
    // SAFETY: the call writes at most `buffer.len()` bytes.
    let length = unsafe { sys!(__NR_readlink, path, lend(buffer.as_mut_ptr()), buffer.len()) };
    &buffer[..length.unwrap_or(0)]
}

/// Polls one descriptor in real time. Returns 1 if it is ready, and 0 on timeout. A negative timeout waits forever.
pub fn poll(fd: Fd, events: u16, timeout_ms: i32) -> Result {
    let mut poll = Pollfd { fd: fd.0, events, revents: 0 };
    // SAFETY: the count is 1, so the call accesses only this structure.
    poll_all(unsafe { lend(&raw mut poll) }, 1, timeout_ms)
}

/// Maps anonymous memory, and returns its address. The kernel uses the address `hint` if that range is free.
pub fn map_anonymous(hint: usize, length: usize, protection: u32, flags: u32) -> Result {
    // SAFETY: without `MAP_FIXED`, the call replaces no memory.
    unsafe { sys!(__NR_mmap, hint, length, protection, flags & !MAP_FIXED | MAP_ANONYMOUS, Fd(-1), 0) }
}

/// Reads a socket option at level `SOL_SOCKET`.
pub fn getsockopt<T: Plain>(fd: Fd, option: u32) -> Result<T> {
    let mut length = T::BYTES as u32;
    // SAFETY: the call writes at most `length` bytes, which is the size of a `T`.
    unsafe { call_with_output(|value| sys!(__NR_getsockopt, fd, SOL_SOCKET, option, value, lend(&raw mut length))) }
}

/// Sets an integer socket option at level `SOL_SOCKET`.
pub fn setsockopt(fd: Fd, option: u32, value: i32) -> Result<()> {
    // SAFETY: the call only reads the integer.
    unsafe { sys!(__NR_setsockopt, fd, SOL_SOCKET, option, lend(&value), i32::BYTES) }.map(drop)
}

/// Sends a message on a real socket, with a header in the shim's own memory. Returns the number of bytes sent.
pub fn sendmsg(fd: Fd, message: &Msghdr, flags: u32) -> Result {
    // SAFETY: the call only reads the structure, and the buffers that it points to.
    unsafe { sys!(__NR_sendmsg, fd, lend(message), flags) }
}

/// Receives a message on a real socket, with a header in the shim's own memory. Returns the number of bytes received.
pub fn recvmsg(fd: Fd, message: &mut Msghdr, flags: u32) -> Result {
    // SAFETY: the call changes only lengths and flags in the structure.
    recvmsg_at(fd, unsafe { lend(&raw mut *message) }, flags)
}

/// Sends the concatenation of `parts` on a connected socket. Returns the number of bytes sent.
pub fn send(fd: Fd, parts: &[Bytes], flags: u32) -> Result {
    if let [part] = parts {
        return sendto(fd, part.at, part.length, flags);
    }
    // SAFETY: the call only reads the array.
    let msg_iov = unsafe { lend(parts.as_ptr()) };
    sendmsg(fd, &Msghdr { msg_iov, msg_iovlen: parts.len(), ..Plain::ZERO }, flags)
}

/// Receives data from a socket into `parts`, and control messages into `msg_control`. Returns the number of bytes
/// received and the message's flags.
pub fn receive(fd: Fd, parts: &[Bytes], msg_control: Bytes, flags: u32) -> Result<(usize, u32)> {
    // SAFETY: the call only reads the array.
    let msg_iov = unsafe { lend(parts.as_ptr()) };
    let mut message = Msghdr { msg_iov, msg_iovlen: parts.len(), msg_control, ..Plain::ZERO };
    recvmsg(fd, &mut message, flags).map(|count| (count, message.msg_flags))
}

/// Receives data from a socket directly into the buffers that the program passed. Returns the number of bytes received.
pub fn receive_into(fd: Fd, buffers: Buffers, flags: u32) -> Result {
    match buffers {
        Buffers::One(bytes) => recvfrom(fd, bytes.at, bytes.length, flags, Ptr::NULL, Ptr::NULL),
        Buffers::Many { array, count, .. } => {
            recvmsg(fd, &mut Msghdr { msg_iov: array, msg_iovlen: count, ..Plain::ZERO }, flags)
        }
    }
}

pub fn getpid() -> u32 {
    // SAFETY: the call has no arguments.
    unsafe { sys!(__NR_getpid) }.word() as u32
}

pub fn gettid() -> u32 {
    // SAFETY: the call has no arguments.
    unsafe { sys!(__NR_gettid) }.word() as u32
}

/// Returns the calling thread's name, padded with NUL bytes.
pub fn thread_name() -> [u8; 16] {
    // SAFETY: the call writes 16 bytes.
    unsafe { call_with_output(|name| sys!(__NR_prctl, PR_GET_NAME, name)) }.unwrap_or_default()
}

/// Sends a real signal to the calling thread.
pub fn raise(signal: u32) {
    let _ = tgkill(getpid() as i32, gettid() as i32, signal);
}

/// Changes the calling thread's real signal mask, and returns the previous one. The mask that the program sees is
/// separate, and lives in the kernel model.
pub fn sigprocmask(how: u32, set: u64) -> u64 {
    // SAFETY: the call reads one signal set, and writes one.
    unsafe { call_with_output(|old| sys!(__NR_rt_sigprocmask, how, lend(&set), old, u64::BYTES)) }.unwrap_or(0)
}

/// Returns the real kernel's current action for a signal, and replaces it if `new` is given.
///
/// # Safety
///
/// A new handler must be `SIG_DFL`, `SIG_IGN`, or a function that is safe to run wherever the signal is not blocked.
pub unsafe fn sigaction(signal: u32, new: Option<&Sigaction>) -> Sigaction {
    // SAFETY: the call reads one structure, and writes one. The caller guarantees that the handler is sound.
    let previous = unsafe {
        call_with_output(|old| sys!(__NR_rt_sigaction, signal, new.map_or(Ptr::NULL, |new| lend(new)), old, u64::BYTES))
    };
    previous.unwrap_or(Plain::ZERO)
}

/// Returns the real signal stack, on which the shim's handlers run, and replaces it if `new` is given. Exits the
/// process if the call fails.
///
/// # Safety
///
/// A new stack must be memory that the kernel may overwrite whenever a signal arrives.
pub unsafe fn sigaltstack(new: Option<&Stack>) -> Stack {
    // SAFETY: the call reads one structure, and writes one. The caller guarantees that the stack is unused.
    let previous =
        unsafe { call_with_output(|old| sys!(__NR_sigaltstack, new.map_or(Ptr::NULL, |new| lend(new)), old)) };
    previous.unwrap_or_else(|_| fail(format_args!("the shim cannot set a signal stack")))
}

/// Dequeues one signal in `set` that is pending in the real kernel, without running a handler. Fails immediately with
/// `EAGAIN` if there is none.
pub fn take_signal(set: u64) -> Result<Siginfo> {
    // SAFETY: the call reads the set and the time, and writes a `siginfo`.
    unsafe { call_with_output(|info| sys!(__NR_rt_sigtimedwait, lend(&set), info, lend(&Timespec::ZERO), u64::BYTES)) }
}

/// The exit status of a process that the shim terminates, either because the shim failed or because the run ended
/// early. In the second case, the kernel model holds the reason.
pub const FAILURE_STATUS: u32 = 125;

/// Exits the real process at once, without updating the kernel model.
pub fn exit_group(status: u32) -> ! {
    loop {
        // SAFETY: the process runs no more code afterwards.
        let _ = unsafe { sys!(__NR_exit_group, status) };
    }
}

/// Prints `problem` to stderr and exits the process. Use it for fatal errors in the shim itself.
pub fn fail(problem: fmt::Arguments<'_>) -> ! {
    write(STDERR_FILENO, format(&mut [0; 512], format_args!("{problem}\n")).to_bytes());
    exit_group(FAILURE_STATUS)
}

/// Formats `text` into `buffer` as a C string, truncating it if necessary. This replaces `format!`, which allocates.
pub fn format<'a>(buffer: &'a mut [u8], text: fmt::Arguments<'_>) -> &'a CStr {
    /// Writes to the unused part of a buffer, and silently drops whatever does not fit.
    struct TruncatingWriter<'a>(core::slice::IterMut<'a, u8>);
    impl fmt::Write for TruncatingWriter<'_> {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            for (byte, destination) in text.bytes().zip(&mut self.0) {
                *destination = byte;
            }
            Ok(())
        }
    }

    buffer.fill(0);
    // Leave the last byte as the terminating NUL.
    let capacity = buffer.len() - 1;
    let _ = fmt::write(&mut TruncatingWriter(buffer[..capacity].iter_mut()), text);
    CStr::from_bytes_until_nul(buffer).unwrap_or_default()
}

/// Returns the part of a NUL-padded string before its first NUL, or all of it if there is none.
pub fn until_nul(padded: &[u8]) -> &[u8] {
    padded.split(|byte| *byte == 0).next().unwrap_or_default()
}
