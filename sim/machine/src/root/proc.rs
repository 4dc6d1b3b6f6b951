//! Builds a machine's `/proc`. It is a plain directory of files with fixed contents, because the real one describes the
//! host.
//!
//! The shim's `calls/proc` module adds the machine's processes, and generates the files whose contents change. A
//! program can write to the settings in `/proc/sys`, but that has no effect.

use std::{fs, io, os::unix::fs::symlink, path::Path};

use super::write_files;
use crate::{
    MACHINE_DIR,
    kernel::{
        EPOCH_NS,
        outside::REAL_PROC,
        random::{self, Random},
    },
    processor,
};

/// The contents of `/proc/meminfo`. A machine always reports 8 GiB of memory, most of it free.
const MEMINFO: &str = "\
MemTotal:        8388608 kB\nMemFree:         6291456 kB\nMemAvailable:    7340032 kB\nBuffers:               0 kB\n\
Cached:          1048576 kB\nSwapCached:            0 kB\nActive:          1048576 kB\nInactive:        1048576 kB\n\
SwapTotal:             0 kB\nSwapFree:              0 kB\nDirty:                 0 kB\nShmem:                 0 kB\n\
Slab:                  0 kB\nSReclaimable:          0 kB\nCommitLimit:     4194304 kB\nCommitted_AS:    1048576 kB\n\
HugePages_Total:       0\nHugePages_Free:        0\nHugepagesize:       2048 kB\n";

/// The contents of `/proc/mounts` on a machine without a container image. The disk claims to be ext4.
const MOUNTS: &str = "\
/dev/sda2 / ext4 ro,relatime 0 0\n/dev/sda1 /disk ext4 rw,relatime 0 0\nproc /proc proc rw 0 0\n\
sysfs /sys sysfs ro 0 0\ntmpfs /tmp tmpfs rw 0 0\ntmpfs /run tmpfs rw 0 0\ntmpfs /dev/shm tmpfs rw 0 0\n";

/// The contents of `/proc/PID/mountinfo` on a machine without a container image. It matches [`MOUNTS`].
const MOUNTINFO: &str = "\
1 0 8:2 / / ro,relatime - ext4 /dev/sda2 ro\n2 1 8:1 / /disk rw,relatime - ext4 /dev/sda1 rw\n\
3 1 0:2 / /proc rw - proc proc rw\n4 1 0:3 / /sys ro - sysfs sysfs ro\n5 1 0:4 / /tmp rw - tmpfs tmpfs rw\n\
6 1 0:5 / /run rw - tmpfs tmpfs rw\n7 1 0:6 / /dev/shm rw - tmpfs tmpfs rw\n";

/// The contents of `/proc/net/dev`: the interfaces `lo` and `eth0`, with all counters at zero.
const NET_DEV: &str = "\
Inter-|   Receive                                                |  Transmit\n \
face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls carrier compressed\n    \
lo: 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0\n  eth0: 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0\n";

/// The contents of `/proc/net/route`: a single route, to the cluster's network 10.0.0.0/24.
const NET_ROUTE: &str = "\
Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n\
eth0\t0000000A\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0\n";

/// The contents of `/proc/net/snmp`, with all counters at zero.
const NET_SNMP: &str = "\
Ip: Forwarding DefaultTTL\nIp: 2 64\nTcp: ActiveOpens PassiveOpens CurrEstab InSegs OutSegs RetransSegs\n\
Tcp: 0 0 0 0 0 0\nUdp: InDatagrams NoPorts InErrors OutDatagrams\nUdp: 0 0 0 0\n";

/// The heading line of `/proc/net/tcp` and the other socket tables.
const SOCKET_TABLE_HEADING: &str =
    "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n";

/// The contents of each file in `/proc/pressure`. They report that nothing ever waited for a resource.
const PRESSURE: &str =
    "some avg10=0.00 avg60=0.00 avg300=0.00 total=0\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=0\n";

/// The contents of `/proc/1/stat`, for an imaginary `init` process.
const INIT_STAT: &str = "1 (init) S 0 1 1 0 -1 4194304 0 0 0 0 0 0 0 0 20 0 1 0 100 4096000 500 \
                         0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0\n";

/// The contents of `/proc/1/status`, for an imaginary `init` process.
const INIT_STATUS: &str = "Name:\tinit\nState:\tS (sleeping)\nTgid:\t1\nPid:\t1\nPPid:\t0\nTracerPid:\t0\n\
                           Uid:\t0\t0\t0\t0\nGid:\t0\t0\t0\t0\nThreads:\t1\n";

/// The path and contents of each file in `/proc` that is the same on every machine. Most of the empty ones are
/// placeholders, whose contents the shim generates.
const FIXED_FILES: &[(&str, &str)] = &[
    ("cgroups", "#subsys_name\thierarchy\tnum_cgroups\tenabled\n"),
    ("cmdline", "root=/dev/sda2 ro\n"),
    ("diskstats", "   8       0 sda 0 0 0 0 0 0 0 0 0 0 0\n   8       1 sda1 0 0 0 0 0 0 0 0 0 0 0\n"),
    ("filesystems", "nodev\tsysfs\nnodev\tproc\nnodev\ttmpfs\n\text4\n"),
    ("interrupts", "           CPU0\n"),
    ("loadavg", "0.00 0.00 0.00 1/1 1\n"),
    ("meminfo", MEMINFO),
    ("mounts", MOUNTS),
    ("net/dev", NET_DEV),
    ("net/if_inet6", "00000000000000000000000000000001 01 80 10 80       lo\n"),
    ("net/netstat", "TcpExt: ListenOverflows ListenDrops\nTcpExt: 0 0\nIpExt: InOctets OutOctets\nIpExt: 0 0\n"),
    ("net/route", NET_ROUTE),
    ("net/snmp", NET_SNMP),
    ("net/sockstat", "sockets: used 0\nTCP: inuse 0 orphan 0 tw 0 alloc 0 mem 0\nUDP: inuse 0 mem 0\n"),
    ("net/tcp", SOCKET_TABLE_HEADING),
    ("net/tcp6", SOCKET_TABLE_HEADING),
    ("net/udp", SOCKET_TABLE_HEADING),
    ("net/udp6", SOCKET_TABLE_HEADING),
    ("net/unix", "Num       RefCount Protocol Flags    Type St Inode Path\n"),
    ("partitions", "major minor  #blocks  name\n\n   8        0  109051904 sda\n   8        1  104857600 sda1\n"),
    ("pressure/cpu", PRESSURE),
    ("pressure/io", PRESSURE),
    ("pressure/memory", PRESSURE),
    ("swaps", "Filename\t\t\t\tType\t\tSize\t\tUsed\t\tPriority\n"),
    ("sys/fs/aio-max-nr", "1048576\n"),
    ("sys/fs/aio-nr", "0\n"),
    ("sys/fs/file-max", "9223372036854775807\n"),
    ("sys/fs/file-nr", "1024\t0\t9223372036854775807\n"),
    ("sys/fs/nr_open", "1048576\n"),
    ("sys/fs/pipe-max-size", "1048576\n"),
    ("sys/kernel/cap_last_cap", "40\n"),
    ("sys/kernel/core_pattern", "core\n"),
    ("sys/kernel/ngroups_max", "65536\n"),
    ("sys/kernel/osrelease", "6.1.0-reenact\n"),
    ("sys/kernel/ostype", "Linux\n"),
    ("sys/kernel/pid_max", "4194304\n"),
    ("sys/kernel/random/entropy_avail", "256\n"),
    ("sys/kernel/random/uuid", ""),
    ("sys/kernel/threads-max", "131072\n"),
    ("sys/net/core/rmem_max", "212992\n"),
    ("sys/net/core/somaxconn", "4096\n"),
    ("sys/net/core/wmem_max", "212992\n"),
    ("sys/net/ipv4/ip_local_port_range", "32768\t60999\n"),
    ("sys/net/ipv4/tcp_fastopen", "1\n"),
    ("sys/net/ipv4/tcp_keepalive_intvl", "75\n"),
    ("sys/net/ipv4/tcp_keepalive_probes", "9\n"),
    ("sys/net/ipv4/tcp_keepalive_time", "7200\n"),
    ("sys/net/ipv4/tcp_max_syn_backlog", "4096\n"),
    ("sys/net/ipv4/tcp_syncookies", "1\n"),
    ("sys/vm/max_map_count", "1048576\n"),
    ("sys/vm/overcommit_memory", "1\n"),
    ("sys/vm/swappiness", "0\n"),
    ("sys/vm/zone_reclaim_mode", "0\n"),
    ("uptime", ""),
    ("version", "Linux version 6.1.0-reenact\n"),
    (
        "vmstat",
        "nr_free_pages 1572864\npgpgin 0\npgpgout 0\npswpin 0\npswpout 0\npgfault 0\npgmajfault 0\noom_kill 0\n",
    ),
    // Every process's directory has the same entries as that of PID 1, and shows these contents wherever the shim does
    // not generate its own.
    ("1/auxv", ""),
    ("1/cgroup", "0::/\n"),
    ("1/cmdline", "init\0"),
    ("1/comm", "init\n"),
    ("1/coredump_filter", "00000033\n"),
    ("1/environ", ""),
    ("1/io", "rchar: 0\nwchar: 0\nsyscr: 0\nsyscw: 0\nread_bytes: 0\nwrite_bytes: 0\ncancelled_write_bytes: 0\n"),
    ("1/limits", ""),
    ("1/maps", ""),
    ("1/mountinfo", MOUNTINFO),
    ("1/mounts", MOUNTS),
    ("1/oom_score_adj", "0\n"),
    ("1/schedstat", "0 0 0\n"),
    ("1/smaps", ""),
    ("1/smaps_rollup", "00400000-7ffffffff000 ---p 00000000 00:00 0 [rollup]\nRss: 2000 kB\nPss: 2000 kB\n"),
    ("1/stat", INIT_STAT),
    ("1/statm", "1000 500 250 250 0 250 0\n"),
    ("1/status", INIT_STATUS),
];

/// Creates the `/proc` of the machine named `hostname` in the new directory `proc_dir`.
pub fn build(proc_dir: &Path, hostname: &str) -> io::Result<()> {
    write_files(proc_dir, FIXED_FILES.iter().copied())?;
    write_files(proc_dir, [("cpuinfo", cpuinfo(0, 1)), ("sys/kernel/hostname", format!("{hostname}\n"))])?;
    for name in ["1/fd", "1/task"] {
        fs::create_dir(proc_dir.join(name))?;
    }

    for name in ["self", "thread-self"] {
        symlink(Path::new(REAL_PROC).join(name), proc_dir.join(name))?;
    }
    for (name, target) in [("1/cwd", "/"), ("1/exe", "/bin/sh"), ("1/net", "../net"), ("1/root", "/")] {
        symlink(target, proc_dir.join(name))?;
    }
    // Scripts in containers write to the container's log through the standard streams of PID 1.
    for (name, stream) in [("1/fd/1", "output"), ("1/fd/2", "errors")] {
        symlink(Path::new(MACHINE_DIR).join(stream), proc_dir.join(name))?;
    }
    write_boot_files(proc_dir, 0, EPOCH_NS)
}

/// One line of a synthetic mount table.
struct MountEntry<'a> {
    path: &'a str,
    fs_type: &'static str,
    device: &'static str,
    /// `ro` or `rw`.
    access: &'static str,
}

/// The last entries in the mount table of every machine that runs a container image.
const STANDARD_CONTAINER_MOUNTS: [MountEntry<'static>; 3] = [
    MountEntry { path: "/proc", fs_type: "proc", device: "proc", access: "rw" },
    MountEntry { path: "/sys", fs_type: "sysfs", device: "sysfs", access: "ro" },
    MountEntry { path: "/dev/shm", fs_type: "tmpfs", device: "shm", access: "rw" },
];

/// Rewrites `mounts` and `mountinfo` in the `/proc` of a machine that runs a container image. Each of the `volumes` is
/// a path, whether it is in memory, and whether it is read-only.
pub fn write_mount_tables<'a>(proc_dir: &Path, volumes: impl Iterator<Item = (&'a str, bool, bool)>) -> io::Result<()> {
    let volume_entry = |(path, is_in_memory, is_read_only)| MountEntry {
        path,
        fs_type: if is_in_memory { "tmpfs" } else { "ext4" },
        device: if is_in_memory { "tmpfs" } else { "/dev/sda1" },
        access: if is_read_only { "ro" } else { "rw" },
    };
    let root = ("/", false, false);
    let entries = [root].into_iter().chain(volumes).map(volume_entry).chain(STANDARD_CONTAINER_MOUNTS);

    let mut mounts = String::new();
    let mut mountinfo = String::new();
    for (id, MountEntry { path, fs_type, device, access }) in (1..).zip(entries) {
        let path = path.replace('\\', "\\134").replace(' ', "\\040").replace('\t', "\\011").replace('\n', "\\012");
        // The root has the ID 1, and is the parent of all other mounts.
        let parent_id = u32::from(id > 1);
        let device_number = if fs_type == "ext4" { "8:1".to_owned() } else { format!("0:{id}") };
        mounts += &format!("{device} {path} {fs_type} {access} 0 0\n");
        mountinfo += &format!("{id} {parent_id} {device_number} / {path} {access} - {fs_type} {device} rw\n");
    }
    write_files(proc_dir, [("mounts", &mounts), ("1/mounts", &mounts), ("1/mountinfo", &mountinfo)])
}

/// Writes the files in a machine's `/proc` that differ from boot to boot: `stat` with the boot time, and a `boot_id`
/// that is generated from `seed`.
pub fn write_boot_files(proc_dir: &Path, seed: u64, boot_time_ns: u64) -> io::Result<()> {
    let stat = format!(
        "cpu  0 0 0 0 0 0 0 0 0 0\ncpu0 0 0 0 0 0 0 0 0 0 0\nintr 0\nctxt 0\nbtime {}\nprocesses 1\n\
         procs_running 1\nprocs_blocked 0\n",
        boot_time_ns / 1_000_000_000
    );
    fs::write(proc_dir.join("stat"), stat)?;
    fs::write(proc_dir.join("sys/kernel/random/boot_id"), random::uuid(&mut Random::new(seed)))
}

/// Returns the entry of one of `count` CPUs in `/proc/cpuinfo`, without the optional features that the host lacks.
pub(super) fn cpuinfo(cpu: u32, count: u32) -> String {
    let features: Vec<_> = processor::features().filter(|(_, is_present)| *is_present).map(|(name, _)| name).collect();
    format!(
        "processor\t: {cpu}\nvendor_id\t: GenuineIntel\ncpu family\t: 6\nmodel\t\t: 63\nmodel name\t: simulated\n\
         stepping\t: 2\ncpu MHz\t\t: 3000.000\ncache size\t: 8192 KB\nphysical id\t: 0\nsiblings\t: {count}\n\
         core id\t\t: {cpu}\ncpu cores\t: {count}\nflags\t\t: fpu tsc cx8 cmov clflush mmx fxsr sse sse2 syscall nx \
         rdtscp lm constant_tsc nonstop_tsc {}\nbogomips\t: 6000.00\ncache_alignment\t: 64\n\n",
        features.join(" ")
    )
}
