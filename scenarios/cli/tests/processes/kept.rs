//! Tests that kept plans are never skipped, and never run on an outdated build.

use std::{fs, path::Path, process::Command, time::SystemTime};

use cluster::test::{KeptPlans, Runner};

use crate::{Bug, Cluster, ONCE, SECOND, counts_up, server};

#[test]
fn each_toml_file_runs_or_is_refused_or_listed() {
    use Runner::{Madsim, OnlyProcesses, Processes};
    let (aligned, of_madsim) = ("reenact  = 1\n'tests'  = 'installed'\n", "reenact = 1\ntests = 'kv: sim.rs: a'\n");
    for (text, runner, replayed_and_listed) in [
        (aligned, OnlyProcesses, Some((1, 0))),
        (aligned, Madsim, Some((0, 1))),
        (of_madsim, Madsim, Some((1, 0))),
        (of_madsim, Processes, Some((0, 1))),
        (of_madsim, OnlyProcesses, None),
        ("reenact = 1\nsteps = [", Processes, None),
        ("[node.db]\ncommand = 'true'\n", Processes, None),
    ] {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("plan.toml"), text).unwrap();
        let plans = KeptPlans::find(directory.path(), runner).ok();
        assert_eq!(plans.map(|it| (it.arguments.len(), it.left_out.len())), replayed_and_listed, "{text}");
    }
}

#[test]
fn commands_refuse_a_test_that_is_older_than_its_sources() {
    let cluster = server(Some(Bug::CountInStatic)).invariant("counts-up", || 0, counts_up);
    cluster.scenario("s", |plan| _ = plan.wait(SECOND).power_loss("server-1", SECOND)).test_command(
        ONCE,
        1,
        "counts-up/violated",
    );

    let name = "../reenact/kept-commands_refuse_a_test_that_is_older_than_its_sources.processes";
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let sources = fs::read_to_string(directory.join("test.sources")).unwrap();
    for source in ["tests/processes/kept.rs", "cluster/src/lib.rs", "Cargo.lock"] {
        assert!(sources.lines().any(|line| line.ends_with(source)), "{sources}");
    }

    // Any file stands for an edited source. The list keeps its time, which is that of cargo's last check.
    let edited = directory.join("edited.rs");
    fs::write(&edited, "").unwrap();
    let checked = harness::sources::modified(&directory.join("test.sources")).unwrap();
    harness::sources::write_list(&directory.join("test"), &[edited], checked).unwrap();
    let (plan, system) = (directory.join("plans/s-1.toml"), directory.join("system.toml"));
    for (command, file) in
        [("replay", &plan), ("shrink", &plan), ("confirm", &plan), ("report", &plan), ("fuzz", &system)]
    {
        let output = Command::new(env!("CARGO_BIN_EXE_reenact")).arg(command).arg(file).output().unwrap();
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && text.contains("run its test again"), "{command}: {text}");
    }
}

#[test]
fn a_test_refuses_a_program_that_is_older_than_its_sources() {
    let program = Path::new(env!("CARGO_TARGET_TMPDIR")).join("outdated-server");
    let source = program.with_extension("rs");
    let build = |edited: SystemTime| {
        fs::copy("/bin/sh", &program)?;
        fs::write(program.with_extension("d"), format!("{}: {}\n", program.display(), source.display()))?;
        fs::File::create(&source)?.set_modified(edited)
    };
    let now = SystemTime::now();
    let script = r#"echo '{"msg": "server started", "count": 1}'; exec sleep 9999"#;
    for (edited, status, text) in [(now - 60 * SECOND, 0, "1 pass"), (now + 3600 * SECOND, 2, "build it again")] {
        // The monitor runs this function too, on a machine where it cannot write.
        let _ = build(edited);
        Cluster::new()
            .programs("server", 1..=1, &program, |command, _| command.args(["-c", script]))
            .invariant("starts", || (), |(), event| event.fact.map(|_| Ok(())))
            .scenario("s", |plan| _ = plan.wait(SECOND).power_loss("server-1", SECOND / 10))
            .test_command(ONCE, status, text);
    }
}
