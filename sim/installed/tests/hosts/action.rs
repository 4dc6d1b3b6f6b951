//! Tests how the scripts of the GitHub action handle their inputs, using a mock Reenact that prints its arguments.

use std::{fs, path::Path, process::Command};

use crate::place::{Place, assert_contains, expect, succeed};

/// It runs the command of a test, if that needs bash.
const MOCK: &str = "#!/bin/sh\n[ $1 != doctor ] || exit 0\nprintf '<%s>' \"$@\"\n\
                    while [ \"$1\" != -- ]; do shift; done\nshift\n[ \"$1\" != bash ] || exec \"$@\"\n";

const RELEASE: &str = "owner/name/releases/latest/download/reenact-x86_64-unknown-linux-gnu.tgz";

/// A host with a published archive of the mock.
fn with_release() -> Place {
    let place = Place::new();
    place.write("reenact", MOCK);
    let pack = format!("chmod +x reenact; mkdir -p $(dirname {RELEASE}); tar -czf {RELEASE} ./reenact");
    succeed(Command::new("sh").args(["-ec", &pack]).current_dir(place.work()));
    place
}

fn script(place: &Place, name: &str) -> Command {
    let mut command = Command::new("/bin/bash");
    command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../ci/github").join(name)).current_dir(place.work());
    command.env_clear().env("PATH", "/usr/bin:/bin").env("RUNNER_TEMP", place.root());
    command.env("GITHUB_PATH", "/dev/null").env("GITHUB_OUTPUT", place.root().join("output"));
    command
}

#[test]
#[ignore = "slow: it needs curl"]
fn the_action_runs_a_test_like_a_step_and_splits_options_without_expanding_them() {
    let place = with_release();
    place.write("settings.sh", "MODE=test");
    let action = |command: &str, options: &str, test: &str, status: i32| {
        let mut action = script(&place, "action.sh");
        action.env("ARCHIVE", format!("file://{}/{RELEASE}", place.work().display()));
        expect(action.envs([("PACKAGES", ""), ("COMMAND", command), ("OPTIONS", options), ("TEST", test)]), status)
    };
    action("run", "", "false\ntrue\n", 1);
    action("run", "", "source settings.sh && [[ $MODE = test ]]", 0);
    action("run", "", "MODE=other source missing.sh", 1);
    let options = "--results 'out/*.xml' \\\n --env \"A=$(touch x) b\"\n* ''";
    assert_eq!(
        action("run", options, "A=1 go test -run 'A|B' ./...\n", 0),
        "<test><--results><out/*.xml><--env><A=$(touch x) b><*><><--><A=1 go test -run 'A|B' ./...>"
    );
    let output = fs::read_to_string(place.root().join("output")).unwrap();
    assert_contains(&output, &[&format!("failures={}/target/reenact\n", place.work().display())]);
    assert_eq!(action("run", r"a\b c\ d \' \\ 'e\f'", "pytest", 0), r"<test><a\b><c d><'><\><e\f><--><pytest>");
    assert_contains(&action("run", r"--env A=it's b\c", "pytest", 0), &[r"<test><--env><A=it's><b\c><--><pytest>"]);
    assert_contains(&action("fuzz", "", "pytest", 2), &["reenact test --print"]);
}

#[test]
fn the_action_uploads_no_disks() {
    let uploads: Vec<_> = include_str!("../../../../action.yml").split("actions/upload-artifact").skip(1).collect();
    let [upload] = uploads[..] else { panic!("expected one upload: {uploads:?}") };
    assert_contains(upload, &["\n          !${{ steps.run.outputs.failures }}/**/*.state\n        if-no-files-found"]);
}

#[test]
#[ignore = "slow: it needs curl"]
fn without_rust_the_action_takes_no_release_for_the_pinned_commit() {
    let place = with_release();
    // The host may have cargo in `/usr/bin`.
    succeed(
        Command::new("sh")
            .args(["-c", "mkdir bin; ln -s /usr/bin/curl /usr/bin/dirname /bin/mv bin"])
            .current_dir(place.work()),
    );
    let file = place.root().join("archive.tgz");
    let mut build = script(&place, "archive.sh");
    build.env("PATH", place.work().join("bin")).env("REPOSITORY", "owner/name");
    build.env("GITHUB_SERVER_URL", format!("file://{}", place.work().display())).arg("build").arg(&file);
    assert_contains(&expect(&mut build, 2), &["install Rust"]);
    assert!(!file.exists());
    // An earlier step of the job has built the commit.
    fs::write(&file, "built").unwrap();
    expect(&mut build, 0);
}
