//! The options with which a user says where the search should look, and for what.

use std::sync::Arc;

use crate::{
    GenerateOptions, Seed,
    any::{AnyPlan, AnyPlanner, AnySystem},
    cli::{
        campaign::{known, pool::Done},
        input::{self, Refused},
        output::{any_failure, text::BAR},
    },
    event::wildcard,
};

/// A focus is refused if this many random plans do not include one that suits it.
const PLANS_TRIED: usize = 2_000;

/// The words of `--focus`.
#[derive(clap::Args, Clone, Default)]
pub(super) struct Focus {
    /// Focuses the search on an admin command, a situation, a fault type, or the files and functions whose names
    /// contain this text; for the store, runs only random plans with this kind of step; repeatable
    #[arg(long = "focus", value_name = "WORD", value_parser = text)]
    words: Vec<String>,
}

/// The text of `--until`.
#[derive(clap::Args, Clone, Default)]
pub(super) struct Until {
    /// Stops at the first new failure whose report contains this text; `*` matches any text
    #[arg(long = "until", value_name = "TEXT", value_parser = text)]
    text: Option<String>,
}

fn text(given: &str) -> Result<String, String> {
    let text = given.trim();
    if text.trim_matches('*').is_empty() { Err("this text matches everything".to_owned()) } else { Ok(text.to_owned()) }
}

impl Focus {
    /// The words in a fixed order, so that their order on the command line changes no plan.
    pub(super) fn words(&self) -> Vec<String> {
        let mut words = self.words.clone();
        words.sort();
        words.dedup();
        words
    }
}

/// Returns a planner for a system without a system file. For each seed, it draws random plans until one has all these
/// kinds of steps. So its plans keep every rule of the system's generator.
pub(super) fn on_steps(system: &'static AnySystem, kinds: &[String], named: &[&str]) -> Result<AnyPlanner, Refused> {
    if let Some(other) = named.iter().find(|name| **name != system.swarm()) {
        return Err(Refused(format!("`--focus` chooses among random plans; leave out the scenario `{other}`")));
    }
    let kinds: Vec<String> = kinds.iter().map(|kind| system.typed.step_name(kind).to_owned()).collect();
    let kinds = input::names("kind of step", &kinds, system.steps.iter().map(|kind| kind.name))?;
    let all = kinds.join("` and `");
    let refused = Refused(format!("--focus: hardly any random plan has `{all}`; write a plan, and use `fuzz --plan`"));
    let search = move |seed: u64, options: &GenerateOptions, tries: usize| {
        let mut seeds = Seed::new(seed).split("focus").stream();
        let draw = || system.typed.generate(system, (system.swarm(), None, seeds.next_u64()), options);
        let suits = |plan: &AnyPlan| kinds.iter().all(|kind| plan.body.steps.contains(&kind.as_str()));
        std::iter::repeat_with(draw).take(tries).find(suits).map(|plan| AnyPlan { seed, ..plan })
    };
    search(0, &GenerateOptions::default(), PLANS_TRIED).ok_or(refused)?;
    Ok(Arc::new(move |_, seed, options| Ok(search(seed, options, usize::MAX).expect("some plans suit the focus"))))
}

impl Until {
    /// Whether a run has shown the failure that the user is looking for. A failure that matches an entry of `known`
    /// never counts, because the command would then pass without its other runs.
    pub(super) fn is_reached(&self, known: &[known::KnownEntry], plan: &AnyPlan, done: &Done) -> bool {
        let Some(text) = self.text.as_ref().filter(|_| done.result.verdict.class.is_violation()) else { return false };
        let reports = [any_failure::summary(plan, &done.result, &done.stderr), any_failure::blamed_report(plan, done)];
        reports.iter().any(|report| wildcard::find(&unwrapped(text), &unwrapped(report)).is_some())
            && !known::accepts(known, plan, &done.result)
    }
}

/// A text on one line, without the marks of continued lines.
fn unwrapped(text: &str) -> String {
    text.split_whitespace().filter(|word| *word != BAR.trim()).collect::<Vec<_>>().join(" ")
}
