//! The report of a failure: a short one for the terminal, and a long one for a file.

use std::path::Path;

use crate::{
    any::{AnyPlan, AnySystem, Depth},
    cases::CHECKER,
    cli::{
        called,
        campaign::{interrupt, keep::FailureFiles, pool::Done},
        output::{
            progress,
            text::{BAR, continued, guarded, inline},
        },
    },
    plan::Nanos,
    recorder::timeline,
    report::{
        blame::{self, Blame},
        sentence,
    },
    result::RunResult,
    verdict::Class,
};

/// The number of lines of a worker's standard error that a report shows.
const STDERR_LINES: usize = 20;

/// The width of a sentence.
const WIDTH: usize = 98;

/// The number of events that a short report shows.
const EVENTS: usize = 10;

/// The report of a failed run. The first line says which run it was; see [`details`] for the rest.
pub fn report(plan: &AnyPlan, result: &RunResult, stderr: &str) -> String {
    let title = violation(plan, result).unwrap_or_else(|| format!("{}: {}", result.verdict.class, plan.title()));
    format!("{title}\n{}", details(plan, result, stderr))
}

/// Returns the long report of a failed run, together with the result of its plan without faults.
pub fn blamed_report(plan: &AnyPlan, done: &Done) -> String {
    blame::around(done.blame.as_ref(), &report(plan, &done.result, &done.stderr))
}

/// The short report of a failed run. The first line says which run it was.
pub fn summary(plan: &AnyPlan, result: &RunResult, stderr: &str) -> String {
    let title = violation(plan, result).unwrap_or_else(|| format!("{}: {}", label(result.verdict.class), plan.title()));
    format!("{title}\n{}", short(plan.system, result, stderr))
}

/// Returns the first line of the report of a violation: what went wrong, and in which run.
fn violation(plan: &AnyPlan, result: &RunResult) -> Option<String> {
    let verdict = &result.verdict;
    let what = outcome(verdict.class, &verdict.check);
    verdict.class.is_violation().then(|| match () {
        () if plan.is_recording => format!("{what} in a recording run"),
        () if verdict.check == CHECKER => format!("{what} with seed {}", plan.seed),
        () => format!("{what} with seed {} (scenario {})", plan.seed, plan.scenario),
    })
}

/// Says how a run ended, at the beginning of a headline. `check` is the checker of its verdict.
pub(crate) fn outcome(class: Class, check: &str) -> &'static str {
    match class {
        _ if class.is_violation() && check == CHECKER => "test failed",
        Class::Safety => "safety violation",
        Class::Liveness => "liveness violation",
        _ => class.as_str(),
    }
}

/// Returns the name of a class for people. `harness` becomes `no verdict`, because most such runs have a mistake in
/// their set-up.
pub fn label(class: Class) -> &'static str {
    if class == Class::Harness { "no verdict" } else { class.as_str() }
}

/// The failure in one sentence, or the whole message of an error.
pub fn message(system: &AnySystem, result: &RunResult) -> String {
    let verdict = &result.verdict;
    match verdict.class {
        Class::Harness => format!("  {}: {}\n", inline(&verdict.check), continued(&verdict.detail, "  ")),
        _ => format!("  {}\n", wrapped(&system.sentence(result)).join(&format!("\n  {BAR}"))),
    }
}

/// The message of a failure, and the last events that matter.
pub fn short(system: &AnySystem, result: &RunResult, stderr: &str) -> String {
    let verdict = &result.verdict;
    let mut text = message(system, result);
    // A run without a timeline failed outside of the plan's steps. Its last events say more.
    let (title, lines) = match result.timeline.is_empty() {
        true => ("last events", result.last_events[result.last_events.len().saturating_sub(EVENTS)..].to_vec()),
        false => ("timeline since the first step", timeline::shortened(&result.timeline, EVENTS)),
    };
    match result.story.as_ref().filter(|story| !story.lines.is_empty()) {
        Some(story) => section(&mut text, &format!("what happened to {}", inline(&story.subject)), &story.lines),
        None => section(&mut text, title, &lines),
    }
    stderr_section(&mut text, stderr);
    text.push_str(&test_output(system, result));
    if verdict.class.is_violation() {
        text.push_str(&format!("  fingerprint: {}\n", inline(&verdict.fingerprint)));
    }
    if verdict.step > 0 || verdict.class != Class::Harness {
        text.push_str(&format!("  at: event {}, {}, trace {:016x}\n", verdict.step, time(result), verdict.trace));
    }
    text
}

/// The time of the verdict. Like all times of a report, it counts from the first step of the plan.
fn time(result: &RunResult) -> Nanos {
    Nanos(result.verdict.time_ns.saturating_sub(result.stats.began_ns))
}

/// The operations that a failure concerns.
pub fn concerned(done: &Done) -> String {
    let mut text = String::new();
    section(&mut text, "the operations involved", &done.concerned);
    text
}

/// The output of the user's own test, if that has failed. The bar keeps CI servers from obeying its lines.
fn test_output(system: &AnySystem, result: &RunResult) -> String {
    let lines: Vec<String> = system.backend.output(result).iter().map(|line| format!("{BAR}{line}")).collect();
    let mut text = String::new();
    section(&mut text, "the output of the test", &Vec::from_iter(lines.iter().map(|line| line.trim_end())));
    text
}

fn stderr_section(text: &mut String, stderr: &str) {
    let lines: Vec<String> = stderr.lines().map(|line| format!("{BAR}{line}")).collect();
    section(text, "standard error of the worker", &lines[lines.len().saturating_sub(STDERR_LINES)..]);
}

/// The text in lines of at most [`WIDTH`] characters, unless a word is longer.
fn wrapped(text: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for line in text.lines().map(inline) {
        let mut wrapped = String::new();
        for word in line.split(' ') {
            if !wrapped.is_empty() && wrapped.chars().count() + word.chars().count() >= WIDTH {
                lines.push(std::mem::take(&mut wrapped));
            }
            if !wrapped.is_empty() {
                wrapped.push(' ');
            }
            wrapped.push_str(word);
        }
        lines.push(wrapped);
    }
    lines
}

/// Lines below a title, or nothing if there are none.
fn section(text: &mut String, title: &str, lines: &[impl AsRef<str>]) {
    for (i, line) in lines.iter().enumerate() {
        let title = if i == 0 { format!("  {title}:\n") } else { String::new() };
        text.push_str(&format!("{title}    {}\n", inline(line.as_ref())));
    }
}

/// Everything about a failed run except its scenario and seed.
pub fn details(plan: &AnyPlan, result: &RunResult, stderr: &str) -> String {
    let verdict = &result.verdict;
    let mut text = String::new();
    let mut row = |name: &str, value: &str| {
        if !value.is_empty() {
            text.push_str(&format!("  {:<12} {}\n", format!("{name}:"), continued(value, &" ".repeat(15))));
        }
    };
    row("checker", &verdict.check);
    if let Some(spec) = plan.system.checker(&verdict.check) {
        row("property", spec.property);
    }
    row("detail", sentence::without_headline(&verdict.check, &verdict.fingerprint, &verdict.detail));
    row("fingerprint", &verdict.fingerprint);
    row("at", &format!("event {}, {}, trace {:016x}", verdict.step, time(result), verdict.trace));
    if !plan.defects.is_empty() {
        row("defects", &format!("{} (switched on)", plan.defects.join(", ")));
    }
    if let Some(history) = &plan.history {
        row("re-enacts", &format!("the events of {history}"));
    }
    for trigger in &result.triggers {
        row("trigger", &format!("{}, reached {} times", trigger.fact, trigger.count));
    }
    let faults: Vec<String> = result.stats.faults_fired.iter().map(|(kind, n)| format!("{kind} {n}")).collect();
    row("faults", &faults.join(", "));
    row("help", "`list steps` and `list knobs` explain the steps and the knobs of the plan");
    if let Some(story) = &result.story {
        section(&mut text, &format!("what happened to {}", inline(&story.subject)), &story.lines);
    }
    let timeline = result.story.as_ref().map_or(&result.timeline, |story| &story.timeline);
    section(&mut text, "timeline since the first step", timeline);
    section(&mut text, "last events", &result.last_events);
    stderr_section(&mut text, stderr);
    text + &test_output(plan.system, result) + &script(plan, result)
}

/// The operations of a failing plan as a script.
fn script(plan: &AnyPlan, result: &RunResult) -> String {
    let mut text = String::new();
    if result.verdict.class.is_violation() {
        section(&mut text, "the operations as a script for a real server", &plan.system.backend.script(plan));
    }
    guarded(&text)
}

/// Reenact's own tests set this variable if they check only a verdict, which no explanation can change.
const SKIP_EXPLANATIONS: &str = "REENACT_SKIP_EXPLANATIONS";

/// The system's own explanation of a failure. It can take many runs, so only reports that a person
/// reads have it.
pub fn explanation(plan: &AnyPlan, result: &RunResult) -> String {
    if std::env::var_os(SKIP_EXPLANATIONS).is_some() {
        return script(plan, result);
    }
    explained(plan, result, Depth::IfCheap)
}

/// The explanation of a failure, with as many runs as the user has asked for.
pub fn explained(plan: &AnyPlan, result: &RunResult, depth: Depth) -> String {
    if !result.verdict.class.is_violation() || interrupt::happened() {
        return String::new();
    }
    let lines = progress::during("searching for the cause", || plan.system.backend.explain(plan, result, depth));
    lines.iter().map(|line| format!("  {}\n", inline(line))).collect::<String>() + &script(plan, result)
}

/// Returns the system's own explanation of a failure, or only its script if the failure also occurs without faults.
pub fn blamed_explanation(plan: &AnyPlan, done: &Done) -> String {
    if done.blame.as_ref().is_some_and(Blame::fails_alike) {
        script(plan, &done.result)
    } else {
        explanation(plan, &done.result)
    }
}

/// The commands that repeat the run of a plan and make the plan smaller.
pub fn to_repeat(system: &AnySystem, plan: &Path) -> String {
    let command = &system.command;
    let plan = called::word(plan);
    format!("{command} replay {plan}\n{command} shrink {plan}\n")
}

/// Commands to copy. Only a violation can be shrunk.
pub fn commands(system: &AnySystem, class: Class, kept: &FailureFiles) -> String {
    let command = |title: &str, name: &str, file: &Path| {
        format!("{title:<10} {} {name} {}\n", system.command, inline(&called::word(file)))
    };
    let mut text = command("Reproduce:", "replay", &kept.plan);
    text.extend(class.is_violation().then(|| command("Shrink:", "shrink", &kept.plan)));
    text.extend((system.backend.can_enter() && class.is_violation()).then(|| command("Look:", "enter", &kept.plan)));
    let debug = |time| {
        format!("{} --stop-at {time}    # prints the gdb command\n", command("Debug:", "replay", &kept.plan).trim_end())
    };
    text.extend(kept.hangs_at.map(debug));
    text.extend(kept.state.as_ref().map(|state| command("Open:", "open", state)));
    text.extend(kept.page.as_ref().map(|_| format!("Details:   {}\n", inline(&kept.report.to_string_lossy()))));
    let report = kept.page.as_ref().unwrap_or(&kept.report);
    text + &format!("Report:    {}\n", inline(&report.to_string_lossy()))
}

/// The lines in which a system sums up runs.
pub fn summed_up(lines: &[String], indent: &str) -> String {
    lines.iter().map(|line| format!("{indent}{}\n", continued(line, indent))).collect()
}

#[cfg(test)]
mod tests {
    use super::{WIDTH, wrapped};

    #[test]
    fn a_long_sentence_has_several_lines() {
        let text = format!("{} {}\nend", "word ".repeat(30).trim_end(), "x".repeat(200));
        let lines = wrapped(&text);
        assert_eq!(lines.join(" "), text.replace('\n', " "));
        assert!(lines.len() == 4 && lines[..2].iter().all(|line| line.len() < WIDTH), "{lines:?}");
    }
}
