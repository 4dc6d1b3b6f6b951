//! Input of the user: plan files, output paths, and names on the command line.
//!
//! Commands check all input before the first run starts.

use std::path::{Path, PathBuf};

use crate::{
    any::{AnyPlan, AnySystem, Systems},
    cli::{output, seeds::Seeds},
    plan::{Place, Plan, PlanError, Remark, Vocabulary, error::nearest, text_of, vocabulary},
    renamed::Renamed,
    scenario::{self, GenerateOptions, Scenario},
    system::System,
};

/// Input that a command cannot use. The program exits with status 2.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Refused(pub String);

/// Checks that the file which the option `flag` names can be written.
pub fn out_file(flag: &str, path: &Path) -> Result<(), Refused> {
    if path.is_dir() {
        return Err(Refused(format!("{flag}: {} is a directory; name a file in it", path.display())));
    }
    if path.exists() {
        return writable(flag, path);
    }
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    if !folder.is_dir() {
        return Err(Refused(format!("{flag}: the directory {} does not exist; create it first", folder.display())));
    }
    writable(flag, folder)
}

/// Checks that the directory which the option `flag` names can be written or created.
pub fn out_folder(flag: &str, path: &Path) -> Result<(), Refused> {
    let existing = path.ancestors().find(|folder| folder.exists()).unwrap_or(Path::new("."));
    if !existing.is_dir() {
        return Err(Refused(format!("{flag}: {} is not a directory; name another one", existing.display())));
    }
    writable(flag, existing)
}

fn writable(flag: &str, path: &Path) -> Result<(), Refused> {
    rustix::fs::access(path, rustix::fs::Access::WRITE_OK)
        .map_err(|error| Refused(format!("{flag}: cannot write to {}: {error}; name another path", path.display())))
}

/// Whether two paths lead to one file or directory.
pub fn is_same(one: &Path, other: &Path) -> bool {
    matches!((one.canonicalize(), other.canonicalize()), (Ok(one), Ok(other)) if one == other)
}

/// Reads a plan from a file. Prints a hint for each old name in it.
pub fn plan_file<S: System>(path: &Path, vocabulary: &Vocabulary) -> Result<Plan<S>, Refused> {
    read_plan(path, |text| {
        let plan = Plan::<S>::parse(text, vocabulary)?;
        Ok(Read { old_names: Plan::<S>::old_names(text), remarks: plan.review(text)?, plan })
    })
}

/// Reads a plan of any of the systems from a file. Prints a hint for each old name in it.
pub(crate) fn any_plan_file(systems: Systems, path: &Path) -> Result<AnyPlan, Refused> {
    read_plan(path, |text| {
        let plan = systems.parse(text)?;
        let typed = &plan.system.typed;
        Ok(Read { old_names: typed.old_names(text), remarks: typed.review(&plan, text)?, plan })
    })
    .map_err(|refused| match super::tested::Tested::read(systems, path) {
        Ok(Some(tested)) if path.is_file() => {
            let (file, word) = (path.display(), super::called::word(path));
            Refused(format!("{file} is a system file, not a plan; `{} run {word}` tests it", tested.system.command))
        }
        // A program without installed programs says why it reads no system file. That also holds for their plans.
        Err(reason) if has_foreign_system_file(systems, path) => reason,
        _ => refused,
    })
}

/// The files that some arguments name. A directory stands for the plans in it and below it, and must have one.
pub(crate) fn plan_files(arguments: &[PathBuf]) -> Result<Vec<PathBuf>, Refused> {
    let mut all = Vec::new();
    for path in arguments {
        let own = if path.is_dir() { plans_in(path)? } else { vec![path.clone()] };
        if own.is_empty() {
            return Err(Refused(format!("cannot read the plan {}: this directory has no plan", path.display())));
        }
        all.extend(own);
    }
    Ok(all)
}

/// The plans in a directory and below it.
pub(super) fn plans_in(folder: &Path) -> Result<Vec<PathBuf>, Refused> {
    let cannot = |error| Refused(format!("cannot read the directory {}: {error}", folder.display()));
    let entries = std::fs::read_dir(folder).map_err(cannot)?.map(|entry| entry.map(|entry| entry.path()));
    let (mut paths, mut plans) = (entries.collect::<Result<Vec<_>, _>>().map_err(cannot)?, Vec::new());
    paths.sort();
    for path in paths {
        // A damaged plan must be refused, not left out. So only a file that is clearly no plan is left out.
        let is_other = |text: String| !crate::plan::is_plan(&text) && !text.contains("scenario") && text.contains('[');
        if path.is_dir() && !path.is_symlink() {
            plans.extend(plans_in(&path)?);
        } else if path.extension().is_some_and(|ending| ending.eq_ignore_ascii_case("toml"))
            && !std::fs::read_to_string(&path).is_ok_and(is_other)
        {
            plans.push(path);
        }
    }
    Ok(plans)
}

/// Whether a plan contains a system file, although no system of this program has such plans.
fn has_foreign_system_file(systems: Systems, path: &Path) -> bool {
    const KEY: &str = "system";
    let has_key = |text: &str| {
        crate::plan::read_file(text, "the plan", &Vocabulary::default(), |plan| Ok(plan.spot(KEY).is_some()))
    };
    let is_read = systems.iter().any(|system| system.keys.contains(&KEY));
    !is_read && std::fs::read_to_string(path).is_ok_and(|text| matches!(has_key(&text), Ok(true)))
}

/// A plan from a file, with everything that the user should be told about it.
struct Read<P> {
    plan: P,
    old_names: Vec<(Place, &'static Renamed)>,
    remarks: Vec<Remark>,
}

fn read_plan<P>(path: &Path, parse: impl FnOnce(&str) -> Result<Read<P>, PlanError>) -> Result<P, Refused> {
    let file = path.display().to_string();
    let bytes = std::fs::read(path).map_err(|error| Refused(format!("cannot read the plan {file}: {error}")))?;
    let refused = |error: PlanError| Refused(error.render(&file, &String::from_utf8_lossy(&bytes)));
    let Read { plan, old_names, remarks } = text_of(&bytes).and_then(parse).map_err(refused)?;
    let mut hinted = Vec::new();
    for (place, renamed) in old_names {
        if !hinted.contains(&renamed) {
            output::hint(&format!("{file}:{place}: {renamed}"));
            hinted.push(renamed);
        }
    }
    for remark in remarks {
        match remark {
            Remark::Hint(hint) => output::hint(&format!("{file}: {hint}")),
            Remark::Mistake(mistake) => output::print_error(&format!("warning: {}", refused(mistake).0)),
        }
    }
    Ok(plan)
}

/// Whether a file is a plan or a system file of one of the systems. It may have errors.
pub(crate) fn is_about(systems: Systems, path: &Path) -> bool {
    let Some(text) = path.is_file().then(|| std::fs::read_to_string(path).ok()).flatten() else { return false };
    match crate::plan::is_plan(&text) {
        true => matches!(systems.of_plan(&text), Ok(Some(_))),
        false => !matches!(super::tested::Tested::read(systems, path), Ok(None)),
    }
}

/// Finds a scenario by name.
pub fn scenario<S: System>(name: &str) -> Result<&'static Scenario<S>, Refused> {
    scenario::find::<S>(name)
        .ok_or_else(|| unknown("scenario", name, scenario::all::<S>().map(|scenario| scenario.name)))
}

/// The plans of these scenarios and seeds. Without names, all scenarios of the catalog.
pub fn plans<S: System>(
    scenarios: &[String],
    seeds: &Seeds,
    options: &GenerateOptions,
) -> Result<Vec<Plan<S>>, Refused> {
    let scenarios = match scenarios.is_empty() {
        true => scenario::catalog::<S>(),
        false => scenarios.iter().map(|name| scenario::<S>(name)).collect::<Result<_, _>>()?,
    };
    let of = |scenario: &'static Scenario<S>| seeds.iter().map(|seed| (scenario.generate)(seed, options));
    Ok(scenarios.into_iter().flat_map(of).collect())
}

/// Checks the name of a fact that processes report.
pub fn fact<S: System>(name: &str) -> Result<(), Refused> {
    names("fact", &[name.to_owned()], S::facts().iter().map(|fact| fact.name)).map(drop)
}

/// Checks the ids of historic defects, and drops repeated ones.
pub fn defects<S: System>(ids: &[String]) -> Result<Vec<String>, Refused> {
    names("defect", ids, vocabulary::defects::<S>().map(|defect| defect.id()))
}

/// Checks the ids of historic defects against a system without its type, and drops repeated ones.
pub(crate) fn defects_of(system: &AnySystem, ids: &[String]) -> Result<Vec<String>, Refused> {
    names("defect", ids, system.defects.iter().map(|defect| defect.id()))
}

/// Checks the names of checkers.
pub fn checks<S: System>(checkers: &[String]) -> Result<(), Refused> {
    names("checker", checkers, S::checks().iter().map(|spec| spec.name)).map(drop)
}

/// Checks names of one kind, and drops repeated ones.
pub(crate) fn names<'a>(
    what: &str,
    names: &[String],
    known: impl Iterator<Item = &'a str>,
) -> Result<Vec<String>, Refused> {
    let (known, mut distinct): (Vec<&str>, _) = (known.collect(), Vec::new());
    for name in names {
        if !known.contains(&name.as_str()) {
            return Err(unknown(what, name, known.into_iter()));
        }
        if !distinct.contains(name) {
            distinct.push(name.clone());
        }
    }
    Ok(distinct)
}

/// The error of a command that has found a failure, and cannot write its files.
pub(crate) fn not_kept(error: anyhow::Error) -> anyhow::Error {
    Refused(format!("cannot keep the failure: {error:#}; make room, or name another path with --out")).into()
}

pub(crate) fn unknown<'a>(what: &str, word: &str, known: impl Iterator<Item = &'a str>) -> Refused {
    let known: Vec<String> = known.map(str::to_owned).collect();
    if known.is_empty() {
        return Refused(format!("unknown {what} `{word}`; this program has none"));
    }
    let hint = nearest(word, &known).map(|near| format!(", did you mean `{near}`?")).unwrap_or_default();
    Refused(format!("unknown {what} `{word}`{hint}; allowed: {}", known.join(", ")))
}
