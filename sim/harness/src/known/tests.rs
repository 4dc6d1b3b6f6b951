//! Tests which failures a `known` entry accepts.

use super::*;
use crate::system::{always_accepts, may_accept};

/// Returns the fingerprint of a run in which the test case `name` failed.
fn case_fingerprint(name: &str) -> String {
    format!("test-passes/fails/{name}")
}

/// Whether a `known` entry tolerates a failure of the test case `name`.
fn accepts_case(entry: KnownEntry, name: &str) -> bool {
    is_known(&[entry], Class::Safety, &case_fingerprint(name), &[])
}

#[test]
fn entry_with_a_cause_requires_all_its_ingredients() {
    let ingredients = ["kill of db", "db count = 1", "at log * when *"].map(String::from);
    let accepts = |entry: &str| is_known(&[KnownEntry::parse(entry)], Class::Safety, "a/lost when read", &ingredients);
    for entry in
        ["lost when kill of db", "lost when read", "lost when kill,db count = 1", "lost when read when at log * when *"]
    {
        assert!(accepts(entry), "{entry}");
    }
    for entry in [
        "lost when kill of api",
        "lost when kill, pause",
        "lost when db count = ",
        "other when kill",
        " when kill",
        "a/ when ",
    ] {
        assert!(!accepts(entry), "{entry}");
    }
}

#[test]
fn entries_for_a_whole_fingerprint_or_a_class_match_nothing_else() {
    let accepts = |entry, class, fingerprint| is_known(&[entry], class, fingerprint, &["lose".to_owned()]);
    let exact =
        |cause: &[&str]| KnownEntry::exact("a/late", cause.iter().map(|ingredient| (*ingredient).to_owned()).collect());
    assert!(accepts(exact(&[]), Class::Liveness, "a/late") && accepts(exact(&["lose"]), Class::Liveness, "a/late"));
    assert!(!accepts(exact(&[]), Class::Liveness, "a/later") && !accepts(exact(&["wipe"]), Class::Liveness, "a/late"));
    assert!(accepts(exact(&[]), Class::Liveness, "a/late: message \"no leader\""));
    assert!(accepts(KnownEntry::class(Class::Liveness), Class::Liveness, "a/late"));
    assert!(!accepts(KnownEntry::class(Class::Liveness), Class::Safety, "a/late"));
    assert_eq!(
        unused_entries(&[exact(&[]), KnownEntry::class(Class::Crash)], &BTreeMap::new()),
        ["a/late when any cause"]
    );
}

#[test]
fn entries_stored_by_release_0_6_0_keep_their_text() {
    let stored = r#"["==a/late when lose","every failure of the class crash","**test-passes/fails/sav","==1==ERROR"]"#;
    let entries: Vec<KnownEntry> = serde_json::from_str(stored).unwrap();
    assert_eq!(serde_json::to_string(&entries).unwrap(), stored);
    let built = [KnownEntry::exact("a/late", vec!["lose".to_owned()]), KnownEntry::class(Class::Crash)];
    assert_eq!(entries[..2], built);
    let accepts = |class, fingerprint: &str| is_known(&entries, class, fingerprint, &["lose".to_owned()]);
    assert!(accepts(Class::Liveness, "a/late") && !accepts(Class::Liveness, "a/later") && accepts(Class::Crash, "b"));
    assert_eq!(["sav", "save"].map(|name| accepts(Class::Safety, &case_fingerprint(name))), [true, false]);
    assert!(accepts(Class::Safety, "alarm: ==1==ERROR: overflow"));
}

#[test]
fn test_case_entry_matches_only_whole_names() {
    let accepts = |entry: &str, name: &str| accepts_case(KnownEntry::parse(&case_fingerprint(entry)), name);
    for (entry, name) in
        [("save", "save"), ("save", "save[1]"), ("a.py", "a.py::b"), ("save*", "saves"), ("save_", "save_a")]
    {
        assert!(accepts(entry, name), "{entry} for {name}");
    }
    for (entry, name) in
        [("save", "save_and_close"), ("saves it", "saves it twice"), ("a[1", "a[10]"), ("save", "cart.Cart.save")]
    {
        assert!(!accepts(entry, name), "{entry} for {name}");
    }
    assert!(accepts("a.js > GET /a", "a.js > GET /a > empty") && !accepts("a.js > GET /a", "a.js > GET /a/:id"));
    let names = ["t/a.py::save[1]", "t/a.py::save_all"];
    assert_eq!(names.map(|name| accepts_case(KnownEntry::parse("a.py::save"), name)), [true, false]);
    assert!(accepts("exit: cannot", "exit: cannot open"));
    for entry in ["save", "fails/save", "old rules for short names: test-passes/fails/save"] {
        assert_eq!(["save", "save_all"].map(|name| accepts_case(KnownEntry::parse(entry), name)), [true, false]);
    }
    assert!(accepts_case(KnownEntry::parse("test-passes/fails when any cause"), "save"));
}

#[test]
fn an_entry_with_a_part_of_the_name_is_corrected() {
    let corrected = |entry| KnownEntry::parse(&case_fingerprint(entry)).correction(&case_fingerprint("cart.save_all"));
    assert!(corrected("save_all").unwrap().contains("\"test-passes/fails/cart.save_all\""));
    assert!(corrected("cart.save when kill").unwrap().contains("\"test-passes/fails/cart.save_all when kill\""));
    assert_eq!([corrected("load"), corrected("cart.save_all when kill")], [None, None]);
}

#[test]
fn advice_for_a_long_fingerprint_says_that_a_part_is_enough() {
    assert!(accept_advice("a/lost/b", &[]).starts_with("Accept:    add \"a/lost/b\" to `known`"));
    let long = accept_advice(&"word ".repeat(20), &["kill".to_owned()]);
    assert!(long.contains("a few of its words are enough:\n") && long.ends_with(" when kill\"\n"), "{long}");
}

#[test]
fn entry_matches_whole_words_of_a_violations_fingerprint() {
    let fingerprint = "programs-go-on/ended/db: bad\tfile\r";
    let accepts = |entry: &str, class| is_known(&[KnownEntry::parse(entry)], class, fingerprint, &[]);
    for entry in ["ended/db: bad", "programs*db*file", "* when any cause", "*ba*", "file\\r"] {
        assert!(accepts(entry, Class::Crash), "{entry}");
        assert!(
            !accepts(entry, Class::Harness) && !accepts(entry, Class::Inconclusive) && !accepts(entry, Class::Unarmed)
        );
    }
    for entry in ["", " ", "db*ended", "ended/dc", "file*file", "b: bad", "db: ba"] {
        assert!(!accepts(entry, Class::Crash), "{entry}");
    }
}

#[test]
fn entry_that_other_bugs_would_match_needs_a_cause() {
    let exit = "programs-go-on/ended/the program ended by itself: db: exit: assertion failed: index";
    for (entry, fingerprint) in [
        ("lost-write", "acknowledged/lost-write"),
        ("==acknowledged/lost-write", "acknowledged/lost-write"),
        ("*", "a/b/c"),
        ("ended by itself", exit),
        ("db: exit", exit),
        ("panicked/db", "programs-go-on/panicked/db: server.rs: index"),
    ] {
        let accepts = |entry: &str| is_known(&[KnownEntry::parse(entry)], Class::Crash, fingerprint, &[]);
        assert!(!accepts(entry) && accepts(&format!("{entry} when any cause")), "{entry}");
        assert!(KnownEntry::parse(entry).correction(fingerprint).is_some(), "{entry}");
    }
    assert!(always_accepts(&[KnownEntry::parse("db: exit: assertion failed: index")], exit));
}

#[test]
fn advice_suggests_no_entry_for_a_whole_rule() {
    let is_refused = |part: &str| accept_advice("a/lost", &[part.to_owned()]) == TOO_BROAD_ADVICE;
    assert!(is_refused("kill") && is_refused("caused by kill of db") && is_refused("db count = 3"));
    assert!(!is_refused("caused by kill at enters save") && !is_refused("SYNC = no"));
}

#[test]
fn entry_for_an_aimed_fault_excuses_no_recording_run() {
    assert!(!may_accept(&[KnownEntry::parse("lost when caused by kill at enters save")], "a/lost"));
}
