//! Linux's constants and structures on x86-64, under Linux's names, and the types of arguments.
//!
//! The constants come from `linux-raw-sys`; `names.rs` lists them. The structures stand here, because their pointers
//! lead into the memory of the program. A test compares them with those of `linux-raw-sys`.

#![allow(non_upper_case_globals, reason = "Linux calls its numbers `__NR_read`")]

use crate::guest::{Bytes, Plain, Ptr};

include!(concat!(env!("OUT_DIR"), "/abi.rs"));

// These are not in `linux-raw-sys`.
pub const ARCH_SET_GS: u32 = 0x1001;
pub const ARCH_GET_GS: u32 = 0x1004;
pub const ARCH_SET_CPUID: u32 = 0x1012;
pub const ARPHRD_ETHER: u16 = 1;
pub const ARPHRD_LOOPBACK: u16 = 772;
pub const CLOSE_RANGE_CLOEXEC: u32 = 4;
pub const IPC_NOWAIT: u16 = 0o4000;
pub const IPC_STAT: u32 = 2;
pub const MSG_WAITFORONE: u32 = 0x10000;
pub const NETLINK_SOCK_DIAG: u32 = 4;
pub const PAGE_SIZE: usize = 4096;
pub const SIG_DFL: usize = 0;
pub const SIG_IGN: usize = 1;
pub const SOCK_PACKET: u32 = 10;
pub const SOCK_TYPE_MASK: u32 = 0xf;
pub const SOMAXCONN: u32 = 4096;
pub const TCP_ESTABLISHED: u8 = 1;
pub const TCP_SYN_SENT: u8 = 2;
pub const TCP_FIN_WAIT2: u8 = 5;
pub const TCP_CLOSE: u8 = 7;
pub const TCP_CLOSE_WAIT: u8 = 8;
pub const TCP_LAST_ACK: u8 = 9;
pub const TCP_LISTEN: u8 = 10;
pub const UDP_CORK: u32 = 1;
pub const UDP_SEGMENT: u32 = 103;
pub const UDP_GRO: u32 = 104;

pub const SECOND_NS: u64 = 1_000_000_000;

/// The number of an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Errno(pub u16);

/// The result of a call.
pub type Result<T = usize> = core::result::Result<T, Errno>;

/// Declares structures of the kernel.
macro_rules! structures {
    ($($(#[$note:meta])* struct $name:ident { $($($field:ident),+: $kind:ty;)* })*) => {$(
        $(#[$note])*
        #[repr(C)]
        #[derive(Clone, Copy, PartialEq)]
        pub struct $name { $($(pub $field: $kind,)+)* }

        // SAFETY: the assertion proves that all fields are plain, and that they fill the structure.
        unsafe impl Plain for $name {
            const HAS_POINTERS: bool = false $(|| <$kind as Plain>::HAS_POINTERS)*;
        }
        const _: () = assert!(size_of::<$name>() == 0 $($(+ { stringify!($field); <$kind as Plain>::BYTES })+)*);
    )*};
}

structures! {
    struct Timespec { tv_sec, tv_nsec: i64; }
    struct Timeval { tv_sec, tv_usec: i64; }
    struct Stat {
        st_dev, st_ino, st_nlink: u64; st_mode, st_uid, st_gid, __pad0: u32; st_rdev, st_size, st_blksize, st_blocks: u64;
        st_atime, st_mtime, st_ctime: Timespec; __unused: [u64; 3];
    }
    /// Its times are `statx_timestamp`, which has the bytes of a [`Timespec`].
    struct Statx {
        stx_mask, stx_blksize: u32; stx_attributes: u64; stx_nlink, stx_uid, stx_gid: u32; stx_mode, __spare0: u16;
        stx_ino, stx_size, stx_blocks, stx_attributes_mask: u64; stx_atime, stx_btime, stx_ctime, stx_mtime: Timespec;
        stx_rdev_major, stx_rdev_minor, stx_dev_major, stx_dev_minor: u32; stx_mnt_id: u64; rest: [u64; 13];
    }
    struct Statfs {
        f_type, f_bsize, f_blocks, f_bfree, f_bavail, f_files, f_ffree, f_fsid, f_namelen, f_frsize, f_flags: u64;
        f_spare: [u64; 4];
    }
    struct Elf64Ehdr { e_ident: [u8; 24]; e_entry, e_phoff: usize; e_shoff: [u8; 16]; e_phnum: u16; rest: [u16; 3]; }
    struct Elf64Phdr { p_type, p_flags: u32; p_offset, p_vaddr, p_paddr, p_filesz, p_memsz, p_align: usize; }
    struct AioRing { id, nr, head, tail, magic, compat_features, incompat_features, header_length: u32; }
    /// `aio_buf` includes `aio_nbytes`.
    struct Iocb {
        aio_data: u64; aio_key, aio_rw_flags: u32; aio_lio_opcode, aio_reqprio: u16; aio_fildes: i32; aio_buf: Bytes;
        aio_offset, aio_reserved2: i64; aio_flags: u32; aio_resfd: i32;
    }
    struct IoEvent { data: u64; obj, res, res2: usize; }
    struct Pollfd { fd: i32; events, revents: u16; }
    struct Rlimit { rlim_cur, rlim_max: usize; }
    struct Rusage { ru_utime, ru_stime: Timeval; ru_maxrss: u64; rest: [u64; 13]; }
    struct Sysinfo { uptime: u64; loads: [u64; 3]; totalram, freeram: u64; rest: [u64; 7]; mem_unit, _f: u32; }
    struct Utsname { sysname, nodename, release, version, machine, domainname: [u8; 65]; }
    struct ShmidDs { shm_perm: [u64; 6]; shm_segsz: usize; rest: [u64; 7]; }
    struct Sembuf { sem_num, sem_op, sem_flg: u16; }
    struct RobustListHead { list: Ptr<RobustListHead>; futex_offset, list_op_pending: usize; }
    struct CloneArgs {
        flags, pidfd: u64; child_tid, parent_tid: Ptr<u32>; exit_signal: u64; stack, stack_size, tls: usize;
        set_tid: Ptr<u32>; set_tid_size, cgroup: u64;
    }

    struct Sigaction { sa_handler: usize; sa_flags: u64; sa_restorer: usize; sa_mask: u64; }
    /// For most reasons, `details` are a process and a user, and `value` is a value or the status of a child.
    struct Siginfo { si_signo, si_errno: u32; si_code, __pad0: i32; details: [u32; 2]; value: u64; rest: [u64; 12]; }
    /// The beginning of `struct sigevent`.
    struct Sigevent { sigev_value: u64; sigev_signo, sigev_notify, sigev_notify_thread_id, __pad0: u32; }
    /// `stack_t`. Only the lower half of the flags counts.
    struct Stack { ss_sp, ss_flags, ss_size: u64; }
    /// `struct sigcontext`.
    struct Registers {
        r8, r9, r10, r11, r12, r13, r14, r15, rdi, rsi, rbp, rbx, rdx, rax, rcx, rsp, rip, eflags: usize;
        fault: [usize; 5]; fpstate: Ptr<u8>; reserved: [usize; 8];
    }
    /// `struct ucontext`.
    struct Context { uc_flags, uc_link: u64; uc_stack: Stack; registers: Registers; uc_sigmask: u64; }
    /// `struct rt_sigframe`: the part of the stack that the kernel prepares for a handler.
    struct Frame { pretcode: usize; uc: Context; info: Siginfo; }

    struct Msghdr {
        msg_name: Ptr<u8>; msg_namelen, __pad0: u32; msg_iov: Ptr<Bytes>; msg_iovlen: usize; msg_control: Bytes;
        msg_flags, __pad1: u32;
    }
    struct Mmsghdr { msg_hdr: Msghdr; msg_len, __pad0: u32; }
    /// `struct cmsghdr` with one descriptor.
    struct Rights { cmsg_len: usize; cmsg_level, cmsg_type, fd, __pad0: i32; }
    struct SockaddrIn { sin_family: u16; sin_port: [u8; 2]; sin_addr: [u8; 4]; __pad: [u8; 8]; }
    struct SockaddrIn6 { sin6_family: u16; sin6_port: [u8; 2]; sin6_flowinfo: u32; sin6_addr: [u8; 16]; sin6_scope_id: u32; }
    struct SockaddrNl { nl_family, nl_pad: u16; nl_pid, nl_groups: u32; }
    struct SockaddrUn { sun_family: u16; sun_path: [u8; 108]; }
    struct Ucred { pid, uid, gid: u32; }
    struct Ifreq { ifr_name: [u8; IFNAMSIZ]; ifr_ifru: [u8; 24]; }
    struct Ifconf { ifc_len, __pad0: u32; ifc_req: Ptr<Ifreq>; }
    /// As Linux 6.1 has it.
    struct TcpInfo {
        tcpi_state: u8; details: [u8; 7]; tcpi_rto, tcpi_ato, tcpi_snd_mss, tcpi_rcv_mss, tcpi_unacked, tcpi_sacked: u32;
        counts: [u32; 9]; tcpi_rtt, tcpi_rttvar, tcpi_snd_ssthresh, tcpi_snd_cwnd, tcpi_advmss: u32; rest: [u32; 36];
    }
    struct SockFilter { code: u16; jt, jf: u8; k: u32; }
    struct SockFprog { len: usize; filter: Ptr<SockFilter>; }
}

/// A descriptor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fd(pub i32);

impl Fd {
    /// Its place in a table of descriptors. A negative one lies beyond each table.
    pub fn index(self) -> usize {
        self.0 as usize
    }
}

impl Timespec {
    pub fn of(ns: u64) -> Self {
        Self { tv_sec: (ns / SECOND_NS) as i64, tv_nsec: (ns % SECOND_NS) as i64 }
    }

    pub fn ns(self) -> u64 {
        (self.tv_sec.max(0) as u64).saturating_mul(SECOND_NS).saturating_add(self.tv_nsec.max(0) as u64)
    }

    /// The nanoseconds, if the time is well-formed.
    pub fn checked_ns(self) -> Result<u64> {
        if self.tv_sec < 0 || !(0..SECOND_NS as i64).contains(&self.tv_nsec) { Err(EINVAL) } else { Ok(self.ns()) }
    }
}

impl Timeval {
    pub fn of(ns: u64) -> Self {
        let Timespec { tv_sec, tv_nsec } = Timespec::of(ns);
        Self { tv_sec, tv_usec: tv_nsec / 1000 }
    }

    pub fn timespec(self) -> Timespec {
        Timespec { tv_sec: self.tv_sec, tv_nsec: self.tv_usec.saturating_mul(1000) }
    }
}

impl Stat {
    /// Whether the file is of a kind, such as `S_IFREG`.
    pub fn is(&self, kind: u32) -> bool {
        self.st_mode & S_IFMT == kind
    }
}

impl Stack {
    pub const NONE: Self = Self { ss_sp: 0, ss_flags: SS_DISABLE, ss_size: 0 };

    /// Whether a stack pointer is on this stack.
    pub fn holds(&self, pointer: usize) -> bool {
        (pointer as u64).wrapping_sub(self.ss_sp).wrapping_sub(1) < self.ss_size
    }
}

#[cfg(test)]
mod tests {
    use core::mem::offset_of;

    use linux_raw_sys::{general as linux, net, ptrace};

    use super::*;

    #[test]
    fn structures_have_the_layout_of_linux() {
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
        // The `ifreq` of linux-raw-sys is too large, so only its field can be compared.
        assert_eq!(offset_of!(Ifreq, ifr_ifru), offset_of!(net::ifreq, ifr_ifru));
        assert_eq!(offset_of!(TcpInfo, tcpi_advmss), offset_of!(net::tcp_info, tcpi_advmss));
    }

    #[test]
    fn a_malformed_time_is_refused() {
        assert_eq!(Timeval { tv_sec: 2, tv_usec: 999_999 }.timespec().checked_ns(), Ok(2_999_999_000));
        for (tv_sec, tv_usec) in [(-1, 0), (0, -1), (0, 1_000_000), (0, i64::MAX)] {
            assert_eq!(Timeval { tv_sec, tv_usec }.timespec().checked_ns(), Err(EINVAL));
        }
    }
}
