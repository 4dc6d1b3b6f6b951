//! The version of the simulated kernel in plans. `version` of the kernel model has the table of versions.
//!
//! Release 0.5.0 switched two fixes on by knobs, and its `shrink` could leave one of them alone. No version describes
//! such a plan, so a knob that a plan sets still decides for its fix.

use harness::{
    Plan,
    plan::{Kernels, Knob, Knobs, Size, vocabulary::HAND_WRITTEN},
};
use machine::kernel::version::{FIRST, Fix, NEWEST};

use super::{Installed, knobs};

pub const KERNELS: Kernels = Kernels {
    newest: NEWEST,
    // The newest kernel of release 0.6.0. Never raise it.
    default: 3,
    former_knobs: &["name-server", "epoll-wakes"],
    drawn_knobs: &["throttle", "forks", "test-threads"],
    of_release,
};

fn of_release(set: &Knobs) -> u32 {
    if set.get(knobs::NAME_SERVER) && set.get(knobs::EPOLL_WAKES) { Fix::EpollWakes.version() } else { FIRST }
}

/// Returns a random plan as release 0.5.0 wrote it: for the kernel of that release, with knobs in place of the key.
pub fn without_key(mut plan: Plan<Installed>) -> Plan<Installed> {
    plan.knobs = plan.knobs.with_kernel(None);
    if plan.setup.has_servers() {
        plan.knobs.set(knobs::NAME_SERVER, true);
        plan.knobs.set(knobs::EPOLL_WAKES, true);
    }
    plan
}

/// The version of a plan with these knobs.
pub fn version(set: &Knobs) -> u32 {
    set.kernel().unwrap_or(NEWEST)
}

/// Returns the knobs of the run of the command `once`, for a plan with the knobs `set`. Its disk is a part of that
/// plan's run, so it has the same kernel. But release 0.5.0 did not give `once` its fixes.
pub fn of_once(set: &Knobs) -> Knobs {
    let version = if version(set) <= Fix::EpollWakes.version() { FIRST } else { version(set) };
    let mut own = Knobs::default().with_kernel(Some(version));
    // Machines share the disk, so it must not depend on their addresses.
    own.set(knobs::NAME_SERVER, false);
    own
}

/// Whether `epoll_ctl` wakes the threads in `epoll_wait`.
pub fn has_epoll_wakes(set: &Knobs) -> bool {
    chosen(set, knobs::EPOLL_WAKES).unwrap_or(version(set) >= Fix::EpollWakes.version())
}

/// Whether machines have a name server. A test without a system has no names to ask for, and must not find variables
/// such as `ADDRESS` in its environment.
pub fn has_name_server(set: &Knobs, is_lone_test: bool) -> bool {
    chosen(set, knobs::NAME_SERVER).unwrap_or(version(set) >= Fix::NameServer.version() && !is_lone_test)
}

/// Whether steps can end holds, and whether a watchdog may end a program during a long one.
pub fn has_long_holds(set: &Knobs) -> bool {
    version(set) >= Fix::LongHolds.version()
}

/// Whether `once` runs at the date of the system file. Up to release 0.5.0, it did so only in an image.
pub fn once_has_date(set: &Knobs) -> bool {
    version(set) > Fix::EpollWakes.version()
}

/// Whether a plan that compares states gets its overtime with any client. Up to release 0.5.0, the clients had to take
/// orders.
pub fn states_have_overtime(set: &Knobs) -> bool {
    version(set) > Fix::EpollWakes.version()
}

/// The size of the longest value. Up to release 0.5.0, a hand-written plan ignored that of its system file.
pub fn value_size(plan: &Plan<Installed>) -> Size {
    let is_of_file = plan.scenario == HAND_WRITTEN && version(&plan.knobs) > Fix::EpollWakes.version();
    let is_set = is_set(&plan.knobs, knobs::VALUE_SIZE.name());
    if is_of_file && !is_set { plan.setup.client.value_size } else { plan.knobs.get(knobs::VALUE_SIZE) }
}

fn is_set(set: &Knobs, knob: &str) -> bool {
    set.iter().any(|(name, _)| name == knob)
}

/// The value of a knob, if the plan sets it.
fn chosen(set: &Knobs, knob: Knob<bool>) -> Option<bool> {
    is_set(set, knob.name()).then(|| set.get(knob))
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
        let text = without_key(plan).to_string();
        let read = Plan::<Installed>::parse(&text, &Vocabulary::of::<Installed>()).expect("the plan is valid");
        assert!(!text.contains("kernel"), "{text}");
        assert_eq!(version(&read.knobs), Fix::EpollWakes.version());
    }
}
