//! The shape in which one operation stays open while others run, and a fault hits one of them.

use super::{Move, Operation, RECIPIENTS, Round, Vocabulary, covering};
use crate::Seed;

/// The operation at whose event the fault comes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Disrupted {
    Neither,
    /// The open one, when it continues.
    Open,
    Second,
}

const DISRUPTED: [Disrupted; 3] = [Disrupted::Neither, Disrupted::Open, Disrupted::Second];

/// Returns round `number` of all overlaps. The first rounds have each option, and later ones each pair of options.
///
/// # Panics
/// If the system has no operation.
pub fn overlap(vocabulary: &Vocabulary, number: u64) -> Round {
    assert!(vocabulary.operations > 0, "an overlap needs operations");
    let (seed, &Vocabulary { laggards, holds, operations, .. }) = (Seed::new(0).split("overlap"), vocabulary);
    let sizes = [laggards, holds, operations, operations, RECIPIENTS.len(), RECIPIENTS.len(), DISRUPTED.len(), 2];
    let [laggard, hold, open, second, open_on, second_on, disrupted, has_more] = covering::row(sizes, seed, number);
    let open = Operation { kind: open, on: RECIPIENTS[open_on] };
    let second = Operation { kind: second, on: RECIPIENTS[second_on] };
    let stream = &mut seed.split(number).stream();

    let mut moves = vec![Move::WriteFew, Move::Hold(hold, open)];
    if DISRUPTED[disrupted] == Disrupted::Second {
        moves.push(Move::Disrupt(second));
    }
    // The second operation may have to wait for the first.
    moves.push(Move::Start(second));
    if has_more == 1 {
        moves.extend(vocabulary.any_operations(3, stream).into_iter().map(Move::Start));
    }
    if DISRUPTED[disrupted] == Disrupted::Open {
        moves.push(Move::Disrupt(open));
    }
    moves.extend([Move::Return, Move::WriteFew, Move::Check]);
    Round { laggard, moves }
}
