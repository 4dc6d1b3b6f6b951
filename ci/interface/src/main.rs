//! Compares the public API of all libraries with that of each release, so that users' programs keep compiling and
//! nothing becomes public by accident.
//!
//! The listings include hidden items up to release 0.5.0 (57989555). Later listings leave them out, except for the
//! types that `closed` names. An item is hidden if `cargo doc` does not show it, because the item, its type, its module
//! or its crate is marked `#[doc(hidden)]`.
//!
//! | module | job |
//! |---|---|
//! | `rustdoc` | runs rustdoc to describe each library as JSON |
//! | `paths` | finds all paths of each item, including re-exports from other crates |
//! | `signatures` | describes each item as lines of text, using the `public-api` crate |
//! | `python` | lists the public names of the Python client module |
//! | `hidden` | leaves out what the documentation does not show |
//! | `listing` | the format of the files in `listings/` |
//! | `rules` | finds breaking changes and additions |
//! | `closed` | checks that `accepted.txt` does not change |
//! | `page` | compares the documented items with `docs/stability.md` |
//!
//! `cargo-semver-checks` ignores hidden items and additions. Neither it nor `cargo-public-api` follows an item that
//! moved to another crate.
//!
//! The check does not see auto traits such as `Send`, the values of constants, the rules of macros, or the methods of a
//! type that has no public path.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a program")]

mod closed;
mod hidden;
mod listing;
mod page;
mod paths;
mod python;
mod rules;
mod rustdoc;
mod signatures;

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::Context as _;

use listing::Listing;
use rules::Release;
use signatures::Interface;

/// The released commits, the newest first. Each listing has only the lines that the newer ones lack.
///
/// After a release, add its commit here, and run the commands `release` and `add`.
const RELEASES: [&str; 7] = ["31da16b9", "bd0db542", "57989555", "377f2845", "d6043f4", "605ba12", "18c80a2"];

const ADDED: &str = "ci/interface/listings/added.txt";
const ACCEPTED: &str = "ci/interface/accepted.txt";
const PAGE: &str = "docs/stability.md";

const USAGE: &str = "usage: cargo run -p interface -- COMMAND

  check    fails if a released item is gone or has changed, or if a new documented item is not listed
  add      lists all new documented items, and then checks
  release  lists the items of the newest release, from its commit, and removes them from the older listings";

fn main() -> ExitCode {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the crate is in ci/interface");
    let arguments: Vec<String> = env::args().skip(1).collect();
    let passed = match arguments.as_slice() {
        _ if rustdoc::is_wrapper() => rustdoc::wrap(&arguments),
        [command] if command == "check" => today(root).and_then(|today| check(root, &today)),
        [command] if command == "add" => today(root).and_then(|today| add(root, &today)),
        [command] if command == "release" => list_release(root).map(|()| true),
        _ => Err(anyhow::anyhow!("no such command\n{USAGE}")),
    };
    match passed {
        Ok(passed) => ExitCode::from(u8::from(!passed)),
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::from(2)
        }
    }
}

fn today(root: &Path) -> anyhow::Result<Interface> {
    describe(root, &rustdoc::of_working_tree(root)?)
}

/// Describes the libraries of a tree from their JSON, and its module for Python if it has one.
fn describe(tree: &Path, json: &rustdoc::Json) -> anyhow::Result<Interface> {
    let mut interface = signatures::describe(json)?;
    if let Some(file) = python::FILES.iter().map(|file| tree.join(file)).find(|file| file.exists()) {
        interface.listing.extend(python::items(&read(&file)?));
    }
    Ok(interface)
}

fn check(root: &Path, today: &Interface) -> anyhow::Result<bool> {
    let added = Listing::parse(&read(&root.join(ADDED))?).context(ADDED)?;
    let accepted = rules::parse_accepted(&read(&root.join(ACCEPTED))?).context(ACCEPTED)?;
    let mut problems = rules::check(today, &releases(root)?, &added, &accepted);
    let page = read(&root.join(PAGE))?;
    problems.extend(page::check(today, &page));
    problems.extend(closed::check(&accepted, &page));
    for problem in &problems {
        println!("{problem}\n");
    }
    let items = || today.listing.items().iter().filter(|item| !item.name().starts_with(python::MODULE));
    let documented = items().filter(|item| item.paths.iter().any(|path| today.documented.contains(path))).count();
    let counts = format!("{} public items, {documented} of them documented", items().count());
    println!("{counts}; accepted differences: {}; problems: {}", accepted.len(), problems.len());
    Ok(problems.is_empty())
}

fn add(root: &Path, today: &Interface) -> anyhow::Result<bool> {
    let head = "# The documented items that no release has. `cargo run -p interface -- add` writes this file.";
    write(&root.join(ADDED), &format!("{head}\n{}", rules::additions(today, &releases(root)?)))?;
    check(root, today)
}

fn list_release(root: &Path) -> anyhow::Result<()> {
    let write_listing = |commit: &str, part: &str, listing: &Listing| {
        let head =
            format!("# The promised items of {commit}{part}. `cargo run -p interface -- release` writes this file.");
        write(&file_of(root, commit), &format!("{head}\n{listing}"))
    };
    let [commit, older @ ..] = RELEASES;
    let (tree, json) = rustdoc::of_commit(root, commit)?;
    let interface = describe(&tree, &json)?;
    let mut newest = interface.hidden.leave_out(&interface.listing);
    newest.extend(closed::grown_types(&interface.listing)?);
    write_listing(commit, "", &newest)?;
    for commit in older {
        let before = Listing::parse(&read(&file_of(root, commit))?)?;
        write_listing(commit, " that later releases lack", &rules::lacking(&before, &newest))?;
    }
    Ok(())
}

fn releases(root: &Path) -> anyhow::Result<Vec<Release>> {
    let release = |commit| {
        let file = file_of(root, commit);
        Ok(Release { commit, listing: Listing::parse(&read(&file)?).with_context(|| file.display().to_string())? })
    };
    RELEASES.into_iter().map(release).collect()
}

fn file_of(root: &Path, commit: &str) -> PathBuf {
    root.join(format!("ci/interface/listings/{commit}.txt"))
}

fn read(file: &Path) -> anyhow::Result<String> {
    fs::read_to_string(file).with_context(|| format!("read {}", file.display()))
}

fn write(file: &Path, text: &str) -> anyhow::Result<()> {
    fs::write(file, text).with_context(|| format!("write {}", file.display()))
}
