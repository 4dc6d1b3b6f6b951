//! Combines files and services through override files, `include` and `extends`.
//!
//! The steps run in the same order as in Compose's loader, because the order decides which value wins. For each
//! document, this module first adds its included files, then resolves `extends` in its services, and finally merges it
//! over the earlier documents.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use crate::{
    Error, Map, NO_FILE, Node, Place, Value, clean, forms,
    merge::{Tags, merge},
    mounts::VALUE,
    paths,
    scope::{Scope, Sources},
    text_of, variables, yaml,
};

/// The files that Compose reads unasked.
const USUAL: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml"];

/// The files beside them that it adds. The first one that exists counts.
const OVERRIDES: [&str; 4] =
    ["compose.override.yml", "compose.override.yaml", "docker-compose.override.yml", "docker-compose.override.yaml"];

/// The longest chain of `extends` or `include`.
const DEPTH_MAX: usize = 16;

/// The most files that are read for one project.
const READS_MAX: usize = 1000;

/// Reads the files of a project.
pub struct Reader<'a> {
    pub sources: &'a Sources<'a>,
    pub unset: BTreeSet<String>,
    pub reads: usize,
}

/// The things that the files of a project share. An included file begins a project of its own.
#[derive(Clone, Copy)]
pub struct Level<'a> {
    /// The folder at which relative paths begin, also those of an override file in another folder.
    pub folder: &'a Path,
    pub scope: &'a Scope,
    /// The number of projects around it.
    pub depth: usize,
}

/// The files that change a compose file: the others in `COMPOSE_FILE` if it is the first there, or its override file.
pub fn further_files(path: &Path, scope: &Scope) -> Vec<PathBuf> {
    let variable = |name: &str| scope.values.get(name).map(String::as_str).filter(|value| !value.is_empty());
    let listed = variable("COMPOSE_FILE").unwrap_or_default().split(variable("COMPOSE_PATH_SEPARATOR").unwrap_or(":"));
    let mut listed = listed.map(|name| path.with_file_name("").join(name));
    if listed.next().is_some_and(|first| clean(&first) == clean(path)) {
        return listed.collect();
    }
    let is_usual = path.file_name().is_some_and(|name| USUAL.iter().any(|usual| name == *usual));
    OVERRIDES.iter().map(|name| path.with_file_name(name)).find(|file| is_usual && file.is_file()).into_iter().collect()
}

impl Reader<'_> {
    /// The first file with the changes of the others, and with all that they name.
    pub fn files(&mut self, paths: &[PathBuf], level: Level<'_>) -> Result<Node, Error> {
        let mut whole = Node::new(Place::new(&paths[0], 1, 1), Value::Map(Map::new()));
        for path in paths {
            for (mut document, tags) in self.documents(path, level.scope)? {
                for item in document.remove("include").as_ref().map_or(Ok(&[][..]), Node::items)? {
                    add_included(&mut document, self.included(item, level)?, &tags);
                }
                let written = document.clone();
                for (name, service) in document.entries_mut("services") {
                    *service = self.extended((&written, &tags), name, level, 0)?;
                }
                change(&mut whole, &document, &tags);
            }
        }
        fill_in_variables(&mut whole, level.scope);
        Ok(whole)
    }

    /// The documents of a file, with the values of their variables.
    fn documents(&mut self, path: &Path, scope: &Scope) -> Result<Vec<(Node, Tags)>, Error> {
        self.reads += 1;
        if self.reads > READS_MAX {
            let problem = format!("`extends` and `include` read more than {READS_MAX} files; use fewer");
            return Err(Place::new(path, 1, 1).error(problem));
        }
        let prepare = |mut document: Node| {
            document.map()?;
            let tags = Tags::take(&mut document);
            variables::replace_all(&mut document, scope, &mut self.unset, variables::Within::default())?;
            Ok((document, tags))
        };
        yaml::parse(&text_of(path)?, path)?.into_iter().map(prepare).collect()
    }

    /// A service of a file, on top of the one that it extends.
    fn extended(&mut self, file: (&Node, &Tags), name: &str, level: Level<'_>, depth: usize) -> Result<Node, Error> {
        let mut own = file.0.get("services").expect("the caller has found the service").map()?[name].clone();
        let Some(extends) = own.remove("extends") else { return Ok(own) };
        if depth >= DEPTH_MAX {
            return Err(extends.error("services extend each other in a circle; remove one `extends`"));
        }
        let base = extends.get("service").unwrap_or(&extends).text()?;
        let other = extends.get("file").map(|name| self.file_of_bases(name, level)).transpose()?;
        let bases = other.as_ref().map_or(file, |(node, tags)| (node, tags));
        if !bases.0.get("services").map(Node::map).transpose()?.is_some_and(|all| all.contains_key(base)) {
            return Err(extends.error(format!("{} has no service `{base}`", bases.0.place.file.display())));
        }
        let mut service = self.extended(bases, base, level, depth + 1)?;
        file.1.clear(&mut service, &["services", name]);
        merge(&mut service, &own, &mut vec!["services", name]);
        Ok(Node::new(own.place, service.value))
    }

    /// The file that `extends` names. Compose does not follow its `include`.
    fn file_of_bases(&mut self, name: &Node, level: Level<'_>) -> Result<(Node, Tags), Error> {
        let path = existing(name, level.folder)?;
        let (mut whole, mut last_tags) = (Node::new(Place::new(&path, 1, 1), Value::Map(Map::new())), Tags::default());
        for (document, tags) in self.documents(&path, level.scope)? {
            change(&mut whole, &document, &tags);
            last_tags = tags;
        }
        paths::move_out(&mut whole, &path.with_file_name(""), level.folder);
        Ok((whole, last_tags))
    }

    /// The project behind an item of `include`. The variables of the including one count before its own.
    fn included(&mut self, item: &Node, outer: Level<'_>) -> Result<Node, Error> {
        if outer.depth >= DEPTH_MAX {
            return Err(item.error("files include each other in a circle; remove one `include`"));
        }
        let all = |node: &Node| -> Result<Vec<_>, _> {
            node.items()?.iter().map(|name| existing(name, outer.folder)).collect()
        };
        let paths = all(item.get("path").unwrap_or(item))?;
        let first = paths.first().ok_or_else(|| item.error("name a file in `path`"))?;
        let folder = item.text_of("project_directory")?.map_or(first.with_file_name(""), |own| outer.folder.join(own));
        let files = item.get("env_file").map(all).transpose()?.filter(|files| !files.is_empty());
        let files = files.unwrap_or_else(|| vec![folder.join(".env")]);
        let scope = self.sources.scope(&files, outer.scope, &mut self.unset)?;
        let mut project = self.files(&paths, Level { folder: &folder, scope: &scope, depth: outer.depth + 1 })?;
        paths::move_out(&mut project, &folder, outer.folder);
        Ok(project)
    }
}

/// The file that a value names.
fn existing(name: &Node, folder: &Path) -> Result<PathBuf, Error> {
    let path = folder.join(name.text()?);
    let missing = || name.error(format!("there is no file {}; correct the path", path.display()));
    if path.is_file() || path == Path::new(NO_FILE) { Ok(path) } else { Err(missing()) }
}

/// Changes the earlier documents by a further one.
fn change(whole: &mut Node, document: &Node, tags: &Tags) {
    tags.clear(whole, &[]);
    merge(whole, document, &mut Vec::new());
    whole.entries_mut("services").for_each(|(_, service)| forms::normalize(service));
}

/// Adds an included project. The values of the document win, and so do those of the projects that it included earlier.
fn add_included(document: &mut Node, mut included: Node, tags: &Tags) {
    included.remove("name");
    for table in ["services", "volumes", "networks", "secrets", "configs"] {
        for (name, entry) in included.entries_mut(table) {
            if document.get(table).and_then(|own| own.map().ok()).is_some_and(|own| own.contains_key(name)) {
                tags.clear(entry, &[table, name]);
            }
        }
    }
    merge(&mut included, document, &mut Vec::new());
    document.value = included.value;
}

/// Gives their values to the variables that are only named, because an including project does not know those of this
/// one. Compose does that for an `environment` that is a list, but not for a map.
fn fill_in_variables(project: &mut Node, scope: &Scope) {
    for (_, service) in project.entries_mut("services") {
        for item in service.items_mut("environment") {
            if let Value::Text(name) = &mut item.value
                && let Some(value) = scope.shown.get(name)
            {
                *name = format!("{name}={value}");
            }
        }
    }
    for table in ["secrets", "configs"] {
        for (_, file) in project.entries_mut(table) {
            if let Some(value) = file.get("environment").and_then(|name| scope.shown.get(name.text().ok()?)) {
                file.insert(VALUE, Value::Text(value.clone()));
            }
        }
    }
}
