//! Builds the machines' `/sys`, which describes one CPU, one NUMA node, one disk and two network interfaces.

use std::{fs, io, os::unix::fs::symlink, path::Path};

use super::write_files;

/// The fixed files in `/sys`, grouped by directory. Each file has a relative path, and contents without the final
/// newline.
const FILES_BY_DIRECTORY: &[(&str, &[(&str, &str)])] = &[
    (
        "devices/system/cpu",
        &[("kernel_max", "0"), ("offline", ""), ("online", "0"), ("possible", "0"), ("present", "0")],
    ),
    (
        "devices/system/cpu/cpu0/topology",
        &[
            ("core_cpus_list", "0"),
            ("core_id", "0"),
            ("core_siblings", "1"),
            ("core_siblings_list", "0"),
            ("physical_package_id", "0"),
            ("thread_siblings", "1"),
            ("thread_siblings_list", "0"),
        ],
    ),
    ("devices/system/node", &[("online", "0"), ("possible", "0"), ("node0/cpulist", "0"), ("node0/cpumap", "1")]),
    (
        "devices/system/node/node0",
        &[("distance", "10"), ("meminfo", "Node 0 MemTotal:        8388608 kB\nNode 0 MemFree:         6291456 kB")],
    ),
    ("devices/system/clocksource/clocksource0", &[("available_clocksource", "tsc"), ("current_clocksource", "tsc")]),
    (
        "kernel/mm/transparent_hugepage",
        &[
            ("defrag", "always defer madvise [never]"),
            ("enabled", "always madvise [never]"),
            ("hpage_pmd_size", "2097152"),
        ],
    ),
    ("block/sda", &[("dev", "8:0"), ("stat", "0 0 0 0 0 0 0 0 0 0 0"), ("sda1/dev", "8:1"), ("sda1/partition", "1")]),
    (
        "block/sda/queue",
        &[
            ("logical_block_size", "512"),
            ("physical_block_size", "4096"),
            ("read_ahead_kb", "128"),
            ("rotational", "0"),
        ],
    ),
    ("class/net/lo", &[("ifindex", "1"), ("mtu", "65536"), ("operstate", "unknown"), ("type", "772")]),
    ("class/net/eth0", &[("ifindex", "2"), ("mtu", "1500"), ("operstate", "up"), ("type", "1")]),
];

/// The files that describe each CPU cache, in the order of the values in [`CPU_CACHES`].
const CACHE_FILE_NAMES: [&str; 5] = ["level", "type", "size", "ways_of_associativity", "number_of_sets"];

/// The level, type, size, associativity and number of sets of each CPU cache. They match what `cpuid` reports.
const CPU_CACHES: [[&str; 5]; 4] = [
    ["1", "Data", "32K", "8", "64"],
    ["1", "Instruction", "32K", "8", "64"],
    ["2", "Unified", "256K", "8", "512"],
    ["3", "Unified", "8192K", "16", "8192"],
];

/// Creates the contents of `/sys` in the new directory `sys_dir`.
pub fn build(sys_dir: &Path) -> io::Result<()> {
    let with_newline = |(name, text): (&'static str, &str)| (name, format!("{text}\n"));
    for (directory, files) in FILES_BY_DIRECTORY {
        write_files(&sys_dir.join(directory), files.iter().copied().map(with_newline))?;
    }

    let common_cache_files = [("coherency_line_size", "64"), ("shared_cpu_list", "0"), ("shared_cpu_map", "1")];
    for (index, values) in CPU_CACHES.into_iter().enumerate() {
        let files = CACHE_FILE_NAMES.into_iter().zip(values).chain(common_cache_files);
        write_files(&sys_dir.join(format!("devices/system/cpu/cpu0/cache/index{index}")), files.map(with_newline))?;
    }

    for directory in ["dev/block", "fs/cgroup"] {
        fs::create_dir_all(sys_dir.join(directory))?;
    }
    symlink("../../block/sda/sda1", sys_dir.join("dev/block/8:1"))
}
