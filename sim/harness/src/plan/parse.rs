//! Reads a plan from text.
//!
//! The TOML library makes a tree with positions, and this module reads the tree by hand, so that
//! every error points at the wrong word. The version comes first, then the system's own sections,
//! because they define the processes that steps can name.

use toml::{Spanned, de::DeTable};

use super::{
    FORMAT, Plan, TESTS,
    error::{PlanError, Problem},
    field::{Context, Fields, Spot},
    kernel,
    knobs::Knobs,
    name::Node,
    old_names,
    recorded::Recorded,
    spaces,
    step::Step,
    vocabulary::Vocabulary,
};
use crate::{
    system::{Setup, System},
    trigger,
};

/// Keys that every plan may have, in the order of printing.
pub(super) const KEYS: &[&str] =
    &["reenact", "scenario", "history", "seed", "defects", "test-defects", "knobs", "trigger", "steps", "recorded"];

/// Lines that show a missing key.
const EXAMPLES: &[(&str, &str)] =
    &[("reenact", "reenact = 1"), ("scenario", "scenario = \"hand-written\""), ("seed", "seed = \"7\"")];

impl<S: System> Plan<S> {
    /// Reads a plan from the bytes of a file.
    pub fn parse_bytes(bytes: &[u8], vocabulary: &Vocabulary) -> Result<Self, PlanError> {
        Self::parse(text_of(bytes)?, vocabulary)
    }

    /// Reads a plan from its text.
    pub fn parse(text: &str, vocabulary: &Vocabulary) -> Result<Self, PlanError> {
        let plain = spaces::plain(text);
        let mut document = document(text, &plain)?;
        old_names::replace::<S>(document.get_mut());
        let mut context = Context { text, vocabulary, nodes: Vec::new(), endpoints: Vec::new() };
        let setup = read_setup::<S>(&document, &context)?;
        (context.nodes, context.endpoints) = (setup.nodes(), setup.endpoints());
        Self::read(&root(&document, &context), setup)
    }

    fn read(fields: &Fields<'_, '_>, setup: S::Setup) -> Result<Self, PlanError> {
        let vocabulary = fields.context.vocabulary;
        let name = |key, what, allowed: &[&str]| fields.spot(key).map(|spot| spot.word(what, allowed)).transpose();
        let own = setup.scenarios();
        let scenarios: Vec<&str> = vocabulary.scenarios.iter().copied().chain(own.iter().map(String::as_str)).collect();
        if let Some(steps) = fields.spot("steps") {
            let steps = steps.items("a list of steps")?.map(|step| step.fields("a step"));
            setup.check_steps(&steps.collect::<Result<Vec<_>, _>>()?)?;
        }
        let scenario = match name("scenario", "scenario", &scenarios)? {
            Some(scenario) => scenario.to_owned(),
            None => return Err(missing(fields, "scenario")),
        };
        let facts = vocabulary.facts.iter().map(|fact| fact.name);
        let triggers: Vec<&str> = facts.chain(vocabulary.patterns.iter().copied()).collect();
        let knobs = fields.spot("knobs").map(|spot| Knobs::read(&spot.fields("the knobs")?, S::knobs())).transpose()?;
        let knobs = knobs.unwrap_or_default();
        let kernel = S::Setup::KERNELS.map(|kernels| kernels.read(fields, &scenario, &knobs)).transpose()?;
        Ok(Self {
            scenario,
            history: name("history", "history", &vocabulary.histories)?.map(str::to_owned),
            seed: seed(&fields.spot("seed").ok_or_else(|| missing(fields, "seed"))?)?,
            defects: names(fields, "defects", "defect", &vocabulary.defects)?,
            test_defects: names(fields, "test-defects", "test defect", &vocabulary.test_defects)?,
            setup,
            knobs: knobs.with_kernel(kernel),
            trigger: self::triggers::<S>(fields, &triggers)?,
            steps: match fields.spot("steps") {
                Some(spot) => {
                    let steps = spot.items("a list of steps")?;
                    (1..).zip(steps).map(|(number, step)| Step::read(&step, number)).collect::<Result<_, _>>()?
                }
                None => Vec::new(),
            },
            recorded: fields.spot("recorded").map(|spot| Recorded::read(&spot)).transpose()?,
        })
    }
}

/// Whether a text is TOML with the key that every plan has. The plan may have errors.
pub fn is_plan(text: &str) -> bool {
    read_file(text, "the file", &Vocabulary::default(), |file| Ok(file.spot("reenact").is_some())).unwrap_or(false)
}

/// The text of a file.
pub(crate) fn text_of(bytes: &[u8]) -> Result<&str, PlanError> {
    std::str::from_utf8(bytes).map_err(|error| {
        let valid = String::from_utf8_lossy(&bytes[..error.valid_up_to()]);
        PlanError::at(&valid, valid.len()..valid.len(), Problem::NotText)
    })
}

/// Reads another file of a system in the same way as a plan. `inside` says what the file is, with its
/// article, and `read` gets its keys.
pub fn read_file<T>(
    text: &str,
    inside: &str,
    vocabulary: &Vocabulary,
    read: impl FnOnce(&Fields<'_, '_>) -> Result<T, PlanError>,
) -> Result<T, PlanError> {
    let plain = spaces::plain(text);
    let document = document(text, &plain)?;
    let context = Context { text, vocabulary, nodes: Vec::new(), endpoints: Vec::new() };
    read(&Fields { inside: inside.to_owned(), ..root(&document, &context) })
}

/// Reads TOML. `plain` is the text without unusual spaces.
fn document<'a>(text: &str, plain: &'a str) -> Result<Spanned<DeTable<'a>>, PlanError> {
    if let Some(at) = text.find('\0') {
        return Err(PlanError::at(text, at..at, Problem::NotText));
    }
    DeTable::parse(plain).map_err(|error| {
        let span = error.span().unwrap_or(text.len()..text.len());
        let remedy = spaces::quote_remedy(text, span.start);
        let message = remedy.unwrap_or_else(|| error.message().trim().replace('\n', "; "));
        PlanError::at(text, span, Problem::Syntax(message))
    })
}

/// Checks the version and the keys, and reads the system's own sections.
fn read_setup<S: System>(document: &Spanned<DeTable<'_>>, context: &Context<'_>) -> Result<S::Setup, PlanError> {
    if document.get_ref().is_empty() {
        return Err(PlanError::at(context.text, 0..0, Problem::Empty));
    }
    let fields = root(document, context);
    let has_name = !S::NAME.is_empty();
    let mut keys: Vec<&str> = KEYS.iter().chain(S::Setup::KEYS).copied().chain(has_name.then_some(TESTS)).collect();
    keys.extend(S::Setup::KERNELS.map(|_| kernel::KEY));
    let Some(version) = fields.spot("reenact") else {
        // The most likely reason is a misspelt key.
        fields.only(&keys)?;
        return Err(missing(&fields, "reenact"));
    };
    match version.integer() {
        Ok(FORMAT) => {}
        Ok(other) => return Err(version.error(Problem::Version(other.to_string()))),
        Err(error) => return Err(error),
    }
    if let Some(name) = fields.spot(TESTS).filter(|_| has_name) {
        name.word("system", &[S::NAME])?;
    }
    fields.only(&keys)?;
    S::Setup::read(&fields)
}

fn root<'a, 'i>(document: &'a Spanned<DeTable<'i>>, context: &'a Context<'a>) -> Fields<'a, 'i> {
    Fields { table: document.get_ref(), start: 0, inside: "the plan".to_owned(), context }
}

fn missing(fields: &Fields<'_, '_>, key: &'static str) -> PlanError {
    let example = EXAMPLES.iter().find(|(name, _)| *name == key).map(|(_, line)| *line);
    fields.error(Problem::Missing { what: fields.inside.clone(), key, example })
}

/// Reads a seed. Seeds are strings, because TOML's integers are signed and a seed uses all 64 bits.
fn seed(spot: &Spot<'_, '_>) -> Result<u64, PlanError> {
    let text = spot.text("a quoted decimal number such as \"7\"")?;
    let decimal = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let seed = if decimal { text.parse().ok() } else { None };
    seed.ok_or_else(|| spot.wrong_value("a seed is a decimal number from 0 to 18446744073709551615"))
}

/// Reads a list of distinct names.
fn names(fields: &Fields<'_, '_>, key: &str, what: &'static str, allowed: &[&str]) -> Result<Vec<String>, PlanError> {
    distinct(fields, key, |item| Ok(item.word(what, allowed)?.to_owned()))
}

/// Reads the triggers. Each is one name, or several with `then` between them. A fact may go on with `on` and a process.
fn triggers<S: System>(fields: &Fields<'_, '_>, allowed: &[&str]) -> Result<Vec<String>, PlanError> {
    let Context { vocabulary, nodes, .. } = fields.context;
    let facts: Vec<&str> = vocabulary.facts.iter().map(|fact| fact.name).collect();
    distinct(fields, "trigger", |item| {
        if let Ok(table) = item.fields("a trigger") {
            return trigger_table(&table, &facts);
        }
        let parts = trigger::parts(item.text("the name of a trigger")?);
        for (name, node) in parts.iter().map(|part| trigger::name_and_node(part)) {
            if !allowed.contains(&name) {
                return Err(item.unknown("trigger", name, allowed.iter().map(|name| (*name).to_owned()).collect()));
            }
            let Some(node) = node else { continue };
            if !facts.contains(&name) || vocabulary.patterns.contains(&name) {
                return Err(item.wrong_value(format!("only a fact can name a process, and `{name}` is not a fact")));
            }
            if !nodes.iter().any(|own| own == node) {
                return Err(item.unknown("node", node, nodes.clone()));
            }
        }
        let is_mark = |part: &&String| super::vocabulary::marks::<S>().any(|mark| mark.name() == *part);
        match parts.iter().rev().skip(1).find(is_mark) {
            Some(mark) => Err(item.wrong_value(format!("`{mark}` is a coverage mark, which can only come last"))),
            None => Ok(parts.join(" then ")),
        }
    })
}

/// Reads a trigger that is written like the `on` of a step, and returns it as text.
fn trigger_table(table: &Fields<'_, '_>, facts: &[&str]) -> Result<String, PlanError> {
    table.only(&["fact", "node"])?;
    let Some(fact) = table.spot("fact") else {
        let example = Some(r#"trigger = [{ fact = "NAME", node = "NAME" }]"#);
        return Err(table.error(Problem::Missing { what: table.inside.clone(), key: "fact", example }));
    };
    let fact = fact.word("fact", facts)?;
    Ok(match table.optional::<Node>("node")? {
        Some(node) => [fact, trigger::ON, node.as_str()].concat(),
        None => fact.to_owned(),
    })
}

fn distinct(
    fields: &Fields<'_, '_>,
    key: &str,
    read: impl Fn(&Spot<'_, '_>) -> Result<String, PlanError>,
) -> Result<Vec<String>, PlanError> {
    let Some(spot) = fields.spot(key) else { return Ok(Vec::new()) };
    let mut names = Vec::new();
    for item in spot.items("a list of names")? {
        let name = read(&item)?;
        if names.contains(&name) {
            return Err(item.wrong_value("it is in the list twice"));
        }
        names.push(name);
    }
    Ok(names)
}
