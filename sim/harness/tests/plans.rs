//! Tests printing, parsing and shrinking plans, with a system that has a field of every type.
//!
//! `plans/errors.txt` contains plans with one mistake each, and the expected errors. To accept changed messages, run
//! the tests with `REENACT_REWRITE=1` and review the diff.

use harness::{
    Event, Outcome, Plan, RunOptions, Scenario, Seed, System,
    check::CheckSpec,
    event::Value,
    generate,
    plan::{
        Action as _, Between, FactSpec, FactValue, Field, FieldKind, Fields, KnobSpec, Knobs, Nanos, Node, On, Place,
        PlanError, Problem, Recorded, Size, Step, Vocabulary, When, Words, vocabulary::Draw,
    },
    shrink::{Attempt, Search, settings::smaller_counts},
    system,
    verdict::Class,
};
use proptest::prelude::*;

mod actions {
    use harness::plan::{Endpoint, Nanos, Node, Nodes, PointAction, Ratio, Sides, SignedNanos, Site, Size};

    harness::closed_list! {
        /// A colour.
        Colour, "colour", "red|green" {
            /// Red.
            Red = "red",
            /// Green.
            Green = "green",
        }
    }

    harness::checked_names! {
        /// A release of the system.
        Release, "release", |spot| spot.listed("release")?, |draw| draw.word("release");
    }

    harness::actions! {
        /// A node loses power.
        Crash "crash", r#"{ at = "1s", do = "crash", node = "node-1" }"# {
            /// The node.
            node "node": Node,
            /// How long it stays down.
            down "down": Nanos = Nanos::ZERO,
            /// The release after the restart.
            release "release": Option<Release> = None,
        }
        /// Groups of nodes cannot reach each other.
        Partition "partition", r#"{ at = "1s", do = "partition", sides = [["node-1"], ["node-2"]] }"# {
            /// The groups.
            sides "sides": Sides,
        }
        /// A link becomes slow.
        Slow "slow", r#"{ at = "1s", do = "slow", from = "node-1", to = "client-1" }"# {
            /// One end.
            from "from": Endpoint,
            /// The other end.
            to "to": Endpoint,
            /// The share of messages that are lost.
            loss "loss": Ratio = Ratio::ZERO,
        }
        /// A failpoint misbehaves.
        Failpoint "failpoint", r#"{ at = "1s", do = "failpoint", site = "before-write", action = "return" }"# {
            /// The failpoint.
            site "site": Site,
            /// Its action.
            action "action": PointAction,
        }
        /// Paints nodes.
        Paint "paint", r#"{ at = "1s", do = "paint", nodes = ["node-1"], colour = "red", label = "a" }"# {
            /// The nodes.
            nodes "nodes": Nodes,
            /// The colour.
            colour "colour": Colour,
            /// A text.
            label "label": String,
            /// A number.
            coats "coats": u64 = 1,
            /// A number that may be negative.
            offset "offset": i64 = 0,
            /// A flag.
            dry "dry": bool = true,
            /// A size.
            can "can": Size = Size::kib(1),
            /// A time that may be negative.
            shift "shift": SignedNanos = SignedNanos(0),
        }
    }
}

mod knobs {
    use harness::plan::{Between, Nanos, Size};

    harness::knobs! {
        /// The size of the cache.
        CACHE "cache": Size = Size::mib(1), Size::kib(4) => Size::mib(64);
        /// Ticks until an election.
        TICKS "ticks": u64 = 10, 2 => 100;
        /// The delay of a message.
        DELAY "delay": Between = Between::new(Nanos::millis(1), Nanos::millis(2)),
            Between::new(Nanos::ZERO, Nanos::ZERO) => Between::new(Nanos::secs(10), Nanos::secs(10));
    }
}

failpoints::sites! {
    /// Failpoints.
    pub mod site in "disk" {
        /// Before a write.
        BEFORE_WRITE: Sync = "before-write";
    }
}

failpoints::defects! {
    /// Historic defects.
    pub mod defect {
        /// Loses a write.
        ISSUE_1: "issue-1" from "system#1" = "a write is not synced";
        /// Loses a read.
        ISSUE_2: "issue-2" from "system#2" = "a read is not repeated";
    }
}

/// A system that never runs.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Painter;

/// The number of nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Setup {
    nodes: u64,
}

impl system::Setup for Setup {
    const KEYS: &'static [&'static str] = &["nodes"];

    fn read(plan: &Fields<'_, '_>) -> Result<Self, PlanError> {
        Ok(Self { nodes: plan.required("nodes", Some("nodes = 3"))? })
    }

    fn write(&self, _: &str, out: &mut String) {
        self.nodes.write(out);
    }

    fn nodes(&self) -> Vec<String> {
        (1..=self.nodes).map(|number| format!("node-{number}")).collect()
    }

    fn endpoints(&self) -> Vec<String> {
        self.nodes().into_iter().chain(["client-1".to_owned()]).collect()
    }

    fn simpler(&self) -> Vec<(String, Self)> {
        smaller_counts(self.nodes, 1).map(|nodes| (format!("{nodes} nodes"), Self { nodes })).collect()
    }
}

impl System for Painter {
    const COMMAND: &'static str = "painter";

    type Setup = Setup;
    type Action = actions::Action;
    type Fact = ();
    type ClientEvent = ();
    type Topic = ();
    type Context = ();
    type State = ();

    fn run(_: &Plan<Self>, _: &RunOptions) -> Outcome {
        unreachable!("these tests run no plan")
    }

    fn scenarios() -> &'static [&'static Scenario<Self>] {
        &[]
    }

    fn swarm() -> &'static Scenario<Self> {
        static SWARM: Scenario<Painter> =
            Scenario { name: "swarm", doc: "Random plans.", histories: &[], generate: |seed, _| random(seed) };
        &SWARM
    }

    fn checks() -> &'static [CheckSpec<Self>] {
        &[]
    }

    fn facts() -> Vec<FactSpec> {
        let fields = vec![
            ("term", FieldKind::Number),
            ("file", FieldKind::Text),
            ("again", FieldKind::Flag),
            ("to", FieldKind::Node),
        ];
        vec![
            FactSpec { name: "elected", component: "raft", doc: "A leader is elected.", fields: Vec::new() },
            FactSpec { name: "sent", component: "raft", doc: "A file is sent.", fields },
        ]
    }

    fn fact_index((): &()) -> usize {
        0
    }

    fn fact_name(_: &Self::Fact) -> &'static str {
        "painted"
    }

    fn fact_field<'a>((): &'a (), _: &str) -> Option<Value<'a>> {
        None
    }

    fn topic(_: &Event<Self>) {}

    fn knobs() -> &'static [KnobSpec] {
        knobs::TABLE
    }

    fn failpoints() -> failpoints::Catalog {
        failpoints::Catalog { sites: &[site::TABLE], defects: &[defect::TABLE] }
    }

    fn words() -> Words {
        Words::from([("release", vec!["1.0", "2.0"])])
    }
}

/// A random plan with every part that a plan can have.
fn random(seed: u64) -> Plan<Painter> {
    let mut plan: Plan<Painter> = generate::random("swarm", seed, Setup { nodes: 1 + seed % 4 }, Nanos::secs(20));
    let (vocabulary, nodes) = (Vocabulary::of::<Painter>(), system::Setup::nodes(&plan.setup));
    let stream = &mut Seed::new(seed).split("rest").stream();
    let mut draw = Draw { stream, nodes: &nodes, endpoints: &nodes, vocabulary: &vocabulary };
    plan.knobs = Knobs::draw(knobs::TABLE, &mut draw);
    plan.defects = if bool::draw(&mut draw) { vec!["issue-2".to_owned()] } else { Vec::new() };
    plan.test_defects = if bool::draw(&mut draw) { vec!["worker-panics".to_owned()] } else { Vec::new() };
    plan.trigger = if bool::draw(&mut draw) { vec!["sent".to_owned()] } else { Vec::new() };
    let fields = [
        ("term", FactValue::Number(u64::draw(&mut draw))),
        ("file", FactValue::Text(String::draw(&mut draw))),
        ("again", FactValue::Flag(bool::draw(&mut draw))),
        ("to", FactValue::Text(Node::draw(&mut draw).as_str().to_owned())),
    ];
    let on = On {
        fact: "sent".to_owned(),
        node: Field::draw(&mut draw),
        nth: 1 + draw.number(9),
        fields: fields
            .into_iter()
            .filter(|_| draw.stream.ratio(1, 2))
            .map(|(name, value)| (name.to_owned(), value))
            .collect(),
        within: Nanos::draw(&mut draw),
        after: (!plan.steps.is_empty()).then_some(1),
    };
    let kind = &actions::Action::KINDS[0];
    plan.steps.push(Step { when: When::On(on), action: actions::Action::draw(kind, &mut draw) });
    plan.recorded = bool::draw(&mut draw).then(|| Recorded {
        class: *draw.stream.pick(Class::ALL).expect("there are classes"),
        check: String::draw(&mut draw),
        fingerprint: String::draw(&mut draw),
        step: u64::draw(&mut draw),
        trace: draw.stream.next_u64(),
        build: String::draw(&mut draw),
    });
    plan
}

fn parse(text: &str) -> Result<Plan<Painter>, PlanError> {
    Plan::parse(text, &Vocabulary::of::<Painter>())
}

fn parsed(text: &str) -> Plan<Painter> {
    parse(text).unwrap_or_else(|error| panic!("{}", error.render("plan", text)))
}

/// A plan as the printer writes it.
const PRINTED: &str = r#"reenact = 1
scenario = "hand-written"
seed = "18446744073709551615"
defects = ["issue-1"]
nodes = 4
knobs = { "cache" = "32KiB", "ticks" = 20 }
trigger = ["sent"]
steps = [
  { at = "1.25s", do = "crash", node = "node-2", down = "500ms" },
  { after = 1, wait = "700ms", do = "slow", from = "node-1", to = "client-1" },
  { at = "4s", do = "partition", sides = [["node-1"], ["node-2", "node-3"]] },
  { on = { fact = "sent", node = "node-1", nth = 2 }, within = "5.5s", do = "paint", nodes = ["node-1"], colour = "red", label = "é" },
  { after = 4, on = { fact = "elected" }, within = "1s", do = "failpoint", site = "before-write", action = "1*sleep(33ms)" },
]

[recorded] # what happened when this file was kept; it never affects a run
class = "crash"
check = "no-panic"
fingerprint = "no-panic/painter"
step = 18422
trace = "00c0ffee00c0ffee"
build = "debug"
"#;

#[test]
fn a_printed_plan_stays_as_it_is() {
    let plan = parsed(PRINTED);
    assert_eq!(plan.to_string(), PRINTED);
    assert_eq!((plan.knobs.get(knobs::TICKS), plan.knobs.get(knobs::CACHE)), (20, Size::kib(32)));
}

#[test]
fn a_knob_is_clamped_to_its_range() {
    let mut knobs = Knobs::default();
    knobs.set(self::knobs::TICKS, 0);
    knobs.set(self::knobs::DELAY, Between::new(Nanos::secs(20), Nanos::secs(1)));
    assert_eq!(knobs.get(self::knobs::TICKS), 2);
    let delay = knobs.get(self::knobs::DELAY);
    assert!(delay.least <= delay.most && delay.most <= Nanos::secs(10), "{delay:?}");
}

#[test]
fn bytes_that_are_not_text_are_refused_with_their_place() {
    let parse = |bytes: &[u8]| Plan::<Painter>::parse_bytes(bytes, &Vocabulary::of::<Painter>()).unwrap_err();
    let error = parse(b"reenact = 1\nse\xff\xfe");
    assert_eq!((error.place, error.problem), (Place { line: 2, column: 3 }, Problem::NotText));
    assert_eq!(parse(b"\x7fELF\x02\x00").problem, Problem::NotText);
}

#[test]
fn every_mistake_has_its_message() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/plans/errors.txt");
    let expected = std::fs::read_to_string(path).expect("the file is in the repository");
    let mut found = String::new();
    for case in expected.split_inclusive("\n====\n") {
        let case = case.trim_end_matches("====\n").trim_end_matches('\n');
        let (plan, _) = case.split_once("\n----").expect("a line of dashes follows the plan");
        // A case is a whole plan, or lines with `| ` that are added to a valid plan.
        let text = match plan.strip_prefix("| ") {
            Some(lines) => valid_except(&lines.replace("\n| ", "\n")),
            None => plan.to_owned(),
        };
        let error = parse(&text).expect_err(&format!("the plan has a mistake:\n{text}"));
        found.push_str(&format!("{plan}\n----\n{}\n\n====\n", error.render("p.toml", &text)));
    }
    if std::env::var_os("REENACT_REWRITE").is_some() {
        std::fs::write(path, &found).expect("the repository is writable");
    }
    let difference = expected.lines().zip(found.lines()).find(|(expected, found)| expected != found);
    assert!(expected == found, "REENACT_REWRITE=1 accepts the new messages; first difference: {difference:#?}");
}

/// A valid plan in which these lines replace those with the same keys.
fn valid_except(lines: &str) -> String {
    let valid = [("reenact", "1"), ("scenario", "\"swarm\""), ("seed", "\"7\""), ("nodes", "3")];
    let kept = valid.iter().filter(|(key, _)| !lines.lines().any(|line| line.starts_with(key)));
    kept.map(|(key, value)| format!("{key} = {value}\n")).collect::<String>() + lines + "\n"
}

proptest! {
    #[test]
    fn a_random_plan_can_be_printed_and_parsed(seed: u64) {
        let plan = random(seed);
        let text = plan.to_string();
        match parse(&text) {
            Ok(again) => {
                prop_assert_eq!(&again, &plan);
                prop_assert_eq!(&again.to_string(), &text);
            }
            Err(error) => return Err(TestCaseError::fail(error.render("printed", &text))),
        }
        let step_lines = text.lines().filter(|line| line.starts_with("  { ")).count();
        prop_assert_eq!(step_lines, plan.steps.len());
    }

    #[test]
    fn a_comment_may_be_any_text(seed: u64, text: String, lines in "([a\"\\[=#\u{0}\u{7}\u{1b}\u{7f}\u{85}\u{2028}\t\r\n]|\\PC){0,40}") {
        let plan = random(seed);
        for comment in [text, lines] {
            let text = plan.with_comment(&comment);
            match parse(&text) {
                Ok(again) => prop_assert_eq!(&again, &plan),
                Err(error) => return Err(TestCaseError::fail(error.render("commented", &text))),
            }
        }
    }

    #[test]
    fn no_text_panics_the_parser(text: String, bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        let _ = parse(&text);
        let _ = Plan::<Painter>::parse_bytes(&bytes, &Vocabulary::of::<Painter>());
    }

    #[test]
    fn an_error_in_a_damaged_plan_has_its_place_in_the_text(
        at in 0..PRINTED.len(), cut in 0..40usize, insert in "[-a-z0-9\"{}\\[\\], =.é\n]{0,6}"
    ) {
        let (at, end) = (PRINTED.floor_char_boundary(at), PRINTED.ceil_char_boundary((at + cut).min(PRINTED.len())));
        let text = format!("{}{insert}{}", &PRINTED[..at], &PRINTED[end..]);
        match parse(&text) {
            Ok(plan) => prop_assert_eq!(parse(&plan.to_string()), Ok(plan)),
            Err(error) => {
                // If something is missing at the end, the place is the line after the last one.
                prop_assert!(error.place.line <= text.lines().count() + 1, "{}", error);
                let line = text.lines().nth(error.place.line - 1).unwrap_or("");
                prop_assert!(error.place.column <= line.chars().count() + 1, "{}", error);
                let rendered = error.render("p", &text);
                prop_assert!(rendered.starts_with(&format!("p:{}:", error.place)), "{rendered}");
            }
        }
    }
}

/// Shrinks against a known failure. Returns the smallest plan and the number of attempts.
fn shrink(text: &str, fails: impl Fn(&Plan<Painter>) -> bool) -> (Plan<Painter>, usize) {
    let (start, vocabulary) = (parsed(text), Vocabulary::of::<Painter>());
    assert!(fails(&start), "the first plan fails");
    let (mut search, mut count) = (Search::new(&start, &vocabulary), 0);
    loop {
        let attempts = search.attempts();
        if attempts.is_empty() {
            return (search.best().clone(), count);
        }
        let found = attempts.into_iter().find(|attempt| {
            count += 1;
            fails(&attempt.plan)
        });
        match found {
            Some(attempt) => search.adopt(attempt),
            None => search.reject(),
        }
    }
}

fn has(plan: &Plan<Painter>, kind: &str) -> bool {
    plan.steps.iter().any(|step| step.action.kind() == kind)
}

#[test]
fn shrinking_leaves_only_what_the_failure_needs() {
    let (small, count) = shrink(PRINTED, |plan| has(plan, "crash") && has(plan, "slow"));
    let kinds: Vec<_> = small.steps.iter().map(|step| step.action.kind()).collect();
    assert_eq!(kinds, ["crash", "slow"], "{small}");
    assert_eq!(small.setup.nodes, 2, "the step `crash` names node-2");
    assert_eq!(small.knobs.iter().count(), 0);
    assert_eq!(small.defects, ["issue-1"], "the only defect stays");
    let times: Vec<_> = small.steps.iter().map(|step| step.when.clone()).collect();
    assert_eq!(times, [When::At(Nanos::ZERO), When::After { step: 1, wait: Nanos::ZERO }], "the order stays");
    assert!(count < 1_000, "{count} attempts");
}

#[test]
fn a_step_inherits_the_fact_that_an_omitted_step_waited_for() {
    let waits = |plan: &Plan<Painter>| {
        plan.steps.iter().any(|step| match &step.when {
            When::On(on) => step.action.kind() == "slow" && on.fact == "sent",
            _ => false,
        })
    };
    let text = PRINTED.replace("{ after = 4, on = { fact = \"elected\" }, within = \"1s\", do = \"failpoint\", site = \"before-write\", action = \"1*sleep(33ms)\" }", "{ after = 4, do = \"slow\", from = \"node-1\", to = \"client-1\" }");
    let (small, _) = shrink(&text, |plan| waits(plan) || has(plan, "paint") && has(plan, "slow"));
    assert!(waits(&small) && small.steps.len() == 1, "{small}");
}

#[test]
fn shrinking_tries_other_seeds() {
    let seeded = PRINTED.replace("18446744073709551615", "7");
    // Without the partition, only seed 3 fails.
    let (small, _) = shrink(&seeded, |plan| has(plan, "crash") && (has(plan, "partition") || plan.seed == 3));
    assert!(!has(&small, "partition") && small.seed == 3, "{small}");
    // The search tries more seeds for single steps.
    let (small, _) = shrink(&seeded, |plan| has(plan, "crash") && (has(plan, "partition") || plan.seed == 19));
    assert!(!has(&small, "partition") && small.seed == 19, "{small}");
}

#[test]
fn shrinking_keeps_a_plan_that_is_needed_as_a_whole() {
    let start = parsed(PRINTED).without_record();
    let (small, _) = shrink(PRINTED, |other| other.without_record() == start);
    assert_eq!(small, start);
}

#[test]
fn every_attempt_is_another_valid_plan() {
    let (start, vocabulary) = (parsed(PRINTED), Vocabulary::of::<Painter>());
    let attempts = Search::new(&start, &vocabulary).attempts();
    assert!(attempts.len() > 30, "{}", attempts.len());
    for Attempt { what, plan, .. } in attempts {
        assert_ne!(plan, start, "{what}");
        assert_eq!(parsed(&plan.to_string()), plan, "{what}");
    }
}

#[test]
fn each_time_visits_every_duration_of_a_step() {
    let mut action = parsed(PRINTED).steps[0].action.clone();
    action.each_time(&mut |time| *time = Nanos(time.0 / 2));
    let actions::Action::Crash { down, .. } = action else { panic!("{action:?}") };
    assert_eq!(down, Nanos::millis(250));
}
