//! Compares the raft log of each store with a model: a list of entries and a hard state for each region.
//!
//! Appends must leave no gap, and reads must return what was written. After a clean shutdown, the store must recover
//! exactly the model. After a crash, the log may lack unsynced writes, and may contain one batch that the store had no
//! time to report, so the checker compares only the synced part.
//!
//! The simulated stores use `node/raftlog`, because raft-engine 0.4.2 cannot replace it. That crate starts threads,
//! makes blocking calls, and syncs directories without its `FileSystem` trait. Its block cache is thread-local, so one
//! simulated store could read the entries of another.

use std::collections::{BTreeMap, VecDeque};

use harness::verdict::Class;
use node::{
    fact::{Fact, Mark},
    raftlog::fact,
    region::{PeerId, RegionId},
    store::fact::{lifecycle, raft, region},
};
use sorted_vector_map::SortedVectorMap;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, SimulatorEvent, Topic};

pub const LOG_MATCHES_MODEL: CheckSpec<Store> = CheckSpec {
    name: "log-matches-model",
    family: "raft",
    class: Class::Safety,
    property: "The raft log has no gaps, returns what was written, recovers all that was synced, and has the entries that a merge needs.",
    source: "the contract of raft-rs's Storage",
    topics: &[
        Topic::RaftLog,
        Topic::Appended,
        Topic::HardState,
        Topic::LogSynced,
        Topic::Region,
        Topic::Store,
        Topic::Process,
        Topic::Disk,
    ],
    make: || Box::new(LogMatchesModel::default()),
};

#[derive(Default)]
struct LogMatchesModel {
    stores: SortedVectorMap<NodeId, Model>,
    judged: u64,
}

/// The logs of one store.
#[derive(Default)]
struct Model {
    logs: BTreeMap<RegionId, Log>,
    /// The regions with writes since the last sync.
    unsynced: Vec<RegionId>,
    /// The logs that a start has reported so far, and the number that it has announced.
    recovered: Option<(BTreeMap<RegionId, Log>, u64)>,
    /// Whether the store has stopped in good order, and nothing has happened since.
    is_exact: bool,
    /// Whether the log moves to another directory. The facts then concern the copy.
    is_moving: bool,
    /// A wrong recovery. It is reported when the store serves with it, so that a checker of its effects comes first.
    wrong: Option<Box<Violation>>,
}

#[derive(Default)]
struct Log {
    peer: PeerId,
    entries: VecDeque<Mark>,
    /// Term and vote.
    hard_state: (u64, PeerId),
    synced_term: u64,
    /// The entries up to here are synced, and were not replaced since.
    synced_index: u64,
}

impl Check<Store> for LogMatchesModel {
    #[inline]
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        if context.knobs().is_none() {
            return Ok(());
        }
        let model = self.stores.entry(event.node).or_default();
        match &event.body {
            Body::Node(Fact::RaftLog(fact)) => {
                self.judged += 1;
                return model.on(fact);
            }
            Body::Node(Fact::Raft(raft::Fact::Fetched { region, low, marks })) => {
                return model.fetched(*region, *low, &marks.0);
            }
            Body::Node(Fact::Region(region::Fact::MergePrepared { region, min_index, .. })) => {
                return model.has_entries_from(*region, *min_index);
            }
            Body::Node(Fact::Store(lifecycle::Fact::Started { .. })) => return model.wrong.take().map_or(Ok(()), Err),
            Body::Node(Fact::Store(lifecycle::Fact::Stopped { .. })) => model.is_exact = true,
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => (model.recovered, model.is_moving) = (None, false),
            Body::Simulator(SimulatorEvent::DiskCrashed { .. }) => model.is_exact = false,
            Body::Simulator(SimulatorEvent::DiskWiped {}) => *model = Model::default(),
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}

impl Model {
    fn on(&mut self, fact: &fact::Fact) -> Judged {
        match fact {
            fact::Fact::Moving { .. } => self.is_moving = true,
            fact::Fact::Moved { .. } => self.is_moving = false,
            _ if self.is_moving => {}
            fact::Fact::Appended { region, peer, marks, .. } => {
                return self.written(*region, *peer).append(*region, &marks.0);
            }
            fact::Fact::HardStateWritten { region, peer, term, vote, .. } => {
                self.written(*region, *peer).hard_state = (*term, *vote);
            }
            fact::Fact::Compacted { region, peer, index } => {
                let entries = &mut self.written(*region, *peer).entries;
                entries.drain(..entries.partition_point(|entry| entry.index < *index));
            }
            fact::Fact::Restarted { region, peer, .. } => {
                let log = self.written(*region, *peer);
                (log.entries, log.synced_index) = Default::default();
            }
            fact::Fact::Cleared { region, .. } => drop(self.logs.remove(region)),
            fact::Fact::Synced { .. } if self.recovered.is_none() => {
                for region in self.unsynced.drain(..) {
                    self.logs.get_mut(&region).into_iter().for_each(Log::sync);
                }
            }
            fact::Fact::Opened { regions, .. } => self.recovered = Some((BTreeMap::new(), *regions)),
            fact::Fact::Recovered { region, peer, marks, term, vote, .. } => {
                let entries = marks.0.iter().copied().collect();
                let mut log = Log { peer: *peer, entries, hard_state: (*term, *vote), ..Log::default() };
                log.sync();
                if let Some((logs, _)) = &mut self.recovered {
                    logs.insert(*region, log);
                }
            }
            _ => {}
        }
        if let Some((logs, _)) = self.recovered.take_if(|(logs, count)| logs.len() as u64 == *count) {
            let is_exact = std::mem::take(&mut self.is_exact);
            let differs = self.logs.iter().find_map(|(id, log)| Some((id, log.difference(logs.get(id), is_exact)?)));
            if let Some((region, what)) = differs {
                let detail = format!("the store recovers the log of region {region}, but {what}");
                self.wrong.get_or_insert(Violation::new("recovery-differs", detail).at(what));
            }
            (self.logs, self.unsynced) = (logs, Vec::new());
        }
        Ok(())
    }

    fn written(&mut self, region: RegionId, peer: PeerId) -> &mut Log {
        if self.unsynced.last() != Some(&region) {
            self.unsynced.push(region);
        }
        self.is_exact = false;
        let log = self.logs.entry(region).or_default();
        log.peer = peer;
        log
    }

    /// Any store may come to lead the target of a merge. It then has to send these entries to the peers that lag.
    fn has_entries_from(&self, region: RegionId, min_index: u64) -> Judged {
        match self.logs.get(&region).and_then(|log| log.entries.front()).filter(|first| first.index > min_index) {
            Some(Mark { index, .. }) => {
                let detail =
                    format!("the merge of region {region} needs its log from {min_index} on, but it begins at {index}");
                Err(Violation::new("merge-lacks-entries", detail))
            }
            None => Ok(()),
        }
    }

    /// A read also sees entries that replace those of the model and are not written yet.
    fn fetched(&self, region: RegionId, low: u64, marks: &[Mark]) -> Judged {
        let is_wrong = |(index, mark): &(u64, &Mark)| {
            let written = self.logs.get(&region).and_then(|log| log.get(*index));
            mark.index != *index || written.is_some_and(|written| written.term == mark.term && written != *mark)
        };
        match (low..).zip(marks).find(is_wrong) {
            Some((index, mark)) => Err(Violation::new(
                "read-differs",
                format!("the log of region {region} returns {mark:?} for entry {index}"),
            )),
            None => Ok(()),
        }
    }
}

impl Log {
    fn get(&self, index: u64) -> Option<&Mark> {
        self.entries.get(usize::try_from(index.checked_sub(self.entries.front()?.index)?).ok()?)
    }

    fn sync(&mut self) {
        (self.synced_term, self.synced_index) = (self.hard_state.0, self.entries.back().map_or(0, |last| last.index));
    }

    fn append(&mut self, region: RegionId, marks: &[Mark]) -> Judged {
        let Some(first) = marks.first().map(|mark| mark.index) else { return Ok(()) };
        let next = self.entries.back().map_or(first, |last| first.min(last.index + 1));
        if let Some((expected, mark)) = (next..).zip(marks).find(|(expected, mark)| mark.index != *expected) {
            let detail = format!("the log of region {region} gets entry {} in place of {expected}", mark.index);
            return Err(Violation::new("gap", detail));
        }
        self.entries.truncate(self.entries.partition_point(|entry| entry.index < first));
        self.entries.extend(marks);
        self.synced_index = self.synced_index.min(first.saturating_sub(1));
        Ok(())
    }

    /// The way in which a recovered log is wrong. The batch without a report may clear the log, cut its beginning or
    /// replace its end by entries of another term.
    fn difference(&self, found: Option<&Log>, is_exact: bool) -> Option<&'static str> {
        let Some(found) = found.filter(|found| found.peer == self.peer) else {
            return (is_exact && (self.hard_state.0 > 0 || !self.entries.is_empty())).then_some("it is gone");
        };
        let synced = || self.entries.iter().take_while(|entry| entry.index <= self.synced_index);
        let is_changed = |entry: &Mark| found.get(entry.index).is_some_and(|it| it.term == entry.term && it != entry);
        let ends_early = found
            .entries
            .back()
            .is_some_and(|last| last.index < self.synced_index && self.get(last.index) == Some(last));
        let is_whole =
            self.hard_state == found.hard_state && self.entries.iter().all(|it| found.get(it.index) == Some(it));
        let wrong = [
            ("a synced term is lost", found.hard_state.0 < self.synced_term && found.hard_state.0 > 0),
            ("an entry has changed", synced().any(is_changed)),
            ("synced entries are lost", ends_early),
            ("it differs after a clean stop", is_exact && !is_whole),
            (
                "replaced entries are back",
                is_exact
                    && found.entries.back().map(|it| it.index) > self.entries.back().map(|it| it.index)
                    && !self.entries.is_empty(),
            ),
        ];
        wrong.into_iter().find_map(|(what, is_wrong)| is_wrong.then_some(what))
    }
}
