//! The values that each run draws: the lists of `[choices]`, and lists in `count` of a node and in `disk`.
//!
//! A plan has the system file with one value in the place of each list. So the plan shows its values, and keeps them
//! when shrinking changes its seed. A list that is still there stands for its first value.

use std::{collections::BTreeSet, ops::Range};

use harness::plan::{Fields, PlanError, Spot, Vocabulary, read_file};

use super::{
    SystemFile,
    settings::{variable, word},
};

/// A key that may have a list.
pub struct Choice {
    /// The name of the variable, or that of the node.
    pub key: String,
    pub of: Of,
    /// The values, as they stand in the file.
    pub values: Vec<String>,
    /// The values without their quotes and escapes.
    meanings: Vec<String>,
    place: Range<usize>,
}

/// The thing that a choice is about.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Of {
    Count,
    Variable,
    Disk,
}

impl Choice {
    /// The first value of the choice as an ingredient of a failure, such as `db count = 3`.
    pub fn ingredient(&self) -> String {
        let count = if self.of == Of::Count { " count" } else { "" };
        // Entries of `known` have the value as it stands in the file.
        let value = self.values[0].trim_matches(['"', '\'']);
        format!("{}{count} = {value}", self.key).replace(',', "").trim_end().to_owned()
    }

    /// The first value of the choice, without quotes.
    pub fn first_value(&self) -> String {
        self.meanings[0].clone()
    }

    /// The position of a value without quotes.
    pub fn position_of(&self, value: &str) -> Option<usize> {
        self.meanings.iter().position(|own| own == value)
    }

    /// The position of the most or the fewest machines. For a variable, that of its first value.
    pub fn extreme(&self, is_most: bool) -> usize {
        let size = |value: &String| value.replace('_', "").parse::<u64>().unwrap_or(u64::MAX);
        let sizes = self.values.iter().map(size).zip(0..).filter(|_| self.of == Of::Count);
        if is_most { sizes.max() } else { sizes.min() }.map_or(0, |(_, position)| position)
    }
}

/// The values of a key: those of its list, or the only one.
pub fn values<'a, 'i>(spot: Spot<'a, 'i>) -> Result<Vec<Spot<'a, 'i>>, PlanError> {
    let Ok(items) = spot.items("") else { return Ok(vec![spot]) };
    let items: Vec<_> = items.collect();
    if items.is_empty() { Err(spot.wrong_value("a run needs a value to choose")) } else { Ok(items) }
}

/// The variables of the table `choices`, each with its first value.
pub fn variables(file: &Fields<'_, '_>) -> Result<Vec<(String, String)>, PlanError> {
    let Some(table) = file.spot("choices") else { return Ok(Vec::new()) };
    let mut all = Vec::new();
    for (_, spot) in table.fields("the table `choices`")?.spots() {
        all.push(values(spot)?.iter().map(variable).collect::<Result<Vec<_>, _>>()?.swap_remove(0));
    }
    Ok(all)
}

/// The choices of a valid system file, in the order of the text.
pub fn all(text: &str) -> Vec<Choice> {
    let read = |file: &Fields<'_, '_>| {
        let table = |key| file.spot(key).and_then(|spot| spot.fields("").ok()).into_iter().flat_map(|all| all.spots());
        let counts =
            table("node").filter_map(|(_, node)| Some((node.key, Of::Count, node.fields("").ok()?.spot("count")?)));
        let mut all = Vec::new();
        let disk = table("run").filter(|(_, spot)| spot.key == "disk").map(|(_, spot)| (spot.key, Of::Disk, spot));
        let variables = table("choices").map(|(_, spot)| (spot.key, Of::Variable, spot));
        for (key, of, spot) in counts.chain(variables).chain(disk) {
            let meanings = values(spot)?.iter().map(word).collect::<Result<_, _>>()?;
            let values = values(spot)?.iter().map(|value| text[value.value.span()].to_owned()).collect();
            all.push(Choice { key: key.to_owned(), of, values, meanings, place: spot.value.span() });
        }
        all.sort_by_key(|choice| choice.place.start);
        Ok(all)
    };
    read_file(text, "the system file", &Vocabulary::default(), read).expect("the text is that of a system file")
}

/// The text with one value for each choice. `choose` returns its position.
pub fn made(text: &str, mut choose: impl FnMut(&Choice) -> usize) -> String {
    replaced(text, |choice| choice.values[choose(choice)].clone())
}

fn replaced(text: &str, mut value: impl FnMut(&Choice) -> String) -> String {
    let mut made = String::new();
    let mut end = 0;
    for choice in all(text) {
        made.extend([&text[end..choice.place.start], &value(&choice)]);
        end = choice.place.end;
    }
    made + &text[end..]
}

/// For each choice of a plan's system: its ingredient, and that system with each other value of the system file.
pub fn others(file: &SystemFile, drawn: &SystemFile) -> Vec<(String, Vec<SystemFile>)> {
    let lists = all(&file.text);
    let of = |choice: Choice| {
        let list = lists.iter().filter(|list| (&list.key, list.of) == (&choice.key, choice.of));
        let values: BTreeSet<_> = list.flat_map(|list| &list.values).filter(|it| **it != choice.values[0]).collect();
        let with = |value: &String| {
            let text = [&drawn.text[..choice.place.start], value, &drawn.text[choice.place.end..]].concat();
            SystemFile::read_text(&text, &drawn.folder, false).ok()
        };
        (choice.ingredient(), values.into_iter().filter_map(with).collect())
    };
    all(&drawn.text).into_iter().map(of).collect()
}

/// Returns the system file with the values that a plan has drawn, and a sentence for each value that the file does not
/// offer.
pub fn of_plan(file: &SystemFile, drawn: &SystemFile) -> (SystemFile, Vec<String>) {
    let made = all(&drawn.text);
    let mut differences = Vec::new();
    let choose = |choice: &Choice| {
        let Some(made) = made.iter().find(|made| (&made.key, made.of) == (&choice.key, choice.of)) else { return 0 };
        choice.position_of(&made.first_value()).unwrap_or_else(|| {
            let old = made.ingredient();
            let new = choice.first_value();
            differences.push(format!("the system file no longer offers `{old}`, so the plan takes `{new}`"));
            0
        })
    };
    (file.chosen(choose), differences)
}

impl SystemFile {
    /// Returns this system with its numbers of machines, but with empty variables and the usual disk in place of the
    /// other choices.
    pub fn with_only_counts(&self) -> Self {
        let text = replaced(&self.text, |choice| match choice.of {
            Of::Count => choice.values[0].clone(),
            Of::Variable => "''".to_owned(),
            Of::Disk => "'ext4'".to_owned(),
        });
        Self::read_text(&text, &self.folder, false).expect("no other key depends on these values")
    }

    /// The system with one value for each choice. `choose` returns its position.
    pub fn chosen(&self, choose: impl FnMut(&Choice) -> usize) -> Self {
        let text = made(&self.text, choose);
        if text == self.text {
            return self.clone();
        }
        Self::read_text(&text, &self.folder, false).expect("the parser has tried the fewest and most machines")
    }
}
