//! Generates the knobs that make the network deliver long TCP writes in pieces, and some UDP datagrams twice.

use harness::{
    Plan, Stream,
    plan::{Ratio, Size},
};

use crate::spec::{Installed, SystemFile, faults, knobs, settings::SearchPart, steps::StepKind};

/// The sizes at which plans split TCP writes: the segment size for an MTU of 1500, listed twice to make it more likely,
/// and the size that every host must accept. Real networks hardly ever split a shorter write, so a failure that needs
/// such a split would be a false positive.
const TCP_SEGMENT_SIZES: [Size; 3] = [Size(1448), Size(1448), Size(536)];

/// Makes one in four plans split long TCP writes, and often also break connections between the pieces. Independently,
/// makes one in four plans duplicate some UDP datagrams.
pub fn generate_delivery_knobs(plan: &mut Plan<Installed>, system: &SystemFile, stream: &mut Stream) {
    let segment_size = *stream.pick(&TCP_SEGMENT_SIZES).expect("the list is not empty");
    let splits_writes = stream.ratio(1, 4);
    let breaks_connections = stream.ratio(2, 3);
    let duplicates_datagrams = stream.ratio(1, 4);

    if splits_writes && system.searches_with(SearchPart::SplitWrites) {
        plan.knobs.set(knobs::TCP_SEGMENT, segment_size);
        if breaks_connections && faults::applicable_faults(&plan.setup).contains(&StepKind::Reset) {
            plan.knobs.set(knobs::TCP_BREAKS, Ratio::percent(20));
        }
    }
    if duplicates_datagrams && system.searches_with(SearchPart::Duplicates) {
        plan.knobs.set(knobs::UDP_DUPLICATES, Ratio::percent(5));
    }
}
