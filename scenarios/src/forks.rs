//! Tests one plan against many defects or mutations, each on its own, by forking a single run.
//!
//! A run with a defect is identical to the run without it until the defect first takes effect. So all defects can share
//! one run: at that point the process forks, and the child continues with the defect switched on. The traces are the
//! same as those of separate runs.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    time::Duration,
};

use failpoints::{Defect, mutation, watch};
use harness::{Outcome, RunOptions, cli::defects::Tried, verdict::Verdict};

use crate::{
    plan::Plan,
    run::run,
    sim_env::fork::{self, Side},
};

/// A change of the store that a child switches on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Variant {
    Defect(&'static str),
    Mutation(u32),
}

/// The runs of one plan.
pub struct Runs {
    /// The run of the sound store. It is also the run of each variant that never acted.
    pub sound: Outcome,
    /// Its processor time.
    pub cpu: Duration,
    pub children: BTreeMap<Variant, Child>,
}

/// A child that has ended.
pub struct Child {
    /// `None`: the run did not come to its end.
    pub outcome: Option<Outcome>,
    /// The processor time of the whole run with the variant.
    pub cpu: Duration,
}

thread_local! {
    /// The defects that have not acted yet.
    static WATCHED: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
    /// The variant of this process, if it is a child.
    static OWN: Cell<Option<Variant>> = const { Cell::new(None) };
    /// The reports of the children. The parent reads them after its run, which must not notice them.
    static REPORTS: RefCell<Vec<(Variant, Vec<u8>, Duration)>> = const { RefCell::new(Vec::new()) };
}

/// Runs a plan. Where one of the defects or mutations first acts, a child goes on with it.
pub fn run_all(plan: &Plan, defects: &[String], mutations: &[u32]) -> Runs {
    fork::on_own_thread(|| {
        WATCHED.set(defects.to_vec());
        watch::set(watch::Watcher { watches, acts: defect_acts });
        mutation::watch(mutations.iter().copied(), mutation_acts);
        let sound = run(plan, &RunOptions::default());
        if fork::is_child() {
            fork::end_child(sound.to_json().as_bytes());
        }
        mutation::watch([].into_iter(), mutation_acts);
        let cpu = fork::thread_time();
        let child =
            |(variant, report, cpu): (_, Vec<u8>, _)| (variant, Child { outcome: Outcome::from_json(&report), cpu });
        Runs { sound, cpu, children: REPORTS.take().into_iter().map(child).collect() }
    })
}

/// The verdict of a plan with each of the defects.
pub fn try_defects(plan: &Plan, defects: &[String]) -> Vec<Tried> {
    let runs = run_all(plan, defects, &[]);
    let tried = |defect: &String| {
        let child = runs.children.iter().find(|(variant, _)| matches!(variant, Variant::Defect(id) if id == defect));
        let (outcome, cpu) = child.map_or((Some(&runs.sound), runs.cpu), |(_, c)| (c.outcome.as_ref(), c.cpu));
        let ended = || Verdict::harness("fork", "the process of the run ended without an outcome");
        Tried { verdict: outcome.map_or_else(ended, |outcome| outcome.verdict.clone()), cpu_seconds: cpu.as_secs_f64() }
    };
    defects.iter().map(tried).collect()
}

fn watches(defect: &'static Defect) -> bool {
    match OWN.get() {
        Some(own) => own == Variant::Defect(defect.id()),
        None => WATCHED.with_borrow(|watched| watched.iter().any(|id| id == defect.id())),
    }
}

fn defect_acts(defect: &'static Defect) -> bool {
    OWN.get().is_some() || {
        WATCHED.with_borrow_mut(|watched| watched.retain(|id| id != defect.id()));
        fork_for(Variant::Defect(defect.id()))
    }
}

fn mutation_acts(number: u32) -> bool {
    let is_child = fork_for(Variant::Mutation(number));
    if is_child {
        mutation::switch_on(number);
    }
    is_child
}

/// Forks, and returns whether this is the child.
fn fork_for(variant: Variant) -> bool {
    let before = fork::thread_time();
    match fork::fork() {
        Ok(Side::Child) => {
            mutation::watch([].into_iter(), mutation_acts);
            OWN.set(Some(variant));
            true
        }
        Ok(Side::Parent(ended)) => {
            REPORTS.with_borrow_mut(|reports| reports.push((variant, ended.report, before + ended.cpu)));
            false
        }
        Err(error) => panic!("cannot fork: {error}"),
    }
}
