//! The power losses of a run, which an explanation of a failure repeats with other choices.

use harness::survival::{OtherLosses, PowerLoss};
use spin::Mutex;

use super::{CrashKeep, DiskCell};

/// The power losses of a run.
#[derive(Default)]
pub(crate) struct Losses {
    /// Other choices than those of the plan.
    wanted: Option<OtherLosses>,
    happened: Mutex<Vec<PowerLoss>>,
}

impl Losses {
    pub(crate) fn new(wanted: Option<OtherLosses>) -> Self {
        Self { wanted, happened: Mutex::default() }
    }

    /// A machine loses power. The caller has ended its process.
    pub(crate) fn lose(&self, process: &str, disk: &DiskCell, keep: CrashKeep, now_ns: u64) {
        let Some(wanted) = &self.wanted else { return disk.crash(keep, None, None, now_ns) };
        let mut happened = self.happened.lock();
        let mut loss = PowerLoss { process: process.to_owned(), time_ns: now_ns, ..PowerLoss::default() };
        disk.crash(keep, wanted.get(&(happened.len() as u32)), Some(&mut loss), now_ns);
        happened.push(loss);
    }

    pub(crate) fn take(&self) -> Vec<PowerLoss> {
        std::mem::take(&mut self.happened.lock())
    }
}
