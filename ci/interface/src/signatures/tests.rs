//! Runs the real rustdoc on small crates and checks their listings, so that a change in its JSON format fails here
//! first.

use std::process::Command;

use super::*;

/// Describes the crate `low`, which has a feature, and the crate `high`, which uses it.
fn interface(low: &str, high: &str) -> Interface {
    let directory = tempfile::tempdir().unwrap();
    let file = |name: &str| directory.path().join(name);
    crate::write(&file("low.rs"), low).unwrap();
    crate::write(&file("high.rs"), high).unwrap();
    let flags = crate::rustdoc::FLAGS;
    for (program, arguments) in [
        ("rustc", "low.rs --emit=metadata --cap-lints=allow --cfg=feature=\"on\"".to_owned()),
        ("rustdoc", format!("low.rs {flags} --cfg=feature=\"on\"")),
        ("rustdoc", format!("low.rs {flags} -o bare")),
        ("rustdoc", format!("high.rs {flags} --extern=low=liblow.rmeta")),
    ] {
        let mut command = Command::new(program);
        command.args(["--edition=2024", "--crate-type=lib"]).args(arguments.split(' ')).env("RUSTC_BOOTSTRAP", "1");
        assert!(command.current_dir(&directory).status().unwrap().success(), "{program} {arguments}");
    }
    describe(&Json { full: vec![file("doc/low.json"), file("doc/high.json")], bare: vec![file("bare/low.json")] })
        .unwrap()
}

fn lines(interface: &Interface, path: &str) -> Vec<String> {
    interface.listing.get(path).unwrap_or_else(|| panic!("{path} is missing")).lines.iter().cloned().collect()
}

#[test]
fn an_item_that_moves_to_another_crate_keeps_its_lines() {
    let items = "#[derive(Clone)] pub struct S { pub x: u8 }
        impl S { pub fn new(x: u8) -> Self { S { x } } }
        pub fn f(name: &S) -> std::io::Result<()> { Ok(()) }";
    let before = interface("", &format!("pub mod m {{ {items} }}"));
    let moved = format!("mod private {{ {} }} pub use private::*;", items.replace("name", "other"));
    let after = interface(&moved, "pub mod m { pub use low::*; }");
    let expected = ["@::x: u8", "all fields: x", "fn @::new(u8) -> @", "impl Clone for @", "struct @"];
    assert_eq!(lines(&before, "high::m::S"), expected);
    assert_eq!(lines(&after, "high::m::S"), expected);
    assert_eq!(lines(&after, "high::m::f()"), ["fn @(&low::S) -> io::Result<()>"]);
    assert_eq!(crate::rules::lacking(&before.listing, &after.listing), Listing::default());
}

#[test]
fn an_alias_is_one_more_path_of_its_type() {
    let today = interface("pub struct New; pub type Old = New; pub fn f(_: Old) {}", "");
    assert_eq!(today.listing.get("low::Old").unwrap().paths, ["low::New", "low::Old"]);
    assert_eq!(lines(&today, "low::f()"), ["fn @(low::New)"]);
}

#[test]
fn hidden_items_are_listed_but_not_documented() {
    let today = interface("#[doc(hidden)] pub mod m { pub fn f() {} pub fn g() {} }", "pub use low::m::g;");
    assert_eq!(lines(&today, "low::m::f()"), ["fn @()"]);
    assert_eq!(Vec::from_iter(&today.documented), ["high", "high::g()", "low"]);
    assert!(today.uncommented.contains(&("low::m::f()".to_owned(), "fn @()".to_owned())));
}

#[test]
fn a_release_promises_no_new_hidden_item_and_nothing_within_one() {
    let source = "#[doc(hidden)] pub mod m { pub struct Inner { pub x: u8 } pub trait Private { type A; } }
        #[doc(hidden)] pub struct Type;
        impl Type { pub fn new() {} }
        #[non_exhaustive] pub enum E { A, #[doc(hidden)] B { x: u8 } }
        impl E { pub fn shown() {} #[doc(hidden)] pub fn own() {} }
        #[doc(hidden)] impl E { pub fn of_block() {} }
        impl m::Private for E { type A = u8; }
        impl From<Type> for E { fn from(_: Type) -> E { E::A } }
        impl Default for E { fn default() -> E { E::A } }
        pub trait T { fn must(); #[doc(hidden)] fn may() {} }";
    let today = interface(source, "#[doc(hidden)] pub use low::E;");
    let expected = "high\n  mod @\nlow\n  mod @\nlow::E\n  @::A\n  enum @\n  fn @::shown()\n  impl Default for @\n\
                    low::T\n  fn @::must()\n  required: must\n  trait @\n";
    assert_eq!(crate::rules::additions(&today, &[]).to_string(), expected);
}

#[test]
fn only_sets_that_users_can_name_in_full_are_closed() {
    let source = "pub struct Private(u8);
        #[non_exhaustive] pub enum Open { A { x: u8 } }
        pub enum Closed { A, B }
        pub trait T { fn must(); fn may() {} }
        impl T for u8 { fn must() {} }";
    let today = interface(source, "");
    assert_eq!(lines(&today, "low::Private"), ["struct @"]);
    assert_eq!(lines(&today, "low::Open"), ["@::A", "@::A::x: u8", "all fields of A: x", "enum @"]);
    assert_eq!(lines(&today, "low::Closed"), ["@::A", "@::B", "all variants: A B", "enum @"]);
    assert_eq!(lines(&today, "low::T"), ["fn @::may()", "fn @::must()", "impl @ for u8", "required: must", "trait @"]);
}

#[test]
fn lines_that_depend_on_features_are_marked() {
    let source = r#"#[cfg(feature = "on")] pub fn with() {}
        #[cfg(not(feature = "on"))] pub fn without() {}
        pub fn both() {}"#;
    let today = interface(source, "");
    assert_eq!(lines(&today, "low::with()"), ["(feature) fn @()"]);
    assert_eq!(lines(&today, "low::without()"), ["(no feature) fn @()"]);
    assert_eq!(lines(&today, "low::both()"), ["fn @()"]);
}
