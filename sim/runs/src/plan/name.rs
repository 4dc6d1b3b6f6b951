//! Types for the names in a plan, such as nodes and failpoints, and for fixed lists of keywords.
//!
//! Each kind of name has its own type, which the parser validates against the plan's processes or the
//! [`Vocabulary`](super::Vocabulary). A system can define more such types with
//! [`checked_names!`](crate::checked_names), [`closed_list!`](crate::closed_list) and
//! [`name_lists!`](crate::name_lists).

use super::{
    error::PlanError,
    field::{Field, Spot, write_list},
    vocabulary::Draw,
};
use crate::event::is_client;

/// Defines string newtypes for names that the parser validates.
///
/// Each row gives the type's documentation and name, its description for the `list` command, a closure that parses and
/// validates a name, a closure that generates a random one, and optionally a closure that returns simpler names for
/// shrinking.
#[macro_export]
macro_rules! checked_names {
    ($($(#[$doc:meta])* $name:ident, $unit:literal, |$spot:ident| $read:expr, |$draw:ident| $random:expr
        $(, |$text:ident| $simpler:expr)? $(, impl { $($member:item)* })?;)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub struct $name(String);

        impl $name {
            /// Wraps a name without validating it. Names are only validated when a plan is parsed.
            pub fn new(name: impl Into<String>) -> Self {
                Self(name.into())
            }

            /// Returns the name as a string.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl $crate::plan::Field for $name {
            const UNIT: &'static str = $unit;

            fn read($spot: &$crate::plan::Spot<'_, '_>) -> Result<Self, $crate::plan::PlanError> {
                let word: &str = $read;
                Ok(Self(word.to_owned()))
            }

            fn write(&self, out: &mut String) {
                $crate::plan::field::quote(&self.0, out);
            }

            $(fn simpler(&self) -> Vec<(String, Self)> {
                let $text: &str = &self.0;
                $simpler.into_iter().map(|simpler: String| (format!("`{simpler}`"), Self(simpler))).collect()
            })?

            fn draw($draw: &mut $crate::plan::vocabulary::Draw<'_>) -> Self {
                Self::new($random)
            }

            $($($member)*)?
        }
    )*};
}

checked_names! {
    /// The name of a process in the system under test, such as `store-1`, or a role that stands for one.
    Node, "node", |spot| process_or_role(spot, "node", &spot.context.nodes)?,
        |draw| draw.stream.pick(draw.nodes).cloned().unwrap_or_default(),
        impl {
            fn each_process(&mut self, change: &mut dyn FnMut(&mut String)) {
                change(&mut self.0);
            }
        };

    /// One end of a network link: a process, a client or a role.
    Endpoint, "node or client", |spot| process_or_role(spot, "node or client", &spot.context.endpoints)?,
        |draw| draw.stream.pick(draw.endpoints).cloned().unwrap_or_default(),
        impl {
            fn each_process(&mut self, change: &mut dyn FnMut(&mut String)) {
                change(&mut self.0);
            }
        };

    /// The name of a failpoint: a place in the code where a step can inject a delay or an error.
    Site, "failpoint site", |spot| spot.listed("failpoint site")?, |draw| draw.word("failpoint site");

    /// The action for a failpoint to take, in the syntax of fail-rs, such as `1*sleep(20ms)`.
    PointAction, "failpoint action", |spot| {
        let text = spot.text("the action of a failpoint")?;
        text.parse::<failpoints::Actions>().map_err(|error| spot.wrong_value(error.to_string()))?;
        text
    }, |draw| *draw.stream.pick(&["off", "return", "50%yield", "1*sleep(20ms)"]).expect("the list is not empty"),
        |text| super::rounding::rounder(text);
}

/// The key in [`System::words`](crate::System::words) of the roles that a step may name instead of a process.
///
/// A role that ends in ` of ` and a placeholder, such as `leader of KEY`, takes any text in the placeholder's position.
/// Plans may put `not ` before any role, which then stands for another process.
pub const ROLES: &str = "role";

/// Parses one of `processes`, or one of the system's roles.
fn process_or_role<'a>(spot: &Spot<'a, '_>, what: &'static str, processes: &[String]) -> Result<&'a str, PlanError> {
    let name = spot.text(&format!("the name of a {what}"))?;
    let roles = spot.context.vocabulary.words(ROLES);
    let named = name.strip_prefix("not ").unwrap_or(name);
    let is_role = |role: &&str| match (role.split_once(" of "), named.split_once(" of ")) {
        (Some((role, _)), Some((named, argument))) => role == named && !argument.is_empty(),
        _ => *role == named,
    };
    if processes.iter().any(|process| process == name) || roles.iter().any(is_role) {
        return Ok(name);
    }
    let roles = roles.iter().map(|role| (*role).to_owned());
    Err(spot.unknown(what, name, processes.iter().cloned().chain(roles).collect()))
}

impl From<&Node> for Endpoint {
    fn from(node: &Node) -> Self {
        Self::new(node.as_str())
    }
}

/// Defines enums for plan fields whose value is one of a fixed list of keywords.
///
/// Each row gives the enum's name, the name of its values in errors, its description for the `list` command, and the
/// keyword for each variant.
#[macro_export]
macro_rules! closed_list {
    ($($(#[$doc:meta])* $name:ident, $what:literal, $unit:literal { $($(#[$word_doc:meta])* $variant:ident = $word:literal,)* })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $name { $($(#[$word_doc])* $variant,)* }

        impl $name {
            /// All variants, in declaration order.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// Returns the keyword that plans use for this variant.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $word,)* }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(self.as_str())
            }
        }

        impl $crate::plan::Field for $name {
            const UNIT: &'static str = $unit;

            fn read(spot: &$crate::plan::Spot<'_, '_>) -> Result<Self, $crate::plan::PlanError> {
                let word = spot.word($what, &[$($word),*])?;
                let found = Self::ALL.iter().find(|candidate| candidate.as_str() == word);
                Ok(*found.expect("the word was just found in the same list"))
            }

            fn write(&self, out: &mut String) {
                $crate::plan::field::quote(self.as_str(), out);
            }

            fn draw(draw: &mut $crate::plan::vocabulary::Draw<'_>) -> Self {
                *draw.stream.pick(Self::ALL).expect("the list is not empty")
            }
        }
    )*};
}

/// The sides of a network partition, as two or more groups of endpoints: `[["store-1"], ["store-2", "store-3"]]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sides(pub Vec<Vec<Endpoint>>);

impl Field for Sides {
    const UNIT: &'static str = "lists of nodes or clients";

    fn read(spot: &Spot<'_, '_>) -> Result<Self, PlanError> {
        let expected = "two or more lists, such as [[\"a\"], [\"b\", \"c\"]]";
        let mut sides = Vec::new();
        let mut seen = Vec::new();
        for side in spot.items(expected)? {
            let mut endpoints = Vec::new();
            for item in side.items(expected)? {
                let endpoint = Endpoint::read(&item)?;
                if seen.contains(&endpoint) {
                    return Err(item.wrong_value("it is in the lists twice"));
                }
                seen.push(endpoint.clone());
                endpoints.push(endpoint);
            }
            if endpoints.is_empty() {
                return Err(side.wrong_value("a side needs at least one name"));
            }
            sides.push(endpoints);
        }

        if sides.len() < 2 {
            return Err(spot.wrong_value("a partition needs at least two sides"));
        }
        Ok(Self(sides))
    }

    fn write(&self, out: &mut String) {
        write_list(&self.0, out, |side, out| write_list(side, out, |endpoint, out| endpoint.write(out)));
    }

    fn each_process(&mut self, change: &mut dyn FnMut(&mut String)) {
        self.0.iter_mut().flatten().for_each(|endpoint| endpoint.each_process(change));
    }

    /// Returns smaller partitions for shrinking to try: first without any clients, and then without each single
    /// endpoint in turn.
    fn simpler(&self) -> Vec<(String, Self)> {
        let without_clients = self.without(|endpoint| is_client(endpoint.as_str()));
        let mut candidates = vec![("without clients".to_owned(), without_clients)];
        for removed in self.0.iter().flatten() {
            candidates.push((format!("without {removed}"), self.without(|endpoint| endpoint == removed)));
        }
        candidates
    }

    fn draw(draw: &mut Draw<'_>) -> Self {
        let mut endpoints: Vec<Endpoint> = draw.endpoints.iter().map(Endpoint::new).collect();
        draw.stream.shuffle(&mut endpoints);
        let second_half = endpoints.split_off(endpoints.len().div_ceil(2));
        Self(vec![endpoints, second_half])
    }
}

impl Sides {
    /// Returns a copy of the partition without the endpoints that `should_remove` selects. A side may end up empty.
    fn without(&self, should_remove: impl Fn(&Endpoint) -> bool) -> Self {
        let mut sides = self.clone();
        for side in &mut sides.0 {
            side.retain(|endpoint| !should_remove(endpoint));
        }
        sides
    }
}

/// Defines types for non-empty lists of names. Each row gives the list type, its item type, and its description for
/// the `list` command.
#[macro_export]
macro_rules! name_lists {
    ($($(#[$doc:meta])* $list:ident of $name:ident, $unit:literal;)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct $list(pub Vec<$name>);

        impl $crate::plan::Field for $list {
            const UNIT: &'static str = $unit;

            fn read(spot: &$crate::plan::Spot<'_, '_>) -> Result<Self, $crate::plan::PlanError> {
                let items = spot.items(concat!("a ", $unit))?;
                let names = items.map(|item| $name::read(&item)).collect::<Result<Vec<_>, _>>()?;
                if names.is_empty() {
                    return Err(spot.wrong_value("the list is empty"));
                }
                Ok(Self(names))
            }

            fn write(&self, out: &mut String) {
                $crate::plan::field::write_list(&self.0, out, |name, out| name.write(out));
            }

            fn each_process(&mut self, change: &mut dyn FnMut(&mut String)) {
                self.0.iter_mut().for_each(|name| $crate::plan::Field::each_process(name, change));
            }

            fn draw(draw: &mut $crate::plan::vocabulary::Draw<'_>) -> Self {
                let count = draw.stream.range(1..=3);
                Self((0..count).map(|_| $name::draw(draw)).collect())
            }
        }
    )*};
}

name_lists! {
    /// A non-empty list of processes: `["store-1", "store-2"]`.
    Nodes of Node, "list of nodes";
}
