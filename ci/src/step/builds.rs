//! The steps that need an additional build, besides that of `cargo reenact` and its tests.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::{Context, ensure};

use super::sources::{OWN_TOOLS, TOOLS};
use crate::count::{self, Count};
use crate::{cargo, clippy, production, program, test};

/// Builds the program as for other architectures, and with the store and its simulator unoptimised. One build serves
/// two steps.
fn other_program(root: &Path) -> anyhow::Result<PathBuf> {
    const TARGET: &str = "target/unoptimised";
    let mut build = cargo::command(root, &["build", "--profile", "sim", "-p", "reenact", "--target-dir", TARGET]);
    // It shares the libraries of `cargo reenact`, but must not replace the program that tests are running.
    build.env("CARGO_BUILD_BUILD_DIR", root.join("target"));
    build.arg("--features=scenarios/without-machine");
    build.args(["node", "scenarios", "sim"].map(|name| format!("--config=profile.sim.package.{name}.opt-level=0")));
    ensure!(cargo::run(&mut build, |_| ())?, "the program does not build without the machine");
    Ok(root.join(TARGET).join("sim/reenact"))
}

fn output(root: &Path, program: &Path, arguments: &[&str]) -> anyhow::Result<Output> {
    println!("$ {} {}", program.display(), arguments.join(" "));
    let output = Command::new(program).args(arguments).current_dir(root).output();
    let output = output.with_context(|| format!("run {}", program.display()))?;
    print!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    Ok(output)
}

/// Runs the command `determinism` with and without optimisation, and compares the trace hashes that
/// it prints.
pub fn profiles(root: &Path) -> anyhow::Result<Count> {
    let determinism = |program: &Path| output(root, program, &["determinism", "--seeds", "1..2"]);
    let (plain, optimised) = (determinism(&other_program(root)?)?, determinism(&root.join(program::PATH))?);
    if !(plain.status.success() && optimised.status.success()) || plain.stdout.is_empty() {
        return Ok(Count::one(false));
    }
    let equal = plain.stdout == optimised.stdout;
    if !equal {
        println!("the code gives different traces with and without optimisation");
        println!("remedy: run `replay PLAN --record FILE` with both programs, and compare the files");
    }
    Ok(Count::one(equal))
}

/// Looks at the dependencies for other computers. Their compilers may be missing, so a feature builds their program.
pub fn without_machine(root: &Path) -> anyhow::Result<Count> {
    let mut count = Count::default();
    for target in ["aarch64-unknown-linux-gnu", "x86_64-unknown-linux-musl"] {
        let tree = ["tree", "-p", "reenact", "-e", "no-dev", "--prefix", "none", "--target", target];
        let mut has_machine = false;
        let listed = cargo::run(&mut cargo::command(root, &tree), |line| has_machine |= line.starts_with("machine "))?;
        count += Count::one(listed && !has_machine);
    }
    let program = other_program(root)?;
    count += Count::one(output(root, &program, &["run", "--seed", "1", "swarm"])?.status.success());
    let plan = "scenarios/installed/findings/zookeeper-stays-out.toml";
    for arguments in [["run", "redis.toml"], ["bench", "redis.toml"], ["replay", plan]] {
        let Output { status, stderr, .. } = output(root, &program, &arguments)?;
        let says_so = String::from_utf8_lossy(&stderr).contains("needs the simulated Linux machine");
        count += Count::one(status.code() == Some(2) && says_so);
    }
    Ok(count)
}

pub fn production(root: &Path) -> anyhow::Result<Count> {
    let problems = production::check(root)?;
    for problem in &problems {
        println!("{problem}");
    }
    Ok(Count::one(problems.is_empty()))
}

/// Runs the tests that need a build without failpoints, or with metrics. Two of them run a real cluster and record
/// its events, which the program `reenact` then checks.
pub fn production_tests(root: &Path) -> anyhow::Result<Count> {
    let mut tests = cargo::command(root, &["test", "--release", "-p", "env", "-p", "failpoints", "-p", "node"]);
    tests.args(["--target-dir", production::TARGET, "--no-fail-fast", production::QUICK]);
    let mut count = count::tests(&mut tests)?;
    // The tests have replaced the program that the step `production-system` runs.
    ensure!(production::build(root)?, "the production program does not build");
    for name in ["real-cluster", "real-storm"] {
        count += program::run(root, &["check", &format!("{}/tmp/{name}.jsonl", production::TARGET)])?;
    }
    Ok(count)
}

/// Tests the two storage libraries that lose nothing. They share most dependencies with the program.
pub fn libraries(root: &Path) -> anyhow::Result<Count> {
    let mut tests = test::command(root);
    tests.args(["-p", "reenact", "-p", "adapters", "--features=adapters/lmdb,adapters/sqlite", "--test", "controls"]);
    count::tests(&mut tests)
}

/// Tests the other libraries. They need other features of most dependencies, so they have a build of their own.
pub fn all_libraries(root: &Path) -> anyhow::Result<Count> {
    let mut tests = test::command(root);
    tests.args(["-p", "adapters", "--features", "tested", "--test", "libraries", "--target-dir", "target/libraries"]);
    count::tests(tests.arg("--config=profile.sim.package.'*'.opt-level=0"))
}

pub fn doc_tests(root: &Path) -> anyhow::Result<Count> {
    count::tests(test::command(root).arg("--doc"))
}

/// Tests and lints the crates that are not default members.
pub fn tools(root: &Path) -> anyhow::Result<Count> {
    let selection = [&[cargo::UNOPTIMISED, "--target-dir", TOOLS][..], &OWN_TOOLS].concat();
    let mut count = count::tests(cargo::command(root, &["test", "--no-fail-fast"]).args(&selection))?;
    count += Count::one(clippy::is_clean(root, &[&selection[..], &["--all-targets"]].concat())?);
    Ok(count)
}
