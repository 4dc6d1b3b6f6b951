//! Compiles a program with the libraries that the workspace has built, so that no dependency is compiled again.

use std::{fs, path::Path, process::Command};

use serde_json::Value;

use crate::{CRATES, repository};

/// Runs rustc in the directory of a crate. As with cargo, the program sees only the libraries that its manifest names.
pub fn compile(directory: &Path, arguments: &[&str]) {
    let manifest = fs::read_to_string(directory.join("Cargo.toml")).expect("the crate has a manifest");
    let manifest: toml::Table = manifest.parse().expect("the manifest is TOML");
    let mut rustc = Command::new("rustc");
    rustc.args(["--edition=2024", "--cfg=madsim"]).args(arguments).current_dir(directory);
    for (name, file) in built() {
        rustc.arg("-L").arg(Path::new(&file).with_file_name(""));
        if CRATES.iter().any(|(own, _)| own.ends_with(&name)) && is_named(&manifest, &name) {
            rustc.arg(format!("--extern={name}={file}"));
        }
    }
    let output = rustc.output().expect("rustc starts");
    assert!(output.status.success(), "{rustc:?} fails:\n{}", String::from_utf8_lossy(&output.stderr));
}

fn is_named(manifest: &toml::Table, library: &str) -> bool {
    [library.to_owned(), format!("reenact-{library}")].iter().any(|name| manifest["dependencies"].get(name).is_some())
}

/// Builds the libraries with the features of `cargo reenact`. Returns the name and the file of each one.
fn built() -> Vec<(String, String)> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--profile=sim", "--no-default-features", "--lib", "--message-format=json"]);
    let output = cargo
        .args([
            "-p",
            "reenact-cli",
            "-p",
            "reenact-scenarios",
            "-p",
            "reenact-storage",
            "-p",
            "reenact",
            "--features=reenact/test",
        ])
        .current_dir(repository())
        .output();
    let output = output.expect("cargo starts");
    assert!(output.status.success(), "{cargo:?} fails:\n{}", String::from_utf8_lossy(&output.stderr));
    let library = |line: &str| {
        let message: Value = serde_json::from_str(line).ok()?;
        Some((message["target"]["name"].as_str()?.to_owned(), message["filenames"][0].as_str()?.to_owned()))
    };
    String::from_utf8_lossy(&output.stdout).lines().filter_map(library).collect()
}
