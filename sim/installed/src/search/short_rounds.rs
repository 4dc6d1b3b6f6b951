//! Short rounds: plans with a handful of rounds, each of which injects one fault at one recorded point.
//!
//! A round has an *aim*: a situation (such as startup), a file operation, call or function in it, and a fault. A plan's
//! number selects a *theme* (crashes, suspended threads or failed calls), a group of situations, and a variant
//! (configuration) of the system, so that the plan needs only one recording run. Together these define a list of aims.
//!
//! The plan's number also selects a slice of that list, so no state passes between plans. After its last aim, a list
//! starts over. The rounds then still differ, because everything that an aim leaves open is random.
//!
//! | module | contents |
//! |---|---|
//! | `first_pass` | gives each crash point one fault, before the lists of crashes get any plan |
//! | `aims` | builds the lists of aims, and decides how often each aim is tried |
//! | `steps` | the steps around a round's fault, and the steps for crashes |
//! | `failed_calls` | the steps that make a call fail |
//! | `holds` | the steps that suspend a thread, and those that run in the meantime |
//! | `queued_holds` | the holds that begin when the competing request is already waiting |
//! | `coverage` | the evidence rows from which the summary computes how many points were hit |

mod aims;
mod coverage;
mod failed_calls;
mod first_pass;
mod holds;
mod queued_holds;
mod steps;

use harness::{Plan, evidence::Row, plan::Nanos};

pub use self::coverage::unmatched_word_rows;
use self::{
    aims::{Aim, AimList},
    first_pass::{FirstPass, Share},
    steps::ShortRounds,
};
use super::{
    builder::{CRASHES, PlanBuilder},
    chain::Chain,
    focus::Focus,
    recordings::{RecordingsView, Variant},
    situation::{Situation, SituationGroup},
    turns::{SUBSTITUTE_OFFSET, select_weighted},
};
use crate::spec::{Installed, SystemFile, faults::applicable_faults, knobs, settings::SearchPart, steps::StepKind};

/// A plan has one short round (one fault at a recorded point) per this much of the system file's `time`, within limits.
/// This applies if its steps can wait for the system.
const TIME_PER_ROUND: Nanos = Nanos::secs(2);

/// The minimum number of short rounds, each of which injects one fault, in a plan whose steps wait for the system.
const ROUNDS_MIN: u64 = 3;

/// The maximum number of short rounds, each of which injects one fault, in a plan for a system with several machines.
const ROUNDS_MAX: u64 = 5;

/// The maximum number of short rounds, each of which injects one fault, in a plan for a single machine. Rounds are
/// cheaper there.
const ROUNDS_MAX_SINGLE_MACHINE: u64 = 8;

/// A short round in which a machine returns from an outage costs as much as this many other rounds, so such plans have
/// fewer rounds.
const RETURN_ROUND_COST: u64 = 4;

/// The simulated time that a plan budgets for each short round. Normally each round lets the steps outlast the system
/// file's `time` by this much more. If the system does not support `check` steps, the rounds must fit into `time`, and
/// this limits their number.
const ROUND_TIME_BUDGET: Nanos = Nanos::secs(4);

/// In a plan with short rounds, only one in this many `check` steps also queries the invariants.
const CHECKS_PER_INVARIANT_QUERY: u64 = 4;

/// The number of operations that each client runs while a short round waits for its fault. The clients then pause.
const OPERATIONS_PER_CLIENT: u64 = 3;

/// A list of aims (recorded points, each with a fault) counts as exhausted once plans have tried each aim this many
/// times. It then gets only one in this many of its plans, and the others use another list. A single plan also repeats
/// a short list at most this many times.
const PASSES_UNTIL_EXHAUSTED: u64 = 3;

/// The factor by which matching a `--focus` word increases the share of short rounds that a fault or a target gets.
const FOCUS_BOOST: usize = 4;

/// The maximum number of lists of aims (recorded points, each with a fault) that a plan considers, to find one that is
/// neither empty nor already tried often enough.
const LIST_ATTEMPTS: u64 = 12;

/// While the first pass over the crash points lasts, it gets the plans with short rounds that are `true` in this cycle.
/// The others suspend threads and fail calls.
const FIRST_PASS_CYCLE: [bool; 6] = [true, true, false, true, false, true];

/// The first pass ends after at most this many plans with short rounds. A later plan therefore needs only its own
/// recording run.
const FIRST_PASS_PLANS_MAX: u64 = 300;

/// The kind of fault that a plan with short rounds injects, once in each round.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Theme {
    /// Kills, power losses and clean stops.
    Crashes,
    /// Suspending one thread while the others keep running.
    Holds,
    /// Making one system call return an error.
    FailedCalls,
}

impl Theme {
    /// Returns the kinds of steps that inject this theme's faults.
    const fn faults(self) -> &'static [StepKind] {
        match self {
            Self::Crashes => &CRASHES,
            Self::Holds => &[StepKind::Hold],
            Self::FailedCalls => &[StepKind::FailedCall],
        }
    }
}

/// The faults that one plan with short rounds injects, one per round, and the configuration of the system in which
/// their targets were recorded.
pub struct Batch<'a> {
    pub theme: Theme,
    pub variant: &'a Variant,
    /// Whether the plan may pick other `[choices]` values than its recording run used.
    pub may_vary: bool,
    /// The aims of each round. If a round has several, they are crashes in the same situation.
    rounds: Vec<Vec<Aim<'a>>>,
    /// Whether a command that works only once is expected to continue where the previous round interrupted it.
    assumes_resuming: bool,
    /// The evidence rows that tell the coverage summary how many points exist in total.
    pub totals: Vec<Row>,
    /// The list that has the aims. It generates their coverage rows.
    list: AimList<'a>,
}

/// Returns the kinds of faults that short rounds may inject into this system (crashes, suspended threads, failed
/// calls), each with its relative share of the plans.
pub fn weighted_themes(system: &SystemFile, focus: &Focus) -> Vec<(Theme, usize)> {
    let allowed = applicable_faults(system);
    // A focus on two locations that names no fault usually describes a race between them.
    let describes_race = focus.location_words().count_ones() > 1 && focus.named_faults(&allowed).is_empty();

    let mut themes = Vec::new();
    for (theme, weight, part) in [
        (Theme::Crashes, 3, SearchPart::CrashPoints),
        (Theme::Holds, 3, SearchPart::Holds),
        // A call that can fail is a kind of crash point.
        (Theme::FailedCalls, 2, SearchPart::CrashPoints),
    ] {
        let is_allowed = system.searches_with(part) && theme.faults().iter().any(|kind| allowed.contains(kind));
        let is_focused = !focus.named_faults(theme.faults()).is_empty() || theme == Theme::Holds && describes_race;
        if is_allowed {
            themes.push((theme, if is_focused { weight * FOCUS_BOOST } else { weight }));
        }
    }
    themes
}

/// Selects the faults for plan `number` of the short rounds family, which injects one fault per round at a recorded
/// point. This may perform recording runs, and returns `None` if they found nothing to target.
pub fn select_batch<'a>(
    recordings: &RecordingsView<'a>,
    subject: Option<Situation>,
    focus: &Focus,
    number: u64,
) -> Option<Batch<'a>> {
    let themes = weighted_themes(&recordings.variants().first()?.system, focus);
    let other_themes: Vec<_> = themes.iter().copied().filter(|(theme, _)| *theme != Theme::Crashes).collect();
    if focus.is_from_user || other_themes.len() == themes.len() || number >= FIRST_PASS_PLANS_MAX {
        return select_from_lists(recordings, focus, &themes, number);
    }

    let is_for_pass =
        |number: &u64| other_themes.is_empty() || FIRST_PASS_CYCLE[*number as usize % FIRST_PASS_CYCLE.len()];
    let share_count = (0..=number).filter(is_for_pass).count();
    let shares = FirstPass::new(recordings).shares(subject, share_count);
    let number_in_lists = number.saturating_sub(shares.by_plan.len() as u64);
    match shares.by_plan.get(share_count - 1) {
        // A procedure's scenario cannot take another procedure's points, but it does not repeat its own meanwhile.
        None if shares.others_are_behind => select_from_lists(recordings, focus, &other_themes, number_in_lists),
        None => select_from_lists(recordings, focus, &themes, number_in_lists),
        Some(_) if !is_for_pass(&number) => select_from_lists(recordings, focus, &other_themes, number_in_lists),
        Some(share @ &Share { variant, group, assumes_resuming, .. }) => {
            let list = AimList::new(recordings, focus, variant, Theme::Crashes, group);
            let totals = coverage::total_rows(recordings, variant, &list, focus);
            let rounds = share.rounds();
            Some(Batch { theme: Theme::Crashes, variant, may_vary: false, rounds, assumes_resuming, totals, list })
        }
    }
}

/// Selects the faults for plan `number` from the lists of aims for these weighted `themes`. Returns `None` if the lists
/// are empty.
fn select_from_lists<'a>(
    recordings: &RecordingsView<'a>,
    focus: &Focus,
    themes: &[(Theme, usize)],
    number: u64,
) -> Option<Batch<'a>> {
    let mut exhausted_batch = None;
    // If a list is empty or exhausted, try the list of the next plan number instead.
    for attempt in 0..LIST_ATTEMPTS {
        let Some(selected) = select_list(recordings, focus, themes, number.wrapping_add(attempt)) else { continue };
        let SelectedList { theme, group, variant, earlier_plans } = selected;
        let list = AimList::new(recordings, focus, variant, theme, group);
        let aim_count = list.aim_count();
        if aim_count == 0 {
            continue;
        }

        // Only a crash keeps a command from finishing its work, so other faults get one chance in each plan.
        let has_one_chance = theme != Theme::Crashes && list.needs_first_calls();
        let rounds_max = if has_one_chance { 1 } else { PASSES_UNTIL_EXHAUSTED * aim_count };
        let round_count = rounds_per_plan(recordings, variant, group).min(rounds_max);
        let completed_passes = earlier_plans.saturating_mul(round_count) / aim_count;
        // A plan that reaches this list only as a fallback takes a distant slice, so that it does not repeat a plan
        // that selects the list at its first attempt.
        let slice_index = earlier_plans.wrapping_add(attempt * SUBSTITUTE_OFFSET);
        let aims = list.slice(slice_index.wrapping_mul(round_count), round_count);
        let totals = coverage::total_rows(recordings, variant, &list, focus);
        // Holds never vary the choices, because other values might start other programs, which lack the functions.
        let may_vary = theme != Theme::Holds && completed_passes > 0;

        let rounds = aims.into_iter().map(|aim| vec![aim]).collect();
        let assumes_resuming = !completed_passes.is_multiple_of(2);
        let batch = Batch { theme, variant, may_vary, rounds, assumes_resuming, totals, list };
        if completed_passes < PASSES_UNTIL_EXHAUSTED || earlier_plans.is_multiple_of(PASSES_UNTIL_EXHAUSTED) {
            return Some(batch);
        }
        exhausted_batch.get_or_insert(batch);
    }
    exhausted_batch
}

/// Identifies the list of aims (recorded points, each with a fault) from which a plan with short rounds takes its
/// faults.
struct SelectedList<'a> {
    theme: Theme,
    group: SituationGroup,
    variant: &'a Variant,
    /// The number of earlier plans that selected the same list.
    earlier_plans: u64,
}

/// Decides what plan `number` of the short rounds family tests: the kind of fault, the group of activities during which
/// to inject it, and the system's configuration. Consecutive plans cycle through each of these by weight. Returns
/// `None` if there is nothing to choose from.
fn select_list<'a>(
    recordings: &RecordingsView<'a>,
    focus: &Focus,
    themes: &[(Theme, usize)],
    number: u64,
) -> Option<SelectedList<'a>> {
    let largest = recordings.variants().first()?;
    let (theme, number_in_theme) = select_weighted(themes, number)?;
    let (group, number_in_group) = select_weighted(&weighted_groups(largest, focus, theme), number_in_theme)?;
    let variants = weighted_variants(recordings, focus, theme, group);
    let (variant, earlier_plans) = select_weighted(&variants, number_in_group)?;
    Some(SelectedList { theme, group, variant, earlier_plans })
}

/// Returns the groups of situations (activities such as startup) in which short rounds inject the faults of `theme`,
/// each with its relative share of the plans. `largest` is the system's configuration with the most machines.
fn weighted_groups(largest: &Variant, focus: &Focus, theme: Theme) -> Vec<(SituationGroup, usize)> {
    let system = &largest.system;
    let groups = largest.groups();

    // A procedure or the upgrade yields only one round per plan, and needs its own recording run. So the other weights
    // grow with the number of these groups, which leaves them a small share in total.
    let scale = groups.iter().filter(|group| matches!(group, SituationGroup::OneOff(_))).count().max(2);
    let main_situations = largest.situations_in(SituationGroup::Main);
    let has_commands = main_situations.iter().any(|situation| matches!(situation, Situation::Admin(_)));
    let names_theme = !focus.named_faults(theme.faults()).is_empty();

    let mut weighted = Vec::new();
    for group in groups {
        let weight = match group {
            SituationGroup::Main if has_commands => 5 * scale,
            SituationGroup::Main => 4 * scale,
            SituationGroup::Returns => 2 * scale,
            SituationGroup::OneOff(_) => 2,
        };
        let is_named = !focus.named_situations(system, &largest.situations_in(group)).is_empty();
        // An unnamed group can still match the focus: through a file or function name, through the fault, or because a
        // thread in any situation can be suspended during a named one.
        let is_one_off = matches!(group, SituationGroup::OneOff(_));
        let may_match = focus.has_name_patterns() || (theme == Theme::Holds || names_theme) && !is_one_off;

        if focus.location_words() == 0 {
            weighted.push((group, weight));
        } else if is_named {
            weighted.push((group, 6 * scale * FOCUS_BOOST));
        } else if may_match {
            weighted.push((group, weight));
        }
    }
    weighted
}

/// Returns the configurations of the system in which short rounds can test `group`, each with its relative share of the
/// plans. Replicas cost time and hide bugs, so the one with the fewest machines gets the largest share.
fn weighted_variants<'a>(
    recordings: &RecordingsView<'a>,
    focus: &Focus,
    theme: Theme,
    group: SituationGroup,
) -> Vec<(&'a Variant, usize)> {
    let variants = recordings.variants();
    let largest = &variants[0];
    let named_situations = focus.named_situations(&largest.system, largest.situations());
    let fewest_nodes = variants.iter().map(|variant| variant.system.nodes.len()).min().unwrap_or(0);

    let mut weighted = Vec::new();
    for variant in variants {
        let supports_focus = named_situations.iter().all(|situation| variant.situations().contains(situation));
        if variant.situations_in(group).is_empty() || !supports_focus {
            continue;
        }
        // To suspend threads, each value in `[choices]` would need another recording run that counts function entries.
        let has_first_values = variant.value_index == 0;
        if theme == Theme::Holds && !has_first_values {
            continue;
        }
        let is_smallest = variant.system.nodes.len() == fewest_nodes;
        weighted.push((variant, if has_first_values && is_smallest { 4 } else { 2 }));
    }
    weighted
}

/// Returns the number of short rounds, each of which injects one fault, in a plan for this configuration of the system
/// and this group of activities. It also selects `variant` in `recordings`, to find out whether that configuration
/// supports `check` steps.
fn rounds_per_plan<'a>(recordings: &RecordingsView<'a>, variant: &'a Variant, group: SituationGroup) -> u64 {
    let time = variant.system.limits.time;
    let rounds_max = if variant.system.members().count() == 1 { ROUNDS_MAX_SINGLE_MACHINE } else { ROUNDS_MAX };

    recordings.select_variant(variant);
    let count = if recordings.can_check() {
        (time.0 / TIME_PER_ROUND.0).clamp(ROUNDS_MIN, rounds_max)
    } else {
        (time.0 / ROUND_TIME_BUDGET.0).clamp(1, rounds_max)
    };

    match group {
        SituationGroup::Main => count,
        SituationGroup::Returns => count.div_ceil(RETURN_ROUND_COST),
        SituationGroup::OneOff(_) => 1,
    }
}

impl PlanBuilder<'_> {
    /// Sets the knobs that limit the client operations and invariant queries in a plan with many waits and checks.
    pub fn set_cheap_round_knobs(&self, plan: &mut Plan<Installed>) {
        if !self.system.operator.invariants.is_empty() {
            plan.knobs.set(knobs::INVARIANTS_EVERY, CHECKS_PER_INVARIANT_QUERY);
        }
        let client_count = self.system.client.count.max(1) * plan.knobs.get(knobs::CROWD);
        plan.knobs.set(knobs::LOAD, OPERATIONS_PER_CLIENT * client_count);
    }

    /// Adds one short round for each fault in `batch`, and notes its target for the coverage summary.
    pub fn add_short_rounds(&mut self, plan: &mut Plan<Installed>, batch: &Batch<'_>, focus: &Focus) {
        self.set_cheap_round_knobs(plan);
        let mut rounds = ShortRounds::new(Chain::new(self), focus, plan.knobs.get(knobs::SYNC_TIME));
        // A command that works only once goes first, and is interrupted a little later in each round. It then still has
        // work to do in the next one.
        let mut ordered = batch.rounds.clone();
        ordered.sort_by_key(|aims| aims[0].time_in_first_call().unwrap_or(Nanos(u64::MAX)));
        if batch.assumes_resuming {
            for index in (1..ordered.len()).rev() {
                ordered[index][0] = ordered[index][0].resuming_after(&ordered[index - 1][0]);
            }
        }
        rounds.start(ordered[0][0].situation);
        for aims in &ordered {
            for (aim, steps) in rounds.add_round(aims) {
                rounds.chain.builder.aims.extend(batch.list.attempt_rows(aim, steps, focus));
            }
        }
        rounds.finish();
    }
}
