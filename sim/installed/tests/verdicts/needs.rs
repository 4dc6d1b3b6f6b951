//! Checks that a pass counts only if it met the conditions of the plan's original failure, in `replay`, `confirm` and a
//! corpus.

use std::fs;

use crate::{
    folder::Folder,
    image,
    outcome::{
        AS_RECORDED,
        Sign::{All, Class, Doubt, Excuse, Idle, InCorpus, Is, Lacked, Passed, Prints, Quotes, Says},
        expect,
    },
    wording,
};

/// A server that runs the script `recover` at each start but the first.
const SERVER: &str = "[node.db]\ncommand = 'mkdir began || . /here/recover; exec sleep 1d'\n\
    [run]\ntime = '2s'\nfaults = ['kill']\nwithout = ['aimed-faults']\n";

const ENDS: &str = "echo cannot recover; exit 1";

/// A folder in which `target/kept` has the first failure of this script.
fn with_failure(system: &str, recover: &str, first_seed: u64) -> Folder {
    let folder = Folder::new(system);
    folder.write("recover", recover);
    let line = format!("run system.toml --seeds {first_seed}..200 --fail-fast --jobs 1 --out target/kept");
    expect(folder.line(&line), 1, &[]);
    folder.accept_weak(kept_plan(&folder));
    folder
}

fn kept_plan(folder: &Folder) -> String {
    let files = fs::read_dir(folder.path("target/kept")).unwrap().map(|entry| entry.unwrap().path());
    files.map(|path| path.display().to_string()).find(|path| path.ends_with(".toml")).expect("the plan is kept")
}

#[test]
fn a_regression_test_runs_the_seed_of_its_failure() {
    let recover = format!("/here/keeper one-in 40 && {{ {ENDS}; }}");
    let folder = with_failure(SERVER, &recover, 100);
    let plan = kept_plan(&folder);
    let passes = |seed: &u64| folder.line(&format!("replay {plan} --seeds {seed}")).status == 0;
    let seed = (1..9).find(passes).expect("the bug is rare");
    let line = format!("replay target/kept --system system.toml --seeds {seed}..{seed}");
    let found = expect(folder.line(&line), 1, &[]);
    assert_eq!([found.count("crash"), found.count("pass")], [1, 1], "{found}");
    folder.write("recover", "");
    expect(folder.line(&line), 0, &[Passed(2)]);
}

#[test]
fn a_pass_proves_nothing_with_another_choice_or_a_new_excuse() {
    let system = format!("{SERVER}[choices]\nMODE = ['fast']\n");
    let once = format!("[ $MODE = safe ] || ! mkdir again || {{ {ENDS}; }}");
    let folder = with_failure(&system, &once, 1);
    let confirm = format!("confirm {} --system system.toml --runs 7", kept_plan(&folder));
    for (from, to, lack) in [
        ("['fast']", "['safe']", Lacked(&["choice", "MODE"])),
        ("[run]", "restart = 'always'\n[run]", All(&[Doubt("hidden"), Excuse(&["restart", "db"])])),
    ] {
        folder.write("system.toml", &system.replace(from, to));
        expect(folder.line("replay target/kept --system system.toml"), 3, &[lack]);
        expect(folder.line(&confirm), 3, &[lack]);
    }
    folder.write("system.toml", &system.replace("['fast']", "[\"safe\", \"fast\"] # Modes").replace("'2s'", "'1ms'"));
    // The plan keeps its own choice and its own time.
    expect(folder.line("replay target/kept --system system.toml"), 1, &[Quotes("cannot recover")]);
}

#[test]
fn a_variable_of_the_client_may_become_literal_but_must_keep_its_value() {
    let server = SERVER.replace("sleep 1d", "/here/keeper serve log");
    let client = "[client]\nwrite = './keeper set db $KEY $VALUE'\nread = './keeper get db $KEY'\n";
    let system = |table: &str| format!("{server}{client}{table}\n");
    let folder = with_failure(&system("env = { MODE = 'a' }"), ENDS, 1);
    let lack = Lacked(&["setting", "client.env.MODE"]);
    folder.write("recover", "");
    for (table, is_changed) in [("literal-env = { MODE = 'a' }", false), ("literal-env = { MODE = 'b' }", true)] {
        folder.write("system.toml", &system(table));
        let found = folder.line("replay target/kept --system system.toml --seeds 1");
        assert_eq!(found.has(lack), is_changed, "{found}");
    }
}

#[test]
fn the_passes_of_other_seeds_do_not_make_up_for_an_excused_failure() {
    let recover = "/here/keeper one-in 2 && mkdir again && { echo cannot recover; exit 1; }";
    let folder = with_failure(SERVER, recover, 1);
    let plan = kept_plan(&folder);
    let known = format!("{SERVER}known = ['cannot recover']");
    let restarts = SERVER.replace("[run]", "restart = 'always'\n[run]");
    for (system, message) in [(restarts, "recover"), (known, "recover the log")] {
        folder.write("system.toml", &system);
        folder.write("recover", &recover.replace("recover", message));
        expect(folder.line("replay target/kept --system system.toml --seeds 1..12"), 3, &[Doubt("hidden")]);
        expect(folder.line(&format!("confirm {plan} --system system.toml")), 3, &[Is("/answer", "may-be-hidden")]);
    }
}

#[test]
fn a_step_that_waits_for_a_quoted_line_is_needed_only_if_the_failure_needs_it() {
    let kill = "{ at = '100ms', do = 'kill', node = 'db', down = '10ms' }";
    let waits = "{ on = { fact = 'log', line = 'cannot *' }, within = '1s', do = 'kill', node = 'db', down = '10ms' }";
    let needs_second_kill =
        "mkdir busy 2>&-; s=$?; echo cannot find the mark; [ $s = 0 ] || exit 1; sleep 0.2; rmdir busy";
    for (recover, later, status) in
        [(ENDS, "", 0), (needs_second_kill, &needs_second_kill.replace("cannot", "fail to"), 3)]
    {
        let folder = Folder::new(SERVER);
        folder.write("recover", recover);
        folder.write_plan(SERVER, &format!("{kill}, {waits}"));
        expect(folder.line("fuzz --plan plan.toml --seeds 1..1 --no-shrink --corpus target/c"), 1, &[]);
        let failure = fs::read_dir(folder.path("target/c/failures")).unwrap().next().unwrap().unwrap().path();
        folder.accept_weak(failure.join("original.toml"));
        folder.write("recover", later);
        let line = format!("replay {} --system system.toml", failure.join("original.toml").display());
        expect(folder.line(&line), status, &[]);
    }
}

#[test]
fn a_pass_needs_the_event_of_an_await_only_if_the_failure_had_it() {
    let steps = "{ at = '100ms', do = 'kill', node = 'db', down = '10ms' }, \
                 { after = 1, on = { fact = 'log', line = 'replaying' }, within = '1s', do = 'await' }, \
                 { after = 2, do = 'kill', node = 'db', down = '10ms' }";
    let window =
        |line: &str, time: &str| format!("mkdir busy 2>&- || {{ {ENDS}; }}; echo {line}; sleep {time}; rmdir busy");
    for (recover, later, status) in [
        (window("replaying", "0.2"), window("reading", "0.2"), 3),
        (window("replaying", "0.2"), "echo replaying".to_owned(), 0),
        (window("reading", "1.5"), String::new(), 0),
    ] {
        let folder = Folder::new(SERVER);
        folder.write("recover", &recover);
        folder.write_plan(SERVER, steps);
        expect(folder.line("fuzz --plan plan.toml --seeds 1..1 --no-shrink --corpus target/c"), 1, &[]);
        let failure = fs::read_dir(folder.path("target/c/failures")).unwrap().next().unwrap().unwrap().path();
        folder.accept_weak(failure.join("original.toml"));
        folder.write("recover", &later);
        let line = format!("replay {} --system system.toml", failure.join("original.toml").display());
        expect(folder.line(&line), status, if status == 3 { &[Class("unarmed"), Idle(2)] } else { &[] });
    }
}

#[test]
fn a_pass_needs_the_machine_that_has_failed_and_no_other() {
    let worker = "[node.worker]\ncommand = 'sleep 3; . /here/job; exec sleep 1d'\n";
    let folder = Folder::new("");
    folder.write("job", "echo bad job; exit 1");
    folder.write("recover", "");
    folder.write_plan(&format!("{worker}{SERVER}"), "{ at = '1ms', do = 'kill', node = 'db' }");
    expect(folder.line("shrink plan.toml -o small.toml"), 0, &[]);
    folder.accept_weak("small.toml");
    folder.write("system.toml", SERVER);
    expect(folder.line("replay small.toml --system system.toml"), 3, &[Lacked(&["machine", "worker"])]);
    folder.write("job", "");
    let cron = "[node.cron]\ncommand = 'sleep 3; mkdir ran && exit 1; exec sleep 1d'\nrestart = 'always'\n";
    folder.write("system.toml", &format!("{cron}{worker}{SERVER}"));
    expect(folder.line("replay small.toml --system system.toml"), 0, &[Excuse(&["restart", "cron"])]);
}

#[test]
fn each_plan_of_a_campaign_and_each_source_of_a_merge_must_prove_something() {
    let folder = Folder::new(SERVER);
    let kill = "{ at = '100ms', do = 'kill', node = 'db', down = '10ms' }";
    let waits = "{ on = { fact = 'log', line = 'recovering' }, within = '1s', do = 'kill', node = 'db' }";
    folder.write("recover", &format!("! mkdir busy && {{ {ENDS}; }}; echo recovering; sleep 0.2; rmdir busy"));
    folder.write_plan(SERVER, &format!("{kill}, {waits}"));
    expect(folder.line("shrink plan.toml -o small.toml"), 0, &[]);
    let fuzz = |more: &str| folder.line(&format!("fuzz --seeds 1..4 --no-shrink --corpus target/{more}"));
    let merge = |source: &str, into: &str| folder.line(&format!("corpus merge target/{source} --corpus target/{into}"));
    expect(fuzz("red --plan small.toml"), 1, &[]);
    folder.write("recover", "echo reworded");
    folder.write_plan(SERVER, kill);
    expect(fuzz("void --plan small.toml --plan plan.toml"), 3, &[Doubt("no-pass")]);
    expect(fuzz("green --plan plan.toml"), 0, &[]);
    expect(merge("green", "red"), 0, &[Says(wording::SEEDS_IGNORED)]);
    expect(merge("void", "green"), 3, &[Says(wording::SEEDS_IGNORED)]);
}

#[test]
fn a_plan_that_a_person_has_written_needs_all_of_its_steps() {
    let folder = Folder::new(SERVER);
    let waits = "{ on = { fact = 'log', line = 'recovered' }, within = '1s', do = 'kill', node = 'db' }";
    folder.write_plan(SERVER, &format!("{{ at = '100ms', do = 'kill', node = 'db', down = '10ms' }}, {waits}"));
    folder.write("recover", "echo recovered");
    expect(folder.line("replay plan.toml"), 0, &[]);
    folder.write("recover", "echo reworded");
    let plan = fs::read_to_string(folder.path("plan.toml")).unwrap();
    let with_knobs = plan.replace("'faults'", "'hand-written'\nknobs = { rest = '1s' }");
    for plan in [&plan, &with_knobs] {
        folder.write("plan.toml", plan);
        for line in ["replay plan.toml", "replay plan.toml --present", "replay plan.toml --seeds 2..3"] {
            expect(folder.line(line), 3, &[Class("unarmed"), Idle(2)]);
        }
        expect(folder.line("fuzz --plan plan.toml --seeds 1..2 --no-shrink --new-build --corpus target/c"), 3, &[]);
    }
    folder.write("plan.toml", &plan.replace("within = '1s'", "within = '1s', optional = true"));
    expect(folder.line("replay plan.toml"), 0, &[Idle(2)]);
}

#[test]
fn only_the_steps_that_a_person_adds_to_a_random_plan_are_needed() {
    let folder = Folder::new(SERVER);
    folder.write("recover", "");
    let (_, plan) = folder.run(&["plan", "system.toml", "--seed", "1"]);
    let plan = &plan[plan.find("reenact = 1").unwrap()..plan.rfind(']').unwrap()];
    for (mark, status) in [("", 3), (", optional = true", 0)] {
        let step =
            format!("{{ on = {{ fact = 'log', line = 'never' }}, within = '1s', do = 'kill', node = 'db'{mark} }}");
        folder.write("plan.toml", &format!("{plan}{step}]"));
        expect(folder.line("replay plan.toml"), status, &[]);
    }
}

#[test]
fn a_fix_that_makes_a_bug_rarer_is_not_confirmed() {
    let system = SERVER.replace("mkdir began", "RATE=1; mkdir began");
    let folder = with_failure(&system, &format!("/here/keeper one-in $RATE && {{ {ENDS}; }}"), 1);
    let confirm = format!("confirm {} --system system.toml", kept_plan(&folder));
    folder.write("system.toml", &system.replace("RATE=1", "RATE=100"));
    expect(folder.line(&confirm), 1, &[Is("/answer", "not-fixed")]);
    folder
        .write("system.toml", &system.replace("RATE=1", "RATE=0").replace("exec", "mkdir two || kill -SEGV $$; exec"));
    expect(folder.line(&confirm), 1, &[Is("/answer", "other-failure")]);
    folder.write("system.toml", &system.replace("RATE=1", "RATE=0"));
    expect(folder.line(&format!("{confirm} --runs 12")), 0, &[Is("/answer", "fixed"), Is("/sightings/passes", "12")]);
}

#[test]
#[ignore = "night: it runs several campaigns"]
fn a_corpus_resolves_and_prunes_a_failure_only_on_enough_passes_of_like_plans() {
    let folder = Folder::new(SERVER);
    let fuzz = |seeds| folder.line(&format!("fuzz system.toml --no-shrink --corpus target/c --seeds {seeds}"));
    let kept = || fs::read_dir(folder.path("target/c/failures")).unwrap().count();
    folder.write("recover", "");
    expect(fuzz("1..2"), 0, &[]);
    // No start without a fault reads this script.
    folder.write("recover", ENDS);
    expect(fuzz("1..2"), 2, &[Prints("--new-build")]);
    expect(fuzz("1..3 --new-build"), 1, &[InCorpus("new")]);
    folder.write("recover", "");
    folder.write("system.toml", &SERVER.replace("'2s'", "'1s'"));
    expect(fuzz("1..20 --new-build"), 0, &[InCorpus("rare")]);
    folder.write("system.toml", SERVER);
    expect(fuzz("1..7 --new-build"), 0, &[InCorpus("resolved")]);
    expect(folder.line("corpus prune --corpus target/c"), 0, &[Says(wording::LAST_PLAN_STAYS)]);
    assert!(kept() >= 1);
    expect(fuzz("8..14"), 0, &[InCorpus("resolved")]);
    expect(folder.line("corpus prune --corpus target/c"), 0, &[]);
    assert_eq!(kept(), 0);
}

#[test]
fn no_plan_or_report_for_ci_has_a_secret_that_a_program_prints() {
    let folder = image::folder(&[]).explaining();
    let text = r#"
services:
  db:
    image: target/db.tar
    entrypoint: [sh, -c, 'echo starting with $$TOKEN and $$(cat /run/secrets/s); [ -e x ] && echo bad $$TOKEN; > x; sleep 1d']
    environment: [TOKEN]
    secrets: [s]
secrets: {s: {file: ./secret}}
x-reenact: {run: {time: 2s, faults: [kill], alarms: ["bad ${TOKEN}", "${OTHER}"]}}"#;
    let variables = "TOKEN=battery-staple\nOTHER=plugh-plugh\n";
    for (name, text) in [("compose.yaml", text), (".env", variables), ("secret", "open sesame\n")] {
        folder.write(name, text);
    }
    expect(
        folder.line("run compose.yaml --seeds 1..12 --out target/kept --junit target/kept.xml"),
        1,
        &[Quotes("bad *")],
    );
    let mut shared = fs::read_to_string(folder.path("target/kept.xml")).unwrap();
    let files = fs::read_dir(folder.path("target/kept")).unwrap().map(|entry| entry.unwrap().path());
    shared.extend(files.filter(|path| path.extension().unwrap() == "toml").map(|it| fs::read_to_string(it).unwrap()));
    assert!(shared.contains("line = \"*starting with*\""), "{shared}");
    assert!(["battery", "staple", "sesame", "plugh"].iter().all(|secret| !shared.contains(secret)), "{shared}");
    expect(folder.line("replay --as-recorded target/kept"), 0, &[AS_RECORDED]);
    // Earlier releases have kept the value in the fingerprint.
    let plan = fs::read_to_string(kept_plan(&folder)).unwrap();
    folder.write("old.toml", &plan.replace("bad *\"", "bad battery-staple\"").replace("build = \"", "build = \"old"));
    expect(folder.line("replay --as-recorded old.toml"), 0, &[AS_RECORDED]);
}
