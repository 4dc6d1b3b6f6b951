//! Runs rustdoc to describe the libraries of a source tree as JSON.
//!
//! The JSON output is unstable, so rustdoc needs `RUSTC_BOOTSTRAP`. Build scripts watch this variable, and would rerun
//! in the next ordinary build. To hide it from cargo, this program acts as a rustdoc wrapper, and sets it only for
//! rustdoc.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context as _, ensure};
use serde_json::Value;

/// The variable that tells this program that cargo has started it in place of rustdoc.
const WRAPPER: &str = "REENACT_WRAPS_RUSTDOC";

pub const FLAGS: &str =
    "--cfg madsim -Zunstable-options --output-format json --document-hidden-items --cap-lints allow";

/// The features that add public items.
const FEATURES: [&str; 2] = ["points", "metrics"];

/// The crates that rustdoc also describes without features, as the production program has them.
const BARE: [&str; 2] = ["env", "failpoints"];

/// The files that describe the libraries of a tree.
pub struct Json {
    /// One file for each library, with all features.
    pub full: Vec<PathBuf>,
    /// One file for each library that has also been described without features.
    pub bare: Vec<PathBuf>,
}

/// Describes the working tree. Cargo uses the macros and build scripts of the profile `sim` again.
pub fn of_working_tree(root: &Path) -> anyhow::Result<Json> {
    let metadata = metadata(root)?;
    let output = directory(&metadata, "target_directory")?.join("interface");
    document(root, &metadata, &directory(&metadata, "build_directory")?, &output)?;
    Ok(files(&metadata, &output))
}

/// Unpacks a commit and describes it, unless an earlier call has done that. Returns its tree, too.
///
/// The commits share a build directory, but not with the working tree: cargo tells their crates apart by times alone.
pub fn of_commit(root: &Path, commit: &str) -> anyhow::Result<(PathBuf, Json)> {
    let releases = directory(&metadata(root)?, "target_directory")?.join("interface/releases");
    let output = releases.join(commit);
    let (tree, done) = (output.join("tree"), output.join("done"));
    if !done.exists() {
        fs::create_dir_all(&tree).with_context(|| format!("create {}", tree.display()))?;
        let archive = output.join("tree.tar");
        run(Command::new("git").args(["archive", commit, "--output"]).arg(&archive).current_dir(root))?;
        run(Command::new("tar").args(["--extract", "--touch", "--file"]).arg(&archive).current_dir(&tree))?;
        document(&tree, &metadata(&tree)?, &releases.join("build"), &output)?;
        crate::write(&done, "")?;
    }
    let json = files(&metadata(&tree)?, &output);
    Ok((tree, json))
}

fn document(tree: &Path, metadata: &Value, build: &Path, output: &Path) -> anyhow::Result<()> {
    let mut cargo = cargo(tree);
    cargo.args(["doc", "--quiet", "--locked", "--lib", "--no-deps", "--profile", "sim", "--target-dir"]).arg(output);
    for (name, package) in libraries(metadata) {
        cargo.args(["--package", name]);
        let features = FEATURES.iter().filter(|feature| package["features"].get(feature).is_some());
        cargo.args(features.map(|feature| format!("--features={name}/{feature}")));
    }
    cargo.env("CARGO_BUILD_BUILD_DIR", build).env("RUSTDOC", env::current_exe()?).env(WRAPPER, "1");
    run(cargo.env("RUSTDOCFLAGS", FLAGS)).map(drop)
}

fn files(metadata: &Value, output: &Path) -> Json {
    let file = |directory: &str, name: &str| output.join(directory).join(format!("{}.json", name.replace('-', "_")));
    let full = libraries(metadata).map(|(name, _)| file("doc", name)).collect();
    Json { full, bare: BARE.map(|name| file("doc/bare", name)).into() }
}

fn libraries(metadata: &Value) -> impl Iterator<Item = (&str, &Value)> {
    fn all(list: &Value) -> impl Iterator<Item = &Value> {
        list.as_array().into_iter().flatten()
    }
    let is_library = |target: &Value| all(&target["kind"]).any(|kind| kind == "lib" || kind == "rlib");
    let packages = all(&metadata["packages"]).filter(move |package| all(&package["targets"]).any(is_library));
    // Users copy this example, and do not depend on it.
    let packages = packages.filter(|package| package["name"] != "raft-kv");
    packages.filter_map(|package| Some((package["name"].as_str()?, package)))
}

fn metadata(tree: &Path) -> anyhow::Result<Value> {
    Ok(serde_json::from_slice(&run(cargo(tree).args(["metadata", "--no-deps", "--format-version=1"]))?)?)
}

fn directory(metadata: &Value, key: &str) -> anyhow::Result<PathBuf> {
    metadata[key].as_str().map(PathBuf::from).with_context(|| format!("`cargo metadata` has no `{key}`"))
}

fn cargo(tree: &Path) -> Command {
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // The tree of a release lies in the working tree, and would get the flags of both.
    cargo.current_dir(tree).env("RUSTFLAGS", "--cfg madsim");
    cargo
}

/// Runs a command that must succeed, and returns its output.
fn run(command: &mut Command) -> anyhow::Result<Vec<u8>> {
    let program = command.get_program().display().to_string();
    let output = command.stderr(Stdio::inherit()).output().with_context(|| format!("start {program}"))?;
    ensure!(output.status.success(), "{program} has failed; its messages are above");
    Ok(output.stdout)
}

pub fn is_wrapper() -> bool {
    env::var_os(WRAPPER).is_some()
}

/// Runs rustdoc with the arguments of cargo, and returns whether it has succeeded.
pub fn wrap(arguments: &[String]) -> anyhow::Result<bool> {
    let rustdoc = |arguments: &[String]| {
        let status = Command::new("rustdoc").args(arguments).env("RUSTC_BOOTSTRAP", "1").status();
        anyhow::Ok(status.context("start rustdoc")?.success())
    };
    let value_of = |flag| arguments.iter().position(|argument| argument == flag).map(|at| at + 1);
    let (Some(name), Some(output)) = (value_of("--crate-name"), value_of("-o")) else { return rustdoc(arguments) };
    if BARE.contains(&&*arguments[name]) {
        let mut bare = arguments.to_vec();
        bare[output] += "/bare";
        for feature in bare.iter_mut().filter(|argument| argument.starts_with("feature=")) {
            "no_feature".clone_into(feature);
        }
        if !rustdoc(&bare)? {
            return Ok(false);
        }
    }
    // Cargo describes a crate again unless this file exists.
    let pages = Path::new(&arguments[output]).join(&arguments[name]);
    fs::create_dir_all(&pages).with_context(|| format!("create {}", pages.display()))?;
    crate::write(&pages.join("index.html"), "")?;
    rustdoc(arguments)
}
