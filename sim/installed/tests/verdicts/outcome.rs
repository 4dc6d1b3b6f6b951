//! Parses a command's result, and defines the conditions (`Sign`) that a test can assert on it.
//!
//! Tests read `--json`, so that rewording a message breaks none of them. Assertions on Reenact's message text belong in
//! `wording.rs`.

use std::{fmt, ops::Range, process::Output};

use serde_json::Value;

use crate::folder::one_line;

/// Something that an outcome must show. A *term* is given by its beginning, so `&["loss"]` matches `["loss", "p"]`.
#[derive(Clone, Copy, Debug)]
pub enum Sign<'a> {
    /// This number of runs passed, and there were no others.
    Passed(usize),
    /// The first run has this class.
    Class(&'a str),
    /// The first failure has no verdict, because this part of the set-up does not work.
    NoVerdict(&'a str),
    /// The fingerprint of the first failure begins with this text.
    Fingerprint(&'a str),
    /// It contains this text. Fingerprints of violations are stable, because entries of `known` match them.
    Cause(&'a str),
    /// It ends with this text.
    CauseEnds(&'a str),
    /// The name of the first failure's subject.
    Subject(&'a str),
    /// The machine of the first failure.
    Machine(&'a str),
    /// The signal that ended its program.
    Signal(i32),
    /// The first failure repeats this text of the user's program or file.
    Quotes(&'a str),
    /// The result of the first run without its faults.
    WithoutFaults(&'a str),
    /// The first run ended in this range of simulated milliseconds.
    EndsAt(&'a Range<u64>),
    /// This checker had something to check.
    Checked(&'a str),
    /// It checked exactly this number of things.
    CheckedTimes(&'a str, u64),
    /// This fact occurred this often.
    Fact(&'a str, u64),
    /// This number of operations `succeeded`, `failed` or stayed `unknown`.
    Operations(&'a str, u64),
    /// The assertion with this kind and name exists, and held in this number of runs.
    Held(&'a str, &'a str, u64),
    /// The thing with this term could not be checked.
    Gap(&'a [&'a str]),
    /// The verdict depends on this key, which the system file does not set.
    Asks(&'a str),
    /// The excuse with this term relaxed a checker.
    Excuse(&'a [&'a str]),
    /// It did so exactly once.
    ExcusedOnce(&'a [&'a str]),
    /// A run met the obligation with this term.
    Met(&'a [&'a str]),
    /// No run met the obligation with this term. The second term is the reason.
    Unmet(&'a [&'a str], &'a [&'a str]),
    /// The same, and no run can meet it.
    Impossible(&'a [&'a str], &'a [&'a str]),
    /// A passing run lacked this need of its plan's failure.
    Lacked(&'a [&'a str]),
    /// The step with this number did nothing in the first run.
    Idle(u64),
    /// The runs prove nothing, for this reason.
    Doubt(&'a str),
    /// The runs hit a `crash point` or a `pair` in a situation whose name begins with this text.
    Explored(&'a str, &'a str),
    /// The corpus has one fingerprint, and all its plans have this status.
    InCorpus(&'a str),
    /// The field at this JSON pointer has this value. A text needs no quotes.
    Is(&'a str, &'a str),
    /// The output contains this text of the user's program or file, a place in a file, or a part of a plan.
    Prints(&'a str),
    /// The output contains this phrase of `wording.rs`. Use it only where no data tells two causes apart.
    Says(&'a str),
    All(&'a [Sign<'a>]),
    Not(&'a Sign<'a>),
}

/// The first plan of `replay` has the outcome that it records.
pub const AS_RECORDED: Sign = Sign::Is("/plans/0/as_recorded", "true");

/// Demands a status and some signs. Returns the outcome for further assertions.
#[track_caller]
pub fn expect(outcome: impl Into<Outcome>, status: i32, signs: &[Sign<'_>]) -> Outcome {
    let outcome = outcome.into();
    let missing: Vec<_> = signs.iter().filter(|sign| !outcome.has(**sign)).collect();
    assert!(outcome.status == status && missing.is_empty(), "wanted {status} and {missing:?}, but got {outcome}");
    outcome
}

/// The result of a command.
#[derive(Debug, PartialEq)]
pub struct Outcome {
    pub status: i32,
    /// The object of `--json`, or null. The report of `fuzz` also has each other event under its name, such as `start`.
    pub json: Value,
    /// The runs that the command lists. `run` and `test` list only those that did not pass, with new failures first.
    pub runs: Vec<Value>,
    /// All output that is not JSON, such as a log or an error.
    pub text: String,
}

impl Outcome {
    /// Reads the output of a command with `--json`.
    pub fn of_json(output: &Output) -> Self {
        let stdout = String::from_utf8_lossy(&output.stdout);
        let parse = |line| serde_json::from_str(line).unwrap_or_else(|_| panic!("a line is not JSON: {stdout}"));
        let mut lines: Vec<Value> = stdout.lines().map(parse).collect();
        let mut json = lines.pop().unwrap_or_default();
        let mut runs = Vec::new();
        if json["event"].is_null() {
            runs.extend(items(&json["plans"]).flat_map(|plan| items(&plan["runs"])).cloned());
            runs.extend(["failures", "known", "unarmed"].iter().flat_map(|list| items(&json[list])).cloned());
            runs.extend(items(&json["not_counted"]).map(|group| group["example"].clone()));
        }
        for line in lines {
            match line["event"].as_str().expect("each line of `fuzz` is an event") {
                "run" => runs.push(line),
                name => json[name] = line.clone(),
            }
        }
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        Self { status: output.status.code().unwrap_or(-1), json, runs, text }
    }

    /// The first run, or null.
    pub fn run(&self) -> &Value {
        self.runs.first().unwrap_or(&Value::Null)
    }

    /// The first failure of any run, or null.
    pub fn failure(&self) -> &Value {
        self.runs.iter().find_map(|run| run["failures"].get(0)).unwrap_or(&Value::Null)
    }

    /// The fingerprint of the first failure, or an empty text.
    pub fn fingerprint(&self) -> &str {
        text_of(&self.failure()["fingerprint"])
    }

    /// The number of runs with this class, among those that the command lists.
    pub fn count(&self, class: &str) -> usize {
        self.runs.iter().filter(|run| run["class"] == class).count()
    }

    /// A field of the sum of all runs if the command has one, and else of the first run.
    pub fn total(&self, field: &str) -> &Value {
        self.json.get(field).unwrap_or(&self.run()[field])
    }

    /// The rows of a list of the evidence whose terms begin in this way.
    pub fn rows<'a>(&'a self, list: &str, term: &'a [&str]) -> impl Iterator<Item = &'a Value> + use<'a> {
        items(&self.total("evidence")[list]).filter(|row| begins(&row["term"], term))
    }

    pub fn has(&self, sign: Sign<'_>) -> bool {
        let failure = self.failure();
        let evidence = self.total("evidence");
        match sign {
            Sign::Passed(count) => match self.json["runs"].as_u64() {
                Some(runs) => runs == count as u64 && self.runs.is_empty(),
                None => self.runs.len() == count && self.count("pass") == count,
            },
            Sign::Class(class) => self.run()["class"] == class,
            Sign::NoVerdict(check) => failure["class"] == "harness" && failure["check"] == check,
            Sign::Fingerprint(start) => self.fingerprint().starts_with(start),
            Sign::Cause(part) => self.fingerprint().contains(part),
            Sign::CauseEnds(end) => self.fingerprint().ends_with(end),
            Sign::Subject(name) => failure["subject"]["name"] == name,
            Sign::Machine(name) => failure["machine"] == name,
            Sign::Signal(number) => failure["signal"] == number,
            Sign::Quotes(text) => one_line(text_of(&failure["message"])).contains(text),
            Sign::WithoutFaults(result) => self.run()["without_faults"]["result"] == result,
            Sign::EndsAt(range) => self.run()["time_ns"].as_u64().is_some_and(|ns| range.contains(&(ns / 1_000_000))),
            Sign::Checked(check) => evidence["checked"][check].as_u64() > Some(0),
            Sign::CheckedTimes(check, count) => evidence["checked"][check] == count,
            Sign::Fact(name, count) => self.total("facts")[name].as_u64().unwrap_or(0) == count,
            Sign::Operations(ending, count) => evidence["operations"][ending] == count,
            Sign::Held(kind, name, runs) => {
                items(&evidence["assertions"]).any(|it| it["kind"] == kind && it["name"] == name && it["held"] == runs)
            }
            Sign::Gap(term) => self.rows("gaps", term).next().is_some(),
            Sign::Asks(key) => self.rows("unstated", &[]).any(|row| row["key"] == key),
            Sign::Excuse(term) => self.rows("excuses", term).next().is_some(),
            Sign::ExcusedOnce(term) => self.rows("excuses", term).any(|row| row["count"] == 1),
            Sign::Met(term) => self.rows("met", term).next().is_some(),
            Sign::Unmet(term, why) => self.unmet("lacking", term).any(|row| begins(&row["why"], why)),
            Sign::Impossible(term, why) => self.unmet("against", term).any(|row| begins(&row["why"], why)),
            Sign::Lacked(term) => items(&self.run()["unmet_needs"]).any(|need| begins(need, term)),
            Sign::Idle(step) => items(&self.run()["idle_steps"]).any(|idle| idle["step"] == step),
            Sign::Doubt(kind) => {
                let mut reports = items(&self.json["plans"]).chain([&self.json]);
                reports.any(|report| items(&report["doubts"]).any(|doubt| doubt == kind))
            }
            Sign::Explored(kind, start) => items(&self.json["explored"])
                .filter(|explored| explored["kind"] == kind)
                .flat_map(|explored| explored["situations"].as_object().into_iter().flatten())
                .any(|(name, own)| name.starts_with(start) && own["hit"].as_object().is_some_and(|it| !it.is_empty())),
            Sign::InCorpus(status) => {
                let first = &self.json["failures"][0]["failure"]["fingerprint"];
                let is_alike = |it: &Value| it["status"] == status && it["failure"]["fingerprint"] == *first;
                first.is_string() && items(&self.json["failures"]).all(is_alike)
            }
            Sign::Is(pointer, value) => {
                let wanted = serde_json::from_str(value).unwrap_or_else(|_| Value::from(value));
                self.json.pointer(pointer) == Some(&wanted)
            }
            Sign::Prints(text) | Sign::Says(text) => {
                let mut texts = vec![self.text.as_str()];
                self.runs.iter().chain([&self.json]).for_each(|value| add_texts(value, &mut texts));
                texts.into_iter().any(|own| own.contains(text) || one_line(own).contains(text))
            }
            Sign::All(signs) => signs.iter().all(|sign| self.has(*sign)),
            Sign::Not(sign) => !self.has(*sign),
        }
    }

    /// The rows of a list of the evidence, without those whose obligation another run met.
    pub fn unmet<'a>(&'a self, list: &str, term: &'a [&str]) -> impl Iterator<Item = &'a Value> + use<'a> {
        self.rows(list, term).filter(|row| self.rows("met", &[]).all(|met| met["term"] != row["term"]))
    }
}

/// The result of a command without `--json`.
impl From<(i32, String)> for Outcome {
    fn from((status, text): (i32, String)) -> Self {
        Self { status, json: Value::Null, runs: Vec::new(), text }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "status {}: {}\n{}\n{}", self.status, self.failure(), self.json, self.text)
    }
}

/// The items of a list. A missing list has none.
pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text_of(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub fn begins(term: &Value, start: &[&str]) -> bool {
    start.iter().enumerate().all(|(position, name)| term[position] == *name)
}

fn add_texts<'a>(value: &'a Value, texts: &mut Vec<&'a str>) {
    match value {
        Value::String(text) => texts.push(text),
        Value::Array(all) => all.iter().for_each(|value| add_texts(value, texts)),
        Value::Object(all) => all.values().for_each(|value| add_texts(value, texts)),
        _ => {}
    }
}
