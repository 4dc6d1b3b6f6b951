//! Turns a run into evidence: the declarations that it exercised, and the conditions under which its faults began.
//!
//! As in a system file, each declaration is an obligation that some run must meet. A regression test must meet the
//! conditions of its failure, because a slower start can move its faults before the first write.

use std::{
    collections::BTreeSet,
    marker::PhantomData,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use cluster::{ROLLBACK, Tolerate};
use env::event::Facts;
use harness::{
    Outcome, Plan, RunOptions,
    any::{Aim, AnyPlan, Backend},
    event::path_matches,
    evidence::{Ending, Evidence, Row, Term},
    limits::Limit,
    obligations::CAMPAIGN_RUNS,
    plan::{Nanos, Needs, RecordedFailure, When, vocabulary},
};

use super::{
    hooks::message_kind,
    moved_faults,
    observed::Observed,
    system::{Declared, installed},
};
use crate::{
    run::Run,
    runner::{Action, random},
};

/// The kinds of conditions. Each names the first or the last fault, and that of a fact also its name.
const WRITE_BEFORE: &str = "write-before-fault";
const FACT_BEFORE: &str = "fact-before-fault";
/// A start often reports a fact once, and the failure may need the occurrence that the load causes.
const FACT_TWICE_BEFORE: &str = "fact-twice-before-fault";

/// A kind of obligation.
#[derive(Clone, Copy)]
pub(super) enum Subject {
    Invariant,
    Eventually,
    Sometimes,
    Assertion,
    Operation,
    Failpoint,
    Message,
    Role,
    Load,
    Fact,
    Loss,
    Damage,
    Step,
}

impl Subject {
    /// The kind of each subject's terms, the words before its name, and the reason why it is unmet.
    const TABLE: [(&str, &str, &str); 13] = [
        ("invariant", "the invariant", "it returned `None` for every event"),
        ("eventually", "the property", "it returned `None` for every event after the faults"),
        ("sometimes", "the state", "no run reached it"),
        ("assertion", "the assertion", "no run reached it with a true condition"),
        ("operation", "the operation", "it never succeeded"),
        ("failpoint", "the failpoint", "no process reached it"),
        ("message", "the kind of message", "no frame between two nodes had this kind"),
        ("role", "the role", "no node reported its fact"),
        ("load", "a fault under load in the scenario", "no write was acknowledged before it; wait `on` a fact instead"),
        ("fact", "the fact", "no process reported it"),
        ("loss", "the step", "it never took effect; see whether `allow_loss` or `at_most_out` forbids it"),
        ("damage", "damage to the files", "no file with durable bytes matched, or `allow_loss` forbids it"),
        ("step", "the step", "it never took effect"),
    ];

    /// Returns the row that makes a default search owe an obligation.
    pub(super) fn required(self, name: &str) -> Row {
        Row::Required(Term::new(Self::TABLE[self as usize].0, &[name]), 1)
    }

    /// Returns the rows of one obligation. A default search must meet it if it has `runs_granted` runs like this one.
    pub(super) fn rows(self, name: &str, is_met: bool, runs_granted: Option<u64>) -> impl Iterator<Item = Row> + use<> {
        let (kind, _, why) = Self::TABLE[self as usize];
        let term = Term::new(kind, &[name]);
        let required = runs_granted.filter(|_| !is_met).map(|runs| Row::Required(term.clone(), runs));
        [if is_met { Row::Met(term) } else { Row::Lacking(term, Term::of_words(why)) }].into_iter().chain(required)
    }
}

/// Describes the terms of this module, and compares the conditions of a failure with those of a later run.
pub(super) struct Obligations<F>(pub(super) PhantomData<fn() -> F>);

impl<F: Facts> Backend for Obligations<F> {
    fn describe_term(&self, term: &Term) -> Option<String> {
        let (first, second) = (term.name(0), term.name(1));
        Some(match term.kind() {
            WRITE_BEFORE => format!("an acknowledged write before its {first} fault"),
            FACT_BEFORE => format!("the fact `{second}` before its {first} fault"),
            FACT_TWICE_BEFORE => format!("the fact `{second}` twice before its {first} fault"),
            harness::failing_calls::QUESTION => super::registers::describe_failing(second),
            kind => format!("{} `{first}`", Subject::TABLE.iter().find(|row| row.0 == kind)?.1),
        })
    }

    fn add_needs(&self, _: &AnyPlan, _: &RecordedFailure, evidence: &Evidence, needs: &mut Needs) {
        needs.had.extend(evidence.conditions().cloned());
    }

    fn other_aims(&self, plan: &AnyPlan, _: &BTreeSet<usize>) -> Vec<Aim> {
        let variants = moved_faults::variants::<F>(&plan.typed()).into_iter();
        variants.map(|(variant, position)| Aim { plan: plan.erase_plan(variant), position: Some(position) }).collect()
    }

    fn unmet_needs(&self, _: &AnyPlan, result: &Outcome, needs: &Needs) -> Vec<Term> {
        needs.had.iter().filter(|term| result.evidence.conditions().all(|met| met != *term)).cloned().collect()
    }
}

/// Whether a plan may exercise any declaration. A named scenario concentrates on a few.
pub(super) fn is_random<F: Facts>(plan: &Plan<Declared<F>>) -> bool {
    plan.scenario == random::SCENARIO
}

/// Classifies the frames between nodes until each kind has occurred. Returns a flag for each kind.
pub(super) fn watch_messages<F: Facts>(run: &Run<Declared<F>>) -> Arc<[AtomicBool]> {
    let (kinds, nodes) = (&installed::<F>().cluster.messages, run.plan.setup.node_names().len() as u32);
    let seen: Arc<[AtomicBool]> = kinds.iter().map(|_| AtomicBool::new(false)).collect();
    let flags = seen.clone();
    run.recorder.frame_watcher.get_or_init(|| {
        Box::new(move |from, to, frame| {
            if from != to
                && from.number().max(to.number()) < nodes
                && !flags.iter().all(|flag| flag.load(Relaxed))
                && let Some(kind) = message_kind::<F>(frame)
                && let Some(position) = kinds.iter().position(|other| *other == kind)
            {
                flags[position].store(true, Relaxed);
            }
        })
    });
    seen
}

/// Adds the evidence of a run that has ended with this `state`.
pub(super) fn add_evidence<F: Facts>(
    plan: &Plan<Declared<F>>,
    options: &RunOptions,
    (state, messages): (&Observed<F>, &[AtomicBool]),
    outcome: &mut Outcome,
) {
    let (cluster, stats) = (&installed::<F>().cluster, &outcome.stats);
    let [owed, late] = [1, CAMPAIGN_RUNS].map(|runs| is_random(plan).then_some(runs));
    let mut rows = vec![Row::Limit(Limit::SharedGlobals)];

    rows.extend(cluster.exempt.iter().map(|name| Row::Exempt((*name).to_owned())));
    if cluster.scenarios.iter().any(|(name, _)| *name == plan.scenario) {
        rows.push(Row::Written);
    }

    let is_off = |name: &str| options.without_checks.iter().chain(&plan.without_checks).any(|off| off == name);
    for name in cluster.invariants.iter().map(|invariant| invariant.name).filter(|name| !is_off(name)) {
        let has_checked = stats.checks_reached.iter().any(|other| other == name);
        rows.extend(Subject::Invariant.rows(name, has_checked, Some(1)));
        rows.push(Row::Property(name.to_owned(), has_checked));
    }
    for goal in &state.goals {
        rows.extend(Subject::Eventually.rows(goal.name, goal.latest.is_some(), Some(1)));
        rows.push(Row::Property(goal.name.to_owned(), goal.latest.is_some()));
    }
    if cluster.registers.is_some() {
        rows.push(Row::Property("linearizable".to_owned(), state.successes > 0));
    }
    for goal in &state.sometimes {
        rows.extend(Subject::Sometimes.rows(goal.name, goal.has_held, late));
    }
    for (name, _) in &cluster.operations {
        let has_succeeded = stats.coverage.operations_by_kind.get(*name).is_some_and(|it| it.succeeded > 0);
        rows.extend(Subject::Operation.rows(name, has_succeeded, owed.filter(|_| !cluster.without.contains(&"admin"))));
    }
    let is_drawn = |kind| !cluster.without.contains(&kind);
    let has_minority = cluster.groups.iter().any(|group| *group.range().end() > 2);
    let loses_nodes = has_minority && cluster.tolerated.contains(&Tolerate::LostMinority);
    for (kind, is_declared) in [("wipe", cluster.has_wipes()), ("lose", loses_nodes)] {
        if is_declared && is_drawn(kind) {
            rows.extend(Subject::Loss.rows(kind, state.losses.contains(kind), owed));
        }
    }
    let has_upgrades = cluster.releases.len() > 1 && is_drawn("upgrade");
    for (kind, is_declared, is_met) in [
        ("upgrade", has_upgrades, state.has_upgraded),
        (ROLLBACK, has_upgrades, state.has_rolled_back),
        ("disk-fault", cluster.tolerated.contains(&Tolerate::DiskErrors), state.has_disk_error),
    ] {
        if is_declared && is_drawn(kind) {
            rows.extend(Subject::Step.rows(kind, is_met, owed));
        }
    }
    for pattern in cluster.damaged_files().into_iter().filter(|_| is_drawn("damage-file")) {
        let is_met = state.damaged_files.iter().any(|path| path_matches(pattern, path));
        rows.extend(Subject::Damage.rows(pattern, is_met, owed));
    }
    for name in vocabulary::sites::<Declared<F>>().map(|site| site.name()) {
        rows.extend(Subject::Failpoint.rows(name, stats.coverage.points_reached.contains_key(name), owed));
    }
    for (kind, is_seen) in cluster.messages.iter().zip(messages) {
        rows.extend(Subject::Message.rows(kind, is_seen.load(Relaxed), owed));
    }
    for ((name, _), holder) in cluster.roles.iter().zip(&state.roles) {
        rows.extend(Subject::Role.rows(name, holder.is_some(), owed));
    }
    if cluster.registers.is_some()
        && cluster.scenarios.iter().any(|(name, _)| *name == plan.scenario)
        && expects_load(plan)
    {
        let is_met = state.before_faults.as_ref().is_some_and(|[_, last]| last.has_write);
        rows.extend(Subject::Load.rows(&plan.scenario, is_met, Some(1)));
    }

    let facts = F::kinds();
    for (fact, count) in facts.iter().zip(&state.past.fact_counts).filter(|_| cluster.has_traced_facts) {
        rows.extend(Subject::Fact.rows(fact.name, *count > 0, None));
    }
    for (fault, past) in ["first", "last"].into_iter().zip(state.before_faults.iter().flatten()) {
        if past.has_write {
            rows.push(Row::Condition(Term::new(WRITE_BEFORE, &[fault])));
        }
        for (fact, count) in facts.iter().zip(&past.fact_counts).filter(|(_, count)| **count > 0) {
            rows.push(Row::Condition(Term::new(FACT_BEFORE, &[fault, fact.name])));
            if *count > 1 && fault == "last" {
                rows.push(Row::Condition(Term::new(FACT_TWICE_BEFORE, &[fault, fact.name])));
            }
        }
    }

    let calls = ["read", "write"].iter().filter_map(|kind| stats.coverage.operations_by_kind.get(*kind));
    let unknown = calls.map(|calls| calls.asked - calls.succeeded).sum();
    let endings = [(Row::Operations(Ending::Succeeded), state.successes), (Row::Operations(Ending::Unknown), unknown)];
    outcome.evidence.extend(rows.into_iter().map(|row| (row, 1)).chain(endings));
}

/// Whether a scenario only lets time pass before it ends a process. It then assumes that the system works by then.
fn expects_load<F: Facts>(plan: &Plan<Declared<F>>) -> bool {
    use Action::{Crash, Lose, PowerLoss, Restart, Restore, Stop, Upgrade, Wipe};
    let ends_process = |action: &Action| {
        matches!(
            action,
            PowerLoss { .. }
                | Crash { .. }
                | Stop { .. }
                | Restart { .. }
                | Restore {}
                | Upgrade { .. }
                | Wipe { .. }
                | Lose { .. }
        )
    };
    plan.steps.iter().any(|step| ends_process(&step.action))
        && plan.steps.iter().all(|step| !matches!(step.when, When::On(_) | When::At(Nanos::ZERO)))
}
