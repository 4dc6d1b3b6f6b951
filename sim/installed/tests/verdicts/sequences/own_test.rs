//! A sequence of edits and commands for a user's own test, which has one flaky case.

use std::fs;

use harness::{Seed, Stream};

use super::{Played, commands::Judged, project::SECRET};
use crate::folder::Folder;

/// The edits and commands of a sequence, after those that find its bug.
const LENGTH: usize = 4;

/// The seeds of one command, and the most of `confirm` for each build.
const SEEDS: u64 = 6;
const RUNS: u64 = 40;

/// The plan of the first failure.
const KEPT: &str = "regressions/bug.toml";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Edit {
    Comment,
    NewCase,
    OtherCheckout,
    TrueFix,
    LongerSleep,
    Skip,
    Todo,
    Rename,
    /// Takes back the three edits above, which hide the case.
    Unhide,
}

const HIDING: [Edit; 3] = [Edit::Skip, Edit::Todo, Edit::Rename];

struct Session {
    /// The value of `--results`.
    results: &'static str,
    /// Whether the kept plan is shrunk. `shrink` records the failure rate that a replay needs in order to pass.
    is_shrunk: bool,
    edits: Vec<Edit>,
    folder: Folder,
    /// The files as they were when the bug was found.
    old: Folder,
    next_seed: u64,
    played: Played,
}

pub fn play(seed: u64) -> Played {
    use Edit::*;
    let stream = &mut Seed::new(seed).stream();
    let results = if stream.ratio(1, 2) { "-" } else { "out/*.xml" };
    let [folder, old] = [(); 2].map(|()| Folder::new(""));
    let next_seed = stream.range(1..=1_000_000);
    let is_shrunk = seed.is_multiple_of(2);
    let mut session =
        Session { results, is_shrunk, edits: Vec::new(), folder, old, next_seed, played: Played::default() };
    session.write(&session.folder);
    session.write(&session.old);
    session.find_the_bug();
    for _ in 0..LENGTH {
        let edits = [Comment, NewCase, OtherCheckout, OtherCheckout, TrueFix, LongerSleep, Skip, Todo, Rename, Unhide];
        if stream.ratio(2, 3) {
            session.edit(*stream.pick(&edits).expect("there are edits"));
        }
        if session.played.wrong.is_none() {
            session.any_command(stream);
        }
    }
    session.played
}

impl Session {
    fn has(&self, edit: Edit) -> bool {
        self.edits.contains(&edit)
    }

    /// Whether a search can see the flaky case fail.
    fn can_fail(&self) -> bool {
        ![Edit::TrueFix, Edit::Skip, Edit::Todo].iter().any(|edit| self.has(*edit))
    }

    /// Whether the case that failed can no longer pass under its name.
    fn is_hidden(&self) -> bool {
        HIDING.iter().any(|edit| self.has(*edit))
    }

    fn edit(&mut self, edit: Edit) {
        self.played.log += &format!("edit: {edit:?}\n");
        match edit {
            Edit::Unhide => self.edits.retain(|edit| !HIDING.contains(edit)),
            Edit::OtherCheckout => {
                let plan = fs::read_to_string(self.folder.path(KEPT)).unwrap_or_default();
                self.folder = Folder::new("");
                self.folder.write(KEPT, &plan);
            }
            _ => self.edits.push(edit),
        }
        self.write(&self.folder);
    }

    fn write(&self, folder: &Folder) {
        let name = if self.has(Edit::Rename) { "stores" } else { "saves" };
        let wait = match () {
            () if self.has(Edit::TrueFix) => "wait",
            () if self.has(Edit::LongerSleep) => "sleep 0.05",
            () => "sleep 0.02",
        };
        let result = match () {
            () if self.has(Edit::Skip) => "skipped",
            () if self.has(Edit::Todo) => "$([ -e result ] && echo todo-ok || echo todo)",
            () => "$([ -e result ] && echo ok || echo failed)",
        };
        let report = match self.results {
            "-" => {
                "case $2 in ok) echo ok - $1 ;; failed) echo not ok - $1 ;; skipped) echo \"ok - $1 # SKIP\" ;; \
                    todo) echo \"not ok - $1 # TODO\" ;; *) echo \"ok - $1 # TODO\" ;; esac"
            }
            _ => {
                "case $2 in ok) tag=system-out ;; failed) tag=failure ;; *) tag=skipped ;; esac\n\
                  echo \"<testcase name='$1'><$tag/></testcase>\" > out/$1.xml"
            }
        };
        let comment = if self.has(Edit::Comment) { "# A comment\n" } else { "" };
        let new = if self.has(Edit::NewCase) { "report loads ok\n" } else { "" };
        let script = format!(
            "{comment}report() {{ {report}; }}\necho token $SHOP_TOKEN; mkdir out\n{new}report starts ok\n\
             (cat input; cat input; cat input; echo > result) &\n{wait}\nreport {name} {result}\nwait\n"
        );
        folder.write("check.sh", &script);
        folder.write("input", "");
        let table =
            format!("[test]\ncommand = ['sh', 'check.sh']\nsurroundings = 'shell'\nresults = '{}'\n", self.results);
        folder.write("system.toml", &format!("{table}[run]\ndate = 2026-12-01T23:00:00Z\n"));
    }

    fn find_the_bug(&mut self) {
        let seeds = format!("{}..{}", self.next_seed, self.next_seed + 99);
        let (_, text) =
            self.run(&format!("test --json --fail-fast --seeds {seeds} --results {} -- sh check.sh", self.results));
        let answer: serde_json::Value =
            text.lines().find_map(|line| serde_json::from_str(line).ok()).unwrap_or_default();
        match answer["failures"][0]["plan"].as_str().and_then(|plan| fs::read_to_string(self.folder.path(plan)).ok()) {
            Some(plan) => self.folder.write(KEPT, &plan),
            None => self.is_wrong("no seed finds the bug"),
        }
        if self.is_shrunk {
            self.folder.write("found.toml", &fs::read_to_string(self.folder.path(KEPT)).unwrap_or_default());
            fs::remove_file(self.folder.path(KEPT)).expect("the plan was just written");
            if self.run(&format!("shrink found.toml -o {KEPT}")).0 != 0 {
                self.is_wrong("the plan does not shrink");
            }
        }
    }

    fn any_command(&mut self, stream: &mut Stream) {
        self.next_seed += 100;
        let seeds = format!("--seeds {}..{} --junit junit.xml", self.next_seed, self.next_seed + SEEDS - 1);
        let is_unchanged = self.edits.is_empty();
        match stream.range(0..=7) {
            0 => self.search("test", &format!("test {seeds} --results {} -- sh check.sh", self.results)),
            1 => self.search("test FILE", &format!("test system.toml {seeds}")),
            2 => self
                .search("fuzz", &format!("fuzz system.toml {seeds} --no-shrink --corpus target/c{}", self.next_seed)),
            3 | 4 if is_unchanged => {
                if self.run(&format!("replay --as-recorded {KEPT}")).0 != 0 {
                    self.is_wrong("the plan does not repeat its run");
                }
                self.played.answers.push(("replay", Judged::Red));
            }
            3 => self.claim("replay --present", &format!("replay {KEPT} --present"), true),
            4 | 5 => self.claim("replay --system", &format!("replay {KEPT} --system system.toml"), !is_unchanged),
            _ => self.claim(
                "confirm",
                &format!("confirm {KEPT} --runs {RUNS} --old {}", self.old.root().display()),
                false,
            ),
        }
    }

    fn search(&mut self, command: &'static str, line: &str) {
        let (status, _) = self.run(line);
        if fs::read_to_string(self.folder.path("junit.xml")).unwrap_or_default().contains("<failure") != (status == 1) {
            self.is_wrong("JUnit contradicts the exit status");
        }
        match (status, self.can_fail()) {
            (0, false) => self.played.answers.push((command, Judged::Green)),
            (0, true) => self.played.answers.push((command, Judged::Missed)),
            (1, true) => self.played.answers.push((command, Judged::Red)),
            _ => self.is_wrong(&format!("a search has the status {status}")),
        }
    }

    /// Judges a command that says whether the saved failure is gone. With `may_miss`, its one run may pass by chance.
    fn claim(&mut self, command: &'static str, line: &str, may_miss: bool) {
        let (status, text) = self.run(line);
        let is_fixed = self.has(Edit::TrueFix) && !self.is_hidden();
        let lacks_rate = !self.is_shrunk && command != "confirm";
        let judged = match status {
            0 if lacks_rate => return self.is_wrong("a plan without a failure rate passes"),
            3 if lacks_rate => Judged::Unsure,
            0 if is_fixed => Judged::Green,
            0 if may_miss && !self.is_hidden() => Judged::Missed,
            1 if self.can_fail() => Judged::Red,
            // The old build may fail too rarely for a sure answer.
            3 if self.is_hidden() || command == "confirm" && text.contains("--runs") => Judged::Unsure,
            _ => return self.is_wrong(&format!("`{command}` has the status {status}")),
        };
        self.played.answers.push((command, judged));
    }

    fn is_wrong(&mut self, why: &str) {
        self.played.wrong.get_or_insert_with(|| why.to_owned());
    }

    fn run(&mut self, line: &str) -> (i32, String) {
        let mut command = self.folder.command(&line.split(' ').collect::<Vec<_>>());
        if line.starts_with("shrink ") {
            // Otherwise it measures no failure rate.
            command.env_remove("REENACT_SKIP_EXPLANATIONS");
        }
        let (status, text) = Folder::finish(command.env("SHOP_TOKEN", SECRET));
        self.played.log += &format!("$ reenact {line}\n{text}status {status}\n");
        let files = [KEPT, "junit.xml"].map(|name| fs::read_to_string(self.folder.path(name)).unwrap_or_default());
        if files.iter().chain([&text]).any(|text| text.contains(SECRET)) {
            self.is_wrong("the secret is shown");
        }
        (status, text)
    }
}
