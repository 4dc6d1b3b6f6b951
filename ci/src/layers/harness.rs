//! Enforces the layers within the `harness` crate: imports point downwards.

use super::installed::{is_within, paths};
use crate::finding::Finding;
use crate::tokens::tokens;
use crate::workspace::Workspace;

const SOURCES: &str = "sim/harness/src/";

/// The layers from top to bottom. All other modules form the lowest one.
const LAYERS: &[&str] = &["cli", "campaign", "questions", "experiment", "pool"];

/// The modules that belong to a layer, but lie outside its directory.
const ELSEWHERE: &[(&str, &str)] = &[("losses", "questions")];

pub fn check(workspace: &Workspace) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in workspace.rust_files() {
        let Some(module) = file.path.strip_prefix(SOURCES).and_then(|path| path.strip_suffix(".rs")) else { continue };
        let own = ELSEWHERE.iter().find(|(name, _)| is_within(module, name)).map_or(module, |(_, layer)| layer);
        for (line, path) in paths(&tokens(&file.text), module) {
            if layer_of(&path) < layer_of(own) {
                let problem = format!("`{module}` uses `{}` of a higher layer", path.replace('/', "::"));
                findings.push(Finding::new(file, line, problem, "move the item down, or its user up"));
            }
        }
    }
    findings
}

fn layer_of(path: &str) -> usize {
    LAYERS.iter().position(|layer| is_within(path, layer)).unwrap_or(LAYERS.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_command_line_uses_clap_prints_or_imports_itself() {
        for (path, text, count) in [
            ("cli/run.rs", "use clap::Args;\nuse crate::{campaign::save, pool::Pool};", 0),
            ("questions/blame.rs", "use crate::{experiment::Experiment, plan::Plan};", 0),
            ("plan.rs", "use crate::{cli::output, text};", 1),
            ("pool/process.rs", "fn a() { crate::campaign::save::b() }", 1),
            ("campaign/save.rs", "#[derive(clap::Args)]\nstruct A;", 1),
            ("questions/blame.rs", "fn a() { eprintln!(); }", 1),
        ] {
            let findings = crate::layers::check(&Workspace::of(&[(&format!("{SOURCES}{path}"), text)]));
            assert_eq!(findings.len(), count, "{path}: {text}");
        }
    }
}
