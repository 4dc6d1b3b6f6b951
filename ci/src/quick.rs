//! Lists the tests that the README's test command runs. CI runs all the others.
//!
//! Together they show that each checker detects a broken system, and that each command works once. To keep the command
//! quick, add a test here only if it is the first one for a checker or a command. The command also runs the unit tests
//! that compile cheaply.

use crate::suite::Test;

/// The crates whose unit tests only CI runs. Each takes about as long to compile as the unit tests of all others.
pub const LARGE_CRATES: [&str; 4] = ["harness", "installed", "node", "scenarios"];

/// The test programs that run as a whole.
pub const PROGRAMS: [&str; 9] = [
    // Each checker of the store reports a broken list of events, and accepts a sound one.
    "event_files",
    // The store's scenarios find their defects.
    "runs",
    // The checkers of histories.
    "brute_force",
    "formats",
    "workloads",
    // The checker of storage libraries.
    "storage",
    // The commands of the harness, on a small system and on the store, its regressions, and released files.
    "cli",
    "program",
    // `doctor`, and the shell of `open`.
    "hosts",
];

/// The test program of installed systems, of which only some tests run.
pub const VERDICTS: &str = "verdicts";

/// The chosen tests of [`VERDICTS`].
pub const OF_VERDICTS: [&str; 26] = [
    // The checkers of programs and of keys.
    "promises::a_program_with_a_dump_notices_every_switch",
    "promises::commands_notice_a_lost_write_and_a_stale_read",
    "promises::a_compare_and_set_is_judged_and_must_work",
    // The checkers of all other workloads.
    "workloads::commands_notice_every_switch",
    // `invariants`, `procedures-end` and `assertions`.
    "operator::each_property_of_an_invariant_can_fail",
    "blame::a_later_step_that_the_system_refuses_is_a_violation_also_without_a_fault",
    "assertions::only_a_false_always_and_a_reached_unreachable_fail_a_run",
    // `survives`.
    "survival::a_field_that_a_restart_a_rollback_or_an_admin_command_loses_is_found",
    // A power loss takes unsynced writes, and a run that has tested nothing does not pass.
    "commands::a_kept_plan_with_a_power_loss_fails_only_without_syncs",
    "obligations::a_release_whose_server_no_machine_runs_does_not_pass",
    // `run`, with a system file and with a compose file.
    "command_line::known_failures_are_reported_and_fail_nothing",
    "containers::services_start_in_their_order_and_share_a_volume",
    // `test`, and its checker.
    "own_tests::a_test_that_always_fails_says_whether_the_simulation_is_the_cause",
    // `plan`.
    "search::a_plan_has_the_values_that_its_run_has_drawn",
    // `shrink`.
    "ends::shrinking_keeps_the_cause",
    // `confirm`.
    "fixes::a_changed_script_is_confirmed_only_against_its_earlier_copy",
    // `report`.
    "wording::the_page_shows_the_operations_on_the_key_with_their_questions_and_messages",
    // `fuzz` and `corpus`.
    "crash_points::shards_have_the_same_plans_and_merge_adds_their_hits",
    // `determinism`.
    "commands::the_seed_decides_everything",
    // `compare`.
    "wording::compare_refuses_files_that_have_no_common_faults",
    // `init`.
    "command_line::init_writes_whole_systems_and_replaces_nothing",
    // `bench`.
    "command_line::bench_runs_a_system_on_both_kernels",
    // `coverage`.
    "functions::coverage_names_the_functions_that_no_run_has_reached",
    // `enter`.
    "moments::commands_run_at_a_time_of_the_replay_and_reach_the_peers",
    // `open`.
    "moments::open_takes_the_machine_that_has_failed",
    // `list`.
    "command_line::the_list_of_calls_says_how_far_each_is_supported",
];

/// Fails if a test in [`OF_VERDICTS`] was renamed or ignored, because it would silently leave the test command.
pub fn check_names(tests: &[Test]) -> anyhow::Result<()> {
    let verdicts: Vec<&Test> = tests.iter().filter(|test| test.binary.target == VERDICTS).collect();
    let exists = |name: &&str| verdicts.iter().any(|test| test.name == *name && !test.is_ignored);
    match OF_VERDICTS.into_iter().find(|name| !exists(name)) {
        // With `--changed`, the binary may not be selected.
        Some(name) if !verdicts.is_empty() => anyhow::bail!("there is no test `{name}`; correct ci/src/quick.rs"),
        _ => Ok(()),
    }
}
