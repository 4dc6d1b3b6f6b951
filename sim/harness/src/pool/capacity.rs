//! Chooses the default number of workers from the host's CPUs and memory.

use std::path::Path;

use super::WORKER_MEMORY_BYTES_MAX;

/// Returns one worker for each CPU, but no more than fit into the available memory.
pub fn default_workers() -> usize {
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    workers_within(cpus, available_bytes(&|path| std::fs::read_to_string(path).ok()))
}

fn workers_within(cpus: usize, bytes: Option<u64>) -> usize {
    bytes.map_or(cpus, |bytes| cpus.min((bytes / WORKER_MEMORY_BYTES_MAX) as usize)).max(1)
}

/// Returns the host's available memory, or the lowest limit of this process's control groups if that is less.
fn available_bytes(read: &dyn Fn(&Path) -> Option<String>) -> Option<u64> {
    let meminfo = read(Path::new("/proc/meminfo")).unwrap_or_default();
    let kibibytes = meminfo.lines().find_map(|line| line.strip_prefix("MemAvailable:")?.strip_suffix("kB"));
    let mut limits =
        Vec::from_iter(kibibytes.and_then(|text| text.trim().parse::<u64>().ok()).map(|count| count << 10));

    for line in read(Path::new("/proc/self/cgroup")).unwrap_or_default().lines() {
        let (root, file, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", group] => ("/sys/fs/cgroup", "memory.max", group),
            [_, "memory", group] => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes", group),
            _ => continue,
        };
        // A container may see its own group as the root.
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            limits
                .extend(read(&Path::new(root).join(group).join(file)).and_then(|text| text.trim().parse::<u64>().ok()));
        }
    }
    limits.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workers_fit_into_the_memory_of_the_host_and_of_a_container() {
        let host = ("/proc/meminfo", "MemTotal: 9 kB\nMemAvailable:    4194304 kB\n");
        let (new, old) = (("/proc/self/cgroup", "0::/a/b\n"), ("/proc/self/cgroup", "3:cpu:/x\n2:memory:/a\n"));
        for (files, workers) in [
            (&[][..], 64),
            (&[host], 8),
            (&[host, new, ("/sys/fs/cgroup/a/b/memory.max", "max\n")], 8),
            (&[host, new, ("/sys/fs/cgroup/a/memory.max", "1073741824\n")], 2),
            (&[host, old, ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "1000\n")], 1),
        ] {
            let read = |path: &Path| files.iter().find(|(name, _)| path == Path::new(name)).map(|it| it.1.to_owned());
            assert_eq!(workers_within(64, available_bytes(&read)), workers, "{files:?}");
        }
    }
}
