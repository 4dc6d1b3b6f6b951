//! The steps that come before all others in a random plan. They wait for the system's start, or a group loses its
//! majority, and an operation recovers it from the survivors.
//!
//! Most such losses follow a history of operations, upgrades and faults. A forced recovery loses the writes that no
//! survivor has seen, so those faults end, and the clients pause, before the loss. The rest of the plan then tests the
//! recovered system. The operation is called only once, so the faults during it merely delay the survivors.

use harness::{
    Seed, Stream,
    plan::{Nanos, Node, Step, When},
};

use super::{
    Menu, episodes,
    faults::{self, Episode},
    members::Changes,
    menu::ARGUMENTS,
    one_of, time,
};
use crate::runner::{Action, Operation};

/// The time in which all replicas must receive the last write.
pub(crate) const CATCH_UP: Nanos = Nanos::secs(5);

/// With more faults, few operations of a history would succeed.
const HISTORY_FAULTS_MAX: u64 = 3;

/// The effects of these steps would outlast a history.
const NOT_IN_HISTORY: [&str; 2] = ["stop", "forget"];

/// The faults that lose nothing, and the longest one during a recovery. A slow disk or link takes as long.
const DELAYS: [&str; 4] = ["pause", "slow-link", "hang-disk", "hold-task"];
const DELAY_MAX: Nanos = Nanos::millis(50);

/// The steps up to the end of the recovery.
#[derive(Default)]
pub(super) struct Opening {
    steps: Vec<Step<Action>>,
    /// The faults during the operation, with their times after its start.
    delays: faults::Steps,
    /// The time until the operation begins.
    pub(super) lasting: Nanos,
}

impl Opening {
    /// Returns the opening that waits until the system has started.
    pub(super) fn start() -> Self {
        Self { steps: vec![Step { when: When::At(Nanos::ZERO), action: Action::Settle {} }], ..Self::default() }
    }

    /// Draws the opening of some plans, and removes its lost nodes from `menu`. The other plans get an empty one.
    pub(super) fn draw(menu: &mut Menu, root: Seed) -> Self {
        let stream = &mut root.stream();
        let is_drawn = |_: &_| menu.has("lose") && (stream.ratio(1, 6) || menu.declaration.is_some());
        let Some((operation, groups)) = menu.recovery.as_ref().filter(is_drawn) else {
            return Self::default();
        };
        let (operation, mut lost) = (Operation::new(*operation), one_of(stream, groups));
        stream.shuffle(&mut lost);
        let survivors = lost.split_off(stream.range(lost.len().div_ceil(2) as u64..=lost.len() as u64 - 1) as usize);

        let (busy, catch_up) = (menu.paced(time(stream, Nanos::millis(500), Nanos::secs(4))), menu.paced(CATCH_UP));
        let (mut opening, mut wait) = (Self::default(), busy);
        if menu.has("heal") && menu.has("settle") && stream.ratio(3, 4) {
            (opening, wait) = (Self::history(menu, busy, root.split("history")), catch_up);
        }
        let can_pause = menu.has("pause-clients") && !menu.clients.is_empty();
        let lasting = Some(Nanos(catch_up.0 + Nanos::millis(100).0));
        opening.then(wait, if can_pause { Action::PauseClients { lasting } } else { Action::Note {} });
        for (position, node) in lost.iter().enumerate() {
            opening.then(if position == 0 { catch_up } else { Nanos::ZERO }, Action::Lose { node: Node::new(node) });
        }
        let (node, argument) = (Node::new(&survivors[0]), stream.below(ARGUMENTS));
        opening.then(Nanos::ZERO, Action::Admin { operation, node, argument });
        menu.nodes.retain(|node| !lost.contains(node));
        menu.changes = Changes::default();
        opening.delays = draw_delays(menu, &survivors, &mut root.split("delays").stream());
        opening
    }

    /// Draws episodes within `horizon`, and waits until the system works again.
    fn history(menu: &mut Menu, horizon: Nanos, root: Seed) -> Self {
        let left_out: Vec<_> = menu.kinds.extract_if(.., |kind| NOT_IN_HISTORY.contains(kind)).collect();
        let mut steps = episodes::draw(menu, horizon, HISTORY_FAULTS_MAX, root);
        menu.kinds.extend(left_out);

        let lasting = Nanos(3 * horizon.0);
        steps.push(Step { when: When::At(lasting), action: Action::Heal {} });
        let mut history = Self { steps, lasting, ..Self::default() };
        history.then(Nanos::ZERO, Action::Settle {});
        history
    }

    pub(super) fn then(&mut self, wait: Nanos, action: Action) {
        let when = if self.is_empty() { When::At(wait) } else { When::After { step: self.steps.len() as u64, wait } };
        self.steps.push(Step { when, action });
        self.lasting.0 += wait.0;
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
        // The step before the operation is the last loss.
        let delays = self.delays.into_iter();
        self.steps.extend(delays.map(|(wait, action)| Step { when: When::After { step: last - 1, wait }, action }));
        self.steps
    }
}

fn draw_delays(menu: &Menu, survivors: &[String], stream: &mut Stream) -> faults::Steps {
    let kinds: Vec<_> = faults::available(menu).filter(|fault| DELAYS.contains(&fault.kind)).collect();
    let mut steps = faults::Steps::new();
    for _ in 0..stream.below(4) {
        let Some(fault) = stream.pick(&kinds) else { break };
        let (victim, lasting) = (&one_of(stream, survivors), time(stream, Nanos::millis(1), DELAY_MAX));
        let wait = time(stream, Nanos::micros(100), Nanos::millis(10));
        let drawn = (fault.draw)(&mut Episode { menu, victim, lasting, stream });
        steps.extend(drawn.into_iter().map(|(_, action)| (wait, action)));
    }
    steps
}
