//! Tests the plans that the search grammar generates, and how scenarios and seeds take turns.

use std::collections::BTreeSet;

use crate::{
    folder::{Folder, SERVER},
    outcome::{
        Sign::{Explored, Fingerprint},
        expect,
    },
};

/// The plans of these seeds.
fn plans(folder: &Folder, seeds: impl Iterator<Item = u64>) -> Vec<String> {
    let plan = |seed: u64| folder.run(&["plan", "system.toml", "--seed", &seed.to_string()]);
    seeds.map(plan).inspect(|(status, text)| assert_eq!(*status, 0, "{text}")).map(|(_, text)| text).collect()
}

#[test]
fn the_default_seeds_try_each_kind_of_fault() {
    let kinds =
        "kill restart pause power-loss partition cut slow-link reset forget clock isolate stall hold failed-call";
    for admin in ["", "[admin.save]\ncommand = 'true'\n"] {
        let folder =
            Folder::new(&format!("{SERVER}count = 3\n{admin}[run]\ntime = '4s'\nwithout = ['aimed-faults']\n"));
        let all = plans(&folder, 1..=20).concat();
        for kind in kinds.split(' ') {
            assert!(all.contains(&format!("do = \"{kind}\"")), "no round has `{kind}`");
        }
        assert!(!all.contains("kill-process") && !all.contains("disk-fault"), "these come only on demand");
    }
}

#[test]
fn a_shard_with_every_seventh_seed_gets_several_families() {
    let folder = Folder::new(&format!("{SERVER}count = 3\n[run]\nwithout = ['aimed-faults']\n"));
    let has_rounds = plans(&folder, (100..170).step_by(7)).into_iter().map(|plan| plan.contains("do = \"await\""));
    assert_eq!(has_rounds.collect::<BTreeSet<bool>>().len(), 2);
}

#[test]
fn a_command_during_a_condition_shows_a_bug_that_needs_no_crash() {
    let system = |repair: &str| {
        let command = format!("timeout 0.3 /here/keeper get db-2 a || {repair}");
        let table = format!("[admin.check-peer]\nnode = 'db-1'\nlocal = true\ncommand = '{command}'\n");
        let server =
            "command = '(until [ -e evicted ]; do sleep 0.5; done; echo evicted) & exec /here/keeper serve log'";
        format!(
            "[node.db]\ncount = 2\n{server}\n{table}[run]\ntime = '8s'\nfaults = ['partition']\nalarms = ['evicted']\n"
        )
    };
    let run = |repair| {
        Folder::new(&system(repair)).outcome(&["run", "system.toml", "faults", "--seeds", "1..6", "--fail-fast"])
    };
    expect(run("touch evicted"), 1, &[Fingerprint("no-alarms/")]);
    expect(run("true"), 0, &[Explored("pair", "")]);
}

#[test]
fn a_system_with_many_tables_gets_more_plans_with_short_rounds() {
    let crash_plans = |tables: usize| {
        let tables: String = (0..tables).map(|number| format!("[admin.t{number}]\ncommand = 'true'\n")).collect();
        let folder = Folder::new(&format!("{SERVER}{tables}[run]\ntime = '2s'\nfaults = ['kill']\n"));
        // Long rounds allow more operations.
        plans(&folder, 1..=6).iter().filter(|plan| plan.contains("\"load\" = 3 ")).count()
    };
    assert_eq!([7, 8].map(crash_plans), [2, 4]);
}

#[test]
fn scenarios_take_turns() {
    let tables =
        "[admin.first]\nlocal = true\ncommand = 'true'\n[admin.second]\nlocal = true\ncommand = 'echo broken >> out'\n";
    let server = "[node.db]\nlogs = ['out']\nfiles.out = ''\ncommand = '/here/keeper serve log'\n";
    let folder = Folder::new(&format!("{server}{tables}[run]\ntime = '2s'\nfaults = []\nalarms = ['broken']\n"));
    let found = expect(folder.line("run system.toml --fail-fast --jobs 1"), 1, &[]);
    assert!(found.run()["seed"] == "1" && found.json["runs"].as_u64().is_some_and(|runs| runs <= 2), "{found}");
}
