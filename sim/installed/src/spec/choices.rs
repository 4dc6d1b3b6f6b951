//! Choices: lists of values in a system file, of which each plan picks one.
//!
//! A list is allowed for each variable in `[choices]`, for a node's `count`, and for `disk` in `[run]`.
//!
//! A plan embeds the system file with each list replaced by the picked value. The plan therefore shows its values, and
//! keeps them when shrinking changes its seed. Wherever a list remains, it stands for its first value.

use std::{collections::BTreeSet, ops::Range};

use harness::plan::{Fields, PlanError, Spot};

use super::{
    SystemFile,
    read::{parse_toml, table_entries},
    settings::{read_scalar, read_variable},
};

/// A key in a system file that may list several values, of which each plan picks one. In the copy of the file that a
/// plan embeds, only the picked value is left.
pub struct Choice {
    /// The name of the variable, the name of the node table for a `count`, or `disk`.
    pub key: String,
    pub kind: ChoiceKind,
    /// The values as they are written in the file, including quotes. There is at least one.
    pub values: Vec<String>,
    /// The values without quotes and escapes, in the same order as `values`.
    unquoted_values: Vec<String>,
    /// The byte range of the whole list, or of the single value, in the text of the file.
    span: Range<usize>,
}

/// The setting that a [`Choice`] varies between plans.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ChoiceKind {
    /// The number of machines for a `[node.NAME]` table.
    Count,
    /// An environment variable in `[choices]`.
    Variable,
    /// The disk model in `[run]`.
    Disk,
}

impl Choice {
    /// Formats the setting and its first value, such as `db count = 3`. Reports use this label to say which of a plan's
    /// picked values a failure depends on.
    pub fn cause_label(&self) -> String {
        let count = if self.kind == ChoiceKind::Count { " count" } else { "" };
        // Keep the escapes, because `known` entries spell the value as the file does.
        let value = self.values[0].trim_matches(['"', '\'']);
        // Commas separate the parts of a cause.
        format!("{}{count} = {value}", self.key).replace(',', "").trim_end().to_owned()
    }

    /// Returns the first value, without quotes. In a plan's copy of the system file, this is the picked value.
    pub fn first_value(&self) -> String {
        self.unquoted_values[0].clone()
    }

    /// For a node's list of machine counts, returns the index of the largest value, or of the smallest if `largest` is
    /// false. For any other list, returns 0.
    pub fn extreme_count_index(&self, largest: bool) -> usize {
        if self.kind != ChoiceKind::Count {
            return 0;
        }
        let parse_count = |value: &String| value.replace('_', "").parse::<u64>().unwrap_or(u64::MAX);
        let counts = self.values.iter().map(parse_count).zip(0..);
        let extreme = if largest { counts.max() } else { counts.min() };
        extreme.map_or(0, |(_, index)| index)
    }

    /// Returns the index of `value`, which is given without quotes, among the values of this choice.
    fn index_of(&self, value: &str) -> Option<usize> {
        self.unquoted_values.iter().position(|candidate| candidate == value)
    }

    /// Whether `other`, a choice in another version of the system file, varies the same setting.
    fn has_same_key(&self, other: &Self) -> bool {
        self.key == other.key && self.kind == other.kind
    }
}

/// Returns the items of a TOML array, or the value itself if it is not an array. Rejects an empty array.
pub fn one_or_many<'a, 'i>(spot: Spot<'a, 'i>) -> Result<Vec<Spot<'a, 'i>>, PlanError> {
    let Ok(items) = spot.items("") else { return Ok(vec![spot]) };
    let items: Vec<_> = items.collect();
    if items.is_empty() { Err(spot.wrong_value("a run needs a value to choose")) } else { Ok(items) }
}

/// Parses the `[choices]` table. Validates all values, and returns each variable with its first one.
pub fn read_variables(file: &Fields<'_, '_>) -> Result<Vec<(String, String)>, PlanError> {
    let Some(table) = file.spot("choices") else { return Ok(Vec::new()) };
    let mut variables = Vec::new();
    for (_, spot) in table.fields("the table `choices`")?.spots() {
        let mut alternatives = one_or_many(spot)?.iter().map(read_variable).collect::<Result<Vec<_>, _>>()?;
        variables.push(alternatives.swap_remove(0));
    }
    Ok(variables)
}

/// Returns the settings in a system file from which each plan picks one value, in the order of the text: node counts,
/// `[choices]` variables and the disk model. A setting with a single value counts too.
///
/// Panics if `text` is not a valid system file.
pub fn find_all(text: &str) -> Vec<Choice> {
    let read = |file: &Fields<'_, '_>| {
        let counts = table_entries(file, "node")
            .filter_map(|node| Some((node.key, ChoiceKind::Count, node.fields("").ok()?.spot("count")?)));
        let variables = table_entries(file, "choices").map(|spot| (spot.key, ChoiceKind::Variable, spot));
        let disk =
            table_entries(file, "run").filter(|spot| spot.key == "disk").map(|spot| (spot.key, ChoiceKind::Disk, spot));

        let mut choices = Vec::new();
        for (key, kind, spot) in counts.chain(variables).chain(disk) {
            let items = one_or_many(spot)?;
            choices.push(Choice {
                key: key.to_owned(),
                kind,
                values: items.iter().map(|item| text[item.value.span()].to_owned()).collect(),
                unquoted_values: items.iter().map(read_scalar).collect::<Result<_, _>>()?,
                span: spot.value.span(),
            });
        }
        choices.sort_by_key(|choice| choice.span.start);
        Ok(choices)
    };
    parse_toml(text, read).expect("the text is that of a system file")
}

/// Rewrites the text of a system file so that each list of alternative values is reduced to one. `choose` returns that
/// value's index.
pub fn pick_values(text: &str, mut choose: impl FnMut(&Choice) -> usize) -> String {
    replace_choices(text, |choice| choice.values[choose(choice)].clone())
}

/// Rewrites the text of a system file, replacing each choice's list or value with the TOML that `replacement` returns.
fn replace_choices(text: &str, mut replacement: impl FnMut(&Choice) -> String) -> String {
    let mut rewritten = String::new();
    let mut copied_until = 0;
    for choice in find_all(text) {
        rewritten += &text[copied_until..choice.span.start];
        rewritten += &replacement(&choice);
        copied_until = choice.span.end;
    }
    rewritten + &text[copied_until..]
}

/// Returns the variations of a plan's system that differ from it in one choice. Rerunning the plan with them shows
/// whether a failure depends on that choice.
///
/// `picked` is the plan's copy of the system file, and `file` is the original with its lists. The result has one entry
/// for each choice: its label in a failure's cause, and a copy of `picked` for each other value that `file` lists.
/// Copies that don't parse are skipped.
pub fn alternatives(file: &SystemFile, picked: &SystemFile) -> Vec<(String, Vec<SystemFile>)> {
    let offered = find_all(&file.text);
    let mut alternatives = Vec::new();
    for choice in find_all(&picked.text) {
        let other_values: BTreeSet<&String> = offered
            .iter()
            .filter(|list| list.has_same_key(&choice))
            .flat_map(|list| &list.values)
            .filter(|value| **value != choice.values[0])
            .collect();
        let with_value = |value: &String| {
            let text = [&picked.text[..choice.span.start], value, &picked.text[choice.span.end..]].concat();
            SystemFile::parse_for_plan(&text, &picked.directory).ok()
        };
        alternatives.push((choice.cause_label(), other_values.into_iter().filter_map(with_value).collect()));
    }
    alternatives
}

/// Applies the values that a plan picked to `file`, which may be a newer version of the plan's system file `picked`.
///
/// Returns `file` with one value for each list, and messages for the user. A list takes its first value if the plan
/// lacks the setting, or if `file` does not offer the plan's value. Only the second case produces a message.
pub fn carry_over(file: &SystemFile, picked: &SystemFile) -> (SystemFile, Vec<String>) {
    let plan_choices = find_all(&picked.text);
    let mut differences = Vec::new();
    let system = file.with_picked_values(|choice| {
        let Some(in_plan) = plan_choices.iter().find(|in_plan| in_plan.has_same_key(choice)) else { return 0 };
        if let Some(index) = choice.index_of(&in_plan.first_value()) {
            return index;
        }
        let old = in_plan.cause_label();
        let new = choice.first_value();
        differences.push(format!("the system file no longer offers `{old}`, so the plan takes `{new}`"));
        0
    });
    (system, differences)
}

impl SystemFile {
    /// Returns a copy that keeps the node counts, but resets the other values that plans pick: `[choices]` variables
    /// become empty, and the disk model becomes `ext4`. Plans that differ only in those values can then share the
    /// initial disk that a node's `once` command prepares.
    pub fn with_only_counts(&self) -> Self {
        let text = replace_choices(&self.text, |choice| match choice.kind {
            ChoiceKind::Count => choice.values[0].clone(),
            ChoiceKind::Variable => "''".to_owned(),
            ChoiceKind::Disk => "'ext4'".to_owned(),
        });
        Self::parse_for_plan(&text, &self.directory).expect("no other key depends on these values")
    }

    /// Returns a copy in which each choice (a list of values) is reduced to one value. `choose` returns that value's
    /// index, and is called once for each choice, in the order of the text.
    pub fn with_picked_values(&self, choose: impl FnMut(&Choice) -> usize) -> Self {
        let text = pick_values(&self.text, choose);
        if text == self.text {
            return self.clone();
        }
        Self::parse_for_plan(&text, &self.directory).expect("the parser has tried the fewest and most machines")
    }
}
