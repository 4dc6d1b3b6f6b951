//! Disk faults: writes and syncs that fail, and syncs that are slow.
//!
//! The harness puts the faults into the [`Settings`](super::Settings). Before each write or sync on a simulated disk,
//! the shim asks this module whether one of them applies.

use super::Kernel;

/// The maximum number of disk faults that can be configured at a time.
pub const FAULTS: usize = 8;

/// The effect that a disk fault has on a call.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// A write fails with `EIO`.
    WriteFails = 1,
    /// A write fails with `ENOSPC`.
    DiskIsFull,
    /// A sync fails with `EIO`. As on Linux, the data that could not be written is dropped, and the next sync succeeds
    /// without it.
    SyncFails,
    /// A sync succeeds, but takes a long time.
    SyncStalls,
}

/// A kind of call that a disk fault can affect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Affected {
    /// A call that writes to a file.
    Write,
    /// A call that syncs a file or a directory.
    Sync,
}

impl Effect {
    /// Returns the kind of call that this effect applies to.
    pub const fn affects(self) -> Affected {
        match self {
            Self::WriteFails | Self::DiskIsFull => Affected::Write,
            Self::SyncFails | Self::SyncStalls => Affected::Sync,
        }
    }
}

/// A disk fault. From `from_ns` on, it lets `skip` matching calls succeed, and then affects the next `count`.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Fault {
    /// The effect on each affected call.
    pub effect: Effect,
    /// The simulated time at which the fault begins.
    pub from_ns: u64,
    /// The number of matching calls that still pass before the first one is affected.
    pub skip: u64,
    /// The number of calls that the fault still has to affect.
    pub count: u64,
}

impl Fault {
    /// Returns whether the fault has begun and is not used up. It may still have calls to skip.
    fn is_active(&self, now_ns: u64) -> bool {
        self.from_ns <= now_ns && self.count > 0
    }
}

impl Kernel {
    /// Returns whether a fault with this effect would affect the next matching call on the running thread's machine.
    /// Unlike [`Kernel::disk_fault`], this leaves the fault's counters unchanged.
    pub fn has_disk_fault(&self, effect: Effect) -> bool {
        let now_ns = self.schedule.now_ns;
        let host = self.schedule.host();
        let is_due = |fault: Fault| fault.effect == effect && fault.is_active(now_ns) && fault.skip == 0;
        let mut faults = self.settings.faults.iter().zip(self.fault_hosts);
        faults.any(|(fault, fault_host)| fault_host == host && fault.is_some_and(is_due))
    }

    /// Counts the running thread's write or sync against the first active fault for that kind of call on its machine.
    /// Returns the effect that the caller must apply, or `None` if there is no such fault or the fault skips this call.
    pub fn disk_fault(&mut self, call: Affected) -> Option<Effect> {
        self.matching_disk_fault(|effect| effect.affects() == call)
    }

    /// Counts the running thread's call against the first active disk fault on its machine whose effect satisfies
    /// `can_apply`. Returns the effect that the caller must apply, or `None` if there is no such fault or the fault
    /// skips this call.
    pub(crate) fn matching_disk_fault(&mut self, can_apply: impl Fn(Effect) -> bool) -> Option<Effect> {
        let now_ns = self.schedule.now_ns;
        let host = self.schedule.host();
        for (fault, fault_host) in self.settings.faults.iter_mut().zip(self.fault_hosts) {
            let Some(fault) = fault else { continue };
            if fault_host != host || !can_apply(fault.effect) || !fault.is_active(now_ns) {
                continue;
            }
            if fault.skip > 0 {
                fault.skip -= 1;
                return None;
            }
            fault.count -= 1;
            return Some(fault.effect);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::Settings;

    #[test]
    fn a_fault_skips_calls_and_then_affects_the_next_ones() {
        let mut settings = Settings::default();
        settings.faults[0] = Some(Fault { effect: Effect::SyncFails, from_ns: 0, skip: 2, count: 1 });
        let mut kernel = Box::new(Kernel::EMPTY);
        kernel.configure(settings, 10);
        assert_eq!(kernel.disk_fault(Affected::Write), None);
        let syncs: Vec<_> = (0..4).map(|_| kernel.disk_fault(Affected::Sync)).collect();
        assert_eq!(syncs, [None, None, Some(Effect::SyncFails), None]);
    }

    #[test]
    fn a_fault_has_no_effect_before_its_start_time() {
        let mut settings = Settings::default();
        settings.faults[3] = Some(Fault { effect: Effect::DiskIsFull, from_ns: u64::MAX, skip: 0, count: 1 });
        let mut kernel = Box::new(Kernel::EMPTY);
        kernel.configure(settings, 10);
        assert_eq!(kernel.disk_fault(Affected::Write), None);
        kernel.schedule.now_ns = u64::MAX;
        assert_eq!(kernel.disk_fault(Affected::Write), Some(Effect::DiskIsFull));
    }
}
