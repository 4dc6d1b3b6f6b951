//! Builds the lists of aims for short rounds, and decides how often each aim is tried.
//!
//! An [`Aim`] consists of a situation, a site in it, and the fault to inject there. Similar aims form a *class*, in
//! which the most promising ones come first. The classes take turns, and a class gets more turns for each doubling of
//! its size. The classes that match the most focus words get the most turns.

use std::collections::BTreeMap;

use harness::{Seed, plan::Nanos};
use machine::kernel::failable::Failable;

use super::{FOCUS_BOOST, Theme};
use crate::{
    search::{
        builder::{CRASHES, NON_STANDALONE_FAULTS},
        focus::{Focus, WordSet},
        points::{FaultPoint, SituationRecord},
        recorded_functions::{FunctionCategory, RecordedFunction},
        recordings::{RecordingsView, Variant},
        situation::{Situation, SituationGroup},
        turns::WeightedRoundRobin,
    },
    spec::{SystemFile, faults::applicable_faults, settings::SearchPart, steps::StepKind},
};

/// The rank of the first crash point and of the first fault when [`cross_product`] orders their combinations by the
/// product of their ranks. With ranks from 1, the first point would get twice as many early turns as the second. From
/// 2, it gets three for every two.
const FIRST_RANK: u64 = 2;

/// The six ways in which plans crash a cluster right after a recorded file operation, in the order in which they try
/// them.
const CLUSTER_CRASHES: [Crash; 6] = [
    Crash { kind: StepKind::Kill, on_all_machines: false },
    Crash { kind: StepKind::PowerLoss, on_all_machines: true },
    Crash { kind: StepKind::Restart, on_all_machines: false },
    Crash { kind: StepKind::Kill, on_all_machines: true },
    Crash { kind: StepKind::PowerLoss, on_all_machines: false },
    Crash { kind: StepKind::Restart, on_all_machines: true },
];

/// If a program repeats a system call, plans fail each of the first this many occurrences in a separate round. One
/// further round fails a random occurrence.
const INDIVIDUALLY_FAILED_CALLS_MAX: u64 = 6;

/// Targets that match more `--focus` words get a larger share of the short rounds, up to this many words.
const BOOSTING_WORDS_MAX: u32 = 3;

/// The length, in short rounds, of the repeating schedule that divides the rounds among the classes of similar targets.
/// Rounding can make the schedule slightly longer.
const SCHEDULE_LENGTH: usize = 1 << 14;

/// The goal of one short round: to inject `fault` at `site`, such as a rename, while the system is in `situation`, such
/// as starting up.
#[derive(Clone, Copy)]
pub struct Aim<'a> {
    pub situation: Situation,
    pub site: Site<'a>,
    pub fault: AimedFault,
}

/// The point in a program's execution at which a short round injects its fault.
#[derive(Clone, Copy)]
pub enum Site<'a> {
    /// One occurrence of a recorded file operation or system call.
    Point(&'a FaultPoint, Occurrence),
    /// The entry into a recorded function, or the return from it.
    Function(&'a RecordedFunction),
    /// After the situation is over, and possibly after some further admin commands.
    End,
}

/// Selects which occurrence of a repeated file operation or system call a fault waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Occurrence {
    /// Exactly this occurrence, counting from 1.
    Nth(u64),
    /// A random one from the last third of those in the recording run.
    Late,
    /// A random one, usually early.
    Any,
}

/// The fault that a short round injects at its site.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum AimedFault {
    Crash(Crash),
    /// One system call returns an error.
    FailedCall,
    /// One thread is suspended while something else happens.
    Hold(DuringHold),
}

/// How a short round crashes the system.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Crash {
    /// A kill, a power loss or a clean stop.
    pub kind: StepKind,
    /// Whether all machines crash, or only one.
    pub on_all_machines: bool,
}

/// The thing that happens while a short round keeps one thread suspended.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DuringHold {
    /// The system enters this situation, for example by running an admin command. [`Situation::Start`] means that the
    /// thread's machine crashes.
    Situation(Situation),
    /// The clients pause, so that only the programs' timers run.
    Timers,
    /// A fault other than a crash, such as an isolation, affects the thread's machine.
    OtherFault,
}

/// Something that can happen while a thread is suspended, and how much attention short rounds give it.
struct HoldOption {
    during_hold: DuringHold,
    /// The relative share of the holds that use this option.
    weight: usize,
    /// The focus words that the option matches.
    words: WordSet,
}

/// All aims (recorded points, each with a fault) for one kind of fault, one group of activities and one configuration
/// of the system. Each plan with short rounds takes a slice of such a list, and tries one aim per round.
pub struct AimList<'a> {
    pub theme: Theme,
    pub variant: &'a Variant,
    pub situations: Vec<Situation>,
    pub classes: Vec<AimClass<'a>>,
}

/// Similar aims (recorded points, each with a fault), such as all crashes at the file operations during startup. Short
/// rounds take turns among the classes, and go through the aims of each class in order.
pub struct AimClass<'a> {
    /// The aims, most promising first. There is at least one.
    pub aims: Vec<Aim<'a>>,
    /// The class's share of the rounds, relative to the other classes that match as many focus words.
    weight: usize,
    /// The number of focus words that its aims match, up to [`BOOSTING_WORDS_MAX`].
    word_count: u32,
}

impl Aim<'_> {
    /// If the aim is in the first call of a command that works only once, returns how long after its start it occurs.
    pub fn time_in_first_call(&self) -> Option<Nanos> {
        let Site::Point(point, occurrence) = self.site else { return None };
        let index = if let Occurrence::Nth(nth) = occurrence { nth as usize - 1 } else { 0 };
        point.times.get(index).copied().filter(|_| point.is_in_first_call_only)
    }

    /// Returns this aim for a command that skips the work that it did before the crash of `earlier`.
    pub fn resuming_after(self, earlier: &Self) -> Self {
        let Site::Point(point, Occurrence::Nth(nth)) = self.site else { return self };
        let is_same_command = earlier.situation == self.situation && point.is_in_first_call_only;
        let Some(crash_time) = earlier.time_in_first_call().filter(|_| is_same_command) else { return self };
        let done = point.times.partition_point(|time| *time <= crash_time) as u64;
        Self { site: Site::Point(point, Occurrence::Nth(nth.saturating_sub(done).max(1))), ..self }
    }
}

impl Site<'_> {
    /// Returns the name of the crash point, call or function, for coverage summaries.
    pub fn name(&self) -> &str {
        match self {
            Self::Point(point, _) => &point.name,
            Self::Function(function) => &function.name,
            Self::End => "the end",
        }
    }

    /// Returns the focus words that match the site's file operation, call or function name.
    fn matching_words(&self, focus: &Focus) -> WordSet {
        match self {
            Self::Point(point, _) => focus.words_for_name(&point.event.label()),
            Self::Function(function) => focus.words_for_name(&function.name),
            Self::End => 0,
        }
    }
}

impl AimedFault {
    /// Returns the kind of step that injects this fault.
    pub fn step_kind(self) -> StepKind {
        match self {
            Self::Crash(crash) => crash.kind,
            Self::FailedCall => StepKind::FailedCall,
            Self::Hold(_) => StepKind::Hold,
        }
    }
}

impl<'a> AimList<'a> {
    /// Lists the points at which plans can inject the faults of `theme`, in each activity of `group`. This performs the
    /// recording runs that find those points, if necessary.
    pub fn new(
        recordings: &RecordingsView<'a>,
        focus: &Focus,
        variant: &'a Variant,
        theme: Theme,
        group: SituationGroup,
    ) -> Self {
        let situations = variant.situations_in(group);
        let mut list = Self { theme, variant, situations: situations.clone(), classes: Vec::new() };
        for situation in situations {
            let Some(record) = recordings.record_in(variant, situation) else { continue };
            let named_functions = || functions_named_by_focus(recordings, focus, variant, situation);
            match theme {
                Theme::Crashes => list.add_crashes(focus, situation, record, &named_functions()),
                Theme::FailedCalls => list.add_failed_calls(focus, situation, record, &named_functions()),
                Theme::Holds => list.add_holds(recordings, focus, situation, record),
            }
        }
        list
    }

    /// Returns the targets for the rounds of one plan: `count` consecutive aims, starting at position `first` in the
    /// endless order in which plans try them. In that order, the classes of similar aims take turns, and each class
    /// cycles through its aims.
    pub fn slice(&self, first: u64, count: u64) -> Vec<Aim<'a>> {
        let round_robin = WeightedRoundRobin::new(self.turns_per_class());
        let turns = (0..count).filter_map(|offset| round_robin.turn(first.wrapping_add(offset)));
        let aim_for_turn = |(class, earlier_turns): (usize, u64)| {
            let aims = &self.classes[class].aims;
            aims[(earlier_turns % aims.len() as u64) as usize]
        };
        turns.map(aim_for_turn).collect()
    }

    /// Returns how many of every [`SCHEDULE_LENGTH`] short rounds go to each class of similar targets, in the order of
    /// `classes`.
    ///
    /// The classes that match the same number of focus words form a tier. A tier's share does not depend on how many
    /// classes it has, so the many aims that match one word cannot crowd out the few that match two.
    fn turns_per_class(&self) -> impl Iterator<Item = usize> {
        /// The classes of aims that match the same number of focus words.
        struct Tier {
            /// The tier's share of the rounds, relative to the other tiers.
            share: usize,
            /// The sum of the weights of its classes.
            class_weights: usize,
        }

        let tier = |word_count: u32| {
            let classes = || self.classes.iter().filter(|class| class.word_count == word_count);
            let aim_count: usize = classes().map(|class| class.aims.len()).sum();
            Tier {
                share: FOCUS_BOOST.pow(word_count) * (aim_count + 1).ilog2() as usize,
                class_weights: classes().map(|class| class.weight).sum(),
            }
        };
        let tiers: Vec<Tier> = (0..=BOOSTING_WORDS_MAX).map(tier).collect();
        let total_share: usize = tiers.iter().map(|tier| tier.share).sum();

        self.classes.iter().map(move |class| {
            let tier = &tiers[class.word_count as usize];
            (SCHEDULE_LENGTH * tier.share * class.weight).div_ceil(total_share * tier.class_weights)
        })
    }

    /// Whether most of the aims are in the first call of a command that works only once.
    pub fn needs_first_calls(&self) -> bool {
        let aims = self.classes.iter().flat_map(|class| &class.aims);
        2 * aims.filter_map(Aim::time_in_first_call).count() as u64 > self.aim_count()
    }

    /// Returns the total number of aims in all classes.
    pub fn aim_count(&self) -> u64 {
        self.classes.iter().map(|class| class.aims.len() as u64).sum()
    }

    /// Adds similar aims (recorded points, each with a fault) to the list. They are split into one class for each set
    /// of `--focus` words that they match. If there are such words, aims that match none are dropped.
    ///
    /// `shared_words` are the words that all of the aims match, for example through their situation. A class's weight
    /// is `base_weight` times the logarithm of its size.
    fn add_classes(
        &mut self,
        focus: &Focus,
        shared_words: WordSet,
        base_weight: usize,
        aims: impl IntoIterator<Item = Aim<'a>>,
    ) {
        let mut aims_by_words = BTreeMap::<WordSet, Vec<Aim<'a>>>::new();
        for aim in aims {
            let words = shared_words | focus.words_for_fault(aim.fault.step_kind()) | aim.site.matching_words(focus);
            aims_by_words.entry(words).or_default().push(aim);
        }

        for (words, aims) in aims_by_words {
            if focus.words.is_empty() || words != 0 {
                let weight = base_weight * (aims.len() + 1).ilog2() as usize;
                self.classes.push(AimClass { aims, weight, word_count: words.count_ones().min(BOOSTING_WORDS_MAX) });
            }
        }
    }

    /// Lists the points at which plans can crash the system during `situation`, such as startup: at its file
    /// operations, between its writes, at the `functions` that `--focus` names, and after its end.
    fn add_crashes(
        &mut self,
        focus: &Focus,
        situation: Situation,
        record: &'a SituationRecord,
        functions: &[Site<'a>],
    ) {
        let words = focus.words_for_situation(&self.variant.system, situation);
        let crashes = possible_crashes(&self.variant.system, situation);

        let sites = record.ordered_crash_points().into_iter().flat_map(|point| {
            occurrences_to_crash_at(point, situation).into_iter().map(move |occurrence| Site::Point(point, occurrence))
        });
        self.add_classes(focus, words, 2 * record.crash_weight(), cross_product(situation, sites, &crashes));

        // A server's clean stop does not leave a partial record, but the signal can interrupt a command anywhere.
        let is_local_command = situation.is_local_command(&self.variant.system);
        let mut hard_crashes = crashes.clone();
        hard_crashes.retain(|crash| is_local_command || crash.step_kind() != StepKind::Restart);
        let writes = record.repeated_writes().map(|call| Site::Point(call, Occurrence::Any));
        let write_weight = if words == 0 { 3 } else { 12 };
        self.add_classes(focus, words, write_weight, cross_product(situation, writes, &hard_crashes));
        let function_weight = 2;
        self.add_classes(
            focus,
            words,
            function_weight,
            cross_product(situation, functions.iter().copied(), &hard_crashes),
        );

        if words != 0 || matches!(situation, Situation::Admin(_)) {
            let end_weight = if focus.is_from_user { 6 } else { 1 };
            self.add_classes(focus, words, end_weight, cross_product(situation, [Site::End], &crashes));
        }
    }

    /// Lists the points at which plans can make a system call fail during `situation`, such as startup: soon after each
    /// of the `functions` that `--focus` names, and at each recorded call. The recorded calls form one class for each
    /// kind of call.
    fn add_failed_calls(
        &mut self,
        focus: &Focus,
        situation: Situation,
        record: &'a SituationRecord,
        functions: &[Site<'a>],
    ) {
        let fault = AimedFault::FailedCall;
        let words = focus.words_for_situation(&self.variant.system, situation);
        let function_weight = 4;
        self.add_classes(focus, words, function_weight, cross_product(situation, functions.iter().copied(), &[fault]));

        for is_also_in_work in [false, true] {
            let mut calls: Vec<&FaultPoint> = record.calls.iter().collect();
            calls.retain(|call| call.is_also_in_work == is_also_in_work);
            calls.sort_by_key(|call| call.count);

            // Each site is paired with its rank among the sites of the same call.
            let mut sites_by_kind = BTreeMap::<Option<&str>, Vec<(u64, Site<'a>)>>::new();
            for call in calls {
                let sites = occurrences_to_fail(call, situation).into_iter().map(|nth| Site::Point(call, nth));
                sites_by_kind.entry(call.event.call.as_deref()).or_default().extend((0..).zip(sites));
            }

            for mut sites in sites_by_kind.into_values() {
                // Each call gets its first round before any call gets its second.
                sites.sort_by_key(|(rank, _)| *rank);
                let weight = match sites[0].1 {
                    _ if is_also_in_work => 1,
                    // A failed write or rename can leave something half done.
                    Site::Point(call, _) if call.event.is_call_among(&[Failable::Write, Failable::Rename]) => 8,
                    _ => 4,
                };
                let aims = sites.into_iter().map(|(_, site)| Aim { situation, site, fault });
                self.add_classes(focus, words, weight, aims);
            }
        }
    }

    /// Lists the points at which plans can suspend a thread during `situation`, such as startup: each recorded
    /// function, and each file operation that normal client work lacks. Each point is combined with each thing that can
    /// happen while the thread is suspended.
    fn add_holds(
        &mut self,
        recordings: &RecordingsView<'a>,
        focus: &Focus,
        situation: Situation,
        record: &'a SituationRecord,
    ) {
        /// The weight of suspending threads at file operations, on the scale of [`FunctionCategory::weight`].
        const FILE_OPERATION_WEIGHT: usize = 2;

        let system = &self.variant.system;
        let functions = recordings.functions_in(self.variant, situation).map_or(&[][..], |found| &found.functions);

        let mut weighted_sites: Vec<(usize, Vec<Site<'a>>)> = Vec::new();
        for category in FunctionCategory::ALL {
            let sites = functions.iter().filter(|function| function.category == category).map(Site::Function);
            weighted_sites.push((category.weight(), sites.collect()));
        }
        if system.searches_with(SearchPart::Pairs) {
            let points = record.crash_points.iter().filter(|point| !point.is_also_in_work);
            let sites = points.map(|point| Site::Point(point, Occurrence::Any));
            weighted_sites.push((FILE_OPERATION_WEIGHT, sites.collect()));
        }

        for (order_seed, option) in (0_u64..).zip(self.hold_options(focus, situation)) {
            let words = focus.words_for_situation(system, situation) | option.words;
            let fault = AimedFault::Hold(option.during_hold);
            for (weight, sites) in &weighted_sites {
                let shuffled = shuffle_sites(sites.clone(), order_seed);
                let aims = shuffled.into_iter().map(|site| Aim { situation, site, fault });
                self.add_classes(focus, words, weight * option.weight, aims);
            }
        }
    }

    /// Returns the things that can happen while a thread is suspended during the activity `held`: another activity,
    /// such as an admin command, an idle period, or another fault.
    fn hold_options(&self, focus: &Focus, held: Situation) -> Vec<HoldOption> {
        let system = &self.variant.system;
        let allowed = applicable_faults(system);
        let has_long_holds = system.searches_with(SearchPart::LongHolds);

        let mut options = Vec::new();
        for other in self.variant.situations() {
            options.extend(overlapping_situation_option(system, &allowed, focus, held, *other));
        }
        if has_long_holds && !held.is_one_off(system) && system.searches_with(SearchPart::Idling) {
            options.push(HoldOption { during_hold: DuringHold::Timers, weight: 2, words: 0 });
        }
        let faults = background_faults(&allowed);
        if has_long_holds && !faults.is_empty() && system.searches_with(SearchPart::ComposedFaults) {
            let words = faults.iter().fold(0, |words, kind| words | focus.words_for_fault(*kind));
            options.push(HoldOption { during_hold: DuringHold::OtherFault, weight: 1, words });
        }
        options
    }
}

/// Decides whether plans start the activity `other` while a thread is suspended during the activity `held`. Returns
/// that combination with its weight, or `None` if plans don't try it. `allowed` are the faults that the system file
/// allows.
fn overlapping_situation_option(
    system: &SystemFile,
    allowed: &[StepKind],
    focus: &Focus,
    held: Situation,
    other: Situation,
) -> Option<HoldOption> {
    let mut words = focus.words_for_situation(system, other);
    let only_if_named = usize::from(words != 0);
    let is_held_one_off = held.is_one_off(system);

    let weight = match other {
        Situation::Work if held == Situation::Work => 6,
        Situation::Work => 2,
        _ if !system.searches_with(SearchPart::LongHolds) => 0,
        // Apart from client work, only an admin table can overlap with itself.
        _ if other == held && !matches!(held, Situation::Admin(_)) => 0,
        // No other operator task starts while a procedure runs.
        Situation::Admin(_) | Situation::Upgrade if is_held_one_off => 0,
        _ if other.is_one_off(system) => only_if_named,
        Situation::Admin(_) if system.searches_with(SearchPart::Pairs) => 2,
        Situation::Admin(_) => 0,
        // The machine with the suspended thread must stay up while it misses writes, so it has to be isolated.
        _ if other.is_return() && (held.is_return() || is_held_one_off || !allowed.contains(&StepKind::Isolate)) => 0,
        Situation::CatchUp => only_if_named,
        Situation::Stop => {
            words |= focus.words_for_fault(StepKind::Restart);
            2
        }
        Situation::Start => {
            words |= focus.words_for_fault(StepKind::Kill) | focus.words_for_fault(StepKind::PowerLoss);
            1
        }
        Situation::Rejoin | Situation::Upgrade => 1,
    };
    (weight > 0).then_some(HoldOption { during_hold: DuringHold::Situation(other), weight, words })
}

/// Returns the functions in `situation` whose names match a `--focus` word, in random order. Short rounds crash the
/// system or fail calls only at these functions, not at all recorded ones.
fn functions_named_by_focus<'a>(
    recordings: &RecordingsView<'a>,
    focus: &Focus,
    variant: &'a Variant,
    situation: Situation,
) -> Vec<Site<'a>> {
    if !focus.has_name_patterns() || !can_wait_for_functions(&variant.system) {
        return Vec::new();
    }
    let Some(recorded) = recordings.functions_in(variant, situation) else { return Vec::new() };
    let named = recorded.functions.iter().map(Site::Function).filter(|site| site.matching_words(focus) != 0);
    let order_seed = 0;
    shuffle_sites(named.collect(), order_seed)
}

/// Returns the ways in which short rounds can crash this system during `situation`, in the order in which they try
/// them. A program that is already stopping cannot get another clean stop.
pub fn possible_crashes(system: &SystemFile, situation: Situation) -> Vec<AimedFault> {
    let mut crashes = if system.members().count() == 1 {
        CRASHES.map(|kind| Crash { kind, on_all_machines: false }).to_vec()
    } else {
        CLUSTER_CRASHES.to_vec()
    };

    let allowed = applicable_faults(system);
    crashes.retain(|crash| {
        allowed.contains(&crash.kind) && (situation, crash.kind) != (Situation::Stop, StepKind::Restart)
    });
    crashes.into_iter().map(AimedFault::Crash).collect()
}

/// Returns the occurrences of a crash point at which short rounds crash: a late one, the first and a random one, if it
/// occurs often enough. For a point in normal client work, a random occurrence is enough.
/// In a command that works only once, each occurrence gets its own crash.
pub fn occurrences_to_crash_at(point: &FaultPoint, situation: Situation) -> Vec<Occurrence> {
    match point.count {
        _ if point.is_also_in_work || situation == Situation::Work => vec![Occurrence::Any],
        0 | 1 => vec![Occurrence::Nth(1)],
        _ if point.is_in_first_call_only => (1..=point.times.len() as u64).map(Occurrence::Nth).collect(),
        2 => vec![Occurrence::Late, Occurrence::Nth(1)],
        _ => vec![Occurrence::Late, Occurrence::Nth(1), Occurrence::Any],
    }
}

/// Returns the occurrences of a system call that short rounds make fail: each of the first few, and a random one if
/// there are more. For a call in normal client work, a random occurrence is enough.
fn occurrences_to_fail(call: &FaultPoint, situation: Situation) -> Vec<Occurrence> {
    if call.is_also_in_work || situation == Situation::Work {
        return vec![Occurrence::Any];
    }
    let mut occurrences: Vec<_> = (1..=call.count.min(INDIVIDUALLY_FAILED_CALLS_MAX)).map(Occurrence::Nth).collect();
    if call.count > INDIVIDUALLY_FAILED_CALLS_MAX {
        occurrences.push(Occurrence::Any);
    }
    occurrences
}

/// Returns the `allowed` faults that a short round can inject in addition to its main fault, such as partitions, pauses
/// and clock jumps. This excludes crashes, upgrades, and the faults that need more than a machine and a time.
pub fn background_faults(allowed: &[StepKind]) -> Vec<StepKind> {
    let is_excluded = |kind: &StepKind| {
        NON_STANDALONE_FAULTS.contains(kind)
            || CRASHES.contains(kind)
            || [StepKind::Upgrade, StepKind::Failpoint, StepKind::NewAddress].contains(kind)
    };
    allowed.iter().copied().filter(|kind| !is_excluded(kind)).collect()
}

/// Whether plan steps may wait for a thread to enter a function. A system file turns this off if it turns off `hold`
/// steps, which suspend a thread.
pub fn can_wait_for_functions(system: &SystemFile) -> bool {
    system.searches_with(SearchPart::Holds) && applicable_faults(system).contains(&StepKind::Hold)
}

/// Puts the functions or file operations at which rounds inject faults into a random order that depends only on `seed`.
///
/// Dozens of functions may run between two system calls, such as those that decode one message, and other threads can
/// hardly tell them apart. They are all first entered at the same simulated time. One function from each such group
/// therefore comes before the second function from any group.
fn shuffle_sites(mut sites: Vec<Site<'_>>, seed: u64) -> Vec<Site<'_>> {
    Seed::new(seed).split("spots").stream().shuffle(&mut sites);

    // `sort_by_cached_key` computes each key once and in order, so the closure can count the functions in each group.
    let mut group_sizes = BTreeMap::<Nanos, u64>::new();
    sites.sort_by_cached_key(|site| {
        let Site::Function(function) = site else { return 0 };
        let group_size = group_sizes.entry(function.first_entry).or_default();
        let rank_in_group = *group_size;
        *group_size += 1;
        rank_in_group
    });
    sites
}

/// Combines each site (such as a file operation) with each fault, and returns the combinations in the order in which
/// plans try them.
///
/// Both inputs start with their most promising items, and the order follows the product of the two ranks. So an early
/// site gets all of its faults before a late site gets its first.
fn cross_product<'a>(
    situation: Situation,
    sites: impl IntoIterator<Item = Site<'a>>,
    faults: &[AimedFault],
) -> Vec<Aim<'a>> {
    let mut ranked = Vec::new();
    for (site_rank, site) in (FIRST_RANK..).zip(sites) {
        for (fault_rank, fault) in (FIRST_RANK..).zip(faults.iter().copied()) {
            ranked.push((site_rank * fault_rank, Aim { situation, site, fault }));
        }
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, aim)| aim).collect()
}
