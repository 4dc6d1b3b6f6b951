//! Describes each public item as lines of text, rendered by `public-api`.
//!
//! The lines omit details that can change without breaking a program: parameter names, private modules, and auto or
//! blanket trait implementations. Extra lines list the members that a user may have to name exhaustively.

#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use rustdoc_types::{Attribute, Crate, Id, Impl, ItemEnum, StructKind, Type, VariantKind};

use crate::{
    hidden::Hidden,
    listing::{Item, Listing, replace_paths},
    paths::{Paths, Target, crate_name, crate_of, is_hidden},
    rules::{ALL, REQUIRED, WITH_FEATURE, WITHOUT_FEATURE},
    rustdoc::Json,
};

/// The public items of a tree.
#[derive(Default)]
pub struct Interface {
    pub listing: Listing,
    /// The paths that the documentation shows.
    pub documented: BTreeSet<String>,
    pub hidden: Hidden,
    /// The lines whose item or member has no comment, with the name of their item.
    pub uncommented: BTreeSet<(String, String)>,
}

pub fn describe(json: &Json) -> anyhow::Result<Interface> {
    let full = json.full.iter().map(|file| Library::read(file)).collect::<anyhow::Result<Vec<_>>>()?;
    let mut interface = link(full.iter())?;
    for file in &json.bare {
        let bare = Library::read(file)?;
        let is_used =
            |other: &&Library| bare.json.external_crates.values().any(|used| used.name == crate_name(&other.json));
        let Interface { listing, hidden, .. } = link(full.iter().filter(is_used).chain([&bare]))?;
        interface.hidden.paths.extend(hidden.paths);
        interface.hidden.lines.extend(hidden.lines);
        interface.listing = mark_features(&interface.listing, &listing, crate_name(&bare.json));
    }
    Ok(interface)
}

/// Marks the lines that a crate has only with its features, or only without them.
fn mark_features(full: &Listing, bare: &Listing, library: &str) -> Listing {
    let is_own = |item: &&Item| crate_of(item.name()) == library;
    let mut items = BTreeMap::new();
    for (one, other, mark) in [(full, bare, WITH_FEATURE), (bare, full, WITHOUT_FEATURE)] {
        for item in one.items().iter().filter(is_own) {
            let is_in_both = |line| other.get(item.name()).is_some_and(|other| other.lines.contains(line));
            let lines = item.lines.iter().map(|line| format!("{}{line}", if is_in_both(line) { "" } else { mark }));
            let empty = || Item { paths: item.paths.clone(), lines: BTreeSet::new() };
            items.entry(item.name()).or_insert_with(empty).lines.extend(lines);
        }
    }
    full.items().iter().filter(|item| !is_own(item)).cloned().chain(items.into_values()).collect()
}

struct Library {
    json: Crate,
    /// The text that `public-api` has for each item and member.
    texts: BTreeMap<Id, String>,
}

impl Library {
    fn read(file: &Path) -> anyhow::Result<Self> {
        let remedy = || format!("read {}; a newer Rust may need a newer `public-api`", file.display());
        let mut json: Crate = serde_json::from_str(&crate::read(file)?).with_context(remedy)?;
        // Most of the file is not needed, and `public-api` reads it a second time.
        let traits: Vec<Impl> = json.index.values().filter_map(|item| of_trait(&item.inner)).cloned().collect();
        json.index.retain(|_, item| item.crate_id == 0 && of_trait(&item.inner).is_none_or(is_written));
        for id in traits.iter().filter(|block| is_written(block)).flat_map(|block| &block.items) {
            if !json.index.get(id).is_some_and(|item| matches!(item.inner, ItemEnum::AssocType { .. })) {
                json.index.remove(id);
            }
        }
        let short: PathBuf = file.with_extension("short");
        crate::write(&short, &serde_json::to_string(&json)?)?;
        let api = public_api::Builder::from_rustdoc_json(short).sorted(false).build().with_context(remedy)?;
        // An implementation of a trait repeats the members that it inherits.
        let is_own = |item: &&public_api::PublicItem| {
            let block = item.parent_id().and_then(|parent| of_trait(&json.index.get(&parent)?.inner));
            block.is_none_or(|block| block.items.contains(&item.id()))
        };
        let texts = api.items().filter(is_own).map(|item| (item.id(), item.to_string())).collect();
        Ok(Self { json, texts })
    }
}

fn of_trait(item: &ItemEnum) -> Option<&Impl> {
    if let ItemEnum::Impl(block) = item { block.trait_.as_ref().map(|_| block) } else { None }
}

/// Whether the source has this implementation, or derives it.
fn is_written(block: &Impl) -> bool {
    let is_unstable = |name: &str| ["StructuralPartialEq", "TrivialClone"].iter().any(|end| name.ends_with(end));
    !block.is_synthetic && block.blanket_impl.is_none() && !block.trait_.iter().any(|name| is_unstable(&name.path))
}

/// Gives each item its paths, and the lines that any crate has for it.
fn link<'a>(libraries: impl Iterator<Item = &'a Library>) -> anyhow::Result<Interface> {
    let (crates, texts): (Vec<_>, Vec<_>) = libraries.map(|library| (&library.json, &library.texts)).unzip();
    let paths = Paths::find(&crates)?;
    let types = paths.type_names();
    let mut lines: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    let mut uncommented = BTreeSet::new();
    let documented_types = paths.documented.iter().filter_map(|path| types.get(path.as_str()).copied()).collect();
    let all_paths = paths.of_item.values().flatten();
    let mut hidden = Hidden::default();
    hidden.paths.extend(all_paths.filter(|path| !paths.documented.contains(*path)).cloned());
    let mut add = |owner, at: usize, id: &Id, needs_comment: bool, is_in_hidden: bool| {
        let (Some(item), Some(text)) = (crates[at].index.get(id), texts[at].get(id)) else { return };
        let is_item = paths.of_item.get(&Target::Ours(at, *id)).is_some_and(|all| all[0] == owner);
        let line = shorten(text, owner, is_item, &paths, &types);
        let is_exempt =
            is_hidden(item) || [item, &crates[at].index[&crates[at].root]].into_iter().any(allows_no_comment);
        if needs_comment && item.docs.is_none() && !is_exempt {
            uncommented.insert((String::from(owner), line.clone()));
        }
        let own: Vec<String> = [line].into_iter().chain(closed_set(crates[at], item)).collect();
        if is_in_hidden || is_hidden(item) {
            hidden.lines.extend(own.iter().map(|line| (String::from(owner), line.clone())));
        }
        lines.entry(owner).or_default().extend(own);
    };
    for (target, all) in &paths.of_item {
        let Target::Ours(at, id) = target else { continue };
        for (id, is_in_hidden) in with_members(crates[*at], *id, false) {
            add(all[0].as_str(), *at, &id, true, is_in_hidden);
        }
    }
    for (at, library) in crates.iter().enumerate() {
        for (id, text) in texts[at] {
            let ItemEnum::Impl(block) = &library.index[id].inner else { continue };
            let Some(owner) = owner(at, block, text, &paths, &types) else { continue };
            let is_inherent = block.trait_.is_none();
            let is_hidden = is_hidden(&library.index[id])
                || !is_inherent && names_hidden_type(text, &paths, &types, &documented_types);
            // The head of a block without a trait and without parameters says nothing.
            if !is_inherent || !block.generics.params.is_empty() {
                add(owner, at, id, false, is_hidden);
            }
            block.items.iter().for_each(|id| add(owner, at, id, is_inherent, is_hidden));
        }
    }
    let item = |(target, all): (&Target, &Vec<String>)| {
        let lines = match target {
            Target::Ours(..) => lines.remove(all[0].as_str()).unwrap_or_default(),
            Target::Foreign(path) => [format!("use {}", foreign(path))].into(),
        };
        Item { paths: all.clone(), lines }
    };
    let listing = paths.of_item.iter().map(item).collect();
    Ok(Interface { listing, documented: paths.documented.clone(), hidden, uncommented })
}

/// Whether the head of an `impl` names a trait or a type of ours whose name is not among the `documented` ones.
fn names_hidden_type(text: &str, paths: &Paths, types: &BTreeMap<&str, &str>, documented: &BTreeSet<&str>) -> bool {
    let is_documented = |name: &&str| documented.contains(name);
    let mut is_found = false;
    replace_paths(text, |path| {
        is_found |= paths.is_ours(path) && !types.get(path).is_some_and(is_documented);
        String::new()
    });
    is_found
}

fn allows_no_comment(item: &rustdoc_types::Item) -> bool {
    item.attrs.iter().any(|attribute| matches!(attribute, Attribute::Other(text) if text.contains("(missing_docs")))
}

/// Returns the item under which an `impl` is listed: its type, or else the first type or trait of ours that it names.
fn owner<'a>(
    at: usize,
    block: &Impl,
    text: &str,
    paths: &'a Paths,
    types: &BTreeMap<&str, &'a str>,
) -> Option<&'a str> {
    if let Type::ResolvedPath(path) = &block.for_
        && let target @ Target::Ours(..) = paths.target(at, path.id)?
    {
        return Some(&paths.of_item.get(&target)?[0]);
    }
    let mut first = None;
    replace_paths(text, |path| {
        first = first.or(types.get(path).copied());
        String::new()
    });
    first
}

/// Returns an item with its fields, its variants and their fields, or the members of a trait. Each comes with whether
/// it belongs to something hidden.
fn with_members(library: &Crate, id: Id, is_in_hidden: bool) -> Vec<(Id, bool)> {
    let members = match library.index.get(&id).map(|item| &item.inner) {
        Some(ItemEnum::Struct(item)) if let StructKind::Plain { fields, .. } = &item.kind => &fields[..],
        Some(ItemEnum::Variant(item)) if let VariantKind::Struct { fields, .. } = &item.kind => fields,
        Some(ItemEnum::Union(item)) => &item.fields,
        Some(ItemEnum::Enum(item)) => &item.variants,
        Some(ItemEnum::Trait(item)) => &item.items,
        _ => &[],
    };
    let hides_members = is_in_hidden || library.index.get(&id).is_some_and(is_hidden);
    let members = members.iter().flat_map(|id| with_members(library, *id, hides_members));
    [(id, is_in_hidden)].into_iter().chain(members).collect()
}

/// Returns a line with the members that a user may have to name in full: in a literal, a `match` or an `impl`.
fn closed_set(library: &Crate, item: &rustdoc_types::Item) -> Option<String> {
    let of_variant = format!("{ALL}fields of {}", item.name.as_deref()?);
    let (title, members) = match &item.inner {
        _ if item.attrs.contains(&Attribute::NonExhaustive) => return None,
        ItemEnum::Struct(item) => match &item.kind {
            StructKind::Unit => (format!("{ALL}fields"), Vec::new()),
            StructKind::Tuple(fields) => (format!("{ALL}fields"), fields.iter().copied().collect::<Option<_>>()?),
            StructKind::Plain { fields, has_stripped_fields: false } => (format!("{ALL}fields"), fields.clone()),
            StructKind::Plain { .. } => return None,
        },
        ItemEnum::Variant(item) if let VariantKind::Struct { fields, .. } = &item.kind => (of_variant, fields.clone()),
        ItemEnum::Enum(item) => (format!("{ALL}variants"), item.variants.clone()),
        ItemEnum::Trait(item) => (REQUIRED.to_owned(), item.items.clone()),
        _ => return None,
    };
    let has_default = |member: &ItemEnum| match member {
        ItemEnum::Function(function) => function.has_body,
        ItemEnum::AssocConst { value, .. } => value.is_some(),
        _ => false,
    };
    let members = members.iter().filter_map(|id| library.index.get(id)).filter(|member| !has_default(&member.inner));
    let names: BTreeSet<String> = members.filter_map(|member| Some(format!(" {}", member.name.as_ref()?))).collect();
    Some(format!("{title}:{}", String::from_iter(names)))
}

/// Rewrites a text of `public-api`, so that it stays the same if items move. `is_item` says that it declares `owner`.
fn shorten(text: &str, owner: &str, is_item: bool, paths: &Paths, types: &BTreeMap<&str, &str>) -> String {
    let text = text.strip_prefix("#[non_exhaustive] ").unwrap_or(text).replacen("pub ", "", 1);
    if text.starts_with("mod ") {
        return "mod @".to_owned();
    }
    let mut is_own_name = is_item;
    let line = replace_paths(&text, |path| {
        if std::mem::take(&mut is_own_name) {
            return "@".to_owned();
        }
        // The path of a member begins with that of its type.
        let ends = path.match_indices("::").map(|(end, _)| end).chain([path.len()]);
        match ends.filter_map(|end| Some((*types.get(&path[..end])?, &path[end..]))).next() {
            Some((name, member)) => format!("{}{member}", if name == owner { "@" } else { name }),
            None if paths.is_ours(path) => format!("_::{}", path.rsplit("::").next().unwrap_or(path)),
            None => foreign(path),
        }
    });
    // The form of a struct is private if all its fields are.
    match line.rsplit_once('(') {
        Some((head, fields)) if head.contains("struct @") && fields.trim_matches(['_', ',', ' ']) == ")" => {
            head.to_owned()
        }
        _ => line.replace("Self", "@"),
    }
}

/// Shortens the path of a type of another library. Its private modules change, and so do those of std.
fn foreign(path: &str) -> String {
    let segments: Vec<&str> = path.split("::").collect();
    match segments[..] {
        [
            "core" | "alloc" | "std",
            module @ ("fmt" | "io" | "atomic" | "sync"),
            ..,
            name @ ("Error" | "Result" | "Write" | "Ordering"),
        ] => {
            format!("{module}::{name}")
        }
        ["core" | "alloc" | "std", .., name] => name.to_owned(),
        [library, .., name] => format!("{}::{name}", library.trim_end_matches("_core")),
        _ => path.to_owned(),
    }
}
