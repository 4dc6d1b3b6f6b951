//! Writes the files of a failure: its plan with the recorded outcome, a report as text, a page that
//! explains it, and the state in which the run failed.
//!
//! Every file is written under another name first and then renamed, so that it is either complete
//! or absent.

use std::{
    fs::{File, OpenOptions},
    io::Write,
    path::{Path, PathBuf},
};

use anyhow::Context;

use crate::{
    any::AnyPlan,
    cli::{campaign::pool::Done, output::any_failure, report},
    plan::{Nanos, vocabulary::HAND_WRITTEN},
    report::page::Others,
};

/// The extension of a file that is still being written.
pub const PARTIAL: &str = "partial";

/// The files of a failure.
#[derive(Clone, Debug)]
pub struct FailureFiles {
    /// The plan, with `[recorded]`.
    pub plan: PathBuf,
    /// The report as text.
    pub report: PathBuf,
    /// The page, unless the run gave no data for it.
    pub page: Option<PathBuf>,
    /// The state in which the run failed, if the system can start from it.
    pub state: Option<PathBuf>,
    /// The time for `replay --stop-at`, if the failure is a hang.
    pub hangs_at: Option<Nanos>,
}

/// Writes the files of a failure to a directory, and creates the directory if necessary. Files of the same plan are
/// replaced.
pub fn keep(out: &Path, plan: &AnyPlan, done: &Done, build: &str) -> anyhow::Result<FailureFiles> {
    let Done { result, history, blame, .. } = done;
    std::fs::create_dir_all(out).with_context(|| format!("cannot create the directory {}", out.display()))?;
    let defects: String = plan.defects.iter().chain(&plan.test_defects).map(|defect| format!("-{defect}")).collect();
    let name = if plan.is_recording && plan.scenario == HAND_WRITTEN { "recording" } else { &plan.scenario };
    let stem = format!("{name}-{}{defects}", plan.seed);
    let file = |extension: &str| out.join(format!("{stem}.{extension}"));
    let page = history.as_ref().map(|_| file("html"));
    let state = result.state.as_ref().filter(|_| plan.system.backend.can_open(plan)).map(|_| file("state"));
    let since_steps = |ns: u64| Nanos::millis(ns.saturating_sub(result.stats.began_ns) / Nanos::millis(1).0);
    let hangs_at = plan.system.backend.hangs_at_ns(result).map(since_steps);
    let kept = FailureFiles { plan: file("toml"), report: file("txt"), page, state, hangs_at };
    write(&kept.plan, &plan.kept(result, build))?;
    write(&kept.report, &any_failure::blamed_report(plan, done))?;
    if let (Some(page), Some(history)) = (&kept.page, history) {
        report::write(page, &kept.plan, plan, result, history, &Others::default(), blame.as_ref())?;
    }
    if let (Some(path), Some(state)) = (&kept.state, &result.state) {
        write(path, state)?;
    }
    Ok(kept)
}

/// Replaces a file as a whole. If that fails, for example because the disk is full, the old content
/// stays. Links are followed. Pipes and devices are written directly.
pub fn write(path: &Path, text: &str) -> anyhow::Result<()> {
    let target = std::fs::canonicalize(path);
    let path = target.as_deref().unwrap_or(path);
    if path.metadata().is_ok_and(|existing| !existing.is_file()) {
        let written = OpenOptions::new().write(true).open(path).and_then(|mut file| file.write_all(text.as_bytes()));
        return written.with_context(|| format!("cannot write {}", path.display()));
    }
    let partial = path.with_extension(format!("{}.{PARTIAL}", std::process::id()));
    let written = File::create(&partial)
        .and_then(|mut file| {
            file.write_all(text.as_bytes())?;
            file.sync_all()
        })
        .and_then(|()| std::fs::rename(&partial, path));
    if written.is_err() {
        // The error of the write is the one to report.
        let _ = std::fs::remove_file(&partial);
    }
    written.with_context(|| format!("cannot write {}", path.display()))?;
    sync_folder_of(path)
}

/// Makes the name of a new file durable.
pub fn sync_folder_of(path: &Path) -> anyhow::Result<()> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(folder).and_then(|folder| folder.sync_all()).with_context(|| format!("cannot sync {}", folder.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_keeps_links_and_devices() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let file = folder.path().join("file");
        let link = folder.path().join("link");
        std::fs::write(&file, "before").expect("the folder is writable");
        std::os::unix::fs::symlink(&file, &link).expect("the folder is writable");
        write(&link, "after").expect("the link leads to a writable file");
        assert!(link.is_symlink());
        assert_eq!(std::fs::read_to_string(&file).expect("the file exists"), "after");
        write(Path::new("/dev/null"), "text").expect("the device accepts any text");
        assert!(!Path::new("/dev/null").is_file());
    }
}
