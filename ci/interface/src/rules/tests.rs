//! Tests each compatibility rule by changing the listing of a small release.

use super::*;

const RELEASED: &str = "\
a::S b::S
  struct @
  @::x: u8
  all fields: x
a::T
  trait @
  fn @::m(&self)
  required: m
a::f()
  fn @(a::S)
";

fn releases() -> [Release; 1] {
    [Release { commit: "r1", listing: Listing::parse(RELEASED).unwrap() }]
}

fn interface(text: &str) -> Interface {
    Interface { listing: Listing::parse(text).unwrap(), ..Interface::default() }
}

fn cases(today: &Interface, added: &Listing, accepted: &str) -> Vec<String> {
    let problems = check(today, &releases(), added, &parse_accepted(accepted).unwrap());
    problems.into_iter().flat_map(|problem| problem.cases).collect()
}

/// The cases that remain after the command `add`.
fn after_add(today: &Interface) -> Vec<String> {
    cases(today, &additions(today, &releases()), "")
}

fn changed(from: &str, to: &str) -> Interface {
    assert!(RELEASED.contains(from), "{from}");
    interface(&RELEASED.replace(from, to))
}

#[test]
fn an_unchanged_interface_passes() {
    assert_eq!(cases(&interface(RELEASED), &Listing::default(), ""), [""; 0]);
}

#[test]
fn listing_a_break_as_an_addition_does_not_hide_it() {
    for (from, to, expected) in [
        ("  @::x: u8\n  all fields: x", "  all fields:", &["r1 a::S: @::x: u8", "r1 a::S: all fields: -x"][..]),
        ("x: u8", "x: u16", &["r1 a::S: @::x: u8"]),
        ("all fields: x", "all fields: x y\n  @::y: u8", &["r1 a::S: all fields: +y"]),
        ("  all fields: x\n", "", &["r1 a::S: all fields, which users could name"]),
        ("required: m", "required: m n", &["r1 a::T: required: +n"]),
        (" b::S", "", &["r1 b::S: the path"]),
        ("fn @(a::S)", "fn @(&a::S)", &["r1 a::f(): fn @(a::S)"]),
        ("fn @(a::S)", "(feature) fn @(a::S)", &["r1 a::f(): fn @(a::S)"]),
        (" b::S", "\n  struct @\n  @::x: u8\n  all fields: x\nb::S", &["r1 b::S: the same type as a::S"]),
    ] {
        assert_eq!(after_add(&changed(from, to)), expected, "{to}");
    }
}

#[test]
fn changes_that_break_no_program_pass_once_they_are_listed() {
    let moved = interface(&RELEASED.replace("(a::S)", "(c::Moved)").replace("a::S b::S", "c::Moved a::S b::S"));
    for today in [
        moved,
        changed("required: m", "required:"),
        changed("required: m", "required: m\n  fn @::with_default(&self)"),
        changed("fn @(a::S)", "const fn @(a::S)"),
        changed("a::f()", "a::New\n  struct @\na::f()"),
    ] {
        assert_eq!(cases(&today, &Listing::default(), "").len(), 1, "{}", today.listing);
        assert_eq!(after_add(&today), [""; 0]);
    }
}

#[test]
fn the_list_of_additions_must_be_exact() {
    let today = changed("a::f()", "a::g()\n  fn @()\na::f()");
    assert_eq!(cases(&today, &Listing::default(), ""), ["a::g(): fn @()"]);
    assert_eq!(cases(&interface(RELEASED), &additions(&today, &releases()), ""), ["a::g(): fn @()"]);
}

#[test]
fn a_hidden_item_is_kept_only_if_a_release_has_it() {
    let hide = |mut today: Interface| {
        today.hidden.paths = ["a::f()", "a::New", "c::S"].map(String::from).into();
        today.hidden.lines = [("a::T".to_owned(), "fn @::n()".to_owned())].into();
        cases(&today, &Listing::default(), "")
    };
    assert_eq!(hide(changed("a::f()", "a::New\n  all fields: x\na::f()")), [""; 0]);
    assert_eq!(hide(changed("b::S", "b::S c::S")), [""; 0]);
    assert_eq!(hide(changed("required: m", "required: m\n  fn @::n()")), [""; 0]);
    assert_eq!(hide(changed("required: m", "required: m n\n  fn @::n()"))[0], "r1 a::T: required: +n");
    assert_eq!(hide(changed("fn @(a::S)", "fn @()")), ["r1 a::f(): fn @(a::S)"]);
}

#[test]
fn a_new_type_must_be_able_to_grow() {
    for members in ["all fields: x", "all variants: A"] {
        assert_eq!(after_add(&changed("a::f()", &format!("a::New\n  {members}\na::f()"))), ["a::New"]);
    }
}

#[test]
fn only_new_items_need_a_comment() {
    let mut today = changed("a::f()", "a::g()\n  fn @()\na::f()");
    today.uncommented = [("a::f()", "fn @(a::S)"), ("a::g()", "fn @()")].map(|(a, b)| (a.into(), b.into())).into();
    assert_eq!(after_add(&today), ["a::g(): fn @()"]);
}

#[test]
fn an_accepted_difference_needs_a_reason_and_must_exist() {
    let accepted = "# A reason.\nr1 b::S: the path\n";
    let none = Listing::default();
    assert_eq!(cases(&changed(" b::S", ""), &none, accepted), [""; 0]);
    assert_eq!(cases(&interface(RELEASED), &none, accepted), ["r1 b::S: the path"]);
    assert!(parse_accepted(&format!("{accepted}\nr1 a::T: the path\n")).is_err());
}

#[test]
fn an_older_release_keeps_only_what_the_newer_one_lacks() {
    let older = RELEASED.replace("  @::x: u8\n", "  @::x: u8\n  fn @::gone()\n") + "a::gone\n  mod @\n";
    let part = lacking(&Listing::parse(&older).unwrap(), &Listing::parse(RELEASED).unwrap());
    assert_eq!(part.to_string(), "a::S b::S\n  fn @::gone()\na::gone\n  mod @\n");
}
