//! Finds the *runner* that a project configures for cargo: a wrapper program through which cargo starts each test.
//!
//! During the build, Reenact's recorder replaces that runner. The simulated runs must still use it, so this module
//! repeats cargo's lookup of the setting.

use std::{
    fs,
    path::{Path, PathBuf},
};

use toml::{Table, Value};

use super::Build;

/// The target triple that cargo is assumed to build for if the user's command has no `--target` option.
const DEFAULT_TARGET: &str = "x86_64-unknown-linux-gnu";

/// The `cfg` options that are true for the programs that simulated machines can run. All others count as false when
/// evaluating a `[target.'cfg(…)']` table in cargo's configuration.
const TRUE_CFG_OPTIONS: [&str; 7] = [
    "unix",
    r#"target_os="linux""#,
    r#"target_family="unix""#,
    r#"target_arch="x86_64""#,
    r#"target_endian="little""#,
    r#"target_pointer_width="64""#,
    r#"target_env="gnu""#,
];

/// One source of cargo's configuration: a file, or the value of a `--config` option.
struct ConfigSource {
    /// The directory against which the relative paths in `settings` are resolved.
    base: PathBuf,
    settings: Table,
}

/// The value of cargo's `runner` setting, which is a string or a list of strings.
struct RunnerSetting {
    /// The directory against which a relative path to the runner is resolved.
    base: PathBuf,
    value: Value,
}

/// Returns the program and the arguments of the wrapper through which cargo would start the project's tests, or an
/// empty list if none is configured.
///
/// As in cargo, the environment variable takes precedence over `[target.TRIPLE]`, and that over `[target.'cfg(…)']`.
pub fn configured_runner(build: &Build<'_>) -> Vec<String> {
    let target = build.option_values("--target").last().unwrap_or(DEFAULT_TARGET);
    let variable = format!("CARGO_TARGET_{}_RUNNER", target.to_uppercase().replace('-', "_"));
    let from_variable =
        build.variable(&variable).map(|text| RunnerSetting { base: build.project.clone(), value: Value::String(text) });
    let sources = config_sources(build);
    let setting = from_variable
        .or_else(|| find_runner(&sources, |key| key == target))
        .or_else(|| find_runner(&sources, is_matching_cfg_key));
    let Some(RunnerSetting { base, value }) = setting else { return Vec::new() };

    let mut words: Vec<String> = match value {
        Value::Array(words) => words.iter().filter_map(Value::as_str).map(str::to_owned).collect(),
        other => other.as_str().unwrap_or_default().split_whitespace().map(str::to_owned).collect(),
    };
    // A program name without a slash is looked up in `PATH`.
    if let Some(program) = words.first_mut()
        && program.contains('/')
    {
        *program = base.join(&*program).components().collect::<PathBuf>().display().to_string();
    }
    words
}

/// Returns the first `runner` setting in `sources` that is in a `[target.KEY]` table whose key satisfies `matches_key`.
fn find_runner(sources: &[ConfigSource], matches_key: impl Fn(&str) -> bool) -> Option<RunnerSetting> {
    sources.iter().find_map(|source| {
        let targets = source.settings.get("target")?.as_table()?;
        let value = targets.iter().filter(|(key, _)| matches_key(key)).find_map(|(_, table)| table.get("runner"))?;
        Some(RunnerSetting { base: source.base.clone(), value: value.clone() })
    })
}

/// Returns the sources of cargo's configuration, highest precedence first: the `--config` options from last to first,
/// the `.cargo` directories of the project and its ancestors, and cargo's home directory.
fn config_sources(build: &Build<'_>) -> Vec<ConfigSource> {
    let cargo_home =
        build.variable("CARGO_HOME").map(PathBuf::from).or_else(|| Some(std::env::home_dir()?.join(".cargo")));
    let directories = build.project.ancestors().map(|directory| directory.join(".cargo")).chain(cargo_home);
    let from_files = directories.filter_map(|directory| {
        read_config_file(&directory.join("config")).or_else(|| read_config_file(&directory.join("config.toml")))
    });

    // The value of `--config` is either a path or a setting in TOML syntax.
    let options: Vec<&str> = build.option_values("--config").collect();
    let from_options = options.into_iter().rev().filter_map(|option| {
        read_config_file(&build.project.join(option))
            .or_else(|| Some(ConfigSource { base: build.project.clone(), settings: option.parse().ok()? }))
    });
    from_options.chain(from_files).collect()
}

/// Reads a cargo configuration file, or returns `None` if it is missing or invalid. As in cargo, its relative paths
/// start at the parent of the directory that contains it.
fn read_config_file(path: &Path) -> Option<ConfigSource> {
    let base = path.ancestors().nth(2)?.to_owned();
    let settings = fs::read_to_string(path).ok()?.parse().ok()?;
    Some(ConfigSource { base, settings })
}

/// Whether the key of a `[target.KEY]` table is a `cfg(…)` expression that is true for x86-64 Linux with glibc.
fn is_matching_cfg_key(key: &str) -> bool {
    // `cfg(X)` has the same value as `all(X)`.
    key.strip_prefix("cfg").is_some_and(|arguments| evaluate_cfg(&format!("all{}", arguments.replace(' ', ""))))
}

/// Evaluates a `cfg` predicate, such as `all(unix,not(windows))`, for x86-64 Linux with glibc. The predicate must not
/// contain spaces.
fn evaluate_cfg(predicate: &str) -> bool {
    let Some((operator, operands)) = predicate.strip_suffix(')').and_then(|rest| rest.split_once('(')) else {
        return TRUE_CFG_OPTIONS.contains(&predicate);
    };
    let mut depth = 0;
    let is_top_level_comma = |c: char| {
        depth += i32::from(c == '(') - i32::from(c == ')');
        c == ',' && depth == 0
    };
    let mut values = operands.split(is_top_level_comma).filter(|operand| !operand.is_empty()).map(evaluate_cfg);
    match operator {
        "all" => values.all(|value| value),
        "any" => values.any(|value| value),
        // The only other operator is `not`.
        _ => !values.any(|value| value),
    }
}

#[cfg(test)]
mod tests {
    use super::evaluate_cfg;

    #[test]
    fn cfg_predicates_are_evaluated_for_x86_64_linux() {
        let predicates =
            ["all()", r#"all(any(windows,unix),not(target_os="none"))"#, r#"all(unix,target_arch="arm")"#, "any()"];
        assert_eq!(predicates.map(evaluate_cfg), [true, true, false, false]);
    }
}
