//! The logs of the machines: the output of programs, and the files that the system file names.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    fs::{self, File},
    io::{Read as _, Seek as _},
    os::unix::fs::{FileExt as _, MetadataExt as _},
    path::{Path, PathBuf},
    process::ExitStatus,
};

use harness::{
    Body,
    event::{Text, wildcard},
};
use machine::cluster::HostId;

use super::calls;
use crate::{
    facts::{
        Fact,
        excuse::{Cause, Excused},
        frozen::{self, FrozenText},
    },
    last_words::{self, CrashReport, CrashReports, LastWords, shown},
    run::core::{Core, LOOK, Phase, Stop, fail},
    runners::plain,
};

/// The words for `EROFS`, whose first letter differs among languages.
pub const READ_ONLY: &str = "ead-only file system";

/// The characters before an alarm that its message shows.
const BEFORE_ALARM: usize = 200;

/// The state of all logs.
#[derive(Default)]
pub struct Logs {
    /// For some nodes, the last time at which a line has named the error of a failed call.
    named_errors_ns: BTreeMap<usize, u64>,
    /// The size of the log of each machine.
    bytes: BTreeMap<usize, usize>,
    /// The log files, by machine and inode. An open file can be read to its end after a rotation.
    files: BTreeMap<(usize, u64), Followed>,
    /// The patterns that have matched a file, with their machines.
    found: BTreeSet<(usize, String)>,
    looked_ns: u64,
    /// The last lines of each node's log since its latest start.
    words: BTreeMap<usize, LastWords>,
    crashes: BTreeMap<usize, CrashReports>,
    refused: BTreeMap<usize, (u64, String)>,
    doubts_root: bool,
}

struct Followed {
    file: File,
    /// All bytes that were read from the file. `taken` is the length of those that were passed on as lines.
    seen: Vec<u8>,
    taken: usize,
}

impl Followed {
    /// Reads new bytes, until it has `most`. A program may have begun its log anew.
    fn read(&mut self, most: u64) {
        const COMPARED: usize = 4096;
        let length = self.seen.len().min(COMPARED);
        let is_same = |at: usize| {
            let mut now = vec![0; length];
            self.file.read_exact_at(&mut now, at as u64).is_ok() && now == self.seen[at..at + length]
        };
        if !(is_same(0) && is_same(self.seen.len() - length)) {
            (self.seen, self.taken) = (Vec::new(), 0);
            let _ = self.file.rewind();
        }
        let _ = (&self.file).take(most.saturating_sub(self.seen.len() as u64)).read_to_end(&mut self.seen);
    }
}

/// An error about a node, together with the line at the end of its log that probably names the cause.
#[derive(Debug)]
pub struct WithLogTail<E> {
    pub error: E,
    /// `None` if the log is empty.
    pub log_tail: Option<String>,
}

impl<E: fmt::Display> fmt::Display for WithLogTail<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.log_tail {
            Some(line) => write!(f, "{}; its log ends with `{line}`", self.error),
            None => self.error.fmt(f),
        }
    }
}

impl<E: FrozenText> FrozenText for WithLogTail<E> {
    fn frozen_text(&self) -> String {
        frozen::with_log_tail(&self.error.frozen_text(), self.log_tail.as_deref())
    }
}

impl Logs {
    /// Takes a line of the log of a machine, and looks for alarms in it.
    pub fn line(&mut self, core: &mut Core<'_>, host: usize, line: &str, at_ns: u64) -> Result<(), Stop> {
        *self.bytes.entry(host).or_default() += line.len() + 1;
        self.check_space(core, host, 0)?;
        if line.trim().is_empty() {
            return Ok(());
        }
        if line.contains(READ_ONLY) {
            self.refused.insert(host, (at_ns, shown(line)));
        }
        if core.machines.nodes().contains(&host) {
            self.words.entry(host).or_default().note(at_ns, line);
            self.crashes.entry(host).or_default().note(at_ns, line);
            self.doubts_root |= core.phase() < Phase::Work && last_words::names_root(line);
        }
        let alarm = core.system.alarms.iter().find_map(|alarm| Some((alarm, wildcard::find(alarm, line)?)));
        let names_error = core.machines.nodes().contains(&host) && calls::is_named(core, host, line);
        self.named_errors_ns.extend(names_error.then_some((host, at_ns)));
        if alarm.is_some() && names_error {
            core.excuse(Cause::FailedCall(Excused::Alarms), &[host]);
        }
        if alarm.is_none() || core.is_excused(host, Excused::Alarms) {
            // Steps wait for the lines of servers without their tabs.
            let is_of_test =
                core.system.test.is_some() && !(core.system.has_servers() && core.machines.nodes().contains(&host));
            let line = if is_of_test { plain(line) } else { shown(line) };
            core.record(host, at_ns, Body::Node(Fact::Log { line: Text::from(line) }));
        }
        if let Some((alarm, at)) = alarm {
            let near = &line[line.floor_char_boundary(at.saturating_sub(BEFORE_ALARM))..];
            let site = format!("{}: {}", core.kind(host), last_words::cause_with_files(line));
            core.fact(host, Fact::Alarm { text: Text::from(&alarm[..]), line: Text::from(shown(near)), site });
        }
        Ok(())
    }

    /// Forgets the last lines of a node whose program starts, because they say nothing about its next exit or crash.
    pub fn begin_anew(&mut self, node: usize) {
        self.words.remove(&node);
        self.crashes.remove(&node);
        self.refused.remove(&node);
    }

    /// Returns a fatal error that a node has logged some seconds before its last lines.
    pub fn earlier_fatal(&self, node: usize, now_ns: u64) -> Option<&str> {
        self.words.get(&node)?.earlier_fatal(now_ns)
    }

    /// The line of a node's log that `choose` finds among those just before now.
    pub fn reason(
        &mut self,
        core: &mut Core<'_>,
        node: usize,
        choose: fn(&LastWords) -> Option<String>,
    ) -> Result<Option<String>, Stop> {
        self.read_files(core, node, true)?;
        let words = self.words.entry(node).or_default();
        words.keep_if_recent(core.now_ns());
        Ok(choose(words))
    }

    /// The crash report of a runtime that explains why a node's program has ended with this status.
    pub fn crash_report(&self, node: usize, now_ns: u64, status: ExitStatus) -> Option<CrashReport> {
        self.crashes.get(&node)?.of_end(now_ns, status).cloned()
    }

    /// The report of a runtime that has ended one of the processes of a node.
    pub fn fatal_report(&self, node: usize) -> Option<&CrashReport> {
        self.crashes.get(&node)?.fatal()
    }

    /// Notes that the fatal crash report of a node has been checked, so that `fatal_report` does not return it again.
    pub fn settle_fatal_report(&mut self, node: usize) {
        self.crashes.entry(node).or_default().settle();
    }

    /// Returns the reason for an exit or a crash. The error of `report` replaces `reason` if the last lines of the log
    /// lack the beginning of the report, as they do for a long one.
    pub fn with_report(&self, node: usize, reason: Option<String>, report: Option<&CrashReport>) -> Option<String> {
        let Some(report) = report else { return reason };
        let is_whole = self.words.get(&node).is_some_and(|words| words.contains(&report.headline));
        reason.filter(|_| is_whole).or_else(|| Some(report.error().to_owned()))
    }

    /// Whether a line of a node has named the error of a failed call since a time.
    pub fn has_named_error(&self, node: usize, since_ns: u64) -> bool {
        self.named_errors_ns.get(&node).is_some_and(|at_ns| *at_ns >= since_ns)
    }

    /// Whether a node's program has printed a line since a time.
    pub fn has_printed_since(&self, node: usize, since_ns: u64) -> bool {
        self.words.get(&node).and_then(LastWords::last_ns).is_some_and(|at_ns| at_ns >= since_ns)
    }

    pub fn has_panic(&self, node: usize) -> bool {
        self.words.get(&node).is_some_and(LastWords::has_panic)
    }

    /// The reason why a program cannot be used, with the end of its log.
    pub fn with_last_words<E>(&self, node: usize, error: E) -> WithLogTail<E> {
        WithLogTail { error, log_tail: self.last_reason(node).map(|line| shown(&line)) }
    }

    /// The line at the end of a node's log that names a cause, or else the last one. A second line may follow.
    pub fn last_reason(&self, node: usize) -> Option<String> {
        let words = self.words.get(&node)?;
        words.reason().map(|reason| words.with_later_cause(reason))
    }

    /// The last line of a node about a write to a read-only directory, and its time.
    pub fn refused_write(&self, node: usize) -> Option<&(u64, String)> {
        self.refused.get(&node)
    }

    /// Whether a program has complained about being root, or about a permission, before the first fault.
    pub fn doubts_root(&self) -> bool {
        self.doubts_root
    }

    /// The patterns that have matched a file, with their nodes.
    pub fn found(&self) -> &BTreeSet<(usize, String)> {
        &self.found
    }

    pub fn has_printed(&self, node: usize) -> bool {
        self.bytes.contains_key(&node)
    }

    /// Ends the run if the logs are too large, together with the `unfinished` bytes of a machine.
    pub fn check_space(&self, core: &Core<'_>, host: usize, unfinished: usize) -> Result<(), Stop> {
        let all = &self.bytes;
        let space = core.system.limits.log_space;
        if (all.values().sum::<usize>() + unfinished) as u64 <= space.0 {
            return Ok(());
        }
        let most = all.iter().map(|(host, bytes)| (*bytes, *host)).chain([(unfinished, host)]).max();
        let name = core.name(most.map_or(host, |(_, host)| host));
        let remedy = "let it print less, or raise `log-space` in [run]";
        fail("log-space", format!("the logs need more than {space}: `{name}` has printed the most; {remedy}"))
    }

    /// Reads the new lines of all log files. With `is_end`, it does so at once, and takes unfinished lines, too.
    pub fn follow_files(&mut self, core: &mut Core<'_>, is_end: bool) -> Result<(), Stop> {
        let now_ns = core.cluster.now_ns();
        if !is_end && now_ns < self.looked_ns + LOOK.0 {
            return Ok(());
        }
        self.looked_ns = now_ns;
        core.machines.nodes().try_for_each(|node| self.read_files(core, node, is_end))
    }

    /// Reads the new lines of one machine's log files at once. With `is_end`, it takes unfinished lines, too.
    pub fn read_files(&mut self, core: &mut Core<'_>, node: usize, is_end: bool) -> Result<(), Stop> {
        self.open_files(core, node);
        let mut lines = Vec::new();
        let most = core.system.limits.log_space.0.saturating_add(1);
        for (_, log) in self.files.range_mut((node, 0)..(node + 1, 0)) {
            log.read(most);
            let new = &log.seen[log.taken..];
            let whole = new.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
            let end = if is_end || log.seen.len() as u64 == most { new.len() } else { whole };
            lines.extend(String::from_utf8_lossy(&new[..end]).lines().map(str::to_owned));
            log.taken += end;
        }
        let now_ns = core.cluster.now_ns();
        lines.iter().try_for_each(|line| self.line(core, node, line, now_ns))
    }

    /// Opens the log files of a machine again after its disk was replaced, as by a power loss. The lines that they
    /// already have count as known.
    pub fn reopen_files(&mut self, core: &Core<'_>, node: usize) {
        self.files.retain(|(known, _), _| *known != node);
        self.open_files(core, node);
        for (_, followed) in self.files.range_mut((node, 0)..(node + 1, 0)) {
            followed.read(core.system.limits.log_space.0);
            followed.taken = followed.seen.len();
        }
    }

    fn open_files(&mut self, core: &Core<'_>, node: usize) {
        for pattern in &core.system.nodes[node].logs {
            let real = core.cluster.real_path(node as HostId, Path::new(pattern.trim_start_matches("~/")));
            for path in real.map(|pattern| matching(&pattern)).unwrap_or_default() {
                let Some(inode) = path.metadata().ok().filter(fs::Metadata::is_file).map(|file| file.ino()) else {
                    continue;
                };
                self.found.insert((node, pattern.clone()));
                if !self.files.contains_key(&(node, inode))
                    && let Ok(file) = File::open(path)
                {
                    self.files.insert((node, inode), Followed { file, seen: Vec::new(), taken: 0 });
                }
            }
        }
    }

    /// Ends the run if a log file of the system file never existed. Its name is probably misspelt, and then its alarms
    /// were not seen.
    pub fn demand_files(&self, core: &Core<'_>) -> Result<(), Stop> {
        for (node, own) in core.system.nodes.iter().enumerate().filter(|(node, _)| !core.machines.is_absent(*node)) {
            if let Some(pattern) = own.logs.iter().find(|log| !self.found.contains(&(node, (*log).clone()))) {
                let remedy = "correct `logs`, or create the file in `setup`; it must be below /disk, /tmp or /run";
                return fail("log-files", format!("`{}` never had the file `{pattern}`; {remedy}", core.name(node)));
            }
        }
        Ok(())
    }
}

/// The paths that match a pattern, in order.
pub fn matching(pattern: &Path) -> Vec<PathBuf> {
    pattern.iter().fold(vec![PathBuf::new()], |folders, part| {
        let Some(part) = part.to_str().filter(|part| part.contains('*')) else {
            return folders.into_iter().map(|folder| folder.join(part)).collect();
        };
        let entries = folders.iter().flat_map(|folder| fs::read_dir(folder).into_iter().flatten().flatten());
        let matches = |entry: &fs::DirEntry| wildcard::matches(part, &entry.file_name().to_string_lossy());
        entries.filter(matches).map(|entry| entry.path()).collect::<BTreeSet<_>>().into_iter().collect()
    })
}
