//! Checks the form of the regression plans. The tests of the `reenact` binary replay them.

use harness::plan::Vocabulary;
use scenarios::{Store, plan::Plan};

#[test]
#[expect(clippy::disallowed_methods, reason = "the test reads plans of this repository")]
fn every_plan_has_a_trigger_and_no_defect() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../regressions");
    for entry in std::fs::read_dir(folder).expect("the folder of regressions exists") {
        let path = entry.expect("the folder can be read").path();
        let (text, name) = (std::fs::read_to_string(&path).expect("the plan can be read"), path.display());
        let plan = Plan::parse(&text, &Vocabulary::of::<Store>()).unwrap_or_else(|error| panic!("{name}: {error:?}"));
        assert!(plan.defects.is_empty() && plan.test_defects.is_empty(), "{name} must not use defects");
        assert!(!plan.trigger.is_empty(), "{name} needs a `trigger` that shows that it reaches its bug");
    }
}
