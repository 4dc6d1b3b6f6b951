//! Checks that a failure report names the cause: the fatal error, the missing file, or the stack trace.

use crate::{
    folder::Folder,
    functions::compile,
    outcome::{
        Sign::{All, CauseEnds, Is, Quotes, Says, Signal, Subject},
        expect,
    },
    wording,
};

/// A server that runs a script before it serves.
pub fn system(script: &str, more: &str) -> String {
    format!(
        "[node.db]\ncommand = \"{script}; exec /here/keeper serve log\"\n{more}\n[run]\ntime = '100s'\nrecovery = '5s'\n"
    )
}

#[test]
fn a_report_quotes_a_fatal_error_that_came_seconds_before_the_exit() {
    let folder = Folder::new("");
    let script = "mkdir began 2>&- || { echo FATAL bad table; sleep 2; echo the kernel has terminated; exit 1; }";
    let found = folder.replay(&system(script, ""), "{ at = '100ms', do = 'kill', node = 'db' }");
    expect(found, 1, &[Quotes("FATAL bad table"), CauseEnds("db: exit: the kernel has terminated")]);
}

#[test]
fn a_missing_file_has_its_remover() {
    let folder = Folder::new("");
    let replay = |first: &str, action: &str| {
        let script = format!("if [ -n \\\"$FIRST\\\" ]; then {first}; else cat state a b c d e f g || exit 1; fi");
        folder.replay(&system(&script, "").replace("100s", "3s"), &format!("{{ at = '2s', node = 'db', {action} }}"))
    };
    let renamed = [Subject("state"), Says(wording::FILE_RENAMED)];
    expect(replay("touch state a b c d e f g; mv state old", "do = 'kill'"), 1, &renamed);
    let lost = [Is("/plans/0/runs/0/failures/0/subject/kind", "file"), Says(wording::NAME_NOT_SYNCED)];
    expect(replay("(sleep 3; touch state a b c d e f g) & true", "do = 'power-loss', disk = 'posix'"), 1, &lost);
}

#[test]
fn an_abort_has_its_stack() {
    let folder = Folder::new("");
    let source = "void abort(void); int sleep(int); void check(void) { abort(); } void apply(void) { check(); }
                  int main(void) { sleep(3); apply(); }";
    folder.write("server.c", source);
    compile(&folder, "cc", &["-o", "server", "server.c"]);
    let system = "[node.db]\ncommand = 'exec /here/server'\n[run]\ntime = '3s'\n";
    folder.expect(system, "", 1, All(&[Signal(6), Quotes("`check`, `apply`, `main`")]));
}
