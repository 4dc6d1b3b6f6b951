//! Finds all public paths of each item in the workspace.
//!
//! If a crate re-exports an item from another crate, its rustdoc JSON contains only the item's name. Users depend on
//! the released path, and do not care which crate defines the item. So this module follows re-exports from one JSON
//! file into the next.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context as _;
use rustdoc_types::{Attribute, Crate, Id, Item, ItemEnum, ItemKind, Type, Use};

/// The thing that a path names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    /// An item of the workspace, with the index of its crate.
    Ours(usize, Id),
    /// An item of another library, with its path there.
    Foreign(String),
}

pub struct Paths<'a> {
    crates: &'a [&'a Crate],
    /// The items by the place of their definition, which may be in a private module.
    definitions: BTreeMap<String, Target>,
    /// The paths of each item. The first is the shortest in the crate that defines the item.
    pub of_item: BTreeMap<Target, Vec<String>>,
    /// The paths that the documentation shows.
    pub documented: BTreeSet<String>,
}

/// A name in a module.
struct Name {
    target: Target,
    is_hidden: bool,
}

impl<'a> Paths<'a> {
    pub fn find(crates: &'a [&'a Crate]) -> anyhow::Result<Self> {
        let mut definitions = BTreeMap::new();
        for (at, library) in crates.iter().enumerate() {
            for (id, summary) in library.paths.iter().filter(|(_, summary)| summary.crate_id == 0) {
                definitions.insert(summary.path.join("::") + suffix(summary.kind), Target::Ours(at, *id));
            }
        }
        let mut paths = Self { crates, definitions, of_item: BTreeMap::new(), documented: BTreeSet::new() };
        for (at, library) in crates.iter().enumerate() {
            let root = Name { target: Target::Ours(at, library.root), is_hidden: false };
            paths.visit(crate_name(library).to_owned(), root, &mut Vec::new())?;
        }
        for (target, all) in &mut paths.of_item {
            let is_home =
                |path: &str| matches!(target, Target::Ours(at, _) if crate_of(path) == crate_name(crates[*at]));
            all.sort_by_cached_key(|path| (!is_home(path), path.matches("::").count(), path.clone()));
        }
        Ok(paths)
    }

    /// Notes a path, and the paths below it. `above` has the modules of the path, because a module may contain itself.
    fn visit(&mut self, path: String, name: Name, above: &mut Vec<Target>) -> anyhow::Result<()> {
        let item = self.item(&name.target);
        // Rustdoc shows the macros of a hidden crate.
        let is_own = matches!((&above[..], &name.target), ([Target::Ours(root, _)], Target::Ours(at, _)) if root == at);
        let is_own_macro = is_own && path.ends_with('!');
        let is_hidden = name.is_hidden && !is_own_macro || item.is_some_and(is_hidden);
        if !above.contains(&name.target) {
            above.push(name.target.clone());
            for (text, inner) in self.names(&name.target, &mut Vec::new())? {
                self.visit(
                    format!("{path}::{text}"),
                    Name { is_hidden: is_hidden || inner.is_hidden, ..inner },
                    above,
                )?;
            }
            above.pop();
        }
        if !is_hidden {
            self.documented.insert(path.clone());
        }
        self.of_item.entry(name.target).or_default().push(path);
        Ok(())
    }

    /// Returns the public names in a module. `globs` has the modules whose `use *` has led here.
    fn names(&self, module: &Target, globs: &mut Vec<Target>) -> anyhow::Result<BTreeMap<String, Name>> {
        let mut names = BTreeMap::new();
        let (Target::Ours(at, _), Some(ItemEnum::Module(contents))) =
            (module, self.item(module).map(|item| &item.inner))
        else {
            return Ok(names);
        };
        globs.push(module.clone());
        for item in contents.items.iter().filter_map(|id| self.crates[*at].index.get(id)) {
            let (text, target) = match (&item.inner, &item.name) {
                (ItemEnum::Use(import), _) => (&import.name, self.imported(*at, import)?),
                (_, Some(text)) => (text, Target::Ours(*at, item.id)),
                (_, None) => continue,
            };
            let target = self.behind_alias(target);
            let kind = self.item(&target).map(|item| item.inner.item_kind());
            if !matches!(&item.inner, ItemEnum::Use(import) if import.is_glob) {
                names.insert(text.clone() + kind.map_or("", suffix), Name { target, is_hidden: is_hidden(item) });
            } else if kind != Some(ItemKind::Module) {
                names.insert(format!("{text}::*"), Name { target, is_hidden: is_hidden(item) });
            } else if !globs.contains(&target) {
                for (text, inner) in self.names(&target, globs)? {
                    // Other names of the module take precedence.
                    names.entry(text).or_insert(Name { is_hidden: is_hidden(item) || inner.is_hidden, ..inner });
                }
            }
        }
        globs.pop();
        Ok(names)
    }

    fn imported(&self, at: usize, import: &Use) -> anyhow::Result<Target> {
        let Some(id) = import.id else { return Ok(Target::Foreign(import.source.clone())) };
        let name = crate_name(self.crates[at]);
        self.target(at, id).with_context(|| format!("find `{}`, which `{name}` re-exports", import.source))
    }

    /// Returns the target of an id in the JSON of a crate.
    pub fn target(&self, at: usize, id: Id) -> Option<Target> {
        if self.crates[at].index.get(&id).is_some_and(|item| item.crate_id == 0) {
            return Some(Target::Ours(at, id));
        }
        let summary = self.crates[at].paths.get(&id)?;
        let path = summary.path.join("::");
        if self.is_ours(&path) {
            self.definitions.get(&(path + suffix(summary.kind))).cloned()
        } else {
            Some(Target::Foreign(path))
        }
    }

    /// Returns the type of ours for which an alias without parameters stands. Such an alias is one more path of it.
    fn behind_alias(&self, target: Target) -> Target {
        if let (Target::Ours(at, _), Some(ItemEnum::TypeAlias(alias))) =
            (&target, self.item(&target).map(|item| &item.inner))
            && let Type::ResolvedPath(path) = &alias.type_
            && alias.generics.params.is_empty()
            && path.args.is_none()
            && let Some(ours @ Target::Ours(..)) = self.target(*at, path.id)
        {
            return self.behind_alias(ours);
        }
        target
    }

    pub fn item(&self, target: &Target) -> Option<&'a Item> {
        let Target::Ours(at, id) = target else { return None };
        self.crates[*at].index.get(id)
    }

    /// Whether a path begins with a crate of the workspace.
    pub fn is_ours(&self, path: &str) -> bool {
        self.crates.iter().any(|library| crate_name(library) == crate_of(path))
    }

    /// Returns the first path of each public type and trait, by each of its paths and by the place of its definition.
    pub fn type_names(&self) -> BTreeMap<&str, &str> {
        let public = self.of_item.iter().flat_map(|(target, all)| all.iter().map(move |path| (path, target)));
        let name = |(path, target): (_, &Target)| {
            use ItemKind::{Enum, Struct, Trait, TypeAlias, Union};
            let target = &self.behind_alias(target.clone());
            let is_type = matches!(self.item(target)?.inner.item_kind(), Enum | Struct | Trait | TypeAlias | Union);
            is_type.then_some((String::as_str(path), self.of_item.get(target)?[0].as_str()))
        };
        self.definitions.iter().chain(public).filter_map(name).collect()
    }
}

/// A module, a function and a macro may have the same name, so their paths end differently.
fn suffix(kind: ItemKind) -> &'static str {
    match kind {
        ItemKind::Function => "()",
        ItemKind::Macro => "!",
        _ => "",
    }
}

pub fn crate_of(path: &str) -> &str {
    path.split_once("::").map_or(path, |(name, _)| name)
}

pub fn crate_name(library: &Crate) -> &str {
    library.index[&library.root].name.as_deref().unwrap_or_default()
}

pub fn is_hidden(item: &Item) -> bool {
    item.attrs.iter().any(|attribute| matches!(attribute, Attribute::Other(text) if text == "#[doc(hidden)]"))
}
