//! Calls of the real kernel. The kernel does not send them back, because the code of the shim is exempt.
//!
//! [`sys!`] makes any call, and is unsafe: a call can write to an address, unmap it, or run code there. The functions
//! here and in `typed` fix the call and the types of its arguments, and most of them are safe. The shim's own memory
//! goes to the kernel through [`lend`].

mod typed;

use core::{arch::asm, ffi::CStr, fmt};

pub use self::typed::*;
use crate::prelude::*;

/// Makes a real call, as in `sys!(__NR_close, fd)`. It is as unsafe as [`call`].
macro_rules! sys {
    ($number:expr $(, $argument:expr)*) => {
        $crate::real::call($number, [$($crate::arguments::Word::word($argument)),*])
    };
}
pub(crate) use sys;

/// The function behind [`sys!`].
///
/// # Safety
///
/// The call changes, maps and unmaps only memory of the program, or memory that the caller may use in this way.
#[inline(always)]
pub unsafe fn call<const N: usize>(number: usize, given: [usize; N]) -> Result {
    let [a, b, c, d, e, f] = core::array::from_fn(|index| given.get(index).copied().unwrap_or(0));
    loop {
        let result;
        // SAFETY: the caller vouches for the call. The instruction changes no other register, and uses no stack.
        unsafe {
            asm!("syscall", inlateout("rax") number => result, in("rdi") a, in("rsi") b, in("rdx") c, in("r10") d,
            in("r8") e, in("r9") f, out("rcx") _, out("r11") _, options(nostack));
        }
        // The signal of the harness comes at a moment of real time, and makes even a `poll` fail that does not wait.
        if decode(result) != Err(EINTR) {
            return decode(result);
        }
    }
}

/// Tells errors from other results.
pub fn decode(result: usize) -> Result {
    const MAX_ERRNO: usize = 4095;
    match result.wrapping_neg() {
        number @ 1..=MAX_ERRNO => Err(Errno(number as u16)),
        _ => Ok(result),
    }
}

/// A pointer to memory of the shim, for calls and for code that expects memory of the program.
///
/// # Safety
///
/// Its users stay within the value, and end before it does. They write only if `pointer` may, and only valid values.
/// Lend a variable: a temporary value ends with the `unsafe` block.
pub unsafe fn lend<T>(pointer: *const T) -> Ptr<T> {
    // SAFETY: the caller promises it.
    unsafe { Ptr::at(pointer as usize) }
}

/// The same for bytes.
///
/// # Safety
///
/// As for [`lend`].
pub unsafe fn lend_bytes(bytes: *const [u8]) -> Bytes {
    // SAFETY: the caller promises it.
    Bytes { at: unsafe { lend(bytes.cast()) }, length: bytes.len() }
}

/// Returns the value that a call writes.
///
/// # Safety
///
/// The call writes no more than a `T` to the pointer.
pub unsafe fn fetch<T: Plain>(call: impl FnOnce(Ptr<T>) -> Result) -> Result<T> {
    let mut value = T::ZERO;
    // SAFETY: the caller promises it, and all bytes are a valid `T`.
    call(unsafe { lend(&raw mut value) }).map(|_| value)
}

/// The descriptor that a call returns.
pub fn descriptor(result: usize) -> Fd {
    Fd(result as i32)
}

pub fn open(directory: Fd, path: impl Pathname, flags: u32, mode: u32) -> Result<Fd> {
    // SAFETY: the call only reads the path.
    unsafe { sys!(__NR_openat, directory, path, flags, mode) }.map(descriptor)
}

pub fn close(fd: Fd) {
    // SAFETY: the call takes numbers, and touches no memory.
    let _ = unsafe { sys!(__NR_close, fd) };
}

pub fn fstat(fd: Fd) -> Result<Stat> {
    // SAFETY: the call writes a `struct stat`.
    unsafe { fetch(|stat| sys!(__NR_fstat, fd, stat)) }
}

pub fn stat(directory: Fd, path: impl Pathname, flags: u32) -> Result<Stat> {
    // SAFETY: the call writes a `struct stat`.
    unsafe { fetch(|stat| sys!(__NR_newfstatat, directory, path, stat, flags)) }
}

/// The flags of an open file, such as `O_NONBLOCK`.
pub fn status(fd: Fd) -> Result<u32> {
    // SAFETY: this command takes numbers, and touches no memory.
    unsafe { sys!(__NR_fcntl, fd, F_GETFL) }.map(|flags| flags as u32)
}

pub fn set_status(fd: Fd, flags: u32) {
    // SAFETY: this command takes numbers, and touches no memory.
    let _ = unsafe { sys!(__NR_fcntl, fd, F_SETFL, flags) };
}

/// Whether calls on a descriptor wait.
pub fn blocks(fd: Fd) -> bool {
    status(fd).is_ok_and(|flags| flags & O_NONBLOCK == 0)
}

pub fn position(fd: Fd) -> Result {
    lseek(fd, 0, SEEK_CUR)
}

pub fn read(fd: Fd, buffer: &mut [u8]) -> Result {
    // SAFETY: the call writes at most as many bytes as the buffer has.
    unsafe { sys!(__NR_read, fd, lend(buffer.as_mut_ptr()), buffer.len()) }
}

pub fn pread(fd: Fd, buffer: &mut [u8], offset: usize) -> Result {
    // SAFETY: the call writes at most as many bytes as the buffer has.
    unsafe { sys!(__NR_pread64, fd, lend(buffer.as_mut_ptr()), buffer.len(), offset) }
}

pub fn write(fd: Fd, bytes: &[u8]) {
    // SAFETY: the call gets the length, and only reads.
    let _ = write_from(fd, unsafe { lend(bytes.as_ptr()) }, bytes.len());
}

pub fn getdents(fd: Fd, buffer: &mut [u8]) -> Result {
    // SAFETY: the call writes at most as many bytes as the buffer has.
    unsafe { sys!(__NR_getdents64, fd, lend(buffer.as_mut_ptr()), buffer.len()) }
}

/// The target of a link, which is empty if there is none.
pub fn readlink<'a>(path: &CStr, buffer: &'a mut [u8]) -> &'a [u8] {
    // SAFETY: the call writes at most as many bytes as the buffer has.
    let length = unsafe { sys!(__NR_readlink, path, lend(buffer.as_mut_ptr()), buffer.len()) };
    &buffer[..length.unwrap_or(0)]
}

/// Polls one descriptor. A negative time stands for ever.
pub fn poll(fd: Fd, events: u16, timeout_ms: i32) -> Result {
    let mut poll = Pollfd { fd: fd.0, events, revents: 0 };
    // SAFETY: the call gets one structure.
    poll_all(unsafe { lend(&raw mut poll) }, 1, timeout_ms)
}

/// Maps new memory, at `wanted` if it is free. Returns its address.
pub fn map_anonymous(wanted: usize, length: usize, protection: u32, flags: u32) -> Result {
    // SAFETY: without `MAP_FIXED`, the call replaces no memory.
    unsafe { sys!(__NR_mmap, wanted, length, protection, flags & !MAP_FIXED | MAP_ANONYMOUS, Fd(-1), 0) }
}

pub fn getsockopt<T: Plain>(fd: Fd, option: u32) -> Result<T> {
    let mut length = T::BYTES as u32;
    // SAFETY: the call gets the length.
    unsafe { fetch(|value| sys!(__NR_getsockopt, fd, SOL_SOCKET, option, value, lend(&raw mut length))) }
}

pub fn sendmsg(fd: Fd, message: &Msghdr, flags: u32) -> Result {
    // SAFETY: the call only reads the structure, and the memory that it names.
    unsafe { sys!(__NR_sendmsg, fd, lend(message), flags) }
}

pub fn recvmsg(fd: Fd, message: &mut Msghdr, flags: u32) -> Result {
    // SAFETY: the call changes only lengths and flags in the structure.
    recvmsg_at(fd, unsafe { lend(&raw mut *message) }, flags)
}

/// Sends ranges on a connected socket.
pub fn send(fd: Fd, parts: &[Bytes], flags: u32) -> Result {
    if let [one] = parts {
        return sendto(fd, one.at, one.length, flags);
    }
    // SAFETY: the call only reads the array.
    let msg_iov = unsafe { lend(parts.as_ptr()) };
    sendmsg(fd, &Msghdr { msg_iov, msg_iovlen: parts.len(), ..Plain::ZERO }, flags)
}

/// Receives into ranges. Returns the number of bytes, and the flags of the message.
pub fn receive(fd: Fd, parts: &[Bytes], msg_control: Bytes, flags: u32) -> Result<(usize, u32)> {
    // SAFETY: the call only reads the array.
    let msg_iov = unsafe { lend(parts.as_ptr()) };
    let mut message = Msghdr { msg_iov, msg_iovlen: parts.len(), msg_control, ..Plain::ZERO };
    recvmsg(fd, &mut message, flags).map(|count| (count, message.msg_flags))
}

/// The same for the buffers of a call. Returns the number of bytes.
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

/// The name of this thread, with zero bytes behind it.
pub fn thread_name() -> [u8; 16] {
    // SAFETY: the call writes 16 bytes.
    unsafe { fetch(|name| sys!(__NR_prctl, PR_GET_NAME, name)) }.unwrap_or_default()
}

/// Sends a signal to this thread.
pub fn raise(signal: u32) {
    let _ = tgkill(getpid() as i32, gettid() as i32, signal);
}

pub fn sigprocmask(how: u32, set: u64) -> u64 {
    // SAFETY: the call reads one set, and writes the one before.
    unsafe { fetch(|before| sys!(__NR_rt_sigprocmask, how, lend(&set), before, u64::BYTES)) }.unwrap_or(0)
}

/// Sets the action of a signal, if there is a new one. Returns the one before.
///
/// # Safety
///
/// A new handler is `SIG_DFL`, `SIG_IGN`, or a function that can run wherever the signal is not blocked.
pub unsafe fn sigaction(signal: u32, new: Option<&Sigaction>) -> Sigaction {
    // SAFETY: the call reads one structure, and writes one. The caller vouches for the handler.
    let before = unsafe {
        fetch(|old| sys!(__NR_rt_sigaction, signal, new.map_or(Ptr::NULL, |new| lend(new)), old, u64::BYTES))
    };
    before.unwrap_or(Plain::ZERO)
}

/// Sets the stack of the shim's handlers, if there is a new one. Returns the one before.
///
/// # Safety
///
/// The kernel may write to a new stack whenever a signal arrives.
pub unsafe fn sigaltstack(new: Option<&Stack>) -> Stack {
    // SAFETY: the call reads one structure, and writes one. The caller vouches for the stack.
    let before = unsafe { fetch(|old| sys!(__NR_sigaltstack, new.map_or(Ptr::NULL, |new| lend(new)), old)) };
    before.unwrap_or_else(|_| fail(format_args!("the shim cannot set a signal stack")))
}

/// Takes a signal that the real kernel holds, without a handler.
pub fn take_signal(set: u64) -> Result<Siginfo> {
    // SAFETY: the call reads the set and the time, and writes a `siginfo`.
    unsafe { fetch(|info| sys!(__NR_rt_sigtimedwait, lend(&set), info, lend(&Timespec::ZERO), u64::BYTES)) }
}

/// The exit status of a program whose run ended early. The kernel model has the reason.
pub const FAILED: u32 = 125;

pub fn exit_group(status: u32) -> ! {
    loop {
        // SAFETY: no code of the process runs afterwards.
        let _ = unsafe { sys!(__NR_exit_group, status) };
    }
}

/// Ends the process because the shim itself cannot go on.
pub fn fail(problem: fmt::Arguments<'_>) -> ! {
    write(STDERR_FILENO, format(&mut [0; 512], format_args!("{problem}\n")).to_bytes());
    exit_group(FAILED)
}

/// Writes a text into a buffer, as far as it fits.
pub fn format<'a>(buffer: &'a mut [u8], text: fmt::Arguments<'_>) -> &'a CStr {
    struct Rest<'a>(core::slice::IterMut<'a, u8>);
    impl fmt::Write for Rest<'_> {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            text.bytes().zip(&mut self.0).for_each(|(byte, place)| *place = byte);
            Ok(())
        }
    }
    buffer.fill(0);
    let room = buffer.len() - 1;
    let _ = fmt::write(&mut Rest(buffer[..room].iter_mut()), text);
    CStr::from_bytes_until_nul(buffer).unwrap_or_default()
}
