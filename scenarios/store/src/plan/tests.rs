//! Tests of the sections, steps and knobs of the store's plans. The crate `harness` tests the text format itself.

use harness::shrink::Search;

use super::*;
use crate::Store;

fn parse(text: &str) -> Result<Plan, PlanError> {
    Plan::parse(text, &Vocabulary::of::<Store>())
}

fn parsed(text: &str) -> Plan {
    parse(text).unwrap_or_else(|error| panic!("{}", error.render("plan", text)))
}

/// A plan with these lines. Without a line `cluster`, it has a small cluster.
fn plan_with(lines: &str) -> String {
    let cluster = "cluster = { stores = 3, tiflash = 1, spare = 1, release = \"8.1.0\" }\n";
    let cluster = if lines.contains("cluster = ") { "" } else { cluster };
    format!("reenact = 1\nscenario = \"hand-written\"\nseed = \"1\"\n{cluster}{lines}\n")
}

/// A plan as the printer writes it.
const PRINTED: &str = r#"reenact = 1
tests = "store"
scenario = "snapshot-gc"
seed = "7"
defects = ["tikv-11746"]
cluster = { stores = 3, tiflash = 1, release = "8.1.0", regions = 4 }
workload = { kind = "registers", clients = 3, rate = 40, keys = 128, value-bytes = [16, 4096], for = "10s" }
converge-within = "30s"
knobs = { "engine.memtable" = "32KiB", "snapshot.gc-tick" = "1s" }
steps = [
  { at = "1.25s", do = "crash", node = "store-2", keep = "prefix" },
  { at = "4s", do = "partition", sides = [["store-1"], ["store-2", "client-1"]], for = "2s" },
  { at = "5s", do = "split", key = "k0042" },
]
"#;

#[test]
fn a_printed_plan_stays_as_it_is() {
    let plan = parsed(PRINTED);
    assert_eq!(plan.to_string(), PRINTED);
    assert_eq!(plan.knobs.get(knobs::SNAPSHOT_GC_TICK), Nanos::secs(1));
}

#[test]
fn omitted_sections_have_defaults() {
    let plan = parsed(&plan_with(""));
    assert_eq!((plan.setup.workload, plan.setup.converge_within), (Workload::default(), DEFAULT_CONVERGE_WITHIN));
}

#[test]
fn the_example_of_every_kind_of_step_is_valid() {
    for kind in <Action as harness::plan::Action>::KINDS {
        let plan = parsed(&plan_with(&format!("steps = [{}]", harness::registry::step_example::<Store>(kind))));
        assert_eq!(harness::plan::Action::kind(&plan.steps[0].action), kind.name);
        assert!(!kind.doc.trim().is_empty(), "{}", kind.name);
    }
}

#[test]
fn every_key_of_the_workload_is_listed_with_its_default() {
    let keys = setup::WORKLOAD_KEYS.map(|(key, _)| format!("{key} = {}", Workload::default_of(key)));
    assert_eq!(
        parsed(&plan_with(&format!("workload = {{ {} }}", keys.join(", ")))).setup.workload,
        Workload::default()
    );
    assert!(Mix::KEYS.iter().all(|key| setup::WORKLOAD_KEYS.iter().any(|(listed, _)| listed == key)));
}

#[test]
fn the_default_of_every_knob_is_in_its_range() {
    for knob in knobs::TABLE {
        let plan = parsed(&plan_with(&format!("knobs = {{ \"{}\" = {} }}", knob.name, knob.default)));
        assert_eq!(plan.knobs.iter().next(), Some((knob.name, knob.default)));
    }
}

#[test]
fn an_invalid_section_is_refused_with_the_reason() {
    for (lines, message) in [
        ("cluster = { stores = 0, release = \"8.1.0\" }", "`stores` is 0"),
        ("cluster = { stores = 3, release = \"8.1\" }", "unknown release `8.1`"),
        ("cluster = { stores = 3 }", "the cluster needs `release`, as in `cluster = {"),
        ("cluster = { store = 3, release = \"8.1.0\" }", "unknown key `store` in the cluster"),
        ("workload = { kind = \"register\" }", "unknown kind of workload `register`"),
        ("workload = { rate = -1 }", "`rate` is -1: it is negative"),
        ("workload = { reads = 3 }", "unknown key `reads` in the workload"),
        ("workload = { value-bytes = [4096, 16] }", "`value-bytes` is [4096, 16]"),
        ("converge-within = \"-1s\"", "`converge-within` is \"-1s\": it is negative"),
        ("steps = [{ at = \"1s\", do = \"split\", key = \"\" }]", "`key` is \"\""),
        ("steps = [{ at = \"1s\", do = \"crash\", node = \"store-5\" }]", "unknown node `store-5`"),
        ("steps = [{ at = '1s', do = 'hold-task', node = 'store-1', task = 'aply' }]", "unknown task `aply`"),
        ("steps = [{ at = '1s', do = 'admin', node = 'store-1' }]", "unknown kind of step `admin`"),
        ("steps = [{ at = \"1s\", do = \"expect\" }]", "the step `expect` needs `on`"),
        ("steps = [{ at = \"1s\", do = \"write\", key = \"a\", within = \"1s\" }]", "of this step is `deadline`"),
        ("steps = [{ at = \"1s\", do = \"read\", key = \"a\", node = \"pd\" }]", "it should be a store"),
        ("trigger = [\"elected on store-5\"]", "unknown node `store-5`"),
        ("trigger = [\"leader-with-hung-disk on store-1\"]", "only a fact can name a process"),
        ("trigger = [{ fact = \"elected\", region = 4 }]", "unknown key `region` in a trigger"),
    ] {
        let error = parse(&plan_with(lines)).expect_err(lines).to_string();
        assert!(error.contains(message), "{lines}: {error}");
    }
}

#[test]
fn shrinking_keeps_the_recovery_of_lost_stores() {
    let lost = parsed(&plan_with(
        r#"cluster = { stores = 4, release = "8.1.0" }
steps = [
  { at = "9s", do = "lose", node = "store-1" },
  { at = "9s", do = "lose", node = "store-2" },
  { at = "9s", do = "unsafe-recover", stores = ["store-1", "store-2"] },
]"#,
    ));
    let count =
        |plan: &Plan, kind| plan.steps.iter().filter(|step| harness::plan::Action::kind(&step.action) == kind).count();
    let shrink = |fails: &dyn Fn(&Plan) -> bool| {
        let vocabulary = Vocabulary::of::<Store>();
        let mut search = Search::new(&lost, &vocabulary);
        loop {
            let attempts = search.attempts();
            if attempts.is_empty() {
                return search.best().clone();
            }
            match attempts.into_iter().find(|attempt| fails(&attempt.plan)) {
                Some(attempt) => search.adopt(attempt),
                None => search.reject(),
            }
        }
    };
    let one = shrink(&|plan| count(plan, "lose") > 0);
    assert_eq!(one.steps.len(), 1, "the others survive the loss of one store: {one}");
    let two = shrink(&|plan| count(plan, "lose") > 1);
    assert!(count(&two, "unsafe-recover") == 1 && two.setup.cluster.stores > 2, "{two}");
}
