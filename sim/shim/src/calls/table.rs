//! The table of all Linux system calls, and how the shim treats each one. CONTRIBUTING.md explains how to add a call.
//!
//! * A row in `answered` lists the call, its handler, its [`Support`] level and any [`Tag`]s.
//! * A row in `refused` lists calls that always fail, as they do on some real systems, with the error and the reason.
//! * `missing` lists the calls that are not implemented.
//!
//! `splice`, `tee` and `vmsplice` are refused because the disk model must see every byte that is written. `ptrace` is
//! missing because a tracer inside a machine would bypass the simulation.
//!
//! The strings are product text: users see them in `reenact list calls` and in error messages. `build.rs` also includes
//! this file, with its own definition of `calls!`, to generate the constants for the call numbers.

calls! {
    answered {
        // Time.
        __NR_clock_gettime => time::clock_gettime, Partly("CPU time is the simulated time of calls"), Query;
        __NR_gettimeofday => time::gettimeofday, Full, Query;
        __NR_time => time::time, Full, Query;
        __NR_clock_getres => time::clock_getres, Full;
        __NR_nanosleep => time::nanosleep, Full, Fast, Local;
        __NR_clock_nanosleep => time::clock_nanosleep, Full, Local;
        __NR_alarm => timers::alarm, Full;
        __NR_setitimer => timers::setitimer, Partly("timers of CPU time count all time");
        __NR_getitimer => timers::getitimer, Full;
        __NR_timer_create => timers::timer_create, Full;
        __NR_timer_settime => timers::timer_settime, Full;
        __NR_timer_gettime => timers::timer_gettime, Full;
        __NR_timer_getoverrun => timers::timer_getoverrun, Full;
        __NR_timer_delete => timers::timer_delete, Full;
        __NR_timerfd_create => timers::timerfd_create, Full;
        __NR_timerfd_settime => timers::timerfd_settime, Partly("`TFD_TIMER_CANCEL_ON_SET` has no effect"), Fast;
        __NR_timerfd_gettime => timers::timerfd_gettime, Full;

        // Threads and processes.
        __NR_clone => threads::clone, Partly("no `CLONE_PIDFD`; a new stack needs `CLONE_VM`");
        __NR_clone3 => threads::clone3, Partly("no `set_tid` and no `CLONE_CLEAR_SIGHAND`");
        __NR_fork => threads::fork, Full;
        __NR_vfork => threads::vfork, Full;
        __NR_execve => threads::execve, Full;
        __NR_exit => threads::exit, Full;
        __NR_exit_group => threads::exit_group, Full;
        __NR_set_tid_address => threads::set_tid_address, Full;
        __NR_set_robust_list => threads::set_robust_list, Full;
        __NR_get_robust_list => threads::get_robust_list, Partly("only of the calling thread");
        __NR_sched_yield => threads::sched_yield, Full, Query, Local;
        __NR_futex => futex::futex, Partly("no `FUTEX_WAKE_OP` and no inheritance of priority"), Fast, Local;
        __NR_semop => futex::semop, Partly("at most 64 operations");
        __NR_semtimedop => futex::semtimedop, Partly("at most 64 operations");
        __NR_wait4 => children::wait4, Partly("the use of resources is zero");
        __NR_waitid => children::waitid, Partly("the use of resources is zero");
        __NR_getpid => forward, Full, Query;
        __NR_gettid => forward, Full, Query;
        __NR_getppid => forward, Full;
        __NR_getpgrp => forward, Full;
        __NR_getpgid => proc::forward, Full;
        __NR_getsid => proc::forward, Full;
        __NR_setsid => forward, Full;
        __NR_setpgid => forward, Full;
        __NR_pidfd_open => proc::forward, Full;
        __NR_kcmp => system::kcmp, Partly("different objects have no order");
        __NR_personality => forward, Full;
        __NR_membarrier => forward, Full;
        __NR_semget => forward, Full;
        __NR_semctl => system::semctl, Partly("all times are zero");

        // System information, limits and scheduling.
        __NR_uname => system::uname, Full;
        __NR_sysinfo => system::sysinfo, Partly("the figures are fixed");
        __NR_getrandom => system::getrandom, Full;
        __NR_getcpu => system::getcpu, Full;
        __NR_sched_getaffinity => system::sched_getaffinity, Full;
        __NR_getpriority => system::getpriority, Full;
        __NR_getrusage => system::getrusage, Partly("the time of children does not count"), Query;
        __NR_times => system::times, Partly("the time of children does not count");
        __NR_prctl => system::prctl, Partly("settings of rights have no effect; rare ones fail");
        __NR_arch_prctl => system::arch_prctl, Partly("only the registers FS and GS");
        __NR_prlimit64 => limits::prlimit64, Partly("only the limits of memory and of files have an effect");
        __NR_getrlimit => limits::getrlimit, Partly("only the limits of memory and of files have an effect");
        __NR_setrlimit => limits::setrlimit, Partly("only the limits of memory and of files have an effect");
        __NR_sched_getparam => forward, Full;
        __NR_sched_getattr => system::sched_getattr, Partly("the seed alone orders threads");
        __NR_sched_getscheduler => ignore, Partly("the seed alone orders threads");
        __NR_sched_get_priority_max => forward, Full;
        __NR_sched_get_priority_min => forward, Full;
        __NR_sched_rr_get_interval => system::sched_rr_get_interval, Partly("the interval is fixed");
        __NR_sched_setaffinity => ignore, Partly("the seed alone orders threads");
        __NR_sched_setscheduler => ignore, Partly("the seed alone orders threads");
        __NR_sched_setparam => ignore, Partly("the seed alone orders threads");
        __NR_sched_setattr => ignore, Partly("the seed alone orders threads");
        __NR_setpriority => ignore, Partly("the seed alone orders threads");
        __NR_ioprio_set => ignore, Partly("the seed alone orders threads");
        __NR_ioprio_get => ignore, Partly("the seed alone orders threads");

        // Users and permissions.
        __NR_getuid => users::getuid, Full;
        __NR_geteuid => users::geteuid, Full;
        __NR_getgid => users::getgid, Full;
        __NR_getegid => users::getegid, Full;
        __NR_getresuid => users::getresuid, Full;
        __NR_getresgid => users::getresgid, Full;
        __NR_getgroups => users::getgroups, Full;
        __NR_setuid => users::setuid, Full;
        __NR_setgid => users::setgid, Full;
        __NR_setreuid => users::setreuid, Full;
        __NR_setregid => users::setregid, Full;
        __NR_setresuid => users::setresuid, Full;
        __NR_setresgid => users::setresgid, Full;
        __NR_setfsuid => users::setfsuid, Partly("it changes nothing");
        __NR_setfsgid => users::setfsgid, Partly("it changes nothing");
        __NR_setgroups => users::setgroups, Partly("it keeps 15 groups");
        __NR_chown => permissions::chown, Full;
        __NR_lchown => permissions::lchown, Full;
        __NR_fchown => permissions::fchown, Full, OpenFile;
        __NR_fchownat => permissions::fchownat, Full;
        __NR_access => permissions::access, Full;
        __NR_faccessat => permissions::faccessat, Full;
        __NR_faccessat2 => permissions::faccessat2, Full;
        __NR_chdir => permissions::chdir, Full;
        __NR_chroot => permissions::chroot, Partly("only to the present root");
        __NR_readlink => permissions::readlink, Full;
        __NR_readlinkat => permissions::readlinkat, Full;
        __NR_statfs => statfs::statfs, Partly("the sizes are fixed");
        __NR_umask => forward, Full;
        __NR_capget => capabilities::capget, Partly("no `CAP_CHECKPOINT_RESTORE`; all users have the others");
        __NR_capset => capabilities::capset, Partly("most permission checks look only at the user");

        // Signals.
        __NR_rt_sigaction => signals::rt_sigaction, Partly("the shim keeps SIGSYS, signal 63 and single steps"), Fast;
        __NR_rt_sigprocmask => signals::rt_sigprocmask, Full, Local;
        __NR_sigaltstack => signals::sigaltstack, Full, Local;
        __NR_kill => signals::kill, Full;
        __NR_tkill => signals::tkill, Full;
        __NR_tgkill => signals::tgkill, Full, Local;
        __NR_rt_sigqueueinfo => signals::rt_sigqueueinfo, Full;
        __NR_rt_tgsigqueueinfo => signals::rt_tgsigqueueinfo, Full;
        __NR_pidfd_send_signal => signals::pidfd_send_signal, Full;
        __NR_rt_sigpending => signals::rt_sigpending, Full;
        __NR_rt_sigtimedwait => signals::rt_sigtimedwait, Full;
        __NR_rt_sigsuspend => signals::rt_sigsuspend, Full;
        __NR_pause => signals::pause, Full;
        __NR_signalfd => forward, Partly("not for SIGTRAP, SIGSEGV and other signals of faults");
        __NR_signalfd4 => forward, Partly("not for SIGTRAP, SIGSEGV and other signals of faults");
        // This row is never dispatched, because `traps` passes the call straight to `frames`.
        __NR_rt_sigreturn => ignore, Full;

        // Memory.
        __NR_mmap => maps::mmap, Partly("no `MAP_FIXED` in the middle of a shared mapping of the disk"), Local;
        __NR_munmap => maps::munmap, Partly("not the middle of a shared mapping of the disk"), Local;
        __NR_mremap => maps::mremap, Partly("not for a part of a shared mapping of the disk");
        __NR_mprotect => maps::mprotect, Partly("a read-only shared mapping of the disk stays read-only"), Local;
        __NR_msync => maps::msync, Full;
        __NR_shmat => shared::shmat, Full;
        __NR_shmdt => shared::shmdt, Full;
        __NR_shmget => forward, Full;
        __NR_shmctl => system::shmctl, Partly("all times are zero");
        __NR_brk => forward, Full, Local;
        __NR_madvise => maps::madvise, Partly("no `MADV_COLLAPSE`, and no advice that Linux 6.1 lacks"), Local;
        __NR_mlock => ignore, Partly("the machine has no swap, so it locks nothing");
        __NR_mlock2 => ignore, Partly("the machine has no swap, so it locks nothing");
        __NR_munlock => ignore, Partly("the machine has no swap, so it locks nothing");
        __NR_mlockall => ignore, Partly("the machine has no swap, so it locks nothing");
        __NR_munlockall => ignore, Partly("the machine has no swap, so it locks nothing");
        __NR_mincore => system::mincore, Partly("all pages are in memory");
        __NR_process_vm_readv => proc::forward, Full;

        // Descriptors.
        __NR_close => descriptors::close, Full, Fast;
        __NR_close_range => descriptors::close_range, Full;
        __NR_dup => descriptors::dup, Full;
        __NR_dup2 => descriptors::dup2, Full;
        __NR_dup3 => descriptors::dup3, Full;
        __NR_fcntl => descriptors::fcntl, Partly("no leases and no signals"), Fast, Query;
        __NR_flock => descriptors::flock, Full;
        __NR_ioctl => descriptors::ioctl, Partly("no terminals, extents or flags of files"), OpenFile;
        __NR_inotify_init => descriptors::inotify, Full;
        __NR_inotify_init1 => descriptors::inotify, Full;
        __NR_inotify_add_watch => descriptors::inotify, Full;
        __NR_inotify_rm_watch => descriptors::inotify, Full;
        __NR_poll => polls::poll, Full, Fast, Query;
        __NR_ppoll => polls::ppoll, Full, Fast, Query;
        __NR_select => polls::select, Partly("at most 1,024 descriptors"), Query;
        __NR_pselect6 => polls::pselect6, Partly("at most 1,024 descriptors"), Query;
        __NR_epoll_wait => polls::epoll_wait, Full, Fast, Query;
        __NR_epoll_pwait => polls::epoll_pwait, Full, Fast, Query;
        __NR_epoll_pwait2 => polls::epoll_pwait2, Full, Query;
        __NR_epoll_create => polls::epoll_create, Full;
        __NR_epoll_create1 => polls::epoll_create, Full;
        __NR_epoll_ctl => polls::epoll_ctl, Full, Fast, Query;
        __NR_pipe => permissions::pipe, Full;
        __NR_pipe2 => permissions::pipe2, Full;
        __NR_eventfd => forward, Full;
        __NR_eventfd2 => forward, Full;
        __NR_memfd_create => permissions::memfd_create, Full;

        // File contents.
        __NR_open => opens::open, Partly("no `O_TMPFILE`, and no new file behind a link");
        __NR_openat => opens::openat, Partly("no `O_TMPFILE`, and no new file behind a link"), Fast;
        __NR_creat => opens::creat, Partly("no new file behind a link");
        __NR_read => reads::read, Full, Fast, OpenFile;
        __NR_readv => reads::readv, Full, Fast, OpenFile;
        __NR_pread64 => reads::pread64, Full, Fast, OpenFile;
        __NR_preadv => reads::preadv, Full, OpenFile;
        __NR_preadv2 => reads::preadv2, Partly("only `RWF_HIPRI`, `_DSYNC`, `_SYNC` and `_APPEND`"), OpenFile;
        __NR_write => writes::write, Full, Fast, OpenFile;
        __NR_writev => writes::writev, Full, Fast, OpenFile;
        __NR_pwrite64 => writes::pwrite64, Full, Fast, OpenFile;
        __NR_pwritev => writes::pwritev, Full, OpenFile;
        __NR_pwritev2 => writes::pwritev2, Partly("only `RWF_HIPRI`, `_DSYNC`, `_SYNC` and `_APPEND`"), OpenFile;
        __NR_truncate => files::truncate, Full;
        __NR_ftruncate => files::ftruncate, Full;
        __NR_fallocate => space::fallocate, Partly("no mode that moves bytes; a power loss keeps only the length"),
            OpenFile;
        __NR_fsync => syncs::fsync, Full, Fast, OpenFile;
        __NR_fdatasync => syncs::fdatasync, Full, Fast, OpenFile;
        __NR_syncfs => syncs::syncfs, Full, OpenFile;
        __NR_sync => syncs::sync, Full;
        __NR_sync_file_range => syncs::sync_file_range, Partly("a wait covers the whole file");
        __NR_lseek => forward, Full, Fast;
        __NR_fadvise64 => forward, Full;
        __NR_readahead => forward, Full;
        __NR_sendfile => file_copies::sendfile, Full, OpenFile;
        __NR_copy_file_range => file_copies::copy_file_range, Full, OpenFile;
        __NR_io_setup => aio::io_setup, Full;
        __NR_io_destroy => aio::io_destroy, Full;
        __NR_io_submit => aio::io_submit, Partly("each operation ends within the call; no `IOCB_CMD_POLL`");
        __NR_io_getevents => aio::io_getevents, Full, Query;
        __NR_io_cancel => aio::io_cancel, Full;
        __NR_io_uring_setup => aio::io_uring_setup, Refused("ENOSYS", "programs then use other calls; the log says so");

        // Directories and file metadata.
        __NR_getdents64 => directories::getdents64, Full, Fast, OpenFile;
        __NR_rename => directories::rename, Full;
        __NR_renameat => directories::renameat, Full;
        __NR_renameat2 => directories::renameat2, Partly("no `RENAME_WHITEOUT`");
        __NR_unlink => directories::unlink, Full;
        __NR_unlinkat => directories::unlinkat, Full;
        __NR_rmdir => directories::rmdir, Full;
        __NR_mkdir => directories::mkdir, Full;
        __NR_mkdirat => directories::mkdirat, Full;
        __NR_mknod => directories::mknod, Partly("no devices");
        __NR_mknodat => directories::mknodat, Partly("no devices");
        __NR_link => directories::link, Full;
        __NR_linkat => directories::linkat, Full;
        __NR_symlink => directories::symlink, Full;
        __NR_symlinkat => directories::symlinkat, Full;
        __NR_chmod => files::chmod, Full;
        __NR_fchmod => files::fchmod, Full, OpenFile;
        __NR_fchmodat => files::fchmodat, Full;
        __NR_utimensat => files::utimensat, Partly("reads do not change the time of access");
        __NR_utimes => files::utimes, Partly("reads do not change the time of access");
        __NR_stat => stat::stat, Full;
        __NR_lstat => stat::lstat, Full;
        __NR_fstat => stat::fstat, Full, Fast;
        __NR_newfstatat => stat::newfstatat, Full, Fast;
        __NR_statx => stat::statx, Full;
        __NR_getcwd => proc::getcwd, Full;
        __NR_fchdir => forward, Full;
        __NR_fstatfs => statfs::fstatfs, Partly("the sizes are fixed");
        __NR_getxattr => attributes::getxattr, Partly("only in clusters; no access control lists");
        __NR_lgetxattr => attributes::lgetxattr, Partly("only in clusters; no access control lists");
        __NR_fgetxattr => attributes::fgetxattr, Partly("only in clusters; no access control lists"), OpenFile;
        __NR_listxattr => attributes::listxattr, Partly("only in clusters; no access control lists");
        __NR_llistxattr => attributes::llistxattr, Partly("only in clusters; no access control lists");
        __NR_flistxattr => attributes::flistxattr, Partly("only in clusters; no access control lists"), OpenFile;
        __NR_setxattr => attributes::setxattr, Partly("only in clusters; no access control lists");
        __NR_lsetxattr => attributes::lsetxattr, Partly("only in clusters; no access control lists");
        __NR_fsetxattr => attributes::fsetxattr, Partly("only in clusters; no access control lists"), OpenFile;
        __NR_removexattr => attributes::removexattr, Partly("only in clusters; no access control lists");
        __NR_lremovexattr => attributes::lremovexattr, Partly("only in clusters; no access control lists");
        __NR_fremovexattr => attributes::fremovexattr, Partly("only in clusters; no access control lists"), OpenFile;

        // Sockets.
        __NR_socket => sockets::socket, Partly("Unix; in clusters also TCP, UDP and Netlink");
        __NR_bind => sockets::bind, Full;
        __NR_listen => sockets::listen, Full;
        __NR_connect => sockets::connect, Full;
        __NR_accept => sockets::accept, Full;
        __NR_accept4 => sockets::accept4, Full, Fast;
        __NR_shutdown => sockets::shutdown, Full;
        __NR_getsockname => sockets::getsockname, Full;
        __NR_getpeername => sockets::getpeername, Full;
        __NR_setsockopt => sockets::setsockopt, Partly("rare options fail, and hints have no effect"), Fast;
        __NR_getsockopt => sockets::getsockopt, Full, Fast, Query;
        __NR_sendto => sockets::sendto, Partly("no `MSG_FASTOPEN` or `MSG_ZEROCOPY`"), Fast;
        __NR_sendmsg => sockets::sendmsg, Partly("no `MSG_FASTOPEN` or `MSG_ZEROCOPY`"), Fast;
        __NR_sendmmsg => sockets::sendmmsg, Partly("no `MSG_FASTOPEN` or `MSG_ZEROCOPY`");
        __NR_recvfrom => sockets::recvfrom, Full, Fast;
        __NR_recvmsg => sockets::recvmsg, Full, Fast;
        __NR_recvmmsg => sockets::recvmmsg, Full;
        __NR_socketpair => sockets::socketpair, Full;
    }

    refused {
        __NR_splice __NR_tee __NR_vmsplice => EINVAL, "programs then copy by reading and writing";
        __NR_rseq => ENOSYS, "it would reveal the real CPU";
        __NR_io_pgetevents __NR_pkey_alloc __NR_openat2 __NR_execveat __NR_futex_waitv __NR_futex_wake
        __NR_futex_wait __NR_futex_requeue __NR_mbind __NR_set_mempolicy __NR_get_mempolicy __NR_migrate_pages
        __NR_move_pages __NR_add_key __NR_request_key __NR_keyctl __NR_landlock_create_ruleset __NR_memfd_secret
        __NR_cachestat __NR_fchmodat2 __NR_sysfs __NR_mq_open __NR_msgget __NR_lookup_dcookie __NR_userfaultfd
        __NR_quotactl __NR_name_to_handle_at __NR_map_shadow_stack
            => ENOSYS, "programs do without it, because some kernels do not have it";
        __NR_mount __NR_umount2 __NR_pivot_root __NR_unshare __NR_setns __NR_reboot __NR_swapon __NR_swapoff
        __NR_init_module __NR_finit_module __NR_delete_module __NR_syslog __NR_acct __NR_settimeofday __NR_clock_settime
        __NR_adjtimex __NR_clock_adjtime __NR_sethostname __NR_setdomainname __NR_iopl __NR_ioperm __NR_bpf
        __NR_perf_event_open __NR_fanotify_init __NR_vhangup
            => EPERM, "a container forbids it even to its root";
    }

    missing {
        __NR_msgsnd __NR_msgrcv __NR_msgctl __NR_getdents __NR_ptrace __NR_utime __NR_uselib __NR_ustat __NR_modify_ldt
        __NR__sysctl __NR_create_module __NR_get_kernel_syms __NR_query_module __NR_nfsservctl __NR_getpmsg
        __NR_putpmsg __NR_afs_syscall __NR_tuxcall __NR_security __NR_set_thread_area
        __NR_get_thread_area __NR_epoll_ctl_old __NR_epoll_wait_old __NR_remap_file_pages
        __NR_restart_syscall __NR_vserver __NR_mq_unlink __NR_mq_timedsend __NR_mq_timedreceive
        __NR_mq_notify __NR_mq_getsetattr __NR_kexec_load __NR_futimesat __NR_fanotify_mark
        __NR_open_by_handle_at __NR_process_vm_writev __NR_seccomp __NR_kexec_file_load
        __NR_pkey_mprotect __NR_pkey_free __NR_io_uring_enter __NR_io_uring_register __NR_open_tree
        __NR_move_mount __NR_fsopen __NR_fsconfig __NR_fsmount __NR_fspick __NR_pidfd_getfd __NR_process_madvise
        __NR_mount_setattr __NR_quotactl_fd __NR_landlock_add_rule __NR_landlock_restrict_self __NR_process_mrelease
        __NR_set_mempolicy_home_node __NR_statmount __NR_listmount
    }
}
