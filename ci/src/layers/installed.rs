//! Enforces the layers within the `installed` crate.
//!
//! The compiler allows import cycles between the modules of a crate, and lets any file add methods to a type. These
//! rules ensure that imports point downwards, that no workload imports another, and that the state of the world and of
//! each part stays private.

use crate::finding::Finding;
use crate::tokens::{Kind, Token, tokens};
use crate::workspace::{File, Workspace};

const SOURCES: &str = "sim/installed/src/";

/// The layers from top to bottom. A file belongs to the longest one that begins its path.
const LAYERS: &[&str] = &[
    "commands",
    "system",
    "search",
    "run",
    "run/workloads",
    "run/phases",
    "run/world",
    "run/components",
    "run/state",
    "migrate/tests",
    "migrate/fingerprints",
    "check",
    "client",
    "runners",
    "facts",
    "spec",
    "migrate",
    "log_tail",
];

/// The modules without a layer: the crate root, and programs.
const EXEMPT: &[&str] = &["lib", "bin"];

/// The structs of a run that all parts share.
const SHARED: [&str; 2] = ["World", "RunState"];

pub fn check(workspace: &Workspace) -> Vec<Finding> {
    let files: Vec<(&str, &File)> = workspace
        .rust_files()
        .filter_map(|file| Some((file.path.strip_prefix(SOURCES)?.strip_suffix(".rs")?, file)))
        .filter(|(module, _)| !EXEMPT.iter().any(|exempt| is_within(module, exempt)))
        .collect();
    let world = files.iter().find(|(module, _)| *module == "run/world").map(|(_, file)| tokens(&file.text));
    let states = states(world.as_deref().unwrap_or_default());
    let mut findings = Vec::new();
    for (module, file) in files {
        let Some(layer) = layer_of(module) else {
            let remedy = "move it into a layer of the table `LAYERS` in ci/src/layers/installed.rs";
            findings.push(Finding::new(file, 1, "the file is in no layer", remedy));
            continue;
        };
        let tokens = tokens(&file.text);
        findings.extend(upward_imports(file, &tokens, module, layer));
        if is_within(module, "run/components") {
            findings.extend(public_fields(file, &tokens, &states));
        }
        if module == "run/world" {
            findings.extend(public_fields(file, &tokens, &["World"]));
        }
        findings.extend(other_workloads(file, &tokens, module));
        if !is_within(module, "run/world") && !is_within(module, "run/state") {
            findings.extend(shared_impls(file, &tokens));
        }
    }
    findings
}

pub(super) fn is_within(path: &str, module: &str) -> bool {
    path.strip_prefix(module).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The position in [`LAYERS`] of a module or an item.
fn layer_of(path: &str) -> Option<usize> {
    (0..LAYERS.len()).filter(|layer| is_within(path, LAYERS[*layer])).max_by_key(|layer| LAYERS[*layer].len())
}

fn upward_imports(file: &File, tokens: &[Token<'_>], module: &str, layer: usize) -> Vec<Finding> {
    let finding = |(line, path): (usize, String)| {
        let name = path.replace('/', "::");
        let own = LAYERS[layer];
        let (place, remedy) = match layer_of(&path) {
            Some(other) if other >= layer => return None,
            Some(other) => (format!("the higher layer `{}`", LAYERS[other]), "move the item down, or its user up"),
            None => ("no layer".to_owned(), "import the item from the layer that defines it"),
        };
        Some(Finding::new(file, line, format!("`{own}` uses `{name}` of {place}"), remedy))
    };
    paths(tokens, module).into_iter().filter_map(finding).collect()
}

/// The name of the module below `run/workloads` that has this module or item.
fn workload_of(path: &str) -> Option<&str> {
    path.strip_prefix("run/workloads/")?.split('/').next()
}

fn other_workloads(file: &File, tokens: &[Token<'_>], module: &str) -> Vec<Finding> {
    let Some(own) = workload_of(module) else { return Vec::new() };
    let finding = |(line, path): (usize, String)| {
        // A path that ends there names an item that all workloads share.
        let other = workload_of(&path).filter(|other| *other != own && path.matches('/').count() > 2)?;
        let remedy = "ask all workloads through a member of the trait `Workload`";
        Some(Finding::new(file, line, format!("the workload `{own}` uses the workload `{other}`"), remedy))
    };
    paths(tokens, module).into_iter().filter_map(finding).collect()
}

/// The paths that begin with `crate` or `super`, from the root of the crate and with their lines.
pub(super) fn paths(tokens: &[Token<'_>], module: &str) -> Vec<(usize, String)> {
    // The inline modules around a token, each with the position of its end.
    let mut inline: Vec<(&str, usize)> = Vec::new();
    let mut found = Vec::new();
    let mut at = 0;
    while at < tokens.len() {
        inline.retain(|(_, end)| at < *end);
        match kinds(tokens, at) {
            [Some(Kind::Ident("mod")), Some(Kind::Ident(name)), Some(Kind::Punctuation('{'))] => {
                inline.push((name, closing(tokens, at + 2)));
            }
            // A visibility such as `pub(in crate::run)` imports nothing.
            [Some(Kind::Ident("pub")), Some(Kind::Punctuation('(')), _] => at = closing(tokens, at + 1),
            [Some(Kind::Ident("crate" | "super")), Some(Kind::PathSeparator), _] => {
                let here = module.split('/').chain(inline.iter().map(|(name, _)| *name)).collect();
                at = read_tree(tokens, at, here, &mut found) - 1;
            }
            _ => {}
        }
        at += 1;
    }
    found
}

/// Reads a path that continues `path` at `at`, with all its groups. Returns the position after it.
fn read_tree<'a>(
    tokens: &[Token<'a>],
    mut at: usize,
    mut path: Vec<&'a str>,
    found: &mut Vec<(usize, String)>,
) -> usize {
    while let Some(token) = tokens.get(at) {
        match token.kind {
            Kind::Punctuation('{') => {
                let end = closing(tokens, at);
                while at + 1 < end {
                    at = read_tree(tokens, at + 1, path.clone(), found);
                    // Skips a new name behind `as`.
                    at = (at..end).find(|at| tokens[*at].kind == Kind::Punctuation(',')).unwrap_or(end);
                }
                return end + 1;
            }
            Kind::Ident("crate") => path.clear(),
            Kind::Ident("super") => path.truncate(path.len().saturating_sub(1)),
            Kind::Ident(name) if name != "self" => path.push(name),
            _ => {}
        }
        if tokens.get(at + 1).is_none_or(|next| next.kind != Kind::PathSeparator) {
            found.push((token.line, path.join("/")));
            break;
        }
        at += 2;
    }
    at + 1
}

/// The names in the types of the fields of `World`. The structs among them are the states of the parts.
fn states<'a>(world: &[Token<'a>]) -> Vec<&'a str> {
    let fields = structs(world).filter(|(name, _)| *name == "World").flat_map(|(_, fields)| fields);
    fields.filter_map(name_of).filter(|name| !SHARED.contains(name)).collect()
}

fn public_fields(file: &File, tokens: &[Token<'_>], states: &[&str]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (name, fields) in structs(tokens).filter(|(name, _)| states.contains(name)) {
        for token in fields.iter().filter(|token| token.kind == Kind::Ident("pub")) {
            let problem = format!("`{name}` owns its state, and has a public field");
            findings.push(Finding::new(file, token.line, problem, "make the field private, and add a method"));
        }
    }
    findings
}

/// Each struct that has fields, with their tokens.
fn structs<'t, 'a>(tokens: &'t [Token<'a>]) -> impl Iterator<Item = (&'a str, &'t [Token<'a>])> {
    (0..tokens.len()).filter(|at| tokens[*at].kind == Kind::Ident("struct")).filter_map(|at| {
        let name = name_of(tokens.get(at + 1)?)?;
        let begin =
            outside_generics(tokens, at).find(|at| matches!(tokens[*at].kind, Kind::Punctuation('{' | '(' | ';')))?;
        (tokens[begin].kind != Kind::Punctuation(';')).then(|| (name, &tokens[begin..closing(tokens, begin)]))
    })
}

fn shared_impls(file: &File, tokens: &[Token<'_>]) -> Vec<Finding> {
    // Elsewhere, `impl` is a part of a type.
    let begins_item = |at: usize| at == 0 || matches!(tokens[at - 1].kind, Kind::Punctuation('{' | '}' | ';' | ']'));
    let finding = |at: usize| {
        let head = outside_generics(tokens, at).map(|at| &tokens[at]);
        let head = head.take_while(|token| !matches!(token.kind, Kind::Punctuation('{') | Kind::Ident("where")));
        let name = head.filter_map(name_of).last().filter(|name| SHARED.contains(name))?;
        let remedy = "write a function, or a method of the part that owns the state";
        Some(Finding::new(file, tokens[at].line, format!("`impl {name}` is outside run/world and run/state"), remedy))
    };
    (0..tokens.len())
        .filter(|at| tokens[*at].kind == Kind::Ident("impl") && begins_item(*at))
        .filter_map(finding)
        .collect()
}

/// The positions after `from` that are not between `<` and `>`.
fn outside_generics(tokens: &[Token<'_>], from: usize) -> impl Iterator<Item = usize> {
    let mut depth = 0;
    (from + 1..tokens.len()).filter(move |at| {
        match tokens[*at].kind {
            Kind::Punctuation('<') => depth += 1,
            Kind::Punctuation('>') if tokens[at - 1].kind != Kind::Punctuation('-') => depth -= 1,
            _ => {}
        }
        depth == 0
    })
}

/// The position of the bracket that closes the one at `open`.
fn closing(tokens: &[Token<'_>], open: usize) -> usize {
    let mut depth = 0;
    let closes = |at: &usize| {
        match tokens[*at].kind {
            Kind::Punctuation('{' | '(') => depth += 1,
            Kind::Punctuation('}' | ')') => depth -= 1,
            _ => {}
        }
        depth == 0
    };
    (open..tokens.len()).find(closes).unwrap_or(tokens.len())
}

fn kinds<'t, 'a>(tokens: &'t [Token<'a>], at: usize) -> [Option<&'t Kind<'a>>; 3] {
    [0, 1, 2].map(|offset| tokens.get(at + offset).map(|token| &token.kind))
}

fn name_of<'a>(token: &Token<'a>) -> Option<&'a str> {
    if let Kind::Ident(name) = token.kind { Some(name) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The findings of the whole step for one file, beside a `World`.
    fn problems(path: &str, text: &str) -> Vec<(usize, String)> {
        let world = "pub struct World<'a> { run: RunState<'a>, logs: Logs, workers: Option<components::Workers> }";
        let files = [(&format!("{SOURCES}run/world.rs")[..], world), (&format!("{SOURCES}{path}")[..], text)];
        let findings = crate::layers::check(&Workspace::of(&files));
        findings.into_iter().map(|finding| (finding.line, finding.problem)).collect()
    }

    #[test]
    fn imports_that_point_downwards_have_no_findings() {
        for (path, text) in [
            ("commands/init.rs", "use crate::{run::{self, world::World as W}, spec::*, system::a,};"),
            ("run.rs", "use self::components::Logs;\nuse super::check::ALL;\nmod tests { use super::*; }"),
            ("run/once.rs", "use super::{Stop, phases::play};"),
            ("run/components/logs.rs", "use super::{super::state::RunState, workers};\npub(in crate::run) fn a() {}"),
            ("run/components.rs", "mod tests { use super::Logs; }\nuse super::state::RunState;"),
            (
                "spec.rs",
                "// crate::run::a\nconst A: &str = \"crate::run\";\npub(crate) fn a() { crate::spec::b::<u8>() }",
            ),
            ("lib.rs", "pub use crate::commands::main;"),
            ("bin/installed.rs", "use crate::a;"),
        ] {
            assert_eq!(problems(path, text), [], "{path}");
        }
    }

    #[test]
    fn imports_that_point_upwards_are_reported_with_their_line() {
        for (path, text, line, problem) in [
            ("spec.rs", "fn a() { crate::run::b() }", 1, "`spec` uses `run::b` of the higher layer `run`"),
            ("check/a.rs", "use crate::{\nspec::{A as B, c},\nsearch::{D}};", 3, "`check` uses `search::D` of"),
            ("client.rs", "mod tests { use super::*; }\nuse super::check;", 2, "`client` uses `check` of"),
            (
                "run/components/a.rs",
                "use super::super::world::World;",
                1,
                "`run/components` uses `run::world::World` of",
            ),
            ("run/state.rs", "use super::components::*;", 1, "`run/state` uses `run::components` of"),
            ("run/phases/a.rs", "use crate::run::Stop;", 1, "`run/phases` uses `run::Stop` of the higher layer `run`"),
            ("check.rs", "use crate::Installed;", 1, "`check` uses `Installed` of no layer"),
            ("runner.rs", "", 1, "the file is in no layer"),
        ] {
            let found = problems(path, text);
            assert!(matches!(&found[..], [(at, own)] if *at == line && own.starts_with(problem)), "{path}: {found:?}");
        }
    }

    #[test]
    fn only_the_state_of_a_part_must_not_have_public_fields() {
        let problem = |name| format!("`{name}` owns its state, and has a public field");
        let logs = "pub struct Line { pub text: u8 }\npub struct Logs<F: Fn()> {\nown: F,\npub(super) lines: u8 }";
        assert_eq!(problems("run/components/logs.rs", logs), [(4, problem("Logs"))]);
        assert_eq!(problems("run/components/workers.rs", "pub struct Workers(pub u8);"), [(1, problem("Workers"))]);
        assert_eq!(problems("run/components/workers.rs", "pub struct Workers;\nimpl Workers { pub fn new() {} }"), []);
        assert_eq!(problems("run/state.rs", "pub struct RunState { pub now: u8 }"), []);
    }

    #[test]
    fn the_world_has_no_public_field() {
        let world = [(&format!("{SOURCES}run/world.rs")[..], "pub struct World { pub logs: Logs }")];
        assert_eq!(check(&Workspace::of(&world)).len(), 1);
    }

    #[test]
    fn neither_the_script_nor_a_workload_knows_another_workload() {
        for (path, text, count) in [
            ("run/phases/start.rs", "use crate::run::workloads::keys::Keys;", 1),
            ("run/workloads/table/trial.rs", "use crate::run::workloads::keys::Keys;", 1),
            ("run/workloads/table.rs", "use super::{found_if, keys::Keys};", 1),
            ("run/workloads/table/trial.rs", "use super::{state::Workers, super::found_if};", 0),
        ] {
            assert_eq!(problems(path, text).len(), count, "{path}: {text}");
        }
    }

    #[test]
    fn only_their_own_files_add_methods_to_the_world_and_the_core() {
        for (path, text, count) in [
            ("run/phases/start.rs", "impl World<'_> {}", 1),
            ("run/components/logs.rs", "use a;\nimpl<'a> state::RunState<'a> where A: B {}", 1),
            ("run.rs", "#[a]\nimpl Drop for World<'_> {}", 1),
            ("run/world/rest.rs", "impl World<'_> {}", 0),
            ("run/state.rs", "impl RunState<'_> {}", 0),
            ("run.rs", "impl From<World> for A {}\nfn a(b: impl Fn() -> World) {}", 0),
        ] {
            assert_eq!(problems(path, text).len(), count, "{path}: {text}");
        }
    }
}
