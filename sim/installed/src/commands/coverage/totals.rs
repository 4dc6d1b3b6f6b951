//! Adds up which functions the runs of `coverage` reached, and builds the [`Report`], grouped by program and package.
//!
//! The report has these limits:
//!
//! * Without line tables, functions with the same name count as one.
//! * In a C or C++ program, a static library counts as the program's own code.
//! * A program in a `bin` directory is left out as a tool if it has the name of a common one, such as `node`.

use std::collections::{BTreeMap, BTreeSet};

use harness::system::Unplanned;
use serde::Serialize;

use super::text;
use crate::{
    run::counts::{self, FileId, FunctionInfo, RunCoverage},
    spec::Installed,
};

/// `coverage` gives up once this many runs have finished and none of them produced a verdict.
const INCONCLUSIVE_RUNS_MAX: usize = 3;

/// The function coverage of the runs that have finished so far.
#[derive(Default)]
pub struct Totals {
    /// The functions in each program or library. Those with the same name and source location, such as the instances of
    /// a generic function, share one element.
    functions: BTreeMap<FileId, Vec<FunctionInfo>>,
    /// For each file, maps the address of a function to its index in `functions`.
    index_by_address: BTreeMap<FileId, BTreeMap<u64, usize>>,
    /// For each file, maps an index in `functions` to the number of runs that entered that function.
    run_counts: BTreeMap<FileId, BTreeMap<usize, u64>>,
    /// The paths of the programs and libraries that the nodes ran without breakpoints.
    uncovered_paths: BTreeSet<String>,
    /// The number of finished runs, including failed and inconclusive ones.
    runs: u64,
    /// The names of the runs that ended early with a failure, such as `faults seed 3`.
    failed_runs: Vec<String>,
    pub has_new_failure: bool,
    /// The name of each run that produced no verdict, and the reason.
    inconclusive_runs: Vec<(String, String)>,
}

/// The result of `coverage`. It is also the `--json` output, so the field names must not change.
#[derive(Serialize)]
pub struct Report {
    /// The number of runs. Failed and inconclusive runs count too, with the functions that they reached before ending.
    pub runs: u64,
    /// The names of the runs that ended early with a failure, such as `faults seed 3`.
    pub failed: Vec<String>,
    /// The name of each run that produced no verdict, and the reason.
    pub void: Vec<(String, String)>,
    pub programs: Vec<Program>,
    /// The paths of the programs and libraries that the nodes ran, but that the report does not cover.
    pub left_out: Vec<String>,
}

/// The function coverage of one executable or shared library.
#[derive(Serialize)]
pub struct Program {
    /// The file's path on its simulated machine.
    pub path: String,
    /// The number of functions that the report leaves out because they have no symbol.
    pub unnamed: usize,
    /// The number of functions that the report leaves out because they were inlined somewhere. A breakpoint would miss
    /// those calls.
    pub inlined: usize,
    /// The number of functions that the report leaves out because they belong to the language's runtime or standard
    /// library.
    pub runtime: usize,
    /// The names of the functions that `inlined` counts.
    #[serde(skip)]
    pub inlined_names: BTreeSet<QualifiedName>,
    /// The names of the functions that `runtime` counts.
    #[serde(skip)]
    pub runtime_names: BTreeSet<QualifiedName>,
    /// The remaining functions, by package. The program's own packages come before its dependencies.
    pub packages: Vec<Package>,
}

/// The name of a function, together with the name of its package.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct QualifiedName {
    pub package: String,
    pub name: String,
}

/// The coverage of the functions in one package of a program, such as a Go package or a Rust crate.
#[derive(Serialize)]
pub struct Package {
    pub name: String,
    /// Whether the package belongs to the program itself, and is not a dependency.
    pub own: bool,
    pub functions: Vec<FunctionCoverage>,
}

/// How many runs entered a function. Functions with the same name and source location, such as the instances of a
/// generic function, count as one.
#[derive(Serialize)]
pub struct FunctionCoverage {
    pub name: String,
    /// The source file and line, if the program has debug information.
    pub source: Option<(String, u32)>,
    /// The number of runs that entered the function at least once.
    pub runs: u64,
}

/// The reason why `coverage` cannot build a report from its runs.
#[derive(Debug, thiserror::Error)]
pub enum ReportError {
    /// Every run was inconclusive. `run` names one of them, and `why` is its reason.
    #[error("no run has a verdict; {run}: {why}")]
    NoVerdict { run: String, why: String },
    /// This value of `--library` matches no file that a node loaded.
    #[error(
        "--library: no node has loaded a file whose name matches `{pattern}`; {}",
        if .pattern.ends_with('*') { "`ldd` shows the libraries of a program" } else { "end it with `*`" }
    )]
    UnknownLibrary { pattern: String },
    /// The nodes ran no compiled program that the report covers. `--library` could add the `uncovered_paths`.
    #[error("{}", no_code_message(.uncovered_paths))]
    NoCode { uncovered_paths: Vec<String> },
    /// The programs are stripped: no function outside the language's runtime has a symbol.
    #[error(
        "no function of the programs has a name; build them without stripping, or put the symbols of a separate debug \
         file back with `eu-unstrip`"
    )]
    NoNames,
}

/// Returns the message for [`ReportError::NoCode`], followed by hints on how to add the uncovered files to the report.
fn no_code_message(uncovered_paths: &[String]) -> String {
    let mut lines = vec![counts::NO_CODE.to_owned()];
    lines.extend(text::uncovered_file_notes(uncovered_paths));
    lines.join("\n")
}

impl Totals {
    /// Returns the programs and libraries whose functions an earlier run already listed. Later runs skip that work.
    pub fn described_files(&self) -> BTreeSet<FileId> {
        self.functions.keys().cloned().collect()
    }

    /// Whether further runs are pointless, because several have finished and none produced a verdict.
    pub fn should_give_up(&self) -> bool {
        self.inconclusive_runs.len() >= INCONCLUSIVE_RUNS_MAX && self.are_all_runs_inconclusive()
    }

    /// Whether no run so far produced a verdict. Also true before the first run finishes.
    fn are_all_runs_inconclusive(&self) -> bool {
        self.inconclusive_runs.len() as u64 == self.runs
    }

    /// Adds the functions that one run reached. If `covered` is an error, the plan could not be generated, and the run
    /// counts as inconclusive.
    pub fn add_run(&mut self, run_name: &str, covered: Result<RunCoverage, Box<Unplanned<Installed>>>) {
        self.runs += 1;
        let covered = match covered {
            Ok(covered) => covered,
            Err(unplanned) => {
                let reason = format!("a recording run failed: {}", unplanned.why);
                self.inconclusive_runs.push((run_name.to_owned(), reason));
                return;
            }
        };

        for (file, functions) in covered.described {
            self.add_file(file, functions);
        }

        // Several addresses can map to one function, which must count only once for this run.
        let mut reached = BTreeSet::new();
        for (file, addresses) in &covered.reached {
            let Some(index_by_address) = self.index_by_address.get(file) else { continue };
            let indices = addresses.iter().filter_map(|address| index_by_address.get(address));
            reached.extend(indices.map(|index| (file, *index)));
        }
        for (file, index) in reached {
            *self.run_counts.entry(file.clone()).or_default().entry(index).or_default() += 1;
        }

        self.uncovered_paths.extend(covered.left_out);
        self.has_new_failure |= covered.has_new_failure;
        if covered.has_failed {
            self.failed_runs.push(run_name.to_owned());
        }
        if let Some(problem) = covered.problem {
            self.inconclusive_runs.push((run_name.to_owned(), problem));
        }
    }

    /// Stores the functions of a program or library, and merges those with the same name and source location.
    fn add_file(&mut self, file: FileId, mut functions: Vec<FunctionInfo>) {
        let is_same = |one: &FunctionInfo, other: &FunctionInfo| one.name == other.name && one.source == other.source;
        functions.sort_by(|one, other| (&one.name, &one.source).cmp(&(&other.name, &other.source)));

        let mut index_by_address = BTreeMap::new();
        for (index, instances) in functions.chunk_by(is_same).enumerate() {
            index_by_address.extend(instances.iter().map(|function| (function.address, index)));
        }
        self.index_by_address.insert(file.clone(), index_by_address);

        functions.dedup_by(|one, other| is_same(one, other));
        self.functions.insert(file, functions);
    }

    /// Builds the coverage report. `library_patterns` are the values of `--library`, each of which must match a file
    /// that some run loaded.
    pub fn into_report(mut self, library_patterns: &[String]) -> Result<Report, ReportError> {
        // Parallel runs finish in any order.
        self.failed_runs.sort();
        self.inconclusive_runs.sort();
        if self.are_all_runs_inconclusive()
            && let Some((run, why)) = self.inconclusive_runs.first()
        {
            return Err(ReportError::NoVerdict { run: run.clone(), why: why.clone() });
        }

        for pattern in library_patterns {
            let mut file_names = self.functions.keys().map(|(path, _)| path.rsplit('/').next().unwrap_or(path));
            if !file_names.any(|name| functions::matches(pattern, name)) {
                return Err(ReportError::UnknownLibrary { pattern: pattern.clone() });
            }
        }

        let is_covered = |path: &String| self.functions.keys().any(|(covered, _)| covered == path);
        let uncovered_paths: Vec<String> = self.uncovered_paths.into_iter().filter(|path| !is_covered(path)).collect();
        if self.functions.is_empty() {
            return Err(ReportError::NoCode { uncovered_paths });
        }
        if !self.functions.values().flatten().any(|function| function.is_named && !function.is_in_runtime) {
            return Err(ReportError::NoNames);
        }

        let mut programs = Vec::new();
        for (file, functions) in self.functions {
            let run_counts = self.run_counts.remove(&file).unwrap_or_default();
            let (path, _) = file;
            programs.push(Program::new(path, functions, &run_counts));
        }
        Ok(Report {
            runs: self.runs,
            failed: self.failed_runs,
            void: self.inconclusive_runs,
            left_out: uncovered_paths,
            programs,
        })
    }
}

impl Package {
    /// Returns the functions that no run entered.
    pub fn unreached(&self) -> impl Iterator<Item = &FunctionCoverage> {
        self.functions.iter().filter(|function| function.runs == 0)
    }

    /// Returns the number of functions that at least one run entered.
    pub fn reached_count(&self) -> usize {
        self.functions.len() - self.unreached().count()
    }
}

impl Program {
    /// Groups the functions of the file at `path` by package, and sets aside runtime, unnamed and inlined ones.
    /// `run_counts` maps an index in `functions` to the number of runs that entered that function.
    fn new(path: String, functions: Vec<FunctionInfo>, run_counts: &BTreeMap<usize, u64>) -> Self {
        let mut runtime = Vec::new();
        let mut unnamed = 0;
        let mut inlined = Vec::new();
        // The key starts with "is a dependency", so that the program's own packages sort first.
        let mut by_package = BTreeMap::<(bool, String), Vec<FunctionCoverage>>::new();
        for (index, function) in functions.into_iter().enumerate() {
            let FunctionInfo { name, package, source, .. } = function;
            if function.is_in_runtime {
                runtime.push(QualifiedName { package, name });
            } else if !function.is_named {
                unnamed += 1;
            } else if function.is_inlined {
                inlined.push(QualifiedName { package, name });
            } else {
                let runs = run_counts.get(&index).copied().unwrap_or(0);
                by_package.entry((!function.is_in_program, package)).or_default().push(FunctionCoverage {
                    name,
                    source,
                    runs,
                });
            }
        }

        let packages = by_package
            .into_iter()
            .map(|((is_dependency, name), functions)| Package { name, own: !is_dependency, functions })
            .collect();
        Self {
            path,
            unnamed,
            inlined: inlined.len(),
            runtime: runtime.len(),
            inlined_names: inlined.into_iter().collect(),
            runtime_names: runtime.into_iter().collect(),
            packages,
        }
    }

    /// Returns one line that says how many of the program's functions were reached, and how many the report leaves out.
    pub fn summary(&self) -> String {
        let own_packages = || self.packages.iter().filter(|package| package.own);
        let dependencies = || self.packages.iter().filter(|package| !package.own);
        let own_reached: usize = own_packages().map(Package::reached_count).sum();
        let own_total: usize = own_packages().map(|package| package.functions.len()).sum();
        let dependency_reached: usize = dependencies().map(Package::reached_count).sum();
        let dependency_total: usize = dependencies().map(|package| package.functions.len()).sum();
        let has_debug_info =
            own_packages().flat_map(|package| &package.functions).any(|function| function.source.is_some());

        let mut parts = Vec::new();
        if own_total > 0 || self.unnamed == 0 {
            parts.push(format!("{own_reached} of {own_total} functions reached"));
        }
        if dependency_total > 0 {
            parts.push(format!("{dependency_reached} of {dependency_total} in dependencies"));
        }
        if self.inlined > 0 {
            parts.push(format!("{} inlined ones left out", self.inlined));
        }
        if self.unnamed > 0 {
            parts.push(format!("{} without a name left out", self.unnamed));
        }
        if self.runtime > 0 {
            parts.push(format!("{} of the language's runtime left out", self.runtime));
        }
        if own_total > 0 && !has_debug_info {
            parts.push("without debug information, inlined calls go unseen".to_owned());
        }
        parts.join("; ")
    }
}
