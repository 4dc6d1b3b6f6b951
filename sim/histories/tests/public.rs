//! Compares the verdicts with the known answers of public histories.
//!
//! The histories are not part of the project. CONTRIBUTING.md says where they come from. The slow check `histories`
//! runs this test.

use std::{
    fs::File,
    io::BufReader,
    path::{Path, PathBuf},
};

use histories::{
    reader::read,
    verdict::{Settings, Verdict, judge},
};

#[test]
fn the_verdicts_agree_with_the_known_answers() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let folder = root.join(std::env::var_os("REENACT_HISTORIES").map_or("../shared/histories".into(), PathBuf::from));
    let list = folder.join("answers.tsv");
    let answers = std::fs::read_to_string(&list).unwrap_or_else(|error| {
        let remedy = "get the public histories as CONTRIBUTING.md says, and set REENACT_HISTORIES to their folder";
        panic!("cannot read {}: {error}; {remedy}", list.display())
    });
    assert!(answers.contains('\t'), "{} lists no history", list.display());
    let settings = Settings { budget: 10_000_000, initial: None };
    for answer in answers.lines() {
        let (file, expected) = answer.split_once('\t').expect("a file and its answer");
        let opened = File::open(folder.join(file)).expect("the file exists");
        let recorded = read(BufReader::new(opened)).unwrap_or_else(|error| panic!("{file}: {error}"));
        let verdict = match judge(&recorded.history, &settings) {
            Verdict::Linearizable => "linearizable",
            Verdict::Violation(_) => "not linearizable",
            other => panic!("{file}: {other:?}"),
        };
        assert_eq!(verdict, expected, "{file}");
    }
}
