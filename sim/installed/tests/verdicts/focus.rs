//! Tests `--focus` and `--until`, and that `run` saves the failing round.

use std::fs;

use crate::{
    calls::{system, with_saver},
    compilers::built,
    holds::DROP,
    outcome::{
        AS_RECORDED,
        Sign::{Explored, Fact, Impossible, Not, Quotes},
        expect,
    },
};

const FOCUS: &str = "--focus drop --focus KEPT --focus hold";

#[test]
fn a_focus_finds_a_race_and_keeps_only_its_round() {
    let folder = with_saver();
    let run = |mode| {
        folder.write("system.toml", &system(mode, DROP).replace("6s", "16s"));
        folder.line(&format!("run system.toml {FOCUS} --seeds 1..2 --until gone"))
    };
    expect(run("tidy"), 0, &[Explored("combination", "holds in work"), Explored("hold point", "work")]);
    let found = expect(run("races"), 1, &[Quotes("the buffer is gone")]);
    let path = found.run()["plan"].as_str().expect("the plan is kept");
    let plan = fs::read_to_string(folder.path(path)).expect("the plan is kept");
    assert!(plan.matches("do = \"check\"").count() <= 1 && plan.contains("is_kept"), "{plan}");
    expect(folder.line(&format!("replay --as-recorded {path}")), 0, &[AS_RECORDED, Quotes("the buffer is gone")]);
}

#[test]
fn until_stops_only_at_a_failure_with_its_text() {
    let folder = with_saver();
    folder.write("system.toml", &system("races", DROP));
    let runs = |text: &str| {
        let line =
            format!("fuzz system.toml {FOCUS} --seeds 9..13 --jobs 1 --no-shrink --corpus {text} --until {text}");
        expect(folder.line(&line), 1, &[]).runs.len()
    };
    assert!(runs("gone") < 5);
    assert!(runs("buffer*gone") < 5);
    assert_eq!(runs("other-words"), 5);
}

#[test]
fn until_does_not_stop_at_a_known_failure() {
    let folder = with_saver();
    folder.write("system.toml", &system("races", &format!("known = ['programs-go-on/* when any cause']\n{DROP}")));
    let line = format!("fuzz system.toml {FOCUS} --seeds 9..13 --jobs 1 --no-shrink --until gone");
    let found = expect(folder.line(&line), 0, &[]);
    assert!(found.runs.iter().any(|run| run["known"] == true) && found.runs.len() == 5, "{:?}", found.runs);
}

#[test]
fn a_plan_depends_on_the_words_and_not_on_their_order() {
    let folder = with_saver();
    folder.write("system.toml", &system("tidy", DROP));
    let plan = |words: &str| expect(folder.line(&format!("plan system.toml --seed 2 {words}")), 0, &[]).text;
    assert_eq!(plan("--focus drop --focus save"), plan("--focus save --focus drop --focus save"));
    assert_ne!(plan("--focus drop --focus save"), plan("--focus stop"));
    assert!(!plan("").contains("do = \"count\""));
    // A corpus belongs to one focus.
    expect(folder.line("fuzz system.toml --seeds 1..1 --focus drop"), 0, &[]);
    expect(folder.line("fuzz system.toml --seeds 1..1 --focus save"), 2, &[]);
}

#[test]
fn a_word_that_names_nothing_does_not_pass() {
    let folder = with_saver();
    folder.write("system.toml", &system("tidy", &format!("faults = ['kill', 'hold']\n{DROP}")));
    let run = |word: &str| folder.line(&format!("run system.toml --seed 1 --focus {word}"));
    for word in ["dorp", "partition"] {
        expect(run(word), 3, &[Impossible(&["focus", word], &["nothing-to-focus"])]);
    }
    expect(run("state.tmp"), 0, &[Not(&Impossible(&["focus"], &[]))]);
    expect(run("*"), 2, &[]);
    folder.write("system.toml", "[node.db]\ncommand = 'exec sleep infinity'\nready = 'true'\n[run]\ntime = '2s'");
    expect(run("failed-call"), 3, &[Impossible(&["focus", "failed-call"], &["nothing-to-focus"])]);
}

#[test]
fn a_hold_during_which_nothing_else_runs_is_not_tried() {
    let source = "int usleep(int); void work(void) { usleep(10000); } int main(void) { for (;;) work(); }";
    let folder = built(("server.c", source), "cc", &[]);
    folder.write("system.toml", "[node.db]\ncommand = 'exec /here/server'\nready = 'true'\n[run]\ntime = '2s'\n");
    let found = expect(folder.line("run system.toml --focus work --focus hold --seeds 1..2"), 0, &[]);
    assert!(!found.has(Fact("held", 0)) && !found.has(Explored("hold point", "")), "{found}");
}
