//! The `/proc` of a machine: a plain folder with fixed texts, because the real files describe the real computer.
//!
//! The shim adds the processes of the machine, and the texts that change; see `calls/proc` there. A program can write
//! to the settings in `sys`, which has no effect.

use std::{fs, io, os::unix::fs::symlink, path::Path};

use super::write_all;
use crate::{
    SYSTEM,
    kernel::{
        EPOCH_NS,
        outside::REAL_PROC,
        random::{self, Random},
    },
    processor,
};

const MEMINFO: &str = "\
MemTotal:        8388608 kB\nMemFree:         6291456 kB\nMemAvailable:    7340032 kB\nBuffers:               0 kB\n\
Cached:          1048576 kB\nSwapCached:            0 kB\nActive:          1048576 kB\nInactive:        1048576 kB\n\
SwapTotal:             0 kB\nSwapFree:              0 kB\nDirty:                 0 kB\nShmem:                 0 kB\n\
Slab:                  0 kB\nSReclaimable:          0 kB\nCommitLimit:     4194304 kB\nCommitted_AS:    1048576 kB\n\
HugePages_Total:       0\nHugePages_Free:        0\nHugepagesize:       2048 kB\n";

const MOUNTS: &str = "\
/dev/sda2 / ext4 ro,relatime 0 0\n/dev/sda1 /disk ext4 rw,relatime 0 0\nproc /proc proc rw 0 0\n\
sysfs /sys sysfs ro 0 0\ntmpfs /tmp tmpfs rw 0 0\ntmpfs /run tmpfs rw 0 0\ntmpfs /dev/shm tmpfs rw 0 0\n";

const MOUNTINFO: &str = "\
1 0 8:2 / / ro,relatime - ext4 /dev/sda2 ro\n2 1 8:1 / /disk rw,relatime - ext4 /dev/sda1 rw\n\
3 1 0:2 / /proc rw - proc proc rw\n4 1 0:3 / /sys ro - sysfs sysfs ro\n5 1 0:4 / /tmp rw - tmpfs tmpfs rw\n\
6 1 0:5 / /run rw - tmpfs tmpfs rw\n7 1 0:6 / /dev/shm rw - tmpfs tmpfs rw\n";

const DEVICES: &str = "\
Inter-|   Receive                                                |  Transmit\n \
face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls carrier compressed\n    \
lo: 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0\n  eth0: 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0\n";

const ROUTES: &str = "\
Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n\
eth0\t0000000A\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0\n";

const SNMP: &str = "\
Ip: Forwarding DefaultTTL\nIp: 2 64\nTcp: ActiveOpens PassiveOpens CurrEstab InSegs OutSegs RetransSegs\n\
Tcp: 0 0 0 0 0 0\nUdp: InDatagrams NoPorts InErrors OutDatagrams\nUdp: 0 0 0 0\n";

const SOCKETS: &str =
    "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n";

const PRESSURE: &str =
    "some avg10=0.00 avg60=0.00 avg300=0.00 total=0\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=0\n";

const FIRST_STAT: &str = "1 (init) S 0 1 1 0 -1 4194304 0 0 0 0 0 0 0 0 20 0 1 0 100 4096000 500 \
                          0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0\n";

const FIRST_STATUS: &str = "Name:\tinit\nState:\tS (sleeping)\nTgid:\t1\nPid:\t1\nPPid:\t0\nTracerPid:\t0\n\
                            Uid:\t0\t0\t0\t0\nGid:\t0\t0\t0\t0\nThreads:\t1\n";

/// The files that are the same on each machine. The shim writes the texts of most empty ones.
const FILES: &[(&str, &str)] = &[
    ("cgroups", "#subsys_name\thierarchy\tnum_cgroups\tenabled\n"),
    ("cmdline", "root=/dev/sda2 ro\n"),
    ("diskstats", "   8       0 sda 0 0 0 0 0 0 0 0 0 0 0\n   8       1 sda1 0 0 0 0 0 0 0 0 0 0 0\n"),
    ("filesystems", "nodev\tsysfs\nnodev\tproc\nnodev\ttmpfs\n\text4\n"),
    ("interrupts", "           CPU0\n"),
    ("loadavg", "0.00 0.00 0.00 1/1 1\n"),
    ("meminfo", MEMINFO),
    ("mounts", MOUNTS),
    ("net/dev", DEVICES),
    ("net/if_inet6", "00000000000000000000000000000001 01 80 10 80       lo\n"),
    ("net/netstat", "TcpExt: ListenOverflows ListenDrops\nTcpExt: 0 0\nIpExt: InOctets OutOctets\nIpExt: 0 0\n"),
    ("net/route", ROUTES),
    ("net/snmp", SNMP),
    ("net/sockstat", "sockets: used 0\nTCP: inuse 0 orphan 0 tw 0 alloc 0 mem 0\nUDP: inuse 0 mem 0\n"),
    ("net/tcp", SOCKETS),
    ("net/tcp6", SOCKETS),
    ("net/udp", SOCKETS),
    ("net/udp6", SOCKETS),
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
    // The folder of each process has these names, and shares the files that have no text of its own.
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
    ("1/stat", FIRST_STAT),
    ("1/statm", "1000 500 250 250 0 250 0\n"),
    ("1/status", FIRST_STATUS),
];

/// Makes the `/proc` of a machine in a new folder.
pub fn make(folder: &Path, name: &str) -> io::Result<()> {
    write_all(folder, FILES.iter().copied())?;
    write_all(folder, [("cpuinfo", cpuinfo()), ("sys/kernel/hostname", format!("{name}\n"))])?;
    ["1/fd", "1/task"].into_iter().try_for_each(|name| fs::create_dir(folder.join(name)))?;
    for name in ["self", "thread-self"] {
        symlink(Path::new(REAL_PROC).join(name), folder.join(name))?;
    }
    for (name, target) in [("1/cwd", "/"), ("1/exe", "/bin/sh"), ("1/net", "../net"), ("1/root", "/")] {
        symlink(target, folder.join(name))?;
    }
    // Scripts in containers write to the log in this way.
    [("1/fd/1", "output"), ("1/fd/2", "errors")]
        .into_iter()
        .try_for_each(|(name, file)| symlink(Path::new(SYSTEM).join(file), folder.join(name)))?;
    boot(folder, 0, EPOCH_NS)
}

/// Lists the mounts of a machine with an image: the path of each, and whether it is in memory and read-only.
pub fn list_mounts<'a>(folder: &Path, own: impl Iterator<Item = (&'a str, bool, bool)>) -> io::Result<()> {
    let of_kernel =
        [("/proc", "proc", "proc", "rw"), ("/sys", "sysfs", "sysfs", "ro"), ("/dev/shm", "tmpfs", "shm", "rw")];
    let own = [("/", false, false)].into_iter().chain(own).map(|(path, is_in_memory, is_read_only)| {
        let (kind, device) = if is_in_memory { ("tmpfs", "tmpfs") } else { ("ext4", "/dev/sda1") };
        (path, kind, device, if is_read_only { "ro" } else { "rw" })
    });
    let (mut mounts, mut details) = (String::new(), String::new());
    for (number, (path, kind, device, access)) in (1..).zip(own.chain(of_kernel)) {
        let path = path.replace('\\', "\\134").replace(' ', "\\040").replace('\t', "\\011").replace('\n', "\\012");
        let numbers = if kind == "ext4" { "8:1".to_owned() } else { format!("0:{number}") };
        mounts += &format!("{device} {path} {kind} {access} 0 0\n");
        details += &format!("{number} {} {numbers} / {path} {access} - {kind} {device} rw\n", u32::from(number > 1));
    }
    write_all(folder, [("mounts", &mounts[..]), ("1/mounts", &mounts), ("1/mountinfo", &details)])
}

/// Writes the files that tell one start of a machine from all others.
pub fn boot(folder: &Path, seed: u64, boot_time_ns: u64) -> io::Result<()> {
    let stat = format!(
        "cpu  0 0 0 0 0 0 0 0 0 0\ncpu0 0 0 0 0 0 0 0 0 0 0\nintr 0\nctxt 0\nbtime {}\nprocesses 1\n\
         procs_running 1\nprocs_blocked 0\n",
        boot_time_ns / 1_000_000_000
    );
    fs::write(folder.join("stat"), stat)?;
    fs::write(folder.join("sys/kernel/random/boot_id"), random::uuid(&mut Random::new(seed)))
}

fn cpuinfo() -> String {
    let features: Vec<_> = processor::features().filter_map(|(name, has)| has.then_some(name)).collect();
    format!(
        "processor\t: 0\nvendor_id\t: GenuineIntel\ncpu family\t: 6\nmodel\t\t: 63\nmodel name\t: simulated\n\
         stepping\t: 2\ncpu MHz\t\t: 3000.000\ncache size\t: 8192 KB\nphysical id\t: 0\nsiblings\t: 1\ncore id\t\t: 0\n\
         cpu cores\t: 1\nflags\t\t: fpu tsc cx8 cmov clflush mmx fxsr sse sse2 syscall nx rdtscp lm constant_tsc \
         nonstop_tsc {}\nbogomips\t: 6000.00\ncache_alignment\t: 64\n\n",
        features.join(" ")
    )
}
