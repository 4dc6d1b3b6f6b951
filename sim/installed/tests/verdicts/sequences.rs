//! Tests whole workflows, using random sequences of edits and commands.
//!
//! A sequence starts with a project that has a bug. It then edits the project, applies correct or incorrect fixes, and
//! runs commands. It tracks whether the bug is still present, so it can check each command's result.
//!
//! `project` and `commands` do this for a system under faults, and `own_test` for a user's own test.
//!
//! | variable of the slow tests | meaning |
//! |---|---|
//! | `REENACT_FIRST_SEQUENCE` | the first seed |
//! | `REENACT_SEQUENCES` | the number of seeds |

#![allow(clippy::print_stdout, reason = "the counts are the result")]

mod commands;
mod own_test;
mod project;

use std::{collections::BTreeMap, env, ops::Range};

use harness::Seed;

use self::{
    commands::{Judged, Session},
    project::{Edit, Project},
};

/// The edits and commands of a sequence, after those that find its bug.
const LENGTH: usize = 6;

#[test]
fn a_sequence_around_a_test_gets_the_right_answers() {
    judge_all(1..2, own_test::play);
}

#[test]
#[ignore = "night: it runs many sequences"]
fn many_sequences_of_commands_get_the_right_answers() {
    judge_all(many(), of_system);
}

#[test]
#[ignore = "night: it runs many sequences"]
fn many_sequences_around_a_test_get_the_right_answers() {
    judge_all(many(), own_test::play);
}

fn many() -> Range<u64> {
    let number = |name, default| env::var(name).map_or(default, |text| text.parse().expect("the variable is a number"));
    let first: u64 = number("REENACT_FIRST_SEQUENCE", 100);
    first..first + number("REENACT_SEQUENCES", 30)
}

/// The answers of a sequence, its first wrong one, and its log.
#[derive(Default)]
struct Played {
    answers: Vec<(&'static str, Judged)>,
    wrong: Option<String>,
    log: String,
}

fn judge_all(seeds: Range<u64>, play: fn(u64) -> Played) {
    let (mut counts, mut wrong) = (BTreeMap::new(), Vec::new());
    for seed in seeds {
        let session = play(seed);
        for (command, judged) in &session.answers {
            *counts.entry((*command, *judged)).or_insert(0) += 1;
        }
        if let Some(why) = &session.wrong {
            println!("sequence {seed} is wrong: {why}");
            wrong.push(format!("==== sequence {seed}: {why}\n{}", session.log));
        }
    }
    counts.iter().for_each(|((command, judged), count)| println!("{command}: {count} × {judged:?}"));
    assert!(wrong.is_empty(), "{} wrong sequences\n{}", wrong.len(), wrong.join("\n"));
    assert!(counts.keys().any(|(_, judged)| *judged == Judged::Red), "no sequence has found its bug");
}

fn of_system(seed: u64) -> Played {
    let stream = &mut Seed::new(seed).stream();
    let mut session = Session::new(Project::draw(stream), stream.range(1..=1_000_000));
    session.find_the_bug();
    if seed.is_multiple_of(2) {
        session.shrink();
    }
    // Half of the sequences get a true fix. The others get only wrong ones, or none.
    let fixed_at = stream.range(0..=LENGTH as u64 - 1) as usize;
    for position in 0..LENGTH {
        if session.wrong.is_some() {
            break;
        }
        if position == fixed_at && position < LENGTH / 2 {
            session.edit(Edit::TrueFix);
        }
        if stream.ratio(1, 2) {
            session.edit(Edit::draw(stream));
        }
        session.any_command(stream);
    }
    Played { answers: session.answers, wrong: session.wrong, log: session.log }
}
