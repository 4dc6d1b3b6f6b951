//! Writes the steps of a named scenario, one after the other.

use std::{ops::RangeInclusive, time::Duration};

use runs::{
    Stream,
    plan::{Nanos, Node, On, PointAction, Site, Step, When},
};

use crate::action::{Action, CrashKeep, FilterAction, MessageKind, Operation, Release};

/// The steps of a scenario. Each begins right after the one before has begun, unless the script waits in between.
///
/// Wherever a method takes a node, it also takes a role, `reporter`, `same`, or `not` followed by one of these.
/// A run proves nothing unless each of its steps takes effect.
#[non_exhaustive]
pub struct Script {
    /// How long a step waits for its fact.
    within: Nanos,
    stream: Stream,
    steps: Vec<Step<Action>>,
    triggers: Vec<String>,
    /// The number of the step that the next one follows.
    previous: Option<u64>,
    wait: Nanos,
    on: Option<On>,
}

impl Script {
    /// The seeds by which a simulator decides whether it supports a scenario.
    #[doc(hidden)]
    pub const SAMPLED_SEEDS: RangeInclusive<u64> = 1..=50;

    #[doc(hidden)]
    pub fn new(within: Nanos, stream: Stream) -> Self {
        Self { within, stream, steps: Vec::new(), triggers: Vec::new(), previous: None, wait: Nanos::ZERO, on: None }
    }

    #[doc(hidden)]
    pub fn finish(mut self) -> (Vec<Step<Action>>, Vec<String>) {
        self.end_waiting();
        (self.steps, self.triggers)
    }

    /// Returns a number that depends on the seed.
    pub fn random(&mut self, range: RangeInclusive<u64>) -> u64 {
        self.stream.range(range)
    }

    /// Lets time pass.
    pub fn wait(&mut self, time: Duration) -> &mut Self {
        if self.on.is_some() {
            self.end_waiting();
        }
        self.wait.0 += nanos(time).0;
        self
    }

    /// Lets a random time pass.
    pub fn wait_up_to(&mut self, time: Duration) -> &mut Self {
        let micros = self.random(0..=time.as_micros() as u64);
        self.wait(Duration::from_micros(micros))
    }

    /// Waits for a fact or a file operation, for up to half of the [recovery time](super::Cluster::recovers_within) but
    /// at least 30 seconds. A fault right after it hits before `emit` returns.
    pub fn on(&mut self, fact: &str) -> &mut Self {
        self.when(On::new(fact, self.within))
    }

    /// Like [`Script::on`], for a condition that also names a node, a count or the values of fields.
    pub fn when(&mut self, on: On) -> &mut Self {
        self.end_waiting();
        self.on = Some(on);
        self
    }

    /// Adds any step.
    pub fn step(&mut self, action: Action) -> &mut Self {
        let wait = std::mem::take(&mut self.wait);
        let when = match (self.on.take(), self.previous) {
            (Some(on), after) => When::On(On { after, ..on }),
            (None, Some(step)) => When::After { step, wait },
            (None, None) => When::At(wait),
        };
        self.steps.push(Step { when, action });
        self.previous = Some(self.steps.len() as u64);
        self
    }

    /// Cuts the power of a node, and starts it again after `down`.
    pub fn power_loss(&mut self, node: &str, down: Duration) -> &mut Self {
        self.step(Action::PowerLoss { node: Node::new(node), keep: CrashKeep::Seeded, down: nanos(down) })
    }

    /// Suspends a node for a while.
    pub fn pause(&mut self, node: &str, time: Duration) -> &mut Self {
        self.step(Action::Pause { node: Node::new(node), lasting: Some(nanos(time)) })
    }

    /// Cuts all links of a node for a while.
    pub fn isolate(&mut self, node: &str, time: Duration) -> &mut Self {
        self.step(Action::Isolate { node: Node::new(node), lasting: Some(nanos(time)) })
    }

    /// Loses a node for good, with its disk.
    pub fn lose(&mut self, node: &str) -> &mut Self {
        self.step(Action::Lose { node: Node::new(node) })
    }

    /// Holds the messages of one kind to a node for a while.
    pub fn hold(&mut self, message: &str, to: &str, time: Duration) -> &mut Self {
        let (message, to, lasting) = (Some(MessageKind::new(message)), Some(Node::new(to)), Some(nanos(time)));
        self.step(Action::Filter {
            action: FilterAction::Hold,
            message,
            from: None,
            to,
            delay: None,
            count: None,
            lasting,
        })
    }

    /// Sets a failpoint on a node, for example to `1*sleep(200ms)`.
    pub fn failpoint(&mut self, node: &str, site: &str, action: &str) -> &mut Self {
        self.step(Action::Failpoint { node: Node::new(node), site: Site::new(site), action: PointAction::new(action) })
    }

    /// Pauses the clients for a while.
    pub fn pause_clients(&mut self, time: Duration) -> &mut Self {
        self.step(Action::PauseClients { lasting: Some(nanos(time)) })
    }

    /// Restarts one node after the other as `release`, and waits until each one is ready again.
    pub fn upgrade(&mut self, release: &str) -> &mut Self {
        let every = Duration::from_millis(self.random(100..=1_000));
        self.step(Action::Upgrade { release: Release::new(release), every: Some(nanos(every)), nodes: None })
    }

    /// Performs an admin operation, and waits for its end.
    pub fn admin(&mut self, operation: &str, node: &str, argument: u64) -> &mut Self {
        self.step(Action::Admin { operation: Operation::new(operation), node: Node::new(node), argument })
    }

    /// Begins an admin operation, and does not wait for it.
    pub fn start_admin(&mut self, operation: &str, node: &str, argument: u64) -> &mut Self {
        self.end_waiting();
        let previous = self.previous;
        self.admin(operation, node, argument).previous = previous;
        self
    }

    /// Fails the run unless a fact is reported within the time that [`Script::on`] waits.
    pub fn expect(&mut self, fact: &str) -> &mut Self {
        self.on(fact).step(Action::Expect {})
    }

    /// Counts a run as a pass only if it reaches a trigger: a fact, a coverage mark, or `a then b`.
    pub fn reach(&mut self, trigger: &str) -> &mut Self {
        self.triggers.push(trigger.to_owned());
        self
    }

    fn end_waiting(&mut self) {
        if self.on.is_some() || self.wait > Nanos::ZERO {
            self.step(Action::Note {});
        }
    }
}

fn nanos(time: Duration) -> Nanos {
    Nanos(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX))
}
