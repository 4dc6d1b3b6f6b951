//! Checks that files written by release 0.7.0 are still readable, with their cut plans and measured tests.

use crate::{
    reenact,
    release_0_6::{assert_race_is_shown, paths},
    released::files_of,
    stdout,
};

const RELEASE: &str = "31da16b9";

#[test]
fn its_plans_system_files_and_corpus_stay_readable() {
    let folder = files_of(RELEASE);
    let run = |args: &[&str], status| stdout(&reenact(folder.path(), args), status);
    run(&["corpus", "merge", "redis/corpus", "--corpus", "all", "--all-shards"], 1);
    let of_corpus = paths(folder.path(), "all/failures").into_iter().flat_map(|failure| paths(folder.path(), &failure));
    let others = ["redis", "flaky", "init", "plans"].into_iter().flat_map(|directory| paths(folder.path(), directory));
    let files: Vec<String> = of_corpus.chain(others).filter(|path| path.contains(".toml")).collect();
    assert_eq!(files.len(), (5 + 4) + 4 + 1 + 5 + 3);
    for file in &files {
        run(&["list", "steps", file], 0);
    }
}

#[test]
fn its_plan_with_stalls_shows_its_race_in_another_directory() {
    assert_race_is_shown(RELEASE);
}
