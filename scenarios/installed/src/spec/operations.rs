//! The table `[workload.operations]`: operations without a model, and their lists in the steps of plans.

use std::{
    fs,
    path::{Path, PathBuf},
};

use harness::{
    event::path_matches,
    plan::{Field, Fields, Nanos, PlanError, Problem, Spot, field::quote, vocabulary::Draw},
};

use super::{settings::texts, workloads};

/// The name of the workload.
pub const NAME: &str = "operations";

/// The keys of the table.
const KEYS: [&str; 8] = ["apply", "generate", "learn", "files", "avoid", "not-atomic", "node", "timeout"];

/// Stands between the parts of an operation that `shrink` may remove one by one.
const PARTS: &str = " ; ";

/// `shrink` tries to remove single operations only from a list that is not longer than this.
const SINGLES_MAX: usize = 64;

/// The table.
#[derive(Clone, Debug)]
pub struct Table {
    /// The command that reads operations from its standard input, and carries them out.
    pub apply: String,
    pub source: Source,
    /// The patterns of the operations that random plans leave out.
    pub avoid: Vec<String>,
    /// The patterns of the operations of which a crash may leave a part.
    pub not_atomic: Vec<String>,
    /// The machine, the kind of machine or the role that gets the operations.
    pub node: Option<String>,
    /// The time after which `apply` is killed.
    pub timeout: Nanos,
}

/// The origin of the operations of random plans.
#[derive(Clone, Debug)]
pub enum Source {
    /// A command prints them. It reads the output of the command `learn`.
    Generator { generate: String, learn: Option<String> },
    /// The patterns of the files that have them.
    Files(Vec<String>),
}

impl Table {
    /// Reads the table, if the file has it. `names` are the machines, their kinds and the roles.
    pub fn read(file: &Fields<'_, '_>, names: &[String], has_state: bool) -> Result<Option<Self>, PlanError> {
        let Some(spot) = workloads::spot(file, NAME)? else { return Ok(None) };
        let fields = spot.fields("the workload `operations`")?;
        fields.only(&KEYS)?;
        let conflict = |problem: &str| Err(fields.error(Problem::Conflict(problem.to_owned())));
        let apply = fields.required("apply", Some("apply = \"redis-cli -h $NODE\""))?;
        let learn = fields.optional("learn")?;
        let files = texts(fields.spot("files"))?;
        let source = match (fields.optional("generate")?, files.is_empty()) {
            (Some(generate), true) => Source::Generator { generate, learn },
            (Some(_), false) => return conflict("operations come from `generate` or from `files`, so remove one"),
            (None, true) => return conflict("the workload needs `generate`, or `files = \"operations/*.txt\"`"),
            (None, false) if learn.is_some() => return conflict("only `generate` reads the output of `learn`"),
            (None, false) => Source::Files(files),
        };
        if !has_state {
            return conflict("nothing would check these operations; add an invariant with `property = \"survives\"`");
        }
        Ok(Some(Self {
            apply,
            source,
            avoid: texts(fields.spot("avoid"))?,
            not_atomic: texts(fields.spot("not-atomic"))?,
            node: fields.spot("node").map(|spot| spot.word("node", names).map(str::to_owned)).transpose()?,
            timeout: super::operator::period(&fields, "timeout", Nanos::secs(120))?,
        }))
    }

    /// Returns the files of operations, relative to the directory of the system file. The error is a pattern that
    /// matches none.
    pub fn files(&self, folder: &Path) -> Result<Vec<PathBuf>, &str> {
        let Source::Files(patterns) = &self.source else { return Ok(Vec::new()) };
        let mut all = Vec::new();
        for pattern in patterns {
            let mut found = vec![folder.to_owned()];
            for part in Path::new(pattern).iter() {
                found = found.iter().flat_map(|parent| children(parent, &part.to_string_lossy())).collect();
            }
            found.retain(|path| path.is_file());
            if found.is_empty() {
                return Err(pattern);
            }
            all.extend(found);
        }
        all.sort();
        all.dedup();
        Ok(all.iter().map(|path| path.strip_prefix(folder).unwrap_or(path).to_owned()).collect())
    }

    pub fn is_atomic(&self, operation: &str) -> bool {
        !self.not_atomic.iter().any(|pattern| path_matches(pattern, operation))
    }

    pub fn is_avoided(&self, operation: &str) -> bool {
        self.avoid.iter().any(|pattern| path_matches(pattern, operation))
    }
}

/// The entries of a directory whose names match. As in a shell, `*` matches no hidden file.
fn children(parent: &Path, pattern: &str) -> Vec<PathBuf> {
    if !pattern.contains('*') {
        return vec![parent.join(pattern)];
    }
    let is_meant = |name: &str| path_matches(pattern, name) && (!name.starts_with('.') || pattern.starts_with('.'));
    let entries = fs::read_dir(parent).into_iter().flatten().flatten();
    entries.filter(|entry| is_meant(&entry.file_name().to_string_lossy())).map(|entry| entry.path()).collect()
}

/// One operation, which is one line.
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

/// The operations of a step `apply`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lines(pub Vec<Line>);

impl Field for Lines {
    const UNIT: &'static str = "list of lines";

    fn read(spot: &Spot<'_, '_>) -> Result<Self, PlanError> {
        let lines = spot.items("a list of operations")?.map(|item| Line::read(&item)).collect::<Result<Vec<_>, _>>()?;
        if lines.is_empty() { Err(spot.wrong_value("the list is empty")) } else { Ok(Self(lines)) }
    }

    /// Each operation of a longer list has its own line, so that people can read and edit it.
    fn write(&self, out: &mut String) {
        let (before, after, end) = if self.0.len() > 1 { ("\n    ", ",", "\n  ]") } else { ("", "", "]") };
        out.push('[');
        for line in &self.0 {
            out.push_str(before);
            line.write(out);
            out.push_str(after);
        }
        out.push_str(end);
    }

    fn simpler(&self) -> Vec<(String, Self)> {
        let mut shorter = Vec::new();
        let mut plainer = Vec::new();
        for (at, Line(line)) in self.0.iter().enumerate().filter(|_| self.0.len() <= SINGLES_MAX) {
            let replaced = |by: Option<Line>| Self([&self.0[..at], by.as_slice(), &self.0[at + 1..]].concat());
            shorter.extend((self.0.len() > 1).then(|| (format!("without operation {}", at + 1), replaced(None))));
            let parts: Vec<&str> = line.split(PARTS).collect();
            for part in (0..parts.len()).filter(|_| (2..=SINGLES_MAX).contains(&parts.len())) {
                let rest = Line([&parts[..part], &parts[part + 1..]].concat().join(PARTS));
                plainer.push((format!("without part {} of operation {}", part + 1, at + 1), replaced(Some(rest))));
            }
        }
        [shorter, plainer].concat()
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
