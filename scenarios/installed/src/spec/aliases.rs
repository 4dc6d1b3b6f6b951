//! Clearer names for system file keys and values whose released names have several meanings.
//!
//! For example, a node may say `stores` instead of `holds`. The parser accepts both spellings, and then rewrites the
//! text with the released one. Plans, campaigns and comparisons of two files therefore never see a difference.

use std::ops::Range;

use harness::plan::{Field as _, Fields, PlanError, Spot};

use super::{
    read::{parse_toml, table_entries},
    settings::SearchPart,
};

/// Two spellings of a key or value in the system file: the clearer alias, and then the name that earlier releases used
/// and that plans store.
pub type Alias = (&'static str, &'static str);

/// The key of `[node.NAME]` that says how much of the client data the node stores, with its older name.
pub const STORES: Alias = ("stores", "holds");

/// The key of `[invariant.NAME]` that says what must be true of the command's output, with its older name.
pub const PROPERTY: Alias = ("property", "holds");

/// The aliases for step kinds. They are valid in a plan's steps and in the `faults` key.
pub const STEP_KINDS: &[Alias] = &[("clean-restart", "restart")];

/// The aliases for the search features in the `without` key.
const SEARCH_PARTS: &[Alias] = &[("thread-holds", "holds"), ("overlapping-work", "pairs")];

/// Returns the value of a TOML key that has two names, under whichever one `table` uses. Fails if it uses both.
pub fn lookup<'a, 'i>(table: &Fields<'a, 'i>, (alias, released): Alias) -> Result<Option<Spot<'a, 'i>>, PlanError> {
    match (table.spot(alias), table.spot(released)) {
        (Some(_), Some(other)) => Err(other.wrong_value(format!("this is an alias of `{alias}`; remove one of them"))),
        (under_alias, under_released) => Ok(under_alias.or(under_released)),
    }
}

/// If the TOML `value` is one of the `aliases`, returns the older name that plans store for it.
pub fn released_name(value: &Spot<'_, '_>, aliases: &[Alias]) -> Option<&'static str> {
    let name = value.text("").ok()?;
    aliases.iter().find(|(alias, _)| *alias == name).map(|(_, released)| *released)
}

/// Parses an entry of the `without` key, which names a search feature by its alias or its released name.
pub fn read_search_part(value: &Spot<'_, '_>) -> Result<SearchPart, PlanError> {
    let released = released_name(value, SEARCH_PARTS);
    match SearchPart::ALL.iter().find(|part| Some(part.as_str()) == released) {
        Some(part) => Ok(*part),
        None => SearchPart::read(value),
    }
}

/// Rewrites the text of a valid system file to use only released names. Returns `None` if it contains no alias.
pub fn with_released_names(text: &str) -> Option<String> {
    let mut edits = parse_toml(text, |file| Ok(find_aliases(file))).ok()?;
    if edits.is_empty() {
        return None;
    }

    // Work from the end, so that an edit does not shift the spans of the remaining ones.
    edits.sort_by_key(|(span, _)| span.start);
    let mut text = text.to_owned();
    for (span, replacement) in edits.into_iter().rev() {
        text.replace_range(span, &replacement);
    }
    Some(text)
}

/// Returns the byte range of each alias in a system file, and the TOML text to replace it with.
fn find_aliases(file: &Fields<'_, '_>) -> Vec<(Range<usize>, String)> {
    let mut edits = Vec::new();

    for (table, (alias, released)) in [("node", STORES), ("invariant", PROPERTY)] {
        for entry in table_entries(file, table) {
            let Ok(fields) = entry.fields("") else { continue };
            for (key, spot) in fields.spots() {
                if spot.key == alias {
                    edits.push((key.span(), released.to_owned()));
                }
            }
        }
    }

    for (key, aliases) in [("faults", STEP_KINDS), ("without", SEARCH_PARTS)] {
        let Some(spot) = table_entries(file, "run").find(|spot| spot.key == key) else { continue };
        let values = match spot.items("") {
            Ok(items) => items.collect(),
            Err(_) => vec![spot],
        };
        for value in values {
            if let Some(released) = released_name(&value, aliases) {
                edits.push((value.value.span(), format!("\"{released}\"")));
            }
        }
    }
    edits
}

#[cfg(test)]
mod tests {
    use harness::{Plan, plan::Vocabulary};

    use crate::spec::{Installed, SystemFile};

    /// A system file that uses each alias, and has an environment variable with the same name as one.
    const WITH_ALIASES: &str = "[node.db]\ncommand = 'x'\nstores = 'part'\nenv = { stores = 'a' }\n\
                         [invariant.a]\ncommand = 'x'\nproperty = 'never-falls'\n[run]\n\
                         faults = [\"clean-restart\"]\nwithout = [\"thread-holds\", \"overlapping-work\"]\n";
    /// [`WITH_ALIASES`] as the parser should rewrite it.
    const RELEASED: &str = "[node.db]\ncommand = 'x'\nholds = 'part'\nenv = { stores = 'a' }\n\
                            [invariant.a]\ncommand = 'x'\nholds = 'never-falls'\n[run]\n\
                            faults = [\"restart\"]\nwithout = [\"holds\", \"pairs\"]\n";

    #[test]
    fn aliases_are_rewritten_to_released_names() {
        for text in [WITH_ALIASES, RELEASED] {
            assert_eq!(SystemFile::parse(text, ".").expect("the file is valid").text, RELEASED);
        }
    }

    #[test]
    fn a_table_with_both_names_is_refused() {
        for line in ["stores = 'part'", "property = 'never-falls'"] {
            let both = format!("{line}\nholds = {}", line.rsplit(' ').next().expect("it has a value"));
            let error = SystemFile::parse(&WITH_ALIASES.replace(line, &both), ".").expect_err("it has both names");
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
