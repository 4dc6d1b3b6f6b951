//! Tests the check for progress with a user's own clients, beside an invariant that heartbeats keep busy.

use std::{future::pending, io, time::Duration};

use env::{Bytes, Connection, Delivery, Env, Open};
use sim::cluster::{Cluster, Event, Me, check};

use super::SECOND;

const PAUSE: Duration = Duration::from_millis(100);

env::facts! {
    /// The server runs.
    Beat "beat" {},
    /// The client got a useful answer.
    Answered "answered" {},
}

#[derive(Clone, Copy, PartialEq)]
enum Server {
    Sound,
    NeverReplies,
    SilentAfterRestart,
    RefusesAfterRestart,
}

#[derive(Clone, Copy, PartialEq)]
enum Client {
    Retries,
    RetriesWithoutFacts,
    HasNoTimeout,
    Returns,
    /// It returns at its first failure, and panics if it starts again and gets an answer.
    GivesUp,
    /// It finishes, but keeps reading from its connection.
    KeepsReading,
    /// It gives up on its last request, and keeps that connection.
    KeepsConnection,
    NeverReads,
}

async fn server(env: Env<Fact>, behaviour: Server) -> io::Result<()> {
    let is_restart = env.disk.stat("started").await?.is_some();
    env.disk.create_dir("started").await?;
    env.disk.sync_dir("").await?;
    let reply = match behaviour {
        Server::NeverReplies => None,
        Server::SilentAfterRestart if is_restart => None,
        Server::RefusesAfterRestart if is_restart => Some("no"),
        _ => Some("yes"),
    };
    let (mut listener, spawner) = (env.net.listen("server").await?, env.clone());
    env.spawn("accept", async move {
        while let Ok(mut connection) = listener.accept().await {
            spawner.spawn("answer", async move {
                while let Ok(request) = connection.receiver.recv().await {
                    let _ = reply.filter(|_| request != "ignore").map(|reply| connection.sender.send(reply.into()));
                }
            });
        }
    });
    loop {
        env.emit(Fact::Beat {});
        env.sleep(PAUSE).await;
    }
}

async fn send(env: &Env<Fact>, request: &'static str) -> io::Result<Connection> {
    let connection = env.net.connect("server", Delivery::Ordered).await?;
    connection.sender.send(request.into()).map(|()| connection)
}

async fn ask(env: &Env<Fact>) -> io::Result<Bytes> {
    send(env, "ask").await?.receiver.recv().await
}

async fn client(env: Env<Fact>, behaviour: Client) -> io::Result<()> {
    let is_restart = behaviour == Client::GivesUp && env.disk.open("started", Open::CreateNew).await.is_err();
    let finishes = [Client::Returns, Client::KeepsReading, Client::KeepsConnection].contains(&behaviour);
    for _ in 0..if finishes { 3 } else { u64::MAX } {
        env.sleep(PAUSE).await;
        let answer = match behaviour {
            Client::NeverReads => send(&env, "ask").await.ok().map(|_| Ok("yes".into())),
            Client::HasNoTimeout => Some(ask(&env).await),
            _ => env.timeout(PAUSE, ask(&env)).await,
        };
        let has_facts = ![Client::RetriesWithoutFacts, Client::HasNoTimeout].contains(&behaviour);
        if has_facts && matches!(answer, Some(Ok(answer)) if answer == "yes") {
            env.emit(Fact::Answered {});
            assert!(!is_restart, "the system is not empty");
        } else if behaviour == Client::GivesUp {
            break;
        }
    }
    if behaviour == Client::KeepsReading {
        let mut connection = send(&env, "ask").await?;
        while connection.receiver.recv().await.is_ok() {}
    } else if behaviour == Client::KeepsConnection {
        let mut connection = send(&env, "ignore").await?;
        env.timeout(PAUSE, connection.receiver.recv()).await;
        pending::<()>().await;
    }
    Ok(())
}

fn cluster(on_server: Server, on_client: Client) -> Cluster<Fact> {
    Cluster::new()
        .node("server", move |env, _| server(env, on_server))
        .clients("user", 1, move |env, _| client(env, on_client))
        .recovers_within(5 * SECOND)
        .invariant("any", || (), |(), event| event.fact.and(check!(true)))
        .scenario("loss", |plan| _ = plan.wait(SECOND).power_loss("server", PAUSE))
        .scenario("pause", |plan| _ = plan.wait(SECOND).pause("server", PAUSE))
}

#[test]
fn heartbeats_do_not_hide_a_server_that_stops_answering() {
    for (server, client) in [
        (Server::SilentAfterRestart, Client::Retries),
        (Server::SilentAfterRestart, Client::RetriesWithoutFacts),
        (Server::SilentAfterRestart, Client::HasNoTimeout),
        (Server::RefusesAfterRestart, Client::Retries),
        (Server::NeverReplies, Client::Retries),
    ] {
        cluster(server, client).test_command("run loss --seed 1", 1, "no client got an answer");
    }
    cluster(Server::NeverReplies, Client::Returns).test_command("run loss --seed 1", 3, "without any answer");
}

#[test]
fn a_client_that_has_given_up_starts_again() {
    for (server, status, text) in [
        (Server::Sound, 0, "1 pass"),
        (Server::SilentAfterRestart, 1, "user-1 was started again, and got no answer"),
        (Server::RefusesAfterRestart, 3, "reported no fact"),
    ] {
        cluster(server, Client::GivesUp).test_command("run loss --seed 1", status, text);
    }
}

#[test]
fn a_sound_server_passes_with_any_client() {
    use Client::*;
    for client in [Retries, RetriesWithoutFacts, HasNoTimeout, Returns, KeepsReading, KeepsConnection, NeverReads] {
        cluster(Server::Sound, client).test_command("run loss pause --seeds 1..2", 0, "4 runs");
    }
}

#[test]
fn own_clients_need_answers_beside_those_of_linearizable() {
    let with = |server| {
        // These clients need no server, because each has a key of its own in memory.
        cluster(server, Client::Retries).keys(1).linearizable(
            1,
            |_, _| None,
            |value, _| Box::pin(async { io::Result::Ok(*value) }),
            |value, _, new| Box::pin(async move { Ok(_ = value.replace(new)) }),
        )
    };
    with(Server::Sound).test_command("run loss --seed 1", 0, "1 run");
    with(Server::SilentAfterRestart).test_command("run loss --seed 1", 1, "no client got an answer");
}

/// Two users with two kinds of requests. If `ignores_one`, the second kind gets no answer after 40 seconds.
fn with_two_users(ignores_one: bool, has_invariant_for_each: bool) -> Cluster<Fact> {
    let user = move |env: Env<Fact>, me: Me| async move {
        let began = env.now();
        for _ in 0..u64::MAX {
            env.sleep(10 * SECOND).await;
            // With an invariant for each fact, both users send both requests.
            for number in (1..=2).filter(|number| has_invariant_for_each || *number == me.number) {
                let is_ignored = ignores_one && number == 2 && env.now().since(began) > 40 * SECOND;
                let exchange =
                    async { send(&env, if is_ignored { "ignore" } else { "ask" }).await?.receiver.recv().await };
                if let Some(Ok(_)) = env.timeout(PAUSE, exchange).await {
                    env.emit(if number == 1 { Fact::Answered {} } else { Fact::Beat {} });
                }
            }
        }
    };
    let of_user = |event: Event<'_, Fact>| event.fact.filter(|_| event.node != "server").cloned();
    let cluster = Cluster::new()
        .node("server", |env, _| server(env, Server::Sound))
        .clients("user", 2, user)
        .invariant("any", || (), move |(), event| of_user(event).and(check!(true)))
        .scenario("late", |plan| _ = plan.wait(41 * SECOND).pause("server", PAUSE));
    if !has_invariant_for_each {
        return cluster;
    }
    cluster.invariant("second", || (), move |(), event| matches!(of_user(event)?, Fact::Beat {}).then_some(Ok(())))
}

#[test]
fn other_answers_hide_neither_a_silent_client_nor_a_silent_invariant() {
    for (has_invariant_for_each, text) in [(false, "user-2 got no answer"), (true, "a fact that `second` checks")] {
        with_two_users(false, has_invariant_for_each).test_command("run late --seed 1", 0, "1 pass");
        with_two_users(true, has_invariant_for_each).test_command("run late --seed 1", 1, text);
    }
}

#[test]
fn a_saved_plan_does_not_skip_the_check_of_a_renamed_invariant_or_group() {
    let directory = tempfile::tempdir().expect("a temporary folder");
    let path = directory.path().join("plan.toml");
    let steps = "steps = [{ at = '41s', do = 'pause', node = 'server', for = '100ms' }]";
    for (line, status, text) in [
        ("must-report = ['second']", 1, "a fact that `second` checks"),
        ("must-report = ['old-name']", 2, "old-name"),
        ("must-listen = ['old-name']", 2, "old-name"),
    ] {
        let plan = format!("reenact = 1\nscenario = 'late'\nseed = '1'\n{line}\n{steps}\n");
        std::fs::write(&path, plan).expect("the folder is writable");
        with_two_users(true, true).test_command(&format!("replay {}", path.display()), status, text);
    }
}

#[test]
fn calls_that_keep_failing_without_a_fault_raise_a_question() {
    // These clients need no server, because each has a key of its own in memory.
    let cluster = |nodes: u64, successes_in_ten: u64| {
        let client = move |env: Env<Fact>, _| (env, successes_in_ten, None);
        async fn attempt(env: &Env<Fact>, successes_in_ten: u64) -> io::Result<()> {
            env.sleep(PAUSE / 100).await;
            if env.rng.below(10) < successes_in_ten { Ok(()) } else { Err(io::Error::other("not the leader")) }
        }
        let cluster =
            super::replicas::only(Cluster::new().nodes("node", nodes..=nodes, |_, _| pending::<()>()), "note");
        cluster.keys(1).linearizable(
            1,
            client,
            |(env, successes, value), _| Box::pin(async move { attempt(env, *successes).await.map(|()| *value) }),
            |(env, successes, value), _, new| {
                Box::pin(async move { attempt(env, *successes).await.map(|()| *value = Some(new)) })
            },
        )
    };
    let (command, question) = ("run --seeds 1..3", "`calls_may_fail` is not set");
    cluster(1, 10).test_command(command, 0, "3 runs");
    cluster(1, 5).test_command(command, 3, question);
    cluster(1, 5).calls_may_fail().test_command(command, 0, "3 runs");
    cluster(3, 3).test_command(command, 0, "3 runs");
    cluster(3, 1).test_command(command, 3, question);
}

/// A client of one key in memory, each 20th call of which ends in `rare` after five seconds.
fn with_rare_delay(rare: fn() -> io::Result<()>) -> Cluster<Fact> {
    async fn attempt(env: &Env<Fact>, rare: fn() -> io::Result<()>) -> io::Result<()> {
        let is_rare = env.rng.below(20) == 0;
        env.sleep(if is_rare { 5 * SECOND } else { PAUSE / 100 }).await;
        if is_rare { rare() } else { Ok(()) }
    }
    let cluster = super::replicas::only(Cluster::new().nodes("node", 1..=1, |_, _| pending::<()>()), "note");
    cluster.keys(1).linearizable(
        1,
        move |env: Env<Fact>, _| (env, rare),
        |(env, rare), _| Box::pin(async move { attempt(env, *rare).await.map(|()| *VALUE.lock()) }),
        |(env, rare), _, new| Box::pin(async move { attempt(env, *rare).await.map(|()| *VALUE.lock() = Some(new)) }),
    )
}

static VALUE: parking_lot::Mutex<Option<u64>> = parking_lot::Mutex::new(None);

#[test]
fn an_error_at_a_long_timeout_counts_as_a_failed_call() {
    with_rare_delay(|| Ok(())).test_command("run --seeds 1..3", 0, "3 runs");
    with_rare_delay(|| Err(io::ErrorKind::TimedOut.into())).test_command("run --seeds 1..3", 3, "`calls_may_fail`");
}
