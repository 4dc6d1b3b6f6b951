//! The machine on which `reenact test` runs a user's own test: its user, its file times, and the errors that its
//! isolation from the host may have caused.
//!
//! Unlike other machines, it shows the host's files as the user sees them, and lets the test change some of them
//! through overlays. The disk model knows nothing about these files, so their times are tracked here.

use super::{bits::set_bits, outside::SYNTHETIC_INODES_MAX, user::Owner};
use crate::abi::SECOND_NS;

/// The size of the table of modification times for files in overlays. It is indexed by the synthetic inode numbers from
/// [`Outside`](super::outside::Outside), which start at 2.
const OVERLAY_INODES: usize = SYNTHETIC_INODES_MAX + 2;

/// The number of nanoseconds in a day.
const DAY_NS: u64 = 24 * 3600 * SECOND_NS;

/// The window just before the simulated start date into which file times are squeezed if they would otherwise be too
/// recent, or in the future.
const SQUEEZE_WINDOW_NS: u64 = 60 * SECOND_NS;

/// The factor by which file times are compressed to fit into [`SQUEEZE_WINDOW_NS`]. The window then covers 19 years.
const SQUEEZE_FACTOR: u64 = 10_000_000;

/// A set of port numbers, with one bit for each of the 65,536 ports.
type PortSet = [u64; 1024];

/// The state of the simulated machine that runs a user's own test. When zeroed, the run has no such machine.
#[repr(C)]
pub struct TestHost {
    /// The index of the test's machine plus one, or zero if there is none.
    host_plus_one: u32,
    /// Whether the machine recreates the user's shell environment. `user` is valid only if it does.
    has_user: bool,
    /// Whether the machine's overlays are stored on a real disk, which reuses the inodes of removed files. The shim
    /// must then forget a removed file's synthetic inode number.
    pub(crate) reuses_inodes: bool,
    /// The user and group that are shown as the owner of the real user's files.
    user: Owner,
    time_mapping: FileTimeMapping,
    /// A bit mask of the errno values that the test's calls returned and that its isolation may have caused.
    isolation_errors: u128,
    /// The ports that the test's programs tried to connect to.
    connected_ports: PortSet,
    /// The ports that the test's programs listened on.
    listening_ports: PortSet,
    /// For each synthetic inode, the simulated wall-clock time at which the run last modified that file in an overlay,
    /// or zero.
    overlay_modified_ns: [u64; OVERLAY_INODES],
}

/// Maps the real times of host files to times before the date at which the simulated clocks start, preserving their
/// order. Build tools compare these times with those of the files that they write. The default changes nothing.
#[repr(C)]
#[derive(Clone, Copy, Default)]
pub struct FileTimeMapping {
    /// The wall-clock time at which the test starts, or zero if file times stay as they are.
    date_ns: u64,
    /// The amount by which all file times are moved back. It is a whole number of days.
    shift_ns: u64,
}

impl FileTimeMapping {
    /// Returns a mapping that moves all times back by as many whole days as it takes to put `newest_ns` at least a
    /// minute before `date_ns`. `newest_ns` is the time of the project's newest source file.
    pub fn new(date_ns: u64, newest_ns: u64) -> Self {
        let excess_ns = (newest_ns + SQUEEZE_WINDOW_NS).saturating_sub(date_ns);
        Self { date_ns, shift_ns: excess_ns.next_multiple_of(DAY_NS) }
    }

    /// Returns the time that programs see for a file with the real time `real_ns`. Times that are still too recent
    /// after the shift are squeezed into the last minute before the date.
    pub fn shown_ns(self, real_ns: u64) -> u64 {
        let Some(window_start_ns) = self.date_ns.checked_sub(SQUEEZE_WINDOW_NS) else { return real_ns };
        let shifted_ns = real_ns.saturating_sub(self.shift_ns).max(1);
        if shifted_ns <= window_start_ns {
            return shifted_ns;
        }
        let squeezed_ns = (shifted_ns - window_start_ns) / SQUEEZE_FACTOR;
        window_start_ns + squeezed_ns.min(SQUEEZE_WINDOW_NS - 1)
    }
}

impl TestHost {
    /// Makes `host` the machine that runs the test.
    ///
    /// `user` is given if the machine recreates the user's shell environment. The real user's files then appear to
    /// belong to `user`, and the shim tracks the modification times of files in overlays.
    pub fn configure(&mut self, host: u32, time_mapping: FileTimeMapping, user: Option<Owner>) {
        self.host_plus_one = host + 1;
        self.time_mapping = time_mapping;
        self.has_user = user.is_some();
        self.user = user.unwrap_or_default();
    }

    /// Sets whether the overlays are stored on a real disk, which reuses the inodes of removed files.
    pub fn set_reuses_inodes(&mut self, reuses_inodes: bool) {
        self.reuses_inodes = reuses_inodes;
    }

    /// Returns whether the simulated machine `host` is the one that runs the user's test.
    pub(crate) fn runs_test(&self, host: u32) -> bool {
        self.host_plus_one == host + 1
    }

    /// Returns the test's user and group, if the machine `host` runs the test and recreates the user's shell
    /// environment.
    pub(crate) fn user(&self, host: u32) -> Option<Owner> {
        (self.runs_test(host) && self.has_user).then_some(self.user)
    }

    /// Returns the mapping that moves the times of host files before the simulated start date. Returns `None` if the
    /// machine `host` does not run the test, or if file times stay as they are.
    pub(crate) fn time_mapping(&self, host: u32) -> Option<FileTimeMapping> {
        (self.runs_test(host) && self.time_mapping.date_ns != 0).then_some(self.time_mapping)
    }

    /// Returns the simulated modification time of the overlay file with this synthetic inode. It is zero until the run
    /// changes the file. Returns `None` if the file has no synthetic inode number, because they ran out.
    pub(crate) fn overlay_modified_ns(&mut self, inode: u64) -> Option<&mut u64> {
        self.overlay_modified_ns.get_mut(inode as usize)
    }

    /// Records that a call failed with an errno that the test's isolation from the host may have caused, such as
    /// `EROFS`. Does nothing unless the machine `host` runs the test.
    pub(crate) fn note_isolation_error(&mut self, host: u32, errno: u32) {
        if self.runs_test(host) {
            self.isolation_errors |= 1 << errno;
        }
    }

    /// Records for [`Self::foreign_ports`] that a program listens on a port or, if `listens` is false, connects to one.
    /// Does nothing unless the machine `host` runs the test.
    pub(crate) fn note_port(&mut self, host: u32, port: u16, listens: bool) {
        if self.runs_test(host) {
            let ports = if listens { &mut self.listening_ports } else { &mut self.connected_ports };
            ports[usize::from(port / 64)] |= 1 << (port % 64);
        }
    }

    /// Returns the errno values that the test's calls returned and that its isolation from the host may have caused.
    pub fn isolation_errors(&self) -> impl Iterator<Item = i32> {
        (0..u128::BITS as i32).filter(|errno| self.isolation_errors >> errno & 1 != 0)
    }

    /// Returns the ports that the test tried to connect to, but never listened on. They suggest that the test expects a
    /// server that it did not start itself.
    pub fn foreign_ports(&self) -> impl Iterator<Item = u16> {
        let words = self.connected_ports.iter().zip(&self.listening_ports).enumerate();
        words.flat_map(|(word, (connected, listening))| {
            set_bits(connected & !listening).map(move |bit| (word * 64 + bit) as u16)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_times_keep_their_order_and_precede_the_date() {
        let date_ns = 20_000 * DAY_NS;
        let real = [date_ns - 9 * DAY_NS, date_ns - 1, date_ns + SECOND_NS, date_ns + 400 * DAY_NS];
        for newest_ns in real {
            let shown = real.map(|ns| FileTimeMapping::new(date_ns, newest_ns).shown_ns(ns));
            assert!(shown.is_sorted_by(|one, next| one < next) && shown[3] < date_ns, "{shown:?}");
        }
        assert_eq!(FileTimeMapping::new(date_ns, real[0]).shown_ns(real[0]), real[0]);
        assert_eq!(FileTimeMapping::default().shown_ns(real[3]), real[3]);
    }
}
