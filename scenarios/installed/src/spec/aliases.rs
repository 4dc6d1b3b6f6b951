//! Clearer names for words of the system file that have several meanings.
//!
//! The parser accepts both spellings. It then rewrites the text with the released one, so plans, campaigns and the
//! comparison of two files never see a difference.

use harness::plan::{Field as _, Fields, PlanError, Spot, Vocabulary, read_file};

use super::settings::SearchPart;

/// A clear name, and the released name that it stands for.
pub type Alias = (&'static str, &'static str);

pub const STORES: Alias = ("stores", "holds");
pub const PROPERTY: Alias = ("property", "holds");

/// Kinds of steps, in plans and in `faults`.
pub const STEPS: &[Alias] = &[("clean-restart", "restart")];

/// Parts of the search, in `without`.
const PARTS: &[Alias] = &[("thread-holds", "holds"), ("overlapping-work", "pairs")];

/// Returns the value of a key with two names. A table must not use both.
pub fn spot<'a, 'i>(table: &Fields<'a, 'i>, (clear, released): Alias) -> Result<Option<Spot<'a, 'i>>, PlanError> {
    match (table.spot(clear), table.spot(released)) {
        (Some(_), Some(other)) => Err(other.wrong_value(format!("this is an alias of `{clear}`; remove one of them"))),
        (one, other) => Ok(one.or(other)),
    }
}

/// Returns the released name, if the value is a clear name in `aliases`.
pub fn released_word(value: &Spot<'_, '_>, aliases: &[Alias]) -> Option<&'static str> {
    let word = value.text("").ok()?;
    aliases.iter().find(|(clear, _)| *clear == word).map(|(_, released)| *released)
}

/// Reads an entry of `without`.
pub fn search_part(value: &Spot<'_, '_>) -> Result<SearchPart, PlanError> {
    let released = released_word(value, PARTS);
    let part = SearchPart::ALL.iter().find(|part| Some(part.as_str()) == released);
    part.map_or_else(|| SearchPart::read(value), |part| Ok(*part))
}

/// Returns the text of a valid system file with the released names, or `None` if it uses no others.
pub fn released_text(text: &str) -> Option<String> {
    let read = |file: &Fields<'_, '_>| {
        let entries =
            |key| file.spot(key).and_then(|spot| spot.fields("").ok()).into_iter().flat_map(|all| all.spots());
        let mut edits = Vec::new();
        for (table, (clear, released)) in [("node", STORES), ("invariant", PROPERTY)] {
            let keys = entries(table).filter_map(|(_, entry)| entry.fields("").ok()).flat_map(|entry| entry.spots());
            edits.extend(keys.filter(|(_, spot)| spot.key == clear).map(|(key, _)| (key.span(), released.to_owned())));
        }
        for (key, aliases) in [("faults", STEPS), ("without", PARTS)] {
            let Some((_, spot)) = entries("run").find(|(_, spot)| spot.key == key) else { continue };
            let values: Vec<_> = spot.items("").map_or_else(|_| vec![spot], Iterator::collect);
            for value in values {
                edits.extend(released_word(&value, aliases).map(|word| (value.value.span(), format!("\"{word}\""))));
            }
        }
        Ok(edits)
    };
    let mut edits = read_file(text, "the system file", &Vocabulary::default(), read).ok()?;
    edits.sort_by_key(|(place, _)| place.start);
    let mut text = (!edits.is_empty()).then(|| text.to_owned())?;
    for (place, word) in edits.into_iter().rev() {
        text.replace_range(place, &word);
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use harness::{Plan, plan::Vocabulary};

    use crate::spec::{Installed, SystemFile};

    const CLEAR: &str = "[node.db]\ncommand = 'x'\nstores = 'part'\nenv = { stores = 'a' }\n\
                         [invariant.a]\ncommand = 'x'\nproperty = 'never-falls'\n[run]\n\
                         faults = [\"clean-restart\"]\nwithout = [\"thread-holds\", \"overlapping-work\"]\n";
    const RELEASED: &str = "[node.db]\ncommand = 'x'\nholds = 'part'\nenv = { stores = 'a' }\n\
                            [invariant.a]\ncommand = 'x'\nholds = 'never-falls'\n[run]\n\
                            faults = [\"restart\"]\nwithout = [\"holds\", \"pairs\"]\n";

    #[test]
    fn clear_names_give_the_same_system_as_released_ones() {
        for text in [CLEAR, RELEASED] {
            assert_eq!(SystemFile::parse(text, ".").expect("the file is valid").text, RELEASED);
        }
    }

    #[test]
    fn a_table_with_both_names_is_refused() {
        for line in ["stores = 'part'", "property = 'never-falls'"] {
            let both = format!("{line}\nholds = {}", line.rsplit(' ').next().expect("it has a value"));
            let error = SystemFile::parse(&CLEAR.replace(line, &both), ".").expect_err("it has both names");
            assert!(error.problem.to_string().contains("is an alias of"), "{error}");
        }
    }

    #[test]
    fn a_clean_restart_is_saved_as_a_restart_without_a_hint() {
        let text = |step: &str| {
            format!(
                "reenact = 1\nscenario = 'faults'\nseed = '1'\nsystem = \"[node.db]\\ncommand = 'x'\\n\"\n\
                 steps = [{{ at = '1s', do = '{step}', node = 'db' }}]\n"
            )
        };
        let saved = |step| {
            let plan = Plan::<Installed>::parse(&text(step), &Vocabulary::of::<Installed>());
            plan.expect("the plan is valid").to_string()
        };
        assert_eq!(saved("clean-restart"), saved("restart"));
        assert!(Plan::<Installed>::old_names(&text("clean-restart")).is_empty());
    }
}
