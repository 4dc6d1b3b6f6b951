//! Checks that plans have similar, small costs, and that the search goes broad before it repeats itself.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::{
    folder::{CLIENT, Folder},
    outcome::{
        Outcome,
        Sign::{Cause, Explored, Is, Met, Not, Quotes, Subject},
        expect, items,
    },
};

/// Two machines that change files when they start and stop, so that each situation has points.
const CLUSTER: &str = "[node.db]\ncommand = 'exec /here/keeper serve log'\n\
    [node.peer]\nstores = 'nothing'\nready = 'true'\n\
    command = 'touch a; mv a b; trap \"touch c; rm c; exit\" TERM; sleep 1d & wait'\n";

const UNPAUSABLE_CLIENT: &str = "[client]\ncommand = './keeper work'\ndump = './keeper dump db'\n[run]\ntime = '8s'\n";

fn without_calm_period(plan: &str) -> String {
    let Some((before, after)) = plan.split_once("\"calm-calls\" = ") else { return plan.to_owned() };
    format!("{before}\"calm-calls\" = 0{}", after.trim_start_matches(|digit: char| digit.is_ascii_digit()))
}

fn plan(folder: &Folder, seed: u64) -> String {
    expect(folder.line(&format!("plan system.toml --seed {seed}")), 0, &[]).text
}

/// Returns the value of a key in a step's line.
fn field<'a>(step: &'a str, key: &str) -> &'a str {
    step.split(&format!(" {key} = ")).nth(1).unwrap().split([',', ' ']).next().unwrap().trim_matches('"')
}

/// Returns the coverage of crash points, by situation.
fn crash_points(found: &Outcome) -> Vec<&Value> {
    let kind = items(&found.json["explored"]).find(|kind| kind["kind"] == "crash point").unwrap();
    kind["situations"].as_object().unwrap().values().collect()
}

#[test]
fn the_first_plans_are_cheap() {
    let folder = Folder::new(&format!("{CLUSTER}{}", CLIENT.replace("10s", "8s")));
    // Each text shows that the seed still has its family. The limits are about one and a half times today's costs.
    for (seed, text, events_max) in [(1, "\"time\"", 40_000), (3, "file-renamed", 75_000)] {
        assert_cheap(&folder, seed, text, events_max);
    }
}

#[test]
fn a_calm_period_costs_no_more_than_a_cheap_plan() {
    let folder = Folder::new(&format!("{CLUSTER}{}", CLIENT.replace("10s", "8s")));
    let calm = plan(&folder, 1);
    let [with, without] = [calm.clone(), without_calm_period(&calm)].map(|plan| {
        folder.write("target/plan.toml", &plan);
        expect(folder.line("replay target/plan.toml"), 0, &[]).run()["events"].as_u64().unwrap()
    });
    assert!((without + 1..=without + 45_000).contains(&with), "{with} events, and {without} without it");
}

#[test]
#[ignore = "night: it runs a plan of each family"]
fn no_other_family_has_expensive_plans() {
    let folder = Folder::new(&format!("{CLUSTER}{}", CLIENT.replace("10s", "8s")));
    for (seed, text, events_max) in
        [(2, "busiest", 60_000), (4, "await", 55_000), (11, "sweep", 40_000), (13, "\"hold\"", 75_000)]
    {
        assert_cheap(&folder, seed, text, events_max);
    }
    // Damage needs three machines with data.
    let caches =
        "[node.cache]\ncount = 2\nsetup = 'echo intact > spare'\ncommand = '/here/keeper relay db'\ndamage = ['spare']";
    let folder = Folder::new(&format!(
        "[node.db]\ncommand = 'exec /here/keeper serve log'\n{caches}{}",
        CLIENT.replace("10s", "8s").replace("[client]", "[client]\nroutes = true")
    ));
    for (seed, text, events_max) in [(5, "failed-call", 90_000), (45, "\"damage\"", 45_000), (180, "\"fill\"", 210_000)]
    {
        assert_cheap(&folder, seed, text, events_max);
    }
}

#[test]
fn a_procedure_follows_another_table_in_the_focus() {
    assert_pairs_in_focus(8, 1);
}

#[test]
#[ignore = "night: it counts the plans of many seeds"]
fn a_procedure_often_follows_another_table_in_the_focus() {
    assert_pairs_in_focus(30, 7);
}

/// Demands that at least `pairs` of 60 plans begin with the two tables in the focus.
fn assert_pairs_in_focus(tables: usize, pairs: usize) {
    let repair = "[admin.repair]\nsteps = [{ do = 'run', local = true, command = 'touch a; mv a b' }]\n";
    let folder = Folder::new(&format!("{CLUSTER}{repair}{}{CLIENT}", idle_tables(tables)));
    let has_pair = |seed: &u64| {
        let plan =
            expect(folder.line(&format!("plan system.toml --seed {seed} --focus repair --focus other7")), 0, &[]);
        tables_in(&plan.text).starts_with(&["other7", "repair"])
    };
    assert_eq!((1..=60).filter(has_pair).take(pairs).count(), pairs);
}

fn idle_tables(count: usize) -> String {
    (0..count).map(|number| format!("[admin.other{number}]\ncommand = 'true'\n")).collect()
}

fn tables_in(plan: &str) -> Vec<&str> {
    plan.lines().filter(|line| line.contains("do = \"admin\"")).map(|step| field(step, "name")).collect()
}

#[test]
fn two_tours_run_each_pair_of_tables_in_both_orders() {
    assert_tours_cover_pairs(CLIENT);
}

#[test]
fn tours_also_run_with_a_client_that_cannot_pause() {
    assert_tours_cover_pairs(UNPAUSABLE_CLIENT);
}

fn assert_tours_cover_pairs(client: &str) {
    let tables = "[node.db]\ncommand = 'exec /here/keeper serve log'\n\
        [admin.export]\nlocal = true\ncommand = 'touch lock'\n\
        [admin.repair]\nsteps = [{ do = 'check', local = true, command = 'test ! -e lock' }]\n\
        [admin.unused]\ndrawn = false\ncommand = 'true'\n";
    let folder = Folder::new(&format!("{tables}{}{client}", idle_tables(10)));
    // The seeds 10 and 12 aim at the commands and at the procedure.
    let plans = [8, 22, 34].map(|seed| plan(&folder, seed));
    let [first, second, third] = plans.each_ref().map(|plan| tables_in(plan));
    assert_eq!(BTreeSet::from_iter(&first).len(), 12, "{first:?}");
    assert!(first.iter().rev().eq(&second), "{first:?} {second:?}");
    assert!(third != first && third != second, "{third:?}");

    for (plan, order) in plans.iter().zip([first, second]) {
        folder.write("target/plan.toml", plan);
        let replay = folder.line("replay target/plan.toml");
        match order.into_iter().find(|name| !name.starts_with("other")) {
            Some("export") => expect(replay, 1, &[Cause("check-fails/repair")]),
            _ => expect(replay, 0, &[]),
        };
    }
}

#[test]
fn a_tour_sees_damage_that_its_next_table_repairs() {
    let system = format!(
        "[node.db]\ncommand = 'exec /here/keeper serve log'\nrestart = 'always'\n\
         [admin.spoil]\nsteps = [{{ do = 'run', local = true, command = 'touch spoilt' }}]\n\
         [invariant.intact]\nlocal = true\ncommand = 'test ! -e spoilt'\n{}{CLIENT}",
        idle_tables(8).replace("'true'", "'rm -f spoilt'\nlocal = true")
    );
    let folder = Folder::new(&system);
    let tour = plan(&folder, 8);
    assert!(tables_in(&tour)[..8].contains(&"spoil"), "{tour}");
    let found = expect(folder.line("run system.toml faults --seed 8"), 1, &[Cause("intact")]);

    let confirm = format!("confirm {} --system system.toml --runs 7", found.run()["plan"].as_str().unwrap());
    expect(folder.line(&confirm), 1, &[Is("/answer", "not-fixed")]);
    folder.write("system.toml", &system.replace("touch spoilt", "touch harmless"));
    expect(folder.line("run system.toml faults --seed 8"), 0, &[Met(&["admin", "spoil"])]);
}

#[test]
fn a_tour_that_runs_out_of_time_does_not_count_its_last_table_as_tested() {
    let folder = Folder::new(&format!(
        "[node.db]\ncommand = 'exec /here/keeper serve log'\n{}{UNPAUSABLE_CLIENT}",
        idle_tables(8).replace("true", "sleep 4")
    ));
    let tour = plan(&folder, 8);
    let tables = tables_in(&tour);
    let found = folder.line("run system.toml faults --seed 8");
    expect(found, 0, &[Met(&["admin", tables[0]]), Not(&Met(&["admin", tables[7]]))]);
}

#[test]
fn a_tour_has_a_limit_and_can_be_turned_off() {
    let system = format!("[node.db]\ncommand = 'exec /here/keeper serve log'\n{}{CLIENT}", idle_tables(30));
    assert_eq!(tables_in(&plan(&Folder::new(&system), 8)).len(), 24);
    let folder = Folder::new(&format!("{system}without = ['rounds', 'crash-points', 'holds']\n"));
    // The one long plan is no tour: it owes the declared commands a run each.
    let long: Vec<_> =
        (1..=12).map(|seed| (seed, tables_in(&plan(&folder, seed)).len())).filter(|it| it.1 >= 8).collect();
    assert_eq!(long, [(10, 30)]);
}

#[test]
fn a_rising_number_is_queried_during_an_admin_command_that_writes_like_a_client() {
    let tables = "[node.db]\ncommand = 'exec /here/keeper serve log'\n\
        [admin.fill]\ncommand = 'for n in 1 2 3 4 5 6; do ./keeper set db other $n; done'\n\
        [invariant.size]\nlocal = true\nproperty = 'never-falls'\ncommand = 'wc -l < log'\n";
    let folder = Folder::new(&format!("{tables}{CLIENT}"));
    let queries_during_command = |seed| {
        let plan = expect(folder.line(&format!("plan system.toml --seed {seed} --focus fill")), 0, &[]).text;
        Vec::from_iter(plan.lines()).windows(3).any(|steps| {
            let waits_and_asks = steps[1].contains(" on = ") && steps[1].contains("\"ask\"");
            steps[0].contains("\"fill\"") && waits_and_asks && steps[2].contains(" nth = ")
        })
    };
    assert!((1..=12).any(queries_during_command));
}

fn assert_cheap(folder: &Folder, seed: u64, text: &str, events_max: u64) {
    let plan = plan(folder, seed);
    assert!(plan.contains(text), "{plan}");
    // A calm period has a limit of its own.
    folder.write("target/plan.toml", &without_calm_period(&plan));
    let found = expect(folder.line("replay target/plan.toml"), 0, &[]);
    let [events, time_ns] = ["events", "time_ns"].map(|field| found.run()[field].as_u64().unwrap());
    assert!(events <= events_max, "seed {seed} has {events} events");
    // The checks after the faults take about 20 of these seconds.
    assert!(time_ns < 80_000_000_000, "seed {seed} takes {time_ns} simulated nanoseconds");
}

#[test]
fn the_first_seeds_bring_each_kind_of_fault_to_each_situation() {
    let folder = Folder::new(&format!("{CLUSTER}[run]\nfaults = ['kill', 'restart', 'hold', 'failed-call']\n"));
    // Maps an aimed fault and the step that starts its situation to their first seed.
    let mut first_seeds = BTreeMap::new();
    for seed in 1..=35 {
        let plan = plan(&folder, seed);
        let steps: Vec<&str> = plan.lines().filter(|line| line.contains(" do = ")).collect();
        for step in steps.iter().filter(|step| step.contains(" on = ")) {
            let start = steps[field(step, "after").parse::<usize>().unwrap() - 1];
            first_seeds.entry(format!("{} after {}", field(step, "do"), field(start, "do"))).or_insert(seed);
        }
    }
    // These steps begin a start, a clean stop, and a machine's return.
    for (fault, seeds_max) in [("kill", [3, 3, 5]), ("hold", [15, 15, 35]), ("failed-call", [20, 20, 35])] {
        for (start, seed_max) in ["kill", "restart", "heal"].into_iter().zip(seeds_max) {
            let first = first_seeds.get(&format!("{fault} after {start}"));
            assert!(first.is_some_and(|seed| *seed <= seed_max), "{first_seeds:?}");
        }
    }
}

#[test]
#[ignore = "night: it injects faults at many crash points"]
fn every_crash_point_gets_a_fault_before_any_gets_its_third() {
    let start = "for name in a b c d e f g h i j k l; do mkdir -p $name; touch $name/new; mv $name/new $name/old; done";
    let folder = Folder::new(&format!(
        "[node.db]\ncommand = '{start}; exec /here/keeper serve log'\n\
         [admin.one]\nlocal = true\ncommand = 'rm -f x; touch x; rm x'\n\
         [admin.two]\nlocal = true\ncommand = 'rm -f y; touch y; rm y'\n[run]\nfaults = ['kill']\n"
    ));
    let found = expect(folder.line("run system.toml --seeds 2..4"), 0, &[Explored("crash point", "start")]);
    for situation in crash_points(&found) {
        let hit = situation["hit"].as_object().unwrap();
        assert_eq!(situation["total"], hit.len() + items(&situation["never_came"]).count(), "{situation}");
        assert!(hit.values().all(|ways| ways["kill of one"].as_u64().unwrap() <= 2), "{situation}");
    }
}

#[test]
#[ignore = "night: it runs many seeds"]
fn a_procedure_repeats_no_crash_point_while_another_has_untried_ones() {
    let procedure = |name, directories| {
        format!(
            "[admin.{name}]\nsteps = [{{ do = 'run', local = true, \
             command = 'for name in {directories}; do mkdir -p $name; touch $name/new; mv $name/new $name/old; done' }}]\n"
        )
    };
    let tables = procedure("short", "own")
        + &procedure("long", "a b c d e f g h i j k l m n o p q r s t u v w x y z")
        + "[admin.tool]\nlocal = true\n\
           command = 'for name in A B C D E F G H I J K L M N O P Q R S T U V W X Y Z; do \
           mkdir -p $name; touch $name/new; mv $name/new $name/old; done'\n";
    let folder =
        Folder::new(&format!("[node.db]\ncommand = 'exec /here/keeper serve log'\n{tables}[run]\nfaults = ['kill']"));
    let found =
        expect(folder.line("run system.toml short --seeds 2..20"), 0, &[Explored("crash point", "admin short")]);
    // Its own scenario and `faults` each try the command's points.
    assert!(!found.has(Explored("crash point", "admin tool")), "{found}");
    for situation in crash_points(&found) {
        assert!(situation["hit"].as_object().unwrap().values().all(|ways| ways["kill of one"] == 1), "{situation}");
    }
}

#[test]
fn crashes_reach_each_file_operation_of_a_command_that_works_once() {
    let run = |replace: &str| {
        Folder::new(&format!(
            "[node.pc]\nsetup = 'touch 1 2 3 4 5 6 7 8; sync'\ncommand = 'exec sleep 1d'\nready = 'true'\n\
             [admin.tool]\nlocal = true\ncommand = '''[ -e done ] && exit; for name in 1 2 3 4 5 6 7 8; do \
             cp $name $name.new || exit; {replace} mv $name.new $name; done; touch done'''\n\
             [run]\nfaults = ['kill']\nrecovery = '2s'\n"
        ))
        .line("run system.toml tool --seeds 2..8 --fail-fast")
    };
    expect(run("[ $name != 6 ] || mv 6 9;"), 1, &[Quotes("No such file")]);
    expect(run(""), 0, &[Explored("crash point", "admin tool")]);
}

#[test]
fn crashes_reach_each_file_operation_of_a_command_that_resumes() {
    // The fifth rename leaves a letter in `in-0`, which the next call removes.
    let folder = Folder::new(
        "[node.pc]\nsetup = 'touch new-1 new-2 new-3 new-4 new-6 new-7; echo a > new-5; sync'\n\
         command = 'exec sleep 1d'\nready = 'true'\n\
         [admin.tool]\nlocal = true\ncommand = 'rm -f in-0; for old in $(ls | grep new); do new=in-${old#*-}; \
         [ -s $old ] && mv $old in-0 && old=in-0; mv $old $new; done'\n\
         [invariant.kept]\nlocal = true\ncommand = 'grep -qs a new-* in-*'\n\
         [run]\nfaults = ['kill']\nrecovery = '2s'\n",
    );
    expect(folder.line("run system.toml tool --seed 3"), 1, &[Subject("kept")]);
}
