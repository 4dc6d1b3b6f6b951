//! Tests of how simulations end, and of processes: panics, pauses, supervision, and dead
//! incarnations.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use sim::{
    End, Event, Handle, Seed, Simulation, World,
    disk::{CrashKeep, Open},
    event::{Cause, SystemEvent},
    fabric::{Broken, Delivery},
    process::Supervision,
};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_simulation_returns_how_it_ended() {
    let finished = World::new(Seed::new(1)).run(|simulation| async move {
        simulation.sleep(SECOND).await;
        simulation.true_ns()
    });
    assert!(matches!(finished.end, End::Finished(ns) if (1_000_000_000..1_001_000_000).contains(&ns)), "{finished:?}");

    let panicked = World::new(Seed::new(1)).run(|simulation| async move {
        simulation.sleep(SECOND).await;
        panic!("body {}", 7);
    });
    let End::<()>::Panicked { message, location } = panicked.end else { panic!("{panicked:?}") };
    assert_eq!(&*message, "body 7");
    assert!(location.contains("tests/simulation/world.rs"), "{location}");

    let deadlock = World::new(Seed::new(1)).run(|simulation| async move {
        simulation.process("waits").start(|handle: Handle| async move {
            let _net = handle.net();
            std::future::pending::<()>().await;
        });
        std::future::pending::<()>().await;
    });
    assert_eq!((deadlock.end, deadlock.leaked_tasks), (End::Deadlock, 0));

    let timed_out = World::new(Seed::new(1)).time_limit(10 * SECOND).run(|simulation| async move {
        for _ in 0..100 {
            simulation.sleep(SECOND).await;
        }
    });
    assert_eq!((timed_out.end, timed_out.leaked_tasks), (End::TimeLimit, 0));
}

#[test]
fn a_panic_ends_its_process_and_not_the_simulation() {
    let outcome = World::new(Seed::new(2)).run(|simulation| async move {
        let process = simulation.process("p");
        process.start(|handle: Handle| async move {
            let clock = handle.clock();
            handle.spawn(async move {
                clock.sleep(SECOND).await;
                panic!("inside a task");
            });
            std::future::pending::<()>().await;
        });
        process.exited().await
    });
    let End::Finished(Some(Cause::Panicked { message, location })) = outcome.end else { panic!("{outcome:?}") };
    assert_eq!(&*message, "inside a task");
    assert!(location.contains("tests/simulation/world.rs"), "{location}");
}

/// Uses everything in its destructor, as a real program may.
struct UsesAll {
    handle: Handle,
    file: sim::disk::File,
    sender: sim::fabric::Sender,
}

impl Drop for UsesAll {
    fn drop(&mut self) {
        let write = std::pin::pin!(self.file.append(b"after death"));
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        assert!(write.poll(&mut context).is_pending(), "a disk call of a dead incarnation completed");
        assert_eq!(self.sender.send("after death".into()), Err(Broken::Reset));
        assert_eq!(self.handle.record(SystemEvent { name: "late", digest: 1, detail: None }), None);
        assert_eq!(self.handle.net().listen("late").err(), Some(Broken::Reset));
        let handle = self.handle.clone();
        self.handle.spawn(async move {
            handle.record(SystemEvent { name: "late", digest: 2, detail: None });
        });
    }
}

async fn listens(handle: Handle) {
    let mut listener = handle.net().listen("peer").expect("the address is free");
    let mut connection = listener.accept().await;
    while connection.receiver.recv().await.is_ok() {}
}

async fn destructor_run(simulation: Simulation, how: fn(&sim::Process)) -> (Vec<u8>, Vec<Event>) {
    let peer = simulation.process("peer");
    peer.start(listens);
    simulation.sleep(SECOND).await;
    let process = simulation.process("writer");
    process.start(|handle: Handle| async move {
        let file = handle.disk().open("log", Open::Create).await?;
        file.append(b"alive").await?;
        let connection = handle.net().connect("peer", Delivery::Ordered).await?;
        let _uses_all = UsesAll { handle: handle.clone(), file, sender: connection.sender };
        handle.clock().sleep(3600 * SECOND).await;
        std::io::Result::Ok(())
    });
    simulation.sleep(SECOND).await;
    how(&process);
    // The peer exits when its connection is reset.
    peer.exited().await;
    let bytes = process.disk().read("log").expect("the file is there");
    (bytes, simulation.trace().last.iter().map(|step| step.event.clone()).collect())
}

#[test]
fn destructors_of_a_dead_incarnation_change_nothing() {
    let ways: [fn(&sim::Process); 3] = [
        |process| process.kill(),
        |process| process.crash(CrashKeep::Everything),
        |process| {
            process.pause();
            process.kill();
        },
    ];
    for how in ways {
        let outcome = World::new(Seed::new(3)).run(move |simulation| destructor_run(simulation, how));
        let End::Finished((bytes, events)) = outcome.end else { panic!("{outcome:?}") };
        assert_eq!(bytes, b"alive");
        assert!(!events.iter().any(|event| matches!(event, Event::System(_))), "{events:?}");
        assert_eq!(outcome.leaked_tasks, 0);
    }
}

/// A lease that was taken before a long pause has expired after it. Missed ticks are skipped.
#[test]
fn a_resumed_process_sees_the_time_that_has_passed() {
    let outcome = World::new(Seed::new(6)).record().run(|simulation| async move {
        let seen: Arc<Mutex<Vec<(&str, bool)>>> = Arc::default();
        let process = simulation.process("holder");
        let notes = seen.clone();
        process.start(move |handle: Handle| {
            let seen = notes.clone();
            async move {
                let clock = handle.clock();
                let lease_until_ns = clock.now_ns() + 9 * SECOND.as_nanos() as u64;
                let mut interval = clock.interval(SECOND);
                let ticker = (clock.clone(), seen.clone());
                handle.spawn(async move {
                    loop {
                        interval.tick().await;
                        ticker.1.lock().push(("tick", ticker.0.now_ns() < lease_until_ns));
                    }
                });
                clock.sleep(4 * SECOND).await;
                seen.lock().push(("slept", clock.now_ns() < lease_until_ns));
                std::future::pending::<()>().await;
            }
        });
        simulation.sleep(Duration::from_millis(1_500)).await;
        process.pause();
        simulation.sleep(10 * SECOND).await;
        let during = seen.lock().len();
        process.resume();
        simulation.sleep(Duration::from_millis(1)).await;
        let notes = seen.lock().clone();
        (during, notes)
    });
    let End::Finished((during, mut notes)) = outcome.end else { panic!("{:?}", outcome.end) };
    assert_eq!(during, 1, "no task runs during a pause");
    notes.sort_unstable();
    assert_eq!(notes, [("slept", false), ("tick", false), ("tick", true)]);
}

#[test]
fn the_supervisor_backs_off_and_reports_a_crash_loop() {
    let outcome = World::new(Seed::new(4)).record().run(|simulation| async move {
        let process = simulation.process("flaky");
        process.set_supervised(Supervision { loop_exits: 4, ..Supervision::default() });
        process.start(|handle: Handle| async move {
            handle.clock().sleep(Duration::from_millis(10)).await;
            Err::<(), _>("out of luck")
        });
        simulation.sleep(100 * SECOND).await;
        (process.is_running(), process.last_exit())
    });
    assert_eq!(outcome.end, End::Finished((false, Some(Cause::Failed("out of luck".into())))));
    let steps = outcome.trace.record.expect("it was recorded");
    let starts: Vec<u64> = steps
        .iter()
        .filter(|step| matches!(step.event, Event::Process(sim::event::ProcessEvent::Started { .. })))
        .map(|step| step.true_ns / 10_000_000)
        .collect();
    // Each incarnation runs for 10 ms. The delays between them are 100, 200 and 400 ms.
    assert_eq!(starts, [0, 11, 32, 73]);
    let loops = |event: &Event| matches!(event, Event::Process(sim::event::ProcessEvent::CrashLoop { exits: 4 }));
    assert!(steps.iter().any(|step| loops(&step.event)));
}

#[test]
fn a_stop_is_a_request_before_it_is_a_kill() {
    let outcome = World::new(Seed::new(5)).run(|simulation| async move {
        let process = simulation.process("p");
        process.start(|handle: Handle| async move { handle.stop_requested().await });
        simulation.sleep(SECOND).await;
        let good = process.stop(SECOND).await;
        process.start(|_: Handle| std::future::pending::<()>());
        simulation.sleep(SECOND).await;
        (good, process.stop(SECOND).await, process.incarnation())
    });
    assert_eq!(outcome.end, End::Finished((Some(Cause::Done), Some(Cause::StopOverdue), 0)));
}
