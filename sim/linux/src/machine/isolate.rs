//! System calls that std does not offer: namespaces, mounts and shared memory.

#![allow(unsafe_code, reason = "std has no safe form of these calls")]

use std::{
    ffi::{CStr, CString},
    fs::File,
    io,
    ops::RangeInclusive,
    os::{
        fd::{AsRawFd, FromRawFd as _, OwnedFd},
        unix::{
            ffi::OsStrExt as _,
            process::{CommandExt as _, ExitStatusExt as _},
        },
    },
    path::Path,
    process::{Command, ExitStatus},
    ptr::null,
    sync::atomic::Ordering,
    time::Duration,
};

use super::inject;
use crate::kernel::{
    End, Files, INTERRUPT, Kernel, Shared, call,
    net::Net,
    schedule::{EXECUTES, HARNESS, SharedThread, State, THREADS, TURN},
    trace::{ENTRIES, Entry},
    user::Users,
};

fn checked(result: libc::c_int) -> io::Result<()> {
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

fn text(path: &Path) -> CString {
    CString::new(path.as_os_str().as_bytes()).expect("a path has no zero byte")
}

/// Starts a command as the first process of new namespaces for users, processes, mounts and the
/// network. Its exit status is that of the command.
pub fn isolate(command: &mut Command) {
    // SAFETY: after `fork`, the closure only makes system calls, and allocates nothing.
    unsafe { command.pre_exec(enter) };
}

/// Runs in the new process, before it becomes the command.
fn enter() -> io::Result<()> {
    forget_caller()?;
    set_limits()?;
    // SAFETY: the calls take numbers, and texts that end with a zero byte.
    unsafe {
        let (user, group) = (libc::getuid(), libc::getgid());
        let all =
            libc::CLONE_NEWUSER | libc::CLONE_NEWNS | libc::CLONE_NEWNET | libc::CLONE_NEWPID | libc::CLONE_NEWIPC;
        checked(libc::unshare(all))?;
        write(c"/proc/self/setgroups", b"deny")?;
        write_map(c"/proc/self/uid_map", user)?;
        write_map(c"/proc/self/gid_map", group)?;
        // A new namespace for users would undo this.
        end_with_parent()?;
        // Only a child is in the new namespace of processes. This process waits for it.
        let child = libc::fork();
        if child > 0 {
            libc::close_range(0, libc::c_uint::MAX, 0);
            let mut status = 0;
            while libc::waitpid(child, &mut status, 0) < 0 {}
            libc::_exit(if libc::WIFEXITED(status) { libc::WEXITSTATUS(status) } else { 1 });
        }
        checked(child.min(0))?;
    }
    end_with_parent()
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
    // SAFETY: the calls take numbers.
    unsafe {
        libc::umask(0o022);
        checked(libc::close_range(3, libc::c_uint::MAX, libc::CLOSE_RANGE_CLOEXEC as libc::c_int))
    }
}

/// Sets the limits that programs see. They may reserve any range of addresses, but not use much memory.
fn set_limits() -> io::Result<()> {
    let limits = [
        (libc::RLIMIT_AS, libc::RLIM_INFINITY),
        (libc::RLIMIT_DATA, 4 << 30),
        (libc::RLIMIT_STACK, 8 << 20),
        (libc::RLIMIT_CORE, 0),
        (libc::RLIMIT_FSIZE, libc::RLIM_INFINITY),
        (libc::RLIMIT_MEMLOCK, 8 << 20),
    ];
    for (resource, most) in limits {
        let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
        // SAFETY: the structure outlives the calls.
        unsafe {
            checked(libc::getrlimit(resource, &mut limit))?;
            limit.rlim_cur = most.min(limit.rlim_max);
            checked(libc::setrlimit(resource, &limit))?;
        }
    }
    Ok(())
}

/// Maps the first user or group of the namespace to one outside.
fn write_map(path: &CStr, outside: u32) -> io::Result<()> {
    let (mut text, mut at, mut rest) = (*b"0           1", 11, outside);
    while at > 1 {
        at -= 1;
        text[at] = b'0' + (rest % 10) as u8;
        rest /= 10;
        if rest == 0 {
            break;
        }
    }
    write(path, &text)
}

fn write(path: &CStr, text: &[u8]) -> io::Result<()> {
    // SAFETY: the path ends with a zero byte, and the text has the length that the call gets.
    unsafe {
        let fd = libc::open(path.as_ptr(), libc::O_WRONLY);
        checked(fd.min(0))?;
        let written = libc::write(fd, text.as_ptr().cast(), text.len());
        libc::close(fd);
        checked((written < 0).into())
    }
}

/// The kernel kills this process when its parent ends.
pub fn end_with_parent() -> io::Result<()> {
    // SAFETY: the call takes numbers.
    checked(unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) })
}

/// Asks the kernel whether it can send system calls back to a program (*syscall user dispatch*).
pub fn test_dispatch() -> io::Result<()> {
    const SET_SYSCALL_USER_DISPATCH: libc::c_int = 59;
    // SAFETY: the call takes numbers. It switches off what is off already.
    checked(unsafe { libc::prctl(SET_SYSCALL_USER_DISPATCH, 0, 0, 0, 0) })
}

/// Programs get the same addresses in each run, and run on one processor, where passing the turn is
/// fast.
pub fn settle() -> io::Result<()> {
    const NO_RANDOM_ADDRESSES: libc::c_ulong = 0x0040000;
    // SAFETY: the calls take numbers and a set that lives long enough.
    unsafe {
        let cpu = libc::sched_getcpu();
        let mut set: libc::cpu_set_t = std::mem::zeroed();
        libc::CPU_SET(cpu.max(0) as usize, &mut set);
        checked(libc::sched_setaffinity(0, size_of_val(&set), &set))?;
        if libc::personality(NO_RANDOM_ADDRESSES) < 0 {
            return Err(io::Error::last_os_error());
        }
    }
    Ok(())
}

/// Switches on the loopback interface of a new network namespace.
pub fn raise_loopback() -> io::Result<()> {
    // SAFETY: the structure outlives the call, and nothing else owns the descriptor.
    unsafe {
        let socket = libc::socket(libc::AF_INET, libc::SOCK_DGRAM | libc::SOCK_CLOEXEC, 0);
        checked(socket.min(0))?;
        let socket = OwnedFd::from_raw_fd(socket);
        let mut request: libc::ifreq = std::mem::zeroed();
        (request.ifr_name[0], request.ifr_name[1]) = (b'l' as libc::c_char, b'o' as libc::c_char);
        request.ifr_ifru.ifru_flags = libc::IFF_UP as libc::c_short;
        checked(libc::ioctl(socket.as_raw_fd(), libc::SIOCSIFFLAGS, &request))
    }
}

/// Mounts a file system. `data` are its options.
pub fn mount(source: &Path, target: &Path, kind: &str, flags: libc::c_ulong, data: &str) -> io::Result<()> {
    let (source, target) = (text(source), text(target));
    let (kind, data) = (text(Path::new(kind)), text(Path::new(data)));
    // SAFETY: all texts end with a zero byte and outlive the call.
    checked(unsafe { libc::mount(source.as_ptr(), target.as_ptr(), kind.as_ptr(), flags, data.as_ptr().cast()) })
}

/// Makes a mount and all mounts below it read-only.
pub fn make_read_only(target: &Path) -> io::Result<()> {
    const RECURSIVE: libc::c_int = 0x8000;
    let target = text(target);
    let attributes: [u64; 4] = [1, 0, 0, 0];
    // SAFETY: the text and the attributes outlive the call.
    let result =
        unsafe { libc::syscall(libc::SYS_mount_setattr, libc::AT_FDCWD, target.as_ptr(), RECURSIVE, &attributes, 32) };
    checked(result as libc::c_int)
}

/// Removes a mount, even if something still uses it.
pub fn unmount(target: &Path) -> io::Result<()> {
    let target = text(target);
    // SAFETY: the text outlives the call.
    checked(unsafe { libc::umount2(target.as_ptr(), libc::MNT_DETACH) })
}

/// A process that another thread or process can wait for.
pub struct Watched(OwnedFd);

impl Watched {
    /// Watches a child.
    pub fn new(pid: u32) -> io::Result<Self> {
        // SAFETY: the call takes numbers and returns a new descriptor.
        let fd = unsafe { libc::syscall(libc::SYS_pidfd_open, pid, 0) };
        checked((fd < 0).into())?;
        // SAFETY: nothing else owns the descriptor.
        Ok(Self(unsafe { OwnedFd::from_raw_fd(fd as i32) }))
    }

    /// Waits until the process ends. Returns false if the time is over first.
    pub fn ends_within(&self, time: Duration) -> bool {
        let mut poll = libc::pollfd { fd: self.0.as_raw_fd(), events: libc::POLLIN, revents: 0 };
        // SAFETY: the structure outlives the call.
        unsafe { libc::poll(&mut poll, 1, time.as_millis() as i32) != 0 }
    }
}

/// Ends every other process of the namespace, and waits until all are gone. Only its first process
/// can do this.
pub fn end_all_others() {
    // SAFETY: the calls take numbers, and `waitpid` ignores a null pointer.
    unsafe {
        libc::kill(-1, libc::SIGKILL);
        while libc::waitpid(-1, std::ptr::null_mut(), 0) > 0 {}
    }
}

/// Stops every other process of the namespace. Only its first process may do this.
pub fn stop_all_others() {
    assert_eq!(std::process::id(), 1, "the process is isolated");
    // SAFETY: the call takes numbers.
    unsafe { libc::kill(-1, libc::SIGSTOP) };
}

/// Interrupts a thread, which then finds out whether it waits in a loop.
pub fn interrupt(tid: u32) {
    // SAFETY: the call takes numbers. The thread may have ended, which does no harm.
    unsafe { libc::syscall(libc::SYS_tkill, tid, INTERRUPT) };
}

/// Memory that this process shares with the programs of the machine.
pub struct Memory(*mut Shared);

// SAFETY: the pointer stays valid, and `&mut self` guards every access.
unsafe impl Send for Memory {}

impl Memory {
    /// Maps a file, which must have the size of [`Shared`].
    pub fn map(file: &File) -> io::Result<Self> {
        let (protection, flags) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_SHARED | libc::MAP_NORESERVE);
        // SAFETY: the kernel chooses the place, so the mapping replaces nothing.
        let address =
            unsafe { libc::mmap(null::<u8>() as *mut _, size_of::<Shared>(), protection, flags, file.as_raw_fd(), 0) };
        if address == libc::MAP_FAILED { Err(io::Error::last_os_error()) } else { Ok(Self(address.cast())) }
    }

    /// The kernel model. No program of the machine may run.
    pub fn kernel(&mut self) -> &mut Kernel {
        // SAFETY: the mapping lives as long as the process, and no program runs.
        unsafe { &mut (*self.0).kernel }
    }

    /// The used part of the record. No program of the machine may run.
    pub fn record(&mut self) -> &[u8] {
        let length = self.kernel().recorded as usize;
        // SAFETY: as for `kernel`.
        unsafe { &(&(*self.0).record)[..length] }
    }

    /// The calls that the machine has kept. No program of the machine may run.
    pub fn calls(&mut self) -> &[Entry] {
        let count = self.kernel().trace.count as usize;
        // SAFETY: as for `kernel`.
        unsafe { &(&(*self.0).calls)[..count.min(ENTRIES)] }
    }

    /// The files of the simulated disk. No program of the machine may run.
    pub fn files(&mut self) -> &mut Files {
        // SAFETY: as for `kernel`.
        unsafe { &mut (*self.0).files }
    }

    /// The network. The harness must have the turn.
    pub fn net(&mut self) -> &mut Net {
        // SAFETY: as for `kernel`.
        unsafe { &mut (*self.0).net }
    }

    /// The kernel model and the network at once.
    pub fn both(&mut self) -> (&mut Kernel, &mut Net) {
        // SAFETY: as for `kernel`, and these are two fields.
        unsafe { (&mut (*self.0).kernel, &mut (*self.0).net) }
    }

    /// The part of a thread that others may read.
    pub fn turn(&self, slot: u32) -> &SharedThread {
        // SAFETY: the fields are atomic.
        unsafe { &(*self.0).turns[slot as usize] }
    }

    /// Gives the turn to a thread.
    pub fn hand_to(&mut self, next: u32) {
        let schedule = &mut self.kernel().schedule;
        schedule.switches += 1;
        schedule.holder = next;
        self.wake(next);
    }

    fn wake(&self, slot: u32) {
        let word = &self.turn(slot).go;
        word.store(TURN, Ordering::Release);
        // SAFETY: the word lives as long as the process.
        unsafe { libc::syscall(libc::SYS_futex, word.as_ptr(), libc::FUTEX_WAKE, 1) };
    }

    /// Waits until the harness has the turn. Returns false if the time is over first, or a thread has got
    /// another program.
    pub fn wait_for_turn(&mut self, time: Duration) -> bool {
        let word = &self.turn(HARNESS).go;
        let mut value = word.swap(0, Ordering::Acquire);
        if value == 0 {
            let time = libc::timespec { tv_sec: time.as_secs() as i64, tv_nsec: i64::from(time.subsec_nanos()) };
            // SAFETY: the word and the time live long enough.
            unsafe { libc::syscall(libc::SYS_futex, word.as_ptr(), libc::FUTEX_WAIT, 0, &raw const time) };
            value = word.swap(0, Ordering::Acquire);
        }
        match value {
            0 => false,
            EXECUTES => self.follow_program(),
            _ => {
                self.wait_for_leaving();
                true
            }
        }
    }

    /// The running thread calls `execve`. Returns true if the run cannot go on.
    fn follow_program(&mut self) -> bool {
        let schedule = &mut self.kernel().schedule;
        let (slot, tid, process) = (schedule.holder, schedule.running().tid, schedule.process());
        let pid = schedule.processes[process as usize].pid;
        let followed = inject::attach(tid).and_then(|()| {
            self.wake(slot);
            inject::follow(tid, pid)
        });
        if let Err(error) = &followed {
            kill(pid, libc::SIGKILL);
            let error = error.raw_os_error().unwrap_or_default();
            self.kernel().end(End::Unsupported, [call::EXECVE as u64, error as u64, 0]);
        }
        followed.is_err()
    }

    /// The thread or process that gave away the turn by ending must be gone.
    pub fn wait_for_leaving(&mut self) {
        let slot = self.kernel().schedule.leaving_thread;
        if slot != u32::MAX {
            let alive = &self.turn(slot).alive;
            loop {
                let value = alive.load(Ordering::Acquire);
                if value == 0 {
                    break;
                }
                // SAFETY: the word lives as long as the process.
                unsafe { libc::syscall(libc::SYS_futex, alive.as_ptr(), libc::FUTEX_WAIT, value, null::<u8>()) };
            }
            self.kernel().schedule.threads[slot as usize].state = State::Free;
            self.kernel().schedule.leaving_thread = u32::MAX;
        }
        let pid = std::mem::take(&mut self.kernel().schedule.leaving_process);
        if pid != 0 {
            self.net().has_closed = true;
            if let Ok(process) = Watched::new(pid) {
                while !process.ends_within(Duration::from_secs(1)) {}
            }
        }
    }

    /// Clears the words on which threads sleep, and gives everything to root.
    pub fn clear_turns(&mut self) {
        // SAFETY: as for `kernel`. Zero is a valid value of the atomic fields.
        unsafe { (&raw mut (*self.0).turns).write_bytes(0, 1) }
        if self.users().has_others {
            // SAFETY: as above.
            unsafe { (&raw mut (*self.0).users).write_bytes(0, 1) }
        }
    }

    /// Users and owners. The harness must have the turn.
    pub fn users(&mut self) -> &mut Users {
        // SAFETY: as for `kernel`.
        unsafe { &mut (*self.0).users }
    }

    /// The number of calls so far, and the thread that has the turn, if the shim has begun in it. A
    /// running program changes both.
    pub fn progress(&self) -> (u64, Option<u32>) {
        // SAFETY: the places are valid and aligned, and any bits are valid numbers.
        unsafe {
            let schedule = &raw const (*self.0).kernel.schedule;
            let holder = (&raw const (*schedule).holder).read_volatile() as usize % THREADS;
            let tid = (&raw const (*schedule).threads[holder].tid).read_volatile();
            let has_begun = (*self.0).turns[holder].selector.load(Ordering::Relaxed) == 1;
            ((&raw const (*schedule).calls).read_volatile(), has_begun.then_some(tid))
        }
    }
}

/// Readiness of many sockets.
pub struct Epoll(OwnedFd);

impl Epoll {
    /// Watches nothing yet.
    pub fn new() -> io::Result<Self> {
        // SAFETY: the call takes a number and returns a new descriptor.
        let fd = unsafe { libc::epoll_create1(libc::EPOLL_CLOEXEC) };
        checked(fd.min(0))?;
        // SAFETY: nothing else owns the descriptor.
        Ok(Self(unsafe { OwnedFd::from_raw_fd(fd) }))
    }

    /// Watches for the end of a socket's other side. Dropping the socket ends this.
    pub fn watch(&self, fd: &impl AsRawFd, number: u64) -> io::Result<()> {
        let events = (libc::EPOLLRDHUP | libc::EPOLLET) as u32;
        let mut event = libc::epoll_event { events, u64: number };
        // SAFETY: the structure outlives the call.
        checked(unsafe { libc::epoll_ctl(self.0.as_raw_fd(), libc::EPOLL_CTL_ADD, fd.as_raw_fd(), &mut event) })
    }

    /// The sockets whose other side has ended since the last call, in order, and how.
    pub fn ended(&self) -> Vec<(u64, u32)> {
        let mut all = Vec::new();
        loop {
            let mut events = [libc::epoll_event { events: 0, u64: 0 }; 64];
            // SAFETY: the array outlives the call.
            let count = unsafe { libc::epoll_wait(self.0.as_raw_fd(), events.as_mut_ptr(), 64, 0) }.max(0) as usize;
            all.extend(events[..count].iter().map(|event| (event.u64, event.events)));
            if count < events.len() {
                all.sort_unstable();
                return all;
            }
        }
    }
}

/// Copies the first bytes of a socket, which stay there. Returns their number.
pub fn peek(from: &impl AsRawFd, bytes: &mut [u8]) -> usize {
    let flags = libc::MSG_PEEK | libc::MSG_DONTWAIT;
    // SAFETY: the bytes outlive the call.
    unsafe { libc::recv(from.as_raw_fd(), bytes.as_mut_ptr().cast(), bytes.len(), flags).max(0) as usize }
}

/// The next [`peek`] begins behind the first byte, and each one behind the bytes that it has returned.
pub fn peek_behind_first(from: &impl AsRawFd) -> io::Result<()> {
    let offset: libc::c_int = 1;
    let (fd, at) = (from.as_raw_fd(), (&raw const offset).cast());
    // SAFETY: the number outlives the call.
    checked(unsafe { libc::setsockopt(fd, libc::SOL_SOCKET, libc::SO_PEEK_OFF, at, size_of_val(&offset) as u32) })
}

/// This process and its programs may have many descriptors, on each machine as many.
pub fn allow_descriptors() -> io::Result<()> {
    const DESCRIPTORS: libc::rlim_t = 16_384;
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the structure outlives the calls.
    unsafe {
        checked(libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit))?;
        limit.rlim_max = limit.rlim_max.min(DESCRIPTORS);
        limit.rlim_cur = limit.rlim_max;
        checked(libc::setrlimit(libc::RLIMIT_NOFILE, &limit))
    }
}

/// Sends a descriptor with four bytes.
pub fn send_descriptor(to: &impl AsRawFd, bytes: u32, fd: &impl AsRawFd) -> io::Result<()> {
    let mut control = [20u64, libc::SOL_SOCKET as u64 | (libc::SCM_RIGHTS as u64) << 32, fd.as_raw_fd() as u64];
    let mut part = libc::iovec { iov_base: (&raw const bytes).cast_mut().cast(), iov_len: 4 };
    // SAFETY: all parts outlive the call.
    unsafe {
        let mut message: libc::msghdr = std::mem::zeroed();
        (message.msg_iov, message.msg_iovlen) = (&mut part, 1);
        (message.msg_control, message.msg_controllen) = (control.as_mut_ptr().cast(), 24);
        let sent = libc::sendmsg(to.as_raw_fd(), &message, libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL);
        checked((sent < 4).into())
    }
}

/// A listening socket that keeps the bounds of messages.
pub fn listen_for_packets(path: &Path) -> io::Result<std::os::unix::net::UnixListener> {
    let mut address = libc::sockaddr_un { sun_family: libc::AF_UNIX as u16, sun_path: [0; 108] };
    for (to, from) in address.sun_path.iter_mut().zip(path.as_os_str().as_bytes()) {
        *to = *from as libc::c_char;
    }
    // SAFETY: the address outlives the calls, and nothing else owns the descriptor.
    unsafe {
        let fd = libc::socket(libc::AF_UNIX, libc::SOCK_SEQPACKET | libc::SOCK_CLOEXEC, 0);
        checked(fd.min(0))?;
        let fd = OwnedFd::from_raw_fd(fd);
        checked(libc::bind(fd.as_raw_fd(), (&raw const address).cast(), size_of_val(&address) as u32))?;
        checked(libc::listen(fd.as_raw_fd(), 4096))?;
        Ok(fd.into())
    }
}

/// The view of a host: folders that its programs see at other places, and its name.
pub struct View {
    /// The folders, and where programs see them.
    folders: Vec<(CString, CString)>,
    name: CString,
}

impl View {
    /// Describes a view.
    pub fn new(name: &str, folders: &[(std::path::PathBuf, &str)]) -> Self {
        let folders = folders.iter().map(|(from, to)| (text(from), text(Path::new(to)))).collect();
        Self { folders, name: CString::new(name).expect("a name has no zero byte") }
    }

    /// Gives this view to a command.
    pub fn apply(self, command: &mut Command) {
        let enter = move || {
            // SAFETY: the calls take numbers, and texts that end with a zero byte.
            unsafe {
                checked(libc::unshare(libc::CLONE_NEWNS | libc::CLONE_NEWUTS | libc::CLONE_NEWIPC))?;
                checked(libc::sethostname(self.name.as_ptr(), self.name.as_bytes().len()))?;
                for (from, to) in &self.folders {
                    checked(libc::mount(from.as_ptr(), to.as_ptr(), null(), libc::MS_BIND, null()))?;
                }
                checked(libc::chdir(c"/disk".as_ptr()))
            }
        };
        // SAFETY: after `fork`, the closure only makes system calls, and allocates nothing.
        unsafe { command.pre_exec(enter) };
    }
}

/// Kills a process.
pub fn kill(pid: u32, signal: i32) {
    // SAFETY: the call takes numbers.
    unsafe { libc::kill(pid as i32, signal) };
}

/// The ended children of this process, with their status.
pub fn reap() -> Vec<(u32, ExitStatus)> {
    let mut all = Vec::new();
    loop {
        let mut status = 0;
        // SAFETY: the number outlives the call.
        let pid = unsafe { libc::waitpid(-1, &mut status, libc::WNOHANG) };
        if pid <= 0 {
            return all;
        }
        all.push((pid as u32, ExitStatus::from_raw(status)));
    }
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
