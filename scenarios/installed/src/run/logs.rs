//! The logs of the machines: the output of programs, and the files that the system file names.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{Read as _, Seek as _},
    os::unix::fs::{FileExt as _, MetadataExt as _},
    path::{Path, PathBuf},
};

use harness::event::Text;
use machine::cluster::HostId;

use super::{
    Stop, World,
    world::{LOOK, Phase},
};
use crate::{facts::Fact, last_words};

/// The characters before an alarm that its message shows.
const BEFORE_ALARM: usize = 200;

/// The state of all logs.
#[derive(Default)]
pub struct Logs {
    /// The size of the log of each machine.
    bytes: BTreeMap<usize, usize>,
    /// The log files, by machine and inode. An open file can be read to its end after a rotation.
    files: BTreeMap<(usize, u64), Followed>,
    /// The patterns that have matched a file, with their machines.
    found: BTreeSet<(usize, String)>,
    looked_ns: u64,
}

struct Followed {
    file: File,
    /// All that was read, and the length of its finished lines.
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

impl World<'_> {
    /// A line of the log of a machine.
    pub fn log_line(&mut self, host: usize, line: &str, at_ns: u64) -> Result<(), Stop> {
        *self.logs.bytes.entry(host).or_default() += line.len() + 1;
        self.check_log_space(host, 0)?;
        if line.trim().is_empty() {
            return Ok(());
        }
        self.containers.note(host, line, at_ns);
        if let Some(server) = self.servers.get_mut(host) {
            server.words.note(at_ns, line);
            self.doubts_root |= self.phase < Phase::Work && last_words::names_root(line);
        }
        if host < self.servers.len() {
            self.survey_line(&last_words::shown(line));
        }
        // A program is right to complain about a damaged file.
        let is_damaged = self.servers.get(host).is_some_and(|server| server.is_damaged);
        let alarm = self.system.alarms.iter().find_map(|alarm| Some((alarm, find(alarm, line)?)));
        let Some((alarm, at)) = alarm.filter(|_| !is_damaged) else {
            self.fact_at(host, at_ns, Fact::Log { line: Text::from(last_words::shown(line)) });
            return Ok(());
        };
        let near = &line[line.floor_char_boundary(at.saturating_sub(BEFORE_ALARM))..];
        let site = format!("{}: {}", self.kind(host), last_words::cause(line));
        self.fact(host, Fact::Alarm { text: Text::from(&alarm[..]), line: Text::from(last_words::shown(near)), site });
        Ok(())
    }

    /// The machines with a program that have printed nothing.
    pub fn quiet_nodes(&self) -> Vec<usize> {
        self.settings.members().filter(|node| !self.logs.bytes.contains_key(node)).collect()
    }

    /// Ends the run if the logs are too large, together with the `unfinished` bytes of a machine.
    pub fn check_log_space(&self, host: usize, unfinished: usize) -> Result<(), Stop> {
        let (all, space) = (&self.logs.bytes, self.settings.log_space);
        if (all.values().sum::<usize>() + unfinished) as u64 <= space.0 {
            return Ok(());
        }
        let most = all.iter().map(|(host, bytes)| (*bytes, *host)).chain([(unfinished, host)]).max();
        let name = self.name(most.map_or(host, |(_, host)| host));
        let remedy = "let it print less, or raise `log-space` in [run]";
        Self::fail("log-space", format!("the logs need more than {space}: `{name}` has printed the most; {remedy}"))
    }

    /// Reads the new lines of all log files. With `is_end`, it does so at once, and takes unfinished lines, too.
    pub fn follow_log_files(&mut self, is_end: bool) -> Result<(), Stop> {
        let now_ns = self.cluster.now_ns();
        if !is_end && now_ns < self.logs.looked_ns + LOOK.0 {
            return Ok(());
        }
        self.logs.looked_ns = now_ns;
        (0..self.servers.len()).try_for_each(|node| self.read_log_files(node, is_end))
    }

    /// The same for one machine, at once.
    pub fn read_log_files(&mut self, node: usize, is_end: bool) -> Result<(), Stop> {
        self.open_log_files(node);
        let mut lines = Vec::new();
        let most = self.settings.log_space.0.saturating_add(1);
        for (_, log) in self.logs.files.range_mut((node, 0)..(node + 1, 0)) {
            log.read(most);
            let new = &log.seen[log.taken..];
            let whole = new.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
            let end = if is_end || log.seen.len() as u64 == most { new.len() } else { whole };
            lines.extend(String::from_utf8_lossy(&new[..end]).lines().map(str::to_owned));
            log.taken += end;
        }
        let now_ns = self.cluster.now_ns();
        lines.iter().try_for_each(|line| self.log_line(node, line, now_ns))
    }

    /// A machine has lost power. Its files are new ones, whose lines are known.
    pub fn reopen_log_files(&mut self, node: usize) {
        self.logs.files.retain(|(known, _), _| *known != node);
        self.open_log_files(node);
        for (_, followed) in self.logs.files.range_mut((node, 0)..(node + 1, 0)) {
            followed.read(self.settings.log_space.0);
            followed.taken = followed.seen.len();
        }
    }

    fn open_log_files(&mut self, node: usize) {
        for pattern in &self.settings.nodes[node].logs {
            let real = self.cluster.real_path(node as HostId, Path::new(pattern.trim_start_matches("~/")));
            for path in real.map(|pattern| matching(&pattern)).unwrap_or_default() {
                let Some(inode) = path.metadata().ok().filter(fs::Metadata::is_file).map(|file| file.ino()) else {
                    continue;
                };
                self.logs.found.insert((node, pattern.clone()));
                if !self.logs.files.contains_key(&(node, inode))
                    && let Ok(file) = File::open(path)
                {
                    self.logs.files.insert((node, inode), Followed { file, seen: Vec::new(), taken: 0 });
                }
            }
        }
    }

    /// A log file that never existed is probably misspelt, and then its alarms were not seen.
    pub fn demand_log_files(&self) -> Result<(), Stop> {
        for (node, settings) in self.settings.nodes.iter().enumerate().filter(|(_, node)| !node.is_absent) {
            if let Some(pattern) = settings.logs.iter().find(|log| !self.logs.found.contains(&(node, (*log).clone()))) {
                let remedy = "correct `logs`, or create the file in `setup`; it must be below /disk, /tmp or /run";
                return Self::fail(
                    "log-files",
                    format!("`{}` never had the file `{pattern}`; {remedy}", self.name(node)),
                );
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
        let matches = |entry: &fs::DirEntry| harness::event::path_matches(part, &entry.file_name().to_string_lossy());
        entries.filter(matches).map(|entry| entry.path()).collect::<BTreeSet<_>>().into_iter().collect()
    })
}

/// The place at which a line has a pattern, in which `*` stands for any text. The time grows as the line does.
fn find(pattern: &str, line: &str) -> Option<usize> {
    let (mut first, mut at) = (None, 0);
    for part in pattern.split('*').filter(|part| !part.is_empty()) {
        at += line[at..].find(part)?;
        first = first.or(Some(at));
        at += part.len();
    }
    first.or(Some(0))
}
