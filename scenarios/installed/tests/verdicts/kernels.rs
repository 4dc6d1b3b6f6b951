//! Tests how a plan selects the version of the simulated kernel.

use std::fs;

use harness::{Plan, plan::Vocabulary};
use installed::Installed;
use machine::kernel::version::NEWEST;

use crate::{folder::Folder, functions::compile};

/// The node logs whether its kernel has a name server.
const SYSTEM: &str = r#"
system = '''
[node.db]
command = "grep -q nameserver /etc/resolv.conf && echo with names || echo without names; exec sleep 100"
ready = "true"
[run]
time = "1s"
'''
"#;

const HAND_WRITTEN: &str = "scenario = 'hand-written'\n";
const DRAWN: &str = "tests = 'installed'\nscenario = 'faults'\n";
const RECORDED: &str = "[recorded]\nclass = 'safety'\n";

fn text(head: &str, tail: &str) -> String {
    format!("reenact = 1\nseed = '1'\n{head}{SYSTEM}{tail}")
}

fn parse(text: &str) -> Plan<Installed> {
    Plan::parse(text, &Vocabulary::of::<Installed>()).expect("the plan is valid")
}

#[test]
fn a_plan_without_the_key_gets_the_kernel_of_its_author() {
    let both = "knobs = { forks = true, name-server = true, epoll-wakes = true }\n";
    for (head, tail, version) in [
        (HAND_WRITTEN.to_owned(), "", 3),
        (format!("{HAND_WRITTEN}knobs = {{ forks = true }}\n"), "", 3),
        (format!("{DRAWN}knobs = {{ time = '1s' }}\n"), "", 3),
        (HAND_WRITTEN.to_owned(), RECORDED, 1),
        ("scenario = 'faults'\n".to_owned(), "", 1),
        (format!("{DRAWN}knobs = {{ throttle = true }}\n"), "", 1),
        (format!("{DRAWN}knobs = {{ test-threads = 2 }}\n"), "", 1),
        (format!("{DRAWN}knobs = {{ name-server = true }}\n"), RECORDED, 1),
        (format!("{DRAWN}{both}"), "", 2),
        (format!("{HAND_WRITTEN}kernel = 2\n"), RECORDED, 2),
    ] {
        let plan = parse(&text(&head, tail));
        assert_eq!(plan.knobs.kernel(), Some(version), "{head}{tail}");
        assert_eq!(parse(&plan.without_record().to_string()).knobs, plan.knobs, "{head}{tail}");
    }
}

#[test]
fn a_kernel_that_the_program_lacks_is_refused() {
    let folder = Folder::new("");
    for version in [0, NEWEST + 1] {
        folder.write("plan.toml", &text(&format!("{HAND_WRITTEN}kernel = {version}\n"), ""));
        assert_eq!(folder.run(&["replay", "plan.toml"]).0, 2);
    }
}

#[test]
fn shrink_resets_the_knobs_and_keeps_the_kernel() {
    // The failure of the last plan does not need `epoll-wakes`.
    for (choice, alarm, version, kept) in [
        ("knobs = { burst = 2 }", "with names", 3, vec![]),
        ("kernel = 1\nknobs = { burst = 2 }", "without names", 1, vec![]),
        ("kernel = 1\nknobs = { burst = 2, epoll-wakes = true }", "without names", 1, vec!["epoll-wakes"]),
    ] {
        let folder = Folder::new("");
        let plan = text(&format!("{HAND_WRITTEN}{choice}\n"), "");
        folder.write("plan.toml", &plan.replace("[run]", &format!("[run]\nalarms = [\"{alarm}\"]")));
        let (_, output) = folder.run(&["shrink", "plan.toml", "-o", "small.toml", "--jobs", "1"]);
        let small = parse(&fs::read_to_string(folder.path("small.toml")).expect(&output));
        assert_eq!(small.knobs.kernel(), Some(version));
        assert_eq!(small.knobs.iter().map(|(name, _)| name).collect::<Vec<_>>(), kept);
    }
}

/// Each function begins with an instruction that a single step disturbs. The program fails if it sees the trap flag.
const ENTRIES: &str = r#"
#include <unistd.h>
#define FUNCTION(name, code) long name(void); \
    __asm__(".text; .type " #name ", @function; " #name ": " code "; ret; .size " #name ", . - " #name);
FUNCTION(read_cycles, "rdtsc")
FUNCTION(read_ordered, "rdtscp")
FUNCTION(read_flags, "pushf; pop %rax")
int main(void) {
    while (read_cycles(), read_ordered(), !(read_flags() & 256)) usleep(10000);
    return 1;
}
"#;

#[test]
fn a_breakpoint_leaves_the_first_instruction_of_a_function_intact() {
    let folder = Folder::new("");
    folder.write("entries.c", ENTRIES);
    compile(&folder, "cc", &["-o", "entries", "entries.c"]);
    let step = "{ on = { fact = 'enters', function = 'read_*', nth = 9 }, within = '1s', do = 'hold', for = '1ms' }";
    for (version, status) in [(NEWEST, 0), (2, 1)] {
        let plan = text(&format!("{HAND_WRITTEN}kernel = {version}\nsteps = [{step}]\n"), "");
        folder.write("plan.toml", &plan.replace("exec sleep 100", "exec /here/entries"));
        let (found, output) = folder.run(&["replay", "plan.toml"]);
        assert_eq!(found, status, "{output}");
    }
}

#[test]
fn the_copy_of_a_project_keeps_hard_links() {
    let folder = Folder::new("");
    folder.write("one/file", "");
    fs::hard_link(folder.path("one/file"), folder.path("other")).expect("the folder is writable");
    let (status, output) = folder.run(&["test", "--seed", "1", "--", "test one/file -ef other"]);
    assert_eq!(status, 0, "{output}");
}

/// Succeeds if a large mapping of a tmpfs file is aligned as it would be on ext4.
const LARGE_MAP: &str = r#"
#define _GNU_SOURCE
#include <sys/mman.h>
int main(void) {
    char *start = mmap(0, 5 << 20, PROT_READ, MAP_PRIVATE, memfd_create("", 0), 4096);
    return (unsigned long) start % (2 << 20) != 4096;
}
"#;

#[test]
fn the_address_of_a_large_mapping_does_not_depend_on_its_file_system() {
    let folder = Folder::new("test.command = './map'");
    folder.write("map.c", LARGE_MAP);
    compile(&folder, "cc", &["-o", "map", "map.c"]);
    let (status, output) = folder.run(&["run", "system.toml", "--seed", "1"]);
    assert_eq!(status, 0, "{output}");
}
