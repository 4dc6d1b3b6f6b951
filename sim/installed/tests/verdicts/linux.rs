//! Tests behaviour of Linux that ordinary servers rely on: clocks with jitter, direct I/O, rare calls, several CPUs and
//! sanitizers.

use machine::needs::optional::URGENT_DATA;

use crate::{
    compilers::built,
    folder::Folder,
    outcome::{
        Sign::{Fingerprint, Gap, NoVerdict, Not, Passed},
        expect,
    },
};

/// A system that becomes ready only if `command` succeeds.
fn succeeding(command: &str) -> String {
    format!(
        "[node.db]\ncommand = '{command} && touch started && exec sleep infinity'\nready = 'test -e started'\n\
         [run]\ntime = '100ms'\nfaults = []\n"
    )
}

/// Demands that the C program succeeds with each argument.
fn assert_succeeds(source: &str, arguments: &[&str]) {
    let folder = built(("server.c", source), "cc", &[]);
    for argument in arguments {
        let found = folder.replay(&succeeding(&format!("/here/server {argument}")), "");
        assert!(found.has(Passed(1)), "{argument}: {found}");
    }
}

#[test]
fn rare_calls_behave_as_on_linux() {
    assert_succeeds(include_str!("probe.c"), &["futex", "peek", "signal", "timer", "chown"]);
}

#[test]
fn urgent_data_stops_a_read_or_is_refused_on_a_host_that_lacks_it() {
    let source = include_str!("probe.c");
    if URGENT_DATA.is_available() {
        assert_succeeds(source, &["urgent", "unread"]);
    } else {
        let folder = built(("server.c", source), "cc", &[]);
        folder.expect(&succeeding("/here/server no-urgent"), "", 0, Gap(&["refused", "MSG_OOB"]));
    }
}

#[test]
fn clocks_have_enough_jitter_for_an_entropy_source() {
    assert_succeeds(include_str!("jitter.c"), &["rdtsc", "clock"]);
}

#[test]
fn direct_io_checks_its_alignment() {
    assert_succeeds(include_str!("direct.c"), &["write-address", "read-address", "parts", "fcntl", "end", "empty"]);
}

/// Renews a lease of one second with a direct write.
const LEASE: &str = r#"
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>
static _Alignas(4096) char block[4096];
int main(void) {
    for (int file = open("lease", O_CREAT | O_RDWR | O_DIRECT, 0644);; usleep(100000)) {
        time_t start = time(0);
        if (pwrite(file, block, sizeof block, 0) != sizeof block) return 1;
        if (time(0) > start + 1) fputs("EXPIRED\n", stderr);
    }
}
"#;

#[test]
fn direct_io_waits_for_a_stalled_disk() {
    let folder = built(("server.c", LEASE), "cc", &[]);
    let system = "[node.db]\ncommand = 'exec /here/server'\nready = 'true'\n[run]\ntime = '4s'\nalarms = ['EXPIRED']";
    let stall = |time| format!("{{ at = '500ms', do = 'stall', node = 'db', for = '{time}' }}");
    folder.expect(system, &stall("3s"), 1, Fingerprint("no-alarms/"));
    folder.expect(system, &stall("300ms"), 0, Passed(1));
}

/// Writes a block back with the flags in its argument, and reports a long wait.
const WRITEBACK: &str = r#"
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>
int main(int count, char **all) {
    for (int file = open("log", O_CREAT | O_RDWR, 0644);; usleep(100000)) {
        time_t start = time(0);
        if (pwrite(file, "x", 1, 0) != 1 || sync_file_range(file, 0, 0, atoi(all[1]))) return 1;
        if (time(0) > start + 1) fputs("WAITED\n", stderr);
    }
}
"#;

#[test]
fn sync_file_range_waits_for_a_stalled_disk_only_if_asked_to() {
    let folder = built(("server.c", WRITEBACK), "cc", &[]);
    let system = |flags: u32| {
        format!(
            "[node.db]\ncommand = 'exec /here/server {flags}'\nready = 'true'\n[run]\ntime = '4s'\nalarms = ['WAITED']"
        )
    };
    let stall = "{ at = '500ms', do = 'stall', node = 'db', for = '3s' }";
    let (write, wait) = (libc::SYNC_FILE_RANGE_WRITE, libc::SYNC_FILE_RANGE_WAIT_AFTER);
    folder.expect(&system(write | wait), stall, 1, Fingerprint("no-alarms/"));
    folder.expect(&system(write), stall, 0, Passed(1));
}

#[test]
fn the_summary_names_a_refused_call() {
    let source = "long syscall(long, ...); int main(int count, char **all) { if (count > 1) syscall(425, 1, all); }";
    let folder = built(("server.c", source), "cc", &[]);
    folder.expect(&succeeding("/here/server ring"), "", 0, Gap(&["refused", "io_uring_setup"]));
    folder.expect(&succeeding("/here/server"), "", 0, Not(&Gap(&["refused"])));
}

#[test]
fn a_server_that_needs_a_refused_call_later_has_no_verdict() {
    let source = r#"long syscall(long, ...); void perror(const char *); int chdir(const char *);
        int main(int count, char **all) { syscall(425, 1, all); if (count > 1) chdir("none"); perror("error"); return 1; }"#;
    let folder = built(("server.c", source), "cc", &[]);
    for (argument, status, sign) in [("", 3, NoVerdict("refused-call")), ("other", 1, Fingerprint("programs-go-on/"))] {
        let system =
            format!("[node.db]\ncommand = 'sleep 4; exec /here/server {argument}'\nready = 'true'\n[run]\ntime = '5s'");
        folder.expect(&system, "{ at = '4.5s', do = 'clock', node = 'db', by = '1s' }", status, sign);
    }
}

#[test]
#[ignore = "slow: it needs the library of AddressSanitizer"]
fn a_sanitizer_fails_only_a_broken_program() {
    let source = "#include <stdlib.h>
        int main(int count, char **all) { volatile char *text = calloc(8, 1); free((void *)text); return count > 1 && *text; }";
    let folder = built(("server.c", source), "cc", &["-fsanitize=address"]);
    let run = |command: &str| {
        folder.write("system.toml", &format!("[test]\ncommand = '{command}'\n"));
        folder.line("run system.toml --seed 1")
    };
    expect(run("./server"), 0, &[Gap(&["leaks"])]);
    expect(run("./server again"), 1, &[]);
}

#[test]
fn every_way_to_count_cpus_follows_the_knob() {
    let source = "#define _GNU_SOURCE
        #include <sched.h>
        #include <stdio.h>
        #include <unistd.h>
        int main(void) { cpu_set_t set; sched_getaffinity(0, sizeof set, &set);
            printf(\"cpus %d %ld %ld \", CPU_COUNT(&set), sysconf(_SC_NPROCESSORS_ONLN), sysconf(_SC_NPROCESSORS_CONF)); }";
    let program = built(("server.c", source), "cc", &[]);
    let system = succeeding("/here/server && grep -c ^processor /proc/cpuinfo");
    for (knobs, line) in [("", "cpus 1 1 1 1"), ("cpus = 4", "cpus 4 4 4 4")] {
        let folder = Folder::with_knobs(knobs);
        std::fs::copy(program.path("server"), folder.path("server")).expect("the folder is writable");
        let found = folder.log(&system, "");
        assert!(found.text.contains(line), "{found}");
    }
}
