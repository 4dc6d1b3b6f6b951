//! Makes the assertions of the Antithesis SDK count: a false one fails the run, and the others are obligations.

use env::event::Facts;
use harness::{check::Violation, obligations::CAMPAIGN_RUNS, properties::SdkAssertion, recorder::Stamp};

use super::{
    obligations::{self, Subject},
    system::Declared,
};
use crate::{entropy::sdk, run::Run};

const CHECK: &str = "assertions";

pub(super) fn watch<F: Facts>(run: &Run<Declared<F>>) {
    let Run { sim, plan, recorder } = run.clone();
    sdk::listen(Box::new(move |process, line| {
        let Some(assertion) = SdkAssertion::from_line(line) else { return };
        let Some((kind, holds)) = assertion.result() else { return };
        if assertion.must_hit {
            let runs = if kind == "always" { 1 } else { CAMPAIGN_RUNS };
            let runs = obligations::is_random(&plan).then_some(runs);
            Subject::Assertion.rows(assertion.name(), holds.is_some(), runs).for_each(|row| recorder.note(row));
        }
        if holds == Some(false) {
            let name = sim.core.cell(process).map_or_else(|| "the test".into(), |cell| cell.name.clone());
            let detail = format!(
                "{name} failed `{}` ({kind}) at {}: {}",
                assertion.name(),
                assertion.place(),
                assertion.details
            );
            let violation = Violation::new("fails", detail).at(assertion.name());
            let violation = Violation { check: CHECK.to_owned(), node: process.number().try_into().ok(), ..*violation };
            let now = sim.stamp_now();
            recorder.report_violation(violation, Stamp { step: now.step, time_ns: now.true_ns });
        }
    }));
}
