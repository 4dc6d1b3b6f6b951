//! Loads the operations for a plan, if the system file has a `[workload.operations]` table.
//!
//! An operation is a line of text, such as `SET a 1`, that the run passes to the table's `apply` command. The lines
//! come from the table's `generate` command or from its `files`. `survival` turns them into steps.

use std::{io, path::Path, sync::OnceLock};

use harness::{Plan, Seed, evidence::Row, plan::vocabulary::HAND_WRITTEN};

use crate::{
    run::{RunError, generator},
    spec::{
        Installed, SystemFile,
        operations::{Line, OperationSource, OperationsTable},
        secrets::Mask,
        terms::{ObligationKind, UnmetReason},
    },
};

/// The maximum number of `[workload.operations]` lines in one plan. They are part of its steps, so every copy of the
/// plan contains them.
const COUNT_MAX: usize = 20_000;

/// The maximum size of the file or command output from which one plan takes its `[workload.operations]` lines.
const BYTES_MAX: usize = 4 << 20;

/// The reason why the operations for a plan could not be loaded. `origin` is the path of a file, or a phrase that
/// refers to the output of the `generate` command.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// Running the `learn` or `generate` command in its isolated process failed.
    #[error("{0}")]
    Command(#[source] RunError),
    #[error("`{pattern}` in `files` matches no file; it begins at the folder of the system file")]
    NoMatchingFile { pattern: String },
    #[error("cannot read {origin}: {source}")]
    Unreadable { origin: String, source: io::Error },
    #[error("{origin} has more than {COUNT_MAX} operations or {} MiB; give each plan fewer", BYTES_MAX >> 20)]
    TooLarge { origin: String },
    #[error("{origin}:{line}: the file is not valid UTF-8; save it as UTF-8")]
    InvalidUtf8 { origin: String, line: usize },
    #[error("{origin}:{line}: the line has a zero byte; write operations as text in UTF-8")]
    ZeroByte { origin: String, line: usize },
    #[error("{origin} has no operation; write one a line")]
    Empty { origin: String },
    #[error("{origin} has only operations that `avoid` names")]
    AllAvoided { origin: String },
    #[error("{origin} contains a secret that is not a variable, and plans would show it; let `apply` add it")]
    ContainsSecret { origin: String },
}

/// Loads the `[workload.operations]` lines for the plans of one system file.
#[derive(Default)]
pub struct OperationLoader {
    /// The cached output of the `learn` command, which runs only once and is the input for every `generate` command.
    learned: OnceLock<generator::Output>,
}

impl OperationLoader {
    /// Returns the operations (lines of text) for one plan, and the rows for its run's evidence that say which of the
    /// table's `files` it uses.
    ///
    /// `system_file` is the file as the user wrote it, and `plan_system` has the values that the plan picked from its
    /// lists. `root` seeds the `generate` command, and `plan_number` cycles through the files.
    pub fn load(
        &self,
        table: &OperationsTable,
        system_file: &SystemFile,
        plan_system: &SystemFile,
        root: Seed,
        plan_number: u64,
    ) -> Result<(Vec<Line>, Vec<Row>), LoadError> {
        let mut evidence = Vec::new();
        let (origin, text) = match &table.source {
            OperationSource::Generator { learn, .. } => {
                let text = self.run_generator(learn.is_some(), system_file, plan_system, root)?;
                ("the output of `generate`".to_owned(), text)
            }
            OperationSource::Files(_) => {
                let directory = Path::new(&system_file.directory);
                let no_match = |pattern: &str| LoadError::NoMatchingFile { pattern: pattern.to_owned() };
                let files = table.files(directory).map_err(no_match)?;
                let selected = &files[(plan_number % files.len() as u64) as usize];

                // A pass counts only if each file was used in some run. For a single file, it is enough that the
                // workload ran at all, which is checked elsewhere.
                if files.len() > 1 {
                    evidence.extend(files.iter().map(|file| file_usage_row(file, file == selected)));
                }

                let path = directory.join(selected);
                (path.display().to_string(), read_text_file(&path)?)
            }
        };

        let mask = Mask::for_system(system_file);
        let text = mask.with_references(&text);
        if mask.has_secret(&text) {
            return Err(LoadError::ContainsSecret { origin });
        }
        Ok((parse_operations(origin, &text, table)?, evidence))
    }

    /// Runs the `generate` command for one plan, and returns its output. The first call also runs the `learn` command,
    /// if there is one, with the first value of each list in the system file.
    fn run_generator(
        &self,
        has_learn_command: bool,
        system_file: &SystemFile,
        plan_system: &SystemFile,
        root: Seed,
    ) -> Result<String, LoadError> {
        let learned = self.learned.get_or_init(|| {
            if has_learn_command {
                generator::learn(&Plan::<Installed>::new(HAND_WRITTEN, 0, system_file.with_picked_values(|_| 0)))
            } else {
                Ok(String::new())
            }
        });
        let learned = learned.as_ref().map_err(|error| LoadError::Command(error.clone()))?;

        // The seed has only 31 bits, so that a shell script can do arithmetic with it.
        let seed = root.split("operations").value() >> 33;
        let plan = Plan::<Installed>::new(HAND_WRITTEN, seed, plan_system.clone());
        generator::generate(&plan, learned).map_err(LoadError::Command)
    }
}

/// Returns the evidence row that says whether a plan takes its operations from `file`. Across all runs, these rows show
/// which files were never used.
fn file_usage_row(file: &Path, is_used: bool) -> Row {
    let term = ObligationKind::Input.with(&[&file.to_string_lossy()]);
    if is_used { Row::Met(term) } else { Row::Lacking(term, UnmetReason::NotDrawn.into()) }
}

/// Reads a file of operations. Fails if it is not valid UTF-8, or larger than [`BYTES_MAX`].
fn read_text_file(path: &Path) -> Result<String, LoadError> {
    let origin = path.display().to_string();
    text_files::read_at_most(path, BYTES_MAX as u64).map_err(|error| match error {
        text_files::Error::Io(source) => LoadError::Unreadable { origin, source },
        text_files::Error::TooLarge => LoadError::TooLarge { origin },
        text_files::Error::NotUtf8 { line } => LoadError::InvalidUtf8 { origin, line },
    })
}

/// Splits `text` into operations, one per line. It skips empty lines, `#` comments, and the operations that match the
/// table's `avoid` patterns. Fails if none are left. `origin` names the text in errors.
fn parse_operations(origin: String, text: &str, table: &OperationsTable) -> Result<Vec<Line>, LoadError> {
    let text = text.trim_start_matches(text_files::is_special_space).replace("\r\n", "\n");
    let numbered = (1..).zip(text.split(['\n', '\r']).map(str::trim));
    let lines: Vec<(usize, &str)> = numbered.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')).collect();

    if lines.len() > COUNT_MAX || text.len() > BYTES_MAX {
        return Err(LoadError::TooLarge { origin });
    }
    if let Some((number, _)) = lines.iter().find(|(_, line)| line.contains('\0')) {
        return Err(LoadError::ZeroByte { origin, line: *number });
    }
    if lines.is_empty() {
        return Err(LoadError::Empty { origin });
    }

    let allowed = lines.into_iter().filter(|(_, line)| !table.is_avoided(line));
    let operations: Vec<Line> = allowed.map(|(_, line)| Line(line.to_owned())).collect();
    if operations.is_empty() {
        return Err(LoadError::AllAvoided { origin });
    }
    Ok(operations)
}
