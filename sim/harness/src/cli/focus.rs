//! The options with which a user says where the search should look, and for what.

use crate::{
    any::AnyPlan,
    cli::{campaign::pool::Done, output::any_failure},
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
    /// Stops at the first failure whose report contains this text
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
    /// Whether a run has shown the failure that the user is looking for.
    pub(super) fn is_reached(&self, plan: &AnyPlan, done: &Done) -> bool {
        let is_in_report = |text: &String| any_failure::blamed_report(plan, done).contains(text);
        done.result.verdict.class.is_violation() && self.text.as_ref().is_some_and(is_in_report)
    }
}
