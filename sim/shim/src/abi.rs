//! Linux's x86-64 constants and structures, mostly under Linux's own names, and basic types such as [`Errno`].
//!
//! `build.rs` copies the constants that `names.rs` lists from `linux-raw-sys`. The structures are redefined here,
//! because their pointers refer to the program's memory and must therefore be [`Ptr`]s. A test compares their layouts
//! with those in `linux-raw-sys`.

#![allow(non_upper_case_globals, reason = "Linux calls its numbers `__NR_read`")]

use crate::guest::{Bytes, Plain, Ptr};

include!(concat!(env!("OUT_DIR"), "/abi.rs"));

// `linux-raw-sys` lacks the following constants. They have Linux's values.

/// The `arch_prctl` option that sets the GS base. It is the lowest of the four options for FS and GS.
pub const ARCH_SET_GS: u32 = 0x1001;
/// The `arch_prctl` option that reads the base address of the `fs` segment.
pub const ARCH_GET_FS: u32 = 0x1003;
/// The `arch_prctl` option that reads the GS base. It is the highest of the four options for FS and GS.
pub const ARCH_GET_GS: u32 = 0x1004;
/// The `arch_prctl` option that enables `cpuid`, or makes it fault.
pub const ARCH_SET_CPUID: u32 = 0x1012;
/// The hardware type of an Ethernet interface.
pub const ARPHRD_ETHER: u16 = 1;
/// The hardware type of the loopback interface.
pub const ARPHRD_LOOPBACK: u16 = 772;
/// The `close_range` flag that marks the descriptors as close-on-exec instead of closing them.
pub const CLOSE_RANGE_CLOEXEC: u32 = 4;
/// The access mode that asks for no permission on the file itself, unlike `R_OK`, `W_OK` and `X_OK`.
pub const F_OK: u32 = 0;
/// The flag that makes a System V semaphore operation fail instead of blocking.
pub const IPC_NOWAIT: u16 = 0o4000;
/// The `semctl` and `shmctl` command that reads an object's metadata.
pub const IPC_STAT: u32 = 2;
/// The `recvmmsg` flag that makes the call block only for its first message.
pub const MSG_WAITFORONE: u32 = 0x10000;
/// The Netlink protocol with which programs such as `ss` list sockets.
pub const NETLINK_SOCK_DIAG: u32 = 4;
/// The size of a memory page in bytes.
pub const PAGE_SIZE: usize = 4096;
/// The handler value that selects a signal's default action.
pub const SIG_DFL: usize = 0;
/// The handler value that ignores a signal. Any higher value is the address of a function.
pub const SIG_IGN: usize = 1;
/// An obsolete socket type, and the highest valid one.
pub const SOCK_PACKET: u32 = 10;
/// The bits of the `type` argument of `socket` that hold the type. The other bits are flags.
pub const SOCK_TYPE_MASK: u32 = 0xf;
/// The limit to which `listen` reduces its backlog.
pub const SOMAXCONN: u32 = 4096;
/// The TCP state of an open connection.
pub const TCP_ESTABLISHED: u8 = 1;
/// The TCP state of a socket that is connecting.
pub const TCP_SYN_SENT: u8 = 2;
/// The TCP state after only this end stopped sending.
pub const TCP_FIN_WAIT2: u8 = 5;
/// The TCP state of a socket that neither has a connection nor listens.
pub const TCP_CLOSE: u8 = 7;
/// The TCP state after only the peer stopped sending.
pub const TCP_CLOSE_WAIT: u8 = 8;
/// The TCP state after the peer and then this end stopped sending.
pub const TCP_LAST_ACK: u8 = 9;
/// The TCP state of a listening socket.
pub const TCP_LISTEN: u8 = 10;
/// The UDP option that collects several writes into one datagram.
pub const UDP_CORK: u32 = 1;
/// The UDP option that splits a write into datagrams of a given size.
pub const UDP_SEGMENT: u32 = 103;
/// The UDP option that allows the kernel to merge received datagrams. The simulated one never does.
pub const UDP_GRO: u32 = 104;

/// The number of nanoseconds in a second.
pub const SECOND_NS: u64 = 1_000_000_000;

/// A Linux error number, such as `EINVAL`. It is positive; a system call returns its negation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Errno(pub u16);

/// The result of a system call: by default, its non-negative return value or an error number.
pub type Result<T = usize> = core::result::Result<T, Errno>;

/// Declares `repr(C)` kernel structures that implement [`Plain`], so that they can be copied to and from the program.
///
/// Fields of the same type share one declaration. Padding must be spelled out as fields, or the build fails.
macro_rules! structures {
    ($($(#[$note:meta])* struct $name:ident { $($($field:ident),+: $kind:ty;)* })*) => {$(
        $(#[$note])*
        #[repr(C)]
        #[derive(Clone, Copy, PartialEq)]
        pub struct $name { $($(pub $field: $kind,)+)* }

        // SAFETY: the assertion below checks that every field is `Plain`, and that the structure has no padding.
        unsafe impl Plain for $name {
            const HAS_POINTERS: bool = false $(|| <$kind as Plain>::HAS_POINTERS)*;
        }
        const _: () = assert!(size_of::<$name>() == 0 $($(+ { stringify!($field); <$kind as Plain>::BYTES })+)*);
    )*};
}

structures! {
    struct Timespec { tv_sec, tv_nsec: i64; }
    struct Timeval { tv_sec, tv_usec: i64; }
    /// `struct stat`: a file's metadata.
    struct Stat {
        st_dev, st_ino, st_nlink: u64; st_mode, st_uid, st_gid, __pad0: u32; st_rdev, st_size, st_blksize, st_blocks: u64;
        st_atime, st_mtime, st_ctime: Timespec; __unused: [u64; 3];
    }
    /// `struct statx`. Linux declares the times as `statx_timestamp`, whose bytes match those of a [`Timespec`].
    struct Statx {
        stx_mask, stx_blksize: u32; stx_attributes: u64; stx_nlink, stx_uid, stx_gid: u32; stx_mode, __spare0: u16;
        stx_ino, stx_size, stx_blocks, stx_attributes_mask: u64; stx_atime, stx_btime, stx_ctime, stx_mtime: Timespec;
        stx_rdev_major, stx_rdev_minor, stx_dev_major, stx_dev_minor: u32; stx_mnt_id: u64; rest: [u64; 13];
    }
    /// `struct statfs`: the type, size and free space of a file system.
    struct Statfs {
        f_type, f_bsize, f_blocks, f_bfree, f_bavail, f_files, f_ffree, f_fsid, f_namelen, f_frsize, f_flags: u64;
        f_spare: [u64; 4];
    }
    /// The header of an ELF file. Only the entry point and the location of the program headers have fields of their
    /// own.
    struct Elf64Ehdr { e_ident: [u8; 24]; e_entry, e_phoff: usize; e_shoff: [u8; 16]; e_phnum: u16; rest: [u16; 3]; }
    /// An ELF program header, which describes one segment of an executable.
    struct Elf64Phdr { p_type, p_flags: u32; p_offset, p_vaddr, p_paddr, p_filesz, p_memsz, p_align: usize; }
    /// The header of the ring buffer from which a program reads Linux AIO completions. [`IoEvent`]s follow it.
    struct AioRing { id, nr, head, tail, magic, compat_features, incompat_features, header_length: u32; }
    /// `struct iocb`: one Linux AIO request. `aio_buf` covers both the address and Linux's `aio_nbytes` field.
    struct Iocb {
        aio_data: u64; aio_key, aio_rw_flags: u32; aio_lio_opcode, aio_reqprio: u16; aio_fildes: i32; aio_buf: Bytes;
        aio_offset, aio_reserved2: i64; aio_flags: u32; aio_resfd: i32;
    }
    /// `struct io_event`: the completion of one Linux AIO request.
    struct IoEvent { data: u64; obj, res, res2: usize; }
    struct Pollfd { fd: i32; events, revents: u16; }
    /// `struct rlimit`: the soft and the hard limit on a resource.
    struct Rlimit { rlim_cur, rlim_max: usize; }
    /// `struct rusage`: the CPU time and peak memory that `getrusage` reports.
    struct Rusage { ru_utime, ru_stime: Timeval; ru_maxrss: u64; rest: [u64; 13]; }
    /// `struct sysinfo`: the uptime, load and memory of a machine.
    struct Sysinfo { uptime: u64; loads: [u64; 3]; totalram, freeram: u64; rest: [u64; 7]; mem_unit, _f: u32; }
    /// `struct utsname`: the host name and kernel version that `uname` reports.
    struct Utsname { sysname, nodename, release, version, machine, domainname: [u8; 65]; }
    /// `struct shmid_ds`: the metadata of a System V shared memory segment, of which the shim needs only the size.
    struct ShmidDs { shm_perm: [u64; 6]; shm_segsz: usize; rest: [u64; 7]; }
    /// `struct sembuf`: one operation on a System V semaphore.
    struct Sembuf { sem_num, sem_op, sem_flg: u16; }
    /// `struct robust_list_head`: the start of the list of robust mutexes that a thread holds.
    struct RobustListHead { list: Ptr<RobustListHead>; futex_offset, list_op_pending: usize; }
    /// `struct __user_cap_header_struct`: the format of a `capget` or `capset` call, and the thread that it is about.
    struct CapHeader { version: u32; pid: i32; }
    /// `struct __user_cap_data_struct`: 32 bits of each of a thread's capability sets.
    struct CapData { effective, permitted, inheritable: u32; }
    /// `struct clone_args`: the parameters of `clone3`.
    struct CloneArgs {
        flags, pidfd: u64; child_tid, parent_tid: Ptr<u32>; exit_signal: u64; stack, stack_size, tls: usize;
        set_tid: Ptr<u32>; set_tid_size, cgroup: u64;
    }

    /// The kernel's `struct sigaction`, whose field order differs from that of the C library's.
    struct Sigaction { sa_handler: usize; sa_flags: u64; sa_restorer: usize; sa_mask: u64; }
    /// `siginfo_t`. For most values of `si_code`, `details` holds the sender's PID and UID, and `value` holds either
    /// `si_value` or a child's status.
    struct Siginfo { si_signo, si_errno: u32; si_code, __pad0: i32; details: [u32; 2]; value: u64; rest: [u64; 12]; }
    /// The leading fields of `struct sigevent`, which says how a POSIX timer notifies its process.
    struct Sigevent { sigev_value: u64; sigev_signo, sigev_notify, sigev_notify_thread_id, __pad0: u32; }
    /// `stack_t`: an alternate signal stack. Only the low 32 bits of `ss_flags` are meaningful; the rest is padding.
    struct Stack { ss_sp, ss_flags, ss_size: u64; }
    /// `struct sigcontext`: the registers that the kernel saves when it delivers a signal. `fault` covers the segment
    /// selectors, `err`, `trapno`, `oldmask` and `cr2`.
    struct Registers {
        r8, r9, r10, r11, r12, r13, r14, r15, rdi, rsi, rbp, rbx, rdx, rax, rcx, rsp, rip, eflags: usize;
        fault: [usize; 5]; fpstate: Ptr<u8>; reserved: [usize; 8];
    }
    /// `struct ucontext`: the registers, signal stack and signal mask that a thread resumes with after a handler.
    struct Context { uc_flags, uc_link: u64; uc_stack: Stack; registers: Registers; uc_sigmask: u64; }
    /// `struct rt_sigframe`: the data that the kernel pushes for a signal handler. `pretcode` is the return address.
    struct Frame { pretcode: usize; uc: Context; info: Siginfo; }

    /// `struct msghdr`: the address, buffers and control messages of `sendmsg` and `recvmsg`.
    struct Msghdr {
        msg_name: Ptr<u8>; msg_namelen, __pad0: u32; msg_iov: Ptr<Bytes>; msg_iovlen: usize; msg_control: Bytes;
        msg_flags, __pad1: u32;
    }
    /// `struct mmsghdr`: one message of `sendmmsg` or `recvmmsg`, and the number of bytes transferred.
    struct Mmsghdr { msg_hdr: Msghdr; msg_len, __pad0: u32; }
    /// `struct cmsghdr`: the header of a control message.
    struct Cmsghdr { cmsg_len: usize; cmsg_level, cmsg_type: u32; }
    /// An `SCM_RIGHTS` control message (`struct cmsghdr`) that passes exactly one file descriptor.
    struct ScmRights { cmsg_len: usize; cmsg_level, cmsg_type, fd, __pad0: i32; }
    struct SockaddrIn { sin_family: u16; sin_port: [u8; 2]; sin_addr: [u8; 4]; __pad: [u8; 8]; }
    struct SockaddrIn6 { sin6_family: u16; sin6_port: [u8; 2]; sin6_flowinfo: u32; sin6_addr: [u8; 16]; sin6_scope_id: u32; }
    struct SockaddrNl { nl_family, nl_pad: u16; nl_pid, nl_groups: u32; }
    struct SockaddrUn { sun_family: u16; sun_path: [u8; 108]; }
    /// `struct ucred`: the process at the other end of a Unix socket, as `SO_PEERCRED` reports it.
    struct Ucred { pid, uid, gid: u32; }
    /// `struct ifreq`: the name of a network interface, and the value that an `ioctl` request reads.
    struct Ifreq { ifr_name: [u8; IFNAMSIZ]; ifr_ifru: [u8; 24]; }
    /// `struct ifconf`: the buffer into which `SIOCGIFCONF` lists the network interfaces.
    struct Ifconf { ifc_len, __pad0: u32; ifc_req: Ptr<Ifreq>; }
    /// `struct tcp_info`, with the size that it has in Linux 6.1.
    struct TcpInfo {
        tcpi_state: u8; details: [u8; 7]; tcpi_rto, tcpi_ato, tcpi_snd_mss, tcpi_rcv_mss, tcpi_unacked, tcpi_sacked: u32;
        counts: [u32; 9]; tcpi_rtt, tcpi_rttvar, tcpi_snd_ssthresh, tcpi_snd_cwnd, tcpi_advmss: u32; rest: [u32; 36];
    }
    /// `struct sock_filter`: one BPF instruction of a seccomp filter.
    struct SockFilter { code: u16; jt, jf: u8; k: u32; }
    /// `struct sock_fprog`: the BPF program of a seccomp filter.
    struct SockFprog { len: usize; filter: Ptr<SockFilter>; }
}

/// A file descriptor number. It does not own the file, and may be invalid or a special value such as `AT_FDCWD`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fd(pub i32);

/// The bit in `eflags` that turns on single-stepping: while it is set, the CPU traps after every instruction.
pub const TRAP_FLAG: usize = 1 << X86_EFLAGS_TF_BIT;

impl Registers {
    /// Returns the general registers, in the order of their x86 numbers.
    pub fn by_number(&self) -> [usize; 16] {
        let Self { rax, rcx, rdx, rbx, rsp, rbp, rsi, rdi, r8, r9, r10, r11, r12, r13, r14, r15, .. } = *self;
        [rax, rcx, rdx, rbx, rsp, rbp, rsi, rdi, r8, r9, r10, r11, r12, r13, r14, r15]
    }
}

impl Fd {
    /// Returns the descriptor as an index into a per-descriptor table. A negative one is out of bounds for any table.
    pub fn index(self) -> usize {
        self.0 as usize
    }
}

impl Timespec {
    pub fn from_ns(ns: u64) -> Self {
        Self { tv_sec: (ns / SECOND_NS) as i64, tv_nsec: (ns % SECOND_NS) as i64 }
    }

    /// Converts to nanoseconds without validation: negative fields count as zero, and the result saturates.
    pub fn ns(self) -> u64 {
        (self.tv_sec.max(0) as u64).saturating_mul(SECOND_NS).saturating_add(self.tv_nsec.max(0) as u64)
    }

    /// Converts to nanoseconds. Fails with `EINVAL` if a field is negative, or if `tv_nsec` is a second or more.
    pub fn checked_ns(self) -> Result<u64> {
        if self.tv_sec < 0 || !(0..SECOND_NS as i64).contains(&self.tv_nsec) { Err(EINVAL) } else { Ok(self.ns()) }
    }
}

impl Timeval {
    /// Converts from nanoseconds, rounding down to whole microseconds.
    pub fn from_ns(ns: u64) -> Self {
        let Timespec { tv_sec, tv_nsec } = Timespec::from_ns(ns);
        Self { tv_sec, tv_usec: tv_nsec / 1000 }
    }

    /// Converts to a [`Timespec`] without validation, so that [`Timespec::checked_ns`] still rejects a malformed value.
    pub fn timespec(self) -> Timespec {
        Timespec { tv_sec: self.tv_sec, tv_nsec: self.tv_usec.saturating_mul(1000) }
    }
}

impl Stat {
    /// Whether the file has the given type, such as `S_IFREG`.
    pub fn is(&self, file_type: u32) -> bool {
        self.st_mode & S_IFMT == file_type
    }
}

impl Stack {
    /// The value that `sigaltstack` reports for a thread without an alternate signal stack.
    pub const NONE: Self = Self { ss_sp: 0, ss_flags: SS_DISABLE, ss_size: 0 };

    /// Whether a stack pointer is on this stack. Stacks grow down, so the top address counts, and the bottom does not.
    pub fn contains(&self, stack_pointer: usize) -> bool {
        (stack_pointer as u64).wrapping_sub(self.ss_sp).wrapping_sub(1) < self.ss_size
    }
}

#[cfg(test)]
mod tests {
    use core::mem::offset_of;

    use linux_raw_sys::{general as linux, net, ptrace};

    use super::*;

    #[test]
    fn structure_layouts_match_linux() {
        macro_rules! compare {
            ($($ours:ty = $theirs:ty: $($field:ident)*;)*) => {$(
                assert_eq!(size_of::<$ours>(), size_of::<$theirs>(), stringify!($ours));
                $(assert_eq!(offset_of!($ours, $field), offset_of!($theirs, $field), stringify!($field));)*
            )*};
        }
        compare! {
            Stat = linux::stat: st_mode st_gid st_size st_atime st_mtime st_ctime;
            Statx = linux::statx: stx_uid stx_mode stx_ino stx_atime stx_mtime stx_dev_major stx_mnt_id;
            Statfs = linux::statfs: f_type f_fsid f_flags;
            Rusage = linux::rusage: ru_maxrss;
            RobustListHead = linux::robust_list_head: list_op_pending;
            CloneArgs = linux::clone_args: child_tid parent_tid exit_signal stack tls set_tid_size;
            Sigaction = linux::kernel_sigaction: sa_flags sa_restorer sa_mask;
            Siginfo = linux::siginfo:;
            Stack = linux::sigaltstack: ss_flags ss_size;
            Bytes = linux::iovec:;
            Msghdr = net::msghdr: msg_namelen msg_iov msg_iovlen msg_control msg_flags;
            Mmsghdr = net::mmsghdr: msg_len;
            SockaddrIn = net::sockaddr_in: sin_port sin_addr;
            SockaddrIn6 = net::sockaddr_in6: sin6_port sin6_addr;
            SockaddrUn = net::sockaddr_un: sun_path;
            SockFprog = ptrace::sock_fprog: filter;
        }
        // The `ifreq` of linux-raw-sys is too large, so compare only the field offset.
        assert_eq!(offset_of!(Ifreq, ifr_ifru), offset_of!(net::ifreq, ifr_ifru));
        assert_eq!(offset_of!(TcpInfo, tcpi_advmss), offset_of!(net::tcp_info, tcpi_advmss));
    }

    #[test]
    fn malformed_times_are_rejected() {
        assert_eq!(Timeval { tv_sec: 2, tv_usec: 999_999 }.timespec().checked_ns(), Ok(2_999_999_000));
        for (tv_sec, tv_usec) in [(-1, 0), (0, -1), (0, 1_000_000), (0, i64::MAX)] {
            assert_eq!(Timeval { tv_sec, tv_usec }.timespec().checked_ns(), Err(EINVAL));
        }
    }
}
