//! Derives version-dependent behaviour from a plan's kernel version.
//!
//! A saved plan must keep replaying the same run, so it names a version of the simulated kernel, and gets only the
//! fixes up to that version. `machine::kernel::version` lists them. This crate ties some of its own changes to the same
//! number.
//!
//! Release 0.5.0 had no `kernel` key. It enabled two fixes with the `name-server` and `epoll-wakes` knobs, and its
//! `shrink` could remove one knob but keep the other. No version describes such a plan. So if a plan sets either knob,
//! that knob decides about its fix, whatever the version.

use harness::{
    Plan,
    plan::{KernelVersions, Knob, Knobs, Size, vocabulary::HAND_WRITTEN},
};
use machine::kernel::version::{FIRST, Fix, NEWEST};

use super::{Installed, knobs};

/// Tells the plan parser which kernel versions exist, and how to infer the version of a plan without a `kernel` key.
pub const KERNELS: KernelVersions = KernelVersions {
    newest: NEWEST,
    // The newest kernel of release 0.6.0. Never raise it.
    default: 3,
    kernel_knobs: &["name-server", "epoll-wakes", "count-jumps"],
    legacy_generator_knobs: &["throttle", "forks", "test-threads"],
    legacy_version: infer_version_from_knobs,
};

/// The newest kernel version that release 0.5.0 could simulate. Plans up to this version keep that release's behaviour.
const RELEASE_0_5_0_KERNEL: u32 = Fix::EpollWakes.version();

/// The newest kernel version that release 0.6.0 could simulate.
const RELEASE_0_6_0_KERNEL: u32 = 3;

/// The newest kernel version that release 0.7.0 could simulate.
const RELEASE_0_7_0_KERNEL: u32 = 4;

/// Returns the kernel version of a plan that a release up to 0.5.0 saved without a `kernel` key.
fn infer_version_from_knobs(plan_knobs: &Knobs) -> u32 {
    let has_both_fixes = plan_knobs.get(knobs::NAME_SERVER) && plan_knobs.get(knobs::EPOLL_WAKES);
    if has_both_fixes { RELEASE_0_5_0_KERNEL } else { FIRST }
}

/// Rewrites a random plan as release 0.5.0 would have written it: without the `kernel` key, and with the knobs that
/// enabled that release's fixes. `compare` needs this form to run plans on a build of that release.
pub fn downgrade_to_release_0_5_0(mut plan: Plan<Installed>) -> Plan<Installed> {
    plan.knobs = plan.knobs.with_kernel(None);
    if plan.setup.has_servers() {
        plan.knobs.set(knobs::NAME_SERVER, true);
        plan.knobs.set(knobs::EPOLL_WAKES, true);
    }
    plan
}

/// Returns the version of the simulated kernel for a plan with these knobs. It is the newest one if they name none.
pub fn version(plan_knobs: &Knobs) -> u32 {
    plan_knobs.kernel().unwrap_or(NEWEST)
}

/// Returns the knobs for the separate run in which a node's `once` command prepares its initial disk.
///
/// That disk is part of the plan's run, so `once` uses the plan's kernel version. The exception is release 0.5.0, which
/// ran `once` without any fixes.
pub fn knobs_for_once(plan_knobs: &Knobs) -> Knobs {
    let once_version = if is_after_release_0_5_0(plan_knobs) { version(plan_knobs) } else { FIRST };
    let mut once_knobs = Knobs::default().with_kernel(Some(once_version));
    // Several machines start from this disk, so it must not depend on their addresses.
    once_knobs.set(knobs::NAME_SERVER, false);
    once_knobs
}

/// Whether the plan's kernel wakes the threads in `epoll_wait` when `epoll_ctl` adds a descriptor that is ready.
pub fn has_epoll_wakes(plan_knobs: &Knobs) -> bool {
    explicit_value(plan_knobs, knobs::EPOLL_WAKES).unwrap_or(version(plan_knobs) >= Fix::EpollWakes.version())
}

/// Whether the plan's kernel version and knobs give the machines a name server.
///
/// By default, a standalone test gets none. It has no other machines to look up, and must not find variables such as
/// `ADDRESS` in its environment.
pub fn has_name_server(plan_knobs: &Knobs, is_standalone_test: bool) -> bool {
    let by_default = version(plan_knobs) >= Fix::NameServer.version() && !is_standalone_test;
    explicit_value(plan_knobs, knobs::NAME_SERVER).unwrap_or(by_default)
}

/// Whether the plan's kernel version supports suspending a thread for a long time. Another step can then end a `hold`
/// step early, and a program's watchdog may make it exit during one without failing the run.
pub fn has_long_holds(plan_knobs: &Knobs) -> bool {
    version(plan_knobs) >= Fix::LongHolds.version()
}

/// Whether the plan's kernel version gives each source of variation its own seed, and each program its own streams.
pub fn has_separate_streams(plan_knobs: &Knobs) -> bool {
    version(plan_knobs) >= Fix::SeparateStreams.version()
}

/// Whether the plan runs a standalone test whose cases the simulation follows, and whose sources of variation have
/// knobs.
pub fn follows_cases(plan: &Plan<Installed>) -> bool {
    plan.setup.standalone_test().is_some() && has_separate_streams(&plan.knobs)
}

/// Whether the plan follows the cases of all runners whose results arrive one by one.
pub fn follows_all_cases(plan: &Plan<Installed>) -> bool {
    follows_cases(plan) && version(&plan.knobs) >= Fix::CaseBoundaries.version()
}

/// Whether a run checks the remaining invariants at rest after one has failed.
pub fn checks_all_invariants(plan_knobs: &Knobs) -> bool {
    version(plan_knobs) > RELEASE_0_7_0_KERNEL
}

/// Whether a procedure that begins with the loss of a machine may start while admin commands run.
pub fn loses_machines_during_commands(plan_knobs: &Knobs) -> bool {
    version(plan_knobs) > RELEASE_0_7_0_KERNEL
}

/// Whether a run compares the replicas before it retries the admin commands that failed.
pub fn compares_before_retries(plan_knobs: &Knobs) -> bool {
    version(plan_knobs) > RELEASE_0_7_0_KERNEL
}

/// Whether a run reports the order of its cases, to show that `shuffle` works. That adds code to the Python plugin.
pub fn verifies_shuffles(plan_knobs: &Knobs) -> bool {
    version(plan_knobs) > RELEASE_0_7_0_KERNEL
}

/// Whether programs get the variable that turns off LeakSanitizer.
pub fn skips_leak_checks(plan_knobs: &Knobs) -> bool {
    version(plan_knobs) >= Fix::NoLeakCheck.version()
}

/// Whether a check repeats its `dump` and `ready` commands only for the machines that have not answered correctly.
pub fn has_partial_retries(plan_knobs: &Knobs) -> bool {
    version(plan_knobs) > RELEASE_0_6_0_KERNEL
}

/// Whether the fingerprint of an exit or an alarm ends with the message that its log line has in quotes.
pub fn keeps_quoted_messages(plan_knobs: &Knobs) -> bool {
    version(plan_knobs) > RELEASE_0_6_0_KERNEL
}

/// Whether `**/` in a test's `results` covers several levels of directories.
pub fn has_recursive_results(plan_knobs: &Knobs) -> bool {
    version(plan_knobs) > RELEASE_0_6_0_KERNEL
}

/// Whether a test's runner decides which cases are subtests. Older plans guess that from the full names.
pub fn has_reported_nesting(plan_knobs: &Knobs) -> bool {
    version(plan_knobs) > RELEASE_0_6_0_KERNEL
}

/// Whether a Python fork server imports the codec for hostnames in advance.
pub fn preloads_hostname_codec(plan_knobs: &Knobs) -> bool {
    version(plan_knobs) > RELEASE_0_6_0_KERNEL
}

/// Whether admin commands are under test themselves: a local one gets failed calls and every clean stop's signal, and
/// the invariants must answer before an interrupted one runs again.
pub fn tests_admin_commands(plan_knobs: &Knobs) -> bool {
    version(plan_knobs) > RELEASE_0_6_0_KERNEL
}

/// Whether a workload checks the other replicas if the one that a procedure must keep is empty.
pub fn checks_empty_replicas(plan_knobs: &Knobs) -> bool {
    version(plan_knobs) > RELEASE_0_6_0_KERNEL
}

/// Whether the `jobs` workload waits for late duplicates even in a run without faults.
pub fn always_awaits_repeated_jobs(plan_knobs: &Knobs) -> bool {
    version(plan_knobs) > RELEASE_0_6_0_KERNEL
}

/// Whether a node's `once` command, which prepares its initial disk, runs with its clock at the system file's `date`.
/// Up to release 0.5.0, it did so only in an image.
pub fn once_has_date(plan_knobs: &Knobs) -> bool {
    is_after_release_0_5_0(plan_knobs)
}

/// Whether a plan that compares the output of `survives` invariants may continue past `time`, as its `overtime` knob
/// allows, with any kind of client. Up to release 0.5.0, that required clients that receive their operations from
/// Reenact.
pub fn states_have_overtime(plan_knobs: &Knobs) -> bool {
    is_after_release_0_5_0(plan_knobs)
}

/// Returns the maximum size of the values that a plan's clients write.
///
/// This is the `value-size` knob. A hand-written plan that omits the knob uses its system file's `value-size` instead,
/// except on the kernels up to release 0.5.0, which ignored that key in such plans.
pub fn value_size(plan: &Plan<Installed>) -> Size {
    let defaults_to_file = plan.scenario == HAND_WRITTEN && is_after_release_0_5_0(&plan.knobs);
    if defaults_to_file && !is_set(&plan.knobs, knobs::VALUE_SIZE.name()) {
        plan.setup.client.value_size
    } else {
        plan.knobs.get(knobs::VALUE_SIZE)
    }
}

/// Whether a plan uses a newer kernel version than release 0.5.0 had.
fn is_after_release_0_5_0(plan_knobs: &Knobs) -> bool {
    version(plan_knobs) > RELEASE_0_5_0_KERNEL
}

/// Whether a plan sets the knob with this name explicitly, instead of relying on its default.
fn is_set(plan_knobs: &Knobs, knob: &str) -> bool {
    plan_knobs.iter().any(|(name, _)| name == knob)
}

/// Returns the value that a plan sets for a knob, or `None` if it relies on the default.
pub fn explicit_value(plan_knobs: &Knobs, knob: Knob<bool>) -> Option<bool> {
    is_set(plan_knobs, knob.name()).then(|| plan_knobs.get(knob))
}

#[cfg(test)]
mod tests {
    use harness::plan::Vocabulary;

    use super::*;
    use crate::spec::SystemFile;

    #[test]
    fn a_random_plan_without_the_key_has_the_kernel_of_release_0_5_0() {
        let system = SystemFile::parse("node.db.command = 'x'", ".").expect("the file is valid");
        let mut plan = Plan::<Installed>::new("faults", 1, system);
        plan.knobs.set(knobs::FORKS, true);
        let text = downgrade_to_release_0_5_0(plan).to_string();
        let read = Plan::<Installed>::parse(&text, &Vocabulary::of::<Installed>()).expect("the plan is valid");
        assert!(!text.contains("kernel"), "{text}");
        assert_eq!(version(&read.knobs), Fix::EpollWakes.version());
    }
}
