//! Draws how the network of a random plan delivers: long writes in pieces, and datagrams twice.

use harness::{
    Plan, Stream,
    plan::{Ratio, Size},
};

use crate::spec::{Installed, SystemFile, faults, knobs, settings::SearchPart, steps::Kind};

/// The bytes of a segment with an MTU of 1500, and those that every host must accept. Real networks hardly ever cut a
/// shorter write, so a failure with one would be no finding.
const SEGMENTS: [Size; 3] = [Size(1448), Size(1448), Size(536)];

pub fn draw_delivery(plan: &mut Plan<Installed>, system: &SystemFile, stream: &mut Stream) {
    let segment = *stream.pick(&SEGMENTS).expect("the list is not empty");
    let has_pieces = stream.ratio(1, 4);
    let has_breaks = stream.ratio(2, 3);
    let has_duplicates = stream.ratio(1, 4);
    if has_pieces && system.searches_with(SearchPart::SplitWrites) {
        plan.knobs.set(knobs::TCP_SEGMENT, segment);
        if has_breaks && faults::suitable(&plan.setup).contains(&Kind::Reset) {
            plan.knobs.set(knobs::TCP_BREAKS, Ratio::percent(20));
        }
    }
    if has_duplicates && system.searches_with(SearchPart::Duplicates) {
        plan.knobs.set(knobs::UDP_DUPLICATES, Ratio::percent(5));
    }
}
