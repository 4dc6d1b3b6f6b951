//! The network as a process sees it: listening and connecting.

use std::{
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use super::{Arrival, Attempt, Backlog, Broken, Connection, Delivery, Listening};
use crate::{
    event_queue::QueuedEvent,
    lock::Mutex,
    process::{Incarnation, ProcessId},
    simulation::Core,
};

/// The network as a process sees it.
#[derive(Clone)]
pub struct Net {
    pub(crate) core: Arc<Core>,
    pub(crate) incarnation: Arc<Incarnation>,
}

impl Net {
    /// Listens at an address.
    pub fn listen(&self, address: &str) -> Result<Listener, Broken> {
        if !self.incarnation.is_alive() {
            return Err(Broken::Reset);
        }
        let mut state = self.core.fabric.state.lock();
        if state.listening.get(address).is_some_and(|listening| listening.incarnation.is_alive()) {
            return Err(Broken::AddressInUse);
        }
        let address: Arc<str> = address.into();
        let backlog: Arc<Mutex<Backlog>> = Arc::default();
        state
            .listening
            .insert(address.clone(), Listening { incarnation: self.incarnation.clone(), backlog: backlog.clone() });
        state.last_listeners.insert(address.clone(), self.incarnation.process);
        Ok(Listener { net: self.clone(), address, backlog })
    }

    /// Connects to the process that listens at the address. This takes a round trip, and waits
    /// while the link is cut.
    pub async fn connect(&self, address: &str, delivery: Delivery) -> Result<Connection, Broken> {
        if !self.incarnation.is_alive() {
            std::future::pending::<()>().await;
        }
        let attempt = {
            let mut state = self.core.fabric.state.lock();
            let connection = state.next_connection;
            state.next_connection += 1;
            Arc::new(Attempt {
                connection,
                from: self.incarnation.clone(),
                to: state.last_listeners.get(address).copied(),
                address: address.into(),
                delivery,
                answer: Mutex::default(),
            })
        };
        let delay_ns = self.core.delay_ns(Some(self.incarnation.process), attempt.to);
        self.core
            .queue
            .push(self.core.queue.now_ns() + delay_ns, QueuedEvent::Arrival(Arrival::Request(attempt.clone())));
        self.incarnation.traffic.count_request();
        Answered { attempt }.await.inspect_err(|_| self.incarnation.traffic.count_wait())
    }
}

impl Core {
    pub(crate) fn is_listening(&self, process: ProcessId) -> bool {
        self.fabric.state.lock().listening.values().any(|listening| listening.incarnation.process == process)
    }

    /// Whether a process has listened at some address, and listens at none now.
    pub(crate) fn has_stopped_listening(&self, process: ProcessId) -> bool {
        let has_listened = self.fabric.state.lock().last_listeners.values().any(|listener| *listener == process);
        has_listened && !self.is_listening(process)
    }
}

struct Answered {
    attempt: Arc<Attempt>,
}

impl Future for Answered {
    type Output = Result<Connection, Broken>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let mut slot = self.attempt.answer.lock();
        match slot.0.take() {
            Some(answer) => Poll::Ready(answer),
            None => {
                slot.1 = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }
}

/// Accepts connections at one address. Dropping it stops listening.
pub struct Listener {
    net: Net,
    address: Arc<str>,
    backlog: Arc<Mutex<Backlog>>,
}

impl Listener {
    /// The address.
    pub fn address(&self) -> &Arc<str> {
        &self.address
    }

    /// The next connection.
    pub async fn accept(&mut self) -> Connection {
        std::future::poll_fn(|context| {
            let mut backlog = self.backlog.lock();
            match backlog.waiting.pop_front() {
                Some(connection) if self.net.incarnation.is_alive() => Poll::Ready(connection),
                _ => {
                    backlog.acceptor = Some(context.waker().clone());
                    Poll::Pending
                }
            }
        })
        .await
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if self.net.incarnation.is_alive() {
            let gone = {
                let mut state = self.net.core.fabric.state.lock();
                let ours =
                    state.listening.get(&self.address).is_some_and(|other| Arc::ptr_eq(&other.backlog, &self.backlog));
                if ours { state.listening.remove(&self.address) } else { None }
            };
            drop(gone);
        }
    }
}
