//! Tests the panics and uncaught exceptions that end only one thread of a server.

use crate::{
    folder::{Folder, SERVER},
    outcome::{
        Outcome,
        Sign::{self, CauseEnds, Fingerprint, Is, Passed},
        expect,
    },
};

const KILL: &str = "{ at = '1s', do = 'kill', node = 'db', down = '10ms' }";
const PAUSE: &str = "{ at = '0s', do = 'pause', node = 'db', for = '10ms' }";

fn panic_with(message: &str) -> String {
    format!("\nthread 'worker' (7) panicked at src/log.rs:3:5:\n{message}\n")
}

/// Replays a server that runs `before`, prints `report`, and stays up. A restart prints nothing.
fn replay(before: &str, report: &str, known: &str, steps: &str) -> Outcome {
    let folder = Folder::new("");
    folder.write("report", report);
    let server = format!("[ -e old ] || {{ touch old; {before}; cat /here/report; }}; exec sleep 1000");
    let run = format!("[run]\ntime = '2s'\nrecovery = '3s'\nknown = [{known}]");
    folder.replay(&format!("[node.db]\ncommand = '{server}'\nready = 'true'\n{run}"), steps)
}

fn notice(message: &str) -> Sign<'_> {
    Is("/plans/0/runs/0/evidence/notices/0/term/2", message)
}

#[test]
fn a_survived_panic_fails_unless_it_is_known() {
    let report = panic_with("index 7 is ahead");
    for report in [&report, "thread 'main' panicked at 'index 8 is ahead', src/log.rs:3:5\n"] {
        let fingerprint = Fingerprint("programs-go-on/panicked/db: log.rs: index is ahead");
        expect(replay("true", report, "", KILL), 1, &[fingerprint]);
    }
    expect(replay("true", &report, "'is ahead'", KILL), 0, &[Passed(1)]);
    let multiline = "thread 'a' panicked at 'terms differ\n  left: 1', src/log.rs:3:5\n";
    expect(replay("true", multiline, "", KILL), 1, &[CauseEnds("terms differ")]);
    for known in ["'is ahead'", "'is ahead when kill'"] {
        expect(replay("true", &(report.clone() + &panic_with("no term")), known, KILL), 1, &[CauseEnds("no term")]);
    }
}

#[test]
fn a_thread_may_give_up_on_an_injected_error() {
    let writes = "while echo a > file; do sleep 0.1; done; sleep 2";
    let step = "{ on = { fact = 'calls', call = 'open', of = 'file' }, within = '1s', do = 'failed-call' }";
    let message = "cannot save: No space left on device";
    let report = panic_with(message) + &panic_with("lock: PoisonError { .. }");
    expect(replay(writes, &report, "", step), 0, &[notice(message)]);
    expect(replay("true", &report, "", KILL), 1, &[CauseEnds(message)]);
    expect(replay(writes, &(report + &panic_with("no term")), "", step), 1, &[CauseEnds("no term")]);
}

#[test]
fn a_lost_peer_explains_no_panic_in_a_healthy_cluster() {
    let later = |message, steps| replay("sleep 1.5", &panic_with(message), "", steps);
    expect(later("Broken pipe", PAUSE), 0, &[notice("Broken pipe")]);
    expect(later("the pipeline is empty", PAUSE), 1, &[CauseEnds("the pipeline is empty")]);
    expect(later("the lock timed out", ""), 1, &[CauseEnds("the lock timed out")]);
}

#[test]
fn an_uncaught_exception_fails_unless_its_thread_lost_a_peer() {
    let python = "Exception in thread a:\nTraceback (most recent call last):\n  File \"a\", line 9, in b\nERROR\n";
    let java = "Exception in thread \"sync\" ERROR\n\tat a.B.run(B.java:3)\n";
    let ruby = "#<Thread:0x1 a.rb:1 run> terminated with exception (report_on_exception is true):\nERROR\n";
    let refused = "java.net.ConnectException: Connection refused";
    for (report, bug, lost_peer) in [
        (python, "KeyError: term", "ConnectionResetError: by peer"),
        (java, "java.lang.IllegalStateException: no term", refused),
        (ruby, "a.rb:1:in 'save': no term (KeyError)", "a.rb:1:in 'read': end of file reached (EOFError)"),
    ] {
        let signs = [Fingerprint("programs-go-on/panicked/db: "), Sign::Cause("term")];
        expect(replay("true", &report.replace("ERROR", bug), "", KILL), 1, &signs);
        expect(replay("sleep 2.5", &report.replace("ERROR", lost_peer), "", PAUSE), 0, &[Passed(1)]);
        expect(replay("sleep 2.5", &report.replace("ERROR", lost_peer), "", ""), 1, &signs[..1]);
    }
    let wrapped = java.replace("ERROR", "java.lang.RuntimeException: no term");
    let excused = format!("{wrapped}Caused by: {refused}\n");
    expect(replay("sleep 2.5", &excused, "", PAUSE), 0, &[notice(refused)]);
    expect(replay("sleep 2.5", &(wrapped.clone() + &excused), "", PAUSE), 1, &[Sign::Cause("term")]);
    expect(replay("true", &wrapped, "'no term'", KILL), 0, &[Passed(1)]);
}

#[test]
fn only_a_recent_fault_that_can_hit_a_connection_excuses_its_failure() {
    let kill = |node| format!("{{ at = '0s', do = 'kill', node = '{node}', down = '1s' }}");
    let stranger = "{ at = '0s', do = 'pause', node = 'other', for = '1s' }".to_owned();
    for (steps, seconds, error, status) in [
        (kill("other"), 5, "Connection refused", 0),
        (kill("other"), 20, "Connection refused", 1),
        (kill("other"), 20, "Connection timed out", 0),
        (kill("db"), 5, "Connection refused", 1),
        (stranger, 5, "Connection refused", 1),
    ] {
        let folder = Folder::new("");
        folder.write("report", &panic_with(error));
        let system = format!(
            "[node.db]\ncommand = 'sleep {seconds}; cat /here/report; exec sleep 1d'\nready = 'true'\n\
             [node.other]\ncommand = 'exec sleep 1d'\nready = 'true'\n[run]\ntime = '25s'"
        );
        folder.expect(&system, &steps, status, if status == 0 { notice(error) } else { CauseEnds(error) });
    }
}

#[test]
fn a_test_may_expect_a_panic() {
    let folder = Folder::new("");
    folder.write("report", &panic_with("as expected"));
    folder.expect("[test]\ncommand = 'cat report'", "", 0, Passed(1));
    folder.expect(&format!("{SERVER}[test]\ncommand = 'cat report; ./keeper set db a b'"), "", 0, Passed(1));
}

#[test]
#[ignore = "slow: it needs redis"]
fn a_crash_handler_that_tests_all_writable_memory_ends() {
    let system =
        "[node.db]\ncommand = '(sleep 2; redis-cli debug segfault) & exec redis-server --enable-debug-command yes'";
    Folder::new("").expect(system, "{ at = '3s', do = 'mark' }", 1, Fingerprint("programs-go-on/ended"));
}
