//! Implements the harness's `Setup` trait for [`SystemFile`].
//!
//! A plan embeds the text of its system file under the key `system`, and the file's directory under `folder`. This
//! module reads and writes those keys, and checks that the plan's steps refer only to things that the file defines.

use std::{fmt::Write as _, path::Path};

use harness::{
    plan::{Fields, PlanError, Problem, Spot, field::quote},
    system::{KnownEntry, Setup},
};

use super::{
    SystemFile, calls, choices, failpoints, function_steps, operator, paths, project_files, repin, secrets, stale, test,
};

impl Setup for SystemFile {
    const KEYS: &'static [&'static str] = &["folder", "system"];
    const KEPT_KNOBS: &'static [&'static str] = &["count-jumps"];
    const STEPS_WITH_OPTIONAL_EVENT: &'static [&'static str] =
        &[super::steps::StepKind::Await.as_str(), super::steps::StepKind::Forbid.as_str()];
    const STEP_ALIASES: &'static [(&'static str, &'static str)] = &[super::steps::CLEAN_RESTART];

    fn migrate(plan: &mut toml::de::DeTable<'_>) {
        crate::migrate::plan::migrate(plan);
    }

    fn read(plan: &Fields<'_, '_>) -> Result<Self, PlanError> {
        let directory: String = plan.optional("folder")?.unwrap_or_else(|| ".".to_owned());
        let text: String = plan.required("system", None)?;
        let spot = plan.spot("system").expect("it was just read");
        Self::parse_for_plan(&text, &directory).map_err(|error| {
            let place = error.place;
            let problem = error.problem;
            spot.error(Problem::Conflict(format!("the system file in this plan, {place}: {problem}")))
        })
    }

    /// Returns the scenarios that this file adds to `faults`: its own, one for each admin table that random plans run,
    /// and `upgrade-rollback` if a node can upgrade.
    fn scenarios(&self) -> Vec<String> {
        let admins = self.operator.admins.iter().filter(|admin| admin.is_in_random_plans);
        let mut scenarios: Vec<String> = admins.map(|admin| admin.name.clone()).collect();
        if self.nodes.iter().any(|node| node.upgrade.is_some()) {
            scenarios.push(operator::UPGRADE_SCENARIO.to_owned());
        }
        scenarios.retain(|name| self.named_scenario(name).is_none());
        self.named_scenarios.iter().map(|scenario| scenario.name.clone()).chain(scenarios).collect()
    }

    /// Rejects a plan whose steps name a machine, role, table or call that does not exist.
    fn check_steps(&self, steps: &[Fields<'_, '_>]) -> Result<(), PlanError> {
        if let Some(step) = steps.first()
            && self.standalone_test().is_some()
        {
            return Err(step.error(Problem::Conflict("steps need a system; a test alone has only knobs".to_owned())));
        }

        let operator = &self.operator;
        let mut targets = self.nodes();
        targets.extend(operator.roles.iter().map(|(name, _)| name.clone()));
        targets.extend(
            [operator::SAME, operator::FAULTED, operator::OTHERS, operator::REPORTER, operator::PREVIOUS]
                .map(str::to_owned),
        );
        targets.extend(operator::BUSIEST_TARGETS.map(str::to_owned));
        let admin_names: Vec<&str> = operator.admins.iter().map(|admin| admin.name.as_str()).collect();

        for step in steps {
            let is_negated =
                |text: &str| text.strip_prefix(operator::NOT).is_some_and(|name| targets.iter().any(|it| it == name));
            if let Some(node) = step.spot("node").filter(|node| !node.text("").is_ok_and(is_negated)) {
                node.word("node", &targets)?;
            }
            let Some(kind) = step.spot("do") else { continue };
            require_table_for_step(&kind, operator)?;
            if kind.text("") == Ok("admin")
                && let Some(name) = step.spot("name")
            {
                name.word("admin table", &admin_names)?;
            }
        }
        calls::validate_steps(steps)?;
        failpoints::validate_steps(steps)?;
        function_steps::validate_steps(steps)
    }

    fn with_paths(&self, path: Option<&Path>, upgrade: Option<&Path>) -> Result<Self, String> {
        paths::append_table(self, path, upgrade).map_err(|error| error.to_string())
    }

    fn renewed(&self, path: Option<&Path>, upgrade: Option<&Path>) -> Result<Self, String> {
        self.require_current_build()?;
        repin::to_current(self, path, upgrade).map_err(|error| error.to_string())
    }

    fn outdated(&self) -> Vec<String> {
        let shell_changes = self.shell().map(test::Shell::changed_variable_messages).unwrap_or_default();
        [repin::outdated_image_messages(self), secrets::changed_variable_messages(self), shell_changes].concat()
    }

    fn require_current_build(&self) -> Result<(), String> {
        stale::require_current_binaries(self).map_err(|error| error.to_string())
    }

    fn in_folder(&self, directory: &Path) -> Option<Self> {
        let mut moved = self.clone();
        moved.directory = directory.to_string_lossy().into_owned();
        Some(moved)
    }

    fn surroundings(&self) -> Option<(&'static str, String)> {
        project_files::listing_for_workers(&self.text, Path::new(&self.directory))
    }

    fn other_choices(&self, picked: &Self) -> Vec<(String, Vec<Self>)> {
        choices::alternatives(self, picked)
    }

    fn with_choices_of(&self, other: &Self) -> Self {
        let (system, _differences) = choices::carry_over(self, other);
        system
    }

    /// Writes the TOML value for the plan's key `folder` or `system`. It writes nothing for the default directory.
    fn write(&self, key: &str, out: &mut String) {
        match key {
            "folder" if self.directory != "." => quote(&self.directory, out),
            "system" if fits_literal_string(&self.text) => {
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
        self.nodes().into_iter().chain(self.client_names()).collect()
    }

    /// Returns the text by which a campaign recognises its system file. It already covers the digests of the images and
    /// the outlines of compose variables. The `[shell]` table is left out, because the shards of a campaign run in
    /// different shells.
    fn identity(&self) -> String {
        test::without_shell_table(&self.text)
    }

    fn known_failures(&self) -> Vec<String> {
        self.known.iter().map(|entry| entry.text().to_owned()).collect()
    }

    fn known_entries(&self) -> Vec<KnownEntry> {
        self.known.clone()
    }

    fn field_values(&self, fact: &str, field: &str) -> Option<Vec<String>> {
        super::field_values::possible_values(self, fact, field)
    }
}

/// Whether `text` can be written unescaped as a TOML multi-line literal string, which keeps a plan readable.
fn fits_literal_string(text: &str) -> bool {
    let needs_no_escape = |c: char| c == '\n' || c == '\t' || !c.is_control();
    !text.contains("'''") && !text.ends_with('\'') && text.chars().all(needs_no_escape)
}

/// Rejects a plan step that needs `[workload.operations]` or an invariant with `survives`, if the system file lacks it.
/// `kind` is the step's `do` key.
fn require_table_for_step(kind: &Spot<'_, '_>, operator: &operator::Operator) -> Result<(), PlanError> {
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
