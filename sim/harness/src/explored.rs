//! The places and the pairs that runs have aimed at, and whether they have hit them.
//!
//! A *pair* is an activity during a condition of the cluster, and an *aim* is one attempt to hit a place or a pair.
//! Each run reports its aims as evidence, so shards and merged corpora add them up. A run also says how many aims
//! exist. So the sum shows how many no run has tried, although it cannot name them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{
    cli::output::{counted, text::inline},
    evidence::{Evidence, Row},
    result::RunResult,
    verdict::Class,
};

/// The most names in a line of the summary.
const NAMES_MAX: usize = 4;

/// The word in reports for an activity during a condition of the cluster.
const PAIR: &str = "pair";
const CRASH_POINT: &str = "crash point";
const COMBINATION: &str = "combination";

/// The kinds of aims: whether they are pairs, their target, and their word in reports.
const KINDS: [(bool, Target, &str); 5] = [
    (false, Target::CrashPoint, CRASH_POINT),
    (false, Target::Call, "failable call"),
    (false, Target::Hold, "hold point"),
    (true, Target::CrashPoint, PAIR),
    (false, Target::Combination, COMBINATION),
];

/// The caveat that reports print with the numbers of crash points and pairs that runs have hit.
pub(crate) const NO_PROOF: &str =
    "a pass is not a proof: each crash point is tested in only a few states, and there may be other crash points";

/// One attempt of a run to hit a crash point or a pair.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Aim {
    /// Whether the run aims at a pair: an activity during a condition of the cluster. Otherwise it aims at a crash
    /// point.
    pub is_pair: bool,
    /// The situation of the crash point, such as `start`, or the condition of the pair.
    pub situation: String,
    /// The number of situations that have crash points, or of conditions that have pairs.
    pub situations: u64,
    /// The crash point, or the activity of the pair. If it is empty, the aim only gives the two numbers.
    pub subject: String,
    /// The number of crash points or activities in this situation.
    pub subjects: u64,
    /// The fault.
    pub way: String,
    /// Whether the run has hit the crash point or the pair.
    pub is_hit: bool,
    /// The kind of the subject, unless it is a pair.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Target::is_crash_point")]
    pub target: Target,
    /// The steps of the plan that decide whether the aim is hit, until the run has ended.
    #[doc(hidden)]
    #[serde(skip)]
    pub steps: Option<Steps>,
}

/// A kind of thing at which plans aim.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Target {
    /// A file operation at which a program crashes.
    #[default]
    CrashPoint,
    /// A call that fails.
    Call,
    /// A function or a file operation at which a thread is held.
    Hold,
    /// A place with a fault and an activity, of which one is in the user's focus.
    Combination,
}

/// The numbers of the step that brings a situation about, and of the fault in it. Zero stands for the run's beginning.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Steps {
    /// The step from which on the fault waits for its place.
    pub begin: usize,
    /// The step of the fault.
    pub fault: usize,
}

impl Target {
    fn is_crash_point(&self) -> bool {
        *self == Self::CrashPoint
    }
}

/// Adds a row of the planner to the evidence of a run. An aim counts only if the run has reached its situation.
pub(crate) fn add_planned(row: &Row, result: &mut RunResult) {
    let Row::Aim(aim @ Aim { steps: Some(steps), .. }) = row else { return result.evidence.set(row.clone(), 1) };
    let has_effect = |step: usize| {
        result.evidence.count(&Row::Needless(step)) == 0 && result.stats.idle_steps.iter().all(|idle| idle.step != step)
    };
    if result.verdict.class != Class::Harness && has_effect(steps.begin) {
        let aim = Aim { is_hit: has_effect(steps.fault), steps: None, ..aim.clone() };
        result.evidence.extend([(Row::Aim(aim), 1)]);
    }
}

impl Aim {
    /// Returns the key of the aim in `Coverage::points_reached`.
    pub fn mark(&self) -> String {
        Row::Aim(self.clone()).key()
    }
}

/// The crash points of some runs, or their pairs.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Explored {
    /// The word for the things in reports, such as `crash point` or `pair`.
    pub kind: &'static str,
    pub situations_untried: u64,
    pub situations: BTreeMap<String, Situation>,
}

/// The crash points of one situation, or the activities of one condition, and which of them runs have hit.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Situation {
    pub total: u64,
    /// For each crash point or activity that a run has hit, the number of hits with each fault.
    pub hit: BTreeMap<String, BTreeMap<String, u64>>,
    /// The crash points or activities that runs have waited for, but that none has hit.
    pub never_came: BTreeSet<String>,
}

impl Situation {
    /// Returns the number of crash points or activities at which no run has aimed.
    pub fn untried(&self) -> u64 {
        self.total.saturating_sub((self.hit.len() + self.never_came.len()) as u64)
    }
}

/// The crash points and the pairs in the evidence of some runs, as far as it has any.
pub(crate) fn of(evidence: &Evidence) -> Vec<Explored> {
    let aim = |(row, runs): (&Row, u64)| if let Row::Aim(aim) = row { Some((aim.clone(), runs)) } else { None };
    let aims: Vec<(Aim, u64)> = evidence.rows().filter_map(aim).collect();
    let sum = |(is_pair, target, kind)| {
        let (mut situations, mut total) = (BTreeMap::<String, Situation>::new(), 0);
        for (aim, runs) in aims.iter().filter(|(aim, _)| (aim.is_pair, aim.target) == (is_pair, target)) {
            let own = situations.entry(aim.situation.clone()).or_default();
            (own.total, total) = (own.total.max(aim.subjects), total.max(aim.situations));
            if aim.is_hit {
                *own.hit.entry(aim.subject.clone()).or_default().entry(aim.way.clone()).or_default() += runs;
            } else if !aim.subject.is_empty() {
                own.never_came.insert(aim.subject.clone());
            }
        }
        for own in situations.values_mut() {
            own.never_came.retain(|subject| !own.hit.contains_key(subject));
            // Each choice of the system file can add its own.
            own.total = own.total.max((own.hit.len() + own.never_came.len()) as u64);
        }
        let situations_untried = total.saturating_sub(situations.len() as u64);
        situations.retain(|_, own| own.total > 0);
        Explored { kind, situations_untried, situations }
    };
    KINDS.map(sum).into_iter().filter(|sum| !sum.situations.is_empty()).collect()
}

impl Explored {
    /// The numbers of all situations, as a sentence.
    pub fn headline(&self) -> String {
        if [PAIR, COMBINATION].contains(&self.kind) {
            return format!("tried {}", self.share(""));
        }
        let ways = self.situations.values().flat_map(|own| own.hit.values()).map(|ways| ways.len() as u64).sum();
        format!("injected {} at {}", counted(ways, "fault"), self.share(""))
    }

    /// Says in words how many of the crash points or pairs the runs have hit. All conditions have the same activities,
    /// so the total of pairs includes the conditions that no run has tried. `example` explains the conditions.
    fn share(&self, example: &str) -> String {
        let hit: usize = self.situations.values().map(|own| own.hit.len()).sum();
        let totals = || self.situations.values().map(|own| own.total);
        if self.kind == PAIR {
            let total = totals().sum::<u64>() + self.situations_untried * totals().max().unwrap_or(0);
            return format!("{hit} of {} of system state{example} and activity", counted(total, COMBINATION));
        }
        let whose = if self.kind == COMBINATION { " in the focus" } else { "" };
        format!("{hit} of {}{whose}", counted(totals().sum(), self.kind))
    }

    /// Whether runs have left out some of the things.
    fn lacks_some(&self) -> bool {
        self.situations_untried > 0 || self.situations.values().any(|own| (own.hit.len() as u64) < own.total)
    }

    /// The situations that no run has tried, as a clause.
    pub fn untried(&self) -> String {
        match self.situations_untried {
            0 => String::new(),
            untried if self.kind == PAIR => {
                format!("; more seeds will reach {}", counted(untried, "more state"))
            }
            _ if self.kind == COMBINATION => "; more seeds will add more combinations".to_owned(),
            untried => format!("; more seeds will add the points of {}", counted(untried, "more situation")),
        }
    }
}

/// One sentence about what some runs have covered, and what they have not.
pub(crate) fn sentence(all: &[Explored]) -> Option<String> {
    let mut shares: Vec<String> =
        all.iter().map(|explored| explored.share(" (such as a machine being down)")).collect();
    let last = shares.pop()?;
    let list = if shares.is_empty() { last } else { format!("{}, and {last}", shares.join(", ")) };
    let is_open = |explored: &Explored| explored.kind != PAIR && explored.situations_untried > 0;
    let rest = match () {
        () if all.iter().any(is_open) => "run more seeds to cover the rest and to discover more",
        () if all.iter().any(Explored::lacks_some) => "run more seeds to cover the rest",
        () => "run more seeds to vary the faults and their timing",
    };
    Some(format!("tried {list}; {rest}"))
}

/// Lines for the summary of some runs.
pub(crate) fn lines(all: &[Explored]) -> Vec<String> {
    let mut lines = Vec::new();
    for explored in all {
        let shares =
            explored.situations.iter().map(|(name, own)| format!("{name}: {} of {}", own.hit.len(), own.total));
        let shares = shares.collect::<Vec<_>>().join(", ");
        lines.push(inline(&format!("{} ({shares}){}", explored.headline(), explored.untried())).to_string());
        let missed = explored.situations.iter().flat_map(|(name, own)| own.never_came.iter().map(move |it| (name, it)));
        let mut names: Vec<String> = missed.map(|(name, subject)| format!("`{subject}` in {name}")).collect();
        if names.len() > NAMES_MAX + 1 {
            let more = names.split_off(NAMES_MAX).len();
            names.push(format!("and {more} more"));
        }
        let (kind, list) = (explored.kind, inline(&names.join(", ")));
        let stars = if list.contains('*') { " (`*` stands for any text)" } else { "" };
        let line = format!("these {kind}s were not reached, which is not a failure: {list}{stars}");
        lines.extend((!names.is_empty() && kind == CRASH_POINT).then_some(line));
    }
    lines.extend(all.iter().any(|explored| explored.kind != PAIR).then(|| NO_PROOF.to_owned()));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_that_one_run_hits_has_come() {
        let mut marks = BTreeMap::from([("aim of a failpoint".to_owned(), 1)]);
        for (subject, way, is_hit) in
            [("a", "kill", false), ("a", "kill", true), ("a", "stop", true), ("b\n", "", false)]
        {
            let (situation, subject, way) = ("start".to_owned(), subject.to_owned(), way.to_owned());
            let aim = Aim { situation, situations: 3, subject, subjects: 5, way, is_hit, ..Aim::default() };
            marks.insert(aim.mark(), 2);
        }
        let (all, lines) = (of(&Evidence::of(&marks)), lines(&of(&Evidence::of(&marks))));
        assert_eq!(
            lines[0],
            "injected 2 faults at 1 of 5 crash points (start: 1 of 5); \
             more seeds will add the points of 2 more situations"
        );
        assert!(
            lines[1].contains("which is not a failure: `b") && lines[1].lines().count() == 1 && lines[2] == NO_PROOF
        );
        assert_eq!((all.len(), all[0].situations["start"].untried()), (1, 3));
        assert!(of(&Evidence::default()).is_empty());
    }
}
