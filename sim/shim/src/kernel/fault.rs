//! Faults of the disk: writes and syncs that fail, and syncs that take long.

use super::Kernel;

/// The most faults of one incarnation.
pub const FAULTS: usize = 8;

/// The effect of a fault.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// A write fails with `EIO`.
    WriteFails = 1,
    /// A write fails with `ENOSPC`.
    DiskIsFull,
    /// A sync fails with `EIO`. Linux forgets the bytes that it could not write, and the next sync
    /// succeeds without them.
    SyncFails,
    /// A sync takes long.
    SyncStalls,
}

/// A call that a fault can affect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Affected {
    /// A call that writes bytes.
    Write,
    /// A call that syncs a file or a directory.
    Sync,
}

impl Effect {
    /// The calls that this fault affects.
    pub const fn affects(self) -> Affected {
        match self {
            Self::WriteFails | Self::DiskIsFull => Affected::Write,
            Self::SyncFails | Self::SyncStalls => Affected::Sync,
        }
    }
}

/// A fault. It affects `count` calls, after it has let `skip` calls pass.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Fault {
    /// The effect.
    pub effect: Effect,
    /// The time at which the fault begins.
    pub from_ns: u64,
    /// The calls that it does not affect at first.
    pub skip: u64,
    /// The calls that it then affects.
    pub count: u64,
}

impl Kernel {
    /// Whether a fault with this effect affects the next call on the disk of the running thread.
    pub fn has_disk_fault(&self, effect: Effect) -> bool {
        let now_ns = self.schedule.now_ns;
        let host = self.schedule.host();
        let faults = self.settings.faults.iter().zip(self.fault_hosts).filter(|(_, affected)| *affected == host);
        let mut faults = faults.filter_map(|(fault, _)| *fault).filter(|fault| fault.effect == effect);
        faults.any(|fault| fault.from_ns <= now_ns && fault.skip == 0 && fault.count > 0)
    }

    /// Whether a fault affects this call, and how.
    pub fn disk_fault(&mut self, call: Affected) -> Option<Effect> {
        self.disk_fault_among(|effect| effect.affects() == call)
    }

    /// Whether a fault with one of some effects affects this call, and how.
    pub(crate) fn disk_fault_among(&mut self, is_possible: impl Fn(Effect) -> bool) -> Option<Effect> {
        let now_ns = self.schedule.now_ns;
        let host = self.schedule.host();
        let faults = self.settings.faults.iter_mut().zip(self.fault_hosts);
        let faults = faults.filter(|(_, affected)| *affected == host).filter_map(|(fault, _)| fault.as_mut());
        let mut current = faults.filter(|fault| is_possible(fault.effect) && fault.from_ns <= now_ns);
        let fault = current.find(|fault| fault.count > 0)?;
        if fault.skip > 0 {
            fault.skip -= 1;
            return None;
        }
        fault.count -= 1;
        Some(fault.effect)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::Settings;

    #[test]
    fn a_fault_lets_calls_pass_and_then_affects_some() {
        let mut settings = Settings::default();
        settings.faults[0] = Some(Fault { effect: Effect::SyncFails, from_ns: 0, skip: 2, count: 1 });
        let mut kernel = Box::new(Kernel::new(settings, 10));
        assert_eq!(kernel.disk_fault(Affected::Write), None);
        let syncs: Vec<_> = (0..4).map(|_| kernel.disk_fault(Affected::Sync)).collect();
        assert_eq!(syncs, [None, None, Some(Effect::SyncFails), None]);
    }

    #[test]
    fn a_fault_has_a_beginning() {
        let mut settings = Settings::default();
        settings.faults[3] = Some(Fault { effect: Effect::DiskIsFull, from_ns: u64::MAX, skip: 0, count: 1 });
        let mut kernel = Box::new(Kernel::new(settings, 10));
        assert_eq!(kernel.disk_fault(Affected::Write), None);
        kernel.schedule.now_ns = u64::MAX;
        assert_eq!(kernel.disk_fault(Affected::Write), Some(Effect::DiskIsFull));
    }
}
