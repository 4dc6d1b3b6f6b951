//! Finds the crash points in a recording run, and the calls that can fail. A point is a kind of file operation or of
//! call, of one kind of machine, in one situation.

use std::collections::{BTreeMap, BTreeSet};

use harness::{
    event::path_matches,
    plan::{Nanos, Node, On, When},
};
use machine::kernel::failable::Failable;

use super::{
    chain::Chain,
    recording::{Moment, Recording, Seen},
    situation::Situation,
};
use crate::spec::{SystemFile, steps::Action};

/// The mean time of a sync in a recording run. A sync that takes far less had nothing to write, and makes no new state.
pub const SYNC_TIME: Nanos = Nanos::millis(2);

/// The fewest kinds of files in one directory whose crash points are merged into one for the whole directory.
const LIKE_FILES: usize = 6;

/// A situation in the plan of a recording run.
pub struct Span {
    pub situation: Situation,
    pub center: String,
    /// The numbers of the steps between which the situation lasts.
    pub first: u64,
    pub last: u64,
}

/// All that a recording run has seen of a situation.
#[derive(Default)]
pub struct Recorded {
    /// The crash points of the situation. The rare ones come first.
    pub points: Vec<Point>,
    /// The calls that can fail.
    pub calls: Vec<Point>,
    /// All kinds of events that a step can wait for, including log lines, and how often each came.
    pub moments: BTreeMap<Moment, u64>,
    pub took: Nanos,
}

/// A crash point.
#[derive(Clone)]
pub struct Point {
    /// The name of the crash point in summaries.
    pub name: String,
    pub moment: Moment,
    /// The rename after which the crash point comes, if that tells it from the same operation in normal work.
    pub anchor: Option<Moment>,
    /// Whether a file is replaced here, or is missing for a while. Those are the classic places of bugs.
    pub is_critical: bool,
    /// The machine on which the situation was centered in the recording run.
    pub center: String,
    /// The machines that had the crash point. `peers` are all members of their kind.
    pub nodes: Vec<String>,
    pub peers: Vec<String>,
    /// How often the crash point came on the first machine of `nodes`.
    pub count: u64,
    /// Whether normal work has this crash point, too.
    pub is_usual: bool,
    /// The longest time for which a step waits for the crash point.
    pub within: Nanos,
}

impl Chain<'_, '_> {
    /// Returns the condition that waits for the `nth` occurrence of a crash point on `node`, or on any machine, from
    /// `step` on.
    pub fn at_point(&mut self, point: &Point, (step, node, nth): (u64, Option<&str>, u64)) -> When {
        let on = |moment: &Moment, step, nth| {
            When::On(On { nth, node: node.map(Node::new), ..moment.on(point.within).after(step) })
        };
        let step = point.anchor.as_ref().map_or(step, |anchor| self.beside(on(anchor, step, 1), Action::Mark {}));
        on(&point.moment, step, nth)
    }
}

impl Point {
    /// Whether all machines of a cluster have the point.
    pub fn is_common(&self) -> bool {
        self.peers.len() > 2 && self.nodes.len() == self.peers.len()
    }
}

impl Recorded {
    /// The share of the plans that this situation gets. A situation with only the crash points of normal work needs
    /// few.
    pub fn weight(&self) -> usize {
        let own = || self.points.iter().filter(|point| !point.is_usual);
        1 + usize::from(own().next().is_some()) + usize::from(own().any(|point| point.is_critical))
    }

    /// The files that get several writes. A crash between two of them can cut a record short.
    pub fn torn_writes(&self) -> impl Iterator<Item = &Point> {
        self.calls.iter().filter(|call| call.count > 1 && call.moment.is_call_of(&[Failable::Write]))
    }

    /// The place of a point among the crashes. The operation after a rename comes right behind that rename, because
    /// programs often make the two changes in the wrong order.
    pub fn rank(&self, point: &Point) -> (Option<usize>, bool) {
        let is_first = |other: &Point| match &point.anchor {
            Some(rename) => other.anchor.is_none() && other.moment == *rename,
            None => other.name == point.name,
        };
        (self.points.iter().position(is_first), point.anchor.is_some())
    }
}

/// The records of the situations in a recording run.
pub fn of(recording: &Recording, spans: &[Span], system: &SystemFile) -> BTreeMap<Situation, Recorded> {
    let mut all = BTreeMap::<Situation, Recorded>::new();
    for span in spans {
        let Some((began_ns, first)) = recording.steps.get(&(span.first as usize - 1)).copied() else { continue };
        let end = recording.events.last().map(|last| (last.at_ns.max(began_ns), recording.events.len()));
        let (ended_ns, last) =
            recording.steps.get(&(span.last as usize - 1)).copied().or(end).unwrap_or((began_ns, first));
        let mut exited = BTreeSet::new();
        let is_inside = |seen: &Seen| {
            exited.extend((seen.moment.is_none() && span.situation == Situation::Stop).then_some(seen.host));
            !exited.contains(&seen.host)
        };
        let events: Vec<Seen> = recording.events[first..last].iter().copied().filter(is_inside).collect();
        let recorded = all.entry(span.situation).or_default();
        recorded.took = recorded.took.max(Nanos(ended_ns - began_ns));
        for moment in events.iter().filter_map(|seen| seen.moment) {
            *recorded.moments.entry(recording.moments[moment].clone()).or_default() += 1;
        }
        for point in points(&recording.moments, (&events, began_ns), &span.center, system) {
            let known = if point.moment.is_call() { &mut recorded.calls } else { &mut recorded.points };
            if known.iter().all(|known| known.name != point.name) {
                known.push(point);
            }
        }
    }
    let mut situations = BTreeMap::<String, Vec<Situation>>::new();
    for (situation, own) in &all {
        for point in own.points.iter().chain(&own.calls) {
            situations.entry(point.name.clone()).or_default().push(*situation);
        }
    }
    for (situation, Recorded { points, calls, .. }) in &mut all {
        let slack = match situation {
            // TCP takes some seconds to notice that a link works again, and an election needs luck.
            _ if situation.is_return() || situation.is_final(system) => Nanos::secs(5),
            Situation::Start | Situation::Work => Nanos::secs(2),
            _ => Nanos::millis(300),
        };
        for point in points.iter_mut().chain(calls) {
            point.within = Nanos(point.within.0 + slack.0);
            point.is_usual = *situation != Situation::Work && situations[&point.name].contains(&Situation::Work);
        }
        let usual: Vec<Moment> = points.iter().filter(|it| it.is_usual).map(|it| it.moment.clone()).collect();
        let is_new = |point: &Point, anchor: &Moment| usual.contains(&point.moment) && !usual.contains(anchor);
        points.retain(|point| point.anchor.as_ref().is_none_or(|anchor| is_new(point, anchor)));
        points.sort_by_key(|point| {
            let kind = (point.moment.fact != "file-synced", point.moment.fact == "file-removed");
            (
                point.is_usual,
                !point.is_critical,
                point.anchor.is_some(),
                situations[&point.name].len(),
                kind,
                point.count,
            )
        });
    }
    all
}

/// The points among the events of a span that has begun at `began_ns`.
fn points(moments: &[Moment], (events, began_ns): (&[Seen], u64), center: &str, system: &SystemFile) -> Vec<Point> {
    // For each node and kind of event: its count, and the time of its last occurrence that has changed something.
    let mut counts = BTreeMap::<(usize, &Moment), (u64, Option<u64>)>::new();
    let mut last_ns = BTreeMap::new();
    for Seen { at_ns, host, moment } in events {
        let is_struck = system.nodes.get(*host).is_some_and(|node| !node.is_kept_up);
        let moment = moment.map(|at| &moments[at]).filter(|_| is_struck);
        if let Some(call) = moment.filter(|moment| moment.is_call()) {
            let (count, changed_ns) = counts.entry((*host, call)).or_default();
            (*count, *changed_ns) = (*count + 1, Some(at_ns - began_ns));
        } else if let Some(moment) = moment.filter(|moment| moment.is_of_file()) {
            let waited_ns = at_ns - last_ns.insert(*host, *at_ns).unwrap_or(began_ns);
            let (count, changed_ns) = counts.entry((*host, moment)).or_default();
            *count += 1;
            *changed_ns =
                (!moment.is_sync() || waited_ns > SYNC_TIME.0 / 10).then_some(at_ns - began_ns).or(*changed_ns);
        }
    }
    let changes =
        || counts.iter().filter_map(|((node, moment), (_, changed_ns))| Some((*node, *moment, (*changed_ns)?)));
    let directory = |moment: &Moment| {
        let path = moment.pattern.rsplit_once('/').map_or("*".to_owned(), |(directory, _)| format!("{directory}/*"));
        Moment { pattern: path, ..moment.clone() }
    };
    let mut alike = BTreeMap::<Moment, BTreeSet<&Moment>>::new();
    changes().for_each(|(_, moment, _)| alike.entry(directory(moment)).or_default().extend([moment]));
    let turns = |node: usize| -> Vec<&Moment> {
        let own = events.iter().filter(|seen| seen.host == node).filter_map(|seen| seen.moment);
        own.map(|at| &moments[at]).filter(|moment| moment.is_of_file()).collect()
    };
    let mut points: Vec<Point> = Vec::new();
    for (node, moment, changed_ns) in changes() {
        let is_one_of_many = |all: &Moment| moment.has_path() && alike[all].len() >= LIKE_FILES;
        let moment = Some(directory(moment)).filter(is_one_of_many).unwrap_or_else(|| moment.clone());
        let own = &system.nodes[node].name;
        let kind = &system.nodes[node].kind;
        let peers = system.members().filter(|peer| system.nodes[*peer].kind == *kind);
        let peers: Vec<String> = peers.map(|peer| system.nodes[peer].name.clone()).collect();
        // Two machines of a kind are mostly a primary and its standby.
        let name = format!("{}: {}", if peers.len() == 2 { own } else { kind }, moment.label());
        let matches = |other: &Moment| {
            (&other.fact, &other.call) == (&moment.fact, &moment.call) && path_matches(&moment.pattern, &other.pattern)
        };
        let count =
            counts.iter().filter(|((host, other), _)| *host == node && matches(other)).map(|(_, it)| it.0).sum();
        let within = Nanos::millis(changed_ns / 500_000 + 1);
        match points.iter_mut().find(|known| known.name == name) {
            Some(known) if known.nodes.contains(own) => known.within = known.within.max(within),
            Some(known) => {
                known.nodes.insert(if own == center { 0 } else { known.nodes.len() }, own.clone());
                (known.count, known.within) =
                    (if own == center { count } else { known.count }, known.within.max(within));
            }
            None => {
                let center = center.to_owned();
                let nodes = vec![own.clone()];
                let is_critical =
                    moment.fact == "file-renamed" || !moment.is_call() && is_missing(&turns(node), &moment);
                let anchor = None;
                let is_usual = false;
                points.push(Point { name, moment, anchor, is_critical, center, nodes, peers, count, is_usual, within });
            }
        }
    }
    let mut followers = Vec::new();
    for rename in points.iter().filter(|point| point.moment.fact == "file-renamed") {
        let node = system.nodes.iter().position(|node| node.name == rename.nodes[0]).unwrap_or_default();
        let later = turns(node).into_iter().skip_while(|moment| **moment != rename.moment).skip(1);
        for moment in later.filter(|moment| moment.fact != "dir-synced").take(1) {
            let name = format!("{}, then {}", rename.name, moment.label());
            let moment = moment.clone();
            let anchor = Some(rename.moment.clone());
            followers.push(Point { name, moment, anchor, count: 1, ..rename.clone() });
        }
    }
    [points, followers].concat()
}

/// Whether these operations of a node remove a file that was there before, and make it again.
fn is_missing(all: &[&Moment], removal: &Moment) -> bool {
    let is_made = |other: &&Moment| {
        ["file-created", "file-renamed"].contains(&&other.fact[..]) && other.pattern == removal.pattern
    };
    let at = all.iter().position(|moment| *moment == removal && moment.fact == "file-removed");
    at.is_some_and(|at| !all[..at].iter().any(is_made) && all[at..].iter().any(is_made))
}
