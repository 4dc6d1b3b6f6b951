//! The text report of a failed run: a short form for the terminal, and a full form for the `.txt` file beside the saved
//! plan.
//!
//! These functions take type-erased plans. The `failure` module wraps some of them for callers with typed plans.

use std::path::Path;

use crate::{
    any::{AnyPlan, AnySystem, Depth},
    called,
    campaign::save::FailureFiles,
    cases::TEST_CHECKER,
    failure::{ReportedFailure, SubjectKind},
    known,
    outcome::Outcome,
    plan::{Nanos, written::WrittenBytes},
    pool::{FinishedJob, interrupt},
    questions::explanation::{cheap_experiments, experiments},
    recorder::timeline,
    report::{
        blame::{self, Blame},
        cause, sentence,
    },
    text::{BAR, continued, guarded, inline},
    verdict::Class,
};

/// The number of lines from the end of a worker's standard error that a failure report shows.
const STDERR_LINES: usize = 20;

/// The column at which a report wraps the sentence that describes a failure.
const WRAP_WIDTH: usize = 98;

/// The number of timeline entries or last events that the short report of a failure shows.
const SHORT_REPORT_EVENTS: usize = 10;

/// The number of timeline entries that the short report shows if it can name the cause.
const EVENTS_AFTER_CAUSE: usize = 3;

/// Returns the full report of a failed run: a title that identifies the run, followed by [`full_report_body`].
pub fn full_report(plan: &AnyPlan, result: &Outcome, stderr: &str) -> String {
    let title = violation_title(plan, result).unwrap_or_else(|| format!("{}: {}", result.verdict.class, plan.title()));
    format!("{title}\n{}", full_report_body(plan, result, stderr))
}

/// Returns the full report of a failed run, together with the result of its control run (the same plan without faults)
/// if there was one.
pub fn full_report_with_control(plan: &AnyPlan, done: &FinishedJob) -> String {
    blame::add_to_report(done.blame.as_ref(), &full_report(plan, &done.result, &done.stderr))
}

/// Returns the short report of a failed run for the terminal: a title that identifies the run, followed by
/// [`short_report_body`].
pub fn short_report(plan: &AnyPlan, result: &Outcome, stderr: &str) -> String {
    let title = violation_title(plan, result)
        .unwrap_or_else(|| format!("{}: {}", class_label(result.verdict.class), plan.title()));
    format!("{title}\n{}", short_report_body(plan.system, result, stderr))
}

/// Returns the title of a violation's report, such as "safety violation with seed 7 (scenario faults)". Returns `None`
/// if the verdict is not a violation.
fn violation_title(plan: &AnyPlan, result: &Outcome) -> Option<String> {
    let verdict = &result.verdict;
    if !verdict.class.is_violation() {
        return None;
    }
    let outcome = outcome_label(verdict.class, &verdict.check);
    Some(if plan.is_recording {
        format!("{outcome} in a recording run")
    } else if verdict.check == TEST_CHECKER {
        format!("{outcome} with seed {}", plan.seed)
    } else {
        format!("{outcome} with seed {} (scenario {})", plan.seed, plan.scenario)
    })
}

/// Returns the words that begin a headline about a run, such as "safety violation" or "test failed". `check` is the
/// checker that gave the verdict.
pub(crate) fn outcome_label(class: Class, check: &str) -> &'static str {
    match class {
        _ if class.is_violation() && check == TEST_CHECKER => "test failed",
        Class::Safety => "safety violation",
        Class::Liveness => "liveness violation",
        _ => class.as_str(),
    }
}

/// Returns the name of a verdict class for display. `harness` becomes "no verdict", because most such runs are caused
/// by a setup mistake rather than by the harness.
pub fn class_label(class: Class) -> &'static str {
    if class == Class::Harness { "no verdict" } else { class.as_str() }
}

/// Returns the indented description of a failed run: one wrapped sentence, or the whole error message if the run has no
/// verdict.
pub fn message(system: &AnySystem, result: &Outcome) -> String {
    let verdict = &result.verdict;
    match verdict.class {
        Class::Harness => format!("  {}: {}\n", inline(&verdict.check), continued(&verdict.detail, "  ")),
        _ => format!("  {}\n", wrap(&system.sentence(result)).join(&format!("\n  {BAR}"))),
    }
}

/// Returns the short report of a failed run without its title: the message, the events that led to it, the worker's and
/// the test's output, the fingerprint, and the position in the trace.
pub fn short_report_body(system: &AnySystem, result: &Outcome, stderr: &str) -> String {
    let verdict = &result.verdict;
    let mut text = message(system, result) + &indented(&cause::headline(result));

    let item_story = result.story.as_ref().filter(|story| !story.lines.is_empty());
    if result.confirmed_cause().is_some() || (result.guilty_step().is_some() && item_story.is_none()) {
        let lines = timeline::shortened(&timeline::without_last_fault_mark(&result.timeline), EVENTS_AFTER_CAUSE);
        append_section(&mut text, "timeline since the first step", &lines);
    } else if let Some(story) = item_story {
        append_section(&mut text, &format!("what happened to {}", inline(&story.subject)), &story.lines);
    } else if result.timeline.is_empty() {
        // A run without a timeline failed outside of the plan's steps, so show its last events instead.
        let start = result.last_events.len().saturating_sub(SHORT_REPORT_EVENTS);
        append_section(&mut text, "last events", &result.last_events[start..]);
    } else {
        let lines = timeline::shortened(&result.timeline, SHORT_REPORT_EVENTS);
        append_section(&mut text, "timeline since the first step", &lines);
    }

    append_other_failures(&mut text, result);
    append_stderr(&mut text, stderr);
    text.push_str(&test_output_section(system, result));
    text.push_str(&differing_writes_line(result));
    if verdict.class.is_violation() {
        text.push_str(&format!("  fingerprint: {}\n", inline(&known::literal_case(&verdict.fingerprint))));
    }
    if verdict.step > 0 || verdict.class != Class::Harness {
        text.push_str(&format!(
            "  at: event {}, {}, trace {:016x}\n",
            verdict.step,
            verdict_time(result),
            verdict.trace
        ));
    }
    text
}

/// Returns the report line that says where the second run of a failure wrote different bytes, or an empty string if it
/// wrote the same ones.
fn differing_writes_line(result: &Outcome) -> String {
    let difference = WrittenBytes::describe_difference(&result.differing_writes);
    difference.map(|difference| format!("  in a second run, {}\n", inline(&difference))).unwrap_or_default()
}

/// Returns the simulated time at which a run failed or ended. Like all times in a report, it counts from the plan's
/// first step.
fn verdict_time(result: &Outcome) -> Nanos {
    Nanos(result.verdict.time_ns.saturating_sub(result.stats.began_ns))
}

/// Returns the report section that lists the client operations involved in a failure, or an empty string if there are
/// none.
pub fn involved_operations(done: &FinishedJob) -> String {
    let mut text = String::new();
    append_section(&mut text, "the operations involved", &done.involved_operations);
    text
}

/// Returns the report section with the output of the user's test, if that test failed. Each line is prefixed with `|`,
/// so that CI servers do not interpret it as a command.
fn test_output_section(system: &AnySystem, result: &Outcome) -> String {
    let quote = |line: &String| format!("{BAR}{line}").trim_end().to_owned();
    let lines: Vec<String> = system.backend.test_output(result).iter().map(quote).collect();
    let mut text = String::new();
    append_section(&mut text, "the output of the test", &lines);
    text
}

/// Appends a report section with the last lines of the worker's standard error, unless it is empty.
fn append_stderr(text: &mut String, stderr: &str) {
    let lines: Vec<String> = stderr.lines().map(|line| format!("{BAR}{line}")).collect();
    append_section(text, "standard error of the worker", &lines[lines.len().saturating_sub(STDERR_LINES)..]);
}

/// Escapes control characters in the text, and wraps it at spaces into lines of at most [`WRAP_WIDTH`] characters. A
/// longer word is not split.
fn wrap(text: &str) -> Vec<String> {
    text.lines().flat_map(|line| crate::text::wrap(&inline(line), WRAP_WIDTH)).collect()
}

/// Appends the run's failures besides the verdict. It leaves out further test cases and lines of a state, which the
/// verdict's message or the list of cases already names.
fn append_other_failures(text: &mut String, result: &Outcome) {
    let is_named = |failure: &ReportedFailure| {
        let kind = failure.details.subject.as_ref().map(|subject| subject.kind);
        failure.check == result.verdict.check && matches!(kind, Some(SubjectKind::Line))
            || failure.check == TEST_CHECKER && result.verdict.check == TEST_CHECKER
    };
    let others = result.failures.iter().skip(1).filter(|failure| failure.needs_known_entry() && !is_named(failure));
    let fingerprints: Vec<&String> = others.map(|failure| &failure.fingerprint).collect();
    append_section(text, "other failures in this run", &fingerprints);
}

/// Appends a title and the indented, escaped `lines` to a report. Appends nothing if there are no lines.
fn append_section(text: &mut String, title: &str, lines: &[impl AsRef<str>]) {
    for (index, line) in lines.iter().enumerate() {
        let heading = if index == 0 { format!("  {title}:\n") } else { String::new() };
        text.push_str(&format!("{heading}    {}\n", inline(line.as_ref())));
    }
}

/// Returns the full report of a failed run without its title: the checker, message, fingerprint, faults, the whole
/// timeline, and the captured output.
pub fn full_report_body(plan: &AnyPlan, result: &Outcome, stderr: &str) -> String {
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
    row("detail", sentence::strip_rule_prefix(&verdict.check, &verdict.fingerprint, &verdict.detail));
    row("fingerprint", &known::literal_case(&verdict.fingerprint));
    for hint in &result.hints {
        row("note", hint);
    }
    row("at", &format!("event {}, {}, trace {:016x}", verdict.step, verdict_time(result), verdict.trace));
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

    text += &indented(&cause::lines(result));
    if let Some(story) = &result.story {
        append_section(&mut text, &format!("what happened to {}", inline(&story.subject)), &story.lines);
    }
    let timeline = result.story.as_ref().map_or(&result.timeline, |story| &story.timeline);
    append_section(&mut text, "timeline since the first step", timeline);
    append_other_failures(&mut text, result);
    append_section(&mut text, "last events", &result.last_events);
    append_stderr(&mut text, stderr);
    text + &test_output_section(plan.system, result) + &differing_writes_line(result) + &script_section(plan, result)
}

/// Returns the report section with a shell script that repeats a violating plan's operations on a real server. It is
/// empty if the run is not a violation, or the plan has no such operations.
fn script_section(plan: &AnyPlan, result: &Outcome) -> String {
    let mut text = String::new();
    if result.verdict.class.is_violation() {
        append_section(
            &mut text,
            "the operations as a script for a real server",
            &plan.system.backend.reproduction_script(plan),
        );
    }
    guarded(&text)
}

/// Returns the report lines that explain a violation, such as the lost writes that cause it, followed by a shell script
/// that repeats the plan's operations on a real server. The system searches for an explanation only if that is cheap.
/// Even so, it can take many runs, so only reports that a person reads include it.
pub fn explanation(plan: &AnyPlan, result: &Outcome) -> String {
    format_explanation(plan, result, &cheap_experiments(plan, result))
}

/// Returns the report lines that explain a violation, followed by a shell script that repeats the plan's operations on
/// a real server. The system may do as many extra runs as `depth` allows. Returns an empty string for other verdicts,
/// and after an interruption.
pub fn explanation_with_depth(plan: &AnyPlan, result: &Outcome, depth: Depth) -> String {
    format_explanation(plan, result, &experiments(plan, result, depth))
}

/// Formats the results of experiments, followed by the plan's shell script. Returns nothing after an interruption.
pub(crate) fn format_explanation(plan: &AnyPlan, result: &Outcome, lines: &[String]) -> String {
    if interrupt::happened() {
        return String::new();
    }
    indented(lines) + &script_section(plan, result)
}

/// Returns the report section that names a failure's cause, or nothing if no experiment has tested one.
pub(crate) fn tested_cause_lines(result: &Outcome) -> String {
    if result.has_tested_cause() { indented(&cause::headline(result)) } else { String::new() }
}

/// Escapes and indents the lines of a report.
fn indented(lines: &[String]) -> String {
    lines.iter().map(|line| format!("  {}\n", inline(line))).collect()
}

/// Returns the report lines that explain a failure, and a shell script that repeats the plan's operations on a real
/// server. If the same failure also occurs without faults, no fault can explain it, so only the script is returned.
pub fn explanation_if_faults_matter(plan: &AnyPlan, done: &FinishedJob) -> String {
    if done.blame.as_ref().is_some_and(Blame::reproduces_without_faults) {
        script_section(plan, &done.result)
    } else if let Some(story) = &done.result.story {
        // The diagnosis has already done the experiments.
        format_explanation(plan, &done.result, &story.experiments)
    } else {
        explanation(plan, &done.result)
    }
}

/// Returns the `replay` and `shrink` command lines for a saved plan, as the HTML report shows them.
pub fn replay_and_shrink_commands(system: &AnySystem, plan: &Path) -> String {
    let command = &system.command;
    let plan = called::word(plan);
    format!("{command} replay {plan}\n{command} shrink {plan}\n")
}

/// Returns the lines that end a failure report in the terminal: commands to replay, shrink and inspect the saved
/// failure, and the paths of its reports.
pub fn follow_up_commands(system: &AnySystem, class: Class, files: &FailureFiles) -> String {
    let command = |title: &str, name: &str, file: &Path| {
        format!("{title:<10} {} {name} {}\n", system.command, inline(&called::word(file)))
    };
    let mut text = command("Reproduce:", "replay", &files.plan);
    if let Some(cut) = files.cut.as_ref().filter(|cut| **cut != files.shortest) {
        text += &command("Cut plan:", "replay", cut);
    }
    if let Some(whole) = &files.whole {
        text += &command("Original:", "replay", whole);
    }
    if class.is_violation() {
        text += &command("Shrink:", "shrink", &files.shortest);
    }
    if system.backend.can_enter() && class.is_violation() {
        text += &command("Look:", "enter", &files.plan);
    }
    if let Some(time) = files.hangs_at {
        let replay = command("Debug:", "replay", &files.plan);
        text += &format!("{} --stop-at {time}    # prints the gdb command\n", replay.trim_end());
    }
    if let Some(state) = &files.state {
        text += &command("Open:", "open", state);
    }

    // "Report" names the HTML report if there is one. The text report is then listed as "Details".
    if files.page.is_some() {
        text += &format!("Details:   {}\n", inline(&files.report.to_string_lossy()));
    }
    let report = files.page.as_ref().unwrap_or(&files.report);
    text + &format!("Report:    {}\n", inline(&report.to_string_lossy()))
}

/// Formats the sentences in which a system summarizes what its runs checked: escapes and indents each one, and ends it
/// with a newline.
pub fn summary_lines(lines: &[String], indent: &str) -> String {
    lines.iter().map(|line| format!("{indent}{}\n", continued(line, indent))).collect()
}

#[cfg(test)]
mod tests {
    use super::{WRAP_WIDTH, wrap};

    #[test]
    fn a_long_sentence_is_wrapped_without_losing_words() {
        let text = format!("{} {}\nend", "word ".repeat(30).trim_end(), "x".repeat(200));
        let lines = wrap(&text);
        assert_eq!(lines.join(" "), text.replace('\n', " "));
        assert!(lines.len() == 4 && lines[..2].iter().all(|line| line.len() < WRAP_WIDTH), "{lines:?}");
    }
}
