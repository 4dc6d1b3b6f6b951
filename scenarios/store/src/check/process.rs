//! Checkers of panics, exits, disk errors and memory.

mod caches_keep_their_limits;
mod durable_before_deleted;
mod engine_work_has_reasons;
mod errors_match_faults;
mod failed_log_ends_process;
mod files_durable_before_use;
mod no_crash_loop;
mod no_panic;

pub use caches_keep_their_limits::CACHES_KEEP_THEIR_LIMITS;
pub use durable_before_deleted::DURABLE_BEFORE_DELETED;
pub use engine_work_has_reasons::ENGINE_WORK_HAS_REASONS;
pub use errors_match_faults::ERRORS_MATCH_FAULTS;
pub use failed_log_ends_process::FAILED_LOG_ENDS_PROCESS;
pub use files_durable_before_use::FILES_DURABLE_BEFORE_USE;
pub use no_crash_loop::NO_CRASH_LOOP;
pub use no_panic::NO_PANIC;

/// The source file of a panic location. Line and column are left out, because they change with
/// every edit. The path of a library has no version and no local directory.
fn file_of(location: &str) -> String {
    let file = location.split(".rs:").next().unwrap_or(location);
    let Some((_, library)) = file.split_once("registry/src/") else { return file.to_owned() };
    let path = library.split_once('/').map_or(library, |(_, path)| path);
    match path.split_once('/') {
        Some((name, path)) => {
            let name = name.rsplit_once('-').filter(|(_, version)| version.starts_with(|c: char| c.is_ascii_digit()));
            format!("{}/{path}", name.map_or("library", |(name, _)| name))
        }
        None => path.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_location_is_the_same_on_every_machine() {
        assert_eq!(file_of("node/src/store/apply.rs:12:3"), "node/src/store/apply");
        let library = "/home/x/.cargo/registry/src/index.crates.io-1949cf8c6b5b557f/raft-0.7.0/src/raft_log.rs:300:13";
        assert_eq!(file_of(library), "raft/src/raft_log");
    }
}
