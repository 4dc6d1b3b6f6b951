//! Tests that old plans and system files parse to their current form.

use harness::{Plan, plan::Vocabulary};

use crate::spec::{Installed, SystemFile};

fn printed(rest: &str) -> String {
    let text = format!("reenact = 1\nscenario = 'faults'\nseed = '1'\nsystem = \"node.db.command = 'x'\"\n{rest}");
    Plan::<Installed>::parse(&text, &Vocabulary::of::<Installed>()).expect("the plan is valid").to_string()
}

#[test]
fn the_kernel_key_and_its_knobs_are_dropped() {
    let stored = "kernel = 1\nknobs = { name-server = false, epoll-wakes = true, count-jumps = true }";
    assert_eq!(printed(stored), printed("knobs = { count-jumps = true }"));
    assert!(!printed(stored).contains("kernel"));
}

#[test]
fn a_count_step_becomes_a_mark() {
    let count = "steps = [{ at = '1s', do = 'count', in = 'start', subject = 'a', way = 'kill', pair = true }]";
    assert_eq!(printed(count), printed("steps = [{ at = '1s', do = 'mark' }]"));
}

#[test]
fn a_clean_restart_is_a_restart() {
    let [alias, name] =
        ["clean-restart", "restart"].map(|step| format!("steps = [{{ at = '1s', do = '{step}', node = 'db' }}]"));
    assert_eq!(printed(&alias), printed(&name));
}

/// A system file that uses each old name, and has an environment variable with the same name as one.
const OLD: &str = "[node.db]\ncommand = 'x'\nholds = 'part'\nenv = { holds = 'a' }\n\
                   [invariant.a]\ncommand = 'x'\nholds = 'never-falls'\n[run]\n\
                   without = [\"holds\", \"pairs\", \"flapping\"]\n";
const CURRENT: &str = "[node.db]\ncommand = 'x'\nstores = 'part'\nenv = { holds = 'a' }\n\
                       [invariant.a]\ncommand = 'x'\nproperty = 'never-falls'\n[run]\n\
                       without = [\"thread-holds\", \"overlapping-work\", \"flapping\"]\n";

#[test]
fn old_names_are_rewritten() {
    for text in [OLD, CURRENT] {
        let system = SystemFile::parse(text, ".").expect("the file is valid");
        assert_eq!((system.text.as_str(), system.disabled_search_parts.len()), (CURRENT, 2));
    }
}

#[test]
fn a_table_with_both_names_is_refused() {
    for line in ["stores = 'part'", "property = 'never-falls'"] {
        let both = format!("{line}\nholds = {}", line.rsplit(' ').next().expect("it has a value"));
        let error = SystemFile::parse(&CURRENT.replace(line, &both), ".").expect_err("it has both names");
        assert!(error.problem.to_string().contains("is an alias of"), "{error}");
    }
}
