//! Decides whether a command may replace an existing file.
//!
//! A swapped argument must not destroy a system file, a history or a script. Inputs can be anything, so the rule lists
//! what may be replaced: an empty file, a pipe or device, or earlier output of the same kind. Only the contents decide,
//! so links and other spellings of a path make no difference.

use std::{
    fs::{File, Metadata},
    io::{self, Read as _},
    os::{fd::AsFd as _, unix::fs::MetadataExt as _},
    path::Path,
};

use crate::error::Refused;

/// Traces can have gigabytes, and this is enough to get past the comment at the top of a shrunk plan.
const HEAD_BYTES: u64 = 1 << 20;

/// The beginning of every HTML report of every release.
const PAGE_START: &str = "<!DOCTYPE html><html lang=\"en\"><head><meta charset=\"utf-8\"><meta name=\"viewport\" \
                          content=\"width=device-width, initial-scale=1\"><meta http-equiv=\"Content-Security-Policy\" \
                          content=\"default-src 'none'; img-src data:;";

const XML_DECLARATION: &str = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n";

/// A kind of file that commands write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutputKind {
    /// A plan, also a hand-written one.
    Plan,
    /// One of Reenact's HTML reports.
    Page,
    /// The trace of `replay --record`.
    Trace,
    /// A JUnit file from any tool.
    Junit,
    /// The baseline of `fuzz`.
    Baseline,
    /// The results of `defects`.
    DefectResults,
    /// An LCOV file from any tool.
    Lcov,
}

impl OutputKind {
    /// Checks that a file of this kind can be written to `path`, and destroys nothing else there. `flag` is the option
    /// that chose the path.
    pub fn check_destination(self, flag: &str, path: &Path) -> Result<(), Refused> {
        out_file(flag, path)?;
        self.check_replaceable(flag, path)
    }

    /// Like [`Self::check_destination`], but for a path whose directory need not exist yet.
    pub fn check_replaceable(self, flag: &str, path: &Path) -> Result<(), Refused> {
        self.require_replaceable(path).map_err(|why| Refused(format!("{flag}: {why}; name another path, or remove it")))
    }

    /// Fails if writing to `path` would destroy a file of another kind.
    pub(crate) fn require_replaceable(self, path: &Path) -> anyhow::Result<()> {
        let Ok(existing) = path.metadata() else { return Ok(()) };
        if !existing.is_file() || existing.len() == 0 || is_own_output_stream(&existing) {
            return Ok(());
        }
        // A custom system's trace can have any format.
        if self == Self::Trace && path.canonicalize()?.extension().is_some_and(|extension| extension == "trace") {
            return Ok(());
        }

        let mut head = Vec::new();
        File::open(path)
            .and_then(|file| file.take(HEAD_BYTES).read_to_end(&mut head))
            .map_err(|error| anyhow::anyhow!("cannot read {} before replacing it: {error}", path.display()))?;
        anyhow::ensure!(
            self.matches(&text_files::decode_lossy(&head)),
            "{} exists and is not {}",
            path.display(),
            self.description()
        );
        Ok(())
    }

    /// Whether a file that begins with `head` is of this kind, even if it is truncated.
    fn matches(self, head: &str) -> bool {
        let head = head.trim_start();
        let begins = |start: &str| head.starts_with(start) || start.starts_with(head);
        let first_key = || head.lines().map(str::trim).find(|line| !line.is_empty() && !line.starts_with('#'));
        match self {
            Self::Plan => first_key() == Some("reenact = 1") || crate::plan::is_plan(head),
            Self::Page => begins(PAGE_START),
            Self::Trace => is_trace(head),
            Self::Junit => {
                let root = head.split('<').skip(1).find(|tag| !tag.starts_with(['?', '!']));
                let is_junit = head.starts_with('<') && root.is_some_and(|tag| tag.starts_with("testsuite"));
                is_junit || begins(&format!("{XML_DECLARATION}<testsuite"))
            }
            Self::Baseline => {
                begins("# The runs that report each fact") || crate::fact_shares::FactShares::parse(head).is_ok()
            }
            Self::DefectResults => {
                let key = head.strip_prefix('{').unwrap_or_default().trim_start();
                key.starts_with("\"reenact_defects\"") || key.starts_with("\"zoo\"")
            }
            Self::Lcov => begins("SF:") || begins("TN:"),
        }
    }

    fn description(self) -> &'static str {
        match self {
            Self::Plan => "a plan",
            Self::Page => "an HTML report from Reenact",
            Self::Trace => "a trace",
            Self::Junit => "a JUnit file",
            Self::Baseline => "a baseline",
            Self::DefectResults => "a result of `defects`",
            Self::Lcov => "an LCOV file",
        }
    }
}

/// Whether a text begins like the trace of one of the simulators.
fn is_trace(head: &str) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_time = |text: &str| match text.split_once('.') {
        Some((seconds, nanos)) => is_number(seconds) && is_number(nanos) && nanos.len() == 9,
        None => text.strip_suffix("ns").is_some_and(is_number),
    };
    let mut words = head.split_whitespace();
    let first = words.next().unwrap_or_default();
    let second = words.next().unwrap_or_default();

    let is_from_rust = first.strip_prefix('#').is_some_and(is_number) && is_time(second);
    let is_from_cluster = is_time(first);
    let is_from_library = first == "thread" && second.strip_suffix(':').is_some_and(is_number);
    is_from_rust || is_from_cluster || is_from_library
}

/// Whether standard output or standard error is redirected to this file, so that `/dev/stdout` resolves to it.
fn is_own_output_stream(file: &Metadata) -> bool {
    [io::stdout().as_fd(), io::stderr().as_fd()].into_iter().any(|stream| {
        let metadata = stream.try_clone_to_owned().and_then(|stream| File::from(stream).metadata());
        metadata.is_ok_and(|stream| stream.dev() == file.dev() && stream.ino() == file.ino())
    })
}

/// Checks that an output file can be written or created. `flag` is the option that named it, for the error message.
pub fn out_file(flag: &str, path: &Path) -> Result<(), Refused> {
    if path.is_dir() {
        return Err(Refused(format!("{flag}: {} is a directory; name a file in it", path.display())));
    }
    if path.exists() {
        return check_writable(flag, path);
    }
    let directory = path.parent().filter(|directory| !directory.as_os_str().is_empty()).unwrap_or(Path::new("."));
    if !directory.is_dir() {
        return Err(Refused(format!("{flag}: the directory {} does not exist; create it first", directory.display())));
    }
    check_writable(flag, directory)
}

/// Checks that an output directory can be written or created. `flag` is the option that named it, for the error
/// message.
pub fn out_folder(flag: &str, path: &Path) -> Result<(), Refused> {
    let existing = path.ancestors().find(|directory| directory.exists()).unwrap_or(Path::new("."));
    if !existing.is_dir() {
        return Err(Refused(format!("{flag}: {} is not a directory; name another one", existing.display())));
    }
    check_writable(flag, existing)
}

/// Checks that this process may write to an existing file or directory. `flag` is the option that named it, for the
/// error message.
fn check_writable(flag: &str, path: &Path) -> Result<(), Refused> {
    rustix::fs::access(path, rustix::fs::Access::WRITE_OK)
        .map_err(|error| Refused(format!("{flag}: cannot write to {}: {error}; name another path", path.display())))
}

#[cfg(test)]
mod tests {
    use super::{OutputKind::*, *};

    const KINDS: [OutputKind; 7] = [Plan, Page, Trace, Junit, Baseline, DefectResults, Lcov];

    fn kinds_matching(text: &str) -> Vec<OutputKind> {
        KINDS.into_iter().filter(|kind| kind.matches(text)).collect()
    }

    #[test]
    fn whole_or_truncated_output_matches_only_its_own_kind() {
        let page = crate::report::page::document("title", &maud::html! {}).into_string();
        for (kind, text) in [
            (Plan, "# safety: durable\n\nreenact = 1\nsystem = '''\n[node"),
            (Plan, "seed = '1'\nreenact=1\n"),
            (Page, &page),
            (Page, &page[..40]),
            (Trace, "#1 0.000000000 pd spawned"),
            (Trace, "0.000001000 db sh 2: execve"),
            (Trace, "thread 0: brk = 0 at 7"),
            (Junit, "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<tests"),
            (Junit, "<?xml version='1.0'?><!-- pytest --><testsuite name='a'/>"),
            (Baseline, "tests = 'store'\nruns = 1\n[facts]\na = [1, 0, 0, 0]\n"),
            (DefectResults, "{\n  \"zoo\": 1,\n  \"sec"),
            (Lcov, "SF:main.c\nFN:1,ma"),
        ] {
            assert_eq!(kinds_matching(text), [kind], "{text}");
        }
    }

    #[test]
    fn inputs_match_no_kind() {
        for text in [
            "[node.db]\ncommand = '''\nreenact = 1\n'''\n",
            "services:\n  db:\n    image: redis\nx-reenact: {}\n",
            "{\"reenact_events\":2}\n",
            "{:process 0, :type :invoke, :f :read}\n",
            "INFO  jepsen.util - 0\t:invoke\t:read\tnil\n",
            "#!/bin/sh\necho '<testsuite/>'\n",
            "#1 is the first step\n",
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<project><testsuite/></project>",
            "<!DOCTYPE html><html lang=\"en\"><head><title>Shop</title>",
            "\u{7f}ELF\u{2}",
        ] {
            assert_eq!(kinds_matching(text), [], "{text}");
        }
    }
}
