//! Tests the plans that enumerate crash points and pairs (an activity that starts while the system is in a given
//! condition), and how a campaign reports on them.

use std::fs;

use crate::{
    folder::Folder,
    outcome::{
        Outcome,
        Sign::{Explored, Fingerprint, Met, Prints, Quotes, Says},
        expect, items,
    },
    wording,
};

const RUN: &str = "[run]\ntime = '16s'\nrecovery = '2s'\nfaults = ['kill', 'restart', 'hold']\n";

/// A server that runs a script at its start, and cannot start without its file `state`.
fn system(start: &str, more: &str) -> Folder {
    Folder::new(&format!(
        "[node.db]\nfiles.state = 'x'\ncommand = '''[ -e state ] || {{ echo no state; exit 1; }}\n{start}\n\
         exec /here/keeper serve log'''\n{RUN}{more}"
    ))
}

fn command(name: &str, text: &str) -> String {
    format!("[admin.{name}]\nlocal = true\ncommand = '{text}'\n")
}

/// The short rounds then have only crashes.
const NO_HOLDS: &str = "without = ['holds']\n";

/// The first failure among the first two plans with short rounds of a single server, or else the second result.
fn first_crashes(folder: &Folder) -> Outcome {
    let of = |seed| folder.line(&format!("run system.toml --seed {seed}"));
    Some(of(2)).filter(|found| found.status != 0).unwrap_or_else(|| of(5))
}

#[test]
fn the_first_plans_crash_a_start_where_a_file_is_missing() {
    let with = |replace: &str| first_crashes(&system(&format!("echo x > new; {replace}"), NO_HOLDS));
    expect(with("rm state; cp new state"), 1, &[Quotes("no state")]);
    expect(with("mv new state"), 0, &[Explored("crash point", "start"), Says(wording::NO_PROOF)]);
}

#[test]
fn each_value_of_a_choice_has_its_crash_points() {
    let start = |replace| format!("[ $MODE = plain ] || {{ echo x > new; {replace}; }}");
    let choices =
        &format!("{NO_HOLDS}[choices]\nMODE = ['plain', 'plain', 'plain', 'plain', 'plain', 'plain', 'secret']\n");
    expect(first_crashes(&system(&start("rm state; cp new state"), choices)), 1, &[Quotes("no state")]);
    expect(first_crashes(&system(&start("mv new state"), choices)), 0, &[Explored("crash point", "start")]);
}

#[test]
fn no_plan_crashes_a_machine_that_is_kept_up() {
    let kept = "[node.a]\nkeep-up = true\ncommand = '/here/keeper serve log'\n";
    let folder = system("", &format!("{kept}{}node = 'a'\n", command("save", "touch new; mv new old")));
    for seed in 1..=11 {
        let Outcome { status, text: plan, .. } = folder.line(&format!("plan system.toml --seed {seed}"));
        let crashes = |kind| plan.contains(&format!("do = \"{kind}\", node = \"a\""));
        assert!(status == 0 && !crashes("kill") && !crashes("restart"), "{plan}");
    }
}

#[test]
fn after_a_crash_the_other_commands_and_the_same_one_follow() {
    // Only a crash leaves `half`. Another command turns that into `stale`, on which the first one then builds.
    let with = |cleanup: &str| {
        let save = command("save", "[ ! -e stale ] || rm -f state; touch new; mv new half; rm half");
        let tables = save + &command("tidy", cleanup);
        system("", &tables).line("run system.toml save --seed 2")
    };
    expect(with("[ ! -e half ] || touch stale"), 1, &[Quotes("no state")]);
    expect(with("rm -f half"), 0, &[Explored("crash point", "admin save")]);
}

#[test]
fn a_command_begins_while_a_thread_is_held_in_another_situation() {
    let with = |purge| {
        let start = "if [ -e log ]; then touch a.new; mv a.new a.tmp; mv a.tmp a || exit 1; fi";
        system(start, &command("purge", purge)).line("run system.toml purge --seeds 1..20 --fail-fast --jobs 1")
    };
    expect(with("rm -f *.tmp"), 1, &[Fingerprint("programs-go-on/")]);
    expect(with("true"), 0, &[Met(&["fault", "hold"]), Explored("pair", "")]);
}

#[test]
fn shards_have_the_same_plans_and_merge_adds_their_hits() {
    let folder = system("echo x > new; sync new; mv new state; [ -e once ] || touch first; rm -f first", NO_HOLDS);
    let explored = |arguments: &str| {
        let found = folder.line(&format!("fuzz system.toml {arguments}"));
        expect(found, 0, &[Explored("crash point", "start")]).json
    };
    let whole = explored("--seeds 1..5 --corpus whole");
    let parts =
        ["1/2", "2/2"].map(|shard| explored(&format!("--seeds 1..5 --shard {shard} --corpus part{}", &shard[..1])));
    assert!(parts.iter().all(|part| part["explored"] != whole["explored"]), "{parts:?}");
    let mut lines = items(&whole["summary"]).filter_map(|line| line.as_str());
    let hits = lines.find(|line| line.contains(wording::HITS_IN_SUMMARY)).expect("the summary counts the hits");
    expect(folder.line("corpus merge part1 part2 --corpus sum"), 0, &[Prints(hits)]);
    expect(folder.line("report sum"), 0, &[]);
    let page = fs::read_to_string(folder.path("sum/index.html")).expect("`report` writes the page");
    assert!(wording::CRASH_POINTS_ON_PAGE.iter().all(|text| page.contains(text)), "{page}");
}

#[test]
fn plans_have_no_checks_if_one_fails_without_a_fault() {
    let plan = |condition: &str| {
        let client = "[client]\nwrite = './keeper set db $KEY $VALUE'\ndump = './keeper dump db'\n";
        let invariant = format!("[invariant.quiet]\nlocal = true\ncommand = '{condition}'\n");
        system("echo x > new; mv new state", &format!("{client}{invariant}")).line("plan system.toml --seed 2").text
    };
    assert!(plan("true").contains("do = \"check\""));
    assert!(!plan("[ $(wc -l < log) -lt 9 ]").contains("do = \"check\""));
}

#[test]
fn each_plan_draws_one_of_the_disk_models() {
    let folder = system("", "without = ['aimed-faults']\ndisk = ['ext4', 'posix']\n");
    let plans: Vec<String> = (1..=8).map(|seed| folder.line(&format!("plan system.toml --seed {seed}")).text).collect();
    assert!(["ext4", "posix"].iter().all(|disk| plans.iter().any(|plan| plan.contains(&format!("disk = '{disk}'")))));
    expect(system("", "disk = ['ext4', 'posx']").line("run system.toml"), 2, &[Prints("posix")]);
    expect(system("", "disk = []").line("run system.toml"), 2, &[Says(wording::EMPTY_LIST)]);
}
