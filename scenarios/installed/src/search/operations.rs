//! Gets the operations of a plan from the generator of the system file, or from its files.

use std::{
    fs,
    io::{self, Read as _},
    path::Path,
    sync::OnceLock,
};

use harness::{Plan, Seed, evidence::Row, plan::vocabulary::HAND_WRITTEN};

use crate::{
    run::{RunError, generator},
    spec::{
        Installed, SystemFile,
        operations::{Line, Source, Table},
        secrets::Mask,
        terms::{Sort, Why},
    },
};

/// The most operations of a plan, and the most bytes of them. Each copy of the plan has them all.
const COUNT_MAX: usize = 20_000;
const BYTES_MAX: usize = 4 << 20;

/// The reason why a plan has no operations. `origin` is the name of a file, or stands for the output of `generate`.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The isolated process of `learn` or `generate` has answered with this message.
    #[error("{0}")]
    Command(RunError),
    #[error("`{pattern}` in `files` matches no file; it begins at the folder of the system file")]
    NoFile { pattern: String },
    #[error("cannot read {origin}: {source}")]
    Unreadable { origin: String, source: io::Error },
    #[error("{origin} has more than {COUNT_MAX} operations or {} MiB; give each plan fewer", BYTES_MAX >> 20)]
    TooMany { origin: String },
    #[error("{origin}:{line}: the file is not valid UTF-8; save it as UTF-8")]
    NotText { origin: String, line: usize },
    #[error("{origin}:{line}: the line has a zero byte; write operations as text in UTF-8")]
    ZeroByte { origin: String, line: usize },
    #[error("{origin} has no operation; write one a line")]
    Empty { origin: String },
    #[error("{origin} has only operations that `avoid` names")]
    AllAvoided { origin: String },
    #[error("{origin} contains a secret that is not a variable, and plans would show it; let `apply` add it")]
    Secret { origin: String },
}

/// The source of the operations of one system file.
#[derive(Default)]
pub struct Operations {
    /// The output of `learn`.
    learned: OnceLock<generator::Output>,
}

impl Operations {
    /// Returns the operations of the plan with this number. `file` is the system file, and `drawn` has the choices of
    /// the plan. Also returns the evidence for the files of operations.
    pub fn of(
        &self,
        table: &Table,
        file: &SystemFile,
        drawn: &SystemFile,
        root: Seed,
        number: u64,
    ) -> Result<(Vec<Line>, Vec<Row>), Error> {
        let mut evidence = Vec::new();
        let (origin, text) = match &table.source {
            Source::Generator { learn, .. } => {
                let learn = || match learn {
                    Some(_) => generator::learn(&Plan::<Installed>::new(HAND_WRITTEN, 0, file.chosen(|_| 0))),
                    None => Ok(String::new()),
                };
                let learned = self.learned.get_or_init(learn).as_ref().map_err(|why| Error::Command(why.clone()))?;
                // A shell can compute with a seed of 31 bits.
                let plan = Plan::<Installed>::new(HAND_WRITTEN, root.split("operations").value() >> 33, drawn.clone());
                ("the output of `generate`".to_owned(), generator::generate(&plan, learned).map_err(Error::Command)?)
            }
            Source::Files(_) => {
                let folder = Path::new(&file.folder);
                let all = table.files(folder).map_err(|pattern| Error::NoFile { pattern: pattern.to_owned() })?;
                let own = &all[(number % all.len() as u64) as usize];
                // The obligation of the workload stands for a single file.
                for name in all.iter().filter(|_| all.len() > 1) {
                    let term = Sort::Input.with(&[&name.to_string_lossy()]);
                    evidence.push(if name == own { Row::Met(term) } else { Row::Lacking(term, Why::NotDrawn.into()) });
                }
                let path = folder.join(own);
                (path.display().to_string(), read(&path)?)
            }
        };
        let mask = Mask::of(file);
        let text = mask.with_references(&text);
        if mask.has_secret(&text) {
            return Err(Error::Secret { origin });
        }
        Ok((lines(origin, &text, table)?, evidence))
    }
}

fn read(path: &Path) -> Result<String, Error> {
    let origin = path.display().to_string();
    let mut bytes = Vec::new();
    match fs::File::open(path).and_then(|file| file.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes)) {
        Err(source) => Err(Error::Unreadable { origin, source }),
        Ok(length) if length > BYTES_MAX => Err(Error::TooMany { origin }),
        Ok(_) => String::from_utf8(bytes).map_err(|error| {
            let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
            Error::NotText { origin, line: 1 + valid.iter().filter(|byte| **byte == b'\n').count() }
        }),
    }
}

/// Returns the operations in a text, without comments and empty lines.
fn lines(origin: String, text: &str, table: &Table) -> Result<Vec<Line>, Error> {
    let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
    let all = (1..).zip(text.split(['\n', '\r']).map(str::trim));
    let all: Vec<(usize, &str)> = all.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')).collect();
    if all.len() > COUNT_MAX || text.len() > BYTES_MAX {
        return Err(Error::TooMany { origin });
    }
    if let Some((line, _)) = all.iter().find(|(_, line)| line.contains('\0')) {
        return Err(Error::ZeroByte { origin, line: *line });
    }
    let kept = all.iter().filter(|(_, line)| !table.is_avoided(line)).map(|(_, line)| Line((*line).to_owned()));
    match kept.collect::<Vec<_>>() {
        _ if all.is_empty() => Err(Error::Empty { origin }),
        kept if kept.is_empty() => Err(Error::AllAvoided { origin }),
        kept => Ok(kept),
    }
}
