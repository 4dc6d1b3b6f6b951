//! Assigns each test of the workspace to one step, so that no test runs twice and none is left out.

use super::Name;
use crate::metadata::Target;
use crate::quick;
use crate::suite::Test;

/// The modules whose slow tests need servers or Python.
const SERVER_MODULES: [&str; 4] = ["guides::", "python::", "races::", "servers::"];

/// The binary whose tests call cargo, and so lock the main build directory.
pub const OUTSIDE: &str = "outside";

/// Returns the step that runs a test. `night` lists the functions that are marked as nightly tests.
///
/// Returns `None` for the one test that `ci/jobs/hosts` runs.
pub fn step_of(test: &Test, night: &[String]) -> Option<Name> {
    let binary = if test.binary.is_integration_test { test.binary.target.as_str() } else { "" };
    let function = test.name.rsplit("::").next().unwrap_or_default();
    if test.is_ignored && night.iter().any(|name| name == function) {
        return Some(if binary == OUTSIDE { Name::NewestCrates } else { Name::Searches });
    }
    Some(match (binary, test.is_ignored) {
        (OUTSIDE, _) => Name::Outside,
        ("systems", _) if test.name.starts_with("production::") => Name::ProductionSystem,
        ("systems", _) => Name::Systems,
        ("public", _) => Name::Histories,
        ("oracle", _) => Name::Compose,
        ("browser", _) => Name::Pages,
        ("kernel", true) => Name::Users,
        ("hosts", true) if function.starts_with("nightly_") => return None,
        ("hosts", true) => Name::Hosts,
        (_, true) if SERVER_MODULES.iter().any(|module| test.name.starts_with(module)) => Name::Systems,
        (_, true) => Name::SlowTests,
        (_, false) if quick::PROGRAMS.contains(&binary) => Name::Tests,
        (quick::VERDICTS, false) if quick::OF_VERDICTS.contains(&test.name.as_str()) => Name::Tests,
        (_, false) if test.binary.has_unit_tests && !is_large(&test.binary.package) => Name::Tests,
        (_, false) => Name::MoreTests,
    })
}

fn is_large(package: &str) -> bool {
    quick::LARGE_CRATES.contains(&package)
}

/// Whether a binary can contain tests of a step. A check compiles only the binaries that its steps need.
pub fn may_contain(package: &str, target: &Target, step: Name) -> bool {
    let is_one_of = |binaries: &[&str]| target.is_integration_test() && binaries.contains(&target.name.as_str());
    match step {
        Name::Tests if target.has_unit_tests() => !is_large(package),
        Name::Tests => is_one_of(&quick::PROGRAMS) || is_one_of(&[quick::VERDICTS]),
        Name::Outside | Name::NewestCrates => is_one_of(&[OUTSIDE]),
        Name::ProductionSystem => is_one_of(&["systems"]),
        Name::Histories => is_one_of(&["public"]),
        Name::Compose => is_one_of(&["oracle"]),
        Name::Pages => is_one_of(&["browser"]),
        Name::Users => is_one_of(&["kernel"]),
        Name::Hosts => is_one_of(&["hosts"]),
        _ => true,
    }
}

/// Returns a key that sorts expensive tests first, so that the queue ends with tests that take milliseconds.
pub fn queue_position(test: &Test) -> impl Ord + use<> {
    let starts_servers = test.is_ignored || test.binary.target == "systems";
    let simulates_programs = ["installed", "reenact"].contains(&test.binary.package.as_str());
    (!starts_servers, !test.binary.is_integration_test, !simulates_programs)
}

#[cfg(test)]
mod assignment {
    use super::*;

    #[test]
    fn a_test_belongs_to_the_step_of_its_binary_and_its_mark() {
        let night = ["a_search".to_owned()];
        for (binary, name, is_ignored, step) in [
            ("program", "a_command", false, Some(Name::Tests)),
            ("verdicts", quick::OF_VERDICTS[0], false, Some(Name::Tests)),
            ("verdicts", "steps::a_replay", false, Some(Name::MoreTests)),
            ("a_new_binary", "a_replay", false, Some(Name::MoreTests)),
            ("a_new_binary", "a_replay", true, Some(Name::SlowTests)),
            ("program", "guides::a_page", true, Some(Name::Systems)),
            ("systems", "a_search", true, Some(Name::Searches)),
            ("verdicts", "steps::a_search", true, Some(Name::Searches)),
            // A similar name does not move a test to the night.
            ("verdicts", "steps::a_search_is_replayed", true, Some(Name::SlowTests)),
            ("verdicts", "steps::a_search", false, Some(Name::MoreTests)),
            ("hosts", "findings::nightly_all", true, None),
        ] {
            assert_eq!(step_of(&Test::example(binary, name, is_ignored), &night), step, "{binary} {name}");
        }
    }

    #[test]
    fn the_test_command_runs_the_unit_tests_of_small_crates() {
        for (package, is_ignored, step) in
            [("shim", false, Name::Tests), ("shim", true, Name::SlowTests), ("installed", false, Name::MoreTests)]
        {
            assert_eq!(step_of(&Test::unit_example(package, is_ignored), &[]), Some(step), "{package}");
        }
    }
}
