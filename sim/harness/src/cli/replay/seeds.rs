//! `replay --seeds`: runs one plan with several seeds, and counts the failures.
//!
//! A failure that depends on a race needs the right times. They change with the seed, and also with the versions
//! of the programs that take part.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use crate::{
    any::AnyPlan,
    cli::{
        campaign::{
            self,
            coverage::{Ran, Totals},
            known,
            pool::{Done, Pool},
            proof::{Proof, Runs},
        },
        kept::{FURTHER_SEEDS, Kept, may_hide_failure},
        output::{self, any_failure, progress, text::inline},
        seeds::Seeds,
        worker::Job,
    },
    report::blame,
    run::IdleStep,
    verdict::Class,
};

/// The runs of one plan.
pub struct Trial<'a> {
    kept: &'a Kept,
    pool: Pool,
    totals: Totals,
    seeds: BTreeSet<u64>,
    /// The runs with a violation that is not known.
    failed: Group,
    /// The runs that prove nothing.
    void: Group,
    /// Each step that has done nothing, with the number of these runs.
    idle: BTreeMap<usize, (u64, IdleStep)>,
    /// Whether a run has lacked a step that the recorded failure needed.
    has_missed_a_step: bool,
    /// Each run by its seed, if the command prints JSON.
    json: Option<BTreeMap<u64, serde_json::Value>>,
}

/// Returns one run of a plan for `--json`.
pub fn as_json(plan: &AnyPlan, done: &Done) -> serde_json::Value {
    let mut run = output::json::run(plan, &done.result);
    run["without_faults"] = serde_json::json!(done.blame);
    run
}

#[derive(Default)]
struct Group {
    seeds: BTreeSet<u64>,
    first: Option<Done>,
}

impl Group {
    fn add(&mut self, done: Done) {
        self.seeds.insert(done.number);
        if self.seeds.first() == Some(&done.number) {
            self.first = Some(done);
        }
    }

    /// Returns a colon and the list of the seeds, or an empty text if there are none.
    fn list(&self) -> String {
        let seeds: Vec<String> = self.seeds.iter().map(u64::to_string).collect();
        if seeds.is_empty() { String::new() } else { format!(": {}", seeds.join(", ")) }
    }
}

impl<'a> Trial<'a> {
    /// Prepares the runs of a plan. With `keeps_json`, [`Trial::take_json`] returns each of them.
    pub fn new(kept: &'a Kept, pool: Pool, keeps_json: bool) -> Self {
        Self {
            kept,
            pool,
            totals: Totals::default(),
            seeds: BTreeSet::new(),
            failed: Group::default(),
            void: Group::default(),
            idle: BTreeMap::new(),
            has_missed_a_step: false,
            json: keeps_json.then(BTreeMap::new),
        }
    }

    /// Takes the runs so far as JSON, in the order of their seeds.
    pub fn take_json(&mut self) -> Vec<serde_json::Value> {
        self.json.take().unwrap_or_default().into_values().collect()
    }

    /// Runs the plan with these seeds. With `with_own`, it also runs the plan's own seed, which is the only one that is
    /// known to fail.
    pub fn run_seeds(&mut self, seeds: Seeds, with_own: bool, fail_fast: bool) -> std::io::Result<()> {
        let own = Some(self.kept.plan.seed).filter(|own| with_own && !(seeds.first..=seeds.last).contains(own));
        let total = seeds.count().saturating_add(u64::from(own.is_some()));
        let ends = |trial: &Self| fail_fast && !trial.failed.seeds.is_empty();
        self.run(&mut own.into_iter().chain(seeds.iter()), total, &ends)
    }

    /// Runs further seeds one by one, if all runs so far have missed a step. Returns whether it has run any.
    pub fn insist(&mut self) -> std::io::Result<bool> {
        let ends = |trial: &Self| trial.totals.runs > trial.void.seeds.len() as u64;
        if ends(self) || !self.has_missed_a_step {
            return Ok(false);
        }
        let unused = self.kept.other_seeds().filter(|seed| !self.seeds.contains(seed));
        let seeds: Vec<u64> = unused.take(FURTHER_SEEDS.saturating_sub(self.seeds.len() - 1)).collect();
        for seed in &seeds {
            if !ends(self) && !self.pool.is_over() {
                self.run(&mut std::iter::once(*seed), 1, &ends)?;
            }
        }
        Ok(!seeds.is_empty())
    }

    fn run(
        &mut self,
        seeds: &mut (dyn Iterator<Item = u64> + Send),
        total: u64,
        ends: &dyn Fn(&Self) -> bool,
    ) -> std::io::Result<()> {
        let kept = self.kept;
        let pool = self.pool;
        let bar = progress::bar(total);
        pool.run(seeds.map(|seed| Job::new(seed, &kept.with_seed(seed))), |mut done| {
            bar.inc(1);
            kept.weigh(&mut done.result);
            self.add(done);
            if ends(self) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        bar.finish_and_clear();
        Ok(())
    }

    /// Warns about the known failures of the runs that only a prefix accepts.
    pub fn warn_about_prefixes(&self) {
        known::warn_about_prefixes(&self.kept.plan.body.known_failures, self.totals.known.keys());
    }

    /// Adds a run that [`Kept::weigh`] has seen. Its number is its seed.
    pub fn add(&mut self, done: Done) {
        let plan = &self.kept.plan;
        let ran = Ran::new(plan, &done.result, false, &plan.body.known_failures);
        self.totals.add(&ran);
        self.seeds.insert(done.number);
        if let Some(json) = &mut self.json {
            json.insert(done.number, as_json(&self.kept.with_seed(done.number), &done));
        }
        self.has_missed_a_step |= self.kept.has_missed_a_step(&done.result);
        for step in &done.result.stats.idle_steps {
            self.idle.entry(step.step).or_insert((0, step.clone())).0 += 1;
        }
        if ran.class.is_void() {
            self.void.add(done);
        } else if ran.class.is_violation() && !ran.is_known {
            self.failed.add(done);
        }
    }

    pub fn proof(&self) -> Proof {
        Runs::new(self.kept.plan.system, &self.totals).proof()
    }

    /// Shows the failure with the lowest seed, and says how many seeds fail. If none has passed either, `shows_void`
    /// says whether it shows a run that proves nothing.
    pub fn report(&self, shows_void: bool) -> std::io::Result<()> {
        let is_void = |done: &&Done| {
            self.totals.count(Class::Pass) == 0
                || may_hide_failure(&done.result)
                || done.result.verdict.class != Class::Unarmed
        };
        let void = self.void.first.as_ref().filter(|_| shows_void).filter(is_void);
        if let Some(done) = self.failed.first.as_ref().or(void) {
            let plan = self.kept.with_seed(done.number);
            let found = campaign::blame::find(&self.pool, &plan, &done.result.verdict, &[])?;
            output::print(&blame::around(found.as_ref(), &any_failure::summary(&plan, &done.result, &done.stderr)));
        }
        let runs = self.totals.runs;
        let mut text = String::new();
        for (_, it) in self.idle.values().filter(|(idle_runs, _)| *idle_runs == runs) {
            text += &format!("step {} (`{}`) did nothing with any seed: {}\n", it.step, it.kind, inline(&it.why));
        }
        text += &format!("{} of {runs} seeds fail{}\n", self.failed.seeds.len(), self.failed.list());
        if !self.void.seeds.is_empty() {
            text += &format!("{} of {runs} seeds prove nothing{}\n", self.void.seeds.len(), self.void.list());
        }
        for (fingerprint, known) in &self.totals.known {
            text += &format!("{known} of {runs} seeds have the known failure {}\n", inline(fingerprint));
        }
        output::print(&(text + &self.proof().lines()));
        Ok(())
    }
}
