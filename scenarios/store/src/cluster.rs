//! The simulated processes of a plan: the placement driver, the stores and the clients.
//!
//! The runner keeps the state that every system has. This module adds the export of raft logs between releases, and the
//! supervisor, which restarts a process that exits by itself.

mod options;

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use failpoints::{Points, mark};
use futures::future::{Either, select};
use node::{
    env::Env,
    pd::Pd,
    release::Release,
    store::{Store, StoreHandle},
};
use parking_lot::Mutex;
use sorted_vector_map::SortedVectorMap;

pub(crate) use options::operator_waits;
pub use options::{
    client_options, disk_config, link, log_cut_threshold, operator_options, safe_point_distance, scan_limit,
};

use crate::{
    event::SimulatorEvent,
    plan::{Cluster as Shape, Plan},
    sim_env::{
        CrashKeep, Exit, Handle, Link, Process, ProcessId, Recorder, Run, Runner, Simulation, Supervision,
        runner::{self, Machine},
    },
    site::operator as site,
};

/// The process that sends admin commands to the cluster. No fault reaches it.
pub const OPERATOR: &str = runner::OPERATOR;

/// The address of the placement driver.
pub const PD_ADDRESS: &str = "pd:2379";

/// All processes of a run.
pub struct Cluster {
    pub(crate) runner: Arc<Runner>,
    members: SortedVectorMap<String, Arc<Member>>,
    /// Ends the work of the plan's clients.
    pub(crate) clients_stop: Arc<AtomicBool>,
}

/// One process, with all state that outlives an incarnation.
pub struct Member {
    pub process: Process,
    machine: Arc<Machine>,
    /// Whether the store has ended because the cluster removed it.
    retired: AtomicBool,
    /// Releases since the last successful start, the oldest first. The store may have started as
    /// any of them and changed its disk.
    earlier_releases: Mutex<Vec<String>>,
    /// The release that has to export its raft log before the current release can start.
    exporting: Mutex<Option<String>>,
    /// Whether the store starts as a restored one, whose peers do not campaign by themselves.
    restoring: Mutex<bool>,
    /// The store that has started last, and the number of its incarnation.
    store: Mutex<Option<(u32, StoreHandle)>>,
}

/// The running incarnation of a process.
#[derive(Clone)]
pub struct Live {
    pub handle: Handle,
    pub points: Points,
    /// The store, once it has started.
    pub store: Option<StoreHandle>,
}

impl Cluster {
    /// Defines all processes and starts none.
    pub fn new(run: &Run) -> Arc<Self> {
        let runner = Runner::new(run);
        let member = |name: String| {
            let machine = runner.machine(&name).clone();
            machine.set_release(run.plan.setup.cluster.release.as_str());
            let member = Member {
                process: machine.process.clone(),
                machine,
                retired: AtomicBool::new(false),
                earlier_releases: Mutex::default(),
                exporting: Mutex::new(None),
                restoring: Mutex::new(false),
                store: Mutex::default(),
            };
            (name, Arc::new(member))
        };
        let members = names(&run.plan).into_iter().map(member).collect();
        Arc::new(Self { runner, members, clients_stop: Arc::default() })
    }

    pub fn sim(&self) -> &Simulation {
        &self.runner.run.sim
    }

    pub fn plan(&self) -> &Arc<Plan> {
        &self.runner.run.plan
    }

    pub fn recorder(&self) -> &Arc<Recorder> {
        &self.runner.run.recorder
    }

    /// Records an event about a process that the runner itself causes.
    pub fn record(&self, process: ProcessId, event: SimulatorEvent) {
        self.runner.record(process, event);
    }

    /// The process of this name. The parser refuses plans with other names.
    pub fn member(&self, name: &str) -> &Arc<Member> {
        &self.members[name]
    }

    /// The id of the process of this name.
    pub fn id(&self, name: &str) -> ProcessId {
        self.member(name).process.id()
    }

    /// The names of all stores, with spare ones and TiFlash stores.
    pub(crate) fn stores(&self) -> Vec<String> {
        self.plan().setup.cluster.nodes().into_iter().filter(|name| name != Shape::PD).collect()
    }

    /// The names of all running stores, with TiFlash stores.
    pub fn running_stores(&self) -> Vec<String> {
        self.stores().into_iter().filter(|name| self.member(name).process.is_running()).collect()
    }

    /// The names of the processes that run from the start, without lost ones.
    pub fn initial(&self) -> Vec<String> {
        let Shape { stores, tiflash, .. } = self.plan().setup.cluster;
        let stores = (1..=stores).map(Shape::store).chain((1..=tiflash).map(Shape::tiflash));
        let all = [Shape::PD.to_owned()].into_iter().chain(stores.map(|node| node.as_str().to_owned()));
        all.filter(|name| !self.member(name).machine.is_lost()).collect()
    }

    /// The number of stores with voters that the cluster still has. A spare store counts while it
    /// runs.
    pub fn remaining_stores(&self) -> u64 {
        let stores = self.members.iter().filter(|(name, _)| name.starts_with("store-"));
        let initial = self.initial();
        let remains = |name: &String, member: &Member| {
            let is_gone = member.machine.is_lost() || member.retired.load(Relaxed);
            !is_gone && (initial.contains(name) || member.live().is_some())
        };
        stores.filter(|(name, member)| remains(name, member)).count() as u64
    }

    /// The names of the placement driver and of all stores that have started at least once.
    pub fn started(&self) -> Vec<String> {
        let initial = self.initial();
        let nodes = self.plan().setup.cluster.nodes().into_iter();
        nodes.filter(|name| initial.contains(name) || self.member(name).process.incarnation() > 0).collect()
    }

    /// Starts a process, as another release if one is given. Kills the process first if it runs.
    pub fn start(&self, name: &str, release: Option<&str>) {
        self.start_as(name, release, true);
    }

    /// Starts a process like [`Cluster::start`]. Unless `prepared`, the store does not export its
    /// raft log for an older release.
    pub fn start_as(&self, name: &str, release: Option<&str>, prepared: bool) {
        let member = self.member(name).clone();
        if member.machine.is_lost() {
            return;
        }
        member.retired.store(false, Relaxed);
        if let Some(release) = release {
            member.change_release(release, prepared);
        }
        let plan = self.plan().clone();
        member.process.set_supervised(Supervision::default());
        self.runner.start(name, move |handle, env| {
            let (member, plan) = (member.clone(), plan.clone());
            async move { member.run(&handle.name().clone(), handle, env, &plan).await }
        });
    }

    /// Starts a process that is neither the placement driver nor a store: a client or the operator.
    pub fn start_other<F>(&self, name: &str, main: impl Fn(Handle, Env) -> F + Send + Sync + 'static)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.runner.start(name, main);
    }

    /// Cuts the power of a process and records what its disk has kept.
    pub fn crash(&self, name: &str, keep: CrashKeep) {
        self.runner.crash(name, keep);
    }

    /// Shuts a process down. It stays down.
    pub async fn stop(&self, name: &str) {
        self.runner.stop(name).await;
    }

    /// Kills a process and wipes its disk. It starts again as a new store, with a new address.
    pub fn wipe(&self, name: &str) {
        self.runner.wipe(name);
    }

    /// Kills a store for good and wipes its disk. It never starts again.
    pub fn lose(&self, name: &str) {
        self.runner.lose(name);
    }

    /// Ends all faults of the network, disks and failpoints, and resumes suspended processes.
    pub fn heal(&self) {
        self.runner.heal();
    }

    /// A healthy link.
    pub fn link(&self) -> Link {
        link(&self.plan().knobs)
    }
}

/// The names of all processes, in the order of their numbers.
pub fn names(plan: &Plan) -> Vec<String> {
    plan.setup
        .cluster
        .nodes()
        .into_iter()
        .chain(plan.setup.workload.client_names())
        .chain([OPERATOR.to_owned()])
        .collect()
}

/// Returns the release that has to export the raft log before a store can start as `to`.
///
/// Any of the `earlier` releases may have written the log, because the later ones may never have opened the disk. An
/// export does nothing if the log is already in the old layout.
fn exporting_release(earlier: &[String], to: &str) -> Option<String> {
    let to = Release::parse(to).ok()?;
    let exports = |from: &Release| from.may_roll_back_to(to) && from.exports_raft_log_to(to);
    earlier.iter().rfind(|name| Release::parse(name).is_ok_and(exports)).cloned()
}

impl Member {
    /// The running incarnation, if there is one.
    pub fn live(&self) -> Option<Live> {
        let runner::Incarnation { handle, points, .. } = self.machine.incarnation()?;
        let store = self.store.lock().clone().filter(|(number, _)| *number == handle.incarnation());
        Some(Live { handle, points, store: store.map(|(_, store)| store) })
    }

    /// Sets a failpoint for this incarnation and all later ones.
    pub fn set_failpoint(&self, site: &str, action: &str) -> Result<(), failpoints::SetError> {
        self.machine.set_failpoint(site, action)
    }

    fn change_release(&self, to: &str, prepared: bool) {
        let from = self.machine.release();
        self.machine.set_release(to);
        if from == to {
            // An export of the raft log that was interrupted goes on.
            if let Some(live) = self.live() {
                mark!(live.points, site::EXPORT_GOES_ON, self.exporting.lock().is_some());
            }
            return;
        }
        let mut earlier_releases = self.earlier_releases.lock();
        earlier_releases.push(from);
        *self.exporting.lock() = exporting_release(&earlier_releases, to).filter(|_| prepared);
    }

    /// Returns to the previous release after the placement driver or the disk refused the current
    /// one.
    fn undo_release(&self, refused: &str, points: &Points) {
        let mut earlier_releases = self.earlier_releases.lock();
        if self.machine.release() == refused
            && let Some(before) = earlier_releases.pop()
        {
            mark!(points, site::RELEASE_BEFORE_NEVER_SERVED, !earlier_releases.is_empty());
            mark!(points, site::MANY_RELEASES_ARE_REFUSED, earlier_releases.len() >= 4);
            self.machine.set_release(&before);
            // The next start is that of another program, so the supervisor counts anew. If no release is left to
            // return to, refusals still add up to a crash loop.
            self.process.forget_exits();
            // The refused release may have interrupted the export for the previous one.
            let exporting = exporting_release(&earlier_releases, &before);
            mark!(points, site::EXPORT_RESUMES_AFTER_A_REFUSAL, exporting.is_some());
            *self.exporting.lock() = exporting;
        }
    }

    /// Sets whether the next starts are those of a restored store.
    pub fn set_restoring(&self, restoring: bool) {
        *self.restoring.lock() = restoring;
    }

    async fn run(&self, name: &str, handle: Handle, env: Env, plan: &Plan) -> Exit {
        let ended = if name == Shape::PD {
            self.run_placement_driver(&handle, env, plan).await
        } else {
            self.run_store(name, &handle, env, plan).await
        };
        match ended {
            Ok(()) => Exit::Done,
            Err(cause) => Exit::Failed(cause.into()),
        }
    }

    async fn run_placement_driver(&self, handle: &Handle, env: Env, plan: &Plan) -> Result<(), String> {
        let pd = Pd::open(&env, options::placement(plan, PD_ADDRESS)).await.map_err(|error| error.to_string())?;
        match select(std::pin::pin!(handle.stop_requested()), std::pin::pin!(pd.serve())).await {
            // Everything that the placement driver has acknowledged is durable, so it may end now.
            Either::Left(_) => Ok(()),
            Either::Right((ended, _)) => ended.map_err(|error| error.to_string()),
        }
    }

    async fn run_store(&self, name: &str, handle: &Handle, env: Env, plan: &Plan) -> Result<(), String> {
        let wipes = self.machine.wipes();
        let release = self.machine.release();
        let mut options = options::store(plan, name, wipes, &release);
        options.restoring = *self.restoring.lock();
        let exporting = self.exporting.lock().clone();
        let points = env.points.clone();
        let starting = async {
            if let Some(from) = exporting {
                // A refused release must not change the disk.
                Store::check_release(&env, &options).await?;
                let skips_a_release = self.earlier_releases.lock().last() != Some(&from);
                mark!(points, site::EXPORT_SKIPS_A_RELEASE, skips_a_release);
                Store::export_raft_log(&env, &options::store(plan, name, wipes, &from)).await?;
                // A step that waits for the end of the export may have changed the release again.
                self.exporting.lock().take_if(|release| *release == from);
            }
            Store::start_with_limits(env, options, options::queues(&plan.knobs)).await
        };
        // A start waits for the placement driver. As in the real program, a request to stop ends that wait.
        let Either::Left((started, _)) =
            select(std::pin::pin!(starting), std::pin::pin!(handle.stop_requested())).await
        else {
            return Ok(());
        };
        let store = match started {
            Ok(store) => store,
            // The supervisor must not restart a store that was removed from the cluster.
            Err(error) if error.is_retired() => {
                self.retire();
                return Ok(());
            }
            Err(error) => {
                if error.is_release_refused() {
                    self.undo_release(&release, &points);
                }
                return Err(error.to_string());
            }
        };
        // A step that waits for this start may have replaced the incarnation, which runs until its next `await`.
        if !handle.is_alive() {
            mark!(points, site::RELEASE_CHANGES_AS_A_STORE_STARTS, self.machine.release() != release);
            return Ok(());
        }
        self.earlier_releases.lock().clear();
        let store_handle = store.handle();
        *self.store.lock() = Some((handle.incarnation(), store_handle.clone()));
        let (stopping, stopped) = (handle.clone(), store_handle.clone());
        handle.spawn(async move {
            stopping.stop_requested().await;
            stopped.stop();
        });
        store.run().await;
        if store_handle.is_retired() {
            self.retire();
        }
        Ok(())
    }

    fn retire(&self) {
        self.process.stop_supervising();
        self.retired.store(true, Relaxed);
    }
}
