//! Tests that a crash counts whatever its signal handler does next, and that a program may recover from a fault.

use crate::{
    folder::Folder,
    functions::compile,
    outcome::Sign::{All, Cause, Class, Passed, Quotes, Signal},
};

const MARK: &str = "{ at = '0s', do = 'mark' }";
const KILL: &str = "{ at = '3.9s', do = 'kill', node = 'db' }";

fn with_server() -> Folder {
    let folder = Folder::new("");
    folder.write("server.c", include_str!("handlers.c"));
    compile(&folder, "cc", &["-g", "-w", "-pthread", "-o", "server", "server.c"]);
    folder
}

fn system(command: &str, restart: &str) -> String {
    format!("[node.db]\ncommand = '{command}'\nready = 'true'\n{restart}\n[run]\ntime = '4s'\nrecovery = '8s'\n")
}

fn restarting(mode: &str) -> String {
    system(&format!("exec /here/server {mode}"), "restart = 'always'")
}

#[test]
fn a_handler_does_not_hide_a_crash() {
    let folder = with_server();
    let in_look_up = |signal| [Signal(signal), Quotes("`look_up`")];
    for mode in ["exits", "succeeds", "kills", "executes", "ends-thread", "tells", "hangs", "probes"] {
        folder.expect(&restarting(mode), MARK, 1, All(&in_look_up(11)));
    }
    folder.expect(&restarting("aborts"), MARK, 1, All(&in_look_up(6)));
    folder.expect(&restarting("hangs").replace("'8s'", "'1s'"), KILL, 1, Signal(11));
    folder.expect(&system("while :; do /here/server exits; done", ""), MARK, 1, Signal(11));

    // Earlier releases reported this exit, so `known` entries have its fingerprint.
    let exit = [Cause("db: exit: please send us this log"), Quotes("`look_up`")];
    folder.expect(&system("exec /here/server exits", ""), MARK, 1, All(&exit));
}

#[test]
fn a_program_may_exit_after_it_recovered_from_a_fault() {
    let folder = with_server();
    for mode in ["jumps", "repairs"] {
        folder.expect(&restarting(mode), MARK, 0, Passed(1));
    }
}

#[test]
fn a_slow_handler_is_not_a_crash() {
    let folder = with_server();
    let system = restarting("fetches").replace("'8s'", "'20s'");
    folder.expect(&system, MARK, 0, Passed(1));
    folder.expect(&system, KILL, 3, Class("inconclusive"));
}

#[test]
fn a_failed_assertion_is_a_crash_even_if_the_server_exits() {
    let command = "[ -e old ] && exec sleep 99; touch old; sleep 2; echo === ASSERTION FAILED ===; echo a.c:1; exit 1";
    Folder::new("").expect(&system(command, "restart = 'always'"), MARK, 1, Cause("ASSERTION FAILED"));
}
