//! Decides what some runs prove, and so the exit status of every command that runs plans.
//!
//! "No violation" is not yet a pass. The runs must also leave no [`Doubt`] that they have tested what they claim to.

use super::{
    coverage::{
        Totals,
        gaps::{self, Gap},
    },
    known,
};
use crate::{
    any::AnySystem,
    cli::{
        exit,
        output::{case::Case, counted, text::inline},
    },
    evidence::Row,
    obligations::{self, Obligation},
    properties::Property,
    verdict::Class,
};

/// The name of the test suite, for CI servers, whose cases are about all runs together.
pub const CAMPAIGN: &str = "campaign";

/// The runs of a command, with everything that decides what they prove.
pub struct Runs<'a> {
    system: &'a AnySystem,
    totals: &'a Totals,
    /// The runs that may meet obligations. A shard also counts those of the other shards in its corpus.
    of_all_shards: &'a Totals,
    /// The things that random plans have never reached. `None` if the runs are only a part of a search.
    gaps: Option<&'a [Gap]>,
    other_failures: u64,
    changed_files: Vec<String>,
}

/// A reason why runs without a violation prove nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// This number of runs has no verdict.
    NoVerdict(u64),
    /// Too many runs of this scenario have missed their events.
    Unarmed(String),
    /// Known failures have ended all runs.
    OnlyKnown,
    /// No run has passed, or no run of some plan has had what its failure needed.
    NoPass,
    /// This number of runs may have had the failure of their plan, hidden by a new excuse or by an entry of `known`.
    Hidden(u64),
    /// No process has reported a fact, and no checker has had anything to check.
    Silent,
    /// The system file declares something that cannot be checked.
    Impossible(Obligation),
    /// A large search has never reached this step, knob or fault.
    NeverReached(Gap),
    /// This assertion has held in no run of a large search.
    NeverHeld(Property),
    /// A file of the build has changed between two runs, as this sentence says.
    Changed(String),
}

/// The status of some runs, and their doubts.
pub struct Proof {
    pub status: u8,
    pub doubts: Vec<Doubt>,
}

impl<'a> Runs<'a> {
    pub fn new(system: &'a AnySystem, totals: &'a Totals) -> Self {
        Self { system, totals, of_all_shards: totals, gaps: Some(&[]), other_failures: 0, changed_files: Vec::new() }
    }

    /// Declares that the runs are one shard of a campaign, whose totals are `of_all_shards`.
    pub fn among(self, of_all_shards: &'a Totals) -> Self {
        Self { of_all_shards, ..self }
    }

    /// Sets the things that the random plans of the campaign have never reached. `None` means that other shards may
    /// still reach them.
    pub fn with_gaps(self, gaps: Option<&'a [Gap]>) -> Self {
        Self { gaps, ..self }
    }

    /// Sets the number of failures that are not known, including those of runs that the totals lack.
    pub fn with_failures(self, other_failures: u64) -> Self {
        Self { other_failures, ..self }
    }

    /// Sets the sentences that name each file which has changed since a run used it.
    pub fn with_changed_files(self, changed_files: Vec<String>) -> Self {
        Self { changed_files, ..self }
    }

    /// Returns the exit status and the doubts of the runs. A failure that is not known takes precedence over all
    /// doubts.
    pub fn proof(&self) -> Proof {
        let doubts = if self.totals.runs == 0 { Vec::new() } else { self.doubts() };
        let status = match () {
            () if self.totals.failed() + self.other_failures > 0 => exit::VIOLATION,
            () if self.totals.runs == 0 => exit::NOTHING,
            () if doubts.is_empty() => exit::PASSED,
            () => exit::VOID,
        };
        Proof { status, doubts }
    }

    fn doubts(&self) -> Vec<Doubt> {
        let totals = self.totals;
        let passed = self.totals.count(Class::Pass);
        let without_verdict = totals.count(Class::Harness) + totals.count(Class::Inconclusive);
        let mut doubts = Vec::from_iter((without_verdict > 0).then_some(Doubt::NoVerdict(without_verdict)));
        doubts.extend(totals.unarmed().map(|name| Doubt::Unarmed(name.to_owned())));
        if known::hide_everything(&totals.known, passed, totals.failed()) {
            doubts.push(Doubt::OnlyKnown);
        } else if passed + totals.failed() == 0 && doubts.is_empty() {
            doubts.push(Doubt::NoPass);
        }
        let evidence = &totals.evidence;
        let of_all_shards = &self.of_all_shards.evidence;
        let is_untested = |(row, _): (&Row, u64)| matches!(row, Row::OfPlan(position, false) if of_all_shards.count(&Row::OfPlan(*position, true)) == 0);
        doubts.extend((doubts.is_empty() && evidence.rows().any(is_untested)).then_some(Doubt::NoPass));
        doubts.extend(Some(evidence.count(&Row::Hidden)).filter(|runs| *runs > 0).map(Doubt::Hidden));
        // A system without checkers tests only that no process fails.
        let is_silent = totals.checks.is_empty() && totals.facts.is_empty() && !self.system.checks.is_empty();
        doubts.extend((is_silent && passed > 0).then_some(Doubt::Silent));
        let obligations = self.of_all_shards.obligations(self.system);
        doubts.extend(obligations::impossible(&obligations).cloned().map(Doubt::Impossible));
        if let Some(gaps) = self.gaps.filter(|_| self.of_all_shards.runs >= gaps::RUNS_MIN) {
            doubts.extend(gaps.iter().filter(|gap| gap.is_hole()).cloned().map(Doubt::NeverReached));
            doubts.extend(self.of_all_shards.missed_properties().into_iter().map(Doubt::NeverHeld));
        }
        doubts.extend(self.changed_files.iter().cloned().map(Doubt::Changed));
        doubts
    }
}

impl Proof {
    /// Returns the status of several kept plans, each of which must prove something. The plan of a known failure may
    /// fail as long as another plan passes.
    pub fn together(all: &[Proof]) -> u8 {
        let has_pass = all.iter().any(|proof| proof.status == exit::PASSED);
        let is_accepted = |proof: &&Proof| has_pass && proof.status == exit::VOID && proof.doubts == [Doubt::OnlyKnown];
        let statuses = all.iter().filter(|proof| !is_accepted(proof)).map(|proof| proof.status);
        statuses.fold(exit::PASSED, Self::worse)
    }

    /// Returns the status of two sets of runs, each of which must prove something.
    pub fn worse(one: u8, other: u8) -> u8 {
        exit::worse(&[exit::PASSED, exit::NOTHING, exit::VOID, exit::VIOLATION], one, other)
    }

    /// Returns a failed case for each doubt, because CI servers show skipped runs as a success. Runs without a verdict
    /// have cases of their own.
    pub fn cases(&self) -> impl Iterator<Item = Case> {
        self.doubts.iter().filter(|doubt| !matches!(doubt, Doubt::NoVerdict(_))).map(|doubt| match doubt {
            Doubt::Impossible(own) => {
                Case { headline: own.line(), ..Case::void("obligations", &own.title(), &own.line()) }
            }
            _ => Case::void(CAMPAIGN, &doubt.title(), doubt.explanation()),
        })
    }

    /// Returns the kinds of the doubts, each once, for `--json`.
    pub(crate) fn doubt_kinds(&self) -> Vec<&'static str> {
        let mut kinds: Vec<_> = self.doubts.iter().map(Doubt::kind).collect();
        kinds.dedup();
        kinds
    }

    /// Returns a line for each doubt, unless a failure takes precedence over the doubts.
    pub fn lines(&self) -> String {
        let shown = self.doubts.iter().filter(|_| self.status == exit::VOID);
        shown.map(|doubt| format!("{}\n", doubt.line())).collect()
    }
}

impl Doubt {
    /// Returns the kind of the doubt as `--json` names it.
    fn kind(&self) -> &'static str {
        match self {
            Self::NoVerdict(_) => "no-verdict",
            Self::Unarmed(_) => "unarmed",
            Self::OnlyKnown => "only-known",
            Self::NoPass => "no-pass",
            Self::Hidden(_) => "hidden",
            Self::Silent => "nothing-checked",
            Self::Impossible(_) => "cannot-be-met",
            Self::NeverReached(_) => "never-reached",
            Self::NeverHeld(_) => "never-held",
            Self::Changed(_) => "another-build",
        }
    }

    /// Returns the title and the explanation of the doubt, on one line.
    pub fn line(&self) -> String {
        match self {
            Self::Impossible(own) => own.line(),
            _ => format!("{}: {}", self.title(), self.explanation()),
        }
    }

    /// Returns the name of the doubt's test case, by which a CI server recognises it in a later job.
    fn title(&self) -> String {
        inline(&match self {
            Self::NoVerdict(runs) => format!("{} without a verdict", counted(*runs, "run")),
            Self::Unarmed(name) => format!("unarmed: {name}"),
            Self::OnlyKnown => "only known failures".to_owned(),
            Self::NoPass => "no pass".to_owned(),
            Self::Hidden(runs) => format!("{} with a new excuse", counted(*runs, "run")),
            Self::Silent => "nothing checked".to_owned(),
            Self::Impossible(own) => own.title(),
            Self::NeverReached(gap) => format!("never reached: {} {}", gap.what.as_str(), gap.name),
            Self::NeverHeld(property) => format!("never held: {} {}", property.kind, property.name),
            Self::Changed(change) => format!("another build: {change}"),
        })
    }

    fn explanation(&self) -> &'static str {
        match self {
            Self::NoVerdict(_) => "they prove nothing",
            Self::Unarmed(_) => "too many runs did not reach their trigger, so they prove nothing",
            Self::OnlyKnown => "every run ended in a known failure, so nothing else was tested",
            Self::NoPass => "no run has tested what its plan is about, so the runs prove nothing",
            Self::Hidden(_) => "the failure of the plan may be behind it, so the other passes prove nothing",
            Self::Silent => "no process reported a fact, and no checker had anything to check",
            Self::Impossible(_) => "correct the system file",
            Self::NeverReached(_) => "no run of this campaign reached it, and no reason is known",
            Self::NeverHeld(_) => "no run of this campaign reached it, so the workload or the assertion is wrong",
            Self::Changed(_) => "the earlier runs say nothing about the present files; add --new-build",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{cli::campaign::coverage::LACKING, counter::Counter, run::Target};

    /// The totals of one scenario with these numbers of runs in each class.
    fn totals(classes: &[(&str, u64)]) -> Totals {
        let mut totals = Totals { runs: classes.iter().map(|(_, runs)| runs).sum(), ..Totals::default() };
        totals.classes = classes.iter().map(|(class, runs)| ((*class).to_owned(), *runs)).collect();
        totals.known.extend(totals.classes.get(known::KNOWN).map(|runs| ("f".to_owned(), *runs)));
        totals.drawn.insert("s".to_owned(), (totals.runs, totals.count(Class::Unarmed)));
        totals.checks.insert("c".to_owned(), 1);
        totals
    }

    fn proof(totals: &Totals) -> Proof {
        Runs::new(AnySystem::of::<Counter>(), totals).proof()
    }

    #[test]
    fn a_violation_outranks_doubts_and_only_a_pass_gives_status_0() {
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
            let proof = proof(&totals(classes));
            assert_eq!(proof.status, status, "{classes:?}");
            let has_failed_case = proof.cases().next().is_some() || matches!(proof.doubts[..], [Doubt::NoVerdict(_)]);
            assert!(status != exit::VOID || has_failed_case, "{classes:?}");
        }
    }

    #[test]
    fn scenarios_with_one_unarmed_run_each_prove_nothing() {
        let mut two = totals(&[("unarmed", 2)]);
        two.drawn = [("a".to_owned(), (1, 1)), ("b".to_owned(), (1, 1))].into();
        assert_eq!(proof(&two).status, exit::VOID);
    }

    #[test]
    fn runs_without_a_fact_and_a_check_prove_nothing() {
        let silent = |classes| proof(&Totals { checks: <_>::default(), ..totals(classes) }).status;
        assert_eq!([silent(&[("pass", 3)]), silent(&[("pass", 3), ("crash", 1)])], [exit::VOID, exit::VIOLATION]);
    }

    #[test]
    fn only_a_whole_large_search_fails_because_of_a_hole() {
        let hole = [Gap { what: Target::Step, name: "cut".to_owned(), reason: None }];
        let status = |runs, gaps| {
            Runs::new(AnySystem::of::<Counter>(), &totals(&[("pass", runs)])).with_gaps(gaps).proof().status
        };
        assert_eq!([status(200, Some(&hole)), status(199, Some(&hole)), status(200, None)], [3, 0, 0]);
    }

    #[test]
    fn each_kept_plan_must_prove_something() {
        let together =
            |classes: &[&str]| Proof::together(&Vec::from_iter(classes.iter().map(|it| proof(&totals(&[(it, 1)])))));
        assert_eq!(together(&["pass", LACKING]), exit::VOID);
        assert_eq!(together(&["pass", "known"]), exit::PASSED);
        assert_eq!(together(&["known", "known"]), exit::VOID);
        assert_eq!(together(&["safety", LACKING]), exit::VIOLATION);
    }
}
