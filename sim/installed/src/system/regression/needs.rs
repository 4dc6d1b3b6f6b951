//! Works out the conditions under which a run failed (its *needs*), and checks whether a later run met them.
//!
//! A saved plan records its needs, and a later pass of that plan counts only if it meets them all. The harness covers
//! the steps that took effect, and this module adds the rest:
//!
//! * The pass must have checked what failed: the same kind of operation, kind of state line, or test case.
//! * Settings that can be compared by their meaning must be at least as demanding, such as the duration of the run and
//!   the number of machines. The `settings` module handles changes to all other keys.
//! * No new excuse (an event that relaxes a checker) may have applied, if it could hide the failure.

use std::path::Path;

use harness::{
    Outcome, Plan,
    cases::{CaseOutcome, has_passed, nested_cases},
    evidence::{AssertionResult, Evidence, Row, Term},
    failure::{FailureSubject, SubjectKind},
    plan::{Nanos, Needs, RecordedFailure},
};

use crate::{
    check::{
        ACKNOWLEDGED, CLIENT_AGREES, COMES_BACK, CheckerTag, INVARIANTS, NO_ALARMS, PROCEDURES_END, SURVIVES,
        TEST_CASES, TEST_PASSES, evidence::KEY_WORKLOAD, has_tag, ledger::LOST_REMOVAL, shards::LOST_COPY,
    },
    facts::LineChange,
    migrate::fingerprints,
    run::used::RunNotes,
    spec::{
        Installed, SystemFile,
        choices::{self, ChoiceKind},
        flat, knobs,
        monitor::PROGRESS_CHECK,
        operator::{EventInvariant, ProcedureAction, Property},
        secrets,
        settings::{Restart, StoredData},
        steps::{Action, StepKind},
        terms::{CoverageGap, ExcuseTerm, Need, ObligationKind},
        test::Shell,
        workloads,
    },
};

/// Adds to `needs` the conditions that a later run of `plan` must meet for its pass to show that `failure` is fixed,
/// and the excuses (events that relax a checker) that such a run may use. `evidence` records what the failing run did.
///
/// The caller has already filled in the steps, the checker, and the excuses that applied in the failing run.
pub fn add_failure_needs(plan: &Plan<Installed>, failure: &RecordedFailure, evidence: &Evidence, needs: &mut Needs) {
    let system = &plan.setup;

    // If one of the plan's `[admin.NAME]` tasks failed, a later run must complete it.
    if has_tag(&failure.verdict.check, CheckerTag::AdminTables) {
        for admin in &system.operator.admins {
            if is_failure_about(SubjectKind::Admin, &admin.name, failure)
                && plan.steps.iter().any(|step| runs_admin_table(&step.action, &admin.name))
            {
                needs.had.insert(ObligationKind::Admin.with(&[&admin.name]));
            }
        }
    }

    // Some checkers may have nothing to check once the bug is fixed: a correct program prints no alarm, and never hits
    // an `unreachable` assertion. And the `invariants` checker also reports the failed checks of procedures, even if
    // the file defines no invariant.
    let may_be_idle = |checker: &str| match checker {
        INVARIANTS => system.operator.invariants.is_empty(),
        _ => has_tag(checker, CheckerTag::MayBeIdle) || system.operator.monitor.iter().any(|it| it.reports(checker)),
    };
    if needs.check.as_deref().is_some_and(may_be_idle) {
        needs.check = None;
    }

    needs.had.extend(configuration_terms(plan).into_iter().filter(|term| may_depend_on(term, plan, failure)));
    needs.had.extend(evidence_needs(evidence, failure));
    needs.had.extend(subject_need(plan, evidence, failure));
    if let Some(workload) = workloads::selected_table(plan) {
        needs.had.insert(ObligationKind::Workload.with(&[workload.kind.as_str()]));
    }

    let allowed = allowed_excuses(plan, needs);
    needs.excused.extend(allowed);
    needs.excused.retain(|excuse| can_hide(excuse, failure));
}

/// If a case of the user's test suite failed the run, requires a later run to pass that case, and each nested case that
/// ran. These conditions go into `needs`. They replace the weaker condition on the total number of cases, which is the
/// fallback if the test runner reports no individual cases.
pub fn add_test_case_needs(result: &Outcome, needs: &mut Needs) {
    let subject = result.failure_details().and_then(|about| about.subject.as_ref());
    let Some(FailureSubject { kind: SubjectKind::TestCase, name, .. }) = subject else { return };
    let Some(cases) = result.cases.as_deref() else { return };

    needs.had.retain(|term| Need::from_term(term) != Some(Need::TestCases));
    for nested in nested_cases(cases, name) {
        if matches!(nested.outcome, CaseOutcome::Passed | CaseOutcome::Failed) {
            needs.had.insert(Need::TestCase.with(&[&nested.name]));
        }
    }
    needs.had.insert(Need::TestCase.with(&[name]));
}

/// Whether the run of `plan` with this `result` met `need`, one of the conditions that were recorded with a failure.
pub fn is_met(plan: &Plan<Installed>, result: &Outcome, need: &Term) -> bool {
    match Need::from_term(need) {
        Some(Need::TestCase) => has_passed(result.cases.as_deref().unwrap_or_default(), need.name(0)),
        Some(Need::Lines) => {
            let invariant = need.name(0).to_owned();
            let line_kind = need.name(1).to_owned();
            RunNotes::from_result(result).compared.contains(&(invariant, line_kind))
        }
        _ => is_met_by_evidence(plan, &result.evidence, need),
    }
}

/// Whether a run met `need`, one of the conditions that were recorded with a failure, judging only by its plan and its
/// `evidence` (the tally of what it did and checked). Prefer [`is_met`] if the whole result is available: it also knows
/// about test cases, and about the lines that a `survives` invariant compared.
pub fn is_met_by_evidence(plan: &Plan<Installed>, evidence: &Evidence, need: &Term) -> bool {
    let system = &plan.setup;
    let value = need.name(0);
    match Need::from_term(need) {
        Some(Need::Time) => value.parse().is_ok_and(|needed: Nanos| fault_phase_duration(plan) >= needed),
        Some(Need::Recovery) => value.parse().is_ok_and(|needed: Nanos| system.limits.recovery <= needed),
        Some(Need::Holders) => value.parse().is_ok_and(|needed| system.data_nodes().len() >= needed),
        Some(Need::Copies) => value.parse().is_ok_and(|needed| full_replica_count(system) >= needed),
        Some(Need::TestCases) => value.parse().is_ok_and(|needed| test_case_count(evidence) >= needed),
        Some(Need::Assertion) => evidence
            .rows()
            .any(|(row, _)| matches!(row, Row::Assertion(assertion, AssertionResult::Held) if assertion.name == value)),
        // The evidence does not record which kinds of state lines were compared, so any comparison counts.
        Some(Need::Lines) => evidence.count(&Row::Checked(SURVIVES.to_owned())) > 0,
        Some(Need::Variable) => {
            let inherited = system.shell().into_iter().flat_map(Shell::setting_outlines);
            // Earlier releases stored a hash, for which any value counts.
            let matches = |outline: &str| outline == need.name(1) || !compose::is_outline(need.name(1));
            inherited.chain(secrets::setting_outlines(system)).any(|(name, outline)| name == value && matches(&outline))
        }
        Some(_) => configuration_terms(plan).contains(need),
        // Any other term is an obligation, such as an upgrade that must happen. The evidence records those directly.
        None => evidence.count(&Row::Met(need.clone())) > 0 && !is_unobserved_failpoint(evidence, need),
    }
}

/// Returns the obligations of the invariants that checked nothing in a run. A hand-written plan needs all invariants.
pub fn idle_invariants(evidence: &Evidence) -> Vec<Term> {
    let is_invariant = |term: &Term| ObligationKind::from_term(term) == Some(ObligationKind::Invariant);
    let is_settled = |name| {
        evidence.rows().any(|(row, _)| match row {
            Row::Met(term) => is_invariant(term) && term.name(0) == name,
            // A plan may have only one machine to compare, for example after a failover.
            Row::Lacking(term, _) => *term == ObligationKind::Invariant.with(&[name, Property::EqualAtRest.as_str()]),
            _ => false,
        })
    };
    let idle = evidence.rows().filter_map(|(row, _)| match row {
        Row::Required(term, _) if is_invariant(term) && !is_settled(term.name(0)) => Some(term.clone()),
        _ => None,
    });
    idle.collect()
}

/// Whether an obligation is that of a failpoint, and counts as met only because the run could not see its hits.
fn is_unobserved_failpoint(evidence: &Evidence, obligation: &Term) -> bool {
    let has_gap = |gap: CoverageGap| evidence.count(&Row::Gap(gap.with(&[obligation.name(0), obligation.name(1)]))) > 0;
    ObligationKind::from_term(obligation) == Some(ObligationKind::Failpoint)
        && (has_gap(CoverageGap::UnobservedFailpoint) || has_gap(CoverageGap::SharedFailpoint))
}

/// Whether an excuse (an event that relaxes a checker, such as a full disk that allows a server to exit) could have
/// kept this failure from being reported. Returns true for an unknown excuse, to be safe.
pub fn can_hide(excuse: &Term, failure: &RecordedFailure) -> bool {
    let checker = failure.verdict.check.as_str();
    let is_server_failure = has_tag(checker, CheckerTag::Servers);
    match ExcuseTerm::from_term(excuse) {
        Some(ExcuseTerm::RestartPolicy | ExcuseTerm::DiskError | ExcuseTerm::Joining | ExcuseTerm::KilledProcess) => {
            is_server_failure && (checker == COMES_BACK || is_failure_on_machine_kind(excuse.name(0), failure))
        }
        Some(ExcuseTerm::Watchdog | ExcuseTerm::ReturnedFailpoint) => is_server_failure,
        Some(ExcuseTerm::FailedCall | ExcuseTerm::InjectedPanic) => is_server_failure || checker == NO_ALARMS,
        Some(ExcuseTerm::Loss) => !has_tag(checker, CheckerTag::UnaffectedByAllowedLoss),
        Some(ExcuseTerm::EmptyDisk) => checker == INVARIANTS,
        Some(ExcuseTerm::CommandInLoss) => [INVARIANTS, PROCEDURES_END].contains(&checker),
        Some(ExcuseTerm::IgnoredLines) => {
            checker == SURVIVES && is_failure_about_lines(excuse.name(0), excuse.name(1), failure)
        }
        Some(ExcuseTerm::NotAtomic | ExcuseTerm::ChangedState) => checker == SURVIVES,
        // The plan's own knobs end the run early, so that happens with every build.
        Some(ExcuseTerm::EarlyEnd) => false,
        Some(ExcuseTerm::Damage) | None => true,
    }
}

/// Returns how long the plan runs clients and injects faults: the system file's `time`, or the plan's own `time`
/// setting if that is shorter.
fn fault_phase_duration(plan: &Plan<Installed>) -> Nanos {
    plan.setup.limits.time.min(plan.knobs.get(knobs::TIME))
}

/// Returns how many cases of the user's test suite a run executed, or zero if the test's output does not say.
fn test_case_count(evidence: &Evidence) -> u64 {
    evidence.count(&Row::Checked(TEST_CASES.to_owned()))
}

/// Returns how many of the system's initial machines store all of the data, as opposed to a shard or nothing.
fn full_replica_count(system: &SystemFile) -> usize {
    system.members().filter(|node| system.nodes[*node].stores == StoredData::All).count()
}

/// Returns the system file's `alarms` (patterns for log lines that count as failures), with each reference to a
/// variable replaced by `*`, as in fingerprints.
fn alarm_patterns(plan: &Plan<Installed>) -> impl Iterator<Item = String> {
    plan.setup.alarms.iter().map(|alarm| secrets::references_to_wildcards(alarm, Path::new(&plan.setup.directory)))
}

/// Whether `action` is an `admin` step that runs the `[admin.NAME]` table with this name.
fn runs_admin_table(action: &Action, table: &str) -> bool {
    matches!(action, Action::Admin { name, .. } if name == table)
}

/// Whether a failure, such as a crash, belongs to the program on a machine of this `kind` (the name of a `[node.NAME]`
/// table). Wrong data never counts, because any other machine may have caused it.
fn is_failure_on_machine_kind(kind: &str, failure: &RecordedFailure) -> bool {
    let Some(about) = &failure.about else {
        return fingerprints::names_machine_kind(kind, &failure.verdict.fingerprint);
    };
    has_tag(&failure.verdict.check, CheckerTag::OneMachine) && about.machine_kind.as_deref() == Some(kind)
}

/// Given a failure of the `comes-back` checker (a server did not recover), whether the `ready` command of this `kind`
/// of machine may be what detected it.
pub(super) fn may_come_from_ready_command(kind: &str, failure: &RecordedFailure) -> bool {
    match failure.about {
        Some(_) => is_failure_on_machine_kind(kind, failure),
        None => fingerprints::mentions_name(kind, &failure.verdict.fingerprint),
    }
}

/// Whether a failure is about the thing with this `kind` and `name`, such as an `[admin.NAME]` task, an alarm or an
/// invariant. A failure about a line of an invariant's output counts as being about that invariant.
pub(super) fn is_failure_about(kind: SubjectKind, name: &str, failure: &RecordedFailure) -> bool {
    let Some(about) = &failure.about else { return fingerprints::mentions_name(name, &failure.verdict.fingerprint) };
    about.subject.as_ref().is_some_and(|subject| match &subject.invariant {
        Some(invariant) => kind == SubjectKind::Invariant && invariant == name,
        None => subject.kind == kind && subject.name == name,
    })
}

/// Whether a failure is about lines whose first word is `line_kind` in the output of the `survives` invariant with this
/// name.
fn is_failure_about_lines(invariant: &str, line_kind: &str, failure: &RecordedFailure) -> bool {
    match &failure.about {
        Some(about) => about.subject == Some(FailureSubject::line(invariant, line_kind)),
        None => fingerprints::names_lines(invariant, line_kind, &failure.verdict.fingerprint),
    }
}

/// Whether the failure is that fewer machines store a key than the system file's `copies` setting requires.
fn is_lost_replica(failure: &RecordedFailure) -> bool {
    match &failure.about {
        Some(about) => about.rule.as_deref() == Some(LOST_COPY),
        None => fingerprints::names_lost_replica(&failure.verdict.fingerprint),
    }
}

/// Describes a plan's configuration as a list of terms (named values): its choices, machines, durations, variables,
/// releases and checks. This does not run the plan.
///
/// A saved failure records the relevant terms as conditions for a later pass. A later plan meets such a condition if it
/// yields the same term. For numbers and durations, a more demanding value also counts.
fn configuration_terms(plan: &Plan<Installed>) -> Vec<Term> {
    let system = &plan.setup;
    let mut terms = Vec::new();

    // The values that the plan picked, and the shape of the system.
    for choice in choices::find_all(&system.text) {
        match choice.kind {
            ChoiceKind::Variable => terms.push(Need::Choice.with(&[&choice.key, &choice.first_value()])),
            ChoiceKind::Count => terms.push(Need::Count.with(&[&choice.key, &choice.first_value()])),
            // `Need::Disk` covers this, whether or not the file offers a choice.
            ChoiceKind::Disk => {}
        }
    }
    terms.extend(system.members().map(|node| Need::Machine.with(&[&system.nodes[node].kind])));
    terms.push(Need::Time.with(&[&fault_phase_duration(plan).to_string()]));
    terms.push(Need::Recovery.with(&[&system.limits.recovery.to_string()]));
    terms.push(Need::Disk.with(&[&system.limits.disk.to_string()]));
    terms.push(Need::Holders.with(&[&system.data_nodes().len().to_string()]));
    terms.push(Need::Copies.with(&[&full_replica_count(system).to_string()]));

    // The inputs from outside the system file.
    let variables = secrets::setting_outlines(system);
    terms.extend(variables.iter().map(|(name, outline)| Need::Variable.with(&[name, outline])));
    if system.paths.first.is_some() {
        terms.push(Need::Release.with(&["--path"]));
    }
    if system.paths.upgrade.is_some() {
        terms.push(Need::Release.with(&["--upgrade-path"]));
    }

    // The checks that the system file enables.
    if let Some(test) = &system.test {
        terms.push(Need::TestCommand.with(&[&test.command_line]));
    }
    if system.client.has_program() {
        terms.push(Need::Keys.into());
    }
    if system.client.are_reads_fresh || system.client.is_linearizable() {
        terms.push(Need::FreshReads.into());
    }
    terms.extend(alarm_patterns(plan).map(|alarm| Need::Alarm.with(&[&alarm])));
    let nodes_with_ready = system.nodes.iter().filter(|node| node.ready.is_some());
    terms.extend(nodes_with_ready.map(|node| Need::Ready.with(&[&node.kind])));
    for invariant in system.operator.all_invariants() {
        let properties = invariant.properties.iter();
        terms.extend(properties.map(|property| Need::Invariant.with(&[&invariant.name, property.as_str()])));
    }
    let settings = flat::flatten(&system.text);
    for table in &system.workload_tables {
        let kind = table.kind.as_str();
        for key in workloads::guarantee_keys(table.kind) {
            let value = settings.get(&format!("workload.{kind}.{key}")).map_or("default", String::as_str);
            terms.push(Need::Guarantee.with(&[kind, key, value]));
            // The answer to a question about an unstated guarantee hides no failure that the plan had without it.
            if value != "default" && ["linearizable", "no-redelivery"].contains(key) {
                terms.push(Need::Guarantee.with(&[kind, key, "default"]));
            }
        }
    }
    terms
}

/// Whether a failure may depend on one of the plan's [`configuration_terms`], so that a later pass must have the same
/// configuration in that respect. For example, the disk model matters only if a power loss uses it. Terms without a
/// rule here always count.
fn may_depend_on(term: &Term, plan: &Plan<Installed>, failure: &RecordedFailure) -> bool {
    let checker = failure.verdict.check.as_str();
    let name = term.name(0);
    match Need::from_term(term) {
        Some(Need::Disk) => plan.steps.iter().any(|step| matches!(step.action, Action::PowerLoss { disk: None, .. })),
        Some(Need::Machine) => is_failure_on_machine_kind(name, failure),
        Some(Need::Holders | Need::Copies) => has_tag(checker, CheckerTag::Data),
        Some(Need::TestCommand) => checker == TEST_PASSES,
        Some(Need::FreshReads) => checker == ACKNOWLEDGED,
        // A workload's checker has the same name as the workload.
        Some(Need::Guarantee) => name == checker,
        Some(Need::Recovery) => checker == COMES_BACK,
        Some(Need::Ready) => checker == COMES_BACK && may_come_from_ready_command(name, failure),
        Some(Need::Invariant) => {
            has_tag(checker, CheckerTag::InvariantTables) && is_failure_about(SubjectKind::Invariant, name, failure)
        }
        Some(Need::Alarm) => {
            // If it is not clear which alarm fired, all of them are needed.
            let is_unclear = !alarm_patterns(plan).any(|alarm| is_failure_about(SubjectKind::Alarm, &alarm, failure));
            checker == NO_ALARMS && (is_unclear || is_failure_about(SubjectKind::Alarm, name, failure))
        }
        _ => true,
    }
}

/// Returns the condition that makes a later pass check the same kind of data as was wrong in the failure, or `None` if
/// there is no such condition.
///
/// For a line of a `survives` invariant, that run must compare such lines. For a key or a workload's element, the
/// operation that writes or removes it must work, provided that it worked in the failing run.
fn subject_need(plan: &Plan<Installed>, evidence: &Evidence, failure: &RecordedFailure) -> Option<Term> {
    let about = failure.about.as_ref()?;
    let subject = about.subject.as_ref()?;
    let rule = about.rule.as_deref()?;
    let operation = match subject.kind {
        // If the bug added the line, a correct system may print no line of that kind at all.
        SubjectKind::Line if rule != LineChange::Added.as_str() => {
            return Some(Need::Lines.with(&[subject.invariant.as_ref()?, &subject.name]));
        }
        SubjectKind::Key if failure.verdict.check == ACKNOWLEDGED => {
            ObligationKind::Function.qualified(if rule == LOST_REMOVAL { "remove" } else { "write" }, KEY_WORKLOAD)
        }
        SubjectKind::Key | SubjectKind::Element => {
            let workload = workloads::selected_table(plan)?.kind;
            if workload.as_str() != failure.verdict.check {
                return None;
            }
            // The first function of each workload is the one that writes.
            let write_function = workloads::Function::for_workload(workload)[0];
            ObligationKind::Function.qualified(write_function.as_str(), workload.as_str())
        }
        _ => return None,
    };

    let term = operation.term();
    let has_worked = evidence.count(&Row::Met(term.clone())) > 0;
    has_worked.then_some(term)
}

/// Returns the conditions for a later pass that follow from what the failing run did, and not from its plan. They cover
/// the assertions that failed, the upgrades and disk faults that took effect, the kind of check that found the failure,
/// and the number of test cases.
fn evidence_needs(evidence: &Evidence, failure: &RecordedFailure) -> Vec<Term> {
    let checker = failure.verdict.check.as_str();
    let is_relevant = |obligation: &Term| match ObligationKind::from_term(obligation) {
        Some(ObligationKind::Upgrade | ObligationKind::Rollback) => true,
        Some(ObligationKind::Failpoint) => !is_unobserved_failpoint(evidence, obligation),
        Some(ObligationKind::Invariant) => {
            obligation.name(1) == EventInvariant::PROPERTY
                && is_failure_about(SubjectKind::Invariant, obligation.name(0), failure)
        }
        Some(ObligationKind::Fault) => {
            [StepKind::DiskFault, StepKind::DiskFull].iter().any(|kind| kind.as_str() == obligation.name(0))
        }
        Some(ObligationKind::Dump) => has_tag(checker, CheckerTag::Keys),
        Some(ObligationKind::ReplicaCount) => is_lost_replica(failure),
        Some(ObligationKind::Property) => obligation.name(0) == checker || checker == PROGRESS_CHECK,
        Some(ObligationKind::Verify) => checker == CLIENT_AGREES,
        Some(ObligationKind::Logs) => checker == NO_ALARMS,
        _ => false,
    };

    let mut needs = Vec::new();
    for (row, _) in evidence.rows() {
        match row {
            // A correct program never reaches an `unreachable` assertion, so it cannot be required to.
            Row::Assertion(assertion, AssertionResult::Failed) if assertion.kind != "unreachable" => {
                needs.push(Need::Assertion.with(&[&assertion.name]));
            }
            Row::Met(obligation) if is_relevant(obligation) => needs.push(obligation.clone()),
            _ => {}
        }
    }

    let case_count = test_case_count(evidence);
    if case_count > 0 && checker == TEST_PASSES {
        needs.push(Need::TestCases.with(&[&case_count.to_string()]));
    }
    needs
}

/// Returns the excuses (events that relax a checker) that the plan's steps and its system file can give rise to. A
/// later run may use them even if the failing run did not, because that run may have ended before it got that far.
fn allowed_excuses(plan: &Plan<Installed>, needs: &Needs) -> Vec<Term> {
    let system = &plan.setup;
    let has_step = |kind: StepKind| plan.steps.iter().any(|step| step.action.step_kind() == kind);
    let admins = if has_step(StepKind::Admin) { &system.operator.admins[..] } else { &[] };
    let procedure_actions = || admins.iter().flat_map(|admin| &admin.steps).map(|step| &step.action);
    let starts_machines =
        procedure_actions().any(|action| matches!(action, ProcedureAction::Start(_) | ProcedureAction::Restart(_)));
    let empties_disks = has_step(StepKind::Damage)
        || procedure_actions()
            .any(|action| matches!(action, ProcedureAction::Lose { .. } | ProcedureAction::Wipe { .. }));
    let step_excuses = [
        (ExcuseTerm::DiskError, has_step(StepKind::DiskFault) || has_step(StepKind::DiskFull)),
        (ExcuseTerm::FailedCall, has_step(StepKind::FailedCall)),
        (ExcuseTerm::InjectedPanic, has_step(StepKind::Failpoint)),
        (ExcuseTerm::Damage, has_step(StepKind::Damage)),
        (ExcuseTerm::Joining, starts_machines),
        (ExcuseTerm::EmptyDisk, empties_disks),
    ];

    let mut excuses = Vec::new();
    for node in &system.nodes {
        for (excuse, is_allowed) in step_excuses {
            if is_allowed {
                excuses.push(excuse.with(&[&node.kind]));
            }
        }
        // Also allow the restart policies that are stricter than the node's own.
        let policies = Restart::ALL.iter().filter(|policy| **policy != Restart::Never && **policy <= node.restart);
        excuses.extend(policies.map(|policy| ExcuseTerm::RestartPolicy.with(&[&node.kind, policy.as_str()])));
    }

    for admin in admins {
        // Without a `may-lose` key, only a run shows whether the step may lose writes. If the failing run executed this
        // task, the excuses that it recorded already cover any loss. Otherwise, assume that the step may lose writes.
        let has_run = needs.steps.iter().any(|number| runs_admin_table(&plan.steps[number - 1].action, &admin.name));
        let may_lose_writes = admin.steps.iter().any(|step| match step.action {
            ProcedureAction::Lose { may_lose } | ProcedureAction::Wipe { may_lose } => may_lose.unwrap_or(!has_run),
            _ => false,
        });
        if may_lose_writes {
            excuses.push(ExcuseTerm::Loss.with(&[&admin.name]));
        }
    }
    excuses
}
