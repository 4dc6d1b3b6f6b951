//! Macros that save a small system most of its boilerplate: `facts!` defines the events that its processes report, and
//! `small_system!` fills in the routine parts of `impl System`.

/// Defines a system's `Fact` enum, the events that its processes report, from a table.
///
/// In the short form, all fields are numbers:
///
/// ```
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
/// come from [`facts!`](crate::facts), and its steps from [`actions!`](crate::actions) or `sim::cluster::Action`.
///
/// `small_system!()` is for a system with a single process, called `node`. For several processes, use this form:
///
/// ```ignore
/// harness::small_system!(processes: ["node-1", "node-2", "node-3"], clients: ["client"]);
/// ```
///
/// Steps can refer to any process, and can cut its connections to clients, but they never stop a client. This form
/// also defines `COMMAND`, and `swarm`, the scenario that generates random plans.
#[macro_export]
macro_rules! small_system {
    () => {
        type Setup = ();
        $crate::small_system!(@shared);
    };
    (processes: $processes:expr $(, clients: $clients:expr)? $(,)?) => {
        const COMMAND: &'static str = "";

        type Setup = $crate::system::Named<Self>;

        fn processes() -> &'static [&'static str] {
            const { &$processes }
        }

        $(fn clients() -> &'static [&'static str] {
            const { &$clients }
        })?

        fn swarm() -> &'static $crate::Scenario<Self> {
            const { &$crate::Scenario::RANDOM }
        }

        fn aiming() -> Option<$crate::aiming::Aiming<Self>> {
            <Action as $crate::plan::Action>::aiming::<Self>()
        }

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
