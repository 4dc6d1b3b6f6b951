//! The facts of a small system, as one table.

/// Makes the enum of a system's facts from a table. Fields are numbers.
///
/// ```
/// harness::facts! {
///     /// A client got the answer that its write succeeded.
///     Acknowledged "acknowledged" { value },
/// }
/// assert_eq!(Fact::Acknowledged { value: 7 }.index(), 0);
/// ```
///
/// In the long form, a field is a `Number` or a `Text`. Steps can wait for the fields in the first braces, and only
/// checkers see the others, which have any type.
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
    ($(#[doc = $doc:literal] $variant:ident $name:literal { $($field:ident),* },)*) => {
        $crate::facts! { $(#[doc = $doc] $variant $name { $($field: Number),* } {})* }

        impl Copy for Fact {}
    };
    ($(#[doc = $doc:literal] $variant:ident $name:literal { $($field:ident: $kind:ident),* } { $($more:ident: $type:ty),* })*) => {
        /// An event that a process reports about itself.
        #[derive(Clone, Debug, PartialEq, Eq, $crate::serde::Serialize, $crate::serde::Deserialize)]
        #[serde(crate = "harness::serde", tag = "fact", rename_all = "kebab-case")]
        pub enum Fact {
            $(#[doc = $doc] $variant {
                $(#[doc = "A field for which steps can wait."] $field: $crate::facts!(@$kind),)*
                $(#[doc = "A field for checkers."] #[serde(default)] $more: $type,)*
            },)*
        }

        impl Fact {
            /// The rows of the table.
            pub fn specs() -> Vec<$crate::plan::FactSpec> {
                vec![$($crate::plan::FactSpec {
                    name: $name,
                    component: "",
                    doc: $doc.trim_ascii_start(),
                    fields: vec![$((stringify!($field), $crate::plan::FieldKind::$kind)),*],
                }),*]
            }

            /// The row of this fact.
            pub fn index(&self) -> usize {
                enum Row { $($variant),* }
                match self { $(Self::$variant { .. } => Row::$variant as usize),* }
            }

            /// The name of this kind of fact.
            pub fn name(&self) -> &'static str {
                match self { $(Self::$variant { .. } => $name),* }
            }

            /// The value of a field.
            pub fn field(&self, name: &str) -> Option<$crate::event::Value<'static>> {
                match self { $(Self::$variant { $($field,)* .. } => {
                    $(if name == stringify!($field) { return Some($crate::facts!(@$kind $field)); })*
                    None
                })* }
            }
        }
    };
    (@Number) => { u64 };
    (@Text) => { $crate::event::Text };
    (@Number $field:ident) => { $crate::event::Value::Number(*$field) };
    (@Text $field:ident) => { $crate::event::Value::Text($field.as_str().to_owned().into()) };
}

/// The items of `impl System` that a small system does not write itself. It has no sections of its
/// own in plans, one topic, no events of clients and no shared state. Its facts come from
/// [`facts!`](crate::facts) and its steps from [`actions!`](crate::actions), or from
/// `sim::cluster::Action`.
///
/// `small_system!()` is for a system with a single process, called `node`. This is the form for
/// several processes:
///
/// ```ignore
/// harness::small_system!(processes: ["node-1", "node-2", "node-3"], clients: ["client"]);
/// ```
///
/// Steps can name each process and cut its connections to clients, but they never stop a client.
/// This form also writes `COMMAND` and `swarm`, which makes random plans.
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
