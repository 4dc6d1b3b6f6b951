//! The report of `coverage` for a terminal, and in the format LCOV.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
};

use harness::cli::output::{counted, text::inline};

use super::sums::{Package, Program, Reached, Report};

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
            text.push_str(&unseen(program, pattern));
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
    let names = packages.flat_map(|package| package.functions.iter().map(|it| &it.name).chain([&package.name]));
    let others = report.programs.iter().flat_map(|program| program.inlined_names.iter().chain(&program.runtime_names));
    let mut names = names.chain(others.flat_map(|(package, name)| [package, name]));
    if let Some(pattern) = pattern.filter(|pattern| !names.any(|name| functions::matches(pattern, name))) {
        let _ = writeln!(text, "--matching: `{}` matches no function or package of the report", inline(pattern));
        text.push_str("  A function that the compiler has inlined everywhere, or removed, is not in the report.\n");
    }
    text.extend(left_out(&report.left_out).iter().chain(&runs(report)).map(|line| format!("{}\n", inline(line))));
    text
}

/// The lines for the functions that match a pattern, but are left out.
fn unseen(program: &Program, pattern: &str) -> String {
    let matching = |all: &BTreeSet<(String, String)>| -> Vec<String> {
        let matches =
            |(package, name): &&(String, String)| [package, name].iter().any(|it| functions::matches(pattern, it));
        all.iter().filter(matches).map(|(_, name)| inline(name).to_string()).collect()
    };
    let mut text: String = matching(&program.inlined_names)
        .iter()
        .map(|name| format!("  left out, because it is inlined: {name}\n"))
        .collect();
    if let [first, more @ ..] = &matching(&program.runtime_names)[..] {
        let more = if more.is_empty() { String::new() } else { format!(", and {} more", more.len()) };
        let _ = writeln!(text, "  left out as a part of the language's runtime: {first}{more}");
    }
    text
}

/// The sentences about the files that the report does not cover.
pub fn left_out(paths: &[String]) -> Vec<String> {
    let names: BTreeSet<&str> = paths.iter().filter_map(|path| path.rsplit('/').next()).collect();
    let libraries: BTreeSet<&str> = names.iter().filter_map(|name| Some(name.split_once(".so")?.0)).collect();
    let tools: BTreeSet<&str> = names.into_iter().filter(|name| !name.contains(".so")).collect();
    let line = |kind: &str, names: BTreeSet<&str>| {
        let (first, all) = (*names.first()?, Vec::from_iter(names).join(", "));
        Some(format!("These {kind} are left out: {all}. To add one, use `--library '{first}*'`."))
    };
    [line("libraries", libraries), line("tools", tools)].into_iter().flatten().collect()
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
        let mut names = BTreeMap::<&str, usize>::new();
        functions.keys().for_each(|(_, name)| *names.entry(name).or_default() += 1);
        for ((line, name), runs) in &functions {
            // Viewers end a name at a comma, and refuse a file that has a name twice, as overloads and closures do.
            let place = if names[name] > 1 { format!(" (line {line})") } else { String::new() };
            let name = inline(name).replace(',', ";") + &place;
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
