//! Tests injected system call failures, and which reactions to them count as correct.

use crate::{
    folder::Folder,
    functions::compile,
    outcome::{
        Sign::{All, Class, Excuse, Explored, Fact, Fingerprint, Idle, Not, Prints, Signal},
        expect,
    },
};

/// A folder with the program `saver`.
pub fn with_saver() -> Folder {
    let folder = Folder::new("");
    folder.write("saver.c", include_str!("saver.c"));
    compile(&folder, "cc", &["-pthread", "-o", "saver", "saver.c"]);
    folder
}

/// `run` has further lines for the table `run`, and other tables.
pub fn system(mode: &str, run: &str) -> String {
    format!(
        "[node.db]\ncommand = 'exec /here/saver {mode}'\nready = 'true'\n\
         [run]\ntime = '6s'\nrecovery = '4s'\nalarms = ['STUCK', 'PANIC']\n{run}"
    )
}

fn failing(call: &str, of: &str) -> String {
    format!("{{ on = {{ fact = 'calls', call = '{call}', of = '{of}' }}, within = '1s', do = 'failed-call' }}")
}

#[test]
fn each_kind_of_call_fails_once_with_an_error_of_linux() {
    let folder = with_saver();
    for (call, of, line) in [
        ("open", "state.tmp", "open: No space left on device"),
        ("write", "state.tmp", "write: No space left on device"),
        ("sync", "*.tmp", "sync: Input/output error"),
        ("rename", "state", "rename: No space left on device"),
        ("read", "state", "read: Input/output error"),
        ("write", "/dev/shm/saver", "fallocate: No space left on device"),
        ("map", "/dev/shm/*", "map: Cannot allocate memory"),
        ("allocate", "131072KiB", "allocate: Cannot allocate memory"),
        ("connect", "port 7000", "connect: Cannot assign requested address"),
        ("lookup", "*", "lookup: failed"),
    ] {
        let found = expect(folder.log(&system("all", ""), &failing(call, of)), 0, &[Fact("call-failed", 1)]);
        assert_eq!(found.text.matches(line).count(), 1, "{call}: {}", found.text);
    }
}

/// A folder in which `retries.c` takes the place of the program `saver`.
fn with_retries() -> Folder {
    let folder = Folder::new("");
    folder.write("retries.c", include_str!("retries.c"));
    compile(&folder, "cc", &["-o", "saver", "retries.c"]);
    folder
}

#[test]
fn a_failed_sync_does_not_lose_what_msync_acknowledges() {
    let folder = with_retries();
    let steps = failing("sync", "data") + ", { at = '3s', do = 'power-loss', node = 'db', down = '100ms' }";
    for mode in ["same-bytes", "other-range", "other-file", "map-later", "read-only"] {
        let found = expect(folder.log(&system(mode, ""), &steps), 0, &[Fact("call-failed", 1)]);
        assert!(found.text.contains("after the boot: 7"), "{mode}: {found}");
    }
}

#[test]
fn a_server_that_retries_a_failed_fsync_loses_its_write() {
    let (folder, system) = (with_retries(), system("sync-again", ""));
    let power_loss = "{ at = '3s', do = 'power-loss', node = 'db', down = '100ms' }";
    folder.expect(&system, power_loss, 0, Fact("call-failed", 0));
    folder.expect(&system, &format!("{}, {power_loss}", failing("sync", "data")), 1, Fingerprint("no-alarms/"));
}

#[test]
fn the_rest_of_a_short_write_fails_and_excuses_an_exit() {
    let folder = with_retries();
    for mode in ["copy", "slow-write"] {
        folder.expect(&system(mode, ""), &failing("write", "target"), 0, Excuse(&["failed-call"]));
    }
}

#[test]
fn a_clean_exit_with_a_message_is_allowed_and_any_other_end_is_not() {
    let folder = with_saver();
    let write = &failing("write", "*");
    for mode in ["exits", "aborts", "alarms", "careful", "dies", "drains"] {
        folder.expect(&system(mode, ""), write, 0, Excuse(&["failed-call"]));
    }
    folder.expect(&system("crashes", ""), write, 1, Signal(11));
    folder.expect(&system("asserts", ""), write, 1, Signal(6));
    folder.expect(&system("stumbles", ""), write, 1, Signal(6));
    for mode in ["silent", "chatty", "catches"] {
        folder.expect(&system(mode, ""), write, 1, Fingerprint("programs-go-on/"));
    }
    for mode in ["leaves", "heap"] {
        folder.expect(&system(mode, ""), write, 1, Fingerprint("no-alarms/"));
    }
    // Its last line comes three seconds later, and names another error.
    folder.expect(&system("lingers", ""), write, 1, Fingerprint("programs-go-on/"));
    // A program that may exit must still come back.
    let once = system("exits", "").replace("exec ", "[ ! -e state.tmp ] || { echo no way; exit 1; }; exec ");
    folder.expect(&once, write, 1, Fingerprint("programs-go-on/"));
}

#[test]
fn an_uncaught_exception_is_excused_only_if_it_is_the_injected_error() {
    let folder = Folder::new("");
    let server = "while echo a > file; do sleep 0.1; done; cat /here/report; exit 1";
    let system = format!("[node.db]\ncommand = '{server}'\nready = 'true'\n[run]\ntime = '1s'\nrecovery = '3s'\n");
    let python = |error| format!("Traceback (most recent call last):\n  File \"a\", line 9, in <module>\n{error}\n");
    let node = |error| format!("/a.js:1\n  ^\n{error}\n    at add (/a.js:1:1)\nNode.js v20.1.0\n");
    let injected = python("OSError: [Errno 28] No space left on device: 'assertions'");
    for (report, status) in [
        (injected.clone(), 0),
        (format!("{injected}The above exception was the direct cause of:\n{}", python("SaveError: a")), 0),
        (format!("{injected}During handling of the above exception:\n{}", python("UnboundLocalError: a")), 1),
        (node("Error: ENOSPC: no space left on device"), 0),
        (node("TypeError: Cannot read properties of null"), 1),
        ("cannot save assertions to segmentation-jobs\n".to_owned(), 0),
    ] {
        folder.write("report", &report);
        let sign = if status == 0 { Excuse(&["failed-call"]) } else { Fingerprint("programs-go-on/ended") };
        folder.expect(&system, &failing("open", "file"), status, sign);
    }
}

#[test]
fn only_the_awaited_call_of_a_server_can_fail() {
    let folder = with_saver();
    let idle = All(&[Class("unarmed"), Idle(1)]);
    folder.expect(&system("exits", ""), "{ at = '1s', do = 'failed-call' }", 3, idle);
    folder.expect(&system("exits", ""), &failing("write", "other"), 3, idle);
    let copy = system("exits", "[admin.copy]\nsteps = [{ do = 'run', local = true, command = 'cp state other' }]");
    let steps = format!("{}, {{ at = '0.1s', do = 'admin', name = 'copy' }}", failing("write", "other"));
    folder.expect(&copy, &steps, 3, idle);
    folder.expect(&system("exits", ""), &failing("wirte", "*"), 2, Prints("`write`"));
}

#[test]
fn a_check_after_a_failed_call_insists_on_the_commands_before_a_restart_can_help() {
    let folder = with_saver();
    let with = |mode| {
        let table = "[admin.wait]\nlocal = true\ncommand = 'rm -f state; sleep 0.3; ls state'";
        system(mode, table).replace("'STUCK', ", "")
    };
    let steps = format!(
        "{}, {{ after = 1, do = 'admin', name = 'wait' }}, {{ after = 2, do = 'check' }}, \
         {{ after = 3, do = 'kill', node = 'db' }}",
        failing("write", "*")
    );
    folder.expect(&with("leaves"), &steps, 1, Fingerprint("procedures-end/"));
    folder.expect(&with("tidy"), &steps, 0, Not(&Idle(4)));
}

#[test]
fn the_default_search_fails_calls_unless_the_file_opts_out() {
    let folder = with_saver();
    let run = |mode, more| {
        folder.write("system.toml", &system(mode, more));
        folder.line("run system.toml --seeds 9..12 --fail-fast")
    };
    expect(run("leaves", ""), 1, &[Fingerprint("no-alarms/")]);
    expect(run("tidy", ""), 0, &[Explored("failable call", "work")]);
    for more in ["without = ['failed-calls']", "faults = ['kill', 'hold']"] {
        expect(run("leaves", more), 0, &[Fact("call-failed", 0)]);
    }
}
