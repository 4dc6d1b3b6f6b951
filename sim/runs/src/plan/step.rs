//! The steps of a plan: when each one takes effect, and what it does.
//!
//! Steps do not run in the order in which they are listed; only `after` makes one depend on another. A step can also
//! wait for a *fact*, an event that a process reports. Such a step takes effect before the call that reports the fact
//! returns, so a plan can force an order of events without sleeping.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    action::Action,
    error::{PlanError, Problem},
    field::{Field, Fields, Spot, quote},
    name::Node,
    quantity::Nanos,
    vocabulary::{FactSpec, FieldKind},
};

/// One step of a plan: a fault or a command, and the time or event at which it takes effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step<A> {
    /// When the step takes effect.
    pub when: When,
    /// The fault to inject, or the command to run.
    pub action: A,
}

/// When a step takes effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum When {
    /// At a fixed time, measured from when the plan's steps began.
    At(Nanos),
    /// Some time after an earlier step took effect.
    After {
        /// The number of the earlier step, starting at 1.
        step: u64,
        /// The time between the two steps.
        wait: Nanos,
    },
    /// When a process reports a matching fact.
    On(On),
}

/// A step's `on` condition: the fact (an event that a process reports) that the step waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct On {
    /// The name of the fact.
    pub fact: String,
    /// The process that must report the fact, or `None` for any process.
    pub node: Option<Node>,
    /// The step takes effect at the n-th matching fact, starting at 1.
    pub nth: u64,
    /// The values that the fact's fields must have. Text values may contain `*` wildcards.
    pub fields: BTreeMap<String, FactValue>,
    /// How long the step waits. If the fact does not occur in time, the step never takes effect.
    pub within: Nanos,
    /// The number of an earlier step that must take effect before the wait starts. If `None`, the wait starts when the
    /// plan's steps begin.
    pub after: Option<u64>,
}

/// The value that a step requires in one field of the event that it waits for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FactValue {
    /// A number, such as an index, a term, an ID or a count.
    Number(u64),
    /// A string, such as a key or a node name.
    Text(String),
    /// True or false.
    Flag(bool),
}

/// The TOML keys that a plan step of any kind may have, in addition to the fields of its kind.
const STEP_KEYS: &[&str] = &["at", "after", "wait", "on", "within", "do", OPTIONAL_KEY];

/// Marks a step of a plan file that need not take effect. It does not affect the run, so [`Step`] has no field for it.
pub(super) const OPTIONAL_KEY: &str = "optional";

/// The TOML keys that a step's `on` table may have, in addition to the fields of the event that it waits for.
const ON_KEYS: &[&str] = &["fact", "node", "nth"];

/// The example in the error for a step that does not say when it takes effect. It shows all three ways to do so. The
/// error message supplies the outermost backticks.
const WHEN_EXAMPLE: &str = r#"at = "1s"` or `after = 1` or `on = { fact = "NAME" }, within = "5s""#;

/// Describes the step at index `position` for timelines and reports, as in `step 2: crash, node = "store-1"`.
pub fn describe_step(position: usize, action: &impl Action) -> String {
    let mut text = format!("step {}: {}", position + 1, action.kind());
    action.write(&mut text);
    text
}

/// Checks that `table`, which is a step or its `on` table, has no unknown keys. `common` are the keys that every such
/// table may have, and `specific` are those for its kind of step or event.
fn check_keys<'a>(
    table: &Fields<'_, '_>,
    common: &[&'a str],
    specific: impl IntoIterator<Item = &'a str>,
) -> Result<(), PlanError> {
    let allowed: Vec<&str> = common.iter().copied().chain(specific).collect();
    table.only(&allowed)
}

impl<A: Action> Step<A> {
    /// Parses a step from its TOML table. `number` is its number in the plan, starting at 1.
    pub fn read(spot: &Spot<'_, '_>, number: u64) -> Result<Self, PlanError> {
        let mut fields = spot.fields("a step")?;
        let Some(kind_spot) = fields.spot("do") else {
            // Report an unknown key first, because it may be a misspelt `do`.
            let keys_of_any_kind: BTreeSet<&str> =
                A::KINDS.iter().flat_map(|kind| kind.fields).map(|field| field.name).collect();
            check_keys(&fields, STEP_KEYS, keys_of_any_kind)?;
            return Err(fields.error(Problem::Missing {
                what: fields.inside.clone(),
                key: "do",
                example: A::KINDS.first().map(|kind| kind.example),
            }));
        };

        let names: Vec<&str> = A::KINDS.iter().map(|kind| kind.name).collect();
        let name = kind_spot.word("kind of step", &names)?;
        let kind = A::KINDS.iter().find(|kind| kind.name == name).expect("the word was just found in the same table");
        fields.inside = format!("a `{}` step", kind.name);
        check_keys(&fields, STEP_KEYS, kind.fields.iter().map(|field| field.name))?;

        Ok(Self { when: When::read(&fields, number)?, action: A::read(kind, &fields)? })
    }

    /// Appends the step as an inline TOML table.
    pub fn write(&self, out: &mut String) {
        out.push_str("{ ");
        self.when.write(out);
        out.push_str(", do = ");
        quote(self.action.kind(), out);
        self.action.write(out);
        out.push_str(" }");
    }
}

impl When {
    /// Parses the timing keys of a step (`at`, `after`, `wait`, `on` and `within`), and rejects combinations that make
    /// no sense. `number` is the step's own number, because `after` may only refer to an earlier step.
    fn read(fields: &Fields<'_, '_>, number: u64) -> Result<Self, PlanError> {
        let read_earlier_step = |spot: Spot<'_, '_>| match u64::read(&spot)? {
            step if step >= 1 && step < number => Ok(step),
            _ => Err(spot.wrong_value(format!(
                "it should be the number of an earlier step, counted from 1, and this is step {number}"
            ))),
        };
        let reject_key = |key: &str, why: &str| match fields.spots().find(|(_, spot)| spot.key == key) {
            Some((key, _)) => Err(fields.conflict(key, why)),
            None => Ok(()),
        };

        match (fields.spot("at"), fields.spot("after"), fields.spot("on")) {
            (Some(at), ..) => {
                for other in ["after", "on"] {
                    reject_key(other, &format!("has both `at` and `{other}`; one of them is enough"))?;
                }
                reject_key("wait", "has `wait` without `after`")?;
                reject_key("within", "has `within` without `on`")?;
                Ok(Self::At(Nanos::read(&at)?))
            }
            (None, Some(after), None) => {
                reject_key("within", "has `within` without `on`")?;
                Ok(Self::After { step: read_earlier_step(after)?, wait: fields.optional("wait")?.unwrap_or_default() })
            }
            (None, after, Some(on)) => {
                reject_key("wait", "waits for a fact: `wait` belongs to a step that has `after` alone")?;
                let on = On::read(&on)?;
                let example = Some(r#"on = { fact = "NAME" }, within = "5s""#);
                let within = fields.required("within", example)?;
                Ok(Self::On(On { within, after: after.map(read_earlier_step).transpose()?, ..on }))
            }
            (None, None, None) => Err(fields.error(Problem::Missing {
                what: fields.inside.clone(),
                key: "at",
                example: Some(WHEN_EXAMPLE),
            })),
        }
    }

    /// Appends the timing keys of a step as TOML, such as `after = 1, wait = "2s"`.
    pub fn write(&self, out: &mut String) {
        match self {
            Self::At(at) => {
                out.push_str("at = ");
                at.write(out);
            }
            Self::After { step, wait } => {
                out.push_str("after = ");
                step.write(out);
                if *wait != Nanos::ZERO {
                    out.push_str(", wait = ");
                    wait.write(out);
                }
            }
            Self::On(on) => {
                if let Some(after) = on.after {
                    out.push_str("after = ");
                    after.write(out);
                    out.push_str(", ");
                }
                out.push_str("on = ");
                on.write(out);
                out.push_str(", within = ");
                on.within.write(out);
            }
        }
    }
}

impl On {
    /// Creates a condition that matches the first event named `fact`, from any process. The step waits at most
    /// `within`.
    pub fn new(fact: &str, within: Nanos) -> Self {
        Self { fact: fact.to_owned(), node: None, nth: 1, fields: BTreeMap::new(), within, after: None }
    }

    /// Restricts the condition to facts that `node` reports.
    #[must_use]
    pub fn by(mut self, node: &Node) -> Self {
        self.node = Some(node.clone());
        self
    }

    /// Restricts the condition to facts whose `field` has this value.
    #[must_use]
    pub fn with(mut self, field: &str, value: impl Into<FactValue>) -> Self {
        self.fields.insert(field.to_owned(), value.into());
        self
    }

    /// Starts the wait only when the step with this number takes effect.
    #[must_use]
    pub fn after(mut self, step: u64) -> Self {
        self.after = Some(step);
        self
    }

    /// Parses a step's `on` table. The caller fills in `within` and `after`, which are keys of the step itself.
    fn read(spot: &Spot<'_, '_>) -> Result<Self, PlanError> {
        let mut fields = spot.fields("an `on`")?;
        let facts: Vec<&FactSpec> = spot.context.vocabulary.awaited().collect();
        let Some(fact_spot) = fields.spot("fact") else {
            // Report an unknown key first, because it may be a misspelt `fact`.
            let keys_of_any_fact: BTreeSet<&str> =
                facts.iter().flat_map(|fact| &fact.fields).map(|(name, _)| *name).collect();
            check_keys(&fields, ON_KEYS, keys_of_any_fact)?;
            let example = Some(r#"on = { fact = "NAME" }"#);
            return Err(fields.error(Problem::Missing { what: fields.inside.clone(), key: "fact", example }));
        };

        let names: Vec<&str> = facts.iter().map(|fact| fact.name).collect();
        let fact = fact_spot.word("fact", &names)?;
        let spec = facts.iter().find(|spec| spec.name == fact).expect("the word was just found in the same list");
        fields.inside = format!("an `on` of the fact `{fact}`");
        check_keys(&fields, ON_KEYS, spec.fields.iter().map(|(name, _)| *name))?;

        let nth = match fields.spot("nth") {
            Some(spot) => match u64::read(&spot)? {
                0 => return Err(spot.wrong_value("facts are counted from 1")),
                nth => nth,
            },
            None => 1,
        };
        let mut required_values = BTreeMap::new();
        for (name, kind) in &spec.fields {
            if let Some(value) = fields.spot(name) {
                required_values.insert((*name).to_owned(), FactValue::read(&value, *kind)?);
            }
        }
        let node = fields.optional("node")?;
        Ok(Self { fact: fact.to_owned(), node, nth, fields: required_values, within: Nanos::ZERO, after: None })
    }

    /// Appends a step's `on` table as inline TOML. The caller writes `within` and `after`, which are keys of the step.
    fn write(&self, out: &mut String) {
        out.push_str("{ fact = ");
        quote(&self.fact, out);
        if let Some(node) = &self.node {
            out.push_str(", node = ");
            node.write(out);
        }
        if self.nth != 1 {
            out.push_str(", nth = ");
            self.nth.write(out);
        }
        for (name, value) in &self.fields {
            out.push_str(", ");
            out.push_str(name);
            out.push_str(" = ");
            match value {
                FactValue::Number(number) => number.write(out),
                FactValue::Text(text) => quote(text, out),
                FactValue::Flag(flag) => flag.write(out),
            }
        }
        out.push_str(" }");
    }
}

impl From<&str> for FactValue {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<u64> for FactValue {
    fn from(number: u64) -> Self {
        Self::Number(number)
    }
}

impl From<bool> for FactValue {
    fn from(flag: bool) -> Self {
        Self::Flag(flag)
    }
}

impl FactValue {
    /// Parses the value that a step's `on` table requires for a field of type `kind`.
    fn read(spot: &Spot<'_, '_>, kind: FieldKind) -> Result<Self, PlanError> {
        Ok(match kind {
            FieldKind::Number | FieldKind::ProcessId => Self::Number(u64::read(spot)?),
            FieldKind::Text => Self::Text(String::read(spot)?),
            FieldKind::Flag => Self::Flag(bool::read(spot)?),
            FieldKind::Node => Self::Text(spot.word("node", &spot.context.nodes)?.to_owned()),
        })
    }
}
