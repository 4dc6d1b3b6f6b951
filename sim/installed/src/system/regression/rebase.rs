//! Applies a saved plan to a changed system file, and reports how that file differs from the one in the plan.
//!
//! Settings, choices and workloads are matched by name and value, so reordering or reformatting the file makes no
//! difference.

use std::collections::{BTreeMap, BTreeSet};

use harness::Plan;

use crate::spec::{Installed, SystemFile, choices, flat, knobs, workloads};

/// The system file keys whose values affect which plan a seed generates, or how much load its clients produce. Each is
/// listed without its table, so `count` stands for both `client.count` and `node.NAME.count`.
const PLAN_GENERATION_KEYS: [&str; 26] = [
    "time",
    "faults",
    "with-faults",
    "without-faults",
    "at-most-out",
    "crates",
    "facts",
    "without",
    "disk",
    "rollback",
    "rolling",
    "delay",
    "count",
    "clients",
    "keys",
    "every",
    "value-size",
    "spare",
    "keep-up",
    "stores",
    "property",
    "damage",
    "machines",
    "generate",
    "learn",
    "avoid",
];

/// The system file tables in which adding, removing or renaming an entry, such as `[node.NAME]`, changes which plan a
/// seed generates.
const PLAN_GENERATION_TABLES: [&str; 5] = ["node", "admin", "workload", "role", "scenario"];

/// Returns a copy of a saved plan that uses `file` as its system file, and a sentence for each difference between the
/// two files. Where the new file allows it, the plan keeps its workload, and the values that it picked from the file's
/// lists of choices.
pub fn rebase_plan(plan: &Plan<Installed>, file: &SystemFile) -> (Plan<Installed>, Vec<String>) {
    // The plan of a single test case stays one.
    let rerun = plan.setup.test.as_ref().map(|test| &test.rerun).filter(|rerun| **rerun != Default::default());
    let narrowed = rerun.and_then(|rerun| file.with_rerun(rerun));
    let (setup, mut differences) = choices::carry_over(narrowed.as_ref().unwrap_or(file), &plan.setup);
    let mut old = user_settings(&plan.setup);
    let mut new = user_settings(&setup);
    // The same duration can be written in several ways, or left out.
    let [before, now] = [&plan.setup.limits, &setup.limits];
    for (key, is_same) in [("run.time", before.time == now.time), ("run.recovery", before.recovery == now.recovery)] {
        if is_same {
            old.remove(key);
            new.remove(key);
        }
    }
    for (key, old_value) in &old {
        match new.get(key) {
            None => differences.push(format!("the system file no longer has `{key}`")),
            Some(value) if value != old_value => differences.push(format!("`{key}` differs from that of the plan")),
            Some(_) => {}
        }
    }
    differences.extend(new.keys().filter(|key| !old.contains_key(*key)).map(|key| format!("`{key}` is new")));

    // A plan selects its workload by position, and the new file may list its workloads differently. So set the knobs
    // that pin the same workload, or none.
    let mut rebased = Plan { setup, ..plan.clone() };
    let old_workload = workloads::selected_table(plan).map(|table| table.kind);
    let workload_count = rebased.setup.workload_tables.len();
    match rebased.setup.workload_tables.iter().position(|table| Some(table.kind) == old_workload) {
        Some(position) if workload_count > 1 => rebased.knobs.set(knobs::WORKLOAD, position as u64 + 1),
        None if old_workload.is_none() && workload_count > 0 => rebased.knobs.set(knobs::ONLY_KEYS, true),
        _ => {}
    }
    (rebased, differences)
}

/// Returns a system file's values by dotted key, such as `run.time`, without the `[shell]` and `[baseline]` tables that
/// Reenact adds.
fn user_settings(file: &SystemFile) -> BTreeMap<String, String> {
    let mut settings = flat::flatten(&file.text);
    settings.retain(|key, _| !key.starts_with("shell.") && !key.starts_with("baseline."));
    settings
}

/// Returns, as sorted lines, the parts of a system file that determine which plan each seed generates. A failure rate
/// measured with one file applies to another only if this text is the same for both.
pub fn plan_generation_inputs(file: &SystemFile) -> String {
    let to_line = |(key, value): (String, String)| {
        let parts: Vec<&str> = key.split('.').collect();
        match parts[..] {
            // The values of these keys matter.
            ["choices", _] => Some(format!("{key} = {value}")),
            [_, last] | [_, _, last] if PLAN_GENERATION_KEYS.contains(&last) => Some(format!("{key} = {value}")),
            ["workload", _, "files"] => Some(format!("{key} = {value}")),
            // For these, it only matters that they exist.
            [table, name, "upgrade" | "older"] => Some(format!("{table}.{name}.upgrade")),
            [table, name, ..] if PLAN_GENERATION_TABLES.contains(&table) => Some(format!("{table}.{name}")),
            ["client", operation @ ("write" | "read" | "remove" | "cas" | "command")] => Some(operation.to_owned()),
            _ => None,
        }
    };
    let lines: BTreeSet<String> = flat::flatten(&file.text).into_iter().filter_map(to_line).collect();
    lines.into_iter().collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A minimal system file with one choice and one node.
    const FILE: &str = "[choices]\nMODE = ['safe', 'fast']\n[node.db]\ncommand = 'serve'\n[run]\ntime = '5s'\n";
    /// A workload table that tests append to [`FILE`].
    const COUNTER: &str = "[workload.counter]\ncommand = 'c'\n";
    /// A second workload table that tests append to [`FILE`].
    const SET: &str = "[workload.set]\ncommand = 's'\n";

    fn system(text: &str) -> SystemFile {
        SystemFile::parse(text, ".").expect("the file is valid")
    }

    #[test]
    fn rebase_matches_choices_by_value_and_reports_each_difference() {
        let plan = Plan::<Installed>::new("faults", 1, system(&FILE.replace("['safe', 'fast']", "'fast'")));
        let reformatted =
            FILE.replace("['safe', 'fast']", "[\"slow\", \"fast\"] # Modes").replace("'serve'", "\"serve\"");
        let (same, differences) = rebase_plan(&plan, &system(&reformatted));
        assert!(same.setup.text.contains("MODE = \"fast\"") && differences.is_empty(), "{differences:?}");
        let (_, differences) = rebase_plan(&plan, &system(&FILE.replace(", 'fast'", "").replace("time", "recovery")));
        let expected = [
            "the system file no longer offers `MODE = fast`, so the plan takes `safe`",
            "`choices.MODE` differs from that of the plan",
            "the system file no longer has `run.time`",
            "`run.recovery` is new",
        ];
        assert_eq!(differences, expected);
    }

    #[test]
    fn rebased_plan_keeps_its_workload_when_another_is_added() {
        for workload in [COUNTER, SET] {
            let before = system(&format!("{FILE}{workload}"));
            let kind = before.workload_tables[0].kind;
            for seed in 1..=8 {
                let plan = Plan::<Installed>::new("faults", seed, before.clone());
                let (plan, _) = rebase_plan(&plan, &system(&format!("{FILE}{COUNTER}{SET}")));
                assert_eq!(workloads::selected_table(&plan).map(|table| table.kind), Some(kind));
            }
        }
    }

    #[test]
    fn generation_inputs_change_only_with_keys_that_affect_plans() {
        let generates_same_plans =
            |text: &str| plan_generation_inputs(&system(text)) == plan_generation_inputs(&system(FILE));
        assert!(generates_same_plans(&format!(
            "# A comment\n{}known = ['lost']",
            FILE.replace("serve", "serve --sync")
        )));
        assert!(
            !generates_same_plans(&FILE.replace("5s", "4s"))
                && !generates_same_plans(&FILE.replace("'fast'", "'fast', 'slow'"))
        );
        assert!(
            !generates_same_plans(&format!("{FILE}{SET}"))
                && !generates_same_plans(&format!("{FILE}faults = ['kill']"))
        );
    }
}
