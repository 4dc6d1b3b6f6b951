//! Checks a recorded history of client operations for the `check` command, and explains a violation.
//!
//! The `histories` crate does the checking. This module maps the options to its settings, and prints its result.

use std::{io::BufRead, path::PathBuf};

use histories::{
    Explainer, Value,
    history::Action,
    reader::{self, Recorded},
    verdict::{self, Settings, Verdict},
    workload::{Kind, Level, Promise, Report},
};

use crate::{
    campaign::{overwrite::OutputKind, save},
    cli::{
        check::{anomalies, page},
        output,
    },
    error::Refused,
    exit,
    text::counted,
};

/// The anomalies in a history that some systems allow. Each row has the anomaly's name, and the hint that `check`
/// prints about the option that accepts it.
const ANOMALY_HINTS: [(&str, &str); 2] = [
    ("unwritten-value", "Elle does not check such reads of registers. For the same, add --ignore-unwritten."),
    ("negative-value", "If the bank allows that, add --negative-balances."),
];

/// Arguments for histories.
#[derive(clap::Args)]
// clap names a group after its type, so this one would clash with the `Args` of the command.
#[group(skip)]
pub struct Args {
    /// The isolation level to check, such as read-committed, snapshot-isolation, repeatable-read or serializable
    /// [default: strict-serializable]
    #[arg(long, value_name = "NAME", value_parser = parse_model)]
    model: Option<Level>,
    /// Ignores reads of register values that no transaction wrote, like Elle
    #[arg(long)]
    ignore_unwritten: bool,
    /// Allows negative balances in a bank
    #[arg(long)]
    negative_balances: bool,
    /// Requires that a queue never delivers a message twice, or after its acknowledgement
    #[arg(long)]
    no_redelivery: bool,
    /// Gives up on a history after searching this many states; 1,000,000 need about 100 MB. Alias: --budget
    #[arg(long, alias = "budget", value_name = "STATES", default_value_t = 5_000_000)]
    max_states: u64,
    /// The value of every key before the history, such as 0; without it, reads see nil or ""
    #[arg(long, value_name = "VALUE")]
    initial: Option<Value>,
    /// Ignores reads that return nil, like the registers of Knossos
    #[arg(long)]
    ignore_nil_reads: bool,
    /// Writes an HTML report that shows why a history is invalid
    #[arg(long, value_name = "OUT.html")]
    html: Option<PathBuf>,
}

/// Parses the value of `--model`. It also accepts `linearizable`, which for a single object is the same as strict
/// serializable.
fn parse_model(name: &str) -> Result<Level, String> {
    if name == "linearizable" { Ok(Level::StrictSerializable) } else { name.parse() }
}

impl Args {
    /// Checks that `--html`, if given, names a writable file, and that there is only one history to report on.
    pub fn validate(&self, file_count: usize) -> Result<(), Refused> {
        match &self.html {
            Some(_) if file_count > 1 => {
                Err(Refused("--html writes the page of one history; check the files one by one".to_owned()))
            }
            Some(out) => OutputKind::Page.check_destination("--html", out),
            None => Ok(()),
        }
    }
}

/// Reads and checks the history in `file`, prints the result, and returns the exit status. `name` is the file name to
/// print.
pub fn check_history(name: &str, file: impl BufRead, args: &Args) -> anyhow::Result<u8> {
    let guarantees = Promise {
        ignores_unwritten: args.ignore_unwritten,
        allows_negative: args.negative_balances,
        delivers_once: args.no_redelivery,
        ..Promise::default()
    };
    let parsed =
        reader::read_any(file, &guarantees, args.model).map_err(|error| Refused(format!("{name}: {error}")))?;

    // The reader already checked every kind of history except registers and mutexes, for which `kind` is `None`.
    let kind = parsed.judged.as_ref().map(|(kind, _)| *kind);
    let supports = |model: Level| match kind {
        // Only these kinds of history have a checker for a weaker guarantee.
        Some(Kind::Transactions | Kind::Set | Kind::Counter) => true,
        Some(_) => false,
        None => model == Level::StrictSerializable,
    };
    if let Some(model) = args.model
        && !supports(model)
    {
        let kind = kind.map_or(if parsed.is_mutex { "mutex" } else { "register" }, Kind::as_str);
        let problem =
            format!("{name}: the history is that of a {kind}, which cannot be checked as {model}; leave out --model");
        return Err(Refused(problem).into());
    }

    match &parsed.judged {
        Some((kind, report)) => report_workload(name, *kind, report, &parsed.recorded, args),
        None => check_registers(name, parsed.recorded, args),
    }
}

/// Prints the verdict and the anomalies of an already checked workload, such as transactions or a queue. Writes the
/// HTML report if `--html` asks for it and there is an anomaly. Returns the exit status.
fn report_workload(name: &str, kind: Kind, report: &Report, recorded: &Recorded, args: &Args) -> anyhow::Result<u8> {
    let (noun, guarantee) = match kind {
        Kind::Transactions => ("transaction".to_owned(), args.model.unwrap_or_default().as_str()),
        _ => (format!("{} operation", kind.as_str()), "valid"),
    };
    // `judged` is the number of results that were checked.
    let (status, result) = match (report.anomalies.is_empty(), report.judged) {
        (false, _) => (exit::VIOLATION, format!("not {guarantee}")),
        (true, 0) => (exit::NOTHING, "nothing to check: no read has a result that depends on a write".to_owned()),
        // Jepsen's bank workload has no final read, and its checker compares only the totals.
        (true, _) if report.lacks_final_read => {
            (exit::PASSED, "valid totals, but without a final read a lost transfer cannot show".to_owned())
        }
        (true, _) if report.lacks_first_read => (
            exit::VOID,
            "not decided: the final read needs a read before the first transfer to compare with".to_owned(),
        ),
        (true, _) if report.has_stale_reads => (
            exit::VOID,
            "not decided: a read is stale; add --model linearizable if that is a bug, or else --model serializable"
                .to_owned(),
        ),
        (true, _) => (exit::PASSED, guarantee.to_owned()),
    };

    let sizes = vec![counted(report.operations as u64, &noun), counted(report.processes as u64, "client")];
    let mut text = format!("{name}: {}: {result}\n", join_with_input_notes(sizes, recorded));
    text.extend(report.anomalies.iter().map(|anomaly| report.explain(anomaly)));
    for (anomaly, hint) in ANOMALY_HINTS {
        if report.anomalies.iter().any(|found| found.name == anomaly) {
            text.push_str(&format!("  {hint}\n"));
        }
    }
    text.extend(report.gaps.iter().map(|gap| format!("  not checked: {gap}\n")));
    if let Some(out) = &args.html
        && status == exit::VIOLATION
    {
        save::write_atomically(out, &anomalies::render(name, &result, report))?;
        text.push_str(&format!("Page: {}\n", out.display()));
    }
    output::print(&text);
    Ok(status)
}

/// Checks that a history of registers or mutexes is linearizable, and prints the verdict. Writes the HTML report if
/// `--html` asks for it and there is a violation. Returns the exit status.
fn check_registers(name: &str, mut recorded: Recorded, args: &Args) -> anyhow::Result<u8> {
    let nil_read = Action::Read(Some(Value::Nil));
    if args.ignore_nil_reads {
        for operation in &mut recorded.history.operations {
            if operation.action == nil_read {
                operation.action = Action::Read(None);
            }
        }
    }

    let history = &recorded.history;
    let settings = Settings { budget: args.max_states, initial: args.initial.clone() };
    let verdict = verdict::judge(history, &settings);
    let (status, result) = match &verdict {
        Verdict::Nothing => (exit::NOTHING, "nothing to check: no read or compare-and-set has a result".to_owned()),
        Verdict::Linearizable => (exit::PASSED, "linearizable".to_owned()),
        Verdict::Violation(_) => (exit::VIOLATION, "not linearizable".to_owned()),
        Verdict::Undecided(keys) => {
            let keys = match (&history.keys[keys[0]], keys.len()) {
                _ if history.keys.len() == 1 => String::new(),
                (Some(key), 1) => format!(" for key {key}"),
                (_, count) => format!(" for {}", counted(count as u64, "key")),
            };
            let budget = args.max_states;
            (exit::VOID, format!("not decided{keys}: the search ended after {budget} states; raise --max-states"))
        }
    };

    let mut text = format!("{name}: {}: {result}\n", describe_size(&recorded));
    if let Verdict::Violation(violation) = &verdict {
        text.push_str(&Explainer::new(history).violation(violation));
        if history.operations[violation.operation].action == nil_read {
            text.push_str("  Here, nil says that the key is absent. If it says nothing, add --ignore-nil-reads.\n");
        }
        let response_line = history.operations[violation.operation].ended.map(|(end, _)| end.line);
        if let Some(line) = recorded.unended
            && Some(line) == response_line
        {
            text.push_str(&format!("  Line {line} has no line break. If its value is incomplete, remove the line.\n"));
        }
        if let Some(out) = &args.html {
            save::write_atomically(out, &page::render(name, history, violation))?;
            text.push_str(&format!("Page: {}\n", out.display()));
        }
    }
    output::print(&text);
    Ok(status)
}

/// Describes the size of a register history for the result line, such as "12 operations, 3 clients", followed by notes
/// about ignored lines.
fn describe_size(recorded: &Recorded) -> String {
    let history = &recorded.history;
    let count = |count: usize, noun| counted(count as u64, noun);
    let mut parts = vec![count(history.operations.len(), "operation"), count(history.processes.len(), "client")];
    if history.keys.len() > 1 {
        parts.push(count(history.keys.len(), "key"));
    }
    join_with_input_notes(parts, recorded)
}

/// Joins `parts` with commas, after appending notes about the input: the lines that the reader ignored, and a timestamp
/// that is out of order.
fn join_with_input_notes(mut parts: Vec<String>, recorded: &Recorded) -> String {
    let Recorded { history, nemesis, others, cut, .. } = recorded;
    if *nemesis > 0 {
        parts.push(format!("{} of the nemesis ignored", counted(*nemesis, "event")));
    }
    if *others > 0 {
        parts.push(format!("{} of the log ignored", counted(*others, "other line")));
    }
    if let Some(line) = cut {
        parts.push(format!("incomplete line {line} ignored"));
    }
    if let Some(line) = history.unordered {
        parts.push(format!("line {line} has an earlier time than the line before, but the order of lines counts"));
    }
    parts.join(", ")
}
