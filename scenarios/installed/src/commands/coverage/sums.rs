//! Adds up the functions that runs have reached, and sorts them into packages.

use std::collections::{BTreeMap, BTreeSet};

use harness::system::Unplanned;
use serde::Serialize;

use super::texts;
use crate::{
    run::counts::{self, Covered, FileId, Function},
    spec::Installed,
};

/// The command ends if its first runs, up to this number, all have no verdict.
const VOID_MAX: usize = 3;

/// The runs so far.
#[derive(Default)]
pub struct Sums {
    files: BTreeMap<FileId, Vec<Function>>,
    /// For each address, the position of the first function with its name and source.
    positions: BTreeMap<FileId, BTreeMap<u64, usize>>,
    /// The number of runs that have reached each function, by its position in `files`.
    reached: BTreeMap<FileId, BTreeMap<usize, u64>>,
    left_out: BTreeSet<String>,
    runs: u64,
    failed: Vec<String>,
    void: Vec<(String, String)>,
}

/// The result, which is also the JSON of the command.
#[derive(Serialize)]
pub struct Report {
    pub runs: u64,
    /// The runs that a checker has ended, and those without a verdict, with the reason. They count up to their end.
    pub failed: Vec<String>,
    pub void: Vec<(String, String)>,
    pub programs: Vec<Program>,
    /// The paths of the programs and libraries that the nodes have run, and that the report does not cover.
    pub left_out: Vec<String>,
}

/// A program or a library.
#[derive(Serialize)]
pub struct Program {
    pub path: String,
    /// The numbers of functions that are left out because they have no name (`unnamed`), or were inlined somewhere
    /// (`inlined`).
    pub unnamed: usize,
    pub inlined: usize,
    /// The number of functions that are left out as parts of the runtime or of the standard library.
    pub runtime: usize,
    /// The names of the inlined functions, and of those of the runtime, each with its package.
    #[serde(skip)]
    pub inlined_names: BTreeSet<(String, String)>,
    #[serde(skip)]
    pub runtime_names: BTreeSet<(String, String)>,
    /// The packages of the program. Its own come before its dependencies.
    pub packages: Vec<Package>,
}

#[derive(Serialize)]
pub struct Package {
    pub name: String,
    /// Whether the package belongs to the program itself, and is not a dependency.
    pub own: bool,
    pub functions: Vec<Reached>,
}

/// All functions of one name and source, such as the instances of a generic one.
#[derive(Serialize)]
pub struct Reached {
    pub name: String,
    /// The file and the line.
    pub source: Option<(String, u32)>,
    /// The number of runs that have entered the function.
    pub runs: u64,
}

/// The reason why some runs give no report.
#[derive(Debug, thiserror::Error)]
pub enum NoReport {
    #[error("no run has a verdict; {run}: {why}")]
    Void { run: String, why: String },
    #[error(
        "--library: no node has loaded a file whose name matches `{pattern}`; {}",
        if .pattern.ends_with('*') { "`ldd` shows the libraries of a program" } else { "end it with `*`" }
    )]
    UnknownLibrary { pattern: String },
    #[error("{}", Vec::from_iter([counts::NO_CODE.to_owned()].into_iter().chain(texts::left_out(.left_out))).join("\n"))]
    NoCode { left_out: Vec<String> },
    #[error(
        "no function of the programs has a name; build them without stripping, or put the symbols of a separate debug \
         file back with `eu-unstrip`"
    )]
    NoNames,
}

impl Sums {
    pub fn known(&self) -> BTreeSet<FileId> {
        self.files.keys().cloned().collect()
    }

    pub fn is_hopeless(&self) -> bool {
        self.void.len() >= VOID_MAX && self.void.len() as u64 == self.runs
    }

    /// Adds a run, or the reason why it has no plan.
    pub fn add(&mut self, run: &str, covered: Result<Covered, Box<Unplanned<Installed>>>) {
        self.runs += 1;
        let covered = match covered {
            Ok(covered) => covered,
            Err(unplanned) => {
                return self.void.push((run.to_owned(), format!("a recording run failed: {}", unplanned.why)));
            }
        };
        for (file, mut all) in covered.described {
            let is_same = |one: &Function, other: &Function| one.name == other.name && one.source == other.source;
            all.sort_by(|one, other| (&one.name, &one.source).cmp(&(&other.name, &other.source)));
            let groups = all.chunk_by(is_same).enumerate();
            let positions = groups.flat_map(|(position, group)| group.iter().map(move |it| (it.address, position)));
            self.positions.insert(file.clone(), positions.collect());
            all.dedup_by(|one, other| is_same(one, other));
            self.files.insert(file, all);
        }
        let all = covered.reached.iter().flat_map(|(file, all)| all.iter().map(move |address| (file, address)));
        let all = all.filter_map(|(file, address)| Some((file, *self.positions.get(file)?.get(address)?)));
        for (file, position) in all.collect::<BTreeSet<_>>() {
            *self.reached.entry(file.clone()).or_default().entry(position).or_default() += 1;
        }
        self.left_out.extend(covered.left_out);
        self.failed.extend(covered.has_failed.then(|| run.to_owned()));
        self.void.extend(covered.problem.map(|problem| (run.to_owned(), problem)));
    }

    /// The report, or the reason why there is none. `libraries` are the patterns of `--library`.
    pub fn report(mut self, libraries: &[String]) -> Result<Report, NoReport> {
        self.failed.sort();
        self.void.sort();
        if let Some((run, why)) = self.void.first().filter(|_| self.void.len() as u64 == self.runs) {
            return Err(NoReport::Void { run: run.clone(), why: why.clone() });
        }
        let names = || self.files.keys().map(|(path, _)| path.rsplit('/').next().unwrap_or(path));
        if let Some(pattern) = libraries.iter().find(|it| !names().any(|name| functions::matches(it, name))) {
            return Err(NoReport::UnknownLibrary { pattern: pattern.clone() });
        }
        let is_covered = |path: &String| self.files.keys().any(|(covered, _)| covered == path);
        let left_out: Vec<String> = self.left_out.into_iter().filter(|path| !is_covered(path)).collect();
        if self.files.is_empty() {
            return Err(NoReport::NoCode { left_out });
        }
        if !self.files.values().flatten().any(|function| function.is_named && !function.is_of_runtime) {
            return Err(NoReport::NoNames);
        }
        let program = |(file, all): (FileId, _)| program(&self.reached.remove(&file).unwrap_or_default(), file.0, all);
        Ok(Report {
            runs: self.runs,
            failed: self.failed,
            void: self.void,
            left_out,
            programs: self.files.into_iter().map(program).collect(),
        })
    }
}

fn program(reached: &BTreeMap<usize, u64>, path: String, all: Vec<Function>) -> Program {
    let mut all: Vec<_> = all.into_iter().enumerate().collect();
    let mut take = |is_taken: fn(&Function) -> bool| -> Vec<(String, String)> {
        all.extract_if(.., |(_, function)| is_taken(function)).map(|(_, it)| (it.package, it.name)).collect()
    };
    let runtime = take(|it| it.is_of_runtime);
    let unnamed = take(|it| !it.is_named);
    let inlined = take(|it| it.is_inlined);
    let mut packages = BTreeMap::<(bool, String), Vec<Reached>>::new();
    for (position, Function { name, package, source, is_own, .. }) in all {
        let runs = reached.get(&position).copied().unwrap_or(0);
        packages.entry((!is_own, package)).or_default().push(Reached { name, source, runs });
    }
    let package = |((is_foreign, name), functions): ((bool, _), _)| Package { name, own: !is_foreign, functions };
    Program {
        path,
        unnamed: unnamed.len(),
        inlined: inlined.len(),
        runtime: runtime.len(),
        inlined_names: inlined.into_iter().collect(),
        runtime_names: runtime.into_iter().collect(),
        packages: packages.into_iter().map(package).collect(),
    }
}

impl Package {
    pub fn missed(&self) -> impl Iterator<Item = &Reached> {
        self.functions.iter().filter(|function| function.runs == 0)
    }

    /// The number of functions that were reached.
    pub fn reached(&self) -> usize {
        self.functions.len() - self.missed().count()
    }
}

impl Program {
    /// Returns a sentence that says how many functions of the program were reached, and how many are left out.
    pub fn sentence(&self) -> String {
        let sum = |own: bool| {
            let packages = self.packages.iter().filter(|package| package.own == own);
            packages
                .fold((0, 0), |(reached, all), package| (reached + package.reached(), all + package.functions.len()))
        };
        let ((reached, all), (of_others, all_of_others)) = (sum(true), sum(false));
        let has_sources =
            self.packages.iter().filter(|it| it.own).flat_map(|it| &it.functions).any(|it| it.source.is_some());
        let parts = [
            (all > 0 || self.unnamed == 0).then(|| format!("{reached} of {all} functions reached")),
            (all_of_others > 0).then(|| format!("{of_others} of {all_of_others} in dependencies")),
            (self.inlined > 0).then(|| format!("{} inlined ones left out", self.inlined)),
            (self.unnamed > 0).then(|| format!("{} without a name left out", self.unnamed)),
            (self.runtime > 0).then(|| format!("{} of the language's runtime left out", self.runtime)),
            (all > 0 && !has_sources).then(|| "without debug information, inlined calls go unseen".to_owned()),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
    }
}
