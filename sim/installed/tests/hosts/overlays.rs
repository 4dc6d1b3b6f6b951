//! Tests hosts that appear to refuse overlays, or whose tmpfs appears not to support `user.*` attributes.
//! `ci/jobs/old-kernel` tests a host that really lacks those attributes.

use std::{fs, path::Path, process::Command};

use crate::place::{Place, assert_contains, expect, succeed};

/// Fails on purpose in the baseline, after its checks, to show that they ran. In the simulation, new files must get
/// different inodes, although a real disk reuses them.
const CHECK: &str = "set -e; cd node_modules; rm -r out; mkdir out\n\
                     [ $(uname -r) = 6.1.0-reenact ] || { ls /.reenact/on-disk/*/upper >/dev/null; echo checked-$((6 * 7)); exit 1; }\n\
                     ls -d /machine/overlays/on-disk/*/upper/out\n\
                     for round in 1 2 3; do echo > a; stat -c %i a; mv a b; echo > c; stat -c %i c; rm c; done > inodes\n\
                     [ $(sort -u inodes | wc -l) = 6 ]";

#[test]
fn a_host_without_overlays_runs_no_baseline() {
    let place = Place::new();
    let test = ["test", "--seed", "1", "--delay", "0s", "--", "true"];
    succeed(Command::new(place.program()).args(test).current_dir(place.work()));

    let mut command = Command::new(place.compile("refuse"));
    command.arg(format!("{}:{}", libc::SYS_mount, libc::MS_NODEV)).arg(place.program());
    assert_contains(&expect(command.args(test).current_dir(place.work()), 3), &["modprobe overlay"]);
}

#[test]
fn overlays_fall_back_to_a_disk_and_clean_up_after_a_killed_command() {
    let place = Place::new();
    fs::create_dir_all(place.work().join("node_modules/out")).unwrap();
    place.write("node_modules/out/old", "");
    place.write("check.sh", CHECK);
    let abandoned = place.work().join("target/reenact/reenact-layers-1");
    fs::create_dir_all(abandoned.join("0/upper")).unwrap();
    let in_use = place.work().join("target/reenact/reenact-layers-2");
    fs::create_dir(&in_use).unwrap();
    let lock = fs::File::open(&in_use).unwrap();
    lock.lock().unwrap();

    let mut command = Command::new(place.compile("refuse"));
    command.arg(libc::SYS_fsetxattr.to_string()).arg(place.program()).current_dir(place.work());
    command.args(["test", "--seed", "1", "--delay", "0s", "--", "sh", "check.sh"]);
    assert_contains(&expect(&mut command, 1), &["checked-42"]);
    assert!(!place.work().join("target/reenact/faults-1.toml").exists(), "the simulated run passes");
    let old = place.work().join("node_modules/out/old");
    assert_eq!([&*old, &abandoned, &in_use].map(Path::exists), [true, false, true]);
}

#[test]
fn an_interrupted_command_leaves_no_file_of_its_test_on_the_disk() {
    let place = Place::new();
    fs::create_dir(place.work().join("node_modules")).unwrap();
    let marker = place.root().file_name().unwrap().to_str().unwrap();
    let test = format!(": > node_modules/{marker}; while ls > /dev/null; do :; done");
    place.write("system.toml", &format!("[test]\ncommand = '{test}'\nsurroundings = 'shell'\ndelay = '0s'"));
    let entries = |directory: &Path| fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    let is_on_disk = || {
        let parents = ["/tmp".into(), "/var/tmp".into(), place.work().join("target/reenact")];
        let is_layers = |path: &std::path::PathBuf| path.to_string_lossy().contains("/reenact-layers-");
        let mut layers = parents.iter().flat_map(|parent| entries(parent)).filter(is_layers);
        layers.any(|layers| entries(&layers).any(|overlay| overlay.join("upper").join(marker).exists()))
    };

    let mut command = Command::new(place.compile("refuse"));
    command.arg(libc::SYS_fsetxattr.to_string()).arg(place.program()).current_dir(place.work());
    let mut program = command.args(["run", "system.toml", "--seed", "1"]).spawn().unwrap();
    while !is_on_disk() {
        assert_eq!(program.try_wait().unwrap(), None, "the run ends too early");
        std::thread::yield_now();
    }
    succeed(Command::new("sh").args(["-c", &format!("kill {}", program.id())]));
    program.wait().unwrap();
    assert!(!is_on_disk());
}
