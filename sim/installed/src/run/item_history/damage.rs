//! Guesses which fault did the damage, from the failing run alone, and writes the first section of the report.
//!
//! The strongest evidence is that the failure, or a new warning of a server, names a file that a fault affected.

use std::{cmp::Reverse, collections::BTreeSet};

use harness::{
    Body,
    outcome::cause::{Cause, FileDamage},
    recorder::RecordedRun,
    text::counted,
};

use super::{
    Fault, StoryLine, TERMINATING_STEPS, effective_faults,
    files::{self, AffectedFile, Effect},
    item::Item,
    warnings::{self, Warning},
};
use crate::{
    facts::Fact,
    run::state::RunState,
    spec::{
        choices::{self, Choice, ChoiceKind},
        faults::effective_disk_model,
        secrets::Mask,
        steps::Action,
    },
};

/// The maximum numbers of faults, of files for each fault, and of log lines in the section.
const FAULTS_SHOWN_MAX: usize = 2;
const FILES_SHOWN_MAX: usize = 3;
const WARNINGS_SHOWN_MAX: usize = 2;

/// The number of characters after which a quoted log line is cut.
const WARNING_CHARS_MAX: usize = 240;

/// A fault that affected files.
struct Damage<'f> {
    fault: &'f Fault,
    node: usize,
    files: Vec<AffectedFile>,
    clues: Clues,
    /// The index of the last new warning that names one of the files, with no other fault on that file in between.
    warning: Option<usize>,
    /// Whether the failure or a warning names the first of the files.
    is_first_file_named: bool,
}

/// The evidence that connects a fault with the failure. The fields are in descending order of weight.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Clues {
    /// The failure's message names one of the files.
    is_named_by_failure: bool,
    /// The fault made a call fail while the lost item was being written.
    fails_write_of_item: bool,
    /// The fault came after the lost item was last seen intact.
    is_suspect_for_item: bool,
    /// A new warning names one of the files.
    is_named_by_warning: bool,
    /// Of the faults that a warning points to, this is the first after the last successful `check`. Later ones hit a
    /// system that may already be broken.
    is_first_since_check: bool,
    /// The fault hit the machine on which the failure was detected.
    is_on_failed_node: bool,
    /// No `check` succeeded after the fault.
    is_unchecked: bool,
    /// The fault did more than to interrupt the server.
    has_damaged_file: bool,
    /// A power loss took away a whole file.
    has_lost_file: bool,
    /// The fault affected more than a directory.
    has_regular_file: bool,
}

/// Adds to `record` the files that the likeliest faults damaged, the new warnings, the disk model and the choices. It
/// does nothing unless the run failed and produces a report. Call it after the item's story has ranked its suspects.
pub fn add(run: &RunState<'_>, mask: &Mask, record: &mut RecordedRun) {
    let Some(story) = &mut record.story else { return };
    let Some(violation) = &record.violation else { return };
    let Some(failure) = record.failures.first() else { return };
    let failed_node = violation.violation.node.map(usize::from);
    let item = Item::from_failure(run, failure, &violation.violation);
    let until_ns = item.as_ref().map_or(violation.time_ns, |item| item.failure_window(violation.time_ns).1);

    let mut faults = effective_faults(run);
    faults.retain(|fault| fault.at_ns <= until_ns);
    story.settings = settings(run, &faults);
    let Some(first_fault) = faults.first() else { return };
    let warnings = warnings::find_new(run, first_fault.at_ns, until_ns);

    let message = format!("{} {}", failure.message, failure.quoted);
    let mut damages = find_damages(run, &faults, &warnings);
    for Damage { fault, node, files, clues, is_first_file_named, .. } in &mut damages {
        files.sort_by_cached_key(|file| !file.is_named_in(&message));
        clues.is_named_by_failure = files[0].is_named_in(&message);
        *is_first_file_named |= clues.is_named_by_failure;
        clues.fails_write_of_item = item.as_ref().is_some_and(|item| {
            files.iter().flat_map(AffectedFile::error_times_ns).any(|at_ns| item.write.was_pending_at(*at_ns))
        });
        clues.is_suspect_for_item = story.suspects.contains(&fault.position);
        clues.is_on_failed_node = failed_node == Some(*node);
    }
    let is_plausible = |clues: Clues| item.is_none() || clues.is_suspect_for_item || clues.are_direct();
    damages.sort_by_key(|damage| {
        let rank_for_item = story.suspects.iter().position(|position| *position == damage.fault.position);
        (!is_plausible(damage.clues), Reverse(damage.clues), rank_for_item, Reverse(damage.fault.at_ns))
    });
    let has_direct_clue = damages.first().is_some_and(|damage| damage.clues.are_direct());
    let is_suspect =
        |damage: &Damage<'_>| is_plausible(damage.clues) && (!has_direct_clue || damage.clues.are_direct());
    let item_suspect = faults.iter().find(|fault| story.suspects.first() == Some(&fault.position));
    let is_news = |warning: &Warning<'_>| !failure.message.contains(warning.line.trim());
    for damage in &damages {
        let warning = damage.own_warning(&faults, &warnings).filter(|warning| is_news(warning));
        let lines = [damage.line(run)].into_iter().chain(warning.map(|warning| quote(run, mask, warning)));
        story.file_damages.push(FileDamage {
            step: damage.fault.position,
            cause: damage.cause(run),
            is_suspect: is_suspect(damage),
            has_direct_clue: damage.clues.are_direct(),
            has_lost_data: damage.files.iter().any(|file| matches!(file.effect, Effect::Lost(_))),
            lost_file: damage.files.first().filter(|file| file.is_gone()).map(AffectedFile::pattern),
            revealing_step: damage.revealing_restart(&faults, &warnings, item_suspect).map(|fault| fault.position),
            lines: lines.map(|line| line.format(run.faults_began_ns())).collect(),
        });
    }
    damages.retain(is_suspect);
    damages.truncate(FAULTS_SHOWN_MAX);

    let mut lines: Vec<StoryLine> = damages.iter().map(|damage| damage.line(run)).collect();
    for line in lines.iter_mut().skip(1) {
        line.text.insert_str(0, "less likely, ");
    }
    if let Some(damage) = damages.first().filter(|_| has_direct_clue) {
        story.damaging_step = Some(damage.fault.position);
        if let Some(restart) = damage.revealing_restart(&faults, &warnings, item_suspect) {
            let text = format!("{} probably only reveals the damage", name_step(run, restart, damage.node));
            lines.push(StoryLine { at_ns: restart.at_ns, text });
        }
    }

    let since_ns = damages.first().map(|damage| damage.fault).or(item_suspect).unwrap_or(first_fault).at_ns;
    let node = damages.first().map(|damage| damage.node).or(failed_node);
    // Quote the warning that points to each fault, and then the first ones after the likeliest fault.
    let is_clue = |index: usize| damages.iter().any(|damage| damage.warning == Some(index));
    let mut quoted: Vec<_> = warnings.iter().enumerate().collect();
    quoted.retain(|(index, warning)| is_clue(*index) || warning.at_ns >= since_ns);
    // The story of an item says more than the warnings of machines without a damaged file.
    let is_near_damage = |warning: &Warning<'_>| damages.iter().any(|damage| damage.precedes(warning));
    quoted.retain(|(_, warning)| is_news(warning) && (item.is_none() || is_near_damage(warning)));
    quoted.sort_by_key(|(index, warning)| (!is_clue(*index), Some(warning.node) != node));
    lines.extend(quoted.iter().take(WARNINGS_SHOWN_MAX).map(|(_, warning)| quote(run, mask, warning)));
    lines.sort_by_key(|line| line.at_ns);
    story.damage = lines.iter().map(|line| line.format(run.faults_began_ns())).collect();
}

/// Returns the faults that affected a file. Each warning that names a file is attributed to the latest fault that
/// affected it, and that file comes first. If there is no such fault, the latest one may have affected a file next to
/// it, such as its checksum.
fn find_damages<'f>(run: &RunState<'_>, faults: &'f [Fault], warnings: &[Warning<'_>]) -> Vec<Damage<'f>> {
    let mut damages = Vec::new();
    for fault in faults {
        let Some(node) = fault.node.or(run.implied_node(fault.position)) else { continue };
        let files = files::affected_by(run, fault, node);
        if !files.is_empty() {
            damages.push(Damage {
                fault,
                node,
                files,
                clues: Clues::default(),
                warning: None,
                is_first_file_named: false,
            });
        }
    }
    for (index, warning) in warnings.iter().enumerate() {
        if let Some(damage) = damages.iter_mut().rfind(|damage| damage.is_named_by(warning)) {
            damage.warning = Some(index);
            damage.is_first_file_named = true;
            damage.files.sort_by_cached_key(|file| !file.is_named_in(warning.line));
        } else if let Some(damage) = damages.iter_mut().rfind(|damage| damage.precedes(warning))
            && damage.files.iter().any(|file| file.has_sibling_in(warning.line))
        {
            damage.warning = Some(index);
        }
    }
    add_file_clues(run, &mut damages);
    damages
}

/// Fills in the clues that do not depend on the failure. `damages` are in chronological order.
fn add_file_clues(run: &RunState<'_>, damages: &mut [Damage<'_>]) {
    let paths = damages.iter().flat_map(|damage| &damage.files).map(|file| &file.path);
    let directories: BTreeSet<String> = paths.filter_map(|path| Some(path.rsplit_once('/')?.0.to_owned())).collect();
    let last_check = run.journal.entries().iter().rfind(|entry| matches!(entry.body, Body::Node(Fact::Checked {})));
    for Damage { fault, files, clues, warning, .. } in damages.iter_mut() {
        clues.is_unchecked = last_check.is_none_or(|check| fault.at_ns >= check.at_ns);
        clues.is_named_by_warning = warning.is_some();
        clues.has_damaged_file = files.iter().any(AffectedFile::is_damaged);
        clues.has_lost_file = files.iter().any(AffectedFile::is_gone);
        clues.has_regular_file = files.iter().any(|file| !directories.contains(&file.path));
    }
    if let Some(check) = last_check
        && let Some(first) = damages.iter_mut().find(|it| it.warning.is_some() && it.fault.at_ns >= check.at_ns)
    {
        first.clues.is_first_since_check = true;
    }
}

impl Clues {
    /// Whether more than the time and the machine connect the fault with the failure.
    fn are_direct(self) -> bool {
        self.is_named_by_failure || self.fails_write_of_item || self.is_named_by_warning
    }
}

impl Damage<'_> {
    /// Whether `warning` comes from the same machine, and follows the fault.
    fn precedes(&self, warning: &Warning<'_>) -> bool {
        warning.node == self.node && warning.at_ns >= self.fault.at_ns
    }

    /// Whether `warning` comes from the same machine, follows the fault, and names one of its files.
    fn is_named_by(&self, warning: &Warning<'_>) -> bool {
        // Servers often warn about a leftover file and carry on, so that must not distract from a lost one.
        let is_harmless = |file: &AffectedFile| file.is_leftover() && self.files.iter().any(AffectedFile::is_gone);
        self.precedes(warning) && self.files.iter().any(|file| file.is_named_in(warning.line) && !is_harmless(file))
    }

    /// Returns the warning that names one of the files, or else the machine's first one before its next fault.
    fn own_warning<'w>(&self, faults: &[Fault], warnings: &'w [Warning<'w>]) -> Option<&'w Warning<'w>> {
        if let Some(index) = self.warning {
            return warnings.get(index);
        }
        let next = faults.iter().find(|fault| fault.node == Some(self.node) && fault.at_ns > self.fault.at_ns);
        let is_about_leftover = |line| self.files.iter().any(|file| file.is_leftover() && file.is_named_in(line));
        warnings.iter().find(|warning| {
            self.precedes(warning)
                && !is_about_leftover(warning.line)
                && next.is_none_or(|next| warning.at_ns < next.at_ns)
        })
    }

    /// Returns the fault with its first file, if a message names that file or no other one can matter.
    fn cause(&self, run: &RunState<'_>) -> Option<Cause> {
        let first = &self.files[0];
        let place = first.place();
        let has_rival = self.files.iter().any(|file| file.is_damaged() >= first.is_damaged() && file.place() != place);
        let fault = self.fault.action.step_kind().as_str().to_owned();
        let machine = run.machine_kind(self.node).to_string();
        (self.is_first_file_named || !has_rival).then_some(Cause { fault, machine, place })
    }

    /// Returns the later restart of the same machine after which the damage first showed: the one after which the item
    /// was gone (`item_suspect`), or else the last one before the first warning about the file.
    fn revealing_restart<'f>(
        &self,
        faults: &'f [Fault],
        warnings: &[Warning<'_>],
        item_suspect: Option<&'f Fault>,
    ) -> Option<&'f Fault> {
        let is_later_restart = |fault: &&Fault| {
            fault.node == Some(self.node)
                && fault.at_ns > self.fault.at_ns
                && TERMINATING_STEPS.contains(&fault.action.step_kind())
        };
        if self.clues.fails_write_of_item {
            return item_suspect.filter(is_later_restart);
        }
        let warning = warnings.iter().find(|warning| self.is_named_by(warning))?;
        faults.iter().filter(is_later_restart).rfind(|fault| fault.at_ns <= warning.at_ns)
    }

    /// Returns the report line with the step and its files.
    fn line(&self, run: &RunState<'_>) -> StoryLine {
        let shown = if self.is_first_file_named { 1 } else { FILES_SHOWN_MAX };
        let mut clauses: Vec<String> = self.files.iter().take(shown).map(AffectedFile::describe).collect();
        if self.files.len() > shown {
            clauses.push(format!("it affects {}", counted((self.files.len() - shown) as u64, "other file")));
        }
        let text = format!("{}: {}", name_step(run, self.fault, self.node), clauses.join("; "));
        StoryLine { at_ns: self.fault.at_ns, text }
    }
}

/// Names a step briefly, as in `step 2 (kill on db)`.
fn name_step(run: &RunState<'_>, fault: &Fault, node: usize) -> String {
    format!("step {} ({} on {})", fault.position + 1, fault.action.step_kind().as_str(), run.machine_name(node))
}

/// Returns the report line for a warning. Secrets are hidden before the line is cut.
fn quote(run: &RunState<'_>, mask: &Mask, warning: &Warning<'_>) -> StoryLine {
    let mut line = mask.hide(warning.line.trim());
    if let Some((end, _)) = line.char_indices().nth(WARNING_CHARS_MAX) {
        line.replace_range(end.., "…");
    }
    StoryLine { at_ns: warning.at_ns, text: format!("{} first logs `{line}`", run.machine_name(warning.node)) }
}

/// Returns the disk models of the power losses among `faults`, followed by the plan's other choices.
fn settings(run: &RunState<'_>, faults: &[Fault]) -> Vec<String> {
    let mut settings = Vec::new();
    for fault in faults {
        if let Action::PowerLoss { disk, .. } = fault.action {
            settings.push(format!("disk = {}", effective_disk_model(run.system, disk).as_str()));
        }
    }
    settings.sort();
    settings.dedup();
    let choices = choices::find_all(&run.plan.setup.text);
    settings.extend(choices.iter().filter(|choice| choice.kind != ChoiceKind::Disk).map(Choice::cause_label));
    settings
}
