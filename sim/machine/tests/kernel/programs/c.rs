//! Safe wrappers for the libc calls that std lacks.

use std::{io, mem, ptr};

pub type Handler = extern "C" fn(libc::c_int);

/// The result of a call that returns -1 for an error.
pub fn checked(result: i64) -> io::Result<i64> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}

/// The name of an error that tests expect.
pub fn name_of(error: &io::Error) -> &'static str {
    match error.raw_os_error() {
        Some(libc::EAGAIN) => "EAGAIN",
        Some(libc::ECHILD) => "ECHILD",
        Some(libc::EFAULT) => "EFAULT",
        Some(libc::EOPNOTSUPP) => "EOPNOTSUPP",
        Some(libc::ESPIPE) => "ESPIPE",
        Some(libc::EINTR) => "EINTR",
        Some(libc::EINVAL) => "EINVAL",
        Some(libc::EPERM) => "EPERM",
        Some(libc::EACCES) => "EACCES",
        Some(libc::EPIPE) => "EPIPE",
        Some(libc::ESRCH) => "ESRCH",
        Some(libc::EBADF) => "EBADF",
        Some(libc::EEXIST) => "EEXIST",
        Some(libc::ENODATA) => "ENODATA",
        Some(libc::ERANGE) => "ERANGE",
        _ => "another error",
    }
}

/// Shows a result, or the name of its error.
pub fn show(result: io::Result<i64>) -> String {
    result.map_or_else(|error| name_of(&error).to_owned(), |value| value.to_string())
}

pub fn set_of(signals: &[i32]) -> libc::sigset_t {
    // SAFETY: all zeroes are an empty set, and the set outlives the calls.
    unsafe {
        let mut set: libc::sigset_t = mem::zeroed();
        for signal in signals {
            libc::sigaddset(&mut set, *signal);
        }
        set
    }
}

/// Sets a handler, which blocks more signals while it runs.
pub fn handle(signal: i32, handler: Handler, flags: i32, blocked: &[i32]) {
    let action = libc::sigaction {
        sa_sigaction: handler as *const () as usize,
        sa_mask: set_of(blocked),
        sa_flags: flags,
        sa_restorer: None,
    };
    // SAFETY: the handlers of these tests only store numbers and write to descriptors.
    unsafe { libc::sigaction(signal, &action, ptr::null_mut()) };
}

pub fn block(signals: &[i32]) {
    // SAFETY: the set outlives the call.
    unsafe { libc::pthread_sigmask(libc::SIG_BLOCK, &set_of(signals), ptr::null_mut()) };
}

pub fn unblock(signals: &[i32]) {
    // SAFETY: as for `block`.
    unsafe { libc::pthread_sigmask(libc::SIG_UNBLOCK, &set_of(signals), ptr::null_mut()) };
}

pub fn raise(signal: i32) {
    // SAFETY: the call takes a number.
    unsafe { libc::raise(signal) };
}

pub fn kill(pid: i32, signal: i32) -> io::Result<i64> {
    // SAFETY: the call takes numbers.
    checked(unsafe { libc::kill(pid, signal) }.into())
}

pub fn thread_number() -> i64 {
    // SAFETY: the call has no arguments.
    unsafe { libc::syscall(libc::SYS_gettid) }
}

pub fn kill_thread(tid: i64, signal: i32) {
    // SAFETY: the call takes numbers.
    unsafe { libc::syscall(libc::SYS_tgkill, libc::getpid(), tid, signal) };
}

/// Runs a function in a new process, which ends with its result. Returns the number of the process.
pub fn fork(child: impl FnOnce() -> i32) -> i32 {
    // SAFETY: the tests call this while the process has one thread, or use only calls in the child.
    unsafe {
        match libc::fork() {
            0 => {
                let status = child();
                libc::_exit(status)
            }
            pid => pid,
        }
    }
}

/// Waits for a child. Describes the change.
pub fn wait(pid: i32, options: i32) -> String {
    let mut status = 0;
    // SAFETY: the number outlives the call.
    match checked(unsafe { libc::waitpid(pid, &mut status, options) }.into()) {
        Err(error) => name_of(&error).to_owned(),
        Ok(0) => "nothing".to_owned(),
        Ok(_) if libc::WIFEXITED(status) => format!("exited with {}", libc::WEXITSTATUS(status)),
        Ok(_) if libc::WIFSIGNALED(status) => format!("killed by {}", libc::WTERMSIG(status)),
        Ok(_) if libc::WIFSTOPPED(status) => format!("stopped by {}", libc::WSTOPSIG(status)),
        Ok(_) => "continued".to_owned(),
    }
}

/// Memory that this process shares with its children.
pub fn shared_page() -> *mut u8 {
    let (protection, flags) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_SHARED | libc::MAP_ANONYMOUS);
    // SAFETY: the kernel chooses the place.
    unsafe { libc::mmap(ptr::null_mut(), 4096, protection, flags, -1, 0).cast() }
}

pub fn sleep_ms(millis: u64) {
    std::thread::sleep(std::time::Duration::from_millis(millis));
}
