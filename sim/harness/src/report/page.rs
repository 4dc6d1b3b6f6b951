//! Renders the report for one run as a single, self-contained HTML file.
//!
//! The summary, the plan, the commands to repeat the run and the last events are plain HTML, so they work without
//! JavaScript. An inline script adds the diagram, from JSON that is embedded in the page.

use maud::{DOCTYPE, Html, html};
use serde::{Deserialize, Serialize};

use super::{
    blame::Blame,
    history::{Kind, Moment, RunHistory},
    sentence::Sentence,
};
use crate::{any::AnyPlan, outcome::Outcome, plan::Nanos};

/// The style sheet that all of Reenact's HTML pages embed.
const STYLE_SHEET: &str = include_str!("page.css");

/// The script that draws a report's interactive diagram from the JSON in the page.
const DIAGRAM_SCRIPT: &str = include_str!("page.js");

/// The Content Security Policy of all pages. It allows only inline styles, scripts and images, so a page cannot load or
/// send anything over the network.
const CONTENT_SECURITY_POLICY: &str =
    "default-src 'none'; img-src data:; style-src 'unsafe-inline'; script-src 'unsafe-inline'";

/// The number of final events that a report lists as plain HTML, for readers without JavaScript.
const LAST_EVENTS_SHOWN: usize = 10;

/// The inputs for the HTML report of one run.
pub struct Page<'a> {
    /// The plan that was run.
    pub plan: &'a AnyPlan,
    /// The outcome of its run.
    pub result: &'a Outcome,
    /// The events and messages for the diagram.
    pub history: &'a RunHistory,
    /// The version of Reenact that ran the plan.
    pub build: &'a str,
    /// The shell commands that repeat the run, one per line.
    pub commands: &'a str,
    /// The results of similar runs, for comparison.
    pub others: &'a Others,
    /// The result of the control run (the same plan without faults), if there was one.
    pub blame: Option<&'a Blame>,
}

/// The results of runs that differ only slightly from a failing run. They show what the failure depends on.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Others {
    /// The outcome of running the plan without each of its steps, in step order.
    pub without_step: Vec<Without>,
    /// The passing run that matches the failing run for the longest time.
    pub nearest_pass: Option<NearestPass>,
    /// How often the run still fails if its random numbers change from a given time on, ordered by that time.
    pub curve: Vec<Share>,
}

/// The outcome of rerunning a failing plan without one of its steps, or without all of its faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Without {
    /// The run passes.
    Passes,
    /// The run fails in the same way.
    FailsAlike,
    /// The run fails in a different way.
    FailsOtherwise,
    /// The run proves nothing, because it has no verdict. If a single step was removed, this also covers a run that
    /// missed the events that it is meant to test.
    ProvesNothing,
}

impl Without {
    /// Returns the note that the HTML report shows above a step of the plan, given that `self` is the outcome of
    /// rerunning the plan without that step.
    fn step_note(self) -> &'static str {
        match self {
            Self::Passes => "without it, the run passes",
            Self::FailsAlike => "not needed: it also fails without this step",
            Self::FailsOtherwise => "without it, the run fails in another way",
            Self::ProvesNothing => "without it, the run misses the events that it tests",
        }
    }
}

/// The point at which a failing run first differs from the most similar passing run.
#[derive(Clone, Debug, Serialize)]
pub struct NearestPass {
    /// The time of the first difference.
    pub time_ns: u64,
    /// The number of events that both runs share before they differ.
    pub equal: u64,
    /// The first differing event, as it occurs in the failing run.
    pub here: String,
    /// The event that the passing run has instead.
    pub there: String,
}

/// How often a failing run still fails if its random numbers change from a given time on.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Share {
    /// The time from which the runs use different random numbers.
    pub time_ns: u64,
    /// The number of runs.
    pub runs: u64,
    /// The number of runs that fail in the same way.
    pub failed: u64,
}

/// Renders a failure's summary as the report's heading. The expected property is styled less prominently than what
/// happened.
fn headline(sentence: &Sentence) -> Html {
    html! {
        h1 {
            @if let Some(expected) = &sentence.expected { span.promise { (expected) } " " }
            (sentence.happened)
        }
    }
}

/// Renders the result of a control run (the same plan without faults). It is in bold if that run also failed.
pub(crate) fn without_faults(blame: &Blame) -> Html {
    html! {
        @for sentence in blame.sentences() {
            @if blame.fails_without_faults() { p { b { (sentence) } } } @else { p.note { (sentence) } }
        }
    }
}

/// Wraps `body` in a complete HTML document, with Reenact's style sheet and a policy that forbids network access.
pub fn document(title: &str, body: &Html) -> Html {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta http-equiv="Content-Security-Policy" content=(CONTENT_SECURITY_POLICY);
                link rel="icon" href="data:,";
                title { (title) }
                style { (Html::from_already_escaped_const(STYLE_SHEET)) }
            }
            body { (body) }
        }
    }
}

impl Page<'_> {
    /// Renders the report as a complete HTML document.
    pub fn html(&self) -> String {
        let verdict = &self.result.verdict;
        let title = format!("{}: {}", verdict.class, self.plan.title());
        let cause = super::cause::lines(self.result);
        let body = html! {
            header {
                @if let Some(blame) = self.blame.filter(|blame| blame.fails_without_faults()) {
                    (without_faults(blame))
                }
                p.kicker {
                    span.class.(verdict.class.as_str()) { (verdict.class) }
                    " " (verdict.check) " · " (self.plan.scenario) ", seed " (self.plan.seed)
                }
                (headline(&self.plan.system.sentence_parts(self.result)))
                @if let Some(blame) = self.blame.filter(|blame| !blame.fails_without_faults()) {
                    (without_faults(blame))
                }
                (self.defect_notes())
                @if !cause.is_empty() { pre #cause { @for line in &cause { (line) "\n" } } }
            }
            main {
                section #diagram hidden aria-label="Diagram of the run" {}
                noscript { p.note { "The diagram needs scripts. Everything else is below." } }
                (self.last_events_section())
                div.columns {
                    (self.plan_section())
                    div { (self.violation_section()) (self.nearest_pass_section()) }
                }
                (self.untested_section())
            }
            footer { "Reenact " (self.build) " · trace " (format!("{:016x}", verdict.trace)) }
            script #data type="application/json" { (Html::from_already_escaped(self.diagram_json())) }
            script { (Html::from_already_escaped_const(DIAGRAM_SCRIPT)) }
        };
        document(&title, &body).into_string()
    }

    /// Returns the diagram's data as JSON that is safe to embed in a `<script>` element, where a raw `<` could end the
    /// element.
    fn diagram_json(&self) -> String {
        let data = serde_json::json!({ "history": self.history, "curve": self.others.curve });
        data.to_string()
            .replace('<', "\\u003c")
            .replace('>', "\\u003e")
            .replace('&', "\\u0026")
            .replace('\u{2028}', "\\u2028")
            .replace('\u{2029}', "\\u2029")
    }

    /// Renders a note for each historic bug that the plan enables.
    fn defect_notes(&self) -> Html {
        let is_enabled = |id: &str| self.plan.defects.iter().any(|enabled| enabled == id);
        html! {
            @for defect in self.plan.system.defects.iter().filter(|defect| is_enabled(defect.id())) {
                p.note { "This plan switches on the defect " b { (defect.id()) } ": " (defect.doc().trim()) }
            }
        }
    }

    /// Renders the plan's text with notes above its steps, followed by the commands that repeat the run.
    fn plan_section(&self) -> Html {
        let text = AnyPlan { recorded: None, ..self.plan.clone() }.to_string();

        // Pair each line with its step number, if it has one. The printer gives each step its own indented line.
        let mut lines = Vec::new();
        let mut step_count = 0;
        let mut in_steps = false;
        for line in text.lines() {
            if in_steps && line.starts_with("  ") {
                step_count += 1;
                lines.push((line, Some(step_count)));
            } else {
                in_steps |= line == "steps = [";
                lines.push((line, None));
            }
        }

        html! {
            section.plan aria-labelledby="plan" {
                h2 #plan { "The plan" }
                pre {
                    @for (line, step) in lines {
                        @if let Some(note) = step.and_then(|number| self.step_note(number)) {
                            span.mark { "  # " (note) "\n" }
                        }
                        span.step[step.is_some()] { (line) }
                        "\n"
                    }
                }
                @if step_count > 0 && self.result.verdict.class.is_violation() && self.others.without_step.is_empty() {
                    p { "To see what happens without each step, shrink the plan." }
                }
                h2 { "Repeat it" }
                pre.commands { @for line in self.commands.lines() { code { (line) } } }
            }
        }
    }

    /// Returns the note to show above the plan's step with this number (starting at 1). The note says what happens
    /// without the step if that is known, or else that the step had no effect. Returns `None` if neither applies.
    fn step_note(&self, number: usize) -> Option<String> {
        if let Some(without) = self.others.without_step.get(number - 1) {
            return Some(without.step_note().to_owned());
        }
        if !self.history.steps_done.contains(&number) {
            return Some("never took effect".to_owned());
        }
        let idle = self.result.stats.idle_steps.iter().find(|idle| idle.step == number)?;
        Some(format!("did nothing: {}", idle.why))
    }

    /// Renders the last few important events as a plain list. If JavaScript is enabled, the diagram replaces it.
    fn last_events_section(&self) -> Html {
        let mut important: Vec<&Moment> = self.history.moments.iter().filter(|moment| moment.matters).collect();
        // A client's response carries the time at which it was printed, which can be earlier than the previous event.
        // So sort by time, but keep the violation last.
        important.sort_by_key(|moment| (moment.kind == Kind::Violation, moment.time_ns));
        let last = &important[important.len().saturating_sub(LAST_EVENTS_SHOWN)..];

        // A run whose worker was lost has no data for the diagram, so fall back to the raw events in its result.
        let fallback = if last.is_empty() { &self.result.last_events[..] } else { &[] };
        html! {
            section.last aria-labelledby="last" {
                h2 #last { "The last events that matter" }
                ol {
                    @for moment in last { (self.list_item(moment)) }
                    @for event in fallback { li { (event) } }
                }
            }
        }
    }

    /// Renders one event as a list item, with its time, process and description.
    fn list_item(&self, moment: &Moment) -> Html {
        let lane = moment.lane.and_then(|lane| self.history.lanes.get(usize::from(lane)));
        html! {
            li.violation[moment.kind == Kind::Violation] {
                time { (self.format_time(moment.time_ns)) }
                " "
                @if let Some(lane) = lane { b { (lane.name) } " " }
                (moment.text)
            }
        }
    }

    /// Formats a time as seconds since the plan's steps began, such as `1.250s`. Earlier times are negative.
    fn format_time(&self, time_ns: u64) -> String {
        let began_ns = self.history.began_ns;
        let sign = if time_ns < began_ns { "-" } else { "" };
        let micros = time_ns.abs_diff(began_ns) / 1_000;
        format!("{sign}{}.{:03}s", micros / 1_000_000, micros / 1_000 % 1_000)
    }

    /// Renders the section that explains why the run is a violation: the checker's property, the earlier events that
    /// the violation contradicts, and the order or cycle of operations. It is empty unless a checker reported the
    /// failure.
    fn violation_section(&self) -> Html {
        let contradicted: Vec<_> =
            self.history.moments.iter().filter_map(|moment| Some((moment, moment.contradicted.as_ref()?))).collect();
        let spec = self.plan.system.checker(&self.result.verdict.check);
        html! {
            @if let Some(spec) = spec {
                section aria-labelledby="argument" {
                    h2 #argument { "Why this is a violation" }
                    p { b { (spec.name) } " checks: " (spec.property) }
                    p.note { "Source: " (spec.source) }
                    @if !contradicted.is_empty() {
                        p { "The end of the run contradicts earlier events:" }
                        ol { @for (moment, why) in contradicted { (self.list_item(moment)) p.note { (why) } } }
                    }
                    @if self.result.failures.first().is_some_and(|failure| failure.is_cycle) {
                        (super::cycle::drawing(&self.history.order))
                    } @else if !self.history.order.is_empty() {
                        p {
                            "Earlier operations took effect in the order below. The operation at the end of the run "
                            "has no place in it:"
                        }
                        ol { @for operation in &self.history.order { li { (operation) } } }
                    }
                }
            }
        }
    }

    /// Renders the section that shows where the most similar passing run first differs, if such a run was found.
    fn nearest_pass_section(&self) -> Html {
        html! {
            @if let Some(near) = &self.others.nearest_pass {
                section aria-labelledby="nearest" {
                    h2 #nearest { "The nearest run that passes" }
                    p {
                        "It is the same plan, but chance decides anew shortly before the end. The first "
                        (near.equal) " events are equal. At " (self.format_time(near.time_ns)) " the runs differ:"
                    }
                    dl {
                        dt { "this run" } dd { (near.here) }
                        dt { "the run that passes" } dd { (near.there) }
                    }
                }
            }
        }
    }

    /// Renders the section that lists what the run did not test: steps that never took effect, checkers that had
    /// nothing to check, and kinds of faults that never occurred.
    fn untested_section(&self) -> Html {
        let stats = &self.result.stats;
        let system = self.plan.system;

        let was_reached = |name: &str| stats.checks_reached.iter().any(|reached| reached == name);
        let checkers: Vec<&str> =
            system.checkers.iter().map(|spec| spec.name).filter(|name| !was_reached(name)).collect();
        let steps: Vec<String> = (1..=self.plan.body.steps.len())
            .filter(|step| !self.history.steps_done.contains(step))
            .map(|step| format!("step {step}"))
            .collect();
        let faults: Vec<&str> =
            system.faults.iter().copied().filter(|fault| !stats.faults_fired.contains_key(*fault)).collect();

        let list = |title: &str, names: String| {
            html! { @if !names.is_empty() { dt { (title) } dd { (names) } } }
        };
        html! {
            section aria-labelledby="untested" {
                h2 #untested { "What this run did not test" }
                p.note {
                    "The run ended after " (Nanos::millis(stats.simulated_ns / 1_000_000)) " of simulated time, with "
                    (stats.events) " events and " (stats.operations_committed) " successful operations."
                }
                dl {
                    (list("steps that never took effect", steps.join(", ")))
                    (list("checkers with nothing to check", checkers.join(", ")))
                    (list("faults that never occurred", faults.join(", ")))
                }
            }
        }
    }
}
