//! Reads and validates the user's input: plan files, output paths, and names on the command line.
//!
//! Commands validate all input before the first run starts, so that a typo does not waste a long search.

use std::path::{Path, PathBuf};

use crate::{
    any::{AnyPlan, AnySystem, Systems},
    called,
    campaign::save,
    cli::{output, tested::TestedSystem},
    error::Refused,
    migrate::Renamed,
    plan::{Place, Plan, PlanError, Remark, Vocabulary, decode_utf8, error::nearest},
    system::System,
};

/// Whether two paths resolve to the same existing file or directory.
pub fn is_same(one: &Path, other: &Path) -> bool {
    matches!((one.canonicalize(), other.canonicalize()), (Ok(one), Ok(other)) if one == other)
}

/// Reads a plan of system `S` from a file. Prints hints about outdated names in it, and warnings about likely mistakes.
pub fn plan_file<S: System>(path: &Path, vocabulary: &Vocabulary) -> Result<Plan<S>, Refused> {
    read_plan(path, |text| {
        let plan = Plan::<S>::parse(text, vocabulary)?;
        Ok(ParsedPlan { old_names: Plan::<S>::old_names(text), remarks: plan.review(text)?, plan })
    })
}

/// Reads a plan file that may belong to any of the program's systems. Prints hints about outdated names in it, and
/// warnings about likely mistakes.
pub(crate) fn any_plan_file(systems: Systems, path: &Path) -> Result<AnyPlan, Refused> {
    let plan = read_plan(path, |text| {
        let plan = systems.parse(text)?;
        let typed = &plan.system.typed;
        Ok(ParsedPlan { old_names: typed.old_names(text), remarks: typed.review(&plan, text)?, plan })
    });
    plan.map_err(|error| clarify_plan_error(systems, path, error))
}

/// Reads a plan as [`any_plan_file`] does, for a command that runs it as it is.
pub(crate) fn runnable_plan_file(systems: Systems, path: &Path) -> Result<AnyPlan, Refused> {
    let plan = any_plan_file(systems, path)?;
    plan.system.typed.require_current_build(&plan).map_err(Refused)?;
    Ok(plan)
}

/// Returns a more helpful error than `error` for two kinds of file that cannot be read as a plan: a system file, and a
/// plan for installed programs if this build cannot run them. Otherwise returns `error`.
fn clarify_plan_error(systems: Systems, path: &Path, error: Refused) -> Refused {
    match TestedSystem::read(systems, path) {
        Ok(Some(tested)) if path.is_file() => {
            let file = path.display();
            let word = called::word(path);
            Refused(format!("{file} is a system file, not a plan; `{} run {word}` tests it", tested.system.command))
        }
        // A build that cannot run installed programs says why it rejects system files. The same reason applies to their
        // plans.
        Err(reason) if embeds_unsupported_system_file(systems, path) => reason,
        _ => error,
    }
}

/// Expands command-line arguments into plan files. A directory is searched recursively, and must contain at least one
/// plan.
pub(crate) fn plan_files(arguments: &[PathBuf]) -> Result<Vec<PathBuf>, Refused> {
    let mut files = Vec::new();
    for path in arguments {
        let found = if path.is_dir() { plans_in(path)? } else { vec![path.clone()] };
        if found.is_empty() {
            return Err(Refused(format!("cannot read the plan {}: this directory has no plan", path.display())));
        }
        files.extend(found);
    }
    Ok(files)
}

/// Returns the file for a command that takes one plan. A pattern such as `*.toml` also matches the `cut-` and `whole-`
/// plans of a failure, so these may accompany their original.
pub(crate) fn one_plan_file(files: &[PathBuf]) -> Result<&Path, Refused> {
    let is_original = |original: &&PathBuf| {
        files.iter().all(|file| file == *original || save::original_plan_path(file).as_ref() == Some(*original))
    };
    files.iter().find(is_original).map(PathBuf::as_path).ok_or_else(|| {
        Refused(format!("this command takes the plan of one failure, but got {} files; name only one", files.len()))
    })
}

/// Finds the `.toml` plan files in a directory and its subdirectories, sorted by path. Does not follow symbolic links
/// to directories.
pub(super) fn plans_in(directory: &Path) -> Result<Vec<PathBuf>, Refused> {
    let unreadable = |error| Refused(format!("cannot read the directory {}: {error}", directory.display()));
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(directory).map_err(unreadable)? {
        paths.push(entry.map_err(unreadable)?.path());
    }
    paths.sort();

    let mut plans = Vec::new();
    for path in paths {
        if path.is_dir() && !path.is_symlink() {
            plans.extend(plans_in(&path)?);
        } else if path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("toml")) {
            if text_files::read(&path).is_ok_and(|text| is_clearly_not_a_plan(&text)) {
                output::hint(&format!("skipped {}, which is not a plan", path.display()));
            } else {
                plans.push(path);
            }
        }
    }
    Ok(plans)
}

/// Whether a TOML file found in a plan directory can safely be skipped. The test is conservative, because a damaged
/// plan must be reported as an error rather than ignored.
fn is_clearly_not_a_plan(text: &str) -> bool {
    !crate::plan::is_plan(text) && !text.contains("scenario") && text.contains('[')
}

/// Whether the plan at `path` embeds a system file (the key `system`), although none of this program's systems supports
/// that key. That happens in a build that cannot run installed programs.
fn embeds_unsupported_system_file(systems: Systems, path: &Path) -> bool {
    /// The plan key that holds an embedded system file.
    const KEY: &str = "system";

    let has_key = |text: &str| {
        crate::plan::read_file(text, "the plan", &Vocabulary::default(), |plan| Ok(plan.spot(KEY).is_some()))
    };
    let is_supported = systems.iter().any(|system| system.setup_keys.contains(&KEY));
    !is_supported && text_files::read(path).is_ok_and(|text| matches!(has_key(&text), Ok(true)))
}

/// A parsed plan, with the hints and warnings to print about its text.
struct ParsedPlan<P> {
    plan: P,
    /// Each use of a name that has since been renamed, with its position in the file.
    old_names: Vec<(Place, &'static Renamed)>,
    /// Hints and likely mistakes that do not stop the plan from running.
    remarks: Vec<Remark>,
}

/// Reads a plan file with `parse`, and prints its hints and warnings to standard error. Each outdated name is mentioned
/// only once.
fn read_plan<P>(path: &Path, parse: impl FnOnce(&str) -> Result<ParsedPlan<P>, PlanError>) -> Result<P, Refused> {
    let file = path.display().to_string();
    let bytes = std::fs::read(path).map_err(|error| Refused(format!("cannot read the plan {file}: {error}")))?;
    let refused = |error: PlanError| Refused(error.render(&file, &text_files::decode_lossy(&bytes)));
    let ParsedPlan { plan, old_names, remarks } = decode_utf8(&bytes).and_then(|text| parse(&text)).map_err(refused)?;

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

/// Checks that each id from `--defect` names a historic defect of `system`, and returns the ids without duplicates.
pub(crate) fn validate_defects(system: &AnySystem, ids: &[String]) -> Result<Vec<String>, Refused> {
    validate_names("defect", ids, system.defects.iter().map(|defect| defect.id()))
}

/// Checks that each of `names` is among the `known` ones, and returns them without duplicates. `what` is their kind,
/// such as "checker", for the error message.
pub(crate) fn validate_names<'a>(
    what: &str,
    names: &[String],
    known: impl Iterator<Item = &'a str>,
) -> Result<Vec<String>, Refused> {
    let known: Vec<&str> = known.collect();
    let mut distinct = Vec::new();
    for name in names {
        if !known.contains(&name.as_str()) {
            return Err(unknown_name(what, name, known.into_iter()));
        }
        if !distinct.contains(name) {
            distinct.push(name.clone());
        }
    }
    Ok(distinct)
}

/// Converts an error from writing a failure's plan or report into a usage error (exit status 2) that suggests `--out`.
pub(crate) fn save_error(error: anyhow::Error) -> anyhow::Error {
    Refused(format!("cannot keep the failure: {error:#}; make room, or name another path with --out")).into()
}

/// Builds the error for an unknown name on the command line. It suggests the closest of the `known` names, and lists
/// them all. `what` is the kind of name, such as "scenario".
pub(crate) fn unknown_name<'a>(what: &str, word: &str, known: impl Iterator<Item = &'a str>) -> Refused {
    let known: Vec<String> = known.map(str::to_owned).collect();
    if known.is_empty() {
        return Refused(format!("unknown {what} `{word}`; this program has none"));
    }
    let hint = nearest(word, &known).map(|near| format!(", did you mean `{near}`?")).unwrap_or_default();
    Refused(format!("unknown {what} `{word}`{hint}; allowed: {}", known.join(", ")))
}
