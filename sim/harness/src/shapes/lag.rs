//! The shape in which a machine lags, operations finish without it, and it returns.

use super::{Move, Operation, Recipient, Round, Vocabulary, covering};
use crate::{Seed, Stream};

/// The longest sequence of operations in one lag.
const OPERATIONS_MAX: usize = 10;

/// The writes that the laggard misses first.
const WRITES: [Move; 2] = [Move::WriteFew, Move::WriteMany];

/// The machines among which each operation during the lag picks its own. With two, the two sides diverge.
const RECIPIENTS: [&[Recipient]; 4] =
    [&[Recipient::Leader], &[Recipient::Others], &[Recipient::Laggard], &[Recipient::Laggard, Recipient::Leader]];

/// Another event that the laggard misses.
const EVENTS: [Option<Move>; 4] = [None, Some(Move::ChangeLeader), Some(Move::Idle), Some(Move::ChangeRelease)];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Onset {
    AtRest,
    DuringOperation,
    /// The laggard gets an operation before it can notice that it lags.
    BeforeOperation,
}

#[derive(Clone, Copy)]
enum Return {
    InSilence,
    UnderLoad,
    DuringOperation,
}

#[derive(Clone, Copy)]
enum FollowUp {
    Nothing,
    Operations,
    LeaderChange,
    Restart,
}

const ONSETS: [Onset; 3] = [Onset::AtRest, Onset::DuringOperation, Onset::BeforeOperation];
const RETURNS: [Return; 3] = [Return::InSilence, Return::UnderLoad, Return::DuringOperation];
const FOLLOW_UPS: [FollowUp; 4] = [FollowUp::Nothing, FollowUp::Operations, FollowUp::LeaderChange, FollowUp::Restart];

/// Returns round `number` of all lags. The first rounds have each option, and later ones each pair of options.
pub fn lag(vocabulary: &Vocabulary, number: u64) -> Round {
    let seed = Seed::new(0).split("lag");
    // A further operation often undoes a bug, so short sequences matter as much as long ones.
    let lengths = [1, 3, vocabulary.operations, 2 * vocabulary.operations];
    let events = EVENTS.len() - usize::from(!vocabulary.has_releases);
    let sizes = [
        vocabulary.laggards,
        vocabulary.lags,
        ONSETS.len(),
        WRITES.len(),
        lengths.len(),
        RECIPIENTS.len(),
        events,
        RETURNS.len(),
        FOLLOW_UPS.len(),
    ];
    let [laggard, way, onset, writes, length, recipients, event, how, follow_up] = covering::row(sizes, seed, number);
    let stream = &mut seed.split(number).stream();
    let start_one = |stream: &mut Stream| vocabulary.any_operations(1, stream).into_iter().map(Move::Start);

    let mut moves = vec![Move::WriteFew];
    if ONSETS[onset] == Onset::DuringOperation {
        moves.extend(start_one(stream));
    }
    moves.push(Move::Lag(way));
    if ONSETS[onset] == Onset::BeforeOperation {
        let kinds = vocabulary.sequence(1, stream).into_iter();
        moves.extend(kinds.map(|kind| Move::Start(Operation { kind, on: Recipient::Laggard })));
    }
    moves.push(WRITES[writes]);

    let mut missed = Vec::new();
    for kind in vocabulary.sequence(lengths[length].min(OPERATIONS_MAX), stream) {
        missed.extend(stream.pick(RECIPIENTS[recipients]).map(|&on| Move::Run(Operation { kind, on })));
        if stream.ratio(1, 4) {
            missed.push(Move::WriteFew);
        }
    }
    if let Some(event) = EVENTS[event] {
        missed.insert(stream.range(0..=missed.len() as u64) as usize, event);
    }
    moves.extend(missed);

    // The check comes before anything that could repair the laggard.
    match RETURNS[how] {
        Return::InSilence => moves.push(Move::ReturnInSilence),
        Return::UnderLoad => moves.extend([Move::Return, Move::WriteFew]),
        Return::DuringOperation => moves.extend(start_one(stream).chain([Move::Return])),
    }
    moves.push(Move::Check);

    match FOLLOW_UPS[follow_up] {
        FollowUp::Nothing => return Round { laggard, moves },
        FollowUp::Operations => moves.extend(vocabulary.any_operations(3, stream).into_iter().map(Move::Run)),
        FollowUp::LeaderChange => moves.push(Move::ChangeLeader),
        FollowUp::Restart => moves.push(Move::Restart),
    }
    moves.extend([Move::WriteFew, Move::Check]);
    Round { laggard, moves }
}
