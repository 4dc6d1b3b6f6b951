//! The optional features of the host's kernel that the shim passes on to programs.
//!
//! Runs work without them, but a program's call then fails, although it works on other hosts. So `doctor` names each
//! one that is missing. `sim/shim/README.md` also lists the features that the shim can do without.

use std::io;

use rustix::net::{self, AddressFamily, SendFlags, SocketFlags, SocketType};

use crate::isolate::check_errno;

/// A kernel feature that only some programs need.
pub struct Feature {
    /// The calls that programs cannot use without it.
    pub calls: &'static str,
    /// The kernel option or version that provides it.
    pub source: &'static str,
    /// Runs between `fork` and `execve`, so it must not allocate.
    probe: fn() -> io::Result<()>,
}

impl Feature {
    /// Whether this host has the feature, and allows it.
    pub fn is_available(&self) -> bool {
        super::run_in_child(self.probe).is_ok()
    }
}

/// TCP's urgent data, which the shim carries over Unix sockets.
pub const URGENT_DATA: Feature =
    Feature { calls: "`MSG_OOB`", source: "Linux 5.15 with CONFIG_AF_UNIX_OOB", probe: probe_urgent_data };

/// All optional features.
pub const FEATURES: [Feature; 7] = [
    URGENT_DATA,
    Feature { calls: "`kcmp`", source: "CONFIG_KCMP", probe: || probe_call(libc::SYS_kcmp) },
    Feature { calls: "`semget` and `shmget`", source: "CONFIG_SYSVIPC", probe: || probe_call(libc::SYS_semctl) },
    Feature { calls: "inotify", source: "CONFIG_INOTIFY_USER", probe: || probe_call(libc::SYS_inotify_init1) },
    Feature { calls: "`membarrier`", source: "CONFIG_MEMBARRIER", probe: || probe_call(libc::SYS_membarrier) },
    Feature {
        calls: "`process_vm_readv`",
        source: "CONFIG_CROSS_MEMORY_ATTACH",
        probe: || probe_call(libc::SYS_process_vm_readv),
    },
    Feature { calls: "`MADV_POPULATE_READ` and `MADV_POPULATE_WRITE`", source: "Linux 5.14", probe: probe_populate },
];

fn probe_urgent_data() -> io::Result<()> {
    let (sender, _receiver) = net::socketpair(AddressFamily::UNIX, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    net::send(&sender, &[0], SendFlags::OOB)?;
    Ok(())
}

/// Makes a call with invalid arguments. Only a kernel or a sandbox that lacks it answers before it looks at them.
fn probe_call(number: libc::c_long) -> io::Result<()> {
    const INVALID: libc::c_long = -1;
    // SAFETY: no argument is a valid address, descriptor, identifier or set of flags, so the call has no effect.
    let result = unsafe { libc::syscall(number, INVALID, INVALID, INVALID, INVALID, INVALID, INVALID) };
    match check_errno(result as i32) {
        Err(error) if matches!(error.raw_os_error(), Some(libc::ENOSYS | libc::EPERM)) => Err(error),
        _ => Ok(()),
    }
}

fn probe_populate() -> io::Result<()> {
    // SAFETY: the range is empty, so the call only validates the advice.
    check_errno(unsafe { libc::madvise(std::ptr::null_mut(), 0, libc::MADV_POPULATE_READ) })
}
