//! The page of one run: a single file without scripts from elsewhere.
//!
//! The top of the page is plain HTML: the sentence, the plan, the commands and the last moments.
//! The script adds the diagram. Its data is JSON inside of the page.

use std::borrow::Cow;

use maud::{DOCTYPE, Markup, PreEscaped, html};
use serde::{Deserialize, Serialize};

use super::{
    blame::Blame,
    history::{Kind, Moment, RunHistory},
    sentence::Sentence,
};
use crate::{
    any::AnyPlan,
    plan::{Nanos, Plan},
    result::RunResult,
    run::Outcome,
    system::System,
};

/// The style of all pages.
const STYLE: &str = include_str!("page.css");
const SCRIPT: &str = include_str!("page.js");

/// The page may neither load nor send anything.
const POLICY: &str = "default-src 'none'; img-src data:; style-src 'unsafe-inline'; script-src 'unsafe-inline'";

/// The number of moments that the page lists without a script.
const LAST: usize = 10;

/// The content of the page.
pub struct Page<'a, S: System> {
    /// The plan.
    pub plan: &'a Plan<S>,
    /// The outcome of the plan's run.
    pub outcome: &'a Outcome,
    /// The data of the diagram.
    pub history: &'a RunHistory,
    /// The version of the program.
    pub build: &'a str,
    /// The commands that repeat the run.
    pub commands: &'a str,
    /// The results of other runs, for comparison.
    pub others: &'a Others,
}

impl<S: System> Page<'_, S> {
    /// The page as HTML.
    pub fn html(&self) -> String {
        let Self { plan, outcome, history, build, commands, others } = *self;
        let plan = &AnyPlan::of(plan);
        AnyPage { plan, result: &outcome.clone().into(), history, build, commands, others, blame: None }.html()
    }
}

/// The [`Page`] of any system.
pub(crate) struct AnyPage<'a> {
    pub plan: &'a AnyPlan,
    pub result: &'a RunResult,
    pub history: &'a RunHistory,
    pub build: &'a str,
    pub commands: &'a str,
    pub others: &'a Others,
    pub blame: Option<&'a Blame>,
}

/// The results of runs that are nearly the failing one.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Others {
    /// The outcome without each step of the plan, in the order of the steps.
    pub without_step: Vec<Without>,
    /// The run that passes and is equal for the longest time.
    pub nearest_pass: Option<NearestPass>,
    /// How often the run still fails if it draws other random numbers from some time on, ordered by that time.
    pub curve: Vec<Share>,
}

/// The outcome of a plan without one of its steps, or without its faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Without {
    /// The run passes.
    Passes,
    /// The run fails in the same way.
    FailsAlike,
    /// The run fails in another way.
    FailsOtherwise,
    /// The run proves nothing: it has no verdict or, in a plan without one step, it is unarmed.
    ProvesNothing,
}

impl Without {
    fn in_words(self) -> &'static str {
        match self {
            Self::Passes => "without it, the run passes",
            Self::FailsAlike => "not needed: it also fails without this step",
            Self::FailsOtherwise => "without it, the run fails in another way",
            Self::ProvesNothing => "without it, the run misses the events that it tests",
        }
    }
}

/// A run that passes, and the first event in which it differs.
#[derive(Clone, Debug, Serialize)]
pub struct NearestPass {
    /// The time of the first difference.
    pub time_ns: u64,
    /// The number of events that are equal.
    pub equal: u64,
    /// The first event of the failing run that differs.
    pub here: String,
    /// The event of the passing run in its place.
    pub there: String,
}

/// How often a run still fails if it draws other random numbers from some time on.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Share {
    /// The time from which the runs draw other random numbers.
    pub time_ns: u64,
    /// The number of runs.
    pub runs: u64,
    /// The number of runs that fail in the same way.
    pub failed: u64,
}

/// Returns the sentence about a failure as a heading. The part that states the expected property has less weight.
fn headline(sentence: &Sentence) -> Markup {
    html! {
        h1 {
            @if let Some(expected) = &sentence.expected { span.promise { (expected) } " " }
            (sentence.happened)
        }
    }
}

/// The result of the run without faults.
pub(crate) fn without_faults(blame: &Blame) -> Markup {
    html! {
        @for sentence in blame.sentences() {
            @if blame.fails_too() { p { b { (sentence) } } } @else { p.note { (sentence) } }
        }
    }
}

/// A whole page with this title and this body.
pub fn document(title: &str, body: &Markup) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta http-equiv="Content-Security-Policy" content=(POLICY);
                link rel="icon" href="data:,";
                title { (title) }
                style { (PreEscaped(STYLE)) }
            }
            body { (body) }
        }
    }
}

impl AnyPage<'_> {
    /// The page as HTML.
    pub fn html(&self) -> String {
        let verdict = &self.result.verdict;
        let title = format!("{}: {}", verdict.class, self.plan.title());
        let page = html! {
            header {
                @if let Some(blame) = self.blame.filter(|blame| blame.fails_too()) { (without_faults(blame)) }
                p.kicker {
                    span.class.(verdict.class.as_str()) { (verdict.class) }
                    " " (verdict.check) " · " (self.plan.scenario) ", seed " (self.plan.seed)
                }
                (headline(&self.plan.system.sentence_parts(self.result)))
                @if let Some(blame) = self.blame.filter(|blame| !blame.fails_too()) { (without_faults(blame)) }
                (self.defects())
            }
            main {
                section #diagram hidden aria-label="Diagram of the run" {}
                noscript { p.note { "The diagram needs scripts. Everything else is below." } }
                (self.last_moments())
                div.columns {
                    (self.plan())
                    div { (self.argument()) (self.nearest_pass()) }
                }
                (self.untested())
            }
            footer { "Reenact " (self.build) " · trace " (format!("{:016x}", verdict.trace)) }
            script #data type="application/json" { (PreEscaped(self.json())) }
            script { (PreEscaped(SCRIPT)) }
        };
        document(&title, &page).into_string()
    }

    /// The data of the diagram. Inside of a script element, `<` could end it.
    fn json(&self) -> String {
        let data = serde_json::json!({ "history": self.history, "curve": self.others.curve });
        data.to_string()
            .replace('<', "\\u003c")
            .replace('>', "\\u003e")
            .replace('&', "\\u0026")
            .replace('\u{2028}', "\\u2028")
            .replace('\u{2029}', "\\u2029")
    }

    fn defects(&self) -> Markup {
        let is_on = |id: &str| self.plan.defects.iter().any(|on| on == id);
        html! {
            @for defect in self.plan.system.defects.iter().filter(|defect| is_on(defect.id())) {
                p.note { "This plan switches on the defect " b { (defect.id()) } ": " (defect.doc().trim()) }
            }
        }
    }

    /// The plan, with a mark at each step.
    fn plan(&self) -> Markup {
        let text = AnyPlan { recorded: None, ..self.plan.clone() }.to_string();
        let mut steps = 0;
        let mut lines = Vec::new();
        let mut in_steps = false;
        for line in text.lines() {
            let is_step = in_steps && line.starts_with("  ");
            in_steps |= line == "steps = [";
            steps += usize::from(is_step);
            lines.push((line, is_step.then_some(steps)));
        }
        let idle = |step| self.result.stats.idle_steps.iter().find(|idle| idle.step == step);
        let mark = |step: usize| -> Option<Cow<'_, str>> {
            match self.others.without_step.get(step - 1) {
                Some(without) => Some(without.in_words().into()),
                None if !self.history.steps_done.contains(&step) => Some("never took effect".into()),
                None => idle(step).map(|idle| format!("did nothing: {}", idle.why).into()),
            }
        };
        html! {
            section.plan aria-labelledby="plan" {
                h2 #plan { "The plan" }
                pre {
                    @for (line, step) in lines {
                        @if let Some(mark) = step.and_then(mark) {
                            span.mark { "  # " (mark) "\n" }
                        }
                        span.step[step.is_some()] { (line) }
                        "\n"
                    }
                }
                @if steps > 0 && self.result.verdict.class.is_violation() && self.others.without_step.is_empty() {
                    p { "To see what happens without each step, shrink the plan." }
                }
                h2 { "Repeat it" }
                pre.commands { @for line in self.commands.lines() { code { (line) } } }
            }
        }
    }

    /// The end of the run in words. The diagram replaces it.
    fn last_moments(&self) -> Markup {
        let mut matter: Vec<&Moment> = self.history.moments.iter().filter(|moment| moment.matters).collect();
        // The answer of a client has the time at which it was printed, which can be before the last event.
        matter.sort_by_key(|moment| (moment.kind == Kind::Violation, moment.time_ns));
        let last = &matter[matter.len().saturating_sub(LAST)..];
        // A run that was lost has no data for the diagram.
        let others = if last.is_empty() { &self.result.last_events[..] } else { &[] };
        html! {
            section.last aria-labelledby="last" {
                h2 #last { "The last events that matter" }
                ol {
                    @for moment in last { (self.moment(moment)) }
                    @for event in others { li { (event) } }
                }
            }
        }
    }

    fn moment(&self, moment: &Moment) -> Markup {
        let lane = moment.lane.and_then(|lane| self.history.lanes.get(usize::from(lane)));
        html! {
            li.violation[moment.kind == Kind::Violation] {
                time { (self.time(moment.time_ns)) }
                " "
                @if let Some(lane) = lane { b { (lane.name) } " " }
                (moment.text)
            }
        }
    }

    /// A time as plans count it.
    fn time(&self, time_ns: u64) -> String {
        let began_ns = self.history.began_ns;
        let sign = if time_ns < began_ns { "-" } else { "" };
        let micros = time_ns.abs_diff(began_ns) / 1_000;
        format!("{sign}{}.{:03}s", micros / 1_000_000, micros / 1_000 % 1_000)
    }

    /// The earlier events that the violation contradicts.
    fn argument(&self) -> Markup {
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
                        ol { @for (moment, why) in contradicted { (self.moment(moment)) p.note { (why) } } }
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

    fn nearest_pass(&self) -> Markup {
        html! {
            @if let Some(near) = &self.others.nearest_pass {
                section aria-labelledby="nearest" {
                    h2 #nearest { "The nearest run that passes" }
                    p {
                        "It is the same plan, but chance decides anew shortly before the end. The first "
                        (near.equal) " events are equal. At " (self.time(near.time_ns)) " the runs differ:"
                    }
                    dl {
                        dt { "this run" } dd { (near.here) }
                        dt { "the run that passes" } dd { (near.there) }
                    }
                }
            }
        }
    }

    /// Steps, checkers and faults that had no part in the run.
    fn untested(&self) -> Markup {
        let stats = &self.result.stats;
        let idle: Vec<&str> = self
            .plan
            .system
            .checks
            .iter()
            .map(|spec| spec.name)
            .filter(|name| !stats.checks_reached.iter().any(|reached| reached == name))
            .collect();
        let steps: Vec<String> = (1..=self.plan.body.steps.len())
            .filter(|step| !self.history.steps_done.contains(step))
            .map(|step| format!("step {step}"))
            .collect();
        let faults: Vec<&str> =
            self.plan.system.faults.iter().copied().filter(|fault| !stats.faults_fired.contains_key(*fault)).collect();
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
                    (list("checkers with nothing to check", idle.join(", ")))
                    (list("faults that never occurred", faults.join(", ")))
                }
            }
        }
    }
}
