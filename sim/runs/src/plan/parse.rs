//! Parses a plan from its TOML text.
//!
//! The TOML library builds a tree that records the position of each value. This module walks that tree by hand, so that
//! every error can point at the offending word. It checks the format version first. It then reads the system-specific
//! sections before the steps, because they define the processes that steps may refer to.

use toml::{Spanned, de::DeTable};

use super::{
    FORMAT, Plan, SYSTEM_NAME_KEY,
    action::Action as _,
    error::{PlanError, Problem},
    field::{Context, Fields, Spot, quoted},
    knobs::Knobs,
    recorded::Recorded,
    spaces,
    step::Step,
    vocabulary::Vocabulary,
};
use crate::{
    migrate,
    system::{Setup, System},
    trigger,
};

/// The top-level keys that a plan for any system may have, in the order in which they are printed.
const COMMON_KEYS: &[&str] = &[
    "reenact",
    "scenario",
    "history",
    "seed",
    "defects",
    "test-defects",
    "without-checks",
    "knobs",
    "trigger",
    "steps",
    "recorded",
];

/// An example line for each required top-level key, to show in the error if the key is missing.
const REQUIRED_KEY_EXAMPLES: &[(&str, &str)] =
    &[("reenact", "reenact = 1"), ("scenario", "scenario = \"hand-written\""), ("seed", "seed = \"7\"")];

impl<S: System> Plan<S> {
    /// Parses a plan from the contents of a file.
    pub fn parse_bytes(bytes: &[u8], vocabulary: &Vocabulary) -> Result<Self, PlanError> {
        Self::parse(&decode_utf8(bytes)?, vocabulary)
    }

    /// Parses a plan from its text. Every name in it must be in `vocabulary`, or be defined by the plan itself.
    pub fn parse(text: &str, vocabulary: &Vocabulary) -> Result<Self, PlanError> {
        let normalized = spaces::normalize(text);
        let mut document = parse_toml(text, &normalized)?;
        migrate::plans::replace::<S>(document.get_mut());
        S::Setup::migrate(document.get_mut());

        let mut context = Context { text, vocabulary, nodes: Vec::new(), endpoints: Vec::new() };
        let setup = read_setup::<S>(&document, &context)?;
        context.nodes = setup.nodes();
        context.endpoints = setup.endpoints();

        Self::read(&top_level_table(&document, &context), setup)
    }

    /// Parses the keys that all plans share from the top-level table, and combines them with the system-specific
    /// sections in `setup`, which were parsed first.
    fn read(fields: &Fields<'_, '_>, setup: S::Setup) -> Result<Self, PlanError> {
        let vocabulary = fields.context.vocabulary;
        let setup_scenarios = setup.scenarios();
        let scenarios: Vec<&str> =
            vocabulary.scenarios.iter().copied().chain(setup_scenarios.iter().map(String::as_str)).collect();

        if let Some(steps) = fields.spot("steps") {
            let tables = steps.items("a list of steps")?.map(|step| step.fields("a step"));
            setup.check_steps(&tables.collect::<Result<Vec<_>, _>>()?)?;
        }

        let scenario = required_value(fields, "scenario")?.word("scenario", &scenarios)?.to_owned();
        let knobs = match fields.spot("knobs") {
            Some(spot) => Knobs::read(&spot.fields("the knobs")?, S::knobs(), S::Action::KNOBS)?,
            None => Knobs::default(),
        };
        let checkers: Vec<&str> = S::checks().iter().map(|check| check.name).collect();
        let without_checks = read_names(fields, "without-checks", "checker", &checkers)?;
        let history = fields.spot("history").map(|spot| spot.word("history", &vocabulary.histories)).transpose()?;

        Ok(Self {
            scenario,
            history: history.map(str::to_owned),
            seed: read_seed(&required_value(fields, "seed")?)?,
            defects: read_names(fields, "defects", "defect", &vocabulary.defects)?,
            test_defects: read_names(fields, "test-defects", "test defect", &vocabulary.test_defects)?,
            without_checks,
            setup,
            knobs,
            trigger: read_triggers::<S>(fields)?,
            steps: read_steps::<S>(fields)?,
            recorded: fields.spot("recorded").map(|spot| Recorded::read(&spot)).transpose()?,
        })
    }
}

/// Returns whether `text` looks like a plan: it is valid TOML, and has a `reenact` key. It may still have other errors.
pub fn is_plan(text: &str) -> bool {
    read_file(text, "the file", &Vocabulary::default(), |file| Ok(file.spot("reenact").is_some())).unwrap_or(false)
}

/// Decodes the contents of a plan file. The error points at the first invalid byte.
pub fn decode_utf8(bytes: &[u8]) -> Result<String, PlanError> {
    text_files::decode(bytes).map_err(|error| {
        let valid = String::from_utf8_lossy(&error.as_bytes()[..error.utf8_error().valid_up_to()]);
        PlanError::at(&valid, valid.len()..valid.len(), Problem::NotText)
    })
}

/// Parses any TOML file, such as a system file, with the same error reporting as a plan.
///
/// `read` receives the top-level table. `inside` names the file in errors, with an article: "the plan".
pub fn read_file<T>(
    text: &str,
    inside: &str,
    vocabulary: &Vocabulary,
    read: impl FnOnce(&Fields<'_, '_>) -> Result<T, PlanError>,
) -> Result<T, PlanError> {
    let normalized = spaces::normalize(text);
    let document = parse_toml(text, &normalized)?;
    let context = Context { text, vocabulary, nodes: Vec::new(), endpoints: Vec::new() };
    read(&Fields { inside: inside.to_owned(), ..top_level_table(&document, &context) })
}

/// Parses `normalized`, which is `text` after [`spaces::normalize`], into a TOML tree. Errors point into `text`.
fn parse_toml<'a>(text: &str, normalized: &'a str) -> Result<Spanned<DeTable<'a>>, PlanError> {
    if let Some(offset) = text.find('\0') {
        return Err(PlanError::at(text, offset..offset, Problem::NotText));
    }
    DeTable::parse(normalized).map_err(|error| {
        let span = error.span().unwrap_or(text.len()..text.len());
        let hint = spaces::typographic_quote_hint(text, span.start);
        let message = hint.unwrap_or_else(|| error.message().trim().replace('\n', "; "));
        PlanError::at(text, span, Problem::Syntax(message))
    })
}

/// Checks a plan's format version, system name and top-level keys, and then parses its system-specific sections.
fn read_setup<S: System>(document: &Spanned<DeTable<'_>>, context: &Context<'_>) -> Result<S::Setup, PlanError> {
    if document.get_ref().is_empty() {
        return Err(PlanError::at(context.text, 0..0, Problem::Empty));
    }
    let fields = top_level_table(document, context);

    let system_has_name = !S::NAME.is_empty();
    let mut allowed_keys: Vec<&str> = COMMON_KEYS.iter().chain(S::Setup::KEYS).copied().collect();
    if system_has_name || S::test_name().is_some() {
        allowed_keys.push(SYSTEM_NAME_KEY);
    }

    let Some(version_spot) = fields.spot("reenact") else {
        // The key is most likely misspelt, so report an unknown key first.
        fields.only(&allowed_keys)?;
        return Err(missing_key_error(&fields, "reenact"));
    };
    let version = version_spot.integer()?;
    if version != FORMAT {
        return Err(version_spot.error(Problem::Version(version.to_string())));
    }

    if system_has_name && let Some(name) = fields.spot(SYSTEM_NAME_KEY) {
        name.word("system", &[S::NAME])?;
    }
    if let (Some(own), Some(name)) = (S::test_name(), fields.spot(SYSTEM_NAME_KEY))
        && name.text("the name of a test")? != own
    {
        let line = format!("{SYSTEM_NAME_KEY} = {}", quoted(own));
        let remedy = format!("run it with that test, or, after a rename, change this line to `{line}`");
        return Err(name.wrong_value(format!("the plan belongs to another test; {remedy}")));
    }
    fields.only(&allowed_keys)?;
    S::Setup::read(&fields)
}

/// Wraps a parsed document's top-level table, which errors call "the plan".
fn top_level_table<'a, 'i>(document: &'a Spanned<DeTable<'i>>, context: &'a Context<'a>) -> Fields<'a, 'i> {
    Fields { table: document.get_ref(), start: 0, inside: "the plan".to_owned(), context }
}

/// Returns the unparsed value of a top-level key that every plan must have, or an error if it is missing.
fn required_value<'a, 'i>(fields: &Fields<'a, 'i>, key: &'static str) -> Result<Spot<'a, 'i>, PlanError> {
    fields.spot(key).ok_or_else(|| missing_key_error(fields, key))
}

/// Creates the error for a plan that lacks a required top-level key. It includes an example line.
fn missing_key_error(fields: &Fields<'_, '_>, key: &'static str) -> PlanError {
    let example = REQUIRED_KEY_EXAMPLES.iter().find(|(name, _)| *name == key).map(|(_, line)| *line);
    fields.error(Problem::Missing { what: fields.inside.clone(), key, example })
}

/// Parses a plan's seed. It is written as a string, because TOML integers are signed, and a seed needs all 64 bits.
fn read_seed(spot: &Spot<'_, '_>) -> Result<u64, PlanError> {
    let text = spot.text("a quoted decimal number such as \"7\"")?;
    let is_decimal = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let seed = if is_decimal { text.parse().ok() } else { None };
    seed.ok_or_else(|| spot.wrong_value("a seed is a decimal number from 0 to 18446744073709551615"))
}

/// Parses a plan's `steps` array. A missing key gives no steps.
fn read_steps<S: System>(fields: &Fields<'_, '_>) -> Result<Vec<Step<S::Action>>, PlanError> {
    let Some(spot) = fields.spot("steps") else { return Ok(Vec::new()) };
    let steps = spot.items("a list of steps")?;
    (1..).zip(steps).map(|(number, step)| Step::read(&step, number)).collect()
}

/// Parses the array under `key` as distinct names from `allowed`. `what` names their kind in errors, such as `defect`.
fn read_names(
    fields: &Fields<'_, '_>,
    key: &str,
    what: &'static str,
    allowed: &[&str],
) -> Result<Vec<String>, PlanError> {
    read_distinct(fields, key, |item| Ok(item.word(what, allowed)?.to_owned()))
}

/// Parses a plan's `trigger` array: the events that a run must reach to count as a pass. Each item is a string or a
/// table, and is returned in the string form.
fn read_triggers<S: System>(fields: &Fields<'_, '_>) -> Result<Vec<String>, PlanError> {
    let facts: Vec<&str> = fields.context.vocabulary.facts.iter().map(|fact| fact.name).collect();
    read_distinct(fields, "trigger", |item| match item.fields("a trigger") {
        Ok(table) => read_trigger_table(&table, &facts),
        Err(_) => read_trigger_string::<S>(item, &facts),
    })
}

/// Parses and validates a trigger (an event that a run must reach to count as a pass) that is written as a string.
/// Returns it with normalized spaces.
///
/// The string is one event name, or several joined by `then`. A name in `facts`, the events that processes report, may
/// be followed by `on` and a process. A coverage mark (a named place in the code) may only come last.
fn read_trigger_string<S: System>(spot: &Spot<'_, '_>, facts: &[&str]) -> Result<String, PlanError> {
    let Context { vocabulary, nodes, .. } = spot.context;
    let parts = trigger::parts(spot.text("the name of a trigger")?);

    for part in &parts {
        let (name, node) = trigger::name_and_node(part);
        let is_pattern = vocabulary.patterns.contains(&name);
        if !is_pattern && !facts.contains(&name) {
            let allowed = facts.iter().chain(&vocabulary.patterns).map(|name| (*name).to_owned()).collect();
            return Err(spot.unknown("trigger", name, allowed));
        }

        let Some(node) = node else { continue };
        if is_pattern {
            return Err(spot.wrong_value(format!("only a fact can name a process, and `{name}` is not a fact")));
        }
        if !nodes.iter().any(|known| known == node) {
            return Err(spot.unknown("node", node, nodes.clone()));
        }
    }

    let is_coverage_mark = |part: &&String| super::vocabulary::marks::<S>().any(|mark| mark.name() == *part);
    let mut parts_before_last = parts.iter().rev().skip(1);
    if let Some(mark) = parts_before_last.find(is_coverage_mark) {
        return Err(spot.wrong_value(format!("`{mark}` is a coverage mark, which can only come last")));
    }
    Ok(parts.join(" then "))
}

/// Parses a trigger (an event that a run must reach to count as a pass) that is written as a table,
/// `{ fact = "NAME", node = "NAME" }`. Returns the equivalent string, such as `elected on store-1`.
fn read_trigger_table(table: &Fields<'_, '_>, facts: &[&str]) -> Result<String, PlanError> {
    table.only(&["fact", "node"])?;
    let Some(fact) = table.spot("fact") else {
        let example = Some(r#"trigger = [{ fact = "NAME", node = "NAME" }]"#);
        return Err(table.error(Problem::Missing { what: table.inside.clone(), key: "fact", example }));
    };

    let fact = fact.word("fact", facts)?;
    Ok(match table.spot("node") {
        Some(node) => [fact, trigger::ON, node.word("node", &table.context.nodes)?].concat(),
        None => fact.to_owned(),
    })
}

/// Parses the array under `key` with `read_item`, and rejects duplicates. A missing key gives an empty list.
fn read_distinct(
    fields: &Fields<'_, '_>,
    key: &str,
    read_item: impl Fn(&Spot<'_, '_>) -> Result<String, PlanError>,
) -> Result<Vec<String>, PlanError> {
    let Some(spot) = fields.spot(key) else { return Ok(Vec::new()) };
    let mut names = Vec::new();
    for item in spot.items("a list of names")? {
        let name = read_item(&item)?;
        if names.contains(&name) {
            return Err(item.wrong_value("it is in the list twice"));
        }
        names.push(name);
    }
    Ok(names)
}
