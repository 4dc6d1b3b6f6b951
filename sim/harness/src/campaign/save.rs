//! Saves a failure to disk: its plan with the recorded outcome, a text report, an HTML report, and a snapshot of the
//! simulated disks.
//!
//! Every file is first written under a temporary name and then renamed, so it is either complete or absent. Other
//! modules use [`write_atomically`] for their files, too.

use std::{
    fs::{File, Metadata, OpenOptions},
    io::{self, Read},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown},
    path::{Path, PathBuf},
};

use anyhow::Context;

use crate::{
    any::AnyPlan,
    campaign::{failure_text, overwrite::OutputKind},
    outcome::Outcome,
    plan::{Nanos, vocabulary::HAND_WRITTEN},
    pool::FinishedJob,
    report::{
        RunHistory,
        blame::Blame,
        page::{Others, Page},
    },
};

/// The extension of the temporary file that [`write_atomically`] fills before it renames it. A killed process can leave
/// such a file behind.
pub const PARTIAL_EXTENSION: &str = "partial";

/// The name of a failure's cut plan in a corpus.
pub const CUT_PLAN_FILE: &str = "cut.toml";

/// The paths of the files that were saved for a failure.
#[derive(Clone, Debug)]
pub struct FailureFiles {
    /// The plan, with its outcome in `[recorded]`.
    pub plan: PathBuf,
    /// The plan cut down to the suspected steps, if that fails too.
    pub cut: Option<PathBuf>,
    /// The generated plan, if `plan` has only its failing round.
    pub whole: Option<PathBuf>,
    /// The plan that the user should replay and shrink: the cut plan if its cause is confirmed, or else the original.
    pub shortest: PathBuf,
    /// The text report.
    pub report: PathBuf,
    /// The HTML report, unless the run collected no data for it.
    pub page: Option<PathBuf>,
    /// The snapshot of the simulated disks at the failure, if the `open` command can start the system from it.
    pub state: Option<PathBuf>,
    /// If the failure is a hang, the time to pass to `replay --stop-at`, so that a debugger sees it.
    pub hangs_at: Option<Nanos>,
}

impl FailureFiles {
    /// Removes all of these files.
    pub fn remove(self) -> anyhow::Result<()> {
        let optional = [self.cut, self.whole, self.page, self.state].into_iter().flatten();
        for path in [self.plan, self.report].into_iter().chain(optional) {
            replace_or_remove(path, None)?;
        }
        Ok(())
    }
}

/// Writes the plan, reports and disk snapshot of a failed run to `out_dir`, and creates that directory if necessary.
/// `build` identifies this build of Reenact, and is recorded in the plan.
///
/// The files are named after the plan's scenario, seed and defects. They replace only those of the same failure of the
/// same system. If another failure has the name, they get a number, as in `faults-7.2.toml`.
pub fn save_failure(out_dir: &Path, plan: &AnyPlan, done: &FinishedJob, build: &str) -> anyhow::Result<FailureFiles> {
    let FinishedJob { result, history, blame, .. } = done;
    let backend = plan.system.backend;
    std::fs::create_dir_all(out_dir).with_context(|| format!("cannot create the directory {}", out_dir.display()))?;

    let defects: String = plan.defects.iter().chain(&plan.test_defects).map(|defect| format!("-{defect}")).collect();
    // A recording run, which only observes the system to aim faults, can have the placeholder scenario `hand-written`.
    // That would be a misleading file name.
    let name = if plan.is_recording && plan.scenario == HAND_WRITTEN { "recording" } else { &plan.scenario };
    let _lock = DirectoryLock::acquire(out_dir);
    let usual_stem = format!("{name}-{}{defects}", plan.seed);
    let mut stem = usual_stem.clone();
    let mut number = 1;
    while names_another_failure(out_dir, &stem, plan, result) {
        number += 1;
        stem = format!("{usual_stem}.{number}");
    }
    let file = |extension: &str| out_dir.join(format!("{stem}.{extension}"));
    let page = history.as_ref().map(|_| file("html"));
    let state =
        ((result.state.is_some() || done.state_file.is_some()) && backend.can_open(plan)).then(|| file("state"));
    let hangs_at = backend.hangs_at_ns(result).map(|time_ns| {
        // `--stop-at` counts from the time at which the plan's steps began.
        let elapsed_ns = time_ns.saturating_sub(result.stats.began_ns);
        let whole_millis = elapsed_ns / Nanos::millis(1).0;
        Nanos::millis(whole_millis)
    });
    // With a prefix, patterns such as `faults-*.toml` match only the original.
    let [cut, whole] = [CUT_PREFIX, WHOLE_PREFIX].map(|prefix| out_dir.join(format!("{prefix}{stem}.toml")));
    for path in [&file("toml"), &cut, &whole] {
        OutputKind::Plan.require_replaceable(path)?;
    }
    if let Some(page) = &page {
        OutputKind::Page.require_replaceable(page)?;
    }
    let cut = save_cut_plan(cut, done, build)?;
    let shortest = cut.clone().filter(|_| result.guilty_step().is_some()).unwrap_or_else(|| file("toml"));
    let whole = replace_or_remove(whole, done.whole_plan.as_deref())?;
    let files = FailureFiles { plan: file("toml"), cut, whole, shortest, report: file("txt"), page, state, hangs_at };

    write_atomically(&files.plan, &plan.to_saved_text(result, build))?;
    write_atomically(&files.report, &failure_text::full_report_with_control(plan, done))?;
    if let (Some(page), Some(history)) = (&files.page, history) {
        let no_comparison_runs = Others::default();
        write_html(page, &files.plan, plan, result, history, &no_comparison_runs, blame.as_ref())?;
    }
    if let (Some(path), Some(state)) = (&files.state, &result.state) {
        copy_atomically(path, &mut state.as_bytes(), Readers::Owner)?;
    } else if let (Some(path), Some(state)) = (&files.state, &done.state_file)
        && !state.is_at(path)
    {
        copy_atomically(path, &mut state.open().context("cannot read the disks of the run")?, Readers::Owner)?;
        state.replace_with(path);
    }
    Ok(files)
}

/// Whether the files with this `stem` belong to another failure, or to another system. If the user has moved the plan
/// away, a plan that was derived from it decides.
fn names_another_failure(directory: &Path, stem: &str, plan: &AnyPlan, result: &Outcome) -> bool {
    let stems = [stem, &format!("{stem}.shrunk"), &format!("{CUT_PREFIX}{stem}"), &format!("{WHOLE_PREFIX}{stem}")];
    let mut paths = stems.into_iter().map(|stem| directory.join(format!("{stem}.toml")));
    let Some(path) = paths.find(|path| path.metadata().is_ok_and(|file| file.is_file() && file.len() > 0)) else {
        return false;
    };
    // A file of another kind shows that the directory is a mistake, which the caller reports.
    if OutputKind::Plan.require_replaceable(&path).is_err() {
        return false;
    }

    let typed = &plan.system.typed;
    let Some(saved) = text_files::read(&path).ok().and_then(|text| typed.parse(plan.system, &text).ok()) else {
        return true;
    };
    let is_same_failure = saved.recorded.as_ref().is_some_and(|recorded| {
        recorded.class == result.verdict.class && recorded.fingerprint == result.verdict.fingerprint
    });
    !is_same_failure || typed.identity(&saved) != typed.identity(plan)
}

/// Keeps two commands from choosing the same name in a directory.
struct DirectoryLock(File);

impl DirectoryLock {
    /// Returns `None` on a file system that cannot lock directories, where the failure must still be saved.
    fn acquire(directory: &Path) -> Option<Self> {
        let file = File::open(directory).ok()?;
        file.lock().ok()?;
        Some(Self(file))
    }
}

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        // Closing is not enough, because a forked child may share the descriptor.
        let _ = self.0.unlock();
    }
}

/// The beginning of the name of a cut plan that is saved beside its original.
const CUT_PREFIX: &str = "cut-";

/// The beginning of the name of a generated plan that is saved beside its failing round.
const WHOLE_PREFIX: &str = "whole-";

/// Returns the path of the original plan, if `path` is named like a cut plan.
pub fn uncut_plan_path(path: &Path) -> Option<PathBuf> {
    Some(path.with_file_name(path.file_name()?.to_str()?.strip_prefix(CUT_PREFIX)?))
}

/// Returns the path of the original plan, if `path` is named like a cut plan or a whole plan.
pub fn original_plan_path(path: &Path) -> Option<PathBuf> {
    uncut_plan_path(path).or_else(|| Some(path.with_file_name(path.file_name()?.to_str()?.strip_prefix(WHOLE_PREFIX)?)))
}

/// Writes a failure's cut plan to `path`, and returns that path. If it has none, removes that of an earlier failure.
pub fn save_cut_plan(path: PathBuf, done: &FinishedJob, build: &str) -> anyhow::Result<Option<PathBuf>> {
    replace_or_remove(path, done.cut.as_ref().map(|cut| cut.plan.to_saved_text(&cut.result, build)).as_deref())
}

/// Writes `text` to `path`, and returns that path. Without a text, removes the file if it exists.
fn replace_or_remove(path: PathBuf, text: Option<&str>) -> anyhow::Result<Option<PathBuf>> {
    if let Some(text) = text {
        write_atomically(&path, text)?;
        return Ok(Some(path));
    }
    if path.is_file() {
        std::fs::remove_file(&path).with_context(|| format!("cannot remove {}", path.display()))?;
    }
    Ok(None)
}

/// Creates or replaces a file atomically and durably. If writing fails, for example because the disk is full, the old
/// content remains. A replaced file keeps its mode, and its owner and group where that is permitted. Symbolic links are
/// followed, and pipes and devices are written directly.
pub fn write_atomically(path: &Path, text: &str) -> anyhow::Result<()> {
    copy_atomically(path, &mut text.as_bytes(), Readers::Usual)
}

/// The users that may read a file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Readers {
    /// Those that the umask allows, or that could read the replaced file.
    Usual,
    /// Only its owner. Disks need this, because secrets cannot be masked in them.
    Owner,
}

fn copy_atomically(path: &Path, content: &mut impl Read, readers: Readers) -> anyhow::Result<()> {
    let existing = path.metadata().ok();
    if existing.as_ref().is_some_and(|existing| !existing.is_file()) {
        let written = OpenOptions::new().write(true).open(path).and_then(|mut file| io::copy(content, &mut file));
        return written.map(drop).with_context(|| format!("cannot write {}", path.display()));
    }

    let path = &follow_links(path)?;
    let partial = path.with_extension(format!("{}.{PARTIAL_EXTENSION}", std::process::id()));
    let written =
        write_and_sync(&partial, content, existing.as_ref(), readers).and_then(|()| std::fs::rename(&partial, path));
    if written.is_err() {
        // Ignore a failed cleanup, so that the original error is reported.
        let _ = std::fs::remove_file(&partial);
    }
    written.with_context(|| format!("cannot write {}", path.display()))?;
    sync_parent_dir(path)
}

/// Unlike `canonicalize`, this also follows a link whose target does not exist yet.
fn follow_links(path: &Path) -> anyhow::Result<PathBuf> {
    /// The limit of Linux.
    const LINKS_MAX: usize = 40;

    let mut resolved = path.to_owned();
    for _ in 0..=LINKS_MAX {
        let Ok(target) = resolved.read_link() else { return Ok(resolved) };
        resolved = resolved.parent().unwrap_or(Path::new("")).join(target);
    }
    anyhow::bail!("cannot write {}: too many levels of symbolic links", path.display())
}

/// Writes a file that has the owner of the one that it `replaces`, and also its mode unless it must be private.
fn write_and_sync(
    path: &Path,
    content: &mut impl Read,
    replaces: Option<&Metadata>,
    readers: Readers,
) -> std::io::Result<()> {
    // The file stays private until it has its final mode.
    let initial_mode = if replaces.is_some() || readers == Readers::Owner { 0o600 } else { 0o666 };
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(initial_mode).open(path)?;
    if let Some(old) = replaces {
        // Only root can give a file away, and some file systems support neither owners nor modes.
        let _ = fchown(&file, Some(old.uid()), Some(old.gid())).or_else(|_| fchown(&file, None, Some(old.gid())));
        if readers == Readers::Usual {
            let _ = file.set_permissions(old.permissions());
        }
    }
    io::copy(content, &mut file)?;
    file.sync_all()
}

/// Syncs the directory that contains `path`, so that a newly created or renamed entry survives a power loss.
pub fn sync_parent_dir(path: &Path) -> anyhow::Result<()> {
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(dir).and_then(|dir| dir.sync_all()).with_context(|| format!("cannot sync {}", dir.display()))
}

/// Renders the HTML report of one run, and writes it to `out`. `plan_file` is the path of the saved plan, for the
/// commands that the report suggests. `others` holds the runs of variations of the plan, and `blame` the result of its
/// run without faults.
pub fn write_html(
    out: &Path,
    plan_file: &Path,
    plan: &AnyPlan,
    result: &Outcome,
    history: &RunHistory,
    others: &Others,
    blame: Option<&Blame>,
) -> anyhow::Result<()> {
    let commands = failure_text::replay_and_shrink_commands(plan.system, plan_file);
    let page = Page { plan, result, history, build: &crate::version::build_id(), commands: &commands, others, blame };
    write_atomically(out, &page.html())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn atomic_write_does_not_replace_links_or_devices() {
        let dir = tempfile::tempdir().expect("a temporary folder");
        let file = dir.path().join("file");
        let link = dir.path().join("link");
        std::fs::write(&file, "before").expect("the folder is writable");
        std::os::unix::fs::symlink(&file, &link).expect("the folder is writable");
        write_atomically(&link, "after").expect("the link leads to a writable file");
        assert!(link.is_symlink());
        assert_eq!(std::fs::read_to_string(&file).expect("the file exists"), "after");
        write_atomically(Path::new("/dev/null"), "text").expect("the device accepts any text");
        assert!(!Path::new("/dev/null").is_file());

        std::fs::remove_file(&file).expect("the file exists");
        write_atomically(&link, "new").expect("the link leads to a writable directory");
        assert!(link.is_symlink() && file.is_file());
    }

    #[test]
    fn a_replaced_file_keeps_its_mode_and_owner() {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        // This works only for root.
        let _ = std::os::unix::fs::chown(&file, Some(1), Some(2));
        let attributes = || file.path().metadata().map(|it| (it.mode(), it.uid(), it.gid())).expect("the file exists");
        for mode in [0o600, 0o664, 0o750] {
            let permissions = std::os::unix::fs::PermissionsExt::from_mode(mode);
            std::fs::set_permissions(&file, permissions).expect("the file is ours");
            let before = attributes();
            write_atomically(file.path(), "text").expect("the directory is writable");
            assert_eq!(attributes(), before);
        }
    }
}
