//! Carries out the steps of a plan, and ends all faults afterwards.
//!
//! The simulator applies faults to processes, disks and the network synchronously, so a step that waits for a fact
//! takes effect exactly when that fact occurs. Steps that need the cluster's cooperation, such as a split, go to the
//! operator, a separate process that faults never affect.

mod damage;
mod expectations;
mod fault;
mod filter;
mod operator;
mod restore;
pub(crate) mod settle;

use std::sync::{Arc, atomic::Ordering};

use futures::future::{Either, select};

pub use operator::{AdminClient, AdminCommand, Latencies, Unanswered, ValueBytes};

use self::expectations::Expectations;
use crate::{
    Store,
    cluster::{Cluster, OPERATOR},
    event::SimulatorEvent,
    plan::{Action, Actor, Endpoint, Nanos, Node},
    sim_env::{self, ActiveFault, ProcessId, Steps},
};

/// Carries out the actions of a plan.
pub struct Nemesis {
    cluster: Arc<Cluster>,
    admin: AdminClient,
    pub(crate) expectations: Expectations,
}

impl sim_env::Actor<Store> for Nemesis {
    fn act(&self, action: &Action, steps: &Steps) -> (Vec<ActiveFault>, Option<Nanos>) {
        let (recorder, step) = (self.cluster.recorder(), steps.acting());
        if !action.is_fault() {
            recorder.step_is_command(step);
        }
        if let Some(why) = fault::target_is_down(&self.cluster, action) {
            recorder.step_did_nothing(step, why);
        }
        self.start(action, steps)
    }

    fn process(&self, action: &Action) -> Option<ProcessId> {
        let effect = action.effect();
        match (effect.actor, effect.nodes) {
            (Actor::Simulator, [node]) => Some(self.cluster.id(node.as_str())),
            _ => None,
        }
    }

    fn sufferers(&self, action: &Action) -> Vec<ProcessId> {
        let ids = |ends: &[Endpoint]| ends.iter().map(|end| self.cluster.id(end.as_str())).collect();
        match action {
            // The processes of the largest side still reach each other.
            Action::Partition { sides, .. } => {
                let largest = (0..sides.0.len()).max_by_key(|side| sides.0[*side].len());
                let others = sides.0.iter().enumerate().filter(|(side, _)| Some(*side) != largest);
                others.flat_map(|(_, side)| ids(side)).collect()
            }
            Action::Clog { from, to, .. } | Action::SlowLink { from, to, .. } | Action::Lossy { from, to, .. } => {
                ids(&[from.clone(), to.clone()])
            }
            Action::Filter { from: None, to: None, .. } => filter::stores(&self.cluster, None),
            Action::Filter { from, to, .. } => {
                from.iter().chain(to).map(|node| self.cluster.id(node.as_str())).collect()
            }
            Action::DamageSnapshot { to, .. } => filter::stores(&self.cluster, to.as_ref()),
            _ => self.process(action).into_iter().collect(),
        }
    }
}

/// Whether a step `lift` for this store, or for all, ends the fault of an action.
fn is_lifted(action: &Action, only: Option<&Node>) -> bool {
    match action {
        Action::Filter { from, to, .. } => only.is_none() || only == from.as_ref() || only == to.as_ref(),
        Action::HoldTask { node, .. } => only.is_none_or(|only| only == node),
        _ => false,
    }
}

/// Ends all faults and starts all processes that are down. No step takes effect after that.
pub fn finish(steps: &Steps, cluster: &Cluster) {
    for (position, step) in cluster.plan().steps.iter().enumerate() {
        if let Action::Failpoint { site, action, .. } = &step.action
            && action.as_str() != "off"
            && !cluster.recorder().has_fired(site.as_str())
        {
            cluster.recorder().step_did_nothing(position, format!("`{}` never fired", site.as_str()));
        }
    }
    steps.finish();
    cluster.heal();
    cluster.record(cluster.id(OPERATOR), SimulatorEvent::Healed {});
    for name in cluster.started() {
        if !cluster.member(&name).process.is_running() {
            cluster.start(&name, None);
        }
    }
}

impl Nemesis {
    /// The nemesis of a cluster.
    pub fn new(cluster: Arc<Cluster>, admin: AdminClient) -> Self {
        Self { expectations: Expectations::new(cluster.clone()), cluster, admin }
    }

    /// Lets the operator write, read or wait for a leader. The run and the steps `after` this one wait for the result.
    fn request(&self, action: &Action, steps: &Steps) {
        let (position, action) = (steps.acting(), action.clone());
        let (admin, expectations, recorder) =
            (self.admin.clone(), self.expectations.clone(), self.cluster.recorder().clone());
        steps.postpone_followers();
        steps.later(Nanos::ZERO, move |steps| {
            let (busy, steps, is_expected) = (steps.hold(), Arc::downgrade(steps), action.is_expectation());
            admin.request(action, position, move |result| {
                match result {
                    Ok(()) => expectations.met(position),
                    Err(why) if is_expected => expectations.missed(position, &why),
                    Err(why) => recorder.step_did_nothing(position, why),
                }
                steps.upgrade().inspect(|steps| steps.release_followers(position));
                drop(busy);
            });
        });
    }

    /// Restarts the first `stores` stores as another release, with a pause of `every` between them.
    fn upgrade(&self, release: &str, every: Option<Nanos>, stores: Option<u64>, steps: &Steps) {
        let count = stores.map_or(usize::MAX, |stores| usize::try_from(stores).unwrap_or(usize::MAX));
        let names = self.cluster.initial().into_iter().filter(|name| name != crate::plan::Cluster::PD).take(count);
        let mut wait = Nanos::ZERO;
        for name in names {
            let (release, cluster) = (release.to_owned(), self.cluster.clone());
            steps.later(wait, move |steps| {
                if steps.is_over() {
                    return;
                }
                let busy = steps.hold();
                cluster.sim().clone().spawn(async move {
                    cluster.stop(&name).await;
                    cluster.start(&name, Some(&release));
                    drop(busy);
                });
            });
            wait = Nanos(wait.0 + every.map_or(0, |every| every.0));
        }
    }

    /// Carries out an action. Returns the faults that stay active, and for how long.
    fn start(&self, action: &Action, steps: &Steps) -> (Vec<ActiveFault>, Option<Nanos>) {
        match action {
            Action::Heal {} => {
                steps.end_faults();
                self.cluster.heal();
            }
            Action::Lift { node } => {
                if steps.end_faults_of(|other| is_lifted(other, node.as_ref())) == 0 {
                    self.cluster
                        .recorder()
                        .step_did_nothing(steps.acting(), "no such filter or hold lasted".to_owned());
                }
            }
            Action::Settle {} => {
                let (cluster, position) = (self.cluster.clone(), steps.acting());
                steps.postpone_followers();
                steps.later(Nanos::ZERO, move |steps| {
                    let (busy, steps) = (steps.hold(), Arc::downgrade(steps));
                    cluster.sim().clone().spawn(async move {
                        if !settle::running_work(&cluster).await {
                            cluster.recorder().step_did_nothing(position, "no deadline was running".to_owned());
                        }
                        if let Some(steps) = steps.upgrade() {
                            steps.release_followers(position);
                        }
                        drop(busy);
                    });
                });
            }
            Action::Bounce { node, keep, down } => {
                self.cluster.crash(node.as_str(), fault::keep(*keep));
                let (name, cluster) = (node.as_str().to_owned(), self.cluster.clone());
                steps.later(*down, move |steps| {
                    if !cluster.member(&name).process.is_running() && !steps.is_over() {
                        cluster.start(&name, None);
                    }
                });
            }
            Action::Restore {} => self.restore(steps),
            Action::Write { .. } | Action::Read { .. } | Action::ExpectLeader { .. } => self.request(action, steps),
            Action::Expect {} | Action::Forbid {} => self.expectations.decide(steps.acting(), true),
            Action::PauseClients { lasting } => {
                let pauses = self.cluster.client_pauses.clone();
                pauses.fetch_add(1, Ordering::Relaxed);
                let resume = move || _ = pauses.fetch_sub(1, Ordering::Relaxed);
                return (vec![ActiveFault::Other(Box::new(resume))], *lasting);
            }
            Action::Stop { node } => {
                // At the end of the run, stopped processes start again, so the run waits for this one.
                let (busy, cluster, name) = (steps.hold(), self.cluster.clone(), node.as_str().to_owned());
                self.cluster.sim().spawn(async move {
                    cluster.stop(&name).await;
                    drop(busy);
                });
            }
            Action::Upgrade { release, every, stores } => self.upgrade(release.as_str(), *every, *stores, steps),
            _ if action.effect().actor == Actor::Operator => self.admin.step(action.clone(), steps.acting()),
            _ => return fault::carry_out(&self.cluster, action, steps.acting()),
        }
        (Vec::new(), None)
    }

    /// Restores all stores. The run waits for it, but no longer than the limit.
    fn restore(&self, steps: &Steps) {
        let (busy, cluster) = (steps.hold(), self.cluster.clone());
        self.cluster.sim().spawn(async move {
            let limit = std::pin::pin!(cluster.sim().sleep(restore::LIMIT));
            if let Either::Right(((), restore)) = select(std::pin::pin!(restore::restore(&cluster)), limit).await {
                drop(busy);
                restore.await;
            }
        });
    }
}
