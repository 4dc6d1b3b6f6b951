//! The simulated network: connections between processes, links and rules.
//!
//! Each pair of processes has two directed links with a delay and a capacity. Rules can delay, drop
//! or duplicate frames, and can cut a link. Link and rules decide about a frame when it is sent.
//! Only a cut also stops frames that are already in flight.
//!
//! Connecting takes a round trip. It is refused if no process listens at the address, and waits
//! while the link is cut.
//!
//! Not modelled: TCP segments, host names, slow start.

use std::{
    collections::{BTreeMap, VecDeque},
    fmt,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    task::Waker,
};

use bytes::Bytes;
use harness::report::MessageEnd;

use crate::{
    event::{ConnectionChange, ConnectionEvent, Direction, Event, FrameEvent},
    event_queue::QueuedEvent,
    latency::Latency,
    lock::Mutex,
    process::{Incarnation, ProcessId},
    seed::{Seed, Stream},
    simulation::Core,
};

mod breaks;
mod channel;
mod link;
mod net;
mod rule;
pub(crate) mod sockets;
mod traffic;

use link::LinkCell;
use rule::Chain;
use sockets::Sockets;

pub use channel::{Broken, Connection, Receiver, Sender, WINDOW_BYTES};
pub(crate) use channel::{Packet, Pipe};
pub use env::Delivery;
pub use link::Link;
pub use net::{Listener, Net};
pub use rule::{Frame, ProcessSet, Rule, RuleAction, RuleGuard};
pub(crate) use traffic::{Traffic, TrafficCounters};

/// Everything that arrives besides frames.
pub(crate) enum Arrival {
    Request(Arc<Attempt>),
    Answer(Arc<Attempt>, Option<(Arc<Pipe>, Arc<Pipe>)>),
    /// Tells the process that sends through the first pipe and receives from the second that the
    /// connection is broken. Its receiver then gets this error.
    Reset(Arc<Pipe>, Arc<Pipe>, Broken),
    /// Tells the process that sends through this pipe that the other side has closed the connection.
    Closed(Arc<Pipe>),
    /// Tells the process that sends through the first pipe and receives from the second that
    /// nothing has passed for too long.
    Silence(Arc<Pipe>, Arc<Pipe>),
}

/// A connection request in progress.
pub(crate) struct Attempt {
    connection: u64,
    from: Arc<Incarnation>,
    to: Option<ProcessId>,
    address: Arc<str>,
    delivery: Delivery,
    answer: Mutex<Answer>,
}

/// The answer, once it has arrived, and the task that waits for it.
type Answer = (Option<Result<Connection, Broken>>, Option<Waker>);

struct Listening {
    incarnation: Arc<Incarnation>,
    backlog: Arc<Mutex<Backlog>>,
}

#[derive(Default)]
struct Backlog {
    waiting: VecDeque<Connection>,
    acceptor: Option<Waker>,
}

/// The state of the network.
pub(crate) struct FabricCell {
    seed: Seed,
    state: Mutex<State>,
    chain: Mutex<(Chain, Stream)>,
    /// The number of rules. While it is 0, no frame locks the chain.
    rules: AtomicUsize,
    /// The number of frames that were sent.
    frames: AtomicU64,
    pub(crate) sockets: Mutex<Sockets>,
}

struct State {
    links: BTreeMap<(ProcessId, ProcessId), (Arc<LinkCell>, bool)>,
    default_link: Link,
    listening: BTreeMap<Arc<str>, Listening>,
    /// The process that last listened at an address. A request to the address travels over the link
    /// to this process, even if it no longer listens.
    last_listeners: BTreeMap<Arc<str>, ProcessId>,
    connections: BTreeMap<u64, (Weak<Pipe>, Weak<Pipe>)>,
    next_connection: u64,
    /// Arrivals that wait until their link is no longer cut.
    blocked: Vec<Arrival>,
}

impl State {
    /// Both pipes of each connection that still exists.
    fn open_connections(&self) -> Vec<(Arc<Pipe>, Arc<Pipe>)> {
        self.connections.values().filter_map(|(a, b)| Some((a.upgrade()?, b.upgrade()?))).collect()
    }
}

/// Closed connections are removed from `State::connections` once per this many connections.
const CONNECTIONS_PER_SWEEP: u64 = 256;
/// The delay of a request to an address at which no process ever listened, in each direction.
const UNKNOWN_ADDRESS_DELAY: Latency = Latency::between(200_000, 1_000_000);

impl FabricCell {
    pub(crate) fn new(seed: Seed) -> Self {
        let state = State {
            links: BTreeMap::new(),
            default_link: Link::default(),
            listening: BTreeMap::new(),
            last_listeners: BTreeMap::new(),
            connections: BTreeMap::new(),
            next_connection: 1,
            blocked: Vec::new(),
        };
        let chain = Mutex::new((Chain::default(), seed.split("rules").stream()));
        let (state, sockets) = (Mutex::new(state), Mutex::new(Sockets::new()));
        FabricCell { seed, state, chain, rules: AtomicUsize::new(0), frames: AtomicU64::new(0), sockets }
    }

    fn link(&self, from: ProcessId, to: ProcessId) -> Arc<LinkCell> {
        let mut state = self.state.lock();
        let default_link = state.default_link;
        let seed = self.seed.split("link").split(from.number()).split(to.number());
        state.links.entry((from, to)).or_insert_with(|| (LinkCell::new(seed, default_link), false)).0.clone()
    }

    fn is_blocked(&self, from: ProcessId, to: ProcessId, link: &LinkCell) -> bool {
        (self.rules.load(Ordering::Relaxed) > 0 && self.chain.lock().0.is_cut(from, to)) || link.is_clogged()
    }

    fn judge(&self, pipe: &Pipe, bytes: &Bytes, number: u64) -> RuleAction {
        if self.rules.load(Ordering::Relaxed) == 0 {
            return RuleAction::Pass;
        }
        let frame = Frame { from: pipe.from.process, to: pipe.to.process, delivery: pipe.delivery, bytes };
        let (chain, stream) = &mut *self.chain.lock();
        chain.judge(&frame, number, stream)
    }

    fn rewrite(&self, pipe: &Pipe, bytes: &Bytes) -> Option<Vec<Bytes>> {
        if self.rules.load(Ordering::Relaxed) == 0 {
            return None;
        }
        self.chain.lock().0.rewrite(&Frame {
            from: pipe.from.process,
            to: pipe.to.process,
            delivery: pipe.delivery,
            bytes,
        })
    }

    pub(crate) fn clear(&self) {
        let mut state = self.state.lock();
        let gone = (
            std::mem::take(&mut state.listening),
            std::mem::take(&mut state.blocked),
            std::mem::take(&mut state.connections),
        );
        drop(state);
        drop(gone);
    }
}

impl Core {
    /// Sends a packet. The rules and the link decide whether and when it arrives.
    pub(crate) fn route(self: &Arc<Self>, pipe: &Arc<Pipe>, back: &Arc<Pipe>, packet: Packet) {
        let ordered = pipe.delivery == Delivery::Ordered;
        let mut state = pipe.state.lock();
        if state.is_forgotten {
            drop(state);
            return self.swallow(pipe, &packet);
        }
        // A packet must not overtake the ones that already wait.
        if ordered && !state.stalled.is_empty() {
            return state.stalled.push_back(packet);
        }
        drop(state);
        let action = match &packet {
            Packet::Frame(bytes, sent) => self.fabric.judge(pipe, bytes, sent.number),
            Packet::End => match self.fabric.is_blocked(pipe.from.process, pipe.to.process, &pipe.link) {
                true => RuleAction::Stall,
                false => RuleAction::Pass,
            },
        };
        let mut extra_ns = 0;
        let mut twice = false;
        match action {
            RuleAction::Pass if pipe.link.is_clogged() => return self.stall(pipe, packet),
            RuleAction::Pass => {}
            RuleAction::Delay(delay) => {
                extra_ns = delay.as_nanos() as u64;
                self.record_frame(pipe, &packet, MessageEnd::Delayed);
            }
            RuleAction::Duplicate => twice = !ordered,
            RuleAction::Stall => return self.stall(pipe, packet),
            RuleAction::Cut if ordered => return self.stall(pipe, packet),
            RuleAction::Cut => return self.drop_packet(pipe, &packet),
            RuleAction::Drop if !ordered => return self.drop_packet(pipe, &packet),
            RuleAction::Drop | RuleAction::Reset => {
                self.record_frame(pipe, &packet, MessageEnd::Reset);
                return self.break_both(pipe, back);
            }
        }
        let now_ns = self.queue.now_ns();
        let len = if let Packet::Frame(bytes, _) = &packet { bytes.len() } else { 0 };
        let lossy = !ordered && matches!(packet, Packet::Frame(..));
        let passage = pipe.link.pass(now_ns, len, lossy);
        if passage.dropped {
            return self.drop_packet(pipe, &packet);
        }
        if let Packet::Frame(bytes, sent) = &packet
            && let Some(due_ns) = passage.duplicate_ns.or(twice.then_some(passage.due_ns))
        {
            pipe.state.lock().queued_bytes += bytes.len();
            self.record_frame(pipe, &packet, MessageEnd::Duplicated);
            self.queue.push(due_ns, QueuedEvent::Frame(pipe.clone(), Packet::Frame(bytes.clone(), *sent)));
        }
        let mut due_ns = passage.due_ns + extra_ns;
        if !(lossy && (passage.reordered || extra_ns > 0)) {
            let mut state = pipe.state.lock();
            due_ns = due_ns.max(state.last_due_ns);
            state.last_due_ns = due_ns;
        }
        self.queue.push(due_ns, QueuedEvent::Frame(pipe.clone(), packet));
    }

    fn record_frame(&self, pipe: &Pipe, packet: &Packet, fate: MessageEnd) {
        if let Packet::Frame(bytes, sent) = packet {
            self.record_bytes(pipe, bytes.clone(), *sent, fate);
        }
    }

    /// Records a frame, and gives its bytes back.
    fn record_bytes(&self, pipe: &Pipe, bytes: Bytes, sent: channel::Sent, fate: MessageEnd) -> Bytes {
        let (from, to) = (pipe.from.process, pipe.to.process);
        let frame = FrameEvent {
            fate,
            from,
            to,
            connection: pipe.connection,
            direction: pipe.direction,
            bytes,
            number: sent.number,
            sent: sent.at,
            describer: self.frame_describer.clone(),
        };
        self.frame_step(pipe.to.number, frame)
    }

    fn stall(&self, pipe: &Pipe, packet: Packet) {
        self.record_frame(pipe, &packet, MessageEnd::Stalled);
        pipe.state.lock().stalled.push_back(packet);
    }

    /// Drops a packet for which the sender goes on waiting.
    fn swallow(&self, pipe: &Pipe, packet: &Packet) {
        self.record_frame(pipe, packet, MessageEnd::Dropped);
    }

    fn drop_packet(&self, pipe: &Pipe, packet: &Packet) {
        self.record_frame(pipe, packet, MessageEnd::Dropped);
        if let Packet::Frame(bytes, _) = packet {
            let writers = {
                let mut state = pipe.state.lock();
                state.queued_bytes -= bytes.len();
                if state.queued_bytes < WINDOW_BYTES { std::mem::take(&mut state.writers) } else { Vec::new() }
            };
            writers.into_iter().for_each(Waker::wake);
        }
    }

    /// Delivers a packet at the other end of its pipe.
    pub(crate) fn deliver(self: &Arc<Self>, pipe: &Arc<Pipe>, packet: Packet) {
        if !pipe.to.is_alive() || (!pipe.from.is_alive() && pipe.state.lock().loses_rest) {
            return self.drop_packet(pipe, &packet);
        }
        let ordered = pipe.delivery == Delivery::Ordered;
        let state = pipe.state.lock();
        let (is_forgotten, behind) = (state.is_forgotten, ordered && !state.stalled.is_empty());
        drop(state);
        if is_forgotten {
            return self.swallow(pipe, &packet);
        }
        let (from, to) = (pipe.from.process, pipe.to.process);
        if behind || self.fabric.is_blocked(from, to, &pipe.link) {
            let lost = !ordered && matches!(packet, Packet::Frame(..)) && !pipe.link.is_clogged();
            return if lost { self.drop_packet(pipe, &packet) } else { self.stall(pipe, packet) };
        }
        match packet {
            Packet::End => pipe.end_receiving(Broken::Closed),
            Packet::Frame(bytes, sent) => {
                let bytes = self.record_bytes(pipe, bytes, sent, MessageEnd::Delivered);
                let reader = {
                    let mut state = pipe.state.lock();
                    if state.no_receiver || state.recv_end.is_some() {
                        state.queued_bytes -= bytes.len();
                        let writers = std::mem::take(&mut state.writers);
                        drop(state);
                        return writers.into_iter().for_each(Waker::wake);
                    }
                    state.inbox.push_back(bytes);
                    state.reader.take()
                };
                if let Some(reader) = reader {
                    reader.wake();
                }
            }
        }
    }

    /// Handles an arrival.
    pub(crate) fn arrive(self: &Arc<Self>, arrival: Arrival) {
        let (from, to) = match &arrival {
            // Each side notices the silence by itself.
            Arrival::Silence(out, _) => (out.from.process, None),
            Arrival::Reset(out, ..) | Arrival::Closed(out) if out.is_forgotten() => return,
            Arrival::Request(attempt) => (attempt.from.process, attempt.to),
            Arrival::Answer(attempt, _) => (attempt.to.unwrap_or(ProcessId::SIMULATOR), Some(attempt.from.process)),
            Arrival::Reset(out, ..) | Arrival::Closed(out) => (out.to.process, Some(out.from.process)),
        };
        if let Some(to) = to
            && self.fabric.is_blocked(from, to, &self.fabric.link(from, to))
        {
            return self.fabric.state.lock().blocked.push(arrival);
        }
        match arrival {
            Arrival::Request(attempt) => self.answer(attempt),
            Arrival::Answer(attempt, pipes) => self.take_answer(&attempt, pipes),
            Arrival::Reset(out, input, ending) => {
                out.end_sending(Broken::Reset);
                input.end_receiving(ending);
                self.connection_step(&out, ConnectionChange::Reset);
            }
            Arrival::Closed(out) => {
                out.end_sending(Broken::Closed);
                self.connection_step(&out, ConnectionChange::Closed);
            }
            Arrival::Silence(out, input) => self.end_silence(&out, &input),
        }
    }

    fn connection_step(&self, out: &Pipe, change: ConnectionChange) {
        let (from, to) = (out.from.process, Some(out.to.process));
        let event = ConnectionEvent { change, from, to, address: Arc::from(""), connection: out.connection };
        self.step(from, out.from.number, Event::Connection(event));
    }

    /// Answers a connection request: accepts it if a process listens at the address.
    fn answer(self: &Arc<Self>, attempt: Arc<Attempt>) {
        if !attempt.from.is_alive() {
            return;
        }
        let listening = {
            let state = self.fabric.state.lock();
            state
                .listening
                .get(&attempt.address)
                .filter(|listening| listening.incarnation.is_alive())
                .map(|listening| (listening.incarnation.clone(), listening.backlog.clone()))
        };
        let pipes = listening.map(|(incarnation, backlog)| {
            let pipe = |from: &Arc<Incarnation>, to: &Arc<Incarnation>, direction| {
                Arc::new(Pipe {
                    connection: attempt.connection,
                    from: from.clone(),
                    to: to.clone(),
                    direction,
                    delivery: attempt.delivery,
                    link: self.fabric.link(from.process, to.process),
                    state: Mutex::default(),
                })
            };
            let there = pipe(&attempt.from, &incarnation, Direction::ToServer);
            let here = pipe(&incarnation, &attempt.from, Direction::ToClient);
            let mut state = self.fabric.state.lock();
            state.connections.insert(attempt.connection, (Arc::downgrade(&there), Arc::downgrade(&here)));
            if attempt.connection.is_multiple_of(CONNECTIONS_PER_SWEEP) {
                state.connections.retain(|_, (there, here)| there.strong_count() + here.strong_count() > 0);
            }
            drop(state);
            let acceptor = {
                let mut backlog = backlog.lock();
                backlog.waiting.push_back(Connection::new(self, &here, &there));
                backlog.acceptor.take()
            };
            if let Some(acceptor) = acceptor {
                acceptor.wake();
            }
            (there, here)
        });
        let delay_ns = self.delay_ns(attempt.to, Some(attempt.from.process));
        self.queue.push(self.queue.now_ns() + delay_ns, QueuedEvent::Arrival(Arrival::Answer(attempt, pipes)));
    }

    fn take_answer(self: &Arc<Self>, attempt: &Arc<Attempt>, pipes: Option<(Arc<Pipe>, Arc<Pipe>)>) {
        if !attempt.from.is_alive() {
            return;
        }
        let change = if pipes.is_some() { ConnectionChange::Opened } else { ConnectionChange::Refused };
        let (from, to, address) = (attempt.from.process, attempt.to, attempt.address.clone());
        let event = ConnectionEvent { change, from, to, address, connection: attempt.connection };
        self.step(from, attempt.from.number, Event::Connection(event));
        let answer = pipes.map(|(out, input)| Connection::new(self, &out, &input)).ok_or(Broken::Refused);
        // The client no longer waits. Dropping the connection tells the server.
        if Arc::strong_count(attempt) == 1 {
            return drop(answer);
        }
        let waker = {
            let mut slot = attempt.answer.lock();
            slot.0 = Some(answer);
            slot.1.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    fn delay_ns(&self, from: Option<ProcessId>, to: Option<ProcessId>) -> u64 {
        match (from, to) {
            (Some(from), Some(to)) => {
                let now_ns = self.queue.now_ns();
                self.fabric.link(from, to).pass(now_ns, 0, false).due_ns - now_ns
            }
            _ => UNKNOWN_ADDRESS_DELAY.draw(&mut self.fabric.chain.lock().1),
        }
    }

    pub(crate) fn lift_rules(self: &Arc<Self>, ids: &[u64]) {
        {
            let mut chain = self.fabric.chain.lock();
            chain.0.lift(ids);
            self.fabric.rules.store(chain.0.len(), Ordering::Relaxed);
        }
        self.retry_blocked();
    }

    /// Sends everything again that waits for a link, because rules or links have changed.
    fn retry_blocked(self: &Arc<Self>) {
        self.update_sockets();
        let (blocked, connections) = {
            let mut state = self.fabric.state.lock();
            (std::mem::take(&mut state.blocked), state.open_connections())
        };
        for arrival in blocked {
            self.arrive(arrival);
        }
        for (there, here) in connections {
            for (pipe, back) in [(&there, &here), (&here, &there)] {
                if !pipe.from.is_alive() {
                    continue;
                }
                let stalled = std::mem::take(&mut pipe.state.lock().stalled);
                for packet in stalled {
                    self.route(pipe, back, packet);
                }
            }
        }
    }
}

/// Controls the network from the test.
#[derive(Clone)]
pub struct Fabric {
    pub(crate) core: Arc<Core>,
}

impl Fabric {
    /// Sets all links that were not set one by one.
    pub fn set_default_link(&self, link: Link) {
        self.core.fabric.sockets.lock().set_delay(link.delay);
        {
            let mut state = self.core.fabric.state.lock();
            state.default_link = link;
            state.links.values().filter(|(_, set)| !set).for_each(|(cell, _)| cell.set(link));
        }
        self.core.retry_blocked();
    }

    /// Sets one directed link.
    pub fn set_link(&self, from: ProcessId, to: ProcessId, link: Link) {
        self.core.fabric.link(from, to).set(link);
        if let Some((_, set)) = self.core.fabric.state.lock().links.get_mut(&(from, to)) {
            *set = true;
        }
        self.core.retry_blocked();
    }

    /// The current settings of a directed link.
    pub fn link(&self, from: ProcessId, to: ProcessId) -> Link {
        self.core.fabric.link(from, to).get()
    }

    /// Adds a rule at the end of the chain.
    pub fn add(&self, rule: Rule) -> RuleGuard {
        self.add_all([rule])
    }

    fn add_all(&self, rules: impl IntoIterator<Item = Rule>) -> RuleGuard {
        let mut chain = self.core.fabric.chain.lock();
        let hits = Arc::default();
        let ids = rules.into_iter().map(|rule| chain.0.add(rule, &hits)).collect();
        self.core.fabric.rules.store(chain.0.len(), Ordering::Relaxed);
        drop(chain);
        self.core.update_sockets();
        RuleGuard { core: self.core.clone(), ids, hits }
    }

    /// Cuts all links between the two sides, in both directions.
    pub fn partition(&self, one: &[ProcessId], other: &[ProcessId]) -> RuleGuard {
        self.add_all([Rule::new(one, other, RuleAction::Cut), Rule::new(other, one, RuleAction::Cut)])
    }

    /// Cuts the links from one side to the other. The opposite direction stays open.
    pub fn cut(&self, from: &[ProcessId], to: &[ProcessId]) -> RuleGuard {
        self.add(Rule::new(from, to, RuleAction::Cut))
    }

    /// Cuts all links to and from a process.
    pub fn isolate(&self, process: ProcessId) -> RuleGuard {
        self.add_all([
            Rule::new(process, ProcessSet::All, RuleAction::Cut),
            Rule::new(ProcessSet::All, process, RuleAction::Cut),
        ])
    }

    /// Whether no frame with this content gets from one process to another at the moment. Filters see such a frame.
    pub fn is_blocked(&self, from: ProcessId, to: ProcessId, bytes: &Bytes) -> bool {
        self.core.fabric.chain.lock().0.is_blocked(&Frame { from, to, delivery: Delivery::Lossy, bytes })
    }

    /// Resets all current connections between a process and others. Both sides get the reset after
    /// the frames that were sent before it, and may connect again. Returns the number of
    /// connections.
    pub fn reset(&self, process: ProcessId, others: impl Into<ProcessSet>) -> usize {
        self.core.reset_between(process, &others.into())
    }

    /// Forgets all current connections between a process and others, as a firewall does: nothing
    /// passes on them any more, and no side gets an error before [`env::SILENCE_MAX`]. Returns the
    /// number of connections.
    pub fn forget(&self, process: ProcessId, others: impl Into<ProcessSet>) -> usize {
        self.core.forget_between(process, &others.into())
    }

    /// Lifts all rules, even those of [`RuleGuard::keep`].
    pub fn heal(&self) {
        {
            let mut chain = self.core.fabric.chain.lock();
            chain.0.clear();
            self.core.fabric.rules.store(0, Ordering::Relaxed);
        }
        self.core.retry_blocked();
    }
}

impl fmt::Debug for Fabric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Fabric")
    }
}
