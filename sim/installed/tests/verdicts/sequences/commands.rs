//! Runs the commands of a sequence, and checks their results.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use harness::Stream;
use serde_json::Value;

use super::project::{Edit, Project, SECRET};
use crate::{folder::Folder, wording};

/// The seeds of one command. It gets half of them if all would fail, since a failure costs three runs.
const SEEDS: u64 = 8;

/// The plan of the first failure.
const KEPT: &str = "target/regressions/bug.toml";

const JUNIT: &str = "target/junit.xml";

/// A claim that the bug is gone is wrong if so many passes have a smaller chance than this.
const LUCK_MIN: f64 = 0.001;

/// A right answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Judged {
    /// It has seen the bug.
    Red,
    /// The bug is fixed, and it passes.
    Green,
    /// It says that it proves nothing.
    Unsure,
    /// The bug is there, but it may have missed it by chance.
    Missed,
}

pub struct Session {
    project: Project,
    folder: Folder,
    /// The files as they were when the bug was found.
    old: Folder,
    next_seed: u64,
    /// Whether any file has been written since the bug was found.
    is_edited: bool,
    is_shrunk: bool,
    pub answers: Vec<(&'static str, Judged)>,
    /// The first wrong answer.
    pub wrong: Option<String>,
    pub log: String,
}

impl Session {
    pub fn new(project: Project, next_seed: u64) -> Self {
        let (folder, old, log) = (Folder::new("").explaining(), Folder::new(""), format!("{project:?}\n"));
        project.write(&folder);
        project.write(&old);
        fs::create_dir_all(folder.path("target")).expect("the folder is writable");
        let answers = Vec::new();
        Self { project, folder, old, next_seed, is_edited: false, is_shrunk: false, answers, wrong: None, log }
    }

    pub fn edit(&mut self, edit: Edit) {
        self.log += &format!("edit: {edit:?}\n");
        self.project.edit(edit);
        self.project.write(&self.folder);
        self.is_edited = true;
    }

    /// Runs a campaign until it has the bug, and keeps a plan of it as a regression test.
    pub fn find_the_bug(&mut self) {
        for _ in 0..10 {
            self.fuzz(false);
            if let Some(plan) = self.plans_of_corpus().first() {
                self.folder.write(KEPT, &fs::read_to_string(plan).expect("the plan is text"));
                return;
            }
        }
        self.is_wrong("no campaign finds the bug");
    }

    pub fn any_command(&mut self, stream: &mut Stream) {
        match stream.range(0..=9) {
            0 => self.search(),
            1 | 2 => self.regression(stream.ratio(1, 2)),
            3 | 4 => self.confirm(),
            5 | 6 => self.fuzz(stream.ratio(1, 2)),
            7 => self.shards(stream.ratio(1, 2)),
            8 => self.interrupted_campaign(if stream.ratio(1, 2) { "-INT" } else { "-KILL" }),
            _ => self.shrink(),
        }
        if stream.ratio(1, 3) {
            self.prune();
        }
    }

    fn search(&mut self) {
        let line = format!("run {} --seeds {} --junit {JUNIT}", self.project.file(), self.seeds());
        let (status, _) = self.run(&line);
        self.judge_search("run", status);
    }

    fn regression(&mut self, has_seeds: bool) {
        let seeds = if has_seeds { " --seeds 1..2" } else { "" };
        let (status, _) = self.run(&format!("replay target/regressions --system {}{seeds}", self.project.file()));
        let is_certain = self.project.one_in == 1 || self.project.is_blind() || !self.is_edited;
        if status == 0 && self.project.has_bug() && is_certain {
            self.is_wrong("a regression test passes, although its bug is there");
        }
        // Only a shrunk plan has a failure rate, which says how many passes rule out its bug.
        let can_pass = has_seeds || self.is_shrunk;
        if status == 0 && !can_pass {
            self.is_wrong("a plan without a failure rate passes");
        }
        if status == 3 && can_pass && !self.project.has_bug() && !self.project.is_weakened() {
            self.is_wrong("a regression test proves nothing after a true fix");
        }
        self.judge("replay", status);
    }

    fn confirm(&mut self) {
        const RUNS: u64 = 12;
        let old = format!(" --old {}", self.old.root().display());
        let old = if self.project.needs_old_copy() { old.as_str() } else { "" };
        let (status, text) =
            self.run(&format!("confirm {KEPT} --json --system {} --runs {RUNS}{old}", self.project.file()));
        let answer = text.lines().find_map(|line| serde_json::from_str::<Value>(line).ok()).unwrap_or_default();
        if (status == 0) != (answer["answer"] == "fixed") {
            self.is_wrong("the status of `confirm` contradicts its answer");
        }
        if status == 0 {
            self.judge_claim("fixed", RUNS);
        }
        self.judge("confirm", status);
    }

    /// Without `--new-build`, a campaign may refuse changed files, but must not answer for the earlier ones.
    fn fuzz(&mut self, is_new_build: bool) {
        let line = self.campaign("target/c");
        let (mut status, text) = self.run(&if is_new_build { format!("{line} --new-build") } else { line.clone() });
        if status != 0 && status != 1 && text.contains("--new-build") {
            (status, _) = self.run(&format!("{line} --new-build"));
        }
        self.judge_search("fuzz", status);
        self.judge_corpus("target/c", status);
    }

    fn shards(&mut self, merges_into_new_corpus: bool) {
        let line = self.campaign("target/part");
        let [first, second] = [1, 2].map(|shard| self.run(&format!("{line}-{shard} --shard {shard}/2 --new-build")).0);
        if merges_into_new_corpus {
            let _ = fs::remove_dir_all(self.folder.path("target/merged"));
        }
        let (status, text) = self.run("corpus merge target/part-1 target/part-2 --corpus target/merged");
        if (first == 1 || second == 1) && status != 1 {
            self.is_wrong("a merge hides the failure of a shard");
        }
        self.judge("merge", status);
        // Shards of another build have their own status, and the campaign of the target stays as it was.
        if !text.contains(wording::SEEDS_IGNORED) {
            self.judge_corpus("target/merged", status);
        }
    }

    fn interrupted_campaign(&mut self, signal: &str) {
        let line = format!("{} --new-build --json", self.campaign("target/c"));
        self.log += &format!("$ reenact {line}, and kill {signal} after its first run\n");
        let mut command = self.folder.command(&line.split(' ').collect::<Vec<_>>());
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("the program starts");
        let mut lines = BufReader::new(child.stdout.take().expect("it is a pipe")).lines().map_while(Result::ok);
        lines.find(|line| line.contains("\"event\":\"run\""));
        Command::new("kill").args([signal, &child.id().to_string()]).status().expect("the test needs `kill`");
        lines.for_each(drop);
        child.wait().expect("the program was started");
        // The same seeds resume it.
        self.next_seed -= SEEDS;
        self.fuzz(false);
    }

    /// Shrinking an unchanged project keeps what the failure needs.
    pub fn shrink(&mut self) {
        if self.is_edited {
            return self.regression(false);
        }
        let (status, _) = self.run(&format!("shrink {KEPT} -o target/small.toml"));
        if status != 0 || fs::rename(self.folder.path("target/small.toml"), self.folder.path(KEPT)).is_err() {
            self.is_wrong("the plan of the bug cannot be shrunk");
        }
        self.is_shrunk = true;
    }

    fn prune(&mut self) {
        let (status, _) = self.run("corpus prune --corpus target/c");
        if status != 0 {
            self.is_wrong("`prune` fails");
        }
        if self.plans_of_corpus().is_empty() {
            self.judge_claim("its last plan is deleted", SEEDS);
        }
    }

    /// Judges the statuses of the failures in a corpus, whose last command has ended with this status.
    fn judge_corpus(&mut self, corpus: &str, status: i32) {
        let (_, text) = self.folder.run(&["corpus", "list", "--corpus", corpus, "--json"]);
        let list: Value = serde_json::from_str(&text).unwrap_or_default();
        let failures = list["failures"].as_array().cloned().unwrap_or_default();
        self.log += &format!("statuses: {:?}\n", Vec::from_iter(failures.iter().map(|it| it["status"].to_string())));
        if failures.iter().any(|it| it["status"] == "new" || it["status"] == "ongoing") != (status == 1) {
            self.is_wrong("the exit status contradicts the failures in the corpus");
        }
        if !failures.is_empty() && failures.iter().all(|it| it["status"] == "resolved") {
            let passes = failures.iter().filter_map(|it| it["sightings"]["passes"].as_u64()).min();
            self.judge_claim("resolved", passes.unwrap_or(0));
            self.answers.push(("resolved", if self.project.has_bug() { Judged::Missed } else { Judged::Green }));
        }
    }

    /// Judges the claim that the bug is gone, which rests on so many passes.
    fn judge_claim(&mut self, claim: &str, passes: u64) {
        if !self.project.has_bug() {
            return;
        }
        let luck = (1.0 - 1.0 / self.project.one_in as f64).powf(passes as f64);
        if luck < LUCK_MIN || self.project.is_blind() && claim == "fixed" {
            self.is_wrong(&format!("the bug is there, but the answer is: {claim}"));
        }
    }

    fn judge_search(&mut self, command: &'static str, status: i32) {
        let junit = fs::read_to_string(self.folder.path(JUNIT)).unwrap_or_default();
        let (has_failure, has_error) = (junit.contains("<failure"), junit.contains("<error"));
        if has_failure != (status == 1) || status == 0 && has_error || status == 3 && !has_error {
            self.is_wrong("JUnit contradicts the exit status");
        }
        if status == 3 && !self.project.has_bug() && !self.project.is_weakened() {
            self.is_wrong("a search proves nothing after a true fix");
        }
        self.judge(command, status);
    }

    fn judge(&mut self, command: &'static str, status: i32) {
        let judged = match (status, self.project.has_bug()) {
            (0, false) => Judged::Green,
            (0, true) => Judged::Missed,
            (1, true) => Judged::Red,
            (3, _) => Judged::Unsure,
            (1, false) => return self.is_wrong("a command stays red after a true fix"),
            _ => return self.is_wrong(&format!("the status is {status}")),
        };
        self.answers.push((command, judged));
    }

    fn is_wrong(&mut self, why: &str) {
        self.wrong.get_or_insert_with(|| why.to_owned());
        self.log += &format!("WRONG: {why}\n");
    }

    fn campaign(&mut self, corpus: &str) -> String {
        format!("fuzz {} --seeds {} --no-shrink --junit {JUNIT} --corpus {corpus}", self.project.file(), self.seeds())
    }

    /// Returns seeds that no command has had.
    fn seeds(&mut self) -> String {
        self.next_seed += SEEDS;
        let count = if self.project.one_in == 1 && !self.project.is_weakened() { SEEDS / 2 } else { SEEDS };
        format!("{}..{}", self.next_seed - count, self.next_seed - 1)
    }

    /// Runs a command, and searches what it has written for the secret.
    fn run(&mut self, line: &str) -> (i32, String) {
        let (status, text) = self.folder.run(&line.split(' ').collect::<Vec<_>>());
        self.log += &format!("$ reenact {line}\n{text}status {status}\n");
        let is_shared = |path: &PathBuf| {
            path.extension().is_some_and(|ending| ending == "toml" || ending == "xml") || path.ends_with("verdict.json")
        };
        for path in files(&self.folder.path("target")).into_iter().filter(is_shared) {
            let text = fs::read_to_string(&path).expect("the file is text");
            if let Some(line) = text.lines().find(|line| line.contains(SECRET)) {
                self.is_wrong(&format!("{} has the secret: {line}", path.display()));
            }
        }
        (status, text)
    }

    fn plans_of_corpus(&self) -> Vec<PathBuf> {
        let all = files(&self.folder.path("target/c/failures"));
        all.into_iter().filter(|path| path.ends_with("original.toml")).collect()
    }
}

/// Returns the files below a directory, in their order, but not those of the cache.
fn files(directory: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> = fs::read_dir(directory).into_iter().flatten().flatten().map(|it| it.path()).collect();
    paths.retain(|path| !path.ends_with("cache"));
    paths.sort();
    paths.into_iter().flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}
