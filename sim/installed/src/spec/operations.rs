//! The `[workload.operations]` table, and the operations in the steps of a plan.
//!
//! An operation is a line of text, such as `SET a 1`, that the user's `apply` command executes. Reenact has no model of
//! what it does. It only checks that the resulting state, as printed by an invariant with `survives`, outlives faults.

use std::{
    fs,
    path::{Path, PathBuf},
};

use harness::{
    event::path_matches,
    plan::{Field, Fields, Nanos, PlanError, Problem, Spot, field::quote, vocabulary::Draw},
};

use super::{operator::read_duration, settings::read_patterns, workloads};

/// The name of this workload, which is also the key of its table under `[workload]`.
pub const NAME: &str = "operations";

/// The keys that `[workload.operations]` may contain.
const KEYS: [&str; 8] = ["apply", "generate", "learn", "files", "avoid", "not-atomic", "node", "timeout"];

/// Separates the parts of a compound operation, such as `SET a 1 ; SET b 2`. `shrink` may remove the parts
/// individually.
const PART_SEPARATOR: &str = " ; ";

/// `shrink` removes items one at a time only from a list of at most this many operations, or from an operation with at
/// most this many parts.
const SHRINK_ITEMS_MAX: usize = 64;

/// The `[workload.operations]` table, which says where operations come from and how to execute them.
#[derive(Clone, Debug)]
pub struct OperationsTable {
    /// The command that reads operations from its standard input, one per line, and executes them.
    pub apply: String,
    pub source: OperationSource,
    /// Patterns for the operations that random plans must not use.
    pub avoid: Vec<String>,
    /// Patterns for the operations that a crash may leave partly applied.
    pub not_atomic: Vec<String>,
    /// The machine, node table or role to send the operations to. By default, it is the first machine that stores data.
    pub node: Option<String>,
    /// The time after which `apply` is killed.
    pub timeout: Nanos,
}

/// Where random plans get the operations for `[workload.operations]` from.
#[derive(Clone, Debug)]
pub enum OperationSource {
    /// The `generate` command prints them. It can read the output of `learn`, which runs once against the live system.
    Generator { generate: String, learn: Option<String> },
    /// They come from the files that match these patterns, one operation per line.
    Files(Vec<String>),
}

impl OperationsTable {
    /// Parses `[workload.operations]`, if the file has it.
    ///
    /// `targets` lists the machines, node tables and roles that its `node` key may name. `has_state` says whether the
    /// file has an invariant with `survives`, without which nothing would check the operations.
    pub fn read(file: &Fields<'_, '_>, targets: &[String], has_state: bool) -> Result<Option<Self>, PlanError> {
        let Some(spot) = workloads::spot(file, NAME)? else { return Ok(None) };
        let fields = spot.fields("the workload `operations`")?;
        fields.only(&KEYS)?;

        let conflict = |problem: &str| Err(fields.error(Problem::Conflict(problem.to_owned())));
        let apply = fields.required("apply", Some("apply = \"redis-cli -h $NODE\""))?;
        let learn = fields.optional("learn")?;
        let files = read_patterns(fields.spot("files"))?;
        let source = match (fields.optional("generate")?, files.is_empty()) {
            (Some(generate), true) => OperationSource::Generator { generate, learn },
            (Some(_), false) => return conflict("operations come from `generate` or from `files`, so remove one"),
            (None, true) => return conflict("the workload needs `generate`, or `files = \"operations/*.txt\"`"),
            (None, false) if learn.is_some() => return conflict("only `generate` reads the output of `learn`"),
            (None, false) => OperationSource::Files(files),
        };
        if !has_state {
            return conflict("nothing would check these operations; add an invariant with `property = \"survives\"`");
        }

        Ok(Some(Self {
            apply,
            source,
            avoid: read_patterns(fields.spot("avoid"))?,
            not_atomic: read_patterns(fields.spot("not-atomic"))?,
            node: fields.spot("node").map(|spot| spot.word("node", targets).map(str::to_owned)).transpose()?,
            timeout: read_duration(&fields, "timeout", Nanos::secs(120))?,
        }))
    }

    /// Returns the files that match the `files` patterns, sorted and relative to `directory`, which contains the system
    /// file. The list is empty if a generator supplies the operations. The error is the first pattern that matches no
    /// file.
    pub fn files(&self, directory: &Path) -> Result<Vec<PathBuf>, &str> {
        let OperationSource::Files(patterns) = &self.source else { return Ok(Vec::new()) };
        let mut files = Vec::new();
        for pattern in patterns {
            let mut matches = vec![directory.to_owned()];
            for component in Path::new(pattern).iter() {
                let component = component.to_string_lossy();
                matches = matches.iter().flat_map(|parent| matching_children(parent, &component)).collect();
            }
            matches.retain(|path| path.is_file());
            if matches.is_empty() {
                return Err(pattern);
            }
            files.extend(matches);
        }
        files.sort();
        files.dedup();
        Ok(files.iter().map(|path| path.strip_prefix(directory).unwrap_or(path).to_owned()).collect())
    }

    /// Whether a crash must leave this operation either fully applied or not at all. That is so unless `not-atomic`
    /// matches it.
    pub fn is_atomic(&self, operation: &str) -> bool {
        !self.not_atomic.iter().any(|pattern| path_matches(pattern, operation))
    }

    /// Whether `avoid` matches this operation, so that random plans must not use it.
    pub fn is_avoided(&self, operation: &str) -> bool {
        self.avoid.iter().any(|pattern| path_matches(pattern, operation))
    }
}

/// Returns the paths in the directory `parent` that match `pattern`, one component of a glob. As in a shell, a hidden
/// file matches only if the pattern starts with a dot. A component without `*` is returned whether or not it exists.
fn matching_children(parent: &Path, pattern: &str) -> Vec<PathBuf> {
    if !pattern.contains('*') {
        return vec![parent.join(pattern)];
    }
    let is_match = |name: &str| path_matches(pattern, name) && (!name.starts_with('.') || pattern.starts_with('.'));
    let entries = fs::read_dir(parent).into_iter().flatten().flatten();
    entries.filter(|entry| is_match(&entry.file_name().to_string_lossy())).map(|entry| entry.path()).collect()
}

/// One operation in a plan step: a line of text for the `apply` command, such as `SET a 1`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line(pub String);

impl Field for Line {
    const UNIT: &'static str = "line";

    fn read(spot: &Spot<'_, '_>) -> Result<Self, PlanError> {
        match spot.text("an operation in quotes")? {
            text if text.trim().is_empty() || text.contains(['\n', '\r', '\0']) => {
                Err(spot.wrong_value("an operation is one line of text"))
            }
            text => Ok(Self(text.to_owned())),
        }
    }

    fn write(&self, out: &mut String) {
        quote(&self.0, out);
    }

    fn draw(draw: &mut Draw<'_>) -> Self {
        Self(format!("set{}", String::draw(draw).replace('\n', " ")))
    }
}

/// The operations of an `apply` step, in order. The parser rejects an empty list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lines(pub Vec<Line>);

impl Field for Lines {
    const UNIT: &'static str = "list of lines";

    fn read(spot: &Spot<'_, '_>) -> Result<Self, PlanError> {
        let lines = spot.items("a list of operations")?.map(|item| Line::read(&item)).collect::<Result<Vec<_>, _>>()?;
        if lines.is_empty() { Err(spot.wrong_value("the list is empty")) } else { Ok(Self(lines)) }
    }

    /// If there are several operations, writes each on its own line, so that people can read and edit them.
    fn write(&self, out: &mut String) {
        let (line_prefix, line_suffix, list_end) =
            if self.0.len() > 1 { ("\n    ", ",", "\n  ]") } else { ("", "", "]") };
        out.push('[');
        for line in &self.0 {
            out.push_str(line_prefix);
            line.write(out);
            out.push_str(line_suffix);
        }
        out.push_str(list_end);
    }

    /// Returns the smaller lists that `shrink` tries, each with a description: first the lists without one operation,
    /// and then those in which one operation lacks one of its parts.
    fn simpler(&self) -> Vec<(String, Self)> {
        let operations = &self.0;
        if operations.len() > SHRINK_ITEMS_MAX {
            return Vec::new();
        }

        let mut candidates = Vec::new();
        if operations.len() > 1 {
            for index in 0..operations.len() {
                let mut remaining = operations.clone();
                remaining.remove(index);
                candidates.push((format!("without operation {}", index + 1), Self(remaining)));
            }
        }

        for (index, Line(operation)) in operations.iter().enumerate() {
            let parts: Vec<&str> = operation.split(PART_SEPARATOR).collect();
            if !(2..=SHRINK_ITEMS_MAX).contains(&parts.len()) {
                continue;
            }
            for part in 0..parts.len() {
                let mut edited = operations.clone();
                edited[index] = Line([&parts[..part], &parts[part + 1..]].concat().join(PART_SEPARATOR));
                candidates.push((format!("without part {} of operation {}", part + 1, index + 1), Self(edited)));
            }
        }
        candidates
    }

    fn draw(draw: &mut Draw<'_>) -> Self {
        Self((0..draw.stream.range(1..=3)).map(|_| Line::draw(draw)).collect())
    }
}

#[cfg(test)]
mod tests {
    use crate::spec::SystemFile;

    #[test]
    fn a_table_that_could_not_work_is_refused() {
        let state = "[invariant.state]\ncommand = 'dump'\nholds = 'survives'\n";
        for (keys, invariant, message) in [
            ("files = 'a'", state, "needs `apply`"),
            ("apply = 'sh'", state, "needs `generate`, or `files"),
            ("apply = 'sh'\nfiles = 'a'\ngenerate = 'g'", state, "remove one"),
            ("apply = 'sh'\nfiles = 'a'\nlearn = 'l'", state, "only `generate` reads"),
            ("apply = 'sh'\nfiles = 'a'\nnode = 'bd'", state, "unknown node `bd`"),
            ("apply = 'sh'\nfiles = 'a'\navoid = ['']", state, "matches everything"),
            ("apply = 'sh'\nfiles = 'a'", "", "nothing would check"),
            ("apply = 'sh'\nfiles = 'a'", "[invariant.a]\ncommand = 'x'\nignore = 'a*'", "only `survives` compares"),
        ] {
            let text = format!("[node.db]\ncommand = 'x'\n[workload.operations]\n{keys}\n{invariant}");
            let error = SystemFile::parse(&text, ".").expect_err("the file has an error").to_string();
            assert!(error.contains(message), "{keys}: {error}");
        }
    }
}
