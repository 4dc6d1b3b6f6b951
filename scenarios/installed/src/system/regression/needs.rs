//! Says what a failure has needed beside its steps, and whether a later run has had the same.
//!
//! A pass must have checked the subject of the failure: its kind of operation, its kind of line or its test case. It
//! also needs the settings whose values have an order or a meaning, such as enough time and enough machines. `settings`
//! has the rule for all other keys.

mod released;

use std::path::Path;

use harness::{
    Plan,
    cases::{CaseOutcome, has_passed, within},
    evidence::{AssertionResult, Evidence, Row, Term},
    failure::{Subject, SubjectKind},
    plan::{Nanos, Needs, RecordedFailure},
    result::RunResult,
};

use crate::{
    check::{
        ACKNOWLEDGED, CLIENT_AGREES, COMES_BACK, INVARIANTS, NO_ALARMS, SURVIVES, TEST_CASES, TEST_PASSES, Tag,
        evidence::KEYS, has_tag, ledger::LOST_REMOVAL, parts::LOST_COPY,
    },
    facts::Change,
    run::used::Notes,
    spec::{
        Installed, SystemFile,
        choices::{self, Of},
        flat, knobs,
        operator::{Do, Invariant},
        secrets,
        settings::{Holds, Restart},
        steps::{Action, Kind},
        terms::{Need, Relaxed, Sort},
        workloads,
    },
};

/// Adds the needs of a failure.
pub fn add(plan: &Plan<Installed>, failure: &RecordedFailure, evidence: &Evidence, needs: &mut Needs) {
    let system = &plan.setup;
    let is_of_operator = has_tag(&failure.verdict.check, Tag::AdminTables);
    let admins = system
        .operator
        .admins
        .iter()
        .filter(|admin| is_of_operator && is_about(SubjectKind::Admin, &admin.name, failure));
    let is_in_plan = |name: &str| plan.steps.iter().any(|step| is_admin(&step.action, name));
    needs.had.extend(admins.filter(|admin| is_in_plan(&admin.name)).map(|admin| Sort::Admin.with(&[&admin.name])));
    // A sound program prints no alarm, and never reaches an assertion `unreachable`. The checks of procedures fail in
    // the name of the checker of invariants, although a file may have none.
    let may_be_idle = |check: &str| match check {
        INVARIANTS => system.operator.invariants.is_empty(),
        _ => has_tag(check, Tag::MayBeIdle),
    };
    needs.check.take_if(|check| may_be_idle(check));
    needs.had.extend(of_file(plan).into_iter().filter(|term| matters(term, plan, failure)));
    needs.had.extend(of_run(evidence, failure));
    needs.had.extend(of_subject(plan, evidence, failure));
    needs.had.extend(workloads::drawn(plan).map(|table| Sort::Workload.with(&[table.kind.as_str()])));
    let allowed = allowed_excuses(plan, needs);
    needs.excused.extend(allowed);
    needs.excused.retain(|excuse| can_hide(excuse, failure));
}

/// Adds the case that has failed, and those within it that have run. They take the place of the number of all cases,
/// which is all that counts if the runner has reported none.
pub fn add_cases(result: &RunResult, needs: &mut Needs) {
    let subject = result.about().and_then(|about| about.subject.as_ref()).filter(|it| it.kind == SubjectKind::TestCase);
    let Some((Subject { name, .. }, cases)) = subject.zip(result.cases.as_deref()) else { return };
    let inner = within(cases, name).filter(|case| matches!(case.outcome, CaseOutcome::Passed | CaseOutcome::Failed));
    needs.had.retain(|term| Need::of_term(term) != Some(Need::TestCases));
    needs.had.extend(inner.map(|case| &case.name).chain([name]).map(|name| Need::TestCase.with(&[name])));
}

/// Whether the run with this result has had a need.
pub fn is_met(plan: &Plan<Installed>, result: &RunResult, term: &Term) -> bool {
    match Need::of_term(term) {
        Some(Need::TestCase) => has_passed(result.cases.as_deref().unwrap_or_default(), term.name(0)),
        Some(Need::Lines) => Notes::of(result).compared.contains(&(term.name(0).to_owned(), term.name(1).to_owned())),
        _ => has_had(plan, &result.evidence, term),
    }
}

/// Whether a run has had a need, as far as its evidence shows that.
pub fn has_had(plan: &Plan<Installed>, evidence: &Evidence, term: &Term) -> bool {
    let system = &plan.setup;
    let name = term.name(0);
    match Need::of_term(term) {
        Some(Need::Time) => name.parse().is_ok_and(|needed: Nanos| time(plan) >= needed),
        Some(Need::Recovery) => name.parse().is_ok_and(|needed: Nanos| plan.setup.limits.recovery <= needed),
        Some(Need::Holders) => name.parse().is_ok_and(|needed| system.holders().len() >= needed),
        Some(Need::Copies) => name.parse().is_ok_and(|needed| copies(system) >= needed),
        Some(Need::TestCases) => name.parse().is_ok_and(|needed| cases(evidence) >= needed),
        Some(Need::Assertion) => evidence
            .rows()
            .any(|(row, _)| matches!(row, Row::Assertion(own, AssertionResult::Held) if own.name == name)),
        // The evidence has no kinds of lines.
        Some(Need::Lines) => evidence.count(&Row::Checked(SURVIVES.to_owned())) > 0,
        Some(_) => of_file(plan).contains(term),
        None => evidence.count(&Row::Met(term.clone())) > 0,
    }
}

/// Whether an excuse can hide a failure.
pub fn can_hide(excuse: &Term, failure: &RecordedFailure) -> bool {
    let check = failure.verdict.check.as_str();
    let is_of_programs = has_tag(check, Tag::Servers);
    match Relaxed::of_term(excuse) {
        Some(Relaxed::RestartPolicy | Relaxed::DiskError | Relaxed::Joining | Relaxed::KilledProcess) => {
            is_of_programs && (check == COMES_BACK || is_of_machine(excuse.name(0), failure))
        }
        Some(Relaxed::Watchdog) => is_of_programs,
        Some(Relaxed::FailedCall) => is_of_programs || check == NO_ALARMS,
        Some(Relaxed::Loss) => !has_tag(check, Tag::IgnoresLoss),
        Some(Relaxed::EmptyDisk) => check == INVARIANTS,
        Some(Relaxed::IgnoredLines) => check == SURVIVES && is_of_lines(excuse.name(0), excuse.name(1), failure),
        Some(Relaxed::NotAtomic | Relaxed::ChangedState) => check == SURVIVES,
        // The plan's own knobs end the run early, with each build.
        Some(Relaxed::EarlyEnd) => false,
        // The case that failed has a need of its own, which a retry does not meet.
        Some(Relaxed::RetriedCase) => false,
        Some(Relaxed::Damage) | None => true,
    }
}

/// The time with operations and faults.
fn time(plan: &Plan<Installed>) -> Nanos {
    plan.setup.limits.time.min(plan.knobs.get(knobs::TIME))
}

/// The number of the test's cases that have run, or zero if its output does not say it.
fn cases(evidence: &Evidence) -> u64 {
    evidence.count(&Row::Checked(TEST_CASES.to_owned()))
}

/// The number of machines that have all data.
fn copies(system: &SystemFile) -> usize {
    system.members().filter(|node| system.nodes[*node].holds == Holds::All).count()
}

fn alarms(plan: &Plan<Installed>) -> impl Iterator<Item = String> {
    plan.setup.alarms.iter().map(|alarm| secrets::as_pattern(alarm, Path::new(&plan.setup.folder)))
}

fn is_admin(action: &Action, table: &str) -> bool {
    matches!(action, Action::Admin { name, .. } if name == table)
}

/// Whether a failure is that of a program on this kind of machine. Wrong data on a machine may come from any other.
fn is_of_machine(kind: &str, RecordedFailure { verdict, about, .. }: &RecordedFailure) -> bool {
    let Some(about) = about else { return released::is_of_machine(kind, &verdict.fingerprint) };
    has_tag(&verdict.check, Tag::OneMachine) && about.machine_kind.as_deref() == Some(kind)
}

/// Whether the command `ready` of this kind of machine may have reported a failure of `comes-back`.
pub(super) fn is_ready_of(kind: &str, failure: &RecordedFailure) -> bool {
    match failure.about {
        Some(_) => is_of_machine(kind, failure),
        None => released::is_named(kind, &failure.verdict.fingerprint),
    }
}

/// Whether a failure is about the thing of this kind with this name. Lines count for their invariant, too.
pub(super) fn is_about(
    kind: SubjectKind,
    name: &str,
    RecordedFailure { verdict, about, .. }: &RecordedFailure,
) -> bool {
    let Some(about) = about else { return released::is_named(name, &verdict.fingerprint) };
    about.subject.as_ref().is_some_and(|subject| match &subject.invariant {
        Some(invariant) => kind == SubjectKind::Invariant && invariant == name,
        None => subject.kind == kind && subject.name == name,
    })
}

fn is_of_lines(invariant: &str, kind: &str, RecordedFailure { verdict, about, .. }: &RecordedFailure) -> bool {
    let Some(about) = about else { return released::is_of_lines(invariant, kind, &verdict.fingerprint) };
    about.subject == Some(Subject::line(invariant, kind))
}

fn is_lost_copy(RecordedFailure { verdict, about, .. }: &RecordedFailure) -> bool {
    let Some(about) = about else { return released::is_lost_copy(&verdict.fingerprint) };
    about.rule.as_deref() == Some(LOST_COPY)
}

/// Returns the needs that the text of a plan can meet.
fn of_file(plan: &Plan<Installed>) -> Vec<Term> {
    let system = &plan.setup;
    let keys = flat::of(&plan.setup.text);
    let choice = |choice: choices::Choice| match choice.of {
        Of::Variable => Some(Need::Choice.with(&[&choice.key, &choice.first_value()])),
        Of::Count => Some(Need::Count.with(&[&choice.key, &choice.first_value()])),
        Of::Disk => None,
    };
    let mut all: Vec<Term> = choices::all(&system.text).into_iter().filter_map(choice).collect();
    all.extend(system.members().map(|node| Need::Machine.with(&[&system.nodes[node].kind])));
    all.push(Need::Time.with(&[&time(plan).to_string()]));
    all.push(Need::Recovery.with(&[&system.limits.recovery.to_string()]));
    all.push(Need::Disk.with(&[&system.limits.disk.to_string()]));
    all.push(Need::Holders.with(&[&system.holders().len().to_string()]));
    all.push(Need::Copies.with(&[&copies(system).to_string()]));
    let variables = secrets::hashes(&system.text, Path::new(&system.folder));
    all.extend(variables.iter().map(|(name, hash)| Need::Variable.with(&[name, hash])));
    all.extend(system.paths.first.iter().map(|_| Need::Release.with(&["--path"])));
    all.extend(system.paths.upgrade.iter().map(|_| Need::Release.with(&["--upgrade-path"])));
    all.extend(system.test.iter().map(|test| Need::TestCommand.with(&[&test.line])));
    all.extend(system.client.has_program().then(|| Need::Keys.into()));
    all.extend((system.client.are_reads_fresh || system.client.is_linearizable).then(|| Need::FreshReads.into()));
    all.extend(alarms(plan).map(|alarm| Need::Alarm.with(&[&alarm])));
    let with_ready = system.nodes.iter().filter(|node| node.ready.is_some());
    all.extend(with_ready.map(|node| Need::Ready.with(&[&node.kind])));
    for Invariant { name, holds, .. } in system.operator.all_invariants() {
        all.extend(holds.iter().map(|property| Need::Invariant.with(&[name, property.as_str()])));
    }
    for table in &system.workload_tables {
        let kind = table.kind.as_str();
        let value = |key| keys.get(&format!("workload.{kind}.{key}")).map_or("default", String::as_str);
        all.extend(workloads::guarantees(table.kind).iter().map(|key| Need::Guarantee.with(&[kind, key, value(key)])));
    }
    all
}

/// Whether a failure may depend on a term of [`of_file`].
fn matters(term: &Term, plan: &Plan<Installed>, failure: &RecordedFailure) -> bool {
    let check = failure.verdict.check.as_str();
    let name = term.name(0);
    let is_of_data = has_tag(check, Tag::Data);
    let mut actions = plan.steps.iter().map(|step| &step.action);
    match Need::of_term(term) {
        Some(Need::Disk) => actions.any(|action| matches!(action, Action::PowerLoss { disk: None, .. })),
        Some(Need::Machine) => is_of_machine(name, failure),
        Some(Need::Holders | Need::Copies) => is_of_data,
        Some(Need::TestCommand) => check == TEST_PASSES,
        Some(Need::FreshReads) => check == ACKNOWLEDGED,
        Some(Need::Guarantee) => name == check,
        Some(Need::Recovery) => check == COMES_BACK,
        Some(Need::Ready) => check == COMES_BACK && is_ready_of(name, failure),
        Some(Need::Invariant) => {
            has_tag(check, Tag::InvariantTables) && is_about(SubjectKind::Invariant, name, failure)
        }
        Some(Need::Alarm) => {
            let is_unclear = !alarms(plan).any(|alarm| is_about(SubjectKind::Alarm, &alarm, failure));
            check == NO_ALARMS && (is_unclear || is_about(SubjectKind::Alarm, name, failure))
        }
        _ => true,
    }
}

/// Returns the kind of line or of operation that has failed.
fn of_subject(plan: &Plan<Installed>, evidence: &Evidence, failure: &RecordedFailure) -> Option<Term> {
    let about = failure.about.as_ref()?;
    let (subject, rule) = (about.subject.as_ref()?, about.rule.as_deref()?);
    let function = match subject.kind {
        // A sound system may have no line of a kind that a broken one adds.
        SubjectKind::Line if rule != Change::Added.as_str() => {
            return Some(Need::Lines.with(&[subject.invariant.as_ref()?, &subject.name]));
        }
        SubjectKind::Key if failure.verdict.check == ACKNOWLEDGED => {
            Sort::Function.of(if rule == LOST_REMOVAL { "remove" } else { "write" }, KEYS)
        }
        SubjectKind::Key | SubjectKind::Element => {
            let kind =
                workloads::drawn(plan).map(|table| table.kind).filter(|kind| kind.as_str() == failure.verdict.check)?;
            Sort::Function.of(workloads::Function::of(kind)[0].as_str(), kind.as_str())
        }
        _ => return None,
    };
    Some(function.term()).filter(|term| evidence.count(&Row::Met(term.clone())) > 0)
}

/// Returns the needs that only the evidence of the failing run shows.
fn of_run(evidence: &Evidence, failure: &RecordedFailure) -> Vec<Term> {
    let check = failure.verdict.check.as_str();
    let is_needed = |met: &Term| match Sort::of_term(met) {
        Some(Sort::Upgrade | Sort::Rollback) => true,
        Some(Sort::Fault) => [Kind::DiskFault, Kind::DiskFull].iter().any(|kind| kind.as_str() == met.name(0)),
        Some(Sort::Dump) => has_tag(check, Tag::Keys),
        Some(Sort::Copies) => is_lost_copy(failure),
        Some(Sort::Verify) => check == CLIENT_AGREES,
        Some(Sort::Logs) => check == NO_ALARMS,
        _ => false,
    };
    let need = |(row, _): (&Row, u64)| match row {
        Row::Assertion(own, AssertionResult::Failed) if own.kind != "unreachable" => {
            Some(Need::Assertion.with(&[&own.name]))
        }
        Row::Met(term) if is_needed(term) => Some(term.clone()),
        _ => None,
    };
    let cases = Some(cases(evidence)).filter(|cases| *cases > 0 && check == TEST_PASSES);
    evidence.rows().filter_map(need).chain(cases.map(|cases| Need::TestCases.with(&[&cases.to_string()]))).collect()
}

/// Returns the excuses that a run of the plan may have. The failing one may have ended before it got to them.
fn allowed_excuses(plan: &Plan<Installed>, needs: &Needs) -> Vec<Term> {
    let system = &plan.setup;
    let has = |kind: Kind| plan.steps.iter().any(|step| step.action.sort() == kind);
    let admins = || system.operator.admins.iter().filter(|_| has(Kind::Admin));
    let has_move = |is_it: fn(&Do) -> bool| admins().flat_map(|admin| &admin.moves).any(|it| is_it(&it.action));
    let starts = has_move(|action| matches!(action, Do::Start(_) | Do::Restart(_)));
    let empties = has(Kind::Damage) || has_move(|action| matches!(action, Do::Lose { .. } | Do::Wipe { .. }));
    let of_steps = [
        (Relaxed::DiskError, has(Kind::DiskFault) || has(Kind::DiskFull)),
        (Relaxed::FailedCall, has(Kind::FailedCall)),
        (Relaxed::Damage, has(Kind::Damage)),
        (Relaxed::Joining, starts),
        (Relaxed::EmptyDisk, empties),
    ];
    let mut all = Vec::new();
    for node in &system.nodes {
        all.extend(of_steps.iter().filter(|(_, is_allowed)| *is_allowed).map(|(it, _)| it.with(&[&node.kind])));
        let policies = Restart::ALL.iter().filter(|policy| **policy != Restart::Never && **policy <= node.restart);
        all.extend(policies.map(|policy| Relaxed::RestartPolicy.with(&[&node.kind, policy.as_str()])));
    }
    for admin in admins() {
        // A table that has run has shown whether it may lose writes by default.
        let has_run = needs.steps.iter().any(|step| is_admin(&plan.steps[step - 1].action, &admin.name));
        let may_lose = |action: &Do| match action {
            Do::Lose { may_lose } | Do::Wipe { may_lose } => may_lose.unwrap_or(!has_run),
            _ => false,
        };
        all.extend(admin.moves.iter().any(|it| may_lose(&it.action)).then(|| Relaxed::Loss.with(&[&admin.name])));
    }
    all
}
