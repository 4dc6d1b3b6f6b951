//! `reenact-node up` runs a whole cluster on loopback, with one process per member.
//!
//! The members are child processes of the same program. `up` restarts a member that exits, unless it keeps failing. If
//! `up` itself exits, even by `kill -9`, the members stop too, because they watch their standard input.

use std::{
    path::{Path, PathBuf},
    process::{Child, ChildStdin, Command, ExitCode, ExitStatus, Stdio},
    time::Duration,
};

use anyhow::{Context, anyhow};
use futures::{
    future::{BoxFuture, Either, select},
    stream::{FuturesUnordered, StreamExt},
};
use node::{
    env::{
        Env,
        real::{self, EventFile},
    },
    release::Release,
};

use super::{asked_to_stop, cannot_write_facts};

/// The store called `store-1` has id 1, and so on up to this id.
const STORES_MAX: u16 = 99;

/// Frequent heartbeats give the regions of a new cluster their replicas within seconds.
const PD_HEARTBEAT_MS: &str = "1000";

/// `up` gives up if a member fails this many times in a row, each time within [`SOON`] after its
/// start.
const FAILURES_MAX: u32 = 5;

const SOON: Duration = Duration::from_secs(10);

#[derive(clap::Args)]
pub struct Args {
    /// The data directory of the whole cluster
    #[arg(long, default_value = "reenact-data")]
    data: PathBuf,
    /// The port of the placement driver. The stores use the ports after it
    #[arg(long, default_value_t = 20160)]
    port: u16,
    /// The number of stores
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=i64::from(STORES_MAX)))]
    stores: u16,
    /// The release that the stores run as
    #[arg(long, default_value = Release::DEFAULT)]
    release: String,
    /// Append the facts of all members to this file
    #[arg(long)]
    facts: Option<PathBuf>,
    /// Serve Prometheus metrics: the placement driver at this port, the stores at the ports after
    /// it
    #[arg(long)]
    metrics_port: Option<u16>,
    /// The pause before a member that exited is restarted
    #[arg(long, default_value_t = 1000)]
    restart_pause_ms: u64,
}

struct Member {
    name: String,
    arguments: Vec<String>,
}

/// The exit of a member.
struct Exit {
    /// The position of the member.
    number: usize,
    status: std::io::Result<ExitStatus>,
    /// The time since the member was started.
    lifetime: Duration,
}

impl Exit {
    /// Whether the member failed by itself soon after its start. A kill is no such failure.
    fn is_early_failure(&self) -> bool {
        let has_failed = self.status.as_ref().is_ok_and(|status| status.code().is_some_and(|code| code != 0));
        has_failed && self.lifetime < SOON
    }
}

/// Runs the members until it receives SIGINT or SIGTERM.
pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    Release::parse(&args.release)?;
    let last_port = args.port.checked_add(args.stores);
    last_port.with_context(|| format!("port {} is too high: {} more ports must follow it", args.port, args.stores))?;
    let last_port = args.metrics_port.map_or(Some(0), |port| port.checked_add(args.stores));
    last_port.with_context(|| format!("the metrics port is too high: {} more ports must follow it", args.stores))?;
    let members = members(&args);
    let pause = Duration::from_millis(args.restart_pause_ms);
    let is_new = !args.data.exists();
    let env: Env =
        real::env(&args.data, None).with_context(|| format!("cannot use the directory `{}`", args.data.display()))?;
    if let Some(path) = &args.facts {
        let names: Vec<_> = members.iter().map(|member| member.name.clone()).collect();
        EventFile::create(path, &names, &args.release, is_new).with_context(|| cannot_write_facts(path))?;
    }
    let mut stop = asked_to_stop()?;
    let mut ends = FuturesUnordered::new();
    let mut inputs = Vec::new();
    let mut failures = vec![0; members.len()];
    for (number, member) in members.iter().enumerate() {
        let (input, end) = start(member, number, &env)?;
        inputs.push(input);
        ends.push(end);
    }
    println!("The placement driver listens at 127.0.0.1:{}. Try: reenact-node put hello world", args.port);
    let ended = loop {
        match select(&mut stop, ends.next()).await {
            Either::Left(_) => break Ok(ExitCode::SUCCESS),
            Either::Right((Some(exit), _)) => {
                let number = exit.number;
                let member = &members[number];
                failures[number] = if exit.is_early_failure() { failures[number] + 1 } else { 0 };
                let (name, status) = (&member.name, describe(exit.status));
                if failures[number] == FAILURES_MAX {
                    break Err(anyhow!("{name} failed {FAILURES_MAX} times in a row ({status}); see its errors above"));
                }
                println!("{name} exited ({status}) and will be restarted");
                if let Either::Left(_) = select(&mut stop, env.sleep(pause)).await {
                    break Ok(ExitCode::SUCCESS);
                }
                let (input, end) = start(member, number, &env)?;
                inputs[number] = input;
                ends.push(end);
            }
            Either::Right((None, _)) => break Ok(ExitCode::SUCCESS),
        }
    };
    // The members stop when their standard input is closed.
    drop(inputs);
    while ends.next().await.is_some() {}
    ended
}

fn members(args: &Args) -> Vec<Member> {
    let address = |number: u16| format!("127.0.0.1:{}", args.port + number);
    let member = |kind: &str, name: String, number: u16, more: &[&str]| {
        let data = args.data.join(&name);
        let mut arguments = vec![kind.to_owned(), "--while-stdin".into(), "--name".into(), name.clone()];
        arguments.extend(["--data".into(), path_text(&data), "--address".into(), address(number)]);
        arguments.extend(more.iter().map(|&more| more.to_owned()));
        if let Some(port) = args.metrics_port {
            arguments.extend(["--metrics".into(), format!("127.0.0.1:{}", port + number)]);
        }
        if let Some(facts) = &args.facts {
            arguments.extend(["--facts".into(), path_text(facts)]);
        }
        Member { name, arguments }
    };
    let pd = member("pd", "placement".into(), 0, &["--store-ids-max", &STORES_MAX.to_string()]);
    let stores = (1..=args.stores).map(|number| {
        let (id, pd) = (number.to_string(), address(0));
        let more = ["--id", &id, "--pd", &pd, "--release", &args.release, "--pd-heartbeat-ms", PD_HEARTBEAT_MS];
        member("store", format!("store-{id}"), number, &more)
    });
    [pd].into_iter().chain(stores).collect()
}

fn path_text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

type End = BoxFuture<'static, Exit>;

/// Starts a member. Returns its standard input, which keeps it running, and a future of its exit.
fn start(member: &Member, number: usize, env: &Env) -> anyhow::Result<(Option<ChildStdin>, End)> {
    // A build may replace the file at the program's path. This link always leads to the running
    // program.
    let mut child: Child = Command::new("/proc/self/exe")
        .args(&member.arguments)
        .stdin(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot start {}", member.name))?;
    println!("{} is process {}", member.name, child.id());
    let input = child.stdin.take();
    let (clock, started) = (env.clock.clone(), env.now());
    let end = tokio::task::spawn_blocking(move || {
        let status = child.wait();
        Exit { number, status, lifetime: clock.now().since(started) }
    });
    let end = async move {
        let unknown = |error| Exit { number, status: Err(std::io::Error::other(error)), lifetime: Duration::MAX };
        end.await.unwrap_or_else(unknown)
    };
    Ok((input, Box::pin(end)))
}

fn describe(status: std::io::Result<ExitStatus>) -> String {
    match status {
        Ok(status) => status.to_string(),
        Err(error) => format!("unknown status: {error}"),
    }
}
