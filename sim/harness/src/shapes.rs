//! Two shapes of short plans, for any kind of system.
//!
//! In a [`lag`], one machine falls behind, operations finish without it, and it returns. In an [`overlap`], one
//! operation stays open while others run, and a fault then hits one of them. Independent random steps rarely form
//! either shape, because each needs several steps in order, and no unrelated fault.
//!
//! A shape is a list of [`Move`]s, which refer to a system's [`Vocabulary`] by number. The system turns each move into
//! its own steps. The options of successive rounds follow a [covering] array, so none has a weight.

pub mod covering;
mod lag;
mod overlap;

pub use self::{lag::lag, overlap::overlap};
use crate::{Seed, Stream};

/// The sizes of a system's tables. Only `operations` may be 0.
#[derive(Clone, Copy, Debug)]
pub struct Vocabulary {
    /// The machines and roles that can lag or be held.
    pub laggards: usize,
    /// The ways in which a machine can lag, such as a pause.
    pub lags: usize,
    /// The ways to keep an operation open, such as a held task.
    pub holds: usize,
    /// The kinds of admin operations.
    pub operations: usize,
    /// Whether machines can change their release.
    pub has_releases: bool,
}

/// One use of a shape. It begins and ends without a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Round {
    /// The machine that lags or is held.
    pub laggard: usize,
    /// The moves. Each begins when the one before has finished.
    pub moves: Vec<Move>,
}

/// A part of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Move {
    /// Clients write a little.
    WriteFew,
    /// Clients write enough to trigger compactions and snapshots.
    WriteMany,
    /// An operation runs to its end.
    Run(Operation),
    /// An operation starts, and the round continues a moment later.
    Start(Operation),
    /// The laggard begins to lag in this way, until [`Move::Return`].
    Lag(usize),
    /// An operation starts, and this hold keeps it open until [`Move::Return`].
    Hold(usize, Operation),
    /// A brief fault will hit the machine that reports one of this operation's next events.
    Disrupt(Operation),
    /// Another machine becomes the leader.
    ChangeLeader,
    /// The machines that do not lag change their release.
    ChangeRelease,
    /// Time passes, so that timers expire.
    Idle,
    /// The lag or the hold ends.
    Return,
    /// The same, and no client is active for a while.
    ReturnInSilence,
    /// The laggard restarts.
    Restart,
    /// The system catches up, and its data is checked.
    Check,
}

/// An admin operation, and the machine that gets it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The position in the system's table.
    pub kind: usize,
    /// The machine.
    pub on: Recipient,
}

/// The machine that gets an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recipient {
    /// The machine that lags.
    Laggard,
    /// The leader, or any other machine if the system names none.
    Leader,
    /// Each machine that does not lag.
    Others,
}

/// The generator that a seed belongs to, with the number of its earlier plans.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    /// A plan of lags.
    Lag(u64),
    /// A plan of overlaps.
    Overlap(u64),
    /// A plan of the system's own generator.
    Own(u64),
}

impl Turn {
    /// Gives the shapes half of all seeds. Each block of four has another order, so that any shard gets all generators.
    pub fn of(seed: u64) -> Self {
        let (block, position) = (seed.wrapping_sub(1) / 4, seed.wrapping_sub(1) % 4);
        let shuffled = || covering::permutation(4, Seed::new(block).split("shapes"))[position as usize];
        match if block == 0 { position } else { shuffled() } {
            0 => Self::Own(2 * block),
            1 => Self::Lag(block),
            2 => Self::Own(2 * block + 1),
            _ => Self::Overlap(block),
        }
    }
}

const RECIPIENTS: [Recipient; 3] = [Recipient::Laggard, Recipient::Leader, Recipient::Others];

impl Vocabulary {
    /// Returns `count` kinds of operations in a random order. No kind repeats before all others have occurred.
    fn sequence(&self, count: usize, stream: &mut Stream) -> Vec<usize> {
        let mut kinds = Vec::new();
        while kinds.len() < count && self.operations > 0 {
            let mut all: Vec<usize> = (0..self.operations).collect();
            stream.shuffle(&mut all);
            kinds.extend(all);
        }
        kinds.truncate(count);
        kinds
    }

    /// Returns up to `count_max` operations on any machines, which may repeat.
    fn any_operations(&self, count_max: u64, stream: &mut Stream) -> Vec<Operation> {
        let count = if self.operations == 0 { 0 } else { stream.range(1..=count_max) };
        let mut draw = |limit: usize| stream.below(limit as u64) as usize;
        (0..count).map(|_| Operation { kind: draw(self.operations), on: RECIPIENTS[draw(RECIPIENTS.len())] }).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const FULL: Vocabulary = Vocabulary { laggards: 3, lags: 7, holds: 4, operations: 6, has_releases: true };

    #[test]
    fn each_generator_gets_consecutive_numbers_and_each_shard_gets_each_generator() {
        let turns: BTreeSet<String> = (1..=400).map(|seed| format!("{:?}", Turn::of(seed))).collect();
        let shapes = (0..100).flat_map(|number| [Turn::Lag(number), Turn::Overlap(number)]);
        assert_eq!(turns, shapes.chain((0..200).map(Turn::Own)).map(|turn| format!("{turn:?}")).collect());
        let shard: Vec<Turn> = (1..=100).map(|index| Turn::of(4 * index)).collect();
        assert!(shard.iter().any(|it| matches!(it, Turn::Own(_))) && shard.iter().any(|it| matches!(it, Turn::Lag(_))));
    }

    #[test]
    fn the_first_lags_have_every_laggard_and_every_way() {
        let rounds: Vec<Round> = (0..11).map(|number| lag(&FULL, number)).collect();
        let has = |wanted: Move| rounds.iter().any(|round| round.moves.contains(&wanted));
        assert!((0..FULL.lags).all(|way| has(Move::Lag(way))));
        assert!((0..FULL.laggards).all(|laggard| rounds.iter().any(|round| round.laggard == laggard)));
        let others = [Move::ChangeLeader, Move::ChangeRelease, Move::Idle, Move::ReturnInSilence, Move::Restart];
        assert!(others.into_iter().all(has));
    }

    #[test]
    fn each_round_has_one_fault_that_ends_before_a_check() {
        let least = Vocabulary { laggards: 1, lags: 1, holds: 1, operations: 0, has_releases: false };
        let rounds = (0..200).flat_map(|number| [lag(&FULL, number), lag(&least, number), overlap(&FULL, number)]);
        for Round { moves, .. } in rounds {
            let positions = |is_meant: fn(&Move) -> bool| -> Vec<usize> {
                (0..moves.len()).filter(|position| is_meant(&moves[*position])).collect()
            };
            let begins = positions(|it| matches!(it, Move::Lag(_) | Move::Hold(..)));
            let ends = positions(|it| matches!(it, Move::Return | Move::ReturnInSilence));
            assert!(begins.len() == 1 && ends.len() == 1 && begins < ends, "{moves:?}");
            assert_eq!(moves.last(), Some(&Move::Check), "{moves:?}");
        }
        assert!(!lag(&least, 0).moves.iter().any(|it| matches!(it, Move::Run(_) | Move::Start(_))));
    }
}
