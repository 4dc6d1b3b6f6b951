//! Decides the exit status of every command that runs plans.
//!
//! Finding no violation is not enough to pass: the runs must also have tested what they claim to test. An [`Assessor`]
//! therefore looks for every [`InconclusiveReason`], and the status is 3 if there is one and no run failed.

use super::coverage::{
    Totals,
    gaps::{self, Gap},
};
use crate::{
    any::AnySystem,
    evidence::{Evidence, Row, Term},
    exit, known,
    obligations::{self, Obligation},
    properties::Property,
    text::{counted, inline},
    verdict::Class,
};

/// The name of the test suite, in JUnit and other CI reports, for results that concern all runs together.
pub const CAMPAIGN_SUITE: &str = "campaign";

/// Collects everything that determines the exit status of a set of runs. Build one, and call [`Assessor::assess`].
pub struct Assessor<'a> {
    system: &'a AnySystem,
    /// The totals of the runs to assess.
    totals: &'a Totals,
    /// The totals of all shards (the processes among which a campaign's seeds are divided), or simply `totals` if there
    /// are none. A feature counts as tested if any shard exercised it.
    campaign_totals: &'a Totals,
    /// The steps, knobs, faults and other features that random plans never reached. `None` if these runs are only part
    /// of a search, so that other shards may still reach them.
    gaps: Option<&'a [Gap]>,
    /// Whether the runs are a search of random plans without a focus, which must reach what the system file names.
    is_search: bool,
    /// The number of failures from other sources than `totals`, such as saved plans that still fail.
    other_failures: u64,
    /// A message for each host file that changed after a run used it.
    changed_files: Vec<String>,
}

/// A reason why a set of runs does not count as a pass even without a violation. It leads to exit status 3.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InconclusiveReason {
    /// This many runs ended without a verdict.
    NoVerdict(u64),
    /// Too many runs of this scenario missed the events that they were meant to test.
    Unarmed(String),
    /// Failures that the user listed as known occurred, and no run passed or found anything else.
    OnlyKnown,
    /// Known failures ended more than half of the random runs.
    MostlyKnown {
        /// The runs that ended in one.
        known: u64,
        /// All random runs.
        runs: u64,
    },
    /// No run passed, or one of the saved plans never met the conditions of its recorded failure.
    NoPass,
    /// In this many runs of a saved plan, the recorded failure may have occurred unnoticed. For example, an event such
    /// as a full disk relaxed the checker, or the user's `known` list accepted the failure.
    FailureMayBeHidden(u64),
    /// No checker had anything to check.
    NothingChecked,
    /// The test declares these properties, and none had anything to check.
    IdleProperties(Vec<String>),
    /// The system file declares something that no run can exercise.
    ImpossibleObligation(Obligation),
    /// No run met this obligation, although the search was as large as the default.
    NeverMet(Obligation),
    /// The verdict depends on a guarantee that the system file does not state under `key`.
    Unstated {
        /// The dotted name of the key.
        key: String,
        /// Describes what the runs saw, and the meaning of both values.
        question: String,
    },
    /// A large campaign never reached this step, knob or fault.
    NeverReached(Gap),
    /// This assertion in a tested program must hold at least once, but held in no run of a large enough search.
    NeverHeld(Property),
    /// A host file changed after a run used it, so the runs tested different builds. The message names the file.
    FileChanged(String),
}

/// The exit status of a set of runs, with the reasons why they do not count as a pass.
pub struct Assessment {
    /// One of the constants in [`exit`].
    pub status: u8,
    /// The reasons why the runs tested too little. They are listed even if a violation determines the status.
    pub inconclusive_reasons: Vec<InconclusiveReason>,
}

impl<'a> Assessor<'a> {
    /// Starts the assessment of runs that stand alone: no other shards, no unreached features, and no other failures.
    pub fn new(system: &'a AnySystem, totals: &'a Totals) -> Self {
        Self {
            system,
            totals,
            campaign_totals: totals,
            gaps: Some(&[]),
            is_search: false,
            other_failures: 0,
            changed_files: Vec::new(),
        }
    }

    /// Declares that the runs are one shard of a campaign, and gives the totals of all its shards.
    pub fn with_campaign_totals(self, campaign_totals: &'a Totals) -> Self {
        Self { campaign_totals, ..self }
    }

    /// Sets the steps, knobs, faults and other features that the campaign's random plans never reached. Pass `None` if
    /// other shards may still reach them.
    pub fn with_gaps(self, gaps: Option<&'a [Gap]>) -> Self {
        Self { gaps, ..self }
    }

    /// Says whether the runs are random plans for a system file or a `Cluster`, without a focus. A saved plan need not
    /// reach everything that the file names.
    pub fn with_search(self, is_search: bool) -> Self {
        Self { is_search, ..self }
    }

    /// Sets the number of failures that the totals may not include, such as saved plans that still fail. Any such
    /// failure gives exit status 1, so leave out the known ones.
    pub fn with_other_failures(self, other_failures: u64) -> Self {
        Self { other_failures, ..self }
    }

    /// Sets the messages about host files that changed after a run used them. Any such change prevents a pass.
    pub fn with_changed_files(self, changed_files: Vec<String>) -> Self {
        Self { changed_files, ..self }
    }

    /// Determines the exit status. A failure that is not listed as known takes precedence over everything else.
    pub fn assess(&self) -> Assessment {
        let reasons = if self.totals.runs == 0 { Vec::new() } else { self.find_inconclusive_reasons() };
        let status = if self.totals.failed() + self.other_failures > 0 {
            exit::VIOLATION
        } else if self.totals.runs == 0 {
            exit::NOTHING
        } else if reasons.is_empty() {
            exit::PASSED
        } else {
            exit::VOID
        };
        Assessment { status, inconclusive_reasons: reasons }
    }

    /// Returns every reason why the runs tested too little to pass, in the order in which they are printed.
    fn find_inconclusive_reasons(&self) -> Vec<InconclusiveReason> {
        let totals = self.totals;
        let passed = totals.count(Class::Pass);
        let failed = totals.failed();
        let mut reasons = Vec::new();

        let without_verdict = totals.count(Class::Harness) + totals.count(Class::Inconclusive);
        if without_verdict > 0 {
            reasons.push(InconclusiveReason::NoVerdict(without_verdict));
        }
        reasons.extend(totals.unarmed_scenarios().map(|name| InconclusiveReason::Unarmed(name.to_owned())));
        if known::only_known_failures(&totals.known, passed, failed) {
            reasons.push(InconclusiveReason::OnlyKnown);
        } else if self.is_search && 2 * totals.random_runs_ended_known() > totals.random_runs() {
            let (known, runs) = (totals.random_runs_ended_known(), totals.random_runs());
            reasons.push(InconclusiveReason::MostlyKnown { known, runs });
        }
        // `NoPass` says least about the cause, so it is given only if none of the reasons above applies.
        if reasons.is_empty() && (passed + failed == 0 || self.has_untested_plan()) {
            reasons.push(InconclusiveReason::NoPass);
        }

        let hidden = totals.evidence.count(&Row::Hidden);
        if hidden > 0 {
            reasons.push(InconclusiveReason::FailureMayBeHidden(hidden));
        }
        // A system without checkers tests only that no process fails. On the cluster runner, a server that never
        // replies still reports facts, so they prove nothing.
        let has_evidence = !totals.checks.is_empty() || (!totals.facts.is_empty() && !self.system.is_declared);
        let nothing_checked = !has_evidence && !self.system.checkers.is_empty();
        if nothing_checked && passed > 0 {
            reasons.push(InconclusiveReason::NothingChecked);
        }

        reasons.extend(unstated_guarantees(self.system, &totals.evidence));

        let (obligations, evidence) = (self.campaign_totals.obligations(self.system), &self.campaign_totals.evidence);
        let impossible = obligations::impossible(&obligations, evidence);
        reasons.extend(impossible.into_iter().cloned().map(InconclusiveReason::ImpossibleObligation));
        if let Some(gaps) = self.gaps
            && self.campaign_totals.runs >= gaps::RUNS_MIN
        {
            reasons
                .extend(gaps.iter().filter(|gap| gap.is_unexpected()).cloned().map(InconclusiveReason::NeverReached));
        }
        if self.gaps.is_some() {
            reasons.extend(self.missed_properties().into_iter().map(InconclusiveReason::NeverHeld));
        }
        if self.gaps.is_some() && self.is_full_search() {
            let overdue = obligations::overdue(&obligations, evidence);
            reasons.extend(overdue.into_iter().cloned().map(InconclusiveReason::NeverMet));
        }
        if reasons.is_empty() && self.is_search && passed > 0 {
            let idle = obligations::idle_properties(evidence);
            if !idle.is_empty() {
                reasons.push(InconclusiveReason::IdleProperties(idle));
            }
        }
        reasons.extend(self.changed_files.iter().cloned().map(InconclusiveReason::FileChanged));
        reasons
    }

    fn is_full_search(&self) -> bool {
        self.is_search && self.campaign_totals.default_searches() > 0
    }

    /// Returns the assertions that enough runs have missed. `always` is an invariant, so a default search must reach
    /// it. The others mark rare states.
    fn missed_properties(&self) -> Vec<Property> {
        let totals = self.campaign_totals;
        let mut missed = totals.missed_properties();
        missed.retain(|property| {
            let is_due = totals.runs >= gaps::RUNS_MIN || (property.kind == "always" && self.is_full_search());
            is_due && !obligations::is_exempt(&totals.evidence, &property.name)
        });
        missed
    }

    /// Whether a saved plan given to `fuzz --plan` remains untested: it ran, but in no shard did a run of it prove
    /// anything about its recorded failure.
    fn has_untested_plan(&self) -> bool {
        // The second field of `OfPlan` says whether the run proved anything.
        self.totals.evidence.rows().any(|(row, _)| match row {
            Row::OfPlan(position, false) => self.campaign_totals.evidence.count(&Row::OfPlan(*position, true)) == 0,
            _ => false,
        })
    }
}

/// Returns a reason for each question that the runs raised about the system's guarantees. One run is enough, because
/// the answer could make it a violation.
pub(crate) fn unstated_guarantees(system: &AnySystem, evidence: &Evidence) -> Vec<InconclusiveReason> {
    let mut reasons = Vec::new();
    for (row, runs) in evidence.rows() {
        if let Row::Unstated(term) = row
            && !is_settled(evidence, term)
        {
            let question = format!("in {}, {}", counted(runs, "run"), system.describe_term(term));
            reasons.push(InconclusiveReason::Unstated { key: term.name(0).to_owned(), question });
        }
    }
    reasons
}

/// Whether some run has checked what a question is about.
pub(crate) fn is_settled(evidence: &Evidence, question: &Term) -> bool {
    evidence.count(&Row::Settled(question.clone())) > 0
}

impl Assessment {
    /// Whether only unmet declarations keep the runs from passing, so that further seeds may make them pass.
    pub(crate) fn awaits_declarations(&self) -> bool {
        let is_declaration = |reason: &InconclusiveReason| {
            matches!(reason, InconclusiveReason::NeverMet(_) | InconclusiveReason::NeverHeld(_))
        };
        self.status == exit::VOID && self.inconclusive_reasons.iter().all(is_declaration)
    }

    /// Returns the exit status for replaying several saved plans, which is the worst of their statuses. A plan that
    /// only hit known failures is ignored, as long as another plan passed.
    pub fn combined_status(assessments: &[Assessment]) -> u8 {
        let any_passed = assessments.iter().any(|assessment| assessment.status == exit::PASSED);
        let is_ignored = |assessment: &Assessment| {
            any_passed
                && assessment.status == exit::VOID
                && assessment.inconclusive_reasons == [InconclusiveReason::OnlyKnown]
        };
        assessments
            .iter()
            .filter(|assessment| !is_ignored(assessment))
            .map(|assessment| assessment.status)
            .fold(exit::PASSED, Self::worse_status)
    }

    /// Returns the worse of two exit statuses. From best to worst: passed, nothing ran, inconclusive, violation.
    pub fn worse_status(one: u8, other: u8) -> u8 {
        exit::worse(&[exit::PASSED, exit::NOTHING, exit::VOID, exit::VIOLATION], one, other)
    }

    /// Returns the `doubts` field of `--json`: the distinct kinds of reasons why the runs are inconclusive.
    pub(crate) fn inconclusive_kinds(&self) -> Vec<&'static str> {
        let mut kinds: Vec<_> = self.inconclusive_reasons.iter().map(InconclusiveReason::kind).collect();
        kinds.dedup();
        kinds
    }

    /// Returns a line for the terminal for each reason why the runs are inconclusive. The text is empty unless the exit
    /// status is 3 (inconclusive).
    pub fn lines(&self) -> String {
        if self.status != exit::VOID {
            return String::new();
        }
        self.inconclusive_reasons.iter().map(|reason| format!("{}\n", reason.line())).collect()
    }
}

impl InconclusiveReason {
    /// Returns the identifier for this kind of reason in the `doubts` field of `--json`.
    fn kind(&self) -> &'static str {
        match self {
            Self::NoVerdict(_) => "no-verdict",
            Self::Unarmed(_) => "unarmed",
            Self::OnlyKnown => "only-known",
            Self::MostlyKnown { .. } => "mostly-known",
            Self::NoPass => "no-pass",
            Self::FailureMayBeHidden(_) => "hidden",
            Self::NothingChecked | Self::IdleProperties(_) => "nothing-checked",
            Self::ImpossibleObligation(_) => "cannot-be-met",
            Self::NeverMet(_) => "never-met",
            Self::Unstated { .. } => "unstated",
            Self::NeverReached(_) => "never-reached",
            Self::NeverHeld(_) => "never-held",
            Self::FileChanged(_) => "another-build",
        }
    }

    /// Whether a summary must print [`Self::line`], because neither its table nor its `not checked` lines explain the
    /// status.
    pub(crate) fn needs_own_line(&self) -> bool {
        matches!(self, Self::NeverMet(_) | Self::Unstated { .. } | Self::MostlyKnown { .. } | Self::IdleProperties(_))
    }

    /// Formats the reason as one line for the terminal, with a title and an explanation.
    pub fn line(&self) -> String {
        match self {
            Self::ImpossibleObligation(obligation) => obligation.line(),
            _ => format!("{}: {}", self.title(), inline(&self.explanation())),
        }
    }

    /// Returns a short title for the reason. The title is also the name of the test case by which a CI server tracks
    /// the reason across jobs.
    pub(crate) fn title(&self) -> String {
        let title = match self {
            Self::NoVerdict(runs) => format!("{} without a verdict", counted(*runs, "run")),
            Self::Unarmed(name) => format!("unarmed: {name}"),
            Self::OnlyKnown => "only known failures".to_owned(),
            Self::MostlyKnown { .. } => "mostly known failures".to_owned(),
            Self::NoPass => "no pass".to_owned(),
            Self::FailureMayBeHidden(runs) => format!("{} with a new excuse", counted(*runs, "run")),
            Self::NothingChecked | Self::IdleProperties(_) => "nothing checked".to_owned(),
            Self::ImpossibleObligation(obligation) => obligation.title(),
            Self::NeverMet(obligation) => format!("never tested: {}", obligation.subject),
            Self::Unstated { key, .. } => format!("`{key}` is not set"),
            Self::NeverReached(gap) => format!("never reached: {} {}", gap.target.as_str(), gap.name),
            Self::NeverHeld(property) => format!("never held: {} {}", property.kind, property.name),
            Self::FileChanged(change) => format!("another build: {change}"),
        };
        inline(&title)
    }

    /// Returns the text after the title, which tells the user why the runs are inconclusive or what to do about it.
    pub(crate) fn explanation(&self) -> String {
        let fixed = match self {
            Self::MostlyKnown { known, runs } => {
                return format!(
                    "they ended {known} of {}, so the rest of the system is hardly tested; fix them, or leave out \
                     the faults that cause them",
                    counted(*runs, "random run")
                );
            }
            Self::IdleProperties(names) => {
                let names: Vec<String> = names.iter().map(|name| format!("`{name}`")).collect();
                return format!("no declared property had anything to check: {}", names.join(", "));
            }
            Self::NeverMet(obligation) => {
                let name = obligation.exempt_name();
                return format!("the test declares it; correct or remove it, or list `{name}` in `exempt`");
            }
            Self::NoVerdict(_) => "they prove nothing",
            Self::Unarmed(_) => "too many runs did not reach their trigger, so they prove nothing",
            Self::OnlyKnown => "every run ended in a known failure, so nothing else was tested",
            Self::NoPass => "no run has tested what its plan is about, so the runs prove nothing",
            Self::FailureMayBeHidden(_) => {
                "the failure of the plan may be behind it, so the other passes prove nothing"
            }
            Self::NothingChecked => "no checker had anything to check",
            Self::ImpossibleObligation(_) => "correct the system file",
            Self::Unstated { question, .. } => question,
            Self::NeverReached(_) => "no run of this campaign reached it, and no reason is known",
            Self::NeverHeld(_) => "no run of this campaign reached it, so the workload or the assertion is wrong",
            Self::FileChanged(_) => "the earlier runs say nothing about the present files; add --new-build",
        };
        fixed.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{campaign::coverage::LACKING, counter::Counter, run::Target};

    /// Builds the totals of one scenario, from the number of runs in each class.
    fn totals(classes: &[(&str, u64)]) -> Totals {
        let mut totals = Totals { runs: classes.iter().map(|(_, runs)| runs).sum(), ..Totals::default() };
        totals.classes = classes.iter().map(|(class, runs)| ((*class).to_owned(), *runs)).collect();
        totals.known.extend(totals.classes.get(known::KNOWN).map(|runs| ("f".to_owned(), *runs)));
        totals.by_scenario.insert("s".to_owned(), (totals.runs, totals.count(Class::Unarmed)));
        totals.checks.insert("c".to_owned(), 1);
        totals
    }

    fn assess(totals: &Totals) -> Assessment {
        Assessor::new(AnySystem::of::<Counter>(), totals).assess()
    }

    #[test]
    fn violation_takes_precedence_and_status_0_requires_a_pass() {
        for (classes, status) in [
            (&[][..], exit::NOTHING),
            (&[("pass", 3)], exit::PASSED),
            (&[("pass", 3), ("crash", 1)], exit::VIOLATION),
            (&[("safety", 1), ("harness", 3)], exit::VIOLATION),
            (&[("safety", 1), ("unarmed", 3)], exit::VIOLATION),
            (&[("pass", 3), ("harness", 1)], exit::VOID),
            (&[("pass", 3), ("inconclusive", 1)], exit::VOID),
            (&[("unarmed", 1)], exit::VOID),
            (&[("unarmed", 1), ("pass", 1)], exit::PASSED),
            (&[("unarmed", 2), ("pass", 8)], exit::PASSED),
            (&[("unarmed", 3), ("pass", 7)], exit::VOID),
            (&[("known", 3)], exit::VOID),
            (&[("known", 3), ("pass", 1)], exit::PASSED),
            (&[(LACKING, 3)], exit::VOID),
            (&[(LACKING, 3), ("pass", 1)], exit::PASSED),
        ] {
            let assessment = assess(&totals(classes));
            assert_eq!(assessment.status, status, "{classes:?}");
            let has_failed_case = assessment.cases().next().is_some()
                || matches!(assessment.inconclusive_reasons[..], [InconclusiveReason::NoVerdict(_)]);
            assert!(status != exit::VOID || has_failed_case, "{classes:?}");
        }
    }

    #[test]
    fn scenarios_with_one_unarmed_run_each_prove_nothing() {
        // An unarmed run missed what it was meant to test. One per scenario is tolerated only beside other outcomes.
        let mut two = totals(&[("unarmed", 2)]);
        two.by_scenario = [("a".to_owned(), (1, 1)), ("b".to_owned(), (1, 1))].into();
        assert_eq!(assess(&two).status, exit::VOID);
    }

    #[test]
    fn runs_that_report_and_check_nothing_are_inconclusive() {
        let silent = |classes| assess(&Totals { checks: <_>::default(), ..totals(classes) }).status;
        assert_eq!([silent(&[("pass", 3)]), silent(&[("pass", 3), ("crash", 1)])], [exit::VOID, exit::VIOLATION]);
    }

    #[test]
    fn unreached_step_counts_only_in_a_large_and_complete_search() {
        let unreached = [Gap { target: Target::Step, name: "cut".to_owned(), reason: None }];
        let status = |runs, gaps| {
            Assessor::new(AnySystem::of::<Counter>(), &totals(&[("pass", runs)])).with_gaps(gaps).assess().status
        };
        assert_eq!([status(200, Some(&unreached)), status(199, Some(&unreached)), status(200, None)], [3, 0, 0]);
    }

    #[test]
    fn a_default_search_must_reach_an_always_assertion() {
        let status = |kind, runs, is_search| {
            let mut totals = totals(&[("pass", runs)]);
            totals.evidence.extend(Property::new(kind, "it holds", true).rows());
            Assessor::new(AnySystem::of::<Counter>(), &totals).with_search(is_search).assess().status
        };
        assert_eq!([status("always", 20, true), status("always", 19, true), status("always", 20, false)], [3, 0, 0]);
        assert_eq!([status("sometimes", 20, true), status("sometimes", 200, true)], [0, 3]);
    }

    #[test]
    fn each_saved_plan_must_prove_something() {
        let combined = |classes: &[&str]| {
            let assessments: Vec<_> = classes.iter().map(|class| assess(&totals(&[(class, 1)]))).collect();
            Assessment::combined_status(&assessments)
        };
        assert_eq!(combined(&["pass", LACKING]), exit::VOID);
        assert_eq!(combined(&["pass", "known"]), exit::PASSED);
        assert_eq!(combined(&["known", "known"]), exit::VOID);
        assert_eq!(combined(&["safety", LACKING]), exit::VIOLATION);
    }
}
