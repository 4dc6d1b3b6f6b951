//! The report of `coverage` for a terminal, and in the format LCOV.

use std::{cmp::Reverse, collections::BTreeMap, fmt::Write as _};

use harness::cli::output::{counted, text::inline};

use super::sums::{Package, Reached, Report};

/// The packages of a program that the terminal shows.
const PACKAGES_MAX: usize = 12;

/// The numbers of each program, with its largest gaps, or else with the missed functions that match a pattern.
pub fn summary(report: &Report, pattern: Option<&str>) -> String {
    let mut text = String::new();
    for program in &report.programs {
        let _ = writeln!(text, "{}: {}", inline(&program.path), program.sentence());
        let mut packages: Vec<&Package> = program.packages.iter().filter(|it| it.missed().next().is_some()).collect();
        if let Some(pattern) = pattern {
            for package in packages {
                let matches =
                    |it: &&Reached| [&it.name, &package.name].iter().any(|it| functions::matches(pattern, it));
                text.extend(
                    package.missed().filter(matches).map(|it| format!("  never reached: {}\n", inline(&it.name))),
                );
            }
            continue;
        }
        // The other crates of a workspace count as dependencies.
        packages.sort_by_key(|package| Reverse((package.own, package.missed().count())));
        for package in packages.iter().take(PACKAGES_MAX) {
            let _ = writeln!(
                text,
                "  {:>5} of {:<5} {}",
                package.reached(),
                package.functions.len(),
                inline(&package.name)
            );
        }
        let more = packages.len().saturating_sub(PACKAGES_MAX) as u64;
        text.extend(
            (more > 0)
                .then(|| format!("  {} with gaps; `--matching` names functions\n", counted(more, "further package"))),
        );
    }
    let packages = report.programs.iter().flat_map(|program| &program.packages);
    let mut names = packages.flat_map(|package| package.functions.iter().map(|it| &it.name).chain([&package.name]));
    if let Some(pattern) = pattern.filter(|pattern| !names.any(|name| functions::matches(pattern, name))) {
        let _ = writeln!(text, "--matching: `{}` matches no function or package of the report", inline(pattern));
    }
    text + &runs(report).iter().map(|line| format!("{}\n", inline(line))).collect::<String>()
}

/// The sentences about the runs.
pub fn runs(report: &Report) -> Vec<String> {
    let failed = report.failed.first().map(|first| {
        format!("{} failed and ended early, such as {first}; `run` reports such failures", report.failed.len())
    });
    let void =
        report.void.first().map(|(first, why)| format!("{} had no verdict, such as {first}: {why}", report.void.len()));
    [counted(report.runs, "run")].into_iter().chain(failed).chain(void).collect()
}

/// The functions that have a source, each with its number of runs. Only the first line of a function counts as a line.
pub fn lcov(report: &Report) -> String {
    let mut files = BTreeMap::<&str, BTreeMap<(u32, &str), u64>>::new();
    for function in report.programs.iter().flat_map(|it| &it.packages).flat_map(|package| &package.functions) {
        if let Some((file, line)) = &function.source {
            let runs = files.entry(file).or_default().entry((*line, &function.name)).or_default();
            *runs = function.runs.max(*runs);
        }
    }
    let mut text = String::new();
    for (file, functions) in files {
        let mut lines = BTreeMap::<u32, u64>::new();
        let _ = writeln!(text, "SF:{}", inline(file));
        for ((line, name), runs) in &functions {
            // Viewers end a name at a comma.
            let name = inline(name).replace(',', ";");
            let _ = writeln!(text, "FN:{line},{name}\nFNDA:{runs},{name}");
            lines.entry(*line).and_modify(|known| *known = (*known).max(*runs)).or_insert(*runs);
        }
        let _ = writeln!(text, "FNF:{}\nFNH:{}", functions.len(), functions.values().filter(|runs| **runs > 0).count());
        text.extend(lines.iter().map(|(line, runs)| format!("DA:{line},{runs}\n")));
        let _ = writeln!(
            text,
            "LF:{}\nLH:{}\nend_of_record",
            lines.len(),
            lines.values().filter(|runs| **runs > 0).count()
        );
    }
    text
}
