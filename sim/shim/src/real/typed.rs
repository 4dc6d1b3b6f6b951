//! Real calls that are safe with all values of their parameters. Each has the name and the order of its manual page.

use core::ffi::CStr;

use crate::prelude::*;

/// Declares functions that pass on their parameters. Further registers are zero. The word `unsafe` marks the promise
/// that no value of these types lets the call change or unmap memory of the shim.
macro_rules! typed {
    (unsafe { $($number:ident: fn $name:ident($($parameter:ident: $kind:ty),*);)* }) => {$(
        pub fn $name($($parameter: $kind),*) -> Result {
            // SAFETY: each table gives the reason for its calls.
            unsafe { sys!($number $(, $parameter)*) }
        }
    )*};
}

// SAFETY: these calls take numbers, and touch no memory.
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

// SAFETY: these calls only read their texts, up to the zero byte.
typed!(unsafe {
    __NR_memfd_create: fn memfd_create(name: &CStr, flags: u32);
    __NR_symlink: fn symlink(target: &CStr, path: &CStr);
    __NR_unlink: fn unlink(path: &CStr);
});

// SAFETY: these calls read and write only through a `Ptr`, as its own functions do, and keep no address.
typed!(unsafe {
    __NR_epoll_wait: fn epoll_wait(fd: Fd, events: Ptr<u8>, most: i32, timeout_ms: i32);
    __NR_poll: fn poll_all(all: Ptr<Pollfd>, count: u32, timeout_ms: i32);
    __NR_recvfrom: fn recvfrom(fd: Fd, at: Ptr<u8>, length: usize, flags: u32, sender: Ptr<u8>, room: Ptr<u32>);
    __NR_recvmsg: fn recvmsg_at(fd: Fd, message: Ptr<Msghdr>, flags: u32);
    __NR_rt_sigqueueinfo: fn rt_sigqueueinfo(pid: i32, signal: u32, info: Ptr<Siginfo>);
    __NR_rt_tgsigqueueinfo: fn rt_tgsigqueueinfo(pid: i32, tid: i32, signal: u32, info: Ptr<Siginfo>);
    __NR_sendto: fn sendto(fd: Fd, at: Ptr<u8>, length: usize, flags: u32);
    __NR_statx: fn statx(directory: Fd, path: impl Pathname, flags: u32, mask: u32, out: Ptr<Statx>);
    __NR_wait4: fn wait4(pid: i32, status: Ptr<u32>, options: u32);
    __NR_write: fn write_from(fd: Fd, at: Ptr<u8>, length: usize);
});
