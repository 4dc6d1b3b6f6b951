//! Tests which failures a `known` entry accepts, under the current rules and those of release 0.5.0.

use super::*;

/// Returns the fingerprint of a run in which the test case `name` failed.
fn case_fingerprint(name: &str) -> String {
    format!("test-passes/fails/{name}")
}

/// Whether a `known` entry tolerates a failure of the test case `name`.
fn accepts_case(entry: KnownEntry, name: &str) -> bool {
    is_known(&[entry], Class::Safety, &case_fingerprint(name), &[])
}

/// Returns an entry for a failing test case that also matches by the rules of release 0.5.0.
fn old_entry(name: &str) -> KnownEntry {
    KnownEntry::parse(&case_fingerprint(name)).with_old_rules()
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
    assert_eq!(unused_entries(&[exact(&[]), KnownEntry::class(Class::Crash)], &BTreeMap::new()), ["a/late"]);
}

#[test]
fn entries_stored_by_release_0_6_0_keep_their_meaning_and_text() {
    let stored = r#"["==a/late when lose","every failure of the class crash","**test-passes/fails/sav","==1==ERROR"]"#;
    let entries: Vec<KnownEntry> = serde_json::from_str(stored).unwrap();
    assert_eq!(serde_json::to_string(&entries).unwrap(), stored);
    let built =
        [KnownEntry::exact("a/late", vec!["lose".to_owned()]), KnownEntry::class(Class::Crash), old_entry("sav")];
    assert_eq!(entries[..3], built);
    let accepts = |class, fingerprint: &str| is_known(&entries, class, fingerprint, &["lose".to_owned()]);
    assert!(accepts(Class::Liveness, "a/late") && !accepts(Class::Liveness, "a/later") && accepts(Class::Crash, "b"));
    assert!(accepts(Class::Safety, &case_fingerprint("save")) && accepts(Class::Safety, "alarm: ==1==ERROR: overflow"));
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
    assert!(accepts("exit: cannot", "exit: cannot open") && accepts_case(KnownEntry::parse("save"), "save_and_close"));
}

#[test]
fn old_entry_matches_the_short_name_from_each_runner() {
    for (entry, name) in [
        ("test_total", "tests.test_cart.Cart.test_total"),
        ("TestTotal", "example.com/shop/cart.TestTotal"),
        ("TestTotal", "example.com/shop/cart.TestTotal/empty"),
        ("TestTotal/v1.2", "cart.TestTotal/v1.2"),
        ("tests::total", "shop tests::total"),
        ("total", "shop::cart total"),
        ("adds it up", "test/cart.js > cart > adds it up"),
    ] {
        assert!(accepts_case(old_entry(entry), name), "{entry} for {name}");
        assert!(accepts_case(KnownEntry::parse(&format!("fails/{entry}")).with_old_rules(), name), "{entry}");
        assert_eq!(old_entry(entry).exact_entry_if_loose(&case_fingerprint(name)), None, "{entry} for {name}");
    }
    for (entry, name) in [
        ("test_total", "test_cart.py::test_total"),
        ("total", "cart.Cart.test_total"),
        ("total", "shop tests::total"),
        ("up", "test/cart.js > adds it up"),
        ("total", "exit: cannot open cart.total"),
    ] {
        assert!(!accepts_case(old_entry(entry), name), "{entry} for {name}");
    }
    assert!(!is_known(&[old_entry("test_total")], Class::Safety, "test-passes/hangs/cart.Cart.test_total", &[]));
}

#[test]
fn only_an_old_entry_for_a_timeout_accepts_a_case_that_hangs() {
    let accepts = |entry, fingerprint| is_known(&[entry], Class::Safety, fingerprint, &[]);
    assert!(accepts(old_entry("timeout"), "test-passes/hangs/cart.test_total"));
    assert!(!accepts(old_entry("timeout"), "test-passes/crashes/cart.test_total"));
    assert!(!accepts(KnownEntry::parse(&case_fingerprint("timeout")), "test-passes/hangs/cart.test_total"));
}

#[test]
fn old_entry_matches_a_prefix_with_a_warning_that_names_the_exact_entry() {
    for (entry, name) in [("save", "save_all"), ("sav", "save"), ("saves", "saves it"), ("save", "cart.save_all")] {
        assert!(accepts_case(old_entry(entry), name), "{entry} for {name}");
        assert_eq!(old_entry(entry).exact_entry_if_loose(&case_fingerprint(name)), Some(case_fingerprint(name)));
    }
    assert_eq!(
        old_entry("save when kill").exact_entry_if_loose(&case_fingerprint("save_all")),
        Some(case_fingerprint("save_all when kill"))
    );
    let count = |entries: &[KnownEntry]| loose_match_warnings(entries, &case_fingerprint("save_all")).len();
    assert_eq!(count(&[old_entry("save"), old_entry("other")]), 1);
    assert_eq!(
        [
            count(&[old_entry("save*")]),
            count(&[old_entry("save_")]),
            count(&[old_entry("save"), old_entry("save_all")])
        ],
        [0; 3]
    );
    assert_eq!(unused_entries(&[old_entry("save")], &BTreeMap::new()), [case_fingerprint("save")]);
}

#[test]
fn prefix_of_a_full_name_matches_only_if_release_0_5_0_used_that_name() {
    let entry = |name: &str| KnownEntry::parse(&case_fingerprint(name)).with_old_rules_for_short_names();
    for (pattern, name, is_accepted) in [
        ("cart.Cart.test_save", "cart.Cart.test_save", true),
        ("cart.Cart.test_save", "cart.Cart.test_save_all", false),
        ("shop tests::save", "shop tests::save_all", false),
        ("cart.js > saves", "cart.js > saves all", false),
        ("test_save", "cart.Cart.test_save_all", true),
        ("cart.py::test_save", "cart.py::test_save_all", true),
    ] {
        assert_eq!(accepts_case(entry(pattern), name), is_accepted, "{pattern} for {name}");
        let stored = serde_json::to_string(&entry(pattern)).unwrap();
        assert_eq!(accepts_case(serde_json::from_str(&stored).unwrap(), name), is_accepted, "{stored} for {name}");
    }
}

#[test]
fn old_entry_that_accepts_a_hang_without_naming_a_timeout_gets_a_warning() {
    let hang = "test-passes/hangs/cart.test_total";
    assert_eq!(old_entry("*").exact_entry_if_loose(hang).as_deref(), Some(hang));
    let count = |entry| loose_match_warnings(&[entry], hang).len();
    assert_eq!(
        [old_entry("*"), old_entry("timeout"), KnownEntry::parse("test-passes/*").with_old_rules()].map(count),
        [1, 0, 0]
    );
}

#[test]
fn advice_for_a_long_fingerprint_says_that_a_part_is_enough() {
    assert!(accept_advice("a/lost/b", &[]).starts_with("Accept:    add \"a/lost/b\" to `known`"));
    let long = accept_advice(&"word ".repeat(20), &["kill".to_owned()]);
    assert!(long.contains("a few of its words are enough:\n") && long.ends_with(" when kill\"\n"), "{long}");
}

#[test]
fn entry_matches_any_substring_of_a_violations_fingerprint() {
    let fingerprint = "programs-go-on/ended/db: bad\tfile\r";
    let accepts = |entry: &str, class| is_known(&[KnownEntry::parse(entry)], class, fingerprint, &[]);
    for entry in ["ended/db", "programs*db*file", "*", "**", "*bad*", "file\\r"] {
        assert!(accepts(entry, Class::Crash), "{entry}");
        assert!(
            !accepts(entry, Class::Harness) && !accepts(entry, Class::Inconclusive) && !accepts(entry, Class::Unarmed)
        );
    }
    for entry in ["", " ", "db*ended", "ended/dc", "file*file"] {
        assert!(!accepts(entry, Class::Crash), "{entry}");
    }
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
