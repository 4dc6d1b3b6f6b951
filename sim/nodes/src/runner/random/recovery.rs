//! The steps that come before all others in a random plan. They wait for the system's start, or a group loses its
//! majority, and an operation recovers it from the survivors.
//!
//! A forced recovery loses the writes that no survivor has seen. So the loss comes before all other faults, and the
//! clients pause first. The rest of the plan then tests the recovered system.

use harness::{
    Stream,
    plan::{Nanos, Node, Step, When},
};

use super::{Menu, one_of, short::ARGUMENTS, time};
use crate::runner::{Action, Operation};

/// The time in which all replicas must receive the last write.
const CATCH_UP: Nanos = Nanos::secs(5);

/// The steps up to the end of the recovery.
#[derive(Default)]
pub(super) struct Opening {
    steps: Vec<Step<Action>>,
    /// The time until the operation begins.
    pub(super) lasting: Nanos,
}

impl Opening {
    /// Returns the opening that waits until the system has started.
    pub(super) fn start() -> Self {
        Self { steps: vec![Step { when: When::At(Nanos::ZERO), action: Action::Settle {} }], lasting: Nanos::ZERO }
    }

    /// Draws the opening of some plans, and removes its lost nodes from `menu`. The other plans get an empty one.
    pub(super) fn draw(menu: &mut Menu, stream: &mut Stream) -> Self {
        let Some((operation, groups)) = menu.recovery.as_ref().filter(|_| menu.has("lose") && stream.ratio(1, 6))
        else {
            return Self::default();
        };
        let (operation, mut lost) = (Operation::new(*operation), one_of(stream, groups));
        stream.shuffle(&mut lost);
        let survivors = lost.split_off(stream.range(lost.len().div_ceil(2) as u64..=lost.len() as u64 - 1) as usize);

        let (busy, catch_up) = (menu.paced(time(stream, Nanos::millis(500), Nanos::secs(4))), menu.paced(CATCH_UP));
        let can_pause = menu.has("pause-clients") && !menu.clients.is_empty();
        let lasting = Some(Nanos(catch_up.0 + Nanos::millis(100).0));
        let first = if can_pause { Action::PauseClients { lasting } } else { Action::Note {} };
        let mut steps = vec![Step { when: When::At(busy), action: first }];
        let recover = Action::Admin { operation, node: Node::new(&survivors[0]), argument: stream.below(ARGUMENTS) };
        for action in lost.iter().map(|node| Action::Lose { node: Node::new(node) }).chain([recover]) {
            let wait = if steps.len() == 1 { catch_up } else { Nanos::ZERO };
            steps.push(Step { when: When::After { step: steps.len() as u64, wait }, action });
        }
        menu.nodes.retain(|node| !lost.contains(node));
        menu.losing_groups.clear();
        Self { steps, lasting: Nanos(busy.0 + catch_up.0) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// Returns the opening, and then `rest`, whose times count from the end of the opening.
    pub(super) fn followed_by(mut self, rest: Vec<Step<Action>>) -> Vec<Step<Action>> {
        if self.is_empty() {
            return rest;
        }
        let last = self.steps.len() as u64;
        for Step { when, action } in rest {
            let when = match when {
                When::At(wait) => When::After { step: last, wait },
                When::After { step, wait } => When::After { step: last + step, wait },
                When::On(on) => {
                    let step = last + on.after.unwrap_or(0);
                    When::On(on.after(step))
                }
            };
            self.steps.push(Step { when, action });
        }
        self.steps
    }
}
