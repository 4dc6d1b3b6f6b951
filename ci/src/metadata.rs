//! The crates of the workspace, as `cargo metadata` describes them.

use std::path::{Path, PathBuf};

use anyhow::Context;
use serde::Deserialize;

use crate::cargo;

/// The cargo option that selects the library of each selected crate.
pub const LIBRARY: &str = "--lib";

#[derive(Deserialize)]
pub struct Metadata {
    pub packages: Vec<Package>,
    pub workspace_root: PathBuf,
    workspace_default_members: Vec<String>,
}

impl Metadata {
    pub fn read(root: &Path) -> anyhow::Result<Self> {
        let output = cargo::command(root, &["metadata", "--no-deps", "--format-version=1"]).output();
        let output = output.context("start `cargo metadata`")?;
        serde_json::from_slice(&output.stdout)
            .with_context(|| format!("`cargo metadata` failed: {}", String::from_utf8_lossy(&output.stderr)))
    }

    /// The crates that cargo builds if a command names none.
    pub fn default_members(&self) -> impl Iterator<Item = &Package> {
        self.packages.iter().filter(|package| self.workspace_default_members.contains(&package.id))
    }
}

#[derive(Deserialize)]
pub struct Package {
    pub id: String,
    pub name: String,
    pub targets: Vec<Target>,
    pub dependencies: Vec<Dependency>,
    manifest_path: PathBuf,
}

impl Package {
    pub fn directory(&self) -> &Path {
        self.manifest_path.parent().expect("a manifest is in a directory")
    }
}

#[derive(Deserialize)]
pub struct Dependency {
    pub name: String,
}

#[derive(Deserialize)]
pub struct Target {
    pub name: String,
    kind: Vec<String>,
    test: bool,
    #[serde(default, rename = "required-features")]
    required_features: Vec<String>,
}

impl Target {
    /// Whether plain `cargo test` runs it.
    pub fn is_tested(&self) -> bool {
        self.test && self.required_features.is_empty()
    }

    /// Whether it is in a `tests` directory, and needs no feature. Plain `cargo test` may still leave it out.
    pub fn is_integration_test(&self) -> bool {
        self.kind == ["test"] && self.required_features.is_empty()
    }

    /// Whether it is a tested library or binary, rather than an integration test or an example.
    pub fn has_unit_tests(&self) -> bool {
        self.is_tested() && self.kind != ["test"] && self.kind != ["example"]
    }

    /// The cargo option that selects it.
    pub fn option(&self) -> String {
        match self.kind.first().map(String::as_str) {
            Some(kind @ ("test" | "bin" | "example")) => format!("--{kind}={}", self.name),
            _ => LIBRARY.to_owned(),
        }
    }
}
