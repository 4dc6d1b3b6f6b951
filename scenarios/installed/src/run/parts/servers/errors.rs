//! The exits that a fault explains: after an error of the disk, after a failed call, and by a watchdog.
//!
//! Such a program starts again, and must then work and have all its data like any other.

use harness::plan::Nanos;
use machine::cluster::HostId;
use serde::{Deserialize, Serialize};

use super::{Around, STOP_MAX, Servers, ends::EFFECT};
use crate::{
    facts::excuse::{Cause, Excused},
    run::parts::calls,
};

/// An abort within this time after a failed call is the program's answer to it.
const AT_ONCE: Nanos = Nanos::millis(1);

/// The way in which a program has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Manner {
    /// It has printed a message, and exited.
    Clean,
    /// It has panicked, aborted, or exited without a word.
    Crash,
}

/// A clean exit during a long hold. Only a control can show whether a watchdog has caused it.
#[derive(Clone, Serialize, Deserialize)]
pub struct Stall {
    /// The position of the hold.
    pub hold: usize,
    /// The positions of the steps that had an effect up to the hold.
    pub earlier: Vec<usize>,
    /// Whether the thread was still held.
    pub is_held: bool,
    /// The part of the fingerprint that tells this exit from others.
    pub site: String,
}

impl Servers {
    /// Excuses an exit or a crash if an error can have caused it. `words` is its reason from the log.
    pub(super) fn excuse_error(&self, around: &mut Around<'_, '_>, node: usize, manner: Manner, words: &str) {
        if let Some(cause) = self.error(around, node, manner, words) {
            around.core.excuse(cause, &[node]);
        }
    }

    /// The error that can have caused an exit or a crash whose reason in the log is `words`.
    pub(super) fn error(
        &self,
        around: &mut Around<'_, '_>,
        node: usize,
        manner: Manner,
        words: &str,
    ) -> Option<Cause<'static>> {
        if self.is_of_disk(around, node, words) {
            return Some(Cause::DiskError);
        }
        let core = &mut *around.core;
        let failed_ns =
            core.cluster.failed_call_ns(node as HostId).filter(|at_ns| *at_ns >= self.all[node].started_ns)?;
        // A program may abort at once with a message, or log the error and then panic with other words. Any other crash
        // is a bug in its handling.
        let is_chosen = manner == Manner::Clean || core.now_ns() - failed_ns <= AT_ONCE.0;
        let has_message = is_chosen && around.logs.has_printed_since(node, failed_ns);
        let gives_up = (has_message || around.logs.has_named_error(node, failed_ns)) && !calls::is_accident(words);
        let is_effect = gives_up && core.now_ns() - failed_ns <= EFFECT.0;
        (is_effect || calls::is_named(core, node, words)).then_some(Cause::FailedCall(Excused::Ends))
    }

    /// Whether a fault of the disk can have caused an exit or a crash. A call must have failed since the start. After
    /// the fault is healed, the program must exit at once, or name the error.
    fn is_of_disk(&self, Around { core, faults, .. }: &mut Around<'_, '_>, node: usize, words: &str) -> bool {
        let started_ns = self.all[node].started_ns;
        let Some(error_ns) = core.cluster.disk_error_ns(node as HostId).filter(|at_ns| *at_ns >= started_ns) else {
            return false;
        };
        let lower = words.to_lowercase();
        let is_named = ["no space left", "input/output error", "i/o error"].iter().any(|error| lower.contains(error));
        let passed_ns = core.now_ns() - error_ns;
        faults.is_disk_full(node) || passed_ns <= EFFECT.0 || is_named && passed_ns <= STOP_MAX.0
    }

    /// Excuses a clean exit during a long hold if it is known as that of a watchdog. Otherwise notes it for a control.
    pub(super) fn excuse_watchdog(&mut self, around: &mut Around<'_, '_>, node: usize, site: &str) {
        let Some((hold, time_ns)) = around.faults.long_hold(around.core, node) else { return };
        if !around.logs.has_printed_since(node, time_ns.start) {
            return;
        }
        if self.watchdogs.iter().any(|known| known == site) {
            around.core.excuse(Cause::Watchdog, &[node]);
        } else if !around.core.recorder.has_violation() {
            let earlier = around.core.effective_until(u64::MAX).take_while(|position| *position != hold).collect();
            let is_held = time_ns.contains(&around.core.now_ns());
            self.stall = Some(Stall { hold, earlier, is_held, site: site.to_owned() });
        }
    }

    /// Lets programs exit at these sites during a long hold.
    pub fn allow_watchdogs(&mut self, sites: &[String]) {
        self.watchdogs = sites.to_vec();
    }

    /// The exit during a long hold that has failed the run.
    pub fn stall(&self) -> Option<&Stall> {
        self.stall.as_ref()
    }
}
