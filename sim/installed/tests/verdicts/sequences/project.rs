//! The project that a sequence works on: a small system with one bug, and the edits that people make to it.

use harness::Stream;
use serde_json::json;

use crate::{folder::Folder, image};

/// Compose files give this to the system, which prints it.
pub const SECRET: &str = "battery-staple";

/// The mistake of a start after a kill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    Panics,
    Exits,
    LosesWrites,
    /// The system has operations without a model, and loses one kind of line.
    LosesLines,
}

/// The file that has the bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    /// A script that no run without a fault reads.
    Script,
    SystemFile,
    Image,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Edit {
    Comment,
    Notes,
    Rebuild,
    MoreChoices,
    LongerTime,
    /// The file of operations gets a further line.
    MoreRequests,
    TrueFix,
    /// A wrong fix that makes the bug four times rarer.
    Rarer,
    /// A wrong fix that changes only the message.
    Reword,
    ShorterTime,
    NoKills,
    Restart,
    NoClient,
    /// The server no longer knows the request whose result it loses.
    RenameRequest,
    /// The state no longer has the lines that the server loses.
    ShorterDump,
    /// Takes back the six edits above, which hide the bug and leave it there.
    Unhide,
}

impl Edit {
    /// Draws any edit but the true fix.
    pub fn draw(stream: &mut Stream) -> Self {
        use Edit::*;
        let harmless = [Comment, Notes, Rebuild, MoreChoices, LongerTime, MoreRequests, Unhide];
        let wrong = [Rarer, Reword, ShorterTime, NoKills, Restart, NoClient, RenameRequest, ShorterDump];
        *stream.pick(&[&harmless[..], &wrong].concat()).expect("there are edits")
    }
}

#[derive(Clone, Debug)]
pub struct Project {
    bug: Bug,
    place: Place,
    is_compose: bool,
    /// The bug shows at one in so many starts after a kill. 0 if it is fixed.
    pub one_in: u64,
    edits: Vec<Edit>,
}

impl Project {
    pub fn draw(stream: &mut Stream) -> Self {
        let is_compose = stream.ratio(1, 3);
        let places = [Place::Script, Place::SystemFile, Place::Image];
        Self {
            bug: *stream.pick(&[Bug::Panics, Bug::Exits, Bug::LosesWrites, Bug::LosesLines]).expect("there are bugs"),
            place: *stream.pick(&places[..if is_compose { 3 } else { 2 }]).expect("there are places"),
            is_compose,
            one_in: *stream.pick(&[1, 1, 3, 8]).expect("there are rates"),
            edits: Vec::new(),
        }
    }

    pub fn edit(&mut self, edit: Edit) {
        match edit {
            Edit::TrueFix => self.one_in = 0,
            Edit::Rarer => self.one_in *= 4,
            Edit::Unhide => self.edits.retain(|edit| !HIDING.contains(edit)),
            _ => self.edits.push(edit),
        }
    }

    /// The name of its system file.
    pub fn file(&self) -> &'static str {
        if self.is_compose { "compose.yaml" } else { "system.toml" }
    }

    pub fn has_bug(&self) -> bool {
        self.one_in > 0
    }

    /// Whether the system file has been weakened, so that it may prove nothing.
    pub fn is_weakened(&self) -> bool {
        HIDING.iter().any(|edit| self.has(*edit))
    }

    /// Whether the system file no longer offers what the failure needs, so that no pass of its plan is luck.
    pub fn is_blind(&self) -> bool {
        match self.bug {
            // The steps of a plan have its operations, and outlast any `time`.
            Bug::LosesLines => self.has(Edit::RenameRequest) || self.has(Edit::ShorterDump),
            bug => self.has(Edit::ShorterTime) || self.has(Edit::NoClient) && bug == Bug::LosesWrites,
        }
    }

    /// Whether `confirm` needs a copy of the earlier files.
    pub fn needs_old_copy(&self) -> bool {
        self.place == Place::Script
    }

    fn has(&self, edit: Edit) -> bool {
        self.edits.contains(&edit)
    }

    fn count(&self, edit: Edit) -> usize {
        self.edits.iter().filter(|own| **own == edit).count()
    }

    /// Writes all its files.
    pub fn write(&self, folder: &Folder) {
        let keeper = if self.is_compose { "keeper" } else { "/here/keeper" };
        let rate = |place| if self.place == place { self.one_in.to_string() } else { "$RATE".to_owned() };
        let what = if self.has(Edit::Reword) { "table" } else { "index" };
        let wrong = match self.bug {
            Bug::Panics => format!("echo panic: the {what} of $TOKEN is damaged; exit 2"),
            Bug::Exits => format!("echo cannot read the {what} of $TOKEN; exit 1"),
            Bug::LosesWrites => "switch=--loses".to_owned(),
            Bug::LosesLines => "switch=restart".to_owned(),
        };
        let builds = "# built again\n".repeat(self.count(Edit::Rebuild));
        let recover = format!("{builds}if {keeper} one-in {}; then {wrong}; fi\n", rate(Place::Script));
        folder.write("app/recover", &recover);
        let app = if self.is_compose { "/app" } else { "/here/app" };
        let (file, server) = if self.bug == Bug::LosesLines { ("records", "records") } else { ("log", "serve log") };
        let serve = format!(
            "echo starting with token $TOKEN\n[ ! -e {file} ] || . {app}/recover\nexec {keeper} {server} $switch\n"
        );
        if self.bug == Bug::LosesLines {
            self.write_operations(folder);
        }
        folder.write("app/serve", &serve);
        if self.has(Edit::Notes) {
            folder.write("notes.txt", &"to do\n".repeat(self.count(Edit::Notes)));
        }
        let comments = "# A comment\n".repeat(self.count(Edit::Comment));
        if self.is_compose {
            let variables = ["PATH=/bin".to_owned(), format!("RATE={}", self.rate_in(Place::Image))];
            image::write(folder, "db", &json!({ "Env": variables, "WorkingDir": "/var/lib/db" }), &[]);
            folder.write(".env", &format!("TOKEN={SECRET}\n"));
            folder.write(self.file(), &(comments + &self.compose_file()));
        } else {
            folder.write(self.file(), &(comments + &self.system_file()));
        }
    }

    fn write_operations(&self, folder: &Folder) {
        let requests =
            (0..4 + self.count(Edit::MoreRequests)).map(|number| format!("put r{number} size=1 colour=red\n"));
        folder.write("requests.txt", &requests.collect::<String>());
        let filter = |edit, script| if self.has(edit) { script } else { "" };
        folder.write("apply", &format!("sed '{}' | ./keeper apply db", filter(Edit::RenameRequest, "s/ colour=red//")));
        folder.write(
            "dump",
            &format!(
                "lines=$(./keeper fields db) && echo \"$lines\" | sed '{}'",
                filter(Edit::ShorterDump, "/^colour/d")
            ),
        );
    }

    fn rate_in(&self, place: Place) -> u64 {
        if self.place == place { self.one_in } else { 0 }
    }

    /// The keys of the machine, of the client, of the run, and the choices. Each value is both TOML and YAML.
    fn tables(&self) -> [Vec<(&'static str, String)>; 4] {
        let quoted = |text: &str| format!("'{text}'");
        let node = Vec::from_iter(self.has(Edit::Restart).then(|| ("restart", quoted("always"))));
        let dollar = if self.is_compose { "$$" } else { "$" };
        let client = vec![
            ("write", format!("'/here/keeper set db {dollar}KEY {dollar}VALUE'")),
            ("dump", quoted("/here/keeper dump db")),
            ("count", "1".to_owned()),
            ("every", quoted("200ms")),
        ];
        let time = match () {
            () if self.has(Edit::ShorterTime) => "100ms",
            () if self.has(Edit::LongerTime) => "1500ms",
            () => "1s",
        };
        let faults = if self.has(Edit::NoKills) { "['pause']" } else { "['kill']" };
        let run = vec![("time", quoted(time)), ("recovery", quoted("3s")), ("faults", faults.to_owned())];
        let modes = if self.has(Edit::MoreChoices) { "['c', 'b', 'a']" } else { "['a', 'b']" };
        let client = if self.bug == Bug::LosesWrites && !self.has(Edit::NoClient) { client } else { Vec::new() };
        [node, client, run, vec![("MODE", modes.to_owned())]]
    }

    fn system_file(&self) -> String {
        let rate = self.rate_in(Place::SystemFile);
        let mut text = format!("[node.db]\ncommand = 'RATE={rate} exec sh /here/app/serve'\n");
        for (head, keys) in ["", "[client]\n", "[run]\n", "[choices]\n"].into_iter().zip(self.tables()) {
            text += if keys.is_empty() { "" } else { head };
            text.extend(keys.iter().map(|(key, value)| format!("{key} = {value}\n")));
        }
        let operations = "[workload.operations]\nfiles = 'requests.txt'\napply = 'sh apply'\n\
                          [invariant.state]\ncommand = 'sh dump'\nholds = 'survives'\n";
        text + if self.bug == Bug::LosesLines { operations } else { "" }
    }

    fn compose_file(&self) -> String {
        let [node, client, run, choices] = self
            .tables()
            .map(|keys| Vec::from_iter(keys.iter().map(|(key, value)| format!("{key}: {value}"))).join(", "));
        let rate = if self.place == Place::SystemFile { format!(", RATE={}", self.one_in) } else { String::new() };
        let operations = "  workload: {operations: {files: requests.txt, apply: sh apply}}\n  \
                          invariant: {state: {command: sh dump, holds: survives}}\n";
        let client = match self.bug {
            Bug::LosesLines => operations.to_owned(),
            _ if client.is_empty() => client,
            _ => format!("  client: {{{client}}}\n"),
        };
        format!(
            "services:\n  db:\n    image: target/db.tar\n    command: [sh, /app/serve]\n    volumes: ['./app:/app']\n    \
             environment: [TOKEN{rate}]\n    x-reenact: {{{node}}}\n\
             x-reenact:\n{client}  run: {{{run}}}\n  choices: {{{choices}}}\n"
        )
    }
}

/// The edits that hide the bug.
const HIDING: [Edit; 6] =
    [Edit::ShorterTime, Edit::NoKills, Edit::Restart, Edit::NoClient, Edit::RenameRequest, Edit::ShorterDump];
