//! Tells the harness about the messages between hosts, while a step waits for one.

use crate::{
    kernel::{net::address::host_of, pace::MESSAGE, record::Kind},
    prelude::*,
};

/// The direction of a message.
#[derive(Clone, Copy)]
pub enum Way {
    Sent,
    Received,
}

/// The running call has sent bytes to an address, or has received some from it.
pub fn note(task: &mut Task, way: Way, ip: u128) {
    let (pace, host) = (&task.kernel.pace, task.kernel.schedule.host());
    if !pace.watches_messages || pace.watched_hosts >> host & 1 == 0 {
        return;
    }
    let Some(peer) = host_of(ip, host).filter(|peer| *peer != host) else { return };
    let sign = match way {
        Way::Sent => b'>',
        Way::Received => b'<',
    };
    let digits = [peer / 100, peer / 10 % 10, peer % 10].map(|digit| b'0' + digit as u8);
    record::push_as_is(task, Kind::Note, [0; 3], &[MESSAGE.as_bytes(), &[sign], &digits]);
    task.kernel.pace.has_news = true;
}
