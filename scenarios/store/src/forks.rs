//! Tests one plan against many defects, each on its own, by forking a single run.
//!
//! A run with a defect is identical to the run without it until the defect first takes effect. So all defects can share
//! one run: at that point the process forks, and the child continues with the defect switched on. The traces are the
//! same as those of separate runs.

use std::{
    cell::{Cell, RefCell},
    time::Duration,
};

use failpoints::{Defect, watch};
use harness::{Outcome, RunOptions, system::Tried, verdict::Verdict};

use crate::{
    plan::Plan,
    run::run,
    sim_env::fork::{self, Side},
};

/// A child that has ended.
struct Child {
    defect: &'static str,
    /// The outcome as JSON. The parent parses it after its own run, which must not notice it.
    report: Vec<u8>,
    /// The CPU time of the whole run with the defect.
    cpu: Duration,
}

thread_local! {
    /// The defects that have not acted yet.
    static WATCHED: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
    /// The defect of this process, if it is a child.
    static OWN: Cell<Option<&'static str>> = const { Cell::new(None) };
    static CHILDREN: RefCell<Vec<Child>> = const { RefCell::new(Vec::new()) };
}

/// Returns the verdict of a plan with each of the defects.
pub fn try_defects(plan: &Plan, defects: &[String]) -> Vec<Tried> {
    fork::on_own_thread(|| {
        WATCHED.set(defects.to_vec());
        watch::set(watch::Watcher { watches, acts });
        let sound = run(plan, &RunOptions::default());
        if fork::is_child() {
            fork::end_child(sound.to_json().as_bytes());
        }

        let sound = Tried { verdict: sound.verdict, cpu_seconds: fork::thread_time().as_secs_f64() };
        let children = CHILDREN.take();
        let child_with = |defect: &String| children.iter().find(|child| child.defect == defect);
        defects.iter().map(|defect| child_with(defect).map_or_else(|| sound.clone(), Child::result)).collect()
    })
}

impl Child {
    fn result(&self) -> Tried {
        let verdict = match Outcome::from_json(&self.report) {
            Some(outcome) => outcome.verdict,
            None => Verdict::harness("fork", "the process of the run ended without an outcome"),
        };
        Tried { verdict, cpu_seconds: self.cpu.as_secs_f64() }
    }
}

fn watches(defect: &'static Defect) -> bool {
    match OWN.get() {
        Some(own) => own == defect.id(),
        None => WATCHED.with_borrow(|watched| watched.iter().any(|id| id == defect.id())),
    }
}

/// Forks when a defect is first reached. It acts only in the child.
fn acts(defect: &'static Defect) -> bool {
    if OWN.get().is_some() {
        return true;
    }
    WATCHED.with_borrow_mut(|watched| watched.retain(|id| id != defect.id()));
    let before = fork::thread_time();
    match fork::fork() {
        Ok(Side::Child) => {
            OWN.set(Some(defect.id()));
            true
        }
        Ok(Side::Parent(ended)) => {
            let child = Child { defect: defect.id(), report: ended.report, cpu: before + ended.cpu };
            CHILDREN.with_borrow_mut(|children| children.push(child));
            false
        }
        Err(error) => panic!("cannot fork: {error}"),
    }
}
