//! The cause of a failure as data: what the failing run suggests, and what experiments confirmed.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A fault, and the place in the program that it hit. Failures with the same confirmed cause count as one bug.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Cause {
    /// The kind of step, such as `kill`.
    pub fault: String,
    /// The kind of machine that the step hit.
    pub machine: String,
    /// The file or function.
    #[serde(flatten)]
    pub place: Place,
}

/// The place at which a fault does its damage.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Place {
    /// A file that the fault affected.
    File {
        /// Its path, with `*` for each word that contains a digit.
        file: String,
        /// The fault's effect, such as `lost rename`. Corpora store this text, so it must not change.
        effect: String,
    },
    /// The function that the fault interrupted, or in which the program crashed.
    Function {
        /// Its name.
        function: String,
    },
}

/// A fault that affected files in a failing run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileDamage {
    /// The zero-based index of the step.
    pub step: usize,
    /// The cause that this would be, if one of the files stands out.
    pub cause: Option<Cause>,
    /// Whether the run gives any reason to suspect this fault.
    pub is_suspect: bool,
    /// Whether more than the time and the machine connect the fault with the failure.
    pub has_direct_clue: bool,
    /// Whether a power loss undid changes to a file.
    pub has_lost_data: bool,
    /// The pattern of the likeliest file, if a power loss took away all of it.
    pub lost_file: Option<String>,
    /// The zero-based index of the later restart after which the damage first showed.
    pub revealing_step: Option<usize>,
    /// The report lines with the step, its files, and the warnings about them.
    pub lines: Vec<String>,
}

/// The step without which one rerun of a failure passes. Only a [`Proof`] rules out chance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuiltyStep {
    /// The zero-based index of the step in the original plan.
    pub step: usize,
    /// The zero-based index of the later step that makes the damage visible.
    pub revealing_step: Option<usize>,
    /// The cause by which to group the failure, if the experiments also confirmed a file or a function.
    pub cause: Option<Cause>,
    /// The report lines that replace the guess.
    pub lines: Vec<String>,
}

/// The result of comparing fresh seeds with and without each step of a failing plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proof {
    /// Whether the failure needs its [`GuiltyStep`].
    pub has_guilty_step: bool,
    /// The report lines of the other steps that it needs.
    pub other_steps: Vec<String>,
    /// Whether those are steps of the cut plan.
    pub is_about_cut: bool,
    /// The report line with the numbers of seeds. It is empty if no step is confirmed.
    pub counts: String,
    /// The report line that says why a step is not confirmed. It may be empty.
    pub remark: String,
}

impl FileDamage {
    /// Returns the texts that may contain a program's output.
    pub(crate) fn texts_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let name = self.cause.as_mut().map(|cause| match &mut cause.place {
            Place::File { file: name, .. } | Place::Function { function: name } => name,
        });
        self.lines.iter_mut().chain(name).chain(&mut self.lost_file)
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { fault, machine, place } = self;
        match place {
            Place::File { file, effect } => write!(f, "{fault} on {machine}, {effect} of `{file}`"),
            Place::Function { function } => write!(f, "{fault} on {machine}, in `{function}`"),
        }
    }
}
