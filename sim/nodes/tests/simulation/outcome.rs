//! Tests what an outcome reports: failed processes, and the system's own descriptions of its frames and files.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use sim::{
    End, Handle, Seed, Simulation, World,
    disk::{CrashKeep, Open},
    fabric::Delivery,
    process::Supervision,
};

const SECOND: Duration = Duration::from_secs(1);

async fn panics(_: Handle) {
    panic!("no configuration");
}

/// Runs a test with one process and returns the text of the error, or an empty text.
fn error_of<F: Future<Output = ()> + 'static>(test: fn(Simulation) -> F) -> String {
    let outcome = World::new(Seed::new(7)).run(test);
    assert_eq!(outcome.end, End::Finished(()));
    outcome.into_result().map_or_else(|error| error.to_string(), |()| String::new())
}

#[test]
fn an_unnoticed_panic_fails_the_simulation() {
    let error = error_of(|simulation| async move {
        simulation.process("server").start(panics);
        simulation.sleep(SECOND).await;
    });
    assert!(
        error.starts_with("the simulation with seed 7 failed:\n  process `server`, incarnation 1, panicked"),
        "{error}"
    );
    assert!(
        error.contains("sim/nodes/tests/simulation/outcome.rs:") && error.contains(": no configuration"),
        "{error}"
    );
}

#[test]
fn an_unnoticed_error_fails_the_simulation() {
    let error = error_of(|simulation| async move {
        simulation.process("server").start(|_: Handle| async { Err::<(), _>("the address is in use") });
        simulation.sleep(SECOND).await;
    });
    assert!(error.contains("process `server`, incarnation 1, failed: the address is in use"), "{error}");
}

#[test]
fn supervised_panics_and_crash_loops_fail_the_simulation() {
    let supervision = Supervision { loop_exits: 3, ..Supervision::default() };
    let outcome = World::new(Seed::new(7)).run(move |simulation| async move {
        for name in ["panics", "fails"] {
            simulation.process(name).set_supervised(supervision);
        }
        simulation.process("panics").start(panics);
        simulation.process("fails").start(|_: Handle| async { Err::<(), _>("no space") });
        simulation.sleep(10 * SECOND).await;
    });
    let failures = outcome.failures.iter().map(|failure| (&*failure.process, failure.incarnation));
    // The supervisor restarts `fails` twice before it gives up.
    let expected = BTreeSet::from([("fails", 3), ("panics", 1), ("panics", 2), ("panics", 3)]);
    assert_eq!(failures.collect::<BTreeSet<_>>(), expected);
}

#[test]
fn a_failure_that_the_test_has_read_does_not_fail_the_simulation() {
    let error = error_of(|simulation| async move {
        let process = simulation.process("server");
        process.start(panics);
        assert!(process.exited().await.is_some());
        process.start(panics);
        simulation.sleep(SECOND).await;
        assert!(process.last_exit().is_some());
        assert!(process.run(panics).await.is_err());
    });
    assert_eq!(error, "");
}

#[test]
fn the_trace_describes_frames_and_files_in_the_words_of_the_system() {
    async fn test(simulation: Simulation) {
        let server = simulation.process("server");
        server.start(|handle: Handle| async move {
            let mut listener = handle.net().listen("server")?;
            let frame = listener.accept().await.receiver.recv().await?;
            let file = handle.disk().open("log", Open::Create).await?;
            file.append(frame).await?;
            std::future::pending::<std::io::Result<()>>().await
        });
        let client = simulation.process("client");
        client.start(|handle: Handle| async move {
            handle.clock().sleep(SECOND).await;
            let connection = handle.net().connect("server", Delivery::Ordered).await?;
            connection.sender.send(Bytes::from_static(&[7, 0]))?;
            handle.clock().sleep(SECOND).await;
            Ok::<_, sim::fabric::Broken>(())
        });
        client.exited().await;
        server.crash(CrashKeep::Everything);
    }
    let number = |bytes: &[u8]| format!("number {}", bytes[0]);
    let plain = World::new(Seed::new(1)).record().run(test);
    let described = World::new(Seed::new(1))
        .record()
        .describe_frames(move |_, bytes| number(bytes))
        .describe_files(move |path, bytes| format!("{path} with {}", number(bytes)))
        .run(test);
    assert_eq!(plain.trace.hash, described.trace.hash);
    let lines = described.trace.lines().expect("all steps are recorded").join("\n");
    assert!(lines.lines().any(|line| line.contains("frame Delivered") && line.ends_with(" number 7")), "{lines}");
    assert!(lines.ends_with("process disk crashed; log len=2 log with number 7"), "{lines}");
}
