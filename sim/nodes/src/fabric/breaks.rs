//! Closes and breaks connections.
//!
//! A connection ends when one side closes it, when either process exits, or when a fault breaks it. A firewall can also
//! *forget* a connection. Nothing then passes over it, and neither side gets an error until its keepalives detect this,
//! after [`SILENCE_MAX`]. A forgotten connection stays dead after all faults end, but a new connection works
//! immediately.

use std::sync::Arc;

use env::SILENCE_MAX;

use super::{Arrival, Broken, Pipe, ProcessSet};
use crate::{
    event::ConnectionChange,
    event_queue::QueuedEvent,
    process::{Incarnation, ProcessId},
    simulation::Core,
};

/// The bytes that Linux accepts for a new connection. Further ones wait in the sender's memory.
const SOCKET_BUFFER_BYTES: usize = 64 << 10;

impl Core {
    /// Tells the sender of this pipe that this side has dropped both halves of the connection.
    pub(crate) fn close(&self, input: &Arc<Pipe>) {
        input.state.lock().recv_end = Some(Broken::Closed);
        let delay_ns = self.delay_ns(Some(input.to.process), Some(input.from.process));
        self.queue.push(self.queue.now_ns() + delay_ns, QueuedEvent::Arrival(Arrival::Closed(input.clone())));
    }

    /// Breaks a connection. This side knows it at once, the other side after the delay of the link.
    pub(super) fn break_both(&self, out: &Arc<Pipe>, input: &Arc<Pipe>) {
        out.end_sending(Broken::Reset);
        input.end_receiving(Broken::Reset);
        self.send_reset(input, out, Broken::Reset);
    }

    /// Sends a reset to the process that sends through `out`. It arrives after all packets in
    /// flight to that process.
    fn send_reset(&self, out: &Arc<Pipe>, input: &Arc<Pipe>, ending: Broken) {
        let delay_ns = self.delay_ns(Some(out.to.process), Some(out.from.process));
        let due_ns = (self.queue.now_ns() + delay_ns).max(input.state.lock().last_due_ns);
        self.queue.push(due_ns, QueuedEvent::Arrival(Arrival::Reset(out.clone(), input.clone(), ending)));
    }

    /// Removes the listeners of an incarnation that ended, and ends its connections.
    ///
    /// Linux closes the sockets of a dead process normally, unless they have unread data. That depends on timing which
    /// the simulator lacks, so it draws either ending.
    pub(crate) fn reset_all_of(&self, ended: &Incarnation) {
        let is_ours = |incarnation: &Incarnation| std::ptr::eq(incarnation, ended);
        let (connections, gone) = {
            let mut state = self.fabric.state.lock();
            let mut gone = Vec::new();
            state.listening.retain(|_, listening| {
                let stays = !is_ours(&listening.incarnation);
                if !stays {
                    gone.push(listening.backlog.clone());
                }
                stays
            });
            (state.open_connections(), gone)
        };
        drop(gone);
        for (there, here) in connections {
            let (ours, theirs) = if is_ours(&there.from) { (there, here) } else { (here, there) };
            if !is_ours(&ours.from) {
                continue;
            }
            // The peer sends through `theirs`. Packets that this side could not send are lost.
            let mut stream = self.fabric.seed.split("ending").split(ours.connection).stream();
            let mut state = ours.state.lock();
            state.stalled.clear();
            state.loses_rest = state.queued_bytes > SOCKET_BUFFER_BYTES && stream.ratio(1, 2);
            drop(state);
            if theirs.from.is_alive() && !Pipe::has_ended(&theirs, &ours) {
                let is_clean = !ended.has_lost_power() && stream.ratio(1, 2);
                self.send_reset(&theirs, &ours, if is_clean { Broken::Closed } else { Broken::Reset });
            }
        }
    }

    /// Resets the connections between a process and others. Returns the number of connections.
    pub(super) fn reset_between(&self, process: ProcessId, others: &ProcessSet) -> usize {
        let connections = self.fabric.state.lock().open_connections();
        let mut count = 0;
        for (there, here) in connections {
            let (one, other) = (there.from.process, there.to.process);
            if !(one == process && others.is(other) || other == process && others.is(one)) {
                continue;
            }
            // A side that is dead, or that knows the end in both directions, gets no reset.
            let is_open =
                |out: &Pipe, input: &Pipe| out.from.is_alive() && !out.is_forgotten() && !Pipe::has_ended(out, input);
            let (tells_one, tells_other) = (is_open(&there, &here), is_open(&here, &there));
            if tells_one {
                self.send_reset(&there, &here, Broken::Reset);
            }
            if tells_other {
                self.send_reset(&here, &there, Broken::Reset);
            }
            count += usize::from(tells_one || tells_other);
        }
        count
    }

    /// Forgets the connections between a process and others. Returns the number of connections.
    pub(super) fn forget_between(&self, process: ProcessId, others: &ProcessSet) -> usize {
        let connections = self.fabric.state.lock().open_connections();
        let due_ns = self.queue.now_ns() + SILENCE_MAX.as_nanos() as u64;
        let mut count = 0;
        for (there, here) in connections {
            let (one, other) = (there.from.process, there.to.process);
            let is_between = one == process && others.is(other) || other == process && others.is(one);
            let is_open = [(&there, &here), (&here, &there)]
                .into_iter()
                .any(|(out, input)| out.from.is_alive() && !Pipe::has_ended(out, input));
            if !is_between || !is_open || there.is_forgotten() {
                continue;
            }
            there.state.lock().is_forgotten = true;
            here.state.lock().is_forgotten = true;
            for (out, input) in [(&there, &here), (&here, &there)] {
                self.queue.push(due_ns, QueuedEvent::Arrival(Arrival::Silence(Arc::clone(out), Arc::clone(input))));
            }
            count += 1;
        }
        count
    }

    /// The keepalives of the process that sends through `out` have found a connection dead.
    pub(super) fn end_silence(&self, out: &Pipe, input: &Pipe) {
        if out.from.is_alive() && !Pipe::has_ended(out, input) {
            out.end_sending(Broken::Reset);
            input.end_receiving(Broken::Reset);
            self.connection_step(out, ConnectionChange::Reset);
        }
    }
}
