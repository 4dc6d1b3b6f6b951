//! Moves a kept plan to a changed system file, and says what differs.
//!
//! Everything is matched by its name and its value, never by its position or its spelling.

use harness::Plan;

use crate::spec::{Installed, SystemFile, choices, flat, knobs, workloads};

/// The last parts of the keys whose values decide which plans the seeds give, and how hard their clients work.
const OF_DRAWS: [&str; 20] = [
    "time",
    "faults",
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
    "holds",
    "damage",
    "machines",
    "generate",
    "learn",
    "avoid",
];

/// The tables in which the names of the entries decide which plans the seeds give.
const NAMED: [&str; 4] = ["node", "admin", "workload", "role"];

/// Returns the plan with the system file, and a sentence for each difference.
pub fn moved(plan: &Plan<Installed>, file: &SystemFile) -> (Plan<Installed>, Vec<String>) {
    let (setup, mut differences) = choices::of_plan(file, &plan.setup);
    let [old, new] = [&plan.setup, &setup].map(|file| {
        // Reenact has added these tables.
        let mut keys = flat::of(&file.text);
        keys.retain(|key, _| !key.starts_with("shell.") && !key.starts_with("baseline."));
        keys
    });
    for (key, value) in &old {
        match new.get(key) {
            None => differences.push(format!("the system file no longer has `{key}`")),
            Some(now) if now != value => differences.push(format!("`{key}` differs from that of the plan")),
            Some(_) => {}
        }
    }
    differences.extend(new.keys().filter(|key| !old.contains_key(*key)).map(|key| format!("`{key}` is new")));
    let mut moved = Plan { setup, ..plan.clone() };
    // The knob has the position of the workload, which another workload may now have.
    let after = moved.setup.clone();
    let drawn = workloads::drawn(plan).map(|table| table.kind);
    let position = after.workload_tables.iter().position(|table| Some(table.kind) == drawn);
    match position {
        Some(position) if after.workload_tables.len() > 1 => moved.knobs.set(knobs::WORKLOAD, position as u64 + 1),
        None if drawn.is_none() && !after.workload_tables.is_empty() => moved.knobs.set(knobs::ONLY_KEYS, true),
        _ => {}
    }
    (moved, differences)
}

/// Returns the parts of a system file that decide which plans the seeds give, as text.
pub fn draws(file: &SystemFile) -> String {
    let line = |(key, value): (String, String)| {
        let parts: Vec<&str> = key.split('.').collect();
        match parts[..] {
            ["choices", _] => Some(format!("{key} = {value}")),
            [_, last] | [_, _, last] if OF_DRAWS.contains(&last) => Some(format!("{key} = {value}")),
            ["workload", _, "files"] => Some(format!("{key} = {value}")),
            [table, name, "upgrade"] => Some(format!("{table}.{name}.upgrade")),
            [table, name, ..] if NAMED.contains(&table) => Some(format!("{table}.{name}")),
            ["client", operation @ ("write" | "read" | "remove" | "cas" | "command")] => Some(operation.to_owned()),
            _ => None,
        }
    };
    let lines: std::collections::BTreeSet<String> = flat::of(&file.text).into_iter().filter_map(line).collect();
    Vec::from_iter(lines).join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "[choices]\nMODE = ['safe', 'fast']\n[node.db]\ncommand = 'serve'\n[run]\ntime = '5s'\n";
    const COUNTER: &str = "[workload.counter]\ncommand = 'c'\n";
    const SET: &str = "[workload.set]\ncommand = 's'\n";

    fn system(text: &str) -> SystemFile {
        SystemFile::parse(text, ".").expect("the file is valid")
    }

    #[test]
    fn a_choice_is_matched_by_its_value_and_each_difference_is_named() {
        let plan = Plan::<Installed>::new("faults", 1, system(&FILE.replace("['safe', 'fast']", "'fast'")));
        let respelt = FILE.replace("['safe', 'fast']", "[\"slow\", \"fast\"] # Modes").replace("'serve'", "\"serve\"");
        let (same, differences) = moved(&plan, &system(&respelt));
        assert!(same.setup.text.contains("MODE = \"fast\"") && differences.is_empty(), "{differences:?}");
        let (_, differences) = moved(&plan, &system(&FILE.replace(", 'fast'", "").replace("time", "recovery")));
        let expected = [
            "the system file no longer offers `MODE = fast`, so the plan takes `safe`",
            "`choices.MODE` differs from that of the plan",
            "the system file no longer has `run.time`",
            "`run.recovery` is new",
        ];
        assert_eq!(differences, expected);
    }

    #[test]
    fn a_plan_keeps_its_workload_if_the_file_gets_another() {
        for kept in [COUNTER, SET] {
            let before = system(&format!("{FILE}{kept}"));
            let kind = before.workload_tables[0].kind;
            for seed in 1..=8 {
                let plan = Plan::<Installed>::new("faults", seed, before.clone());
                let (plan, _) = moved(&plan, &system(&format!("{FILE}{COUNTER}{SET}")));
                assert_eq!(workloads::drawn(&plan).map(|table| table.kind), Some(kind));
            }
        }
    }

    #[test]
    fn only_the_keys_that_plans_depend_on_change_the_draws() {
        let is_alike = |text: &str| draws(&system(text)) == draws(&system(FILE));
        assert!(is_alike(&format!("# A comment\n{}known = ['lost']", FILE.replace("serve", "serve --sync"))));
        assert!(!is_alike(&FILE.replace("5s", "4s")) && !is_alike(&FILE.replace("'fast'", "'fast', 'slow'")));
        assert!(!is_alike(&format!("{FILE}{SET}")) && !is_alike(&format!("{FILE}faults = ['kill']")));
    }
}
