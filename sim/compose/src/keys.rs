//! Lists all service keys, and says whether Reenact supports, ignores or refuses each one.

/// The remedy for things that only Compose can read.
pub const FLATTEN: &str = "`docker compose config > whole.yaml` writes a file without it";

/// The use of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Use {
    /// It works as in Compose.
    Read,
    /// It has no effect, and the system works without it.
    Ignored,
    /// The system would work differently without it. The text has the reason and the remedy.
    Refused(&'static str),
}

/// The keys of a service, with spaces between those of one use.
pub const KEYS: &[(&str, Use)] = &[
    (
        "build command configs container_name depends_on deploy domainname entrypoint env_file environment expose \
         extends extra_hosts group_add healthcheck hostname image links network_mode networks profiles restart scale \
         secrets stdin_open stop_grace_period stop_signal tmpfs tty user volumes working_dir",
        Use::Read,
    ),
    (
        "annotations attach blkio_config cap_add cap_drop cgroup cgroup_parent cpu_count cpu_percent cpu_period \
         cpu_quota cpu_rt_period cpu_rt_runtime cpu_shares cpus cpuset credential_spec develop device_cgroup_rules dns \
         dns_opt dns_search init ipc isolation label_file labels logging mac_address mem_limit mem_reservation \
         mem_swappiness memswap_limit oom_kill_disable oom_score_adj pid pids_limit platform ports privileged \
         pull_policy pull_refresh_after read_only runtime security_opt shm_size \
         storage_opt sysctls ulimits userns_mode uts",
        Use::Ignored,
    ),
    ("volumes_from", Use::Refused("name the volumes in `volumes` of both services")),
    ("post_start pre_start pre_stop", Use::Refused("run the command in the entry point, or in a service of its own")),
    ("devices gpus", Use::Refused("simulated machines have no devices; remove the key")),
    (
        "external_links models provider use_api_socket",
        Use::Refused("simulated machines reach nothing outside; make it a service with an image"),
    ),
];

/// The use of a key. `None` if Compose does not know it.
pub fn use_of(key: &str) -> Option<Use> {
    let own = key.starts_with("x-").then_some(Use::Read);
    own.or_else(|| KEYS.iter().find(|(keys, _)| keys.split(' ').any(|known| known == key)).map(|(_, used)| *used))
}
