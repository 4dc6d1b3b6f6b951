//! Safe wrappers for the real system calls that are sound for any values of their parameters.
//!
//! Each wrapper takes its parameters in the order of the man page, but may omit trailing ones. It is named after its
//! call, with a suffix if the parent module has a more convenient wrapper of that name.

use core::ffi::CStr;

use crate::prelude::*;

/// Declares safe functions that pass their parameters straight to a real system call. Omitted arguments are zero.
///
/// By writing `unsafe`, the user of the macro asserts that no values of these types can make the call modify or unmap
/// the shim's memory.
macro_rules! typed {
    (unsafe { $($number:ident: fn $name:ident($($parameter:ident: $kind:ty),*);)* }) => {$(
        pub fn $name($($parameter: $kind),*) -> Result {
            // SAFETY: each invocation of this macro explains why its calls are sound.
            unsafe { sys!($number $(, $parameter)*) }
        }
    )*};
}

// SAFETY: these calls take only integers, and access no memory.
typed!(unsafe {
    __NR_dup: fn dup(fd: Fd);
    __NR_dup3: fn dup3(from: Fd, to: Fd, flags: u32);
    __NR_eventfd2: fn eventfd2(value: u32, flags: u32);
    __NR_fallocate: fn fallocate(fd: Fd, mode: u32, offset: u64, length: u64);
    __NR_flock: fn flock(fd: Fd, operation: u32);
    __NR_ftruncate: fn ftruncate(fd: Fd, length: u64);
    __NR_getpgid: fn getpgid(pid: u32);
    __NR_getppid: fn getppid();
    __NR_getsid: fn getsid(pid: u32);
    __NR_kill: fn kill(pid: i32, signal: u32);
    __NR_lseek: fn lseek(fd: Fd, offset: usize, whence: u32);
    __NR_pause: fn pause();
    __NR_pidfd_open: fn pidfd_open(pid: u32, flags: u32);
    __NR_shutdown: fn shutdown(fd: Fd, how: u32);
    __NR_socket: fn socket(family: u16, kind: u32, protocol: u32);
    __NR_tgkill: fn tgkill(pid: i32, tid: i32, signal: u32);
});

// SAFETY: these calls only read their strings, up to the NUL byte.
typed!(unsafe {
    __NR_memfd_create: fn memfd_create(name: &CStr, flags: u32);
    __NR_symlink: fn symlink(target: &CStr, path: &CStr);
    __NR_unlink: fn unlink(path: &CStr);
});

// SAFETY: these calls access memory only through a `Ptr`, which is as safe as `Ptr`'s own methods, or read a path. The
// kernel retains none of the addresses.
typed!(unsafe {
    __NR_epoll_wait: fn epoll_wait(fd: Fd, events: Ptr<u8>, max_events: i32, timeout_ms: i32);
    __NR_fchownat: fn fchownat(directory: Fd, path: impl Pathname, user: u32, group: u32, flags: u32);
    __NR_poll: fn poll_all(fds: Ptr<Pollfd>, count: u32, timeout_ms: i32);
    __NR_recvfrom: fn recvfrom(fd: Fd, at: Ptr<u8>, length: usize, flags: u32, addr: Ptr<u8>, addrlen: Ptr<u32>);
    __NR_recvmsg: fn recvmsg_at(fd: Fd, message: Ptr<Msghdr>, flags: u32);
    __NR_rt_sigqueueinfo: fn rt_sigqueueinfo(pid: i32, signal: u32, info: Ptr<Siginfo>);
    __NR_rt_tgsigqueueinfo: fn rt_tgsigqueueinfo(pid: i32, tid: i32, signal: u32, info: Ptr<Siginfo>);
    __NR_sendto: fn sendto(fd: Fd, at: Ptr<u8>, length: usize, flags: u32);
    __NR_statx: fn statx(directory: Fd, path: impl Pathname, flags: u32, mask: u32, out: Ptr<Statx>);
    __NR_wait4: fn wait4(pid: i32, status: Ptr<u32>, options: u32);
    __NR_write: fn write_from(fd: Fd, at: Ptr<u8>, length: usize);
});
