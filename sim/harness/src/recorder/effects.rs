//! Which steps of the plan did nothing and why, and which took effect late.
//!
//! A fault that hits nothing proves nothing: its path matches no file, or its process is down. If
//! no fault of a plan had an effect, the run is unarmed.

use serde::{Deserialize, Serialize};

use crate::{
    evidence::Row,
    plan::{Action as _, On, Plan, When},
    system::System,
};

/// A step that did nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdleStep {
    /// The number of the step, counted from 1.
    pub step: usize,
    /// The kind of the step, such as `disk-fault`.
    pub kind: String,
    /// Why it did nothing.
    pub why: String,
}

/// The effects of all steps of a plan.
///
/// Without a [`StepRunner`](super::StepRunner), nothing is known about them.
pub(super) struct Effects {
    pub(super) steps: Vec<Effect>,
    /// Whether the run has a step runner, which reports each step.
    pub(super) are_reported: bool,
}

pub(super) struct Effect {
    kind: &'static str,
    /// Why the step never begins, if it does not.
    pub(super) not_begun: String,
    pub(super) has_begun: bool,
    /// Whether the step checked that its event did not occur. Such a step is neither idle nor has an effect.
    pub(super) has_waited_out: bool,
    pub(super) is_fault: bool,
    /// Why the step did nothing.
    pub(super) idle: Option<String>,
    /// The time from the step until its effect, if that was long. Otherwise 0.
    pub(super) late_ms: u64,
}

impl Effects {
    pub(super) fn new<S: System>(plan: &Plan<S>) -> Self {
        let effect = |step: &crate::plan::Step<S::Action>| Effect {
            kind: step.action.kind(),
            not_begun: match &step.when {
                When::At(_) => "the run ended before it".to_owned(),
                When::After { step, .. } => format!("step {step} never took effect"),
                When::On(on) => never_came(on),
            },
            has_begun: false,
            has_waited_out: false,
            is_fault: true,
            idle: None,
            late_ms: 0,
        };
        Self { steps: plan.steps.iter().map(effect).collect(), are_reported: false }
    }

    /// The steps that did nothing.
    pub(super) fn idle(&self) -> Vec<IdleStep> {
        let idle = |(position, effect): (usize, &Effect)| {
            let why = if effect.has_begun { effect.idle.clone()? } else { effect.not_begun.clone() };
            Some(IdleStep { step: position + 1, kind: effect.kind.to_owned(), why })
        };
        let counted = self.steps.iter().enumerate().filter(|(_, effect)| self.are_reported && !effect.has_waited_out);
        counted.filter_map(idle).collect()
    }

    /// The steps that took effect late, each with its delay in milliseconds.
    pub(super) fn late(&self) -> impl Iterator<Item = (Row, u64)> {
        let all = (1..).zip(&self.steps).map(|(step, effect)| (Row::Late(step), effect.late_ms));
        all.filter(|(_, late_ms)| *late_ms > 0)
    }

    /// Whether the plan has faults, and none had an effect. In a plan without faults, its commands
    /// count instead.
    pub(super) fn prove_nothing(&self) -> bool {
        let has_faults = self.steps.iter().any(|effect| effect.is_fault);
        let mut counted =
            self.steps.iter().filter(|effect| effect.is_fault == has_faults && !effect.has_waited_out).peekable();
        self.are_reported
            && counted.peek().is_some()
            && counted.all(|effect| !effect.has_begun || effect.idle.is_some())
    }
}

fn never_came(on: &On) -> String {
    let node = on.node.as_ref().map(|node| format!(" at {}", node.as_str())).unwrap_or_default();
    let earlier = on.after.map(|step| format!(" after step {step}")).unwrap_or_default();
    let number = if on.nth > 1 { format!(" number {}", on.nth) } else { String::new() };
    format!("`{}`{number} did not come{node}{earlier} within {}", on.fact, on.within)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn effects(steps: &[(bool, bool, Option<&str>)]) -> Effects {
        let effect = |&(has_begun, is_fault, idle): &(bool, bool, Option<&str>)| Effect {
            kind: "kind",
            not_begun: "never".to_owned(),
            has_begun,
            has_waited_out: false,
            is_fault,
            idle: idle.map(str::to_owned),
            late_ms: 0,
        };
        Effects { steps: steps.iter().map(effect).collect(), are_reported: true }
    }

    #[test]
    fn a_plan_proves_nothing_if_no_fault_had_an_effect() {
        let (idle, late) = ((true, true, Some("no file")), (false, true, None));
        let (fault, command, refused) = ((true, true, None), (true, false, None), (true, false, Some("refused")));
        assert!(effects(&[idle, late]).prove_nothing());
        assert!(effects(&[idle, command]).prove_nothing());
        assert!(effects(&[refused]).prove_nothing());
        assert!(!effects(&[idle, fault]).prove_nothing());
        assert!(!effects(&[refused, command]).prove_nothing());
        assert!(!effects(&[]).prove_nothing());
        let unknown = Effects { are_reported: false, ..effects(&[idle, late]) };
        assert!(!unknown.prove_nothing() && unknown.idle().is_empty());
    }

    #[test]
    fn idle_steps_say_why() {
        let idle = effects(&[(true, true, None), (true, true, Some("no file")), (false, true, None)]).idle();
        let idle: Vec<_> = idle.iter().map(|idle| (idle.step, idle.why.as_str())).collect();
        assert_eq!(idle, [(2, "no file"), (3, "never")]);
    }
}
