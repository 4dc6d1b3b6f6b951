//! The clients of `Cluster::linearizable`, which read and write random keys through the user's client.
//!
//! A wrong reply is often a late one, such as after a failover. So a slow call runs on in a task of its own, while a
//! fresh client takes over.

mod calm_period;

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use cluster::registers::{DOUBLINGS_MAX, Registers, SLOW_AFTER, SLOW_FACTOR, cancels_oldest};
use env::{Env, event::Facts};
use harness::{
    evidence::{Row, Term},
    open_calls::OpenCalls,
    plan::{Nanos, Ratio},
};

pub(super) use self::calm_period::describe_failing;
use super::{
    linearizable::Operation,
    system::{Declared, installed},
};
use crate::{
    Handle, ProcessId,
    lock::Mutex,
    process::Task,
    runner::{Runner, knobs},
};

harness::knobs! {
    /// The number of keys that clients use, up to the cluster's limit.
    KEYS "clients.keys": u64 = 1_000, 1 => 1_000;
    /// The average pause between two operations of a client.
    PAUSE "clients.pause": Nanos = Nanos::millis(50), Nanos::micros(100) => Nanos::secs(10);
    /// The share of operations that are writes.
    WRITES "clients.writes": Ratio = Ratio::percent(50), Ratio::ZERO => Ratio::ONE;
    /// The number of further operations after the final reads and writes.
    CALM_CALLS "clients.calm-calls": u64 = 0, 0 => 100_000;
}

/// The gap of a run in which a call was cancelled, or was still open at the end.
const NEVER_RETURNED: &str =
    "the replies to calls that never returned; give your client a timeout, or raise `recovers_within`";

/// The pause before a final operation is repeated.
const AGAIN: Duration = Duration::from_millis(50);

/// The state that the clients of a run share.
pub(super) struct Workload {
    /// Whether the faults have ended.
    pub(super) is_ending: AtomicBool,
    /// The number of operations so far. It also makes each written value unique.
    operations: AtomicU64,
    /// Grows while the clients get on with their final operations.
    pub(super) final_steps: AtomicU64,
    /// The last failure of a final operation.
    pub(super) last_error: Mutex<Option<String>>,
    fastest_success: Mutex<Option<Duration>>,
    /// The number of slow calls that are open, and of those that have returned.
    open_calls: AtomicU64,
    late_returns: AtomicU64,
    calm: Mutex<calm_period::Counts>,
    /// The calls that no fault excuses, by their clients and numbers.
    pub(super) watched: Mutex<OpenCalls<(ProcessId, u64)>>,
}

impl Workload {
    /// `recovery` is the time for which a call may stay open without a fault.
    pub(super) fn new(recovery: Nanos) -> Self {
        Self {
            is_ending: AtomicBool::new(false),
            operations: AtomicU64::new(0),
            final_steps: AtomicU64::new(0),
            last_error: Mutex::default(),
            fastest_success: Mutex::default(),
            open_calls: AtomicU64::new(0),
            late_returns: AtomicU64::new(0),
            calm: Mutex::default(),
            watched: Mutex::new(OpenCalls::new(recovery)),
        }
    }

    /// Excuses the open calls, because a fault begins or a node starts.
    pub(super) fn disturb(&self, now_ns: u64) {
        let mut watched = self.watched.lock();
        watched.advance(now_ns);
        watched.disturb(now_ns);
    }
}

/// Gives the first seeds a calm period, and some of the later ones.
pub(super) fn add_calm_period<F: Facts>(plan: &mut harness::Plan<Declared<F>>) {
    const FIRST_SEEDS: u64 = 5;
    const SEEDS_PER_CALM_PERIOD: u64 = 17;
    const CALLS: u64 = 240;

    if plan.seed <= FIRST_SEEDS || plan.seed.is_multiple_of(SEEDS_PER_CALM_PERIOD) {
        plan.knobs.set(CALM_CALLS, CALLS);
    }
}

/// One client.
pub(super) struct Client<F: Facts> {
    context: Arc<Context<F>>,
    connection: Option<Box<dyn Registers>>,
    /// The oldest comes first.
    slow_calls: VecDeque<SlowCall>,
    doublings: u32,
}

struct SlowCall {
    number: u64,
    began_ns: u64,
    task: Task,
    has_failed: Arc<AtomicBool>,
}

/// The parts of a client that its slow calls need.
struct Context<F: Facts> {
    runner: Arc<Runner<Declared<F>>>,
    workload: Arc<Workload>,
    handle: Handle,
    env: Env<F>,
}

impl<F: Facts> Client<F> {
    pub(super) fn new(runner: Arc<Runner<Declared<F>>>, workload: Arc<Workload>, handle: Handle, env: Env<F>) -> Self {
        let context = Arc::new(Context { runner, workload, handle, env });
        Self { context, connection: None, slow_calls: VecDeque::new(), doublings: 0 }
    }

    /// Works until the faults end. Then it reads each key, so that no write hides a lost one, and writes each key.
    pub(super) async fn work(mut self) {
        let Context { runner, workload, handle, env } = &*self.context.clone();
        let knobs = &runner.run.plan.knobs;
        let (keys, pause, writes) =
            (knobs.get(KEYS).min(installed::<F>().cluster.keys), knobs.get(PAUSE), knobs.get(WRITES));
        let mut stream = handle.stream("operations");
        loop {
            env.sleep(Duration::from_nanos(stream.range(1..=2 * pause.0))).await;
            if workload.is_ending.load(Relaxed) {
                break;
            }
            if !runner.are_clients_paused() {
                let is_write = stream.ratio(writes.as_ppm().into(), 1_000_000);
                // The checker sees the outcome.
                let _ = self.perform(stream.below(keys), is_write).await;
                self.doublings = if self.connection.is_some() { 0 } else { self.doublings.min(DOUBLINGS_MAX) };
            }
        }

        env.sleep(runner.times.quiet).await;
        self.doublings = 0;
        let late_returns = workload.late_returns.load(Relaxed);
        self.perform_on_all(keys, false).await;
        self.await_slow_calls().await;
        if workload.late_returns.load(Relaxed) != late_returns {
            self.perform_on_all(keys, false).await;
        }
        self.perform_on_all(keys, true).await;
        self.work_calmly(keys).await;
        self.await_watched_calls().await;
    }

    /// Waits until the calls that no fault excuses have returned, or one is overdue.
    async fn await_watched_calls(&mut self) {
        let Context { runner, workload, env, .. } = &*self.context;
        let latest_ns = runner.run.sim.true_ns();
        while self.slow_calls.iter().any(|call| !call.task.is_finished())
            && workload.watched.lock().awaits_call_from(latest_ns)
        {
            workload.final_steps.fetch_add(1, Relaxed);
            env.sleep(runner.times.quiet / 4).await;
            workload.watched.lock().advance(runner.run.sim.true_ns());
        }
    }

    /// Repeats an operation on each key until it succeeds.
    async fn perform_on_all(&mut self, keys: u64, is_write: bool) {
        let Context { workload, handle, env, .. } = &*self.context.clone();
        for key in 0..keys {
            while let Err(error) = self.perform(key, is_write).await {
                let verb = if is_write { "write" } else { "read" };
                *workload.last_error.lock() = Some(format!("{} cannot {verb} key {key}: {error}", handle.name()));
                env.sleep(AGAIN).await;
            }
            workload.final_steps.fetch_add(1, Relaxed);
        }
    }

    /// Waits for the slow calls of all clients.
    async fn await_slow_calls(&mut self) {
        let Context { runner, workload, env, .. } = &*self.context;
        let began = env.now();
        while workload.open_calls.load(Relaxed) > 0 {
            if env.now().since(began) >= runner.times.patience.duration() {
                return self.context.note_missing_reply();
            }
            workload.final_steps.fetch_add(1, Relaxed);
            env.sleep(runner.times.quiet / 4).await;
        }
    }

    async fn perform(&mut self, key: u64, is_write: bool) -> Result<(), String> {
        let context = self.context.clone();
        let Context { runner, workload, env, .. } = &*context;
        let number = workload.operations.fetch_add(1, Relaxed) + 1;
        let connection = self.connection.take().unwrap_or_else(|| {
            let (_, connect) = installed::<F>().cluster.registers.as_ref().expect("the cluster has such clients");
            connect(env.clone(), runner.run.plan.setup.node_names())
        });

        let mut call = Box::pin(context.clone().call(connection, number, key, is_write));
        let slow_after = workload.fastest_success.lock().map_or(SLOW_AFTER, |it| SLOW_AFTER.max(it * SLOW_FACTOR));
        let (began, began_ns, is_final) = (env.now(), runner.run.sim.true_ns(), workload.is_ending.load(Relaxed));
        for _ in 0..2_u64.saturating_pow(self.doublings) {
            if let Some((connection, result)) = env.timeout(slow_after, &mut call).await {
                self.connection = Some(connection);
                return result;
            } else if workload.is_ending.load(Relaxed) != is_final {
                break;
            }
        }
        self.doublings += 1;
        self.leave_running(number, began_ns, async move { call.await.1.is_ok() });
        Err(format!("no answer within {}s", env.now().since(began).as_secs()))
    }

    /// Moves a call into a task. If there are too many, it may cancel the oldest.
    fn leave_running(&mut self, number: u64, began_ns: u64, succeeds: impl Future<Output = bool> + Send + 'static) {
        let (runner, workload) = (&self.context.runner, self.context.workload.clone());
        self.slow_calls.retain(|call| !call.task.is_finished());
        let (count, now_ns) = (self.slow_calls.len(), runner.run.sim.true_ns());
        let is_cancelled = |call: &mut SlowCall| {
            cancels_oldest(count, Nanos(now_ns - call.began_ns).duration(), runner.times.patience.duration())
        };
        if let Some(SlowCall { number: oldest, task, .. }) = self.slow_calls.pop_front_if(is_cancelled) {
            task.abort();
            workload.watched.lock().end(now_ns, |(_, number)| *number == oldest);
            workload.open_calls.fetch_sub(1, Relaxed);
            self.context.report(Operation::Fails { number: oldest, error: "the call never returned".to_owned() });
            self.context.note_missing_reply();
        }
        workload.open_calls.fetch_add(1, Relaxed);
        let has_failed = Arc::new(AtomicBool::new(false));
        let result = has_failed.clone();
        let task = self.context.handle.spawn(async move {
            result.store(!succeeds.await, Relaxed);
            workload.open_calls.fetch_sub(1, Relaxed);
            workload.late_returns.fetch_add(1, Relaxed);
        });
        self.slow_calls.push_back(SlowCall { number, began_ns, task, has_failed });
    }
}

impl<F: Facts> Context<F> {
    /// Performs and reports an operation. A write's value is its number.
    async fn call(
        self: Arc<Self>,
        mut connection: Box<dyn Registers>,
        number: u64,
        key: u64,
        is_write: bool,
    ) -> (Box<dyn Registers>, Result<(), String>) {
        let (value, began) = (is_write.then_some(number), self.env.now());
        self.report(Operation::Begins { number, key, value });
        let (now_ns, call) = (|| self.runner.run.sim.true_ns(), (self.handle.id(), number));
        if self.is_calm() {
            self.workload.watched.lock().begin(call, if is_write { "write" } else { "read" }, now_ns());
        }
        let answer = connection.perform(key, value).await;
        self.workload.watched.lock().end(now_ns(), |other| *other == call);
        self.report(match &answer {
            Ok(found) => Operation::Succeeds { number, key, is_write, value: value.or(*found) },
            Err(error) => Operation::Fails { number, error: error.clone() },
        });
        if answer.is_ok() {
            let (mut fastest, took) = (self.workload.fastest_success.lock(), self.env.now().since(began));
            *fastest = Some(fastest.unwrap_or(took).min(took));
        }
        (connection, answer.map(drop))
    }

    /// Whether no fault is active, or can still delay a call.
    fn is_calm(&self) -> bool {
        let Self { runner, workload, .. } = self;
        let loses_frames =
            !workload.is_ending.load(Relaxed) && knobs::get(&runner.run.plan, knobs::NET_LOSS) > Ratio::ZERO;
        !loses_frames
            && !runner.has_active_faults()
            && runner.run.recorder.with_state(|state| {
                state.damaged_files.is_empty() && runner.has_outlived_faults(state.disturbed_ns.max(state.healed_ns))
            })
    }

    fn report(&self, event: Operation) {
        let (name, digest) = match &event {
            Operation::Begins { number, key, .. } => ("begins", number ^ key.rotate_left(32)),
            Operation::Succeeds { number, value, .. } => ("succeeds", number ^ value.unwrap_or(0).rotate_left(32)),
            Operation::Fails { number, .. } => ("fails", *number),
        };
        self.runner.run.recorder.client(&self.handle, name, digest, event);
    }

    fn note_missing_reply(&self) {
        self.runner.run.recorder.note(Row::Gap(Term::of_words(NEVER_RETURNED)));
    }
}
