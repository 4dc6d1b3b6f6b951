//! Reruns a failing plan to find the guilty fault.
//!
//! A suspect is guilty if the plan that is [cut](Cut) down to it fails, and passes without it. That usually takes two
//! short runs. Only if the guesses are wrong does a bisection find the shortest prefix of the faults that still fails.
//! It relies on determinism: a plan with its later faults disabled behaves identically up to the first of them.
//!
//! `run` and `fuzz` group failures by the guilty fault and its file or function. Files on shared volumes are not
//! considered.

use std::collections::{BTreeMap, BTreeSet};

use harness::{
    Outcome, Plan,
    any::{AnyPlan, CutPlan, Diagnosis, RunVariant, Search},
    failure::SubjectKind,
    outcome::cause::{Cause, FileDamage, GuiltyStep, Place},
    plan::{FactValue, When},
    verdict::Class,
};
use machine::disk::DiskModel;

use crate::{
    run::{self, used::RunNotes},
    spec::{
        Installed,
        faults::effective_disk_model,
        secrets::Mask,
        steps::{Action, StepKind},
    },
    system::{
        cuts::{self, Cut, Extent},
        faults::InjectedFaults,
        shrink::sweeps,
    },
};

/// The number of system calls after which the search tests no further fault. The budget counts calls instead of time,
/// so that reports are reproducible.
const SEARCH_CALLS_MAX: u64 = 2_000_000;

/// The number of suspects that are tested before a bisection.
const GUESSES_MAX: usize = 2;

/// Searches for the fault that causes the failure in `result`, and passes each extra run to `run`.
pub fn find(original: &AnyPlan, result: &Outcome, search: Search, run: RunVariant<'_>) -> Diagnosis {
    let plan = original.typed();
    let original_steps = plan.steps.len();
    // If a `sweep` step found the failure, the result comes from a plan with a single power loss instead.
    let plan = sweeps::with_single_power_loss(&plan, result).unwrap_or(plan);
    let faults = InjectedFaults::new(&plan, result);
    let has_sweep = plan.steps.iter().any(|step| step.action.step_kind() == StepKind::Sweep);
    // `verdict.step` counts the run's system calls. It is zero after an endless loop, which rules out reruns, because
    // each would take many seconds.
    if faults.count() == 0 || has_sweep || result.verdict.step == 0 || result.story.is_none() {
        return Diagnosis::default();
    }

    let unrecorded = Plan { recorded: None, trigger: Vec::new(), ..plan.clone() };
    let results = BTreeMap::from([(unrecorded.to_string(), result.clone())]);
    let mut experiments = Experiments {
        original,
        plan: &plan,
        result,
        faults: &faults,
        run,
        results,
        calls: 0,
        other_symptom: None,
        same_loss: None,
        harmless_losses: BTreeSet::new(),
    };
    let mut diagnosis = match experiments.test_guesses() {
        Some(diagnosis) => diagnosis,
        None if search == Search::Thorough => experiments.bisect(),
        None => Diagnosis::default(),
    };
    if diagnosis.guilty.is_none()
        && let Some(other) = experiments.other_symptom
    {
        diagnosis.cut = other.cut;
        diagnosis.lines.extend(other.lines);
    }
    if diagnosis.guilty.as_ref().is_some_and(|guilty| guilty.step >= original_steps) {
        diagnosis.lines.push(format!("the steps after step {original_steps} repeat the power loss of the sweep"));
    }
    let mask = Mask::for_system(&plan.setup);
    for line in diagnosis.guilty.iter_mut().flat_map(|guilty| &mut guilty.lines).chain(&mut diagnosis.lines) {
        *line = mask.hide(line);
    }
    diagnosis
}

/// The state of the search for one failure's cause. Faults are identified by their index in `faults`.
struct Experiments<'a, 'r> {
    original: &'a AnyPlan,
    plan: &'a Plan<Installed>,
    result: &'a Outcome,
    faults: &'a InjectedFaults<'a>,
    run: RunVariant<'r>,
    /// The result of each plan so far, by its text, because different cuts often give the same plan.
    results: BTreeMap<String, Outcome>,
    /// The system calls of the extra runs so far.
    calls: u64,
    /// The first cut that failed in another way, with nothing to show that it is the same bug.
    other_symptom: Option<Diagnosis>,
    /// The fault of that cut, if it lost the same file as in the original run.
    same_loss: Option<usize>,
    /// The positions of the power losses whose lost data the failure does not need.
    harmless_losses: BTreeSet<usize>,
}

impl<'a> Experiments<'a, '_> {
    /// Runs a variant of the plan. Returns `None` if that gives no verdict.
    fn run(&mut self, plan: &Plan<Installed>, with_story: bool) -> Option<Outcome> {
        let text = plan.to_string();
        if !self.results.contains_key(&text) {
            let result = (self.run)(&self.original.erase_plan(plan.clone()), with_story)?;
            self.calls += result.verdict.step;
            self.results.insert(text.clone(), result);
        }
        let has_verdict = |result: &&Outcome| !matches!(result.verdict.class, Class::Harness | Class::Inconclusive);
        self.results.get(&text).filter(has_verdict).cloned()
    }

    /// Runs a variant of the plan, and returns its result if the checkers found nothing.
    fn passing(&mut self, plan: &Plan<Installed>) -> Option<Outcome> {
        self.run(plan, false).filter(|result| !result.verdict.class.is_violation())
    }

    fn fails_alike(&self, result: &Outcome) -> bool {
        result.verdict.fingerprint == self.result.verdict.fingerprint
    }

    /// Whether the steps with this index include an admin command or an upgrade.
    fn is_command(&self, index: usize) -> bool {
        let mut kinds = self.faults.steps(index).map(|timing| self.plan.steps[timing.position].action.step_kind());
        kinds.any(|kind| matches!(kind, StepKind::Admin | StepKind::Upgrade))
    }

    /// Returns what a fault did to files in the original run, except for losses that proved harmless.
    fn damage(&self, index: usize) -> Option<&'a FileDamage> {
        let mut damages = file_damages(self.result).iter().filter(|it| !self.harmless_losses.contains(&it.step));
        damages.find(|damage| self.faults.index_of(damage.step) == Some(index))
    }

    /// If a fault hit the failed machine, but its likeliest damage is a loss on another one, reruns the plan without
    /// the other machines' losses. A cut cannot tell them apart, because it treats simultaneous steps as one fault.
    fn rule_out_other_machines(&mut self, index: usize) {
        let Some(machine) = failed_machine(self.result) else { return };
        let positions = self.faults.steps(index).map(|timing| timing.position);
        let (own, others): (Vec<usize>, Vec<usize>) =
            positions.partition(|position| self.faults.machine(*position) == Some(machine));
        let blames_other = self.damage(index).is_some_and(|it| it.has_lost_data && others.contains(&it.step));
        if own.is_empty() || !blames_other || self.calls >= SEARCH_CALLS_MAX {
            return;
        }

        let mut plan = Plan { recorded: None, trigger: Vec::new(), ..self.plan.clone() };
        let mut spared = Vec::new();
        for position in others {
            if let Action::PowerLoss { disk, .. } = &mut plan.steps[position].action {
                *disk = Some(DiskModel::Kill);
                spared.push(position);
            }
        }
        if self.run(&plan, true).is_some_and(|it| self.fails_alike(&it) && failed_machine(&it) == Some(machine)) {
            self.harmless_losses.extend(spared);
        }
    }

    /// Tests the faults that the failing run points to.
    fn test_guesses(&mut self) -> Option<Diagnosis> {
        let damages = file_damages(self.result).iter().filter(|damage| damage.is_suspect);
        let mut guesses: Vec<usize> = damages.filter_map(|damage| self.faults.index_of(damage.step)).collect();
        // If the run points to an earlier fault, the last step probably only reveals its damage.
        if self.faults.damaging.is_none() {
            guesses.push(self.faults.suspects[0]);
        }
        guesses.dedup();
        guesses.into_iter().take(GUESSES_MAX).find_map(|index| self.test(index))
    }

    /// Tests one fault, with the cheapest cut first.
    fn test(&mut self, index: usize) -> Option<Diagnosis> {
        self.rule_out_other_machines(index);
        let revealing = self.damage(index).and_then(|damage| self.faults.index_of(damage.revealing_step?));
        let revealing = self.failed_command(index).or(revealing);
        let last = self.faults.suspects[0];
        let is_revealed_by_command = self.faults.damaging == Some(index) && last > index && self.is_command(last);
        cuts::attempts(revealing.or(is_revealed_by_command.then_some(last)))
            .into_iter()
            .find_map(|(extent, revealing)| self.test_cut(index, extent, revealing))
    }

    /// If the failure is that of an admin command, returns its last start after a fault that damaged files.
    fn failed_command(&self, index: usize) -> Option<usize> {
        self.damage(index)?;
        let subject = self.result.failure_details()?.subject.as_ref().filter(|it| it.kind == SubjectKind::Admin)?;
        let is_subject = |action: &Action| matches!(action, Action::Admin { name, .. } if *name == subject.name);
        (index + 1..self.faults.count())
            .rfind(|later| self.faults.steps(*later).any(|timing| is_subject(&self.plan.steps[timing.position].action)))
    }

    /// Returns the diagnosis if this cut fails, and passes without the suspected fault.
    fn test_cut(&mut self, index: usize, extent: Extent, revealing: Option<usize>) -> Option<Diagnosis> {
        if self.calls >= SEARCH_CALLS_MAX {
            return None;
        }
        let cut = Cut::new(self.plan, self.faults, index, extent, revealing);
        let is_shorter = cut.plan.steps.len() < self.plan.steps.len();
        // A command may fail merely because the commands before it are gone.
        if (!is_shorter || self.is_command(index)) && extent != Extent::Prefix {
            return None;
        }
        if self.same_loss == Some(index) && extent != Extent::Prefix {
            return None;
        }
        let failed = self.run(&cut.plan, true).filter(|result| result.verdict.class.is_violation())?;

        let damage = self.damage(index);
        let is_repeated = |is_alike: fn(&FileDamage, &FileDamage) -> bool| {
            file_damages(&failed).iter().any(|again| {
                cut.suspects.iter().any(|(position, _)| *position == again.step)
                    && damage.is_some_and(|damage| is_alike(damage, again))
            })
        };
        let has_same_loss = is_repeated(|one, other| one.lost_file.is_some() && one.lost_file == other.lost_file);
        let has_same_damage =
            extent == Extent::Prefix || has_same_loss || is_repeated(|one, other| one.cause == other.cause);
        let has_direct_clue = damage.is_some_and(|damage| damage.has_direct_clue);
        let is_same_bug = self.fails_alike(&failed) || has_direct_clue;
        // With other timing, the same fault may damage another file, and so hit another bug.
        if (damage.is_some() && !has_same_damage) || (!is_same_bug && self.other_symptom.is_some()) {
            return None;
        }
        let control = self.passing(&cut.without_suspect())?;

        let do_files_matter = damage.is_some_and(|damage| has_direct_clue || self.do_files_matter(&cut, damage));
        // The original may depend on its lost data although this cut does not. Only the prefix can tell.
        if !do_files_matter && extent != Extent::Prefix && damage.is_some_and(|damage| damage.has_lost_data) {
            return None;
        }

        // Once the loss is confirmed, a shorter cut with the same loss can stand for the failure.
        let shorter = self.other_symptom.take_if(|_| is_same_bug && do_files_matter && self.same_loss == Some(index));
        let mut diagnosis = shorter.unwrap_or_else(|| self.diagnosis_with_cut(index, &cut, failed, is_same_bug));
        if !is_same_bug {
            self.other_symptom = Some(diagnosis);
            self.same_loss = has_same_loss.then_some(index);
            return None;
        }

        let damage = damage.filter(|_| do_files_matter);
        let mut guilty = self.describe_guilty(index, damage, revealing);
        guilty.cause = match damage {
            Some(damage) => damage.cause.clone(),
            // After other faults, this one may only reveal their damage.
            None => self.cause_in_function(guilty.step).filter(|_| !cut.has_other_faults()),
        };
        if damage.is_none() && extent == Extent::Prefix {
            guilty.lines.extend(self.describe_earlier_losses(index));
        }
        diagnosis.guilty = Some(guilty);
        if !cut.has_other_faults() && !self.is_command(index) {
            diagnosis.control = Some(control.verdict);
        }
        Some(diagnosis)
    }

    /// Returns a diagnosis that has a failing cut and its report lines, but no guilty step yet.
    fn diagnosis_with_cut(&mut self, index: usize, cut: &Cut, failed: Outcome, is_same_bug: bool) -> Diagnosis {
        let is_shorter = cut.plan.steps.len() < self.plan.steps.len();
        let mut diagnosis = Diagnosis { lines: self.describe_cut(index, cut, &failed, is_shorter), ..<_>::default() };
        if !super::is_lost_write_search_cheap(failed.verdict.step) || !is_same_bug {
            diagnosis.lines.extend(self.test_ext4(cut));
        }
        if is_shorter || !self.fails_alike(&failed) {
            diagnosis.cut = Some(CutPlan {
                plan: self.original.erase_plan(cut.plan.clone()),
                result: failed,
                suspect: cut.suspects[0].0,
            });
        }
        diagnosis
    }

    /// Tests whether a crash is harmless if it spares the files. A server that loses data at every restart has one bug,
    /// whichever file it happens to be writing.
    fn do_files_matter(&mut self, cut: &Cut, damage: &FileDamage) -> bool {
        let sparing = match cut.suspects[0].1.step_kind() {
            StepKind::FailedCall | StepKind::Damage | StepKind::DiskFault | StepKind::DiskFull => return true,
            StepKind::PowerLoss if damage.has_lost_data => cut.with_disk_model(DiskModel::Kill),
            _ => cut.postponed(),
        };
        self.passing(&sparing).is_some()
    }

    /// If the suspect is a power loss on a weaker disk model than `ext4`, returns a line with the result on `ext4`.
    fn test_ext4(&mut self, cut: &Cut) -> Option<String> {
        let Action::PowerLoss { disk, .. } = cut.suspects[0].1 else { return None };
        let model = effective_disk_model(&self.plan.setup, disk);
        if model <= DiskModel::Ext4 {
            return None;
        }
        let result = self.run(&cut.with_disk_model(DiskModel::Ext4), false)?;
        Some(if result.verdict.class.is_violation() {
            "it also fails with the disk model ext4".to_owned()
        } else {
            format!("it passes one run with the disk model ext4, so it may need the weaker guarantees of {model}")
        })
    }

    /// Returns the cause for a step that waited for a function, or after which a program crashed in a known function.
    fn cause_in_function(&self, position: usize) -> Option<Cause> {
        let notes = RunNotes::from_result(self.result);
        let step = &self.plan.steps[position];
        let awaited = if let When::On(on) = &step.when { on.fields.get("function") } else { None };
        let function = match awaited {
            Some(FactValue::Text(function)) if step.action.step_kind() == StepKind::Hold => function.to_string(),
            _ => notes.function?,
        };
        let machine = self.plan.setup.nodes.get(*notes.targets.get(&position)?)?.kind.clone();
        Some(Cause { fault: step.action.step_kind().as_str().to_owned(), machine, place: Place::Function { function } })
    }

    /// Bisects the faults, to find the earliest one after which the plan fails with the same fingerprint.
    fn bisect(&mut self) -> Diagnosis {
        let control = self.run(&run::without_faults(self.plan), false);
        let needs_no_fault = control.as_ref().is_some_and(|control| self.fails_alike(control));
        let mut diagnosis = Diagnosis { control: control.map(|control| control.verdict), ..Diagnosis::default() };
        if needs_no_fault {
            return diagnosis;
        }

        // The run fails in the same way with the first `upper` faults, but not with fewer than `lower`.
        let mut lower = 0;
        let mut upper = self.faults.count();
        while lower < upper && self.calls + self.result.verdict.step <= SEARCH_CALLS_MAX {
            let count = (lower + upper) / 2;
            let Some(result) = self.run(&self.faults.plan_disabling_from(count), false) else { break };
            if self.fails_alike(&result) {
                upper = count;
            } else {
                lower = count + 1;
            }
        }
        let mut prefix = (0..upper).flat_map(|index| self.faults.steps(index));
        diagnosis.fails_without_power_loss =
            !prefix.any(|timing| self.plan.steps[timing.position].action.step_kind() == StepKind::PowerLoss);

        let Some(last) = upper.checked_sub(1) else {
            diagnosis.lines.push("the failure also occurs without any step, so the knobs of the plan cause it".into());
            return diagnosis;
        };
        let steps = self.name_steps(last);
        if lower < upper {
            if upper < self.faults.count() {
                diagnosis.lines.push(format!("the failure also occurs if the faults stop after {steps}"));
            }
        } else if let Some(guilty) = self.confirm_earlier_damage(last) {
            diagnosis
                .lines
                .push(format!("the faults up to {steps} are enough, but not without step {}", guilty.step + 1));
            diagnosis.guilty = Some(guilty);
        } else if let Some(confirmed) = self.test(last) {
            return Diagnosis { control: diagnosis.control, ..confirmed };
        } else {
            diagnosis.lines.push(format!("the failure does not occur if the faults stop just before {steps}"));
            diagnosis.guilty = Some(self.describe_guilty(last, self.damage(last), None));
        }
        diagnosis
    }

    /// Tests the guess that a fault before `trigger` did the damage, by running the faults up to `trigger` without it.
    fn confirm_earlier_damage(&mut self, trigger: usize) -> Option<GuiltyStep> {
        let damaging = self.faults.damaging.filter(|index| *index < trigger)?;
        let mut plan = self.faults.plan_disabling_from(trigger + 1);
        for timing in self.faults.steps(damaging) {
            plan.steps[timing.position].action = Action::Mark {};
        }
        self.passing(&plan)?;
        Some(self.describe_guilty(damaging, self.damage(damaging), Some(trigger)))
    }

    /// Returns the report lines about a cut that failed, and that passed without its suspect.
    fn describe_cut(&self, index: usize, cut: &Cut, failed: &Outcome, is_shorter: bool) -> Vec<String> {
        let steps = self.name_steps(index);
        let mut line = if is_shorter {
            let (kept, all) = (cut.plan.steps.len(), self.plan.steps.len());
            format!("a plan cut to {kept} of the {all} steps fails too, and passes without {steps}")
        } else {
            format!("the run passes without {steps}")
        };
        if cut.has_other_faults() {
            line += &format!("; it has other faults ({})", Vec::from_iter(cut.other_faults()).join(", "));
        }
        let mut lines = vec![line];
        if !self.fails_alike(failed) {
            lines.push(format!("the cut plan has another symptom: {}", failed.verdict.fingerprint));
        }
        lines
    }

    /// Describes a guilty fault, with its `damage` and the fault that reveals it.
    fn describe_guilty(&self, index: usize, damage: Option<&FileDamage>, revealing: Option<usize>) -> GuiltyStep {
        let first_step = |index| self.faults.steps(index).next().map_or(0, |timing| timing.position);
        let mut lines = damage.map(|damage| damage.lines.clone()).unwrap_or_default();
        let simultaneous = if damage.is_some() { "  <- at the same time, and perhaps harmless" } else { "" };
        for (fault, remark) in [(Some(index), simultaneous), (revealing, "  <- only reveals the damage")] {
            for timing in fault.into_iter().flat_map(|fault| self.faults.steps(fault)) {
                if damage.is_none_or(|damage| damage.step != timing.position) {
                    lines.push(self.faults.describe(timing) + remark);
                }
            }
        }
        let step = damage.map_or(first_step(index), |damage| damage.step);
        GuiltyStep { step, revealing_step: revealing.map(first_step), cause: None, lines }
    }

    /// Returns the report lines about the latest power losses that changed files before this fault. A server that
    /// appends behind a torn record, for example, loses those writes only at its next restart.
    fn describe_earlier_losses(&self, index: usize) -> Vec<String> {
        let losses = (0..index).rev().filter_map(|earlier| self.damage(earlier)).filter(|damage| damage.has_lost_data);
        let mut lines: Vec<String> = losses.take(GUESSES_MAX).flat_map(|damage| damage.lines.clone()).collect();
        if !lines.is_empty() {
            lines.insert(0, "this step may only reveal earlier damage (a guess):".to_owned());
        }
        lines
    }

    /// Names the steps of a fault, as in `step 3` or `steps 3, 4`.
    fn name_steps(&self, index: usize) -> String {
        let numbers: Vec<String> = self.faults.steps(index).map(|timing| (timing.position + 1).to_string()).collect();
        format!("{} {}", if numbers.len() == 1 { "step" } else { "steps" }, numbers.join(", "))
    }
}

/// Returns the name of the machine on which a run's failure was detected.
fn failed_machine(result: &Outcome) -> Option<&str> {
    result.failure_details()?.machine.as_deref()
}

/// Returns the faults that affected files in a failing run, the likeliest cause first.
fn file_damages(result: &Outcome) -> &[FileDamage] {
    result.story.as_ref().map_or(&[], |story| &story.file_damages)
}
