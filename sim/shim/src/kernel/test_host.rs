//! The machine on which a team's own test runs: its user, the times of its files, and the limits that it has met.
//!
//! Such a machine shows the files of the real host, some of them through overlays. The disk model knows none of those.

use super::user::Owner;

/// The files outside the disk that can have a time of their own. They are those with an inode in `outside`.
const FILES: usize = (1 << 16) + 2;

const SECOND_NS: u64 = 1_000_000_000;
const DAY_NS: u64 = 24 * 3600 * SECOND_NS;

/// Files that are newer than the date get a time within this span before it.
const SPAN_NS: u64 = 60 * SECOND_NS;

/// The number of real nanoseconds that become one of that span, which then covers 19 years.
const COMPRESSION: u64 = 10_000_000;

/// A set of ports, with one bit for each.
type Ports = [u64; 1024];

/// The state of that machine. Zeroes mean that the run has none.
#[repr(C)]
pub struct TestHost {
    /// The number of the machine, and one.
    host: u32,
    has_user: bool,
    /// Whether its overlays write to a real disk, which gives the inodes of removed files to new ones.
    pub(crate) reuses_inodes: bool,
    user: Owner,
    dates: Dates,
    /// The errors that its calls have returned because of the isolation, with one bit for each.
    errors: u128,
    connected: Ports,
    listened: Ports,
    /// The time at which the run last changed a file in an overlay, by the inode that programs see.
    modified: [u64; FILES],
}

/// Moves the times of real files before the date at which the clocks begin, and keeps their order. Build tools compare
/// these times with those of the files that they write.
#[repr(C)]
#[derive(Clone, Copy, Default)]
pub struct Dates {
    /// Zero if the times stay as they are.
    date_ns: u64,
    shift_ns: u64,
}

impl Dates {
    /// `newest_ns` is the time of the project's newest source file. All files move by whole days, until that one fits.
    pub fn new(date_ns: u64, newest_ns: u64) -> Self {
        Self { date_ns, shift_ns: (newest_ns + SPAN_NS).saturating_sub(date_ns).next_multiple_of(DAY_NS) }
    }

    /// Returns the time that programs see for a real one.
    pub fn shown_ns(self, real_ns: u64) -> u64 {
        let Some(limit_ns) = self.date_ns.checked_sub(SPAN_NS) else { return real_ns };
        let ns = real_ns.saturating_sub(self.shift_ns).max(1);
        ns.min(limit_ns) + (ns.saturating_sub(limit_ns) / COMPRESSION).min(SPAN_NS - 1)
    }
}

impl TestHost {
    /// Names the machine. With a `user`, the files of the real caller belong to that one, and overlays keep times.
    pub fn begin(&mut self, host: u32, dates: Dates, user: Option<Owner>) {
        (self.host, self.dates) = (host + 1, dates);
        (self.has_user, self.user) = (user.is_some(), user.unwrap_or_default());
    }

    /// Says whether the overlays write to a real disk.
    #[doc(hidden)]
    pub fn set_reuses_inodes(&mut self, reuses_inodes: bool) {
        self.reuses_inodes = reuses_inodes;
    }

    pub(crate) fn is(&self, host: u32) -> bool {
        self.host == host + 1
    }

    /// The user of a machine that shows the surroundings of a shell.
    pub(crate) fn user(&self, host: u32) -> Option<Owner> {
        (self.is(host) && self.has_user).then_some(self.user)
    }

    /// The dates of a machine that moves the times of its files.
    pub(crate) fn dates(&self, host: u32) -> Option<Dates> {
        (self.is(host) && self.dates.date_ns != 0).then_some(self.dates)
    }

    /// The time of a file in an overlay. It is zero until the run changes the file.
    pub(crate) fn modified_ns(&mut self, inode: u64) -> Option<&mut u64> {
        self.modified.get_mut(inode as usize)
    }

    pub(crate) fn note_error(&mut self, host: u32, number: u32) {
        self.errors |= u128::from(self.is(host)) << number;
    }

    pub(crate) fn note_port(&mut self, host: u32, port: u16, listens: bool) {
        let bit = u64::from(self.is(host)) << (port % 64);
        (if listens { &mut self.listened } else { &mut self.connected })[usize::from(port / 64)] |= bit;
    }

    /// The numbers of the errors that the isolation may have caused.
    pub fn errors(&self) -> impl Iterator<Item = i32> {
        (0..128).filter(|number| self.errors >> number & 1 != 0)
    }

    /// The ports to which its programs have connected, and on which none of them has listened.
    pub fn foreign_ports(&self) -> impl Iterator<Item = u16> {
        let words = self.connected.iter().zip(&self.listened).map(|(connected, listened)| connected & !listened);
        let words = words.enumerate().filter(|(_, word)| *word != 0);
        words
            .flat_map(|(at, word)| (0..64).filter(move |bit| word >> bit & 1 != 0).map(move |bit| at as u16 * 64 + bit))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_keep_their_order_and_lie_before_the_date() {
        let date_ns = 20_000 * DAY_NS;
        let real = [date_ns - 9 * DAY_NS, date_ns - 1, date_ns + SECOND_NS, date_ns + 400 * DAY_NS];
        for newest_ns in real {
            let shown = real.map(|ns| Dates::new(date_ns, newest_ns).shown_ns(ns));
            assert!(shown.is_sorted_by(|one, next| one < next) && shown[3] < date_ns, "{shown:?}");
        }
        assert_eq!(Dates::new(date_ns, real[0]).shown_ns(real[0]), real[0]);
        assert_eq!(Dates::default().shown_ns(real[3]), real[3]);
    }
}
