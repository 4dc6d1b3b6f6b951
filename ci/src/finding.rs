//! A violation of a source rule: its location, the problem and how to fix it.

use std::fmt;

use crate::workspace::File;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// Relative to the workspace.
    path: String,
    /// From 1.
    pub line: usize,
    pub problem: String,
    remedy: String,
}

impl Finding {
    pub fn new(file: &File, line: usize, problem: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { path: file.path.clone(), line, problem: problem.into(), remedy: remedy.into() }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}: {}\n    remedy: {}", self.path, self.line, self.problem, self.remedy)
    }
}
