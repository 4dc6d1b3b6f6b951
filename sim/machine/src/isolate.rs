//! Namespaces, limits and processes: the calls of the harness that std does not offer.

#![allow(unsafe_code, reason = "code runs between `fork` and `execve`, and rustix lacks some calls")]

use std::{
    ffi::{CStr, CString},
    io::{self, Write as _},
    net::Ipv4Addr,
    ops::RangeInclusive,
    os::{
        fd::{AsRawFd as _, OwnedFd},
        unix::{
            ffi::OsStrExt as _,
            process::{CommandExt as _, ExitStatusExt as _},
        },
    },
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
    time::Duration,
};

use rustix::{
    event::{PollFd, PollFlags, poll},
    fs::{Mode, OFlags},
    io::Errno,
    mm,
    mount::{mount_bind, mount_bind_recursive},
    net::{AddressFamily, SocketType},
    process::{self, Pid, PidfdFlags, Resource, Rlimit, Signal, WaitOptions},
    thread::{self, CpuSet, UnshareFlags},
};

use crate::kernel::{INTERRUPT, full::DESCRIPTORS};

/// The result of a function of libc.
pub fn checked(result: libc::c_int) -> io::Result<()> {
    if result >= 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

fn text(path: &Path) -> CString {
    CString::new(path.as_os_str().as_bytes()).expect("a path has no zero byte")
}

/// Starts a command as the first process of new namespaces for users, processes, mounts and the
/// network. Its exit status is that of the command.
pub fn isolate(command: &mut Command) {
    let parent = process::getpid();
    // SAFETY: after `fork`, the closure only makes system calls, and allocates nothing.
    unsafe { command.pre_exec(move || enter(parent)) };
}

/// Runs in the new process, before it becomes the command.
fn enter(parent: Pid) -> io::Result<()> {
    forget_caller()?;
    set_limits()?;
    enter_namespaces()?;
    become_first(parent)
}

/// Starts a command as [`isolate`] does, but with the limits of the user. Root keeps all users of the computer.
pub fn isolate_for_user(command: &mut Command, has_network: bool) {
    let namespaces = if has_network { NAMESPACES.difference(UnshareFlags::NEWNET) } else { NAMESPACES };
    let parent = process::getpid();
    let enter = move || {
        // SAFETY: the table of descriptors is not among them.
        if !process::getuid().is_root() || unsafe { thread::unshare_unsafe(namespaces) }.is_err() {
            become_user(0, namespaces)?;
        }
        become_first(parent)
    };
    // SAFETY: after `fork`, the closure only makes system calls, and allocates nothing.
    unsafe { command.pre_exec(enter) };
}

/// The namespaces of a run, besides that of users.
const NAMESPACES: UnshareFlags = UnshareFlags::NEWNS
    .union(UnshareFlags::NEWNET)
    .union(UnshareFlags::NEWPID)
    .union(UnshareFlags::NEWIPC)
    .union(UnshareFlags::NEWUTS);

/// Makes this process root in new namespaces.
pub fn enter_namespaces() -> io::Result<()> {
    become_user(0, NAMESPACES)
}

/// The only user and group of a new namespace are those of this process, with this number.
fn become_user(number: u32, further: UnshareFlags) -> io::Result<()> {
    let user = process::getuid().as_raw();
    let group = process::getgid().as_raw();
    // SAFETY: the table of descriptors is not among them.
    unsafe { thread::unshare_unsafe(UnshareFlags::NEWUSER | further) }?;
    write(c"/proc/self/setgroups", format_args!("deny"))?;
    write(c"/proc/self/uid_map", format_args!("{number} {user} 1"))?;
    write(c"/proc/self/gid_map", format_args!("{number} {group} 1"))
}

/// Lets a command take itself for another user.
pub fn pretend_user(command: &mut Command, user: u32) {
    // SAFETY: after `fork`, the closure only makes system calls, and allocates nothing.
    unsafe { command.pre_exec(move || become_user(user, UnshareFlags::empty())) };
}

/// Continues as the first process of the new namespace. Fails if `parent`, which started this process, is dead.
fn become_first(parent: Pid) -> io::Result<()> {
    // A new namespace for users would undo this.
    end_with_parent()?;
    // The kernel sends no signal for a parent that died before the request.
    if process::getppid() != Some(parent) {
        return Err(Errno::SRCH.into());
    }
    // The child cannot check that with `getppid`, which returns 0 for a parent outside its namespace.
    let waiter = Watched(process::pidfd_open(process::getpid(), PidfdFlags::empty())?);
    // Only a child is in the new namespace of processes. This process waits for it.
    // SAFETY: the process has one thread, and uses no descriptor after it has closed them.
    unsafe {
        let child = libc::fork();
        if child > 0 {
            libc::close_range(0, libc::c_uint::MAX, 0);
            let ended = rustix::io::retry_on_intr(|| process::waitpid(Pid::from_raw(child), WaitOptions::empty()));
            libc::_exit(ended.ok().flatten().and_then(|(_, status)| status.exit_status()).unwrap_or(1));
        }
        checked(child)?;
    }
    end_with_parent()?;
    if waiter.ends_within(Duration::ZERO) { Err(Errno::SRCH.into()) } else { Ok(()) }
}

/// Writes a short text with one call, and without the allocator.
fn write(path: &CStr, text: std::fmt::Arguments<'_>) -> io::Result<()> {
    let mut buffer = io::Cursor::new([0; 32]);
    buffer.write_fmt(text)?;
    let file = rustix::fs::open(path, OFlags::WRONLY, Mode::empty())?;
    Ok(rustix::io::write(file, &buffer.get_ref()[..buffer.position() as usize]).map(drop)?)
}

/// Lets a command run as the process `pid`. If the kernel has given it another number, the process that `spawn`
/// returns makes a second child of this process, and ends. This comes first among the preparations.
pub fn with_number(command: &mut Command, pid: u32) {
    let renumber = move || {
        if process::getpid().as_raw_pid() as u32 == pid {
            return Ok(());
        }
        // SAFETY: all zeroes are valid arguments. The call only reads them, and both processes have one thread.
        unsafe {
            let flags = libc::CLONE_PARENT as u64;
            let set_tid = &raw const pid as u64;
            let wanted = libc::clone_args { flags, set_tid, set_tid_size: 1, ..std::mem::zeroed() };
            match libc::syscall(libc::SYS_clone3, &wanted, size_of_val(&wanted)) {
                1.. => libc::_exit(0),
                result => checked(result as libc::c_int),
            }
        }
    };
    // SAFETY: after `fork`, the closure only makes system calls, and allocates nothing.
    unsafe { command.pre_exec(renumber) };
}

/// Waits for the end of a child.
pub fn wait_for(pid: u32) -> io::Result<ExitStatus> {
    let ended = rustix::io::retry_on_intr(|| process::waitpid(Pid::from_raw(pid as i32), WaitOptions::empty()))?;
    Ok(ExitStatus::from_raw(ended.map_or(0, |(_, status)| status.as_raw())))
}

/// Lets a command wait for its children. It could not if the caller of this process ignores their ends.
pub fn notice_children(command: &mut Command) {
    // SAFETY: the closure only makes a system call, and allocates nothing.
    unsafe { command.pre_exec(|| reset_signals(libc::SIGCHLD..=libc::SIGCHLD)) };
}

/// Lets a command handle all signals as usual, also those that the caller of this process ignores.
pub fn handle_signals(command: &mut Command) {
    // SAFETY: the closure only makes system calls, and allocates nothing.
    unsafe { command.pre_exec(|| reset_signals(1..=libc::SIGRTMAX())) };
}

fn reset_signals(signals: RangeInclusive<libc::c_int>) -> io::Result<()> {
    for signal in signals {
        // SAFETY: the call takes numbers. It refuses the signals that no process can change.
        unsafe { libc::signal(signal, libc::SIG_DFL) };
    }
    Ok(())
}

/// Files that the caller has left open would be within reach of programs, and its settings would change them.
fn forget_caller() -> io::Result<()> {
    reset_signals(libc::SIGCHLD..=libc::SIGCHLD)?;
    process::umask(Mode::WGRP | Mode::WOTH);
    // SAFETY: with this flag, the descriptors stay open until `execve`.
    checked(unsafe { libc::close_range(3, libc::c_uint::MAX, libc::CLOSE_RANGE_CLOEXEC as libc::c_int) })
}

/// Sets the real limits; programs see those of the model. They may reserve any range of addresses, but
/// not use much memory.
fn set_limits() -> io::Result<()> {
    let limits = [
        (Resource::As, None),
        // The memory that a machine says it has, and the stacks of the shim.
        (Resource::Data, Some(9 << 30)),
        (Resource::Stack, Some(8 << 20)),
        (Resource::Core, Some(0)),
        (Resource::Fsize, None),
        (Resource::Cpu, None),
        (Resource::Nproc, None),
        (Resource::Sigpending, None),
    ];
    for (resource, most) in limits {
        let maximum = process::getrlimit(resource).maximum;
        process::setrlimit(resource, Rlimit { current: most.into_iter().chain(maximum).min(), maximum })?;
    }
    Ok(())
}

/// This process and its programs may have many descriptors, on each machine as many.
pub fn allow_descriptors() -> io::Result<()> {
    let most = process::getrlimit(Resource::Nofile).maximum.into_iter().chain([DESCRIPTORS as u64]).min();
    Ok(process::setrlimit(Resource::Nofile, Rlimit { current: most, maximum: most })?)
}

/// The kernel kills this process when its parent ends.
pub fn end_with_parent() -> io::Result<()> {
    Ok(process::set_parent_process_death_signal(Some(Signal::KILL))?)
}

/// Asks the kernel whether it can send system calls back to a program (*syscall user dispatch*).
pub fn test_dispatch() -> io::Result<()> {
    const PR_SET_SYSCALL_USER_DISPATCH: libc::c_int = 59;
    // SAFETY: the call takes numbers. It switches off what is off already.
    checked(unsafe { libc::prctl(PR_SET_SYSCALL_USER_DISPATCH, 0, 0, 0, 0) })
}

/// Programs get the same addresses in each run, and run on one processor, where passing the turn is
/// fast.
pub fn settle() -> io::Result<()> {
    let mut set = CpuSet::new();
    set.set(thread::sched_getcpu());
    thread::sched_setaffinity(None, &set)?;
    // SAFETY: the call takes a number.
    checked(unsafe { libc::personality(libc::ADDR_NO_RANDOMIZE as libc::c_ulong) })
}

/// The flags of an interface that is switched on.
const UP: [u8; 2] = (libc::IFF_UP as u16).to_ne_bytes();

/// Switches on the loopback interface of a new network namespace.
pub fn raise_loopback() -> io::Result<()> {
    configure(b"lo", libc::SIOCSIFFLAGS, &UP)
}

/// Gives a new network namespace an address, on an interface that leads nowhere. Programs that look for their own
/// address skip the loopback interface, so that gets it only if the kernel has no other kind.
pub fn add_address(address: Ipv4Addr) -> io::Result<()> {
    let has_own = ["dummy", "bridge"]
        .into_iter()
        .any(|kind| add_interface(kind).and_then(|()| configure(b"eth0", libc::SIOCSIFFLAGS, &UP)).is_ok());
    let interface = if has_own { b"eth0" } else { b"lo:1" };
    // The beginning of a `struct sockaddr_in`: the family, the port and the address.
    let value = |address: Ipv4Addr| [&(libc::AF_INET as u16).to_ne_bytes()[..], &[0; 2], &address.octets()].concat();
    configure(interface, libc::SIOCSIFADDR, &value(address))?;
    configure(interface, libc::SIOCSIFNETMASK, &value(Ipv4Addr::BROADCAST))
}

/// Asks the kernel for the interface `eth0`. It works within the call, so the next one shows the result.
fn add_interface(kind: &str) -> io::Result<()> {
    let attribute = |name: u16, value: &[u8]| {
        let length = 4 + value.len();
        let mut bytes = [&(length as u16).to_ne_bytes(), &name.to_ne_bytes(), value].concat();
        bytes.resize(length.next_multiple_of(4), 0);
        bytes
    };
    let link = attribute(libc::IFLA_LINKINFO, &attribute(libc::IFLA_INFO_KIND, kind.as_bytes()));
    // The rest of a `struct nlmsghdr` and a `struct ifinfomsg` are empty.
    let body = [&[0; 24][..], &attribute(libc::IFLA_IFNAME, b"eth0\0"), &link].concat();
    let length = 8 + body.len() as u32;
    let flags = (libc::NLM_F_REQUEST | libc::NLM_F_CREATE) as u16;
    let message = [&length.to_ne_bytes()[..], &libc::RTM_NEWLINK.to_ne_bytes(), &flags.to_ne_bytes(), &body].concat();
    let socket = rustix::net::socket(AddressFamily::NETLINK, SocketType::RAW, None)?;
    Ok(rustix::io::write(socket, &message).map(drop)?)
}

fn configure(interface: &[u8], setting: libc::c_ulong, value: &[u8]) -> io::Result<()> {
    let socket = rustix::net::socket(AddressFamily::INET, SocketType::DGRAM, None)?;
    let mut request = [0; size_of::<libc::ifreq>()];
    request[..interface.len()].copy_from_slice(interface);
    request[libc::IFNAMSIZ..][..value.len()].copy_from_slice(value);
    // SAFETY: the request has the size of a `struct ifreq`, and outlives the call.
    checked(unsafe { libc::ioctl(socket.as_raw_fd(), setting, request.as_mut_ptr()) })
}

/// Makes a mount and all mounts below it read-only.
pub fn make_read_only(target: &Path) -> io::Result<()> {
    make_read_only_at(&text(target))
}

/// The same without the allocator.
pub fn make_read_only_at(target: &CStr) -> io::Result<()> {
    restrict(target, libc::MOUNT_ATTR_RDONLY)
}

/// Makes a mount and all mounts below it read-only, and forbids their devices.
pub fn make_read_only_without_devices(target: &Path) -> io::Result<()> {
    restrict(&text(target), libc::MOUNT_ATTR_RDONLY | libc::MOUNT_ATTR_NODEV)
}

fn restrict(target: &CStr, attr_set: u64) -> io::Result<()> {
    let wanted = libc::mount_attr { attr_set, attr_clr: 0, propagation: 0, userns_fd: 0 };
    let size = size_of_val(&wanted);
    // SAFETY: the text and the attributes outlive the call.
    let result = unsafe {
        libc::syscall(libc::SYS_mount_setattr, libc::AT_FDCWD, target.as_ptr(), libc::AT_RECURSIVE, &wanted, size)
    };
    checked(result as libc::c_int)
}

/// The view of a host: folders that its programs see at other places, and its name.
pub struct View {
    /// The folders, where programs see them, and whether they are read-only.
    folders: Vec<(CString, CString, bool)>,
    name: String,
    /// The folder that becomes the root, if another one does.
    root: Option<CString>,
    /// The folder in which programs begin.
    home: CString,
    /// Whether the mounts below each folder come with it.
    has_trees: bool,
}

impl View {
    /// Describes a view.
    pub fn new(name: &str, folders: &[(PathBuf, &str)]) -> Self {
        let folders = folders.iter().map(|(from, to)| (text(from), text(Path::new(to)), false)).collect();
        Self { folders, name: name.to_owned(), root: None, home: c"/disk".into(), has_trees: false }
    }

    /// Describes a view with another root. The mounts below each folder come with it.
    pub fn with_root(name: &str, root: &Path, folders: &[(PathBuf, &str, bool)], home: &str) -> Self {
        let below = |to: &str| text(&root.join(to.trim_start_matches('/')));
        let folders = folders.iter().map(|(from, to, is_read_only)| (text(from), below(to), *is_read_only)).collect();
        Self { folders, name: name.to_owned(), root: Some(text(root)), home: text(Path::new(home)), has_trees: true }
    }

    /// Adds folders whose sources lie in this view. The mounts below all folders then come with them.
    pub fn with_trees(mut self, folders: &[(PathBuf, PathBuf)]) -> Self {
        self.folders.extend(folders.iter().map(|(from, to)| (text(from), text(to), false)));
        Self { has_trees: true, ..self }
    }

    /// Whether programs get another root.
    pub fn has_root(&self) -> bool {
        self.root.is_some()
    }

    /// Gives this view to a command.
    pub fn apply(self, command: &mut Command) {
        let enter = move || {
            // SAFETY: the table of descriptors is not among them.
            unsafe { thread::unshare_unsafe(UnshareFlags::NEWNS | UnshareFlags::NEWUTS | UnshareFlags::NEWIPC) }?;
            rustix::system::sethostname(self.name.as_bytes())?;
            let mount = if self.has_trees { mount_bind_recursive::<&CStr, &CStr> } else { mount_bind };
            for (from, to, is_read_only) in &self.folders {
                mount(from, to)?;
                if *is_read_only {
                    make_read_only_at(to)?;
                }
            }
            self.root.as_deref().map_or(Ok(()), process::chroot)?;
            Ok(process::chdir(&*self.home)?)
        };
        // SAFETY: after `fork`, the closure only makes system calls, and allocates nothing.
        unsafe { command.pre_exec(enter) };
    }
}

/// A process that another thread or process can wait for.
pub struct Watched(OwnedFd);

impl Watched {
    /// Watches a child.
    pub fn new(pid: u32) -> io::Result<Self> {
        let pid = Pid::from_raw(pid as i32).ok_or(io::ErrorKind::InvalidInput)?;
        Ok(Self(process::pidfd_open(pid, PidfdFlags::empty())?))
    }

    /// The number of the descriptor behind it.
    pub fn descriptor(&self) -> i32 {
        self.0.as_raw_fd()
    }

    /// Waits until the process ends. Returns false if the time is over first.
    pub fn ends_within(&self, time: Duration) -> bool {
        poll(&mut [PollFd::new(&self.0, PollFlags::IN)], time.try_into().ok().as_ref()) != Ok(0)
    }
}

/// Calls a function with the contents of a file that no process changes.
pub fn with_contents<T>(path: &Path, read: impl FnOnce(&[u8]) -> T) -> io::Result<T> {
    with_open_contents(&std::fs::File::open(path)?, read)
}

/// The same for an open file.
pub fn with_open_contents<T>(file: &std::fs::File, read: impl FnOnce(&[u8]) -> T) -> io::Result<T> {
    let length = file.metadata()?.len() as usize;
    // SAFETY: the kernel chooses the place, and the slice is not used after the mapping has ended.
    unsafe {
        let at = mm::mmap(std::ptr::null_mut(), length, mm::ProtFlags::READ, mm::MapFlags::PRIVATE, file, 0)?;
        let result = read(std::slice::from_raw_parts(at.cast(), length));
        mm::munmap(at, length)?;
        Ok(result)
    }
}

/// Sends a signal to a process.
pub fn kill(pid: u32, signal: i32) {
    // SAFETY: the call takes numbers.
    unsafe { libc::kill(pid as i32, signal) };
}

/// Sends a signal to every other process of the namespace. Only its first process may do this.
fn kill_all_others(signal: i32) {
    assert_eq!(std::process::id(), 1, "the process is isolated");
    // SAFETY: the call takes numbers.
    unsafe { libc::kill(-1, signal) };
}

/// Ends every other process of the namespace, and waits until all are gone.
pub fn end_all_others() {
    kill_all_others(libc::SIGKILL);
    while process::wait(WaitOptions::empty()).is_ok() {}
}

/// Stops every other process of the namespace.
pub fn stop_all_others() {
    kill_all_others(libc::SIGSTOP);
}

/// Interrupts a thread, which then finds out whether it waits in a loop.
pub fn interrupt(tid: u32) {
    // SAFETY: the call takes numbers. The thread may have ended, which does no harm.
    unsafe { libc::syscall(libc::SYS_tkill, tid, INTERRUPT) };
}

/// The ended children of this process, with their status.
pub fn reap() -> Vec<(u32, ExitStatus)> {
    let ended = std::iter::from_fn(|| process::wait(WaitOptions::NOHANG).ok().flatten());
    ended.map(|(pid, status)| (pid.as_raw_pid() as u32, ExitStatus::from_raw(status.as_raw()))).collect()
}

/// The time of the processor that this process and its ended children have used, in seconds: in
/// programs and in the kernel.
pub fn processor_seconds() -> [f64; 2] {
    [libc::RUSAGE_SELF, libc::RUSAGE_CHILDREN].into_iter().fold([0.0; 2], |sum, who| {
        // SAFETY: the structure outlives the call.
        let usage = unsafe {
            let mut usage: libc::rusage = std::mem::zeroed();
            libc::getrusage(who, &mut usage);
            usage
        };
        let seconds = |time: libc::timeval| time.tv_sec as f64 + time.tv_usec as f64 / 1e6;
        [sum[0] + seconds(usage.ru_utime), sum[1] + seconds(usage.ru_stime)]
    })
}
