//! Tests the path from a saved failure to its fix: `replay --present`, `confirm`, and the causes in a corpus.

use std::{fs, os::unix::fs::PermissionsExt as _};

use serde_json::json;

use crate::{
    folder::Folder,
    image,
    outcome::{
        AS_RECORDED,
        Sign::{Class, Doubt, Idle, InCorpus, Is, Prints, Quotes, Says},
        begins, expect, items,
    },
    wording,
};

const LOSES: &str = "{ at = '600ms', do = 'kill', node = 'db', down = '100ms' }";

/// A system whose server gets its switch from the script `serve`, or from its image.
fn system(node: &str, more: &str) -> String {
    let client = "write = '/here/keeper set db $KEY $VALUE'\ndump = '/here/keeper dump db'\nevery = '100ms'";
    format!("[node.db]\n{node}\n[client]\n{client}\n[run]\ntime = '1s'\nrecovery = '3s'\n{more}\n")
}

/// The lines of a system file whose random plans only kill, and cost no recording run.
const KILLS: &str = "faults = ['kill']\nwithout = ['aimed-faults']";

/// Keeps the failure of the first random plan as `kept/small.toml`.
fn keep(folder: &Folder, system: &str) {
    folder.write("system.toml", system);
    let found = folder.line("run system.toml --seed 1 --out kept");
    fs::rename(folder.path("kept/faults-1.toml"), folder.path("kept/small.toml")).unwrap_or_else(|_| panic!("{found}"));
}

/// The same for the failure of these steps. Shrinking costs many runs.
fn shrink(folder: &Folder, system: &str, steps: &str) {
    folder.write("system.toml", system);
    let plan = folder.run(&["plan", "system.toml", "--seed", "1"]).1;
    folder.write_plan(plan.split("'''").nth(1).expect(&plan), steps);
    fs::create_dir_all(folder.path("kept")).unwrap();
    expect(folder.line("shrink plan.toml -o kept/small.toml"), 0, &[]);
}

fn write_image(folder: &Folder, switch: &str) {
    let config = json!({ "Cmd": ["keeper", "serve", "log", switch], "WorkingDir": "/var/lib/db" });
    image::write(folder, "db", &config, &[]);
}

#[test]
fn a_kept_plan_tests_the_present_image_and_confirms_its_fix() {
    let folder = Folder::new("");
    write_image(&folder, "--loses");
    shrink(&folder, &system("image = 'target/db.tar'", "without = ['aimed-faults']\nfaults = []"), LOSES);
    expect(folder.line("replay kept --present"), 1, &[Class("safety")]);
    write_image(&folder, "--forgets");
    expect(folder.line("confirm kept/small.toml"), 1, &[Is("/answer", "not-fixed")]);
    write_image(&folder, "--sound");
    let moved = [Says(wording::IMAGE_MOVED), Prints("confirm kept/small.toml")];
    expect(folder.run(&["replay", "--as-recorded", "kept/small.toml"]), 0, &moved);
    expect(folder.line("replay kept"), 3, &[Prints("has no failure rate")]);
    folder.accept_weak("kept/small.toml");
    expect(folder.line("replay kept"), 0, &[Class("pass"), Is("/plans/0/as_recorded", "false")]);
    expect(folder.line("replay kept --present"), 0, &[Class("pass")]);
    expect(folder.line("confirm kept/small.toml --runs 2"), 3, &[Is("/answer", "too-few-seeds"), Is("/luck", "0.25")]);
    expect(
        folder.line("confirm kept/small.toml --runs 7"),
        0,
        &[
            Is("/answer", "fixed"),
            Is("/sightings", r#"{"failures": 7, "seeds": 7, "passes": 7}"#),
            Is("/luck", "0.0078125"),
        ],
    );
}

#[test]
#[ignore = "night: it confirms several fixes"]
fn only_the_option_system_takes_a_changed_file() {
    let (folder, broken) = (Folder::new(""), system("command = '/here/keeper serve log --loses'", KILLS));
    keep(&folder, &broken);
    folder.accept_weak("kept/small.toml");
    expect(folder.line("replay kept --system system.toml"), 1, &[Class("safety")]);
    folder.write("system.toml", &broken.replace("--loses", ""));
    expect(folder.line("replay kept --present"), 1, &[Prints("--system FILE")]);
    expect(folder.line("replay kept --system system.toml"), 0, &[Class("pass")]);
    expect(folder.line("confirm kept/small.toml"), 1, &[Prints("--system FILE"), Is("/answer", "not-fixed")]);
    expect(
        folder.line("confirm kept/small.toml --system system.toml --runs 1"),
        3,
        &[Is("/sightings/failures", "1"), Is("/sightings/seeds", "1")],
    );
}

#[test]
fn the_option_system_keeps_the_release_of_the_plan() {
    let folder = Folder::new("");
    // Machines have a `/tmp` of their own.
    let releases = tempfile::tempdir_in("/var/tmp").expect("a directory can be made");
    for (release, command) in [("old", "[ ! -e started ] || exit 1; touch started"), ("new", "true")] {
        let program = releases.path().join(release).join("sleep");
        fs::create_dir(releases.path().join(release)).unwrap();
        fs::write(&program, format!("#!/bin/sh\n{command}; exec /bin/sleep \"$@\"")).unwrap();
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    }
    let path = |release: &str| format!("--path {}", releases.path().join(release).display());
    folder.write("system.toml", &format!("[node.db]\ncommand = 'sleep 1000'\n[run]\ntime = '1s'\n{KILLS}"));
    expect(folder.line(&format!("run system.toml --seed 1 --out kept {}", path("old"))), 1, &[]);
    let confirm = "confirm kept/faults-1.toml --system system.toml";
    expect(folder.line(confirm), 1, &[Is("/answer", "not-fixed")]);
    expect(folder.line("replay kept --system system.toml"), 1, &[Class("crash")]);
    expect(folder.line(&format!("{confirm} --runs 7 {}", path("new"))), 0, &[Is("/answer", "fixed")]);
}

#[test]
fn a_replay_that_differs_names_a_new_file_beside_the_system_file() {
    let folder = Folder::new("");
    folder.write("old.txt", "");
    keep(&folder, &system("command = 'ls /here; exec /here/keeper serve log --loses'", KILLS));
    fs::rename(folder.path("kept"), folder.path("target")).unwrap();
    expect(folder.line("replay --as-recorded target/small.toml"), 0, &[AS_RECORDED]);
    fs::rename(folder.path("old.txt"), folder.path("notes.txt")).unwrap();
    expect(
        folder.run(&["replay", "--as-recorded", "target/small.toml"]),
        5,
        &[Says(wording::NOTES_ARE_NEW), Says(wording::FILE_IS_GONE)],
    );
}

#[test]
#[ignore = "night: it confirms several fixes"]
fn a_changed_script_is_confirmed_only_against_its_earlier_copy() {
    let (folder, old) = (Folder::new(""), Folder::new(""));
    [&folder, &old].iter().for_each(|it| it.write("serve", "exec /here/keeper serve log --loses"));
    keep(&folder, &system("command = 'sh /here/serve'", KILLS));
    expect(folder.line("confirm kept/small.toml"), 1, &[Is("/answer", "not-fixed")]);
    folder.write("serve", "exec /here/keeper serve log");
    expect(folder.run(&["replay", "--as-recorded", "kept/small.toml"]), 5, &[Says(wording::SCRIPT_CHANGED)]);
    expect(folder.line("confirm kept/small.toml --runs 2"), 3, &[Is("/answer", "no-old-build")]);
    let with_old = format!("confirm kept/small.toml --runs 2 --old {}", old.root().display());
    expect(folder.line(&with_old), 3, &[Is("/sightings", r#"{"failures": 2, "seeds": 2, "passes": 2}"#)]);
    // Passes say nothing if the old build has them, too.
    old.write("serve", "exec /here/keeper serve log");
    expect(folder.line(&with_old), 3, &[Is("/answer", "old-build-passes")]);
}

#[test]
fn no_entry_of_known_hides_the_failure_that_is_confirmed() {
    let folder = Folder::new("");
    let text = system(
        "command = '/here/keeper serve log --loses'",
        &format!("{KILLS}\nknown = ['lost-write when any cause']"),
    );
    keep(&folder, &text);
    expect(folder.line("confirm kept/small.toml --runs 1"), 1, &[Is("/answer", "not-fixed")]);
}

#[test]
#[ignore = "night: it confirms several fixes"]
fn a_confirmation_names_the_steps_that_do_nothing_in_the_new_build() {
    let (folder, old) = (Folder::new(""), Folder::new(""));
    let serve = "while sleep 0.5; do echo ripe; done & exec /here/keeper serve log --loses";
    [&folder, &old].iter().for_each(|it| it.write("serve", serve));
    let step = "{ on = { fact = 'log', line = 'ripe' }, within = '2s', do = 'kill', node = 'db' }";
    keep(&folder, &system("command = 'sh /here/serve'", KILLS).replace("'1s'", "'3s'"));
    let plan = fs::read_to_string(folder.path("kept/small.toml")).unwrap();
    let steps = &plan[plan.find("\nsteps = ").unwrap()..];
    let (never, pause) = (step.replace("ripe", "never"), "{ at = '0.1s', do = 'pause', node = 'db', for = '10ms' }");
    folder.write("plan.toml", &plan.replace(steps, &format!("\nsteps = [{never}, {step}, {pause}]")));
    expect(folder.line("fuzz --plan plan.toml --seeds 1..1 --no-shrink --corpus target/c"), 1, &[]);
    let failure = fs::read_dir(folder.path("target/c/failures")).unwrap().next().unwrap().unwrap().path();
    fs::copy(failure.join("original.toml"), folder.path("kept/small.toml")).unwrap();
    assert!(fs::read_to_string(folder.path("kept/small.toml")).unwrap().contains("\nsteps = [2, 3]\n"));
    // The bug stays, and only the line changes.
    folder.write("serve", &serve.replace("ripe", "ready"));
    let confirm = format!("confirm kept/small.toml --runs 2 --old {}", old.root().display());
    let not_counted = [Is("/not_counted/0/build", "new"), Is("/not_counted/0/runs", "2"), Idle(2)];
    let found = expect(folder.line(&confirm), 3, &not_counted);
    let blames = |step: u8| found.has(Quotes(&wording::idle_kill(step)));
    assert!(blames(2) && !blames(1), "the failure never needed the first step: {found}");
    expect(folder.line("replay kept/small.toml --present --seeds 1..2"), 3, &[Class("unarmed"), Idle(2)]);
    folder.write("serve", &serve.replace("--loses", ""));
    expect(folder.line(&confirm), 3, &[Is("/sightings", r#"{"failures": 2, "seeds": 2, "passes": 2}"#)]);
}

#[test]
fn a_plan_keeps_the_names_of_variables_and_notices_their_changes() {
    let folder = image::folder(&[]);
    let text = r#"
services:
  db:
    image: target/db.tar
    entrypoint: sh -c 'echo "got $$A $$FILED $0 $$(cat /run/secrets/s /mounted)"; exec sleep 9' ${WORD}
    environment: {A: "<${PASSWORD}>"}
    env_file: my vars.env
    secrets: [s]
    volumes: [./mounted:/mounted]
    x-reenact: {ready: [sh, -c, "true", "${WORD}"]}
secrets: {s: {environment: TOKEN}}
x-reenact: {run: {time: 1s, faults: [kill], without: [aimed-faults], alarms: [got]}}"#;
    let variables = "PASSWORD='hun\"ter'\nTOKEN=sesame\nWORD=plugh\n";
    for (name, text) in [("compose.yaml", text), (".env", variables), ("my vars.env", "FILED=xyzzy"), ("mounted", "1")]
    {
        folder.write(name, &text.replace("$0", "$$0"));
    }
    expect(folder.line("run compose.yaml --seed 1"), 1, &[Quotes("got <*> xyzzy plugh *1")]);
    expect(
        folder.line("replay --as-recorded target/reenact/faults-1.toml --log info"),
        0,
        &[Prints("<alarm> got <*> xyzzy plugh *1")],
    );
    let read = |ending| fs::read_to_string(folder.path(&format!("target/reenact/faults-1.{ending}"))).unwrap();
    let plan = read("toml");
    let system = &plan[plan.find("reenact = 1").unwrap()..plan.find("[recorded]").unwrap()];
    assert!(!plan.contains("hun"), "{plan}");
    assert!(["hun", "sesame", "xyzzy", "plugh"].iter().all(|secret| !system.contains(secret)), "{plan}");
    let replay = || folder.run(&["replay", "--as-recorded", "target/reenact/faults-1.toml"]);
    assert!(!replay().1.contains(wording::HAS_CHANGED));
    folder.write(".env", &variables.replace("plugh", "else"));
    folder.write("mounted", "2");
    expect(replay(), 5, &[Prints("*2"), Says(wording::WORD_CHANGED), Says(wording::MOUNT_CHANGED)]);
    folder.write("my vars.env", "");
    expect(replay(), 3, &[Prints("`FILED`"), Prints("my vars.env")]);
    folder.write(".env", variables);
    folder.write("compose.yaml", &text.replace("{ready:", "{files: {pass: 'db:${TOKEN}'}, ready:"));
    expect(folder.line("plan compose.yaml --seed 1"), 0, &[Prints("db:${env:TOKEN:")]);
}

#[test]
#[ignore = "night: it searches with campaigns, and shrinks their failures"]
fn a_corpus_keeps_two_causes_of_one_fingerprint_apart() {
    let choices = "faults = ['kill', 'power-loss']\nwithout = ['aimed-faults', 'composed-faults', 'pairs']\n\
                   [choices]\nBUG = ['lazy', 'loses']";
    // A power loss empties /tmp, so `loses` needs a kill.
    let start = "[ $BUG = lazy -o -e /tmp/up ] || BUG=none; > /tmp/up";
    let text = system(&format!("command = '{start}; exec /here/keeper serve log --$BUG'"), choices);
    let folder = Folder::new(&text);
    expect(folder.line("fuzz system.toml --seeds 5..8 --jobs 1 --corpus target/c"), 1, &[]);
    let list = expect(folder.line("corpus list --corpus target/c"), 0, &[]);
    let causes: Vec<_> = items(&list.json["failures"]).map(|it| &it["failure"]["cause"]).collect();
    for start in [&["power-loss"][..], &["kill", "BUG = loses"]] {
        assert!(causes.iter().any(|cause| begins(cause, start)), "{list}");
    }
    let kept = || Vec::from_iter(fs::read_dir(folder.path("target/c/failures")).unwrap().map(|it| it.unwrap().path()));
    let first = kept();
    let plans = |name| Vec::from_iter(first.iter().filter_map(|path| fs::read_to_string(path.join(name)).ok()));
    let before = [plans("original.toml"), plans("shrunk.toml")];
    assert!(before[0].len() == 3 && before[1].len() >= 2, "{first:?}");
    folder.write("system.toml", &format!("{text}# another build\n"));
    expect(
        folder.line("fuzz system.toml --seeds 5..8 --jobs 1 --corpus target/c --new-build"),
        1,
        &[Is("/start/campaign", "2")],
    );
    assert!(kept().len() > first.len(), "{first:?}");
    assert_eq!([plans("original.toml"), plans("shrunk.toml")], before);
    let with = |bug: &str| text.replace("['lazy', 'loses']", &format!("['{bug}']"));
    let known = |text: String| text.replace("[run]", "[run]\nknown = ['lost-write when BUG = loses']");
    expect(folder.replay(&known(with("loses")), LOSES), 1, &[Is("/plans/0/runs/0/known", "true")]);
    expect(
        folder.replay(&known(with("lazy")), &LOSES.replace("kill", "power-loss")),
        1,
        &[Is("/plans/0/runs/0/known", "false")],
    );
}

#[test]
#[ignore = "night: it runs several campaigns"]
fn a_campaign_belongs_to_its_scripts_and_repeats_failures_with_the_present_ones() {
    let folder = Folder::new(&system("command = 'sh /here/serve'", KILLS));
    let fuzz = |more: &str| folder.line(&format!("fuzz system.toml --seeds 1..1 --no-shrink{more}"));
    folder.write("serve", "exec /here/keeper serve log --loses");
    expect(fuzz(""), 1, &[Is("/start/campaign", "1")]);
    folder.write("notes.txt", "unrelated");
    expect(fuzz(""), 1, &[Is("/start/campaign", "1"), Is("/start/done", "1")]);
    folder.write("serve", "exec /here/keeper serve log");
    expect(fuzz(""), 2, &[Prints("--new-build")]);
    expect(
        fuzz(" --new-build"),
        0,
        &[Is("/start/campaign", "2"), Is("/replayed/known", "1"), Is("/replayed/still_fail", "0")],
    );
}

/// A server that crashes with one line, whatever has stopped it before.
const CRASHES: &str = "[node.db]\ncommand = 'mkdir began && exec sleep 1d; echo panic: nil pointer; exit 2'\n\
    [run]\ntime = '1s'\nfaults = ['kill']\nwithout = ['aimed-faults']";

#[test]
fn a_corpus_replaces_no_plan_of_a_crash_and_a_merge_keeps_their_replays() {
    let folder = Folder::new(CRASHES);
    let fuzz = |more: &str| folder.line(&format!("fuzz --no-shrink --corpus target/c {more}"));
    let first = expect(fuzz("system.toml --seeds 1..6"), 1, &[InCorpus("new"), Is("/failures/0/count", "6")]);
    assert_eq!(items(&first.json["failures"]).count(), 4, "{first}");
    expect(folder.line("corpus show programs --corpus target/c"), 0, &[Prints("nil pointer")]);
    folder.write_plan(CRASHES, "");
    expect(
        fuzz("--plan plan.toml --seeds 1..1 --new-build"),
        1,
        &[Is("/replayed/known", "4"), Is("/replayed/still_fail", "4")],
    );
    expect(folder.line("corpus merge target/c --corpus target/merged"), 1, &[]);
    let list = expect(folder.line("corpus list --corpus target/merged"), 0, &[InCorpus("ongoing")]);
    assert_eq!(items(&list.json["failures"]).filter(|it| it["failure"]["class"] == "crash").count(), 4, "{list}");
    expect(fuzz("system.toml --seeds 7..7 --new-build"), 1, &[InCorpus("ongoing")]);
}

#[test]
#[ignore = "night: it searches with campaigns, and shrinks their failures"]
fn the_suggested_entry_names_the_machine_and_a_choice_that_has_a_safe_value() {
    let more = format!("{KILLS}\n[choices]\nBUG = ['loses', 'loses --sound', 'sound']");
    let nodes = "command = '/here/keeper serve log --$BUG'\n[node.idle]\ncommand = 'sleep 1d'\nholds = 'nothing'";
    let text = system(nodes, &more);
    let folder = Folder::new(&text);
    let plan = |seed: &u64| folder.line(&format!("plan system.toml --seed {seed}")).text;
    let suits = |plan: String| plan.contains("BUG = 'loses'") && plan.contains("node = \"db\"");
    let seed = (1..20).find(|seed| suits(plan(seed))).expect("each value gets its turn");
    let fuzz = format!("fuzz system.toml --seeds {seed}..{seed} --shrink-seconds 900 --new-build -v");
    let entry = "\"acknowledged/lost-write when caused by kill of db, BUG = loses\"";
    expect(folder.run(&fuzz.split(' ').collect::<Vec<_>>()), 1, &[Prints(entry)]);
    let known = |entry: &str| text.replace("[run]", &format!("[run]\nknown = [{entry}]"));
    folder.write("system.toml", &known(entry));
    expect(folder.line(&fuzz), 3, &[Doubt("only-known")]);
    expect(
        folder.replay(&known(&entry.replace("of db", "of idle")), LOSES),
        1,
        &[Is("/plans/0/runs/0/known", "false")],
    );
}
