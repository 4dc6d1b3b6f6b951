//! Searches in this process: random plans with one defect at a time, seed after seed.

use serde::{Deserialize, Serialize};

use crate::{
    any::AnyPlan,
    cli::{meter, tested::Tested},
    run::{Redraw, RunOptions},
    scenario::GenerateOptions,
    verdict::Verdict,
};

/// The result of a search.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Search {
    /// The first seed.
    pub first: u64,
    /// The number of seeds that ran.
    pub runs: u64,
    /// The CPU seconds of the search.
    pub cpu_seconds: f64,
    /// The run that found the defect.
    pub found: Option<Finding>,
    /// Seeds that fail even without the defect, with their own random numbers or with those of a control run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fails_sound: Vec<u64>,
}

/// A run that failed because of the defect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// The seed of the plan.
    pub seed: u64,
    /// The checker that reported the failure.
    pub check: String,
    /// The fingerprint of the failure.
    pub fingerprint: String,
}

/// The number of control runs with other random numbers. If a plan fails with a defect, they must all pass without it.
pub const CONTROLS: u64 = 3;

/// Returns the options of the control run with this number. Control 0 keeps the random numbers of the plan, and each
/// other one draws new ones from the start.
pub fn with_other_details(control: u64) -> RunOptions {
    let redraw = (control > 0).then_some(Redraw { at_ns: 0, seed: control });
    RunOptions { redraw, ..RunOptions::default() }
}

/// The run of a plan with one defect.
#[derive(Clone, Debug)]
pub struct Tried {
    /// The verdict.
    pub verdict: Verdict,
    /// The CPU seconds that this run would need alone.
    pub cpu_seconds: f64,
}

/// For each defect, runs plans from the seed `first` on until it is found, or until `seconds` or `runs` are
/// used up. With `by`, only a failure that this checker reports counts.
pub(super) fn search(
    tested: &Tested,
    defects: &[String],
    first: u64,
    seconds: u64,
    runs: Option<u64>,
    by: Option<&str>,
) -> anyhow::Result<Vec<Search>> {
    let search = Search { first, runs: 0, cpu_seconds: 0.0, found: None, fails_sound: Vec::new() };
    let mut searches = vec![search; defects.len()];
    let is_open = |search: &Search| {
        search.found.is_none() && search.cpu_seconds < seconds as f64 && runs.is_none_or(|runs| search.runs < runs)
    };
    for seed in first.. {
        let open = defects.iter().cloned().zip(&mut searches).filter(|(_, search)| is_open(search));
        let (defects, open): (Vec<String>, Vec<&mut Search>) = open.unzip();
        if open.is_empty() {
            break;
        }
        let sound = tested.plan(tested.system.swarm(), seed, &GenerateOptions::default())?;
        let mut control = None;
        for (search, Tried { verdict, cpu_seconds }) in open.into_iter().zip(try_each(&sound, &defects)?) {
            search.runs += 1;
            search.cpu_seconds += cpu_seconds;
            if !verdict.class.is_violation() {
                continue;
            }
            let (fails_sound, cpu_seconds) = match control {
                Some(known) => known,
                None => *control.insert(timed(|| fails_anyway(&sound))?),
            };
            search.cpu_seconds += cpu_seconds;
            if fails_sound {
                search.fails_sound.push(seed);
            } else if by.is_none_or(|by| by == verdict.check) {
                search.found = Some(Finding { seed, check: verdict.check, fingerprint: verdict.fingerprint });
            }
        }
    }
    Ok(searches)
}

/// Runs a plan with each defect. A single defect shares its run with no other, so it needs no fork.
fn try_each(sound: &AnyPlan, defects: &[String]) -> anyhow::Result<Vec<Tried>> {
    if defects.len() > 1
        && let Some(tried) = sound.system.typed.try_defects(sound, defects)
    {
        return Ok(tried);
    }
    let alone = |defect: &String| {
        let plan = AnyPlan { defects: vec![defect.clone()], ..sound.clone() };
        let (result, cpu_seconds) = timed(|| plan.system.backend.run(&plan, &RunOptions::default(), None))?;
        Ok(Tried { verdict: result.verdict, cpu_seconds })
    };
    defects.iter().map(alone).collect()
}

fn fails_anyway(sound: &AnyPlan) -> bool {
    (0..=CONTROLS)
        .any(|control| sound.system.backend.run(sound, &with_other_details(control), None).verdict.class.is_violation())
}

/// Runs a function, and returns its result with the CPU seconds that it took. Unlike [`meter::timed`], it does not
/// round up, so that the times of many short runs add up.
fn timed<T>(run: impl FnOnce() -> T) -> anyhow::Result<(T, f64)> {
    let before = meter::cpu_seconds()?;
    Ok((run(), meter::cpu_seconds()? - before))
}
