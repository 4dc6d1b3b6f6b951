//! The words with which a user says where the search should look. The scenario of an admin table has a focus, too.

use harness::{Plan, event::path_matches, evidence::Row};
use machine::DISK;

use super::{recording::path_pattern, situation::Situation};
use crate::spec::{
    Installed, SystemFile,
    steps::Kind,
    terms::{Sort, Why},
};

/// Words that reports or `without` use for kinds of faults, beside the names of the steps.
const SYNONYMS: [(&str, &[Kind]); 7] = [
    ("crash", &[Kind::Kill, Kind::PowerLoss]),
    ("race", &[Kind::Hold]),
    ("thread-holds", &[Kind::Hold]),
    ("failed-calls", &[Kind::FailedCall]),
    ("disk-fault", &[Kind::DiskFault, Kind::FailedCall]),
    ("disk-full", &[Kind::DiskFull, Kind::FailedCall]),
    ("partition", &[Kind::Partition, Kind::Isolate]),
];

/// The things on which the search concentrates.
#[derive(Clone, Default)]
pub struct Focus {
    pub words: Vec<Word>,
    /// Whether the user has given the words. Otherwise they come from the scenario.
    pub is_asked: bool,
}

#[derive(Clone)]
pub struct Word {
    pub text: String,
    pub meaning: Meaning,
}

#[derive(Clone)]
pub enum Meaning {
    Situation(Situation),
    Faults(Vec<Kind>),
    /// Patterns in lower case, for the names of files, functions and admin tables. One must match.
    Names(Vec<String>),
}

/// Some words of a focus, with one bit for each.
pub type Words = u64;

impl Word {
    /// The evidence that the search cannot aim at this word.
    pub fn unknown(&self) -> Row {
        Row::Against(Sort::Focus.with(&[&self.text]), Why::NothingToFocus.into())
    }
}

impl Focus {
    pub fn new(system: &SystemFile, texts: &[String]) -> Self {
        let word = |text: &String| Word { text: text.clone(), meaning: meaning(system, &text.to_lowercase()) };
        Self { words: texts.iter().map(word).collect(), is_asked: true }
    }

    /// The focus of a scenario with this subject.
    pub fn of_subject(subject: Option<Situation>) -> Self {
        let word = |subject| Word { text: String::new(), meaning: Meaning::Situation(subject) };
        Self { words: subject.map(word).into_iter().collect(), is_asked: false }
    }

    fn those(&self, is_meant: impl Fn(&Meaning) -> bool) -> Words {
        let bits = (0..Words::BITS).cycle().zip(&self.words).filter(|(_, word)| is_meant(&word.meaning));
        bits.fold(0, |all, (bit, _)| all | 1 << bit)
    }

    /// The words that name a situation.
    pub fn of_situation(&self, system: &SystemFile, situation: Situation) -> Words {
        match (self.those(|meaning| matches!(meaning, Meaning::Situation(own) if *own == situation)), situation) {
            (0, Situation::Admin(admin)) => self.of_name(&system.operator.admins[admin].name),
            (exact, _) => exact,
        }
    }

    /// The words that name a kind of fault.
    pub fn of_fault(&self, kind: Kind) -> Words {
        self.those(|meaning| matches!(meaning, Meaning::Faults(kinds) if kinds.contains(&kind)))
    }

    /// The words that match the name of a file or of a function.
    pub fn of_name(&self, name: &str) -> Words {
        let is_named = |pattern: &String| path_matches(pattern, &name.to_lowercase());
        self.those(|meaning| matches!(meaning, Meaning::Names(patterns) if patterns.iter().any(is_named)))
    }

    /// The words that say where to look, and not with which fault.
    pub fn of_places(&self) -> Words {
        self.those(|meaning| !matches!(meaning, Meaning::Faults(_)))
    }

    pub fn has_names(&self) -> bool {
        self.those(|meaning| matches!(meaning, Meaning::Names(_))) != 0
    }

    /// Those of some situations that the focus names.
    pub fn situations(&self, system: &SystemFile, among: &[Situation]) -> Vec<Situation> {
        among.iter().copied().filter(|situation| self.of_situation(system, *situation) != 0).collect()
    }

    /// Those of some kinds of faults that the focus names.
    pub fn faults(&self, among: &[Kind]) -> Vec<Kind> {
        among.iter().copied().filter(|kind| self.of_fault(*kind) != 0).collect()
    }
}

fn meaning(system: &SystemFile, word: &str) -> Meaning {
    let admins = system.operator.admins.iter().enumerate().filter(|(_, admin)| admin.is_drawn);
    let mut situations = admins.map(|(position, _)| Situation::Admin(position)).chain(Situation::OWN);
    let is_named = |situation: &Situation| {
        let is_admin_name =
            matches!(situation, Situation::Admin(admin) if system.operator.admins[*admin].name.to_lowercase() == word);
        is_admin_name || situation.name(system).to_lowercase() == word
    };
    if let Some(situation) = situations.find(is_named) {
        return Meaning::Situation(situation);
    }
    let step = Plan::<Installed>::step_name(word);
    if let Some((_, kinds)) = SYNONYMS.iter().find(|(name, _)| *name == step) {
        return Meaning::Faults(kinds.to_vec());
    }
    match Kind::ALL.iter().find(|kind| kind.as_str() == step && !kind.is_passive() && **kind != Kind::Admin) {
        Some(kind) => Meaning::Faults(vec![*kind]),
        None => Meaning::Names(name_patterns(word)),
    }
}

/// Returns the patterns for a part of a name. Recordings keep a path relative to the disk and without its numbers, so a
/// path as a program or a report shows it also matches in that form.
fn name_patterns(word: &str) -> Vec<String> {
    let on_disk = format!("{DISK}/");
    let relative = [&on_disk[..], "./", "/"].into_iter().find_map(|start| word.strip_prefix(start));
    let recorded = relative.map(|path| path_pattern(path.trim_end_matches('/')));
    let recorded = recorded.filter(|pattern| pattern.contains(char::is_alphabetic));
    [word.to_owned()].into_iter().chain(recorded).map(|part| format!("*{part}*")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn focus(word: &str) -> Focus {
        let system = SystemFile::parse("node.db.command = 'x'", ".").expect("the file is valid");
        Focus::new(&system, &[word.to_owned()])
    }

    #[test]
    fn each_name_of_a_fault_selects_it() {
        for (word, kind) in [
            ("restart", Kind::Restart),
            ("clean-restart", Kind::Restart),
            ("bounce", Kind::PowerLoss),
            ("clog", Kind::Cut),
            ("reset-connections", Kind::Reset),
            ("thread-holds", Kind::Hold),
        ] {
            assert_eq!(focus(word).faults(Kind::ALL), [kind], "{word}");
        }
    }

    #[test]
    fn an_absolute_path_selects_its_file() {
        for word in ["wal/log", "/disk/wal/log", "/wal/log", "./wal/log", "/disk/wal/", "/disk/wal/log-0017"] {
            assert_ne!(focus(word).of_name("file-synced wal/log-*"), 0, "{word}");
            assert_eq!(focus(word).of_name("file-synced journal"), 0, "{word}");
        }
        assert_eq!(focus("/disk/").of_name("file-synced journal"), 0);
    }
}
