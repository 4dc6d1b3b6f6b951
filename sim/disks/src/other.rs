//! Overrides which changes a power loss discards. To explain a failure, Reenact repeats the run with these alternative
//! outcomes.

use std::collections::{BTreeMap, BTreeSet};

use seeds::Seed;
use serde::{Deserialize, Serialize};

use super::{Disk, DiskModel, Item};

/// Another choice for a power loss than that of the plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherLoss {
    /// The model.
    pub model: DiskModel,
    /// The changes that are lost.
    pub lost: Lost,
}

/// The pending changes that are lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lost {
    /// Those that this number chooses.
    Drawn(u64),
    /// Those at these positions.
    These(BTreeSet<u32>),
}

/// Other choices for the power losses of a run, by their positions.
pub type OtherLosses = BTreeMap<u32, OtherLoss>;

/// The pending changes at a power loss, and those that were lost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PowerLoss {
    /// The process that lost power.
    pub process: String,
    /// The simulated time, in nanoseconds.
    pub time_ns: u64,
    /// The number of pending changes.
    pub pending: u32,
    /// The lost ones: their positions, and the changes in words.
    pub lost: Vec<(u32, String)>,
}

/// The power losses of a run.
#[derive(Default)]
pub struct Losses {
    /// Other choices than those of the plan.
    pub wanted: Option<OtherLosses>,
    /// All power losses so far, if other choices are wanted.
    pub happened: Vec<PowerLoss>,
}

/// The other choice for one power loss, and its description. Usual runs have neither.
pub type Wanted<'a> = (Option<&'a OtherLoss>, Option<&'a mut PowerLoss>);

impl Losses {
    /// A process loses power.
    pub fn begin(&mut self, process: &str, time_ns: u64) -> Wanted<'_> {
        let Some(wanted) = &self.wanted else { return (None, None) };
        let other = wanted.get(&(self.happened.len() as u32));
        self.happened.push(PowerLoss { process: process.to_owned(), time_ns, ..PowerLoss::default() });
        (other, self.happened.last_mut())
    }
}

impl PowerLoss {
    /// Fills in the pending changes, and those that are not kept.
    pub fn describe(&mut self, disk: &Disk, items: &[Item], kept: &[bool]) {
        let lost = (0..).zip(items).zip(kept).filter(|(_, kept)| !**kept);
        self.lost = lost.map(|((at, item), _)| (at, disk.describe_item(item))).collect();
        self.pending = items.len() as u32;
    }
}

impl OtherLoss {
    /// Whether each of the pending changes survives.
    pub fn kept(&self, disk: &Disk, items: &[Item]) -> Vec<bool> {
        match &self.lost {
            Lost::Drawn(number) => disk.draw(items, self.model, &mut Seed::new(*number).split("power-loss").stream()),
            Lost::These(lost) => {
                let mut kept: Vec<bool> = (0..items.len() as u32).map(|position| !lost.contains(&position)).collect();
                disk.make_possible(items, self.model, &mut kept);
                kept
            }
        }
    }
}
