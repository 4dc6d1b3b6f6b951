//! Formats the `coverage` report as a summary for the terminal, and as an LCOV file for other tools.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
};

use harness::text::{counted, inline};

use super::totals::{Package, Program, QualifiedName, Report};

/// The maximum number of incompletely covered packages that the terminal summary lists for one program.
const PACKAGES_SHOWN_MAX: usize = 12;

/// Returns the terminal summary of a coverage report. Below each program's totals, it lists the packages with the most
/// unreached functions, or the unreached functions that match `pattern`, the value of `--matching`.
pub fn summary(report: &Report, pattern: Option<&str>) -> String {
    let mut text = String::new();
    for program in &report.programs {
        let _ = writeln!(text, "{}: {}", inline(&program.path), program.summary());
        match pattern {
            Some(pattern) => write_matching_functions(&mut text, program, pattern),
            None => write_largest_gaps(&mut text, program),
        }
    }

    if let Some(pattern) = pattern
        && !report.programs.iter().any(|program| has_matching_name(program, pattern))
    {
        let _ = writeln!(text, "--matching: `{}` matches no function or package of the report", inline(pattern));
        text.push_str("  A function that the compiler has inlined everywhere, or removed, is not in the report.\n");
    }

    for note in uncovered_file_notes(&report.left_out).iter().chain(&run_notes(report)) {
        text.push_str(&format!("{}\n", inline(note)));
    }
    text
}

/// Appends a line for each package that has unreached functions, up to [`PACKAGES_SHOWN_MAX`]. The program's own
/// packages come before its dependencies. Within each group, those with the most unreached functions come first.
fn write_largest_gaps(text: &mut String, program: &Program) {
    // List dependencies as well, because the other crates of a workspace count as dependencies.
    let mut packages: Vec<&Package> =
        program.packages.iter().filter(|package| package.unreached().next().is_some()).collect();
    packages.sort_by_key(|package| Reverse((package.own, package.unreached().count())));

    for package in packages.iter().take(PACKAGES_SHOWN_MAX) {
        let total = package.functions.len();
        let _ = writeln!(text, "  {:>5} of {:<5} {}", package.reached_count(), total, inline(&package.name));
    }
    if packages.len() > PACKAGES_SHOWN_MAX {
        let omitted = counted((packages.len() - PACKAGES_SHOWN_MAX) as u64, "further package");
        text.push_str(&format!("  {omitted} with gaps; `--matching` names functions\n"));
    }
}

/// Appends a line for each unreached function whose name or package matches `pattern`. Also mentions the matching
/// functions that the report leaves out, because they are inlined or belong to the runtime.
fn write_matching_functions(text: &mut String, program: &Program, pattern: &str) {
    for package in &program.packages {
        for function in package.unreached() {
            if functions::matches(pattern, &function.name) || functions::matches(pattern, &package.name) {
                text.push_str(&format!("  never reached: {}\n", inline(&function.name)));
            }
        }
    }

    for name in matching_names(&program.inlined_names, pattern) {
        text.push_str(&format!("  left out, because it is inlined: {name}\n"));
    }
    if let [first, others @ ..] = &matching_names(&program.runtime_names, pattern)[..] {
        let more = if others.is_empty() { String::new() } else { format!(", and {} more", others.len()) };
        let _ = writeln!(text, "  left out as a part of the language's runtime: {first}{more}");
    }
}

/// Returns the printable names of those functions whose package or name matches `pattern`.
fn matching_names(candidates: &BTreeSet<QualifiedName>, pattern: &str) -> Vec<String> {
    candidates.iter().filter(|function| is_match(function, pattern)).map(|function| inline(&function.name)).collect()
}

/// Whether `pattern` matches the function's package or its name.
fn is_match(function: &QualifiedName, pattern: &str) -> bool {
    functions::matches(pattern, &function.package) || functions::matches(pattern, &function.name)
}

/// Whether `pattern` matches any package or function of the program, including reached, inlined and runtime functions.
fn has_matching_name(program: &Program, pattern: &str) -> bool {
    let has_match = |package: &Package| {
        package.functions.iter().any(|function| functions::matches(pattern, &function.name))
            || functions::matches(pattern, &package.name)
    };
    program.packages.iter().any(has_match)
        || program.inlined_names.iter().chain(&program.runtime_names).any(|function| is_match(function, pattern))
}

/// Returns notes about `paths`, the files that the report does not cover: one note for shared libraries, and one for
/// executables. Each names the files, and explains how to add them with `--library`.
pub fn uncovered_file_notes(paths: &[String]) -> Vec<String> {
    let file_names: BTreeSet<&str> = paths.iter().filter_map(|path| path.rsplit('/').next()).collect();
    let libraries: BTreeSet<&str> = file_names.iter().filter_map(|name| Some(name.split_once(".so")?.0)).collect();
    let executables: BTreeSet<&str> = file_names.into_iter().filter(|name| !name.contains(".so")).collect();

    let mut notes = Vec::new();
    for (kind, names) in [("libraries", libraries), ("tools", executables)] {
        let names: Vec<&str> = names.into_iter().collect();
        if let Some(first) = names.first() {
            let list = names.join(", ");
            notes.push(format!("These {kind} are left out: {list}. To add one, use `--library '{first}*'`."));
        }
    }
    notes
}

/// Returns lines that say how many runs the report is based on, and how many of those failed or had no verdict.
pub fn run_notes(report: &Report) -> Vec<String> {
    let mut notes = vec![counted(report.runs, "run")];
    if let Some(first) = report.failed.first() {
        let count = report.failed.len();
        notes.push(format!("{count} failed and ended early, such as {first}; `run` reports such failures"));
    }
    if let Some((first, why)) = report.void.first() {
        notes.push(format!("{} had no verdict, such as {first}: {why}", report.void.len()));
    }
    notes
}

/// Returns the report in the LCOV tracefile format, with the number of runs that entered a function as its hit count.
/// Functions without a source location are omitted, so the result can be empty.
pub fn lcov(report: &Report) -> String {
    // A function may be linked into several programs. It then gets the highest of its counts.
    let mut files = BTreeMap::<&str, BTreeMap<(u32, &str), u64>>::new();
    let packages = report.programs.iter().flat_map(|program| &program.packages);
    for function in packages.flat_map(|package| &package.functions) {
        if let Some((file, line)) = &function.source {
            let runs = files.entry(file).or_default().entry((*line, &function.name)).or_default();
            *runs = function.runs.max(*runs);
        }
    }

    let mut text = String::new();
    for (file, functions) in &files {
        write_lcov_record(&mut text, file, functions);
    }
    text
}

/// Appends the LCOV record for one source file. `functions` maps each function's line and name to its hit count. The
/// line coverage in the record includes only the first line of each function.
fn write_lcov_record(text: &mut String, file: &str, functions: &BTreeMap<(u32, &str), u64>) {
    let _ = writeln!(text, "SF:{}", inline(file));

    let mut name_counts = BTreeMap::<&str, usize>::new();
    for (_, name) in functions.keys() {
        *name_counts.entry(name).or_default() += 1;
    }
    let mut runs_by_line = BTreeMap::<u32, u64>::new();
    for (&(line, name), &runs) in functions {
        // LCOV viewers cut a name off at a comma, and reject duplicate names, which overloads and closures produce.
        let suffix = if name_counts[name] > 1 { format!(" (line {line})") } else { String::new() };
        let name = inline(name).replace(',', ";") + &suffix;
        let _ = writeln!(text, "FN:{line},{name}\nFNDA:{runs},{name}");

        let line_runs = runs_by_line.entry(line).or_default();
        *line_runs = runs.max(*line_runs);
    }
    let functions_hit = functions.values().filter(|runs| **runs > 0).count();
    let _ = writeln!(text, "FNF:{}\nFNH:{}", functions.len(), functions_hit);

    for (line, runs) in &runs_by_line {
        text.push_str(&format!("DA:{line},{runs}\n"));
    }
    let lines_hit = runs_by_line.values().filter(|runs| **runs > 0).count();
    let _ = writeln!(text, "LF:{}\nLH:{}\nend_of_record", runs_by_line.len(), lines_hit);
}
