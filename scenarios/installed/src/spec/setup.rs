//! A system file as a part of a plan: how the plan reads and prints it, and which steps it allows.

use std::{fmt::Write as _, path::Path};

use harness::{
    plan::{Fields, Kernels, PlanError, Problem, Spot, field::quote},
    system::{KnownEntry, Setup},
};

use super::{SystemFile, aliases, calls, choices, entries, files, kernel, operator, paths, present, secrets, test};

impl Setup for SystemFile {
    const KEYS: &'static [&'static str] = &["folder", "system"];
    const KERNELS: Option<Kernels> = Some(kernel::KERNELS);
    const STEP_ALIASES: &'static [(&'static str, &'static str)] = aliases::STEPS;

    fn read(plan: &Fields<'_, '_>) -> Result<Self, PlanError> {
        let folder: String = plan.optional("folder")?.unwrap_or_else(|| ".".to_owned());
        let text: String = plan.required("system", None)?;
        let spot = plan.spot("system").expect("it was just read");
        Self::read_text(&text, &folder, false).map_err(|error| {
            let place = error.place;
            let problem = error.problem;
            spot.error(Problem::Conflict(format!("the system file in this plan, {place}: {problem}")))
        })
    }

    fn scenarios(&self) -> Vec<String> {
        let operator = &self.operator;
        let admins = operator.admins.iter().filter(|admin| admin.is_drawn).map(|admin| admin.name.clone());
        admins
            .chain(self.nodes.iter().any(|node| node.upgrade.is_some()).then(|| operator::UPGRADE.to_owned()))
            .collect()
    }

    fn check_steps(&self, steps: &[Fields<'_, '_>]) -> Result<(), PlanError> {
        let operator = &self.operator;
        if let Some(step) = steps.first().filter(|_| self.lone_test().is_some()) {
            return Err(step.error(Problem::Conflict("steps need a system; a test alone has only knobs".to_owned())));
        }
        let roles = operator.roles.iter().map(|(name, _)| name.clone());
        let targets: Vec<String> = self
            .nodes()
            .into_iter()
            .chain(roles)
            .chain([operator::SAME.to_owned()])
            .chain(operator::BY_TRAFFIC.map(str::to_owned))
            .collect();
        let admins: Vec<&str> = operator.admins.iter().map(|admin| &admin.name[..]).collect();
        for step in steps {
            step.spot("node").map(|spot| spot.word("node", &targets)).transpose()?;
            let is_admin = step.spot("do").is_some_and(|spot| spot.text("") == Ok("admin"));
            step.spot("do").map(|spot| demand_table(&spot, operator)).transpose()?;
            step.spot("name").filter(|_| is_admin).map(|spot| spot.word("admin table", &admins)).transpose()?;
        }
        calls::check(steps)?;
        entries::check(steps)
    }

    fn with_paths(&self, path: Option<&Path>, upgrade: Option<&Path>) -> Result<Self, String> {
        paths::add(self, path, upgrade).map_err(|error| error.to_string())
    }

    fn renewed(&self, path: Option<&Path>, upgrade: Option<&Path>) -> Result<Self, String> {
        present::renewed(self, path, upgrade).map_err(|error| error.to_string())
    }

    fn outdated(&self) -> Vec<String> {
        let of_shell = self.shell().map(test::Shell::changes).unwrap_or_default();
        [present::moved_images(self), secrets::changes(self), of_shell].concat()
    }

    fn in_folder(&self, folder: &Path) -> Option<Self> {
        let mut moved = self.clone();
        moved.folder = folder.to_string_lossy().into_owned();
        Some(moved)
    }

    fn surroundings(&self) -> Option<(&'static str, String)> {
        files::listing(&self.text, Path::new(&self.folder))
    }

    fn other_choices(&self, drawn: &Self) -> Vec<(String, Vec<Self>)> {
        choices::others(self, drawn)
    }

    fn with_choices_of(&self, other: &Self) -> Self {
        choices::of_plan(self, other).0
    }

    fn write(&self, key: &str, out: &mut String) {
        let is_literal = |c: char| c == '\n' || c == '\t' || !c.is_control();
        match key {
            "folder" if self.folder != "." => quote(&self.folder, out),
            "system"
                if !self.text.contains("'''") && !self.text.ends_with('\'') && self.text.chars().all(is_literal) =>
            {
                write!(out, "'''\n{}'''", self.text).expect("a String takes every write");
            }
            "system" => quote(&self.text, out),
            _ => {}
        }
    }

    fn nodes(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.name.clone()).collect()
    }

    fn endpoints(&self) -> Vec<String> {
        self.nodes().into_iter().chain(self.clients()).collect()
    }

    /// The text has the digests of the images, and hashes of the variables of a compose file. The shards of a campaign
    /// run in different shells.
    fn identity(&self) -> String {
        test::without_table(&self.text)
    }

    fn known_failures(&self) -> Vec<String> {
        self.known.iter().map(|entry| entry.text().to_owned()).collect()
    }

    fn known_entries(&self) -> Vec<KnownEntry> {
        self.known.clone()
    }

    fn field_values(&self, fact: &str, field: &str) -> Option<Vec<String>> {
        super::field_values::of(self, fact, field)
    }
}

/// Refuses a kind of step for which the system file lacks a table.
fn demand_table(kind: &Spot<'_, '_>, operator: &operator::Operator) -> Result<(), PlanError> {
    match kind.text("") {
        Ok("apply" | "begin") if operator.operations.is_none() => {
            Err(kind.wrong_value("the system file has no `[workload.operations]`"))
        }
        Ok("read-state" | "compare-state") if operator.states.is_empty() => {
            Err(kind.wrong_value("the system file has no invariant with `survives`"))
        }
        _ => Ok(()),
    }
}
