//! Rewrites the files in `/sys` and `/proc` that count the CPUs, for machines that have several.

use std::{fs, io, os::unix::fs::symlink, path::Path};

use super::{SYNTHETIC_DIR, write_files};

/// Describes `count` cores in the `/sys` that all machines share.
pub fn write_sys(count: u32) -> io::Result<()> {
    let system = Path::new(SYNTHETIC_DIR).join("sys/devices/system");
    let list = format!("0-{}\n", count - 1);
    let mask = format!("{:x}\n", (1 << count) - 1);
    let lists = ["cpu/online", "cpu/possible", "cpu/present", "node/node0/cpulist"];
    write_files(&system, lists.map(|name| (name, &list)))?;
    write_files(&system, [("cpu/kernel_max", &format!("{}\n", count - 1)), ("node/node0/cpumap", &mask)])?;

    for cpu in 0..count {
        let directory = system.join(format!("cpu/cpu{cpu}"));
        let own = format!("{cpu}\n");
        let topology = [
            ("core_cpus_list", &own),
            ("core_id", &own),
            ("core_siblings", &mask),
            ("core_siblings_list", &list),
            ("physical_package_id", &"0\n".to_owned()),
            ("thread_siblings", &format!("{:x}\n", 1 << cpu)),
            ("thread_siblings_list", &own),
        ];
        write_files(&directory.join("topology"), topology)?;
        if cpu > 0 {
            symlink("../cpu0/cache", directory.join("cache"))?;
        }
    }
    Ok(())
}

/// Describes `count` cores in a machine's `/proc`, whose `stat` must list only the first.
pub fn write_proc(proc_dir: &Path, count: u32) -> io::Result<()> {
    let cpuinfo: String = (0..count).map(|cpu| super::proc::cpuinfo(cpu, count)).collect();
    let other_cpus: String = (1..count).map(|cpu| format!("cpu{cpu} 0 0 0 0 0 0 0 0 0 0\n")).collect();
    let stat = fs::read_to_string(proc_dir.join("stat"))?.replacen("intr ", &format!("{other_cpus}intr "), 1);
    write_files(proc_dir, [("cpuinfo", cpuinfo), ("stat", stat)])
}
