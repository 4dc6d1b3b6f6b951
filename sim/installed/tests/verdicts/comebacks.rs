//! Checks that a program's exit is judged by what happens after it, and that crashes are recognised in every language.

use crate::{
    folder::Folder,
    functions::compile,
    image,
    outcome::{
        Sign::{self, All, Cause, CauseEnds, Checked, Fingerprint, Gap, NoVerdict, Not, Quotes, Says, Signal},
        expect,
    },
    promises::CLOCK,
    wording,
};

const KILL: &str = "{ at = '1.9s', do = 'kill', node = 'db' }";
const STOP: &str = "{ at = '1s', do = 'restart', node = 'db' }";
const PASS: Sign = Checked("comes-back");
const ENDED: Sign = Fingerprint("programs-go-on/ended");
const SERVE: &str = "exec /here/keeper serve log";

/// A system whose program is a script, in which `$START` is the number of the start.
fn script(folder: &Folder, policy: &str, text: &str) -> String {
    folder.write("server.sh", &format!("echo >> starts; START=$(wc -l < starts)\n{text}\n"));
    format!(
        "[node.db]\ncommand = 'exec sh /here/server.sh'\nrestart = '{policy}'\n[run]\ntime = '2s'\nrecovery = '20s'\n"
    )
}

#[test]
fn a_program_that_never_stays_up_fails_with_any_status() {
    let folder = Folder::new("");
    let again = Cause("it ends again and again");
    for (text, status, wanted) in [
        ("[ $START = 1 ] && exec sleep 1000; sleep 1.5; echo already running".to_owned(), 1, again),
        (format!("[ $START = 1 ] && {SERVE}; timeout 8 /here/keeper serve log | cat"), 1, again),
        ("sleep 5; echo FATAL: out of memory".to_owned(), 1, again),
        // The service recovers, and the job is as it is without faults.
        ("[ $START = 1 -o $START -gt 3 ] && exec sleep 1000; sleep 1.5".to_owned(), 0, PASS),
        ("sleep 1.5; echo 0 errors".to_owned(), 0, Gap(&["repeated-job", "db"])),
        ("sleep 7".to_owned(), 0, Gap(&["repeated-job", "db"])),
    ] {
        folder.expect(&script(&folder, "always", &text), KILL, status, wanted);
    }
}

#[test]
fn the_last_start_has_time_to_fail() {
    let folder = Folder::new("");
    for (later, status, wanted) in [
        ("/here/keeper serve log & sleep 0.5; exit 1", 1, ENDED),
        ("/here/keeper serve log & sleep 15; exit 1", 1, ENDED),
        ("timeout 3 /here/keeper serve log; exec sleep 1000", 1, Cause("does not listen on port")),
        (SERVE, 0, PASS),
    ] {
        let system = script(&folder, "never", &format!("[ $START = 1 ] && {SERVE}; {later}"));
        folder.expect(&system, KILL, status, wanted);
    }
}

/// The output of runtimes at a crash, and the function or the words that the failure must quote.
const CRASHES: [(&str, &str); 9] = [
    (
        "panic: nil map\n\ngoroutine 1 [running]:\npanic({0x1})\n\ta.go:1\nmain.(*Log).add(0x2)\n\tb.go:2",
        "`main.(*Log).add`",
    ),
    ("[db] fatal error: concurrent map writes\n[db] goroutine 7 [running]:\n[db] main.put()", "`main.put`"),
    ("thread 'main' panicked at src/main.rs:3:5:\nno entry", "no entry"),
    (
        "Exception in thread \"main\" java.lang.Error\n\tat java.base/java.util.A.b(A.java:1)\n\
         \tat db.Log.add(Log.java:2)",
        "`db.Log.add`",
    ),
    (
        "Traceback (most recent call last):\n  File \"a\", line 9, in <module>\n  File \"a\", line 2, in add\n\
         KeyError: 1",
        "`add`",
    ),
    ("/a.js:1\n  ^\n\nTypeError: no function\n    at add (/a.js:1:1)\n\nNode.js v20.1.0", "`add`"),
    ("Unhandled exception. System.NullReferenceException: none\n   at Db.Log.Add() in a.cs:line 1", "`Db.Log.Add`"),
    ("Kernel pid terminated (application_controller) ({application_terminated,db,shutdown})", "Kernel pid"),
    (
        "==7==ERROR: AddressSanitizer: heap-use-after-free\n    #0 0x1 in __asan_memcpy\n    #1 0x2 in add a.c:1",
        "`add`",
    ),
];

/// The output of programs that exit on purpose.
const EXITS: [&str; 5] = [
    "FATAL: the database is down",
    "fatal error: no leader",
    "panic: dial tcp 10.0.0.2:80: connect: connection refused\n\ngoroutine 1 [running]:\nmain.main()\n\ta.go:1",
    "Traceback (most recent call last):\n  File \"a\", line 9, in <module>\nConnectionRefusedError: [Errno 111]",
    "Traceback (most recent call last):\n  File \"a\", line 2, in handle\nKeyError: 1\ngiving up",
];

#[test]
fn restart_allows_an_exit_but_no_crash_in_any_language() {
    let folder = Folder::new("");
    let once = |end: &str| script(&folder, "always", &format!("[ $START = 2 ] || exec sleep 1000; {end}"));
    for (report, wanted) in CRASHES {
        folder.write("report", report);
        let wanted =
            if wanted.starts_with('`') { format!("{} {wanted}", wording::CRASHED_IN) } else { wanted.to_owned() };
        expect(folder.replay(&once("cat /here/report | cat"), KILL), 1, &[ENDED, Quotes(&wanted)]);
    }
    for output in EXITS {
        folder.write("report", output);
        folder.expect(&once("cat /here/report; exit 1"), KILL, 0, PASS);
    }
}

#[test]
fn a_crash_counts_during_a_stop_and_under_a_supervisor() {
    let folder = Folder::new("");
    let at_stop = || script(&folder, "never", "trap 'cat /here/report; exit 2' TERM; sleep 1000 & wait");
    let supervised = || script(&folder, "never", "sleep 3; cat /here/report; exec sleep 1000");
    let stacks = "\ngoroutine 2 [sleep]:\ntime.Sleep(0x1)\n\ttime.go:1".repeat(2000);
    folder.write("report", &format!("fatal error: unlock of unlocked mutex{stacks}\n"));
    folder.expect(&at_stop(), STOP, 1, Cause("panic while it stops: fatal error: unlock of unlocked mutex"));
    folder.expect(&supervised(), CLOCK, 1, All(&[ENDED, Says(wording::PROCESS_CRASHES)]));
    folder.write("report", CRASHES[4].0);
    folder.expect(&at_stop(), STOP, 1, Cause("panic while it stops: KeyError"));
    folder.write("report", &CRASHES[4].0.replace("KeyError: 1", "KeyboardInterrupt"));
    folder.expect(&at_stop(), STOP, 0, PASS);
    folder.write("report", "panic: caught\ngoroutine 5 [running]:\nruntime/debug.Stack()\n\tstack.go:1\n");
    folder.expect(&supervised(), CLOCK, 0, PASS);
}

#[test]
fn an_exception_that_ends_a_process_counts_under_a_supervisor() {
    let folder = Folder::new("");
    let supervised = |status| {
        script(&folder, "never", &format!("sleep 3; sh -c 'cat /here/report; exit {status}'; exec sleep 1000"))
    };
    for (report, _) in [CRASHES[3], CRASHES[4], CRASHES[7]] {
        folder.write("report", &format!("{report}\n"));
        folder.expect(&supervised(1), CLOCK, 1, ENDED);
        // The program has only logged the error.
        folder.expect(&supervised(0), CLOCK, 0, PASS);
    }
    folder.write("report", &format!("{}\n", EXITS[3]));
    folder.expect(&supervised(1), CLOCK, 0, PASS);
}

#[test]
fn a_container_ends_with_its_main_process() {
    let folder = image::folder(&[]);
    let compose = |end: &str| {
        let service = format!("{{image: target/db.tar, entrypoint: [sh, -c, 'keeper serve log & {end}']}}");
        format!("services:\n  db: {service}\nx-reenact: {{run: {{time: 2s, recovery: 5s}}}}\n")
    };
    expect(
        folder.compose(&compose("sleep 3; echo lost the database"), CLOCK),
        1,
        &[ENDED, Quotes("lost the database")],
    );
    expect(folder.compose(&compose("wait"), CLOCK), 0, &[PASS]);
}

/// A server that waits for some milliseconds, and then crashes in the way that its second argument chooses.
const CRASHER: &str = r#"
#include <assert.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
char *volatile nowhere;
void again(int number) { signal(number, SIG_DFL); raise(number); }
void store(void) { *nowhere = 1; }
void measure(void) { exit(strlen(nowhere)); }
void check(void) { assert(nowhere); }
void trap(void) { __asm__ volatile("int3"); }
int main(int count, char **arguments) {
    usleep(1000 * atoi(arguments[1]));
    switch (arguments[2][0]) {
        case 'h': signal(SIGSEGV, again);
        case 's': store();
        case 'm': measure();
        case 'c': check();
        case 't': trap();
    }
    return 0;
}
"#;

fn crasher(arguments: &str, known: &str) -> String {
    format!(
        "[node.db]\ncommand = 'exec /here/crasher {arguments}'\n[run]\ntime = '2s'\nfaults = []\nknown = [{known}]\n"
    )
}

#[test]
fn a_crash_has_its_function_as_a_cause() {
    let folder = Folder::new("");
    folder.write("crasher.c", CRASHER);
    compile(&folder, "cc", &["-O2", "-fno-inline", "-o", "crasher", "crasher.c"]);
    for (way, function) in [("store", "store"), ("handled", "store"), ("measure", "measure"), ("check", "check")] {
        let place = format!("{} `{function}`", wording::CRASHED_IN);
        folder.expect(&crasher(&format!("3000 {way}"), ""), CLOCK, 1, Says(&place));
    }
    // A known failure in all runs gives the status 3.
    for (way, status) in [("store", 3), ("measure", 1)] {
        folder.write("system.toml", &crasher(&format!("3000 {way}"), "'SIGSEGV in crasher when in store'"));
        let found = expect(folder.line("run system.toml --seed 1"), status, &[ENDED]);
        assert_eq!(found.run()["known"], status == 3, "{found}");
    }
    // Only a program that was never ready can have a wrong system file.
    expect(folder.replay(&crasher("1200 trap", ""), CLOCK), 1, &[ENDED, Signal(5), Quotes("`trap`")]);
    folder.expect(&crasher("0 trap", ""), CLOCK, 3, NoVerdict("system-starts"));
    compile(&folder, "cc", &["-s", "-o", "crasher", "crasher.c"]);
    expect(folder.replay(&crasher("3000 store", ""), CLOCK), 1, &[Signal(11), Not(&Says(wording::CRASHED_IN))]);
}

#[test]
fn a_fingerprint_ends_with_the_real_error_and_its_file() {
    let folder = Folder::new("");
    for (log, wanted) in [
        ("it has crashed before\nFATAL: the lock is stale", "exit: it has crashed before: FATAL: the lock is stale"),
        ("assertions are enabled\nthe lock is stale", "exit: assertions are enabled: the lock is stale"),
        ("no fatal problems\nerror: no lock", "exit: no fatal problems: error: no lock"),
        ("error: cannot open \"base/5/24581\"", "exit: error: cannot open \"…\": file base/#/#"),
        ("error: wal-12.log is torn at 1.5s on 10.0.0.1:80", "exit: error: is torn at on: file wal-#.log"),
        ("panic: no page\nerror: exit status 2", "exit: panic: no page"),
    ] {
        folder.write("report", log);
        let system = script(&folder, "never", "[ $START = 1 ] && exec sleep 1000; cat /here/report; exit 1");
        folder.expect(&system, KILL, 1, CauseEnds(wanted));
    }
}

#[test]
fn a_fingerprint_keeps_a_quoted_message_and_older_entries_still_match() {
    let replay = |folder: Folder, known: &str| {
        folder.write("report", "Error: InvalidData(\"record 7 is torn\")");
        let system = script(&folder, "never", "[ $START = 1 ] && exec sleep 1000; cat /here/report; exit 1");
        folder.replay(&format!("{system}known = ['{known}']"), KILL)
    };
    let released = "exit: Error: InvalidData(\"…\")";
    for (clause, is_known) in [("", true), (": message \"record is torn\"", true), (": message \"no entry\"", false)] {
        let found = replay(Folder::new(""), &format!("{released}{clause}"));
        assert_eq!(found.run()["known"], is_known, "{found}");
    }
}
