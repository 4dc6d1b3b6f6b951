//! Runs the closures that state a cluster's properties.

use std::{cell::Cell, time::Duration};

use cluster::{
    Checked, Event,
    property::{Closure, Property},
};
use env::event::Facts;
use harness::{
    Body,
    check::{Check, CheckSpec, Judged, Violation},
    event::{Header, SimulatorEvent},
    system::Context,
};

use super::system::{Declared, installed};
use crate::panics;

/// The closure of a property in one run.
pub(super) struct Running<F, R = Checked> {
    closure: Closure<F, R>,
    /// The names of all processes, by number.
    names: Vec<&'static str>,
    /// The nodes have the numbers below this.
    node_count: usize,
    nodes: Vec<&'static str>,
    /// The spare nodes that have not started.
    spares: Vec<&'static str>,
}

impl<F: Facts> Running<F> {
    /// A failed assertion in the closure is a violation, and not a panic of the process that reported the event.
    pub(super) fn on(&mut self, event: &harness::Event<Declared<F>>) -> Checked {
        self.try_on(event).unwrap_or_else(|panic| Some(Err(panic)))
    }
}

impl<F: Facts, T> Running<F, Option<T>> {
    pub(super) fn new(property: &Property<F, Option<T>>, header: &Header) -> Self {
        let installed = installed::<F>();
        let names: Vec<_> = header.nodes.iter().map(|name| installed.static_name(name)).collect();
        let mut nodes: Vec<_> = names.iter().copied().filter(|name| installed.is_node(name)).collect();
        let node_count = nodes.len();
        let spares = nodes.extract_if(.., |name| installed.cluster.spare_operation(name).is_some()).collect();
        Self { closure: (property.create)(), names, node_count, nodes, spares }
    }

    /// The error describes a panic of the closure.
    pub(super) fn try_on(&mut self, event: &harness::Event<Declared<F>>) -> Result<Option<T>, String> {
        let Some(&node) = self.names.get(usize::from(event.node)) else { return Ok(None) };
        let (fact, simulator) = match &event.body {
            Body::Node(fact) => (Some(fact), None),
            Body::Simulator(simulator) => (None, Some(simulator)),
            Body::Client(_) => return Ok(None),
        };
        match simulator {
            Some(SimulatorEvent::FaultInjected { kind }) if kind.as_str() == "lose" => {
                self.nodes.retain(|other| *other != node);
            }
            Some(SimulatorEvent::ProcessStarted { .. }) => {
                self.nodes.extend(self.spares.extract_if(.., |spare| *spare == node));
            }
            _ => {}
        }
        let (incarnation, time) = (event.incarnation, Duration::from_nanos(event.time_ns));
        let event = Event::new((node, incarnation, time), (fact, simulator), &self.nodes);
        panics::catch(|| (self.closure)(event)).map_err(|it| format!("panicked at {}: {}", it.location, it.message))
    }
}

/// The number of clients' facts that each invariant has checked.
pub(super) struct ClientFacts(Vec<Cell<u64>>);

impl ClientFacts {
    pub(super) fn counts(&self) -> Vec<u64> {
        self.0.iter().map(Cell::get).collect()
    }
}

impl<F: Facts> Context<Declared<F>> for ClientFacts {
    fn new(_: &Header, _: &[&'static CheckSpec<Declared<F>>]) -> Self {
        Self(vec![Cell::new(0); installed::<F>().cluster.invariants.len()])
    }

    fn on(&mut self, _: &harness::Event<Declared<F>>) {}
}

/// The checker of the invariant at one position.
pub(super) struct Invariant<F> {
    position: usize,
    running: Option<Running<F>>,
    reached: u64,
}

impl<F: Facts> Invariant<F> {
    pub(super) fn make(position: usize) -> Box<dyn Check<Declared<F>>> {
        Box::new(Self { position, running: None, reached: 0 })
    }
}

impl<F: Facts> Check<Declared<F>> for Invariant<F> {
    fn begin(&mut self, header: &Header) {
        self.running = Some(Running::new(&installed::<F>().cluster.invariants[self.position], header));
    }

    fn on(&mut self, event: &harness::Event<Declared<F>>, checked: &ClientFacts) -> Judged {
        let Some(running) = &mut self.running else { return Ok(()) };
        let Some(result) = running.on(event) else { return Ok(()) };
        self.reached += 1;
        if matches!(event.body, Body::Node(_)) && usize::from(event.node) >= running.node_count {
            checked.0[self.position].update(|count| count + 1);
        }
        result.map_err(|detail| Violation::new("violated", detail))
    }

    fn reached(&self) -> u64 {
        self.reached
    }
}
