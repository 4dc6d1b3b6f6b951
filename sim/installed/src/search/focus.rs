//! The focus: words that tell the search where to look.
//!
//! The user passes them with `--focus`. Each word names a situation, a kind of fault, or part of a file, function or
//! admin table name. Without `--focus`, the scenario of an admin table or of the upgrade has an implicit focus on that
//! subject. The plan families ask the focus which words a candidate matches, and prefer candidates that match more.

use harness::{Plan, event::path_matches, evidence::Row};
use machine::DISK;

use super::{recording::path_pattern, situation::Situation};
use crate::spec::{
    Installed, SystemFile,
    steps::StepKind,
    terms::{ObligationKind, UnmetReason},
};

/// The `--focus` words that are not step names, or that select more than one kind of fault, each with the faults that
/// it selects. Reports and the `without` key use these words.
const FAULT_SYNONYMS: [(&str, &[StepKind]); 7] = [
    ("crash", &[StepKind::Kill, StepKind::PowerLoss]),
    ("race", &[StepKind::Hold]),
    ("thread-holds", &[StepKind::Hold]),
    ("failed-calls", &[StepKind::FailedCall]),
    ("disk-fault", &[StepKind::DiskFault, StepKind::FailedCall]),
    ("disk-full", &[StepKind::DiskFull, StepKind::FailedCall]),
    ("partition", &[StepKind::Partition, StepKind::Isolate]),
];

/// The words that say where the search should concentrate: on activities of the system, faults, files or functions.
/// Without words, it searches everything.
#[derive(Clone, Default)]
pub struct Focus {
    pub words: Vec<Word>,
    /// Whether the words come from `--focus`. Otherwise the only word, if any, is the scenario's admin table or
    /// upgrade.
    pub is_from_user: bool,
}

/// One `--focus` argument, and what it refers to.
#[derive(Clone)]
pub struct Word {
    /// The word as the user typed it. Empty for the implicit focus of a scenario.
    pub text: String,
    pub meaning: Meaning,
}

/// The part of the search that a `--focus` word refers to.
#[derive(Clone)]
pub enum Meaning {
    /// Something that the system does, such as starting or running an admin table.
    Situation(Situation),
    /// Any of these kinds of faults.
    Faults(Vec<StepKind>),
    /// Any file, function or admin table whose name matches one of these lower-case patterns.
    Names(Vec<String>),
}

/// A set of focus words as a bit mask. Bit `n` stands for `Focus::words[n]`; beyond 64 words, the bits are reused.
pub type WordSet = u64;

impl Word {
    /// Returns the evidence row that reports that this `--focus` word matches nothing that the search can target.
    pub fn unmatched_row(&self) -> Row {
        Row::Against(ObligationKind::Focus.with(&[&self.text]), UnmetReason::NothingToFocus.into())
    }
}

impl Focus {
    /// Interprets the user's `--focus` arguments, ignoring case.
    pub fn new(system: &SystemFile, texts: &[String]) -> Self {
        let to_word = |text: &String| Word { text: text.clone(), meaning: interpret(system, &text.to_lowercase()) };
        Self { words: texts.iter().map(to_word).collect(), is_from_user: true }
    }

    /// Returns the implicit focus of a scenario that tests an admin table or the upgrade. For `None`, it is empty.
    pub fn for_subject(subject: Option<Situation>) -> Self {
        let words = match subject {
            Some(subject) => vec![Word { text: String::new(), meaning: Meaning::Situation(subject) }],
            None => Vec::new(),
        };
        Self { words, is_from_user: false }
    }

    /// Returns the set of `--focus` words whose meaning satisfies `predicate`, as a bit mask.
    fn words_where(&self, predicate: impl Fn(&Meaning) -> bool) -> WordSet {
        let mut set = 0;
        for (bit, word) in (0..WordSet::BITS).cycle().zip(&self.words) {
            if predicate(&word.meaning) {
                set |= 1 << bit;
            }
        }
        set
    }

    /// Returns the `--focus` words that name `situation`, an activity of the system such as startup. For an
    /// `[admin.NAME]` table that no word names exactly, this returns the words that match part of its name.
    pub fn words_for_situation(&self, system: &SystemFile, situation: Situation) -> WordSet {
        let exact = self.words_where(|meaning| matches!(meaning, Meaning::Situation(named) if *named == situation));
        match situation {
            Situation::Admin(admin) if exact == 0 => self.words_for_name(&system.operator.admins[admin].name),
            _ => exact,
        }
    }

    /// Returns the focus words that name this kind of fault.
    pub fn words_for_fault(&self, kind: StepKind) -> WordSet {
        self.words_where(|meaning| matches!(meaning, Meaning::Faults(kinds) if kinds.contains(&kind)))
    }

    /// Returns the focus words that match part of `name`, which is a file operation, a function or an admin table.
    pub fn words_for_name(&self, name: &str) -> WordSet {
        let matches_name = |pattern: &String| path_matches(pattern, &name.to_lowercase());
        self.words_where(|meaning| matches!(meaning, Meaning::Names(patterns) if patterns.iter().any(matches_name)))
    }

    /// Returns the focus words that say where to inject faults, as opposed to which faults to inject.
    pub fn location_words(&self) -> WordSet {
        self.words_where(|meaning| !matches!(meaning, Meaning::Faults(_)))
    }

    /// Whether any focus word is a pattern for the names of files, functions or admin tables.
    pub fn has_name_patterns(&self) -> bool {
        self.words_where(|meaning| matches!(meaning, Meaning::Names(_))) != 0
    }

    /// Whether any `--focus` word refers to `situation`, an activity of the system such as startup or an admin command.
    pub fn names_situation(&self, system: &SystemFile, situation: Situation) -> bool {
        self.words_for_situation(system, situation) != 0
    }

    /// Whether any focus word refers to this kind of fault.
    pub fn names_fault(&self, kind: StepKind) -> bool {
        self.words_for_fault(kind) != 0
    }

    /// Returns the activities of the system among `candidates` that a `--focus` word refers to.
    pub fn named_situations(&self, system: &SystemFile, candidates: &[Situation]) -> Vec<Situation> {
        candidates.iter().copied().filter(|situation| self.names_situation(system, *situation)).collect()
    }

    /// Returns the kinds of faults among `candidates` that a focus word refers to.
    pub fn named_faults(&self, candidates: &[StepKind]) -> Vec<StepKind> {
        candidates.iter().copied().filter(|kind| self.names_fault(*kind)).collect()
    }
}

/// Decides what a lower-case `--focus` word refers to. It tries the `[admin.NAME]` tables and the built-in activities,
/// such as `start`, and then the kinds of faults. Any other word is taken to be part of the name of a file, function or
/// table.
fn interpret(system: &SystemFile, word: &str) -> Meaning {
    let admins = system.operator.admins.iter().enumerate().filter(|(_, admin)| admin.is_in_random_plans);
    let mut situations = admins.map(|(index, _)| Situation::Admin(index)).chain(Situation::BUILT_IN);
    let is_named = |situation: &Situation| {
        let is_admin_name =
            matches!(situation, Situation::Admin(admin) if system.operator.admins[*admin].name.to_lowercase() == word);
        is_admin_name || situation.name(system).to_lowercase() == word
    };
    if let Some(situation) = situations.find(is_named) {
        return Meaning::Situation(situation);
    }

    let step_name = Plan::<Installed>::step_name(word);
    if let Some((_, kinds)) = FAULT_SYNONYMS.iter().find(|(synonym, _)| *synonym == step_name) {
        return Meaning::Faults(kinds.to_vec());
    }
    let is_fault = |kind: StepKind| !kind.is_passive() && kind != StepKind::Admin;
    match StepKind::ALL.iter().copied().find(|kind| kind.as_str() == step_name && is_fault(*kind)) {
        Some(kind) => Meaning::Faults(vec![kind]),
        None => Meaning::Names(name_patterns(word)),
    }
}

/// Returns the patterns that match any name that contains the `--focus` word `word`.
///
/// Recording runs store paths relative to the disk, with `*` in place of numbers. If `word` is a path as a program or a
/// report prints it, a second pattern matches that recorded form.
fn name_patterns(word: &str) -> Vec<String> {
    let mut parts = vec![word.to_owned()];

    let disk_prefix = format!("{DISK}/");
    let relative_path = [disk_prefix.as_str(), "./", "/"].into_iter().find_map(|prefix| word.strip_prefix(prefix));
    if let Some(path) = relative_path {
        let recorded_form = path_pattern(path.trim_end_matches('/'));
        // A pattern without letters would match almost every name.
        if recorded_form.contains(char::is_alphabetic) {
            parts.push(recorded_form);
        }
    }
    parts.into_iter().map(|part| format!("*{part}*")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the focus for a single `--focus` word, in a system with one node.
    fn focus_on(word: &str) -> Focus {
        let system = SystemFile::parse("node.db.command = 'x'", ".").expect("the file is valid");
        Focus::new(&system, &[word.to_owned()])
    }

    #[test]
    fn each_alias_of_a_fault_selects_it() {
        for (word, kind) in [
            ("restart", StepKind::Restart),
            ("clean-restart", StepKind::Restart),
            ("bounce", StepKind::PowerLoss),
            ("clog", StepKind::Cut),
            ("reset-connections", StepKind::Reset),
            ("thread-holds", StepKind::Hold),
        ] {
            assert_eq!(focus_on(word).named_faults(StepKind::ALL), [kind], "{word}");
        }
    }

    #[test]
    fn an_absolute_path_selects_its_file() {
        for word in ["wal/log", "/disk/wal/log", "/wal/log", "./wal/log", "/disk/wal/", "/disk/wal/log-0017"] {
            assert_ne!(focus_on(word).words_for_name("file-synced wal/log-*"), 0, "{word}");
            assert_eq!(focus_on(word).words_for_name("file-synced journal"), 0, "{word}");
        }
        assert_eq!(focus_on("/disk/").words_for_name("file-synced journal"), 0);
    }
}
