//! Macros that save a small system most of its boilerplate: `facts!` defines the events that its processes report, and
//! `small_system!` fills in the routine parts of `impl System`.

/// Defines a system's `Fact` enum, the events that its processes report, from a table.
///
/// In the short form, all fields are numbers:
///
/// ```
/// # extern crate runs as harness;
/// harness::facts! {
///     /// A client got the answer that its write succeeded.
///     Acknowledged "acknowledged" { value },
/// }
/// assert_eq!(Fact::Acknowledged { value: 7 }.index(), 0);
/// ```
///
/// In the long form, each row has two groups of fields. Steps can wait for the fields in the first group, each of which
/// is a `Number` or a `Text`. The fields in the second group can have any type, and only checkers see them.
///
/// ```
/// # extern crate runs as harness;
/// harness::facts! {
///     /// A program ended by itself.
///     Ended "ended" { how: Text } { last_lines: Vec<String> }
/// }
/// assert!(Fact::Ended { how: "a signal".into(), last_lines: Vec::new() }.field("how").is_some());
/// ```
#[macro_export]
macro_rules! facts {
    ($($rows:tt)*) => {
        $crate::fact_table! { ["harness::serde", $crate::event::Text] $($rows)* }
    };
}

/// Expands to the routine items of `impl System` for a small system.
///
/// Such a system has no plan sections of its own, a single event topic, no client events and no shared state. Its facts
/// come from [`facts!`](crate::facts), and its steps from [`actions!`](crate::actions). It has a single process,
/// called `node`.
#[macro_export]
macro_rules! small_system {
    () => {
        type Setup = ();
        $crate::small_system!(@shared);
    };
    (@shared) => {
        type Action = Action;
        type Fact = Fact;
        type ClientEvent = ();
        type Topic = ();
        type Context = ();
        type State = ();

        fn facts() -> Vec<$crate::plan::FactSpec> {
            Fact::specs()
        }

        fn fact_index(fact: &Fact) -> usize {
            fact.index()
        }

        fn fact_name(fact: &Fact) -> &'static str {
            fact.name()
        }

        fn fact_field<'a>(fact: &'a Fact, name: &str) -> Option<$crate::event::Value<'a>> {
            fact.field(name)
        }

        fn topic(_: &$crate::Event<Self>) {}
    };
}
