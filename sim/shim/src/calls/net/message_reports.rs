//! Reports network traffic between machines to the harness, while a plan step is waiting for such a message.

use crate::{
    kernel::{net::address::host_of, pace::MESSAGE, record::Kind},
    prelude::*,
};

/// Whether the calling program sent a network message or received it.
#[derive(Clone, Copy)]
pub enum Direction {
    Sent,
    Received,
}

/// Reports that the current call sent data to, or received data from, the machine with the address `peer_ip`. The
/// harness then runs at the end of the call.
///
/// This applies only while the harness watches this machine's messages, for a plan step that waits for one. Traffic
/// within the machine is never reported.
pub fn report_message(task: &mut Task, direction: Direction, peer_ip: u128) {
    let pace = &task.kernel.pace;
    let host = task.kernel.schedule.host();
    if !pace.watches_messages || pace.watched_hosts >> host & 1 == 0 {
        return;
    }
    let Some(peer) = host_of(peer_ip, host).filter(|peer| *peer != host) else { return };

    let arrow = match direction {
        Direction::Sent => b'>',
        Direction::Received => b'<',
    };
    let peer_digits = [peer / 100, peer / 10 % 10, peer % 10].map(|digit| b'0' + digit as u8);
    record::push_without_mmap_check(task, Kind::Note, record::NO_FIELDS, &[MESSAGE.as_bytes(), &[arrow], &peer_digits]);
    task.kernel.pace.has_news = true;
}
