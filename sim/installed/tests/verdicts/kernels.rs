//! Tests details of the simulated kernel.

use std::fs;

use crate::{folder::Folder, functions::compile, outcome::Sign::Passed};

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
    let system = "[node.db]
command = 'exec /here/entries'
ready = 'true'
[run]
time = '1s'";
    folder.expect(system, step, 0, Passed(1));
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
