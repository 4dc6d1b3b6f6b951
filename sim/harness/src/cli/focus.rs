//! The options with which a user says where the search should look, and for what.

use crate::{
    any::AnyPlan,
    cli::{
        campaign::{known, pool::Done},
        output::{any_failure, text::BAR},
    },
    event::wildcard,
};

/// The words of `--focus`.
#[derive(clap::Args, Clone, Default)]
pub(super) struct Focus {
    /// Concentrates the search on an admin table, a situation, a kind of fault, or the files and functions whose names
    /// contain this text; repeatable
    #[arg(long = "focus", value_name = "WORD", value_parser = text)]
    words: Vec<String>,
}

/// The text of `--until`.
#[derive(clap::Args, Clone, Default)]
pub(super) struct Until {
    /// Stops at the first failure that is not known and whose report contains this text; `*` stands for any text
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

impl Until {
    /// Whether a run has shown the failure that the user is looking for. A failure that matches an entry of `known`
    /// never counts, because the command would then pass without its other runs.
    pub(super) fn is_reached(&self, known: &[String], plan: &AnyPlan, done: &Done) -> bool {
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
