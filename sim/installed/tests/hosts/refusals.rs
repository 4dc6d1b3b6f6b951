//! Tests `doctor` and `run` on hosts that deny something that a run needs.

use std::process::Command;

use crate::place::{Place, assert_contains, expect, succeed};

#[test]
fn doctor_accepts_a_computer_with_a_masked_proc() {
    assert_contains(&succeed(Place::new().command("pod").arg("doctor")), &["This host can run system files."]);
}

#[test]
fn doctor_accepts_a_host_without_an_optional_call_and_names_it() {
    let place = Place::new();
    let mut command = Command::new(place.compile("refuse"));
    command.arg(libc::SYS_kcmp.to_string()).arg(place.program()).arg("doctor").current_dir(place.work());
    assert_contains(&succeed(&mut command), &["CONFIG_KCMP", "This host can run system files."]);
}

#[test]
fn doctor_and_run_name_the_refused_call_and_the_same_remedy() {
    let place = Place::new();
    let refuse = place.compile("refuse");
    place.write("system.toml", "[node.a]\ncommand = 'exec sleep 100'\n[run]\ntime = '1s'\n");
    for (call, number) in [
        ("`unshare`", libc::SYS_unshare),
        ("`mount`", libc::SYS_mount),
        ("`mount_setattr`", libc::SYS_mount_setattr),
        ("`chroot`", libc::SYS_chroot),
        ("`personality`", libc::SYS_personality),
        ("`seccomp`", libc::SYS_seccomp),
        ("`ptrace`", libc::SYS_ptrace),
    ] {
        let refused = |arguments: &[&str]| {
            let mut command = Command::new(&refuse);
            expect(command.arg(number.to_string()).arg(place.program()).args(arguments).current_dir(place.work()), 3)
        };
        let report = refused(&["doctor"]);
        let line = report.lines().find_map(|line| line.strip_prefix("failed   ")).expect("one need has failed");
        assert_contains(line, &[call, "nconfined"]);
        assert_contains(&refused(&["run", "system.toml", "--seed", "1"]), &[line]);
    }
}
