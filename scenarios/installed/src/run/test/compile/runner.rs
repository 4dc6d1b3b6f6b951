//! Finds the program through which a project lets cargo start its tests, since the recorder takes that one's place.

use std::{fs, path::PathBuf};

use toml::{Table, Value};

use super::Build;

const DEFAULT_TARGET: &str = "x86_64-unknown-linux-gnu";

/// The options that `cfg` has for the programs that a machine can run.
const OF_HOST: [&str; 7] = [
    "unix",
    r#"target_os="linux""#,
    r#"target_family="unix""#,
    r#"target_arch="x86_64""#,
    r#"target_endian="little""#,
    r#"target_pointer_width="64""#,
    r#"target_env="gnu""#,
];

/// Returns the words of the runner, or none. As in cargo, one for the target comes before one for a `cfg`.
pub fn of(build: &Build<'_>) -> Vec<String> {
    let target = build.values("--target").last().unwrap_or(DEFAULT_TARGET);
    let name = format!("CARGO_TARGET_{}_RUNNER", target.to_uppercase().replace('-', "_"));
    let of_variable = build.variable(&name).map(|text| (build.project.clone(), Value::String(text)));
    let settings = settings(build);
    let find = |is_it: &dyn Fn(&str) -> bool| {
        settings.iter().find_map(|(base, table)| {
            let mut tables = table.get("target")?.as_table()?.iter().filter(|(key, _)| is_it(key));
            Some((base.clone(), tables.find_map(|(_, table)| table.get("runner"))?.clone()))
        })
    };
    let of_cfg =
        || find(&|key| key.strip_prefix("cfg").is_some_and(|rest| holds(&format!("all{}", rest.replace(' ', "")))));
    let Some((base, value)) = of_variable.or_else(|| find(&|key| key == target)).or_else(of_cfg) else {
        return Vec::new();
    };
    let mut words: Vec<String> = match value {
        Value::Array(words) => words.iter().filter_map(Value::as_str).map(str::to_owned).collect(),
        other => other.as_str().unwrap_or_default().split_whitespace().map(str::to_owned).collect(),
    };
    if let Some(program) = words.first_mut().filter(|program| program.contains('/')) {
        *program = base.join(&*program).components().collect::<PathBuf>().display().to_string();
    }
    words
}

/// Returns cargo's settings, the strongest first, each with the directory at which its relative paths begin.
fn settings(build: &Build<'_>) -> Vec<(PathBuf, Table)> {
    let read =
        |path: PathBuf| Some((path.ancestors().nth(2)?.to_owned(), fs::read_to_string(&path).ok()?.parse().ok()?));
    let of_option =
        |text: &str| read(build.project.join(text)).or_else(|| Some((build.project.clone(), text.parse().ok()?)));
    let home = build.variable("CARGO_HOME").map(PathBuf::from).or_else(|| Some(std::env::home_dir()?.join(".cargo")));
    let directories = build.project.ancestors().map(|directory| directory.join(".cargo")).chain(home);
    let files = directories
        .filter_map(|directory| read(directory.join("config")).or_else(|| read(directory.join("config.toml"))));
    Vec::from_iter(build.values("--config")).into_iter().rev().filter_map(of_option).chain(files).collect()
}

/// Evaluates a condition of `cfg` that has no spaces.
fn holds(condition: &str) -> bool {
    let Some((operator, list)) = condition.strip_suffix(')').and_then(|rest| rest.split_once('(')) else {
        return OF_HOST.contains(&condition);
    };
    let mut depth = 0;
    let is_between = |c: char| {
        depth += i32::from(c == '(') - i32::from(c == ')');
        c == ',' && depth == 0
    };
    let mut values = list.split(is_between).filter(|part| !part.is_empty()).map(holds);
    match operator {
        "all" => values.all(|value| value),
        "any" => values.any(|value| value),
        _ => !values.any(|value| value),
    }
}

#[cfg(test)]
mod tests {
    use super::holds;

    #[test]
    fn a_condition_holds_only_for_this_kind_of_host() {
        let conditions =
            ["all()", r#"all(any(windows,unix),not(target_os="none"))"#, r#"all(unix,target_arch="arm")"#, "any()"];
        assert_eq!(conditions.map(holds), [true, true, false, false]);
    }
}
