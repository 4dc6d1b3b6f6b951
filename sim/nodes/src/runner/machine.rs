//! One process of a cluster, with the state that outlives its incarnations.
//!
//! Faults can overlap, so a machine lists the steps that keep it down or paused. It continues when the last one ends.

use std::collections::BTreeMap;

use failpoints::{Points, SetError};

use crate::{Handle, Process, lock::Mutex};

/// One process of a cluster. It keeps its disk, its release and its failpoints when it restarts.
pub struct Machine {
    /// The simulated process.
    pub process: Process,
    pub(super) state: Mutex<State>,
}

/// The running incarnation of a process.
#[derive(Clone)]
pub struct Incarnation {
    /// Its access to the simulation.
    pub handle: Handle,
    /// Its failpoints.
    pub points: Points,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) release: String,
    pub(super) is_lost: bool,
    pub(super) wipes: u64,
    /// How often the run has started the process.
    pub(super) starts: u64,
    /// Whether a step has ended the process since its last start.
    pub(super) is_kept_down: bool,
    /// The power losses that keep the process down, by position.
    pub(super) outages: Vec<usize>,
    /// The steps that keep the current incarnation paused, by position.
    pauses: Vec<usize>,
    /// The number of steps that keep the disk's statistics unreadable.
    pub(super) unreadable_stats: usize,
    /// The time until which a fault may keep the process from reacting.
    pub(super) delayed_until_ns: u64,
    /// The actions of the failpoints that steps have set, by site.
    failpoints: BTreeMap<String, String>,
    incarnation: Option<Incarnation>,
}

impl Machine {
    pub(super) fn new(process: Process) -> Self {
        Self { process, state: Mutex::default() }
    }

    /// The running incarnation, if there is one.
    pub fn incarnation(&self) -> Option<Incarnation> {
        self.state.lock().incarnation.clone().filter(|incarnation| incarnation.handle.is_alive())
    }

    /// The release as which the process starts. It is empty if the system has no releases.
    pub fn release(&self) -> String {
        self.state.lock().release.clone()
    }

    /// Sets the release of the next start.
    pub fn set_release(&self, release: &str) {
        release.clone_into(&mut self.state.lock().release);
    }

    /// Whether the process is lost for good.
    pub fn is_lost(&self) -> bool {
        self.state.lock().is_lost
    }

    pub(crate) fn set_lost(&self, is_lost: bool) {
        self.state.lock().is_lost = is_lost;
    }

    /// How often the disk was wiped.
    pub fn wipes(&self) -> u64 {
        self.state.lock().wipes
    }

    /// Sets a failpoint for this incarnation and all later ones.
    pub fn set_failpoint(&self, site: &str, action: &str) -> Result<(), SetError> {
        if let Some(incarnation) = self.incarnation() {
            incarnation.points.set(site, action)?;
        }
        self.state.lock().failpoints.insert(site.to_owned(), action.to_owned());
        Ok(())
    }

    /// Forgets the steps that have kept the process down, because the run starts it.
    pub(super) fn count_start(&self) {
        let mut state = self.state.lock();
        state.outages.clear();
        state.is_kept_down = false;
        state.starts += 1;
    }

    /// Takes over a new incarnation, and sets its failpoints.
    pub(super) fn begin(&self, handle: &Handle, points: &Points) {
        let mut state = self.state.lock();
        for (site, action) in &state.failpoints {
            points.set(site, action).expect("the step has checked the site and the action");
        }
        state.incarnation = Some(Incarnation { handle: handle.clone(), points: points.clone() });
    }

    /// Whether a step has ended the process, or one of its failpoints may do so.
    pub(crate) fn is_condemned(&self) -> bool {
        let state = self.state.lock();
        state.is_kept_down || state.failpoints.values().any(|action| returns_error(action))
    }

    pub(super) fn delay_until(&self, time_ns: u64) {
        let mut state = self.state.lock();
        state.delayed_until_ns = state.delayed_until_ns.max(time_ns);
    }

    pub(super) fn pause(&self, position: usize) {
        let mut state = self.state.lock();
        // A restart or a `resume` has ended the earlier pauses.
        if !self.process.is_paused() {
            state.pauses.clear();
        }
        state.pauses.push(position);
        drop(state);
        self.process.pause();
    }

    pub(super) fn end_pause(&self, position: usize) {
        if end_last(&mut self.state.lock().pauses, position) {
            self.process.resume();
        }
    }

    /// Ends the outage of one step, and returns whether the process should start.
    pub(super) fn end_outage(&self, position: usize) -> bool {
        end_last(&mut self.state.lock().outages, position) && !self.process.is_running()
    }

    /// Ends all faults of the disk and the failpoints, and resumes the process. Their effects end at `end_ns`.
    pub(super) fn heal(&self, end_ns: u64) {
        self.process.disk().heal();
        self.process.resume();
        let mut state = self.state.lock();
        state.failpoints.clear();
        state.delayed_until_ns = state.delayed_until_ns.min(end_ns);
        drop(state);
        if let Some(incarnation) = self.incarnation() {
            incarnation.points.all_off();
        }
    }
}

/// Removes a step from a list, and returns whether it was the only one.
fn end_last(steps: &mut Vec<usize>, position: usize) -> bool {
    let was_only = *steps == [position];
    steps.retain(|other| *other != position);
    was_only
}

pub(crate) fn returns_error(action: &str) -> bool {
    let terms = action.parse::<failpoints::Actions>();
    terms.is_ok_and(|it| it.terms().iter().any(|term| matches!(term.action, failpoints::Action::Return(_))))
}
