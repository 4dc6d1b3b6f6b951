//! Calls a cluster's admin operations, and adds its spare and replaced nodes.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use crate::lock::Mutex;
use env::{BoxFuture, Env, event::Facts};
use futures::future::{Either, select};
use tokio::sync::{Notify, oneshot};

use super::{
    Call,
    system::{Declared, installed},
};
use crate::runner::{OPERATOR, Runner};

/// The process `operator` in one run.
pub(super) struct Operator<F: Facts> {
    runner: Arc<Runner<Declared<F>>>,
    env: OnceLock<Env<F>>,
    has_env: Notify,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// How often each node has joined, because it is a spare or has lost its disk.
    joins: BTreeMap<String, u64>,
    /// The operation and its latest error, for each join that is not complete.
    unfinished: BTreeMap<(String, u64), (&'static str, String)>,
    has_ended_rollbacks: bool,
}

impl<F: Facts> Operator<F> {
    pub(super) fn new(runner: Arc<Runner<Declared<F>>>) -> Arc<Self> {
        Arc::new(Self { runner, env: OnceLock::new(), has_env: Notify::new(), state: Mutex::default() })
    }

    pub(super) async fn boot(self: &Arc<Self>) {
        let operator = Arc::downgrade(self);
        self.runner.start(OPERATOR, move |_, env| {
            if let Some(operator) = operator.upgrade() {
                operator.env.get_or_init(|| env);
                operator.has_env.notify_one();
            }
            std::future::pending::<()>()
        });
        self.has_env.notified().await;
    }

    /// Begins an operation, and returns its result.
    pub(super) fn call(
        &self,
        name: &str,
        node: &str,
        argument: u64,
    ) -> impl Future<Output = Result<(), String>> + use<F> {
        let cluster = &installed::<F>().cluster;
        let (kind, operate) = cluster.operations.iter().find(|it| it.0 == name).expect("the parser knows it");
        self.state.lock().has_ended_rollbacks |= cluster.rollback_ends.contains(kind);
        let call = Call::new(node.to_owned(), argument, self.runner.run.plan.setup.node_names(), self.lost_nodes());

        let env = self.env.get().expect("the operator has booted").clone();
        let (sender, result) = oneshot::channel();
        env.clone().spawn("admin", async move {
            let _ = sender.send(operate(env.clone(), call).await);
        });
        let (recorder, patience) = (self.runner.run.recorder.clone(), self.runner.times.patience);
        let limit: BoxFuture<'static, ()> = Box::pin(self.runner.run.sim.sleep(patience.duration()));
        recorder.asked(kind);
        async move {
            let Either::Left((Ok(result), _)) = select(result, limit).await else {
                let why = format!("the operation `{kind}` got no answer within {patience}");
                recorder.notice(&why);
                return Err(why);
            };
            result.inspect(|()| recorder.succeeded(kind))
        }
    }

    /// Whether an operation of `Cluster::no_rollback_after` was called. Even a call that failed may have an effect.
    pub(super) fn has_ended_rollbacks(&self) -> bool {
        self.state.lock().has_ended_rollbacks
    }

    /// Whether a node is a spare that has not started. The runner treats it as lost, so that it stays off.
    pub(super) fn is_unused_spare(&self, name: &str) -> bool {
        installed::<F>().cluster.spare_operation(name).is_some() && !self.state.lock().joins.contains_key(name)
    }

    pub(super) fn lost_nodes(&self) -> Vec<String> {
        let mut nodes = self.runner.run.plan.setup.node_names();
        nodes.retain(|name| self.runner.machine(name).is_lost() && !self.is_unused_spare(name));
        nodes
    }

    /// Notes the start of a node, and returns whether it has ever joined with an empty disk. At each such join, the
    /// declared operation is repeated until it succeeds.
    pub(super) fn on_start(self: &Arc<Self>, name: &str) -> bool {
        let (cluster, machine) = (&installed::<F>().cluster, self.runner.machine(name));
        let is_new_spare = self.is_unused_spare(name);
        let joins = machine.wipes() + u64::from(cluster.spare_operation(name).is_some());
        if is_new_spare {
            machine.set_lost(false);
        }
        if joins > 0
            && self.state.lock().joins.insert(name.to_owned(), joins) != Some(joins)
            && let Some(operation) = if is_new_spare { cluster.spare_operation(name) } else { cluster.replacement() }
        {
            self.runner.run.sim.spawn(self.clone().add(operation, (name.to_owned(), joins)));
        }
        joins > 0
    }

    async fn add(self: Arc<Self>, operation: &'static str, join: (String, u64)) {
        let mut result = Err("it has not returned".to_owned());
        while let Err(why) = result
            && !self.runner.machine(&join.0).is_lost()
        {
            self.state.lock().unfinished.insert(join.clone(), (operation, why));
            self.runner.run.sim.sleep(self.runner.times.quiet / 4).await;
            result = self.call(operation, &join.0, 0).await;
        }
        self.state.lock().unfinished.remove(&join);
    }

    /// Describes a join whose operation has not succeeded yet.
    pub(super) fn unfinished_join(&self) -> Option<String> {
        let state = self.state.lock();
        let ((node, _), (operation, why)) = state.unfinished.first_key_value()?;
        Some(format!("the operation `{operation}` did not succeed for {node}: {why}"))
    }
}
