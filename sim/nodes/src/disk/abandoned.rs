//! Completes the disk calls that a process abandons, for example at a timeout.
//!
//! In production, a call runs on a blocking thread, which nothing can cancel.

use std::{
    future::Future,
    pin::Pin,
    task::{Context, Poll, ready},
};

use env::BoxFuture;

use super::Disk;
use crate::simulation::Simulation;

impl Disk {
    /// Returns a future for `call`, which runs to its end once it has been polled.
    pub(crate) fn uncancellable<T: 'static>(&self, call: impl Future<Output = T> + Send + 'static) -> BoxFuture<'_, T> {
        Box::pin(Uncancellable { disk: self, call: Some(Box::pin(call)), has_begun: false })
    }
}

struct Uncancellable<'a, T: 'static> {
    disk: &'a Disk,
    /// `None` once it has completed.
    call: Option<BoxFuture<'static, T>>,
    has_begun: bool,
}

impl<T> Future for Uncancellable<'_, T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        self.has_begun = true;
        let result = ready!(self.call.as_mut().expect("a completed future is not polled").as_mut().poll(context));
        self.call = None;
        Poll::Ready(result)
    }
}

impl<T> Drop for Uncancellable<'_, T> {
    fn drop(&mut self) {
        if let Some(call) = self.call.take().filter(|_| self.has_begun && self.disk.incarnation.is_alive()) {
            Simulation { core: self.disk.core.clone() }.spawn(async { drop(call.await) });
        }
    }
}
