//! The first pass over the crash points, which gives each of them one fault before the lists of aims repeat any.
//!
//! A scenario starts with its own points: those of its subject, or all of them for `faults`. It then takes points that
//! the other scenarios have not reached by the same plan number. They work through each queue from its front, so it
//! takes them from the back. Every plan derives this from the recording runs, so no state passes between plans.

use std::{cell::OnceCell, collections::BTreeSet};

use super::{
    aims::{Aim, AimedFault, Occurrence, Site, occurrences_to_crash_at, possible_crashes},
    rounds_per_plan,
};
use crate::{
    search::{
        points::{FaultPoint, SituationRecord},
        recordings::{RecordingsView, Variant},
        situation::{Situation, SituationGroup},
        turns::WeightedRoundRobin,
    },
    spec::{SystemFile, steps::StepKind},
};

/// A procedure or a machine's return is expensive to set up, so one round waits for up to this many of its points.
const POINTS_PER_EXPENSIVE_ROUND: usize = 4;

/// A scenario of a default `run` has at most this many plans in the first pass.
const DEFAULT_RUN_PLANS_MAX: usize = 20;

/// The crash points that one plan of the first pass aims at.
pub struct Share<'a> {
    pub variant: &'a Variant,
    pub group: SituationGroup,
    /// Whether the plan expects a command that works only once to continue where a crash interrupted it.
    pub assumes_resuming: bool,
    aims: Vec<Aim<'a>>,
}

/// The crash points for a scenario's first plans.
pub struct Shares<'a> {
    /// One share for each plan, until no point is left that the scenario can reach.
    pub by_plan: Vec<Share<'a>>,
    /// Whether the scenario ran out of its own points, and some of the other scenarios' points are still untried.
    pub others_are_behind: bool,
}

/// The crash points of one recording run, without those that an earlier queue has.
struct Queue<'a> {
    variant: &'a Variant,
    group: SituationGroup,
    /// One aim for each point. It is filled on first use, because that needs the recording run.
    aims: OnceCell<Vec<Aim<'a>>>,
}

/// Divides a system's crash points among the first plans of its scenarios.
pub struct FirstPass<'a> {
    /// A separate view, so that a plan does not report the failures of recording runs that it only counted.
    recordings: RecordingsView<'a>,
    queues: Vec<Queue<'a>>,
}

impl<'a> FirstPass<'a> {
    /// Lists the recording runs that the pass covers, without performing any.
    pub fn new(recordings: &RecordingsView<'a>) -> Self {
        // Replicas cost time and hide bugs, so a point is tried in the smallest system that has it.
        let mut variants: Vec<&Variant> = recordings.variants().iter().collect();
        variants.sort_by_key(|variant| variant.system.nodes.len());

        let mut queues: Vec<Queue<'a>> = Vec::new();
        for variant in variants {
            for group in variant.groups() {
                // Recording each procedure in each variant would cost more than the whole pass.
                if group == SituationGroup::Main || queues.iter().all(|queue| queue.group != group) {
                    queues.push(Queue { variant, group, aims: OnceCell::new() });
                }
            }
        }
        Self { recordings: recordings.separate(), queues }
    }

    /// Returns the crash points for the first `count` plans of the scenario with this `subject`. There are fewer shares
    /// if the pass ends before that.
    pub fn shares(&self, subject: Option<Situation>, count: usize) -> Shares<'a> {
        let own = self.own_shares(subject, count);
        match subject {
            Some(subject) if own.len() < count => self.with_shares_from_others(own, subject, count),
            _ => Shares { by_plan: own, others_are_behind: false },
        }
    }

    /// Returns up to `count` shares with the points of `subject`, or with all points for `None`.
    fn own_shares(&self, subject: Option<Situation>, count: usize) -> Vec<Share<'a>> {
        let weights: Vec<usize> = (0..self.queues.len()).map(|index| self.weight(index, subject)).collect();
        let mut unfinished: BTreeSet<usize> = (0..weights.len()).filter(|index| weights[*index] > 0).collect();
        let round_robin = WeightedRoundRobin::in_order(weights.into_iter());
        let mut turns = (0..).map_while(|number| round_robin.turn(number));

        let mut shares = Vec::new();
        while shares.len() < count
            && !unfinished.is_empty()
            && let Some((index, earlier_turns)) = turns.next()
        {
            let mut aims = self.aims(index).to_vec();
            aims.retain(|aim| subject.is_none_or(|subject| aim.situation == subject));
            if let Some(aims) = aims.chunks(self.share_size(index)).nth(earlier_turns as usize) {
                shares.push(self.queues[index].share(aims.to_vec()));
                // A recording cannot tell whether such a command starts afresh or resumes, so both get a plan.
                let interruptions = aims.iter().filter_map(Aim::time_in_first_call).count();
                if interruptions > 1 && points_per_round(self.queues[index].group) == 1 && shares.len() < count {
                    shares.push(Share { assumes_resuming: true, ..self.queues[index].share(aims.to_vec()) });
                }
            } else {
                unfinished.remove(&index);
            }
        }
        shares
    }

    /// Adds the shares that the scenario of `subject` takes from other scenarios within its first `count` plans.
    fn with_shares_from_others(&self, mut shares: Vec<Share<'a>>, subject: Situation, count: usize) -> Shares<'a> {
        let situations = self.recordings.variants()[0].situations().iter().copied();
        let subjects = situations.filter(|situation| matches!(situation, Situation::Admin(_) | Situation::Upgrade));
        let scenarios: Vec<_> =
            subjects.map(Some).chain([None]).map(|subject| (subject, self.own_shares(subject, count))).collect();
        let mut untried: Vec<Vec<Aim<'a>>> = (0..self.queues.len()).map(|index| self.aims(index).to_vec()).collect();

        let doubled = self.doubled_points(scenarios.iter().filter_map(|(subject, _)| *subject));
        let mut reserved = Vec::new();
        for aims in &mut untried {
            reserved.extend(aims.extract_if(.., |aim| doubled.contains(&key(aim))));
        }

        for number in 0..count {
            let tried: BTreeSet<_> =
                scenarios.iter().filter_map(|(_, own)| own.get(number)).flat_map(|own| &own.aims).map(key).collect();
            for aims in untried.iter_mut().chain([&mut reserved]) {
                aims.retain(|aim| !tried.contains(&key(aim)));
            }

            for finished in scenarios.iter().filter(|(_, own)| own.len() <= number).filter_map(|(other, _)| *other) {
                let possible = (0..untried.len())
                    .filter(|index| !untried[*index].is_empty() && self.queues[*index].can_join(finished));
                let Some(longest) = possible.max_by_key(|index| untried[*index].len() / self.share_size(*index)) else {
                    continue;
                };
                let kept = untried[longest].len().saturating_sub(self.share_size(longest));
                let aims = untried[longest].split_off(kept);
                if finished == subject {
                    shares.push(self.queues[longest].share(aims));
                }
            }
        }
        Shares { by_plan: shares, others_are_behind: untried.iter().chain([&reserved]).any(|aims| !aims.is_empty()) }
    }

    /// Returns the points that a default `run` tries both in their own scenario and in `faults`, if the system has
    /// several procedures. A procedure's scenario cannot help a slower one, and must not give these a third fault.
    fn doubled_points(&self, subjects: impl Iterator<Item = Situation>) -> BTreeSet<(Situation, &'a str, u64)> {
        if self.queues.iter().filter(|queue| matches!(queue.group, SituationGroup::OneOff(_))).count() < 2 {
            return BTreeSet::new();
        }
        let points = |subject| -> BTreeSet<_> {
            let shares = self.own_shares(subject, DEFAULT_RUN_PLANS_MAX);
            shares
                .iter()
                .filter(|share| share.group == SituationGroup::Main)
                .flat_map(|share| &share.aims)
                .map(key)
                .collect()
        };
        let in_faults = points(None);
        subjects.flat_map(|subject| points(Some(subject))).filter(|point| in_faults.contains(point)).collect()
    }

    /// Returns a queue's relative share of the plans in the scenario with this `subject`.
    fn weight(&self, index: usize, subject: Option<Situation>) -> usize {
        let Queue { variant, group, .. } = self.queues[index];
        match group {
            _ if subject.is_some_and(|subject| !variant.situations_in(group).contains(&subject)) => 0,
            SituationGroup::Main if index == 0 => 6,
            SituationGroup::Returns => 3,
            SituationGroup::Main | SituationGroup::OneOff(_) => 1,
        }
    }

    /// Returns how many points of a queue fit into one plan.
    fn share_size(&self, index: usize) -> usize {
        let Queue { variant, group, .. } = self.queues[index];
        rounds_per_plan(&self.recordings, variant, group) as usize * points_per_round(group)
    }

    /// Returns the aims of a queue. Its situations take turns, each with its most promising points first.
    fn aims(&self, index: usize) -> &[Aim<'a>] {
        let Queue { variant, group, aims } = &self.queues[index];
        aims.get_or_init(|| {
            let earlier_queues = (0..index).filter(|earlier| self.queues[*earlier].group == *group);
            let earlier: BTreeSet<_> = earlier_queues.flat_map(|earlier| self.aims(earlier)).map(key).collect();

            let mut ranked = Vec::new();
            for situation in variant.situations_in(*group) {
                let Some(record) = self.recordings.record_in(variant, situation) else { continue };
                let aims = one_aim_per_point(&variant.system, situation, record).into_iter();
                ranked.extend(aims.filter(|aim| !earlier.contains(&key(aim))).enumerate());
            }
            // The points that a situation shares with normal client work come last.
            ranked.sort_by_key(|(rank, aim)| {
                let is_common = matches!(aim.site, Site::Point(point, _) if point.is_also_in_work);
                (is_common && *group == SituationGroup::Main, rank / points_per_round(*group))
            });
            ranked.into_iter().map(|(_, aim)| aim).collect()
        })
    }
}

impl<'a> Queue<'a> {
    /// Returns a plan's share with some of this queue's aims.
    fn share(&self, aims: Vec<Aim<'a>>) -> Share<'a> {
        Share { variant: self.variant, group: self.group, assumes_resuming: false, aims }
    }

    /// Whether a plan for this queue's points can also run `subject`, as each plan of that scenario must. One procedure
    /// can make another one impossible.
    fn can_join(&self, subject: Situation) -> bool {
        let are_both_one_off =
            subject.is_one_off(&self.variant.system) && matches!(self.group, SituationGroup::OneOff(_));
        self.variant.situations().contains(&subject) && !are_both_one_off
    }
}

impl<'a> Share<'a> {
    /// Returns the aims of each of the plan's rounds.
    pub fn rounds(&self) -> Vec<Vec<Aim<'a>>> {
        let by_situation = self.aims.chunk_by(|one, next| one.situation == next.situation);
        by_situation.flat_map(|aims| aims.chunks(points_per_round(self.group))).map(<[_]>::to_vec).collect()
    }
}

/// Returns the number of crash points that one round of the first pass waits for.
fn points_per_round(group: SituationGroup) -> usize {
    if group == SituationGroup::Main { 1 } else { POINTS_PER_EXPENSIVE_ROUND }
}

/// Identifies an aim's crash point in all variants. In a command that works only once, each occurrence is a point.
fn key<'a>(aim: &Aim<'a>) -> (Situation, &'a str, u64) {
    match aim.site {
        Site::Point(point, Occurrence::Nth(nth)) if point.is_in_first_call_only => (aim.situation, &point.name, nth),
        Site::Point(point, _) => (aim.situation, &point.name, 0),
        Site::Function(_) | Site::End => unreachable!("the first pass has only crash points"),
    }
}

/// Returns one crash for each crash point of `situation`, with the most promising points first.
fn one_aim_per_point<'a>(system: &SystemFile, situation: Situation, record: &'a SituationRecord) -> Vec<Aim<'a>> {
    let mut crashes = possible_crashes(system, situation);
    // A clean stop repairs too much, unless it is the only crash.
    if crashes.iter().any(|crash| crash.step_kind() != StepKind::Restart) {
        crashes.retain(|crash| crash.step_kind() != StepKind::Restart);
    }
    // A crash of all machines would keep the round's other points from occurring.
    if points_per_round(situation.group(system)) > 1 {
        crashes.retain(|fault| matches!(fault, AimedFault::Crash(crash) if !crash.on_all_machines));
    }
    crashes.truncate(2);

    let points: Vec<&FaultPoint> = record.ordered_crash_points().into_iter().chain(record.repeated_writes()).collect();
    let mut ranked = Vec::new();
    for (point, next_crash) in points.into_iter().zip(crashes.iter().cycle()) {
        // Only a kill is certain to leave the state that this operation produced, such as a new, empty file.
        let needs_kill = point.replaces_file || point.is_in_first_call_only || point.event.fact == "file-created";
        let fault = if needs_kill { crashes[0] } else { *next_crash };
        let occurrences = if point.is_in_first_call_only {
            occurrences_to_crash_at(point, situation)
        } else {
            // The first occurrence is the likeliest to come, but a partial record needs a later write.
            vec![Occurrence::Nth(if point.event.is_call() { 2 } else { 1 })]
        };
        let aims =
            occurrences.into_iter().map(|occurrence| Aim { situation, site: Site::Point(point, occurrence), fault });
        ranked.extend(aims.enumerate());
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, aim)| aim).collect()
}
