//! A client of `Cluster::linearizable`. It performs the run's orders, and prints a history.
//!
//! `client/orders` in `installed` defines the protocol. A wrong reply is often a late one, such as after a failover. So
//! a slow call runs on in a task of its own, while a fresh client takes over.

use std::{
    collections::VecDeque,
    fs::File,
    io::{BufRead as _, BufReader, Write as _},
    path::Path,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use cluster::{
    Definition,
    registers::{Connect, DOUBLINGS_MAX, Registers, SLOW_AFTER, SLOW_FACTOR, cancels_oldest},
};
use env::{Env, event::Facts};
use runs::open_calls::PATIENCE_VARIABLE;
use serde_json::{Value, json};
use tokio::{
    task::JoinHandle,
    time::{sleep, timeout},
};

use super::{Outcome, missing, names, process, variable};
use crate::system_file;

/// The pauses between two looks at an empty file of orders.
const POLL_MIN: Duration = Duration::from_millis(10);
const POLL_MAX: Duration = Duration::from_millis(160);

/// The run takes a reply at the time of its request for buffered output.
const CALL_TIME_MIN: Duration = Duration::from_micros(20);

type Call = JoinHandle<(Box<dyn Registers>, bool)>;

struct Client<F: 'static> {
    connect: &'static Connect<F>,
    env: Env<F>,
    output: Arc<File>,
    connection: Option<Box<dyn Registers>>,
    /// The number of slow calls so far. To the run, each has a process of its own.
    process: u64,
    slow_calls: VecDeque<SlowCall>,
    recovery: Duration,
    /// In a calm period, no call is slow before this time, so that an error at the client's own timeout counts.
    patience: Duration,
    doublings: u32,
    fastest_success: Option<Duration>,
}

struct SlowCall {
    operation: Operation,
    began: Instant,
    task: Call,
}

#[derive(Clone, Copy)]
struct Operation {
    process: u64,
    key: u64,
    /// The value of a write.
    value: Option<u64>,
}

pub fn serve<F: Facts>(cluster: &'static Definition<F>, output: File) -> Outcome {
    let (count, connect) = cluster.registers.as_ref().ok_or_else(|| missing("call of", "linearizable"))?;
    let name = format!("client-{}", variable("CLIENT").parse::<u64>()? % count + 1);
    process::begin(cluster, Some(name));
    let runtime = process::client_runtime()?;
    let result = runtime.block_on(async {
        let (env, output) = (process::new_env(cluster, Path::new(process::DISK))?, Arc::new(output));
        let (connection, slow_calls, fastest_success) = Default::default();
        let recovery = system_file::patience(cluster).duration();
        let patience =
            std::env::var(PATIENCE_VARIABLE).map_or(Ok(0), |nanos| nanos.parse()).map(Duration::from_nanos)?;
        Client {
            connect,
            env,
            output,
            connection,
            process: 0,
            slow_calls,
            recovery,
            patience,
            doublings: 0,
            fastest_success,
        }
        .work()
        .await
    });
    std::mem::forget(runtime);
    result
}

fn print(mut output: &File, line: &Value) {
    output.write_all(format!("{line}\n").as_bytes()).expect("the run reads all output");
}

fn seconds(seconds: f64) -> Duration {
    Duration::from_secs_f64(seconds.max(0.0))
}

impl<F: Facts> Client<F> {
    async fn work(&mut self) -> Outcome {
        let mut orders = BufReader::new(File::open(variable("REENACT_ORDERS"))?);
        print(&self.output, &json!({ "reenact": "can", "kinds": ["write", "read"] }));
        loop {
            let (mut line, mut pause) = (String::new(), POLL_MIN);
            while orders.read_line(&mut line)? == 0 {
                sleep(pause).await;
                pause = POLL_MAX.min(2 * pause);
            }
            let order: Value = serde_json::from_str(&line)?;
            let Some(requests) = order["requests"].as_array() else { return Ok(()) };
            let until = order["until"].as_f64();
            let time_left =
                || until.map_or(f64::MAX, |it| it - SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64());
            if let Some(pause) = order["pause"].as_f64().filter(|pause| *pause > 0.0) {
                sleep(seconds(pause.min(time_left()))).await;
            }
            for request in requests.iter().take_while(|_| time_left() > 0.0) {
                let key = request["key"].as_str().unwrap_or_default().trim_start_matches('k').parse()?;
                let value = request["value"].as_str().map(str::parse).transpose()?;
                if until.is_some() {
                    self.doublings = self.doublings.min(DOUBLINGS_MAX);
                }
                if !self.perform(Operation { process: self.process, key, value }).await && until.is_none() {
                    break;
                }
            }
            print(&self.output, &json!({ "reenact": "done" }));
        }
    }

    /// Returns whether the operation succeeded before it was slow.
    async fn perform(&mut self, operation: Operation) -> bool {
        let connection = self.connection.take().unwrap_or_else(|| (self.connect)(self.env.clone(), names("NODES")));
        let slow_after = self.fastest_success.map_or(SLOW_AFTER, |time| SLOW_AFTER.max(time * SLOW_FACTOR));
        let wait = self.patience.max(slow_after * 2_u32.saturating_pow(self.doublings));
        let (began, mut call) = (Instant::now(), tokio::spawn(operation.perform(connection, self.output.clone())));
        if let Ok(ended) = timeout(wait, &mut call).await {
            let (connection, has_succeeded) = ended.expect("a panic ends the process");
            (self.connection, self.doublings) = (Some(connection), 0);
            self.fastest_success = self.fastest_success.into_iter().chain(has_succeeded.then(|| began.elapsed())).min();
            return has_succeeded;
        }

        print(&self.output, &json!({ "reenact": "slow", "process": self.process }));
        self.process += 1;
        self.doublings += 1;
        self.slow_calls.retain(|call| !call.task.is_finished());
        let count = self.slow_calls.len();
        if let Some(oldest) =
            self.slow_calls.pop_front_if(|it| cancels_oldest(count, it.began.elapsed(), self.recovery))
        {
            oldest.task.abort();
            oldest.operation.print_failure(&self.output, "the call never returned");
        }
        self.slow_calls.push_back(SlowCall { operation, began, task: call });
        false
    }
}

impl Operation {
    async fn perform(self, mut connection: Box<dyn Registers>, output: Arc<File>) -> (Box<dyn Registers>, bool) {
        self.print(&output, "invoke", self.value, None);
        let began = Instant::now();
        let answer = connection.perform(self.key, self.value).await;
        if began.elapsed() < CALL_TIME_MIN {
            std::thread::sleep(CALL_TIME_MIN);
        }
        match &answer {
            Ok(found) => self.print(&output, "ok", self.value.or(*found), None),
            Err(error) => self.print_failure(&output, error),
        }
        (connection, answer.is_ok())
    }

    /// The outcome of a failed write is unknown.
    fn print_failure(self, output: &File, error: &str) {
        self.print(output, if self.value.is_some() { "info" } else { "fail" }, self.value, Some(error));
    }

    fn print(self, output: &File, kind: &str, value: Option<u64>, error: Option<&str>) {
        let (function, key) = (if self.value.is_some() { "write" } else { "read" }, format!("k{}", self.key));
        let value = value.map(|number| number.to_string());
        let line =
            json!({ "process": self.process, "type": kind, "f": function, "key": key, "value": value, "error": error });
        print(output, &line);
    }
}
