//! The things that the model keeps because the real ones depend on the computer: inodes, and limits.
//!
//! Inodes depend on the file system and on the order of installation. So programs get numbers in the order in
//! which they first meet the files.

use super::{process::PROCESSES, test_host::TestHost};
use crate::abi::RLIM_NLIMITS;

/// The places of the table of inodes. Only used pages take memory.
const PLACES: usize = 1 << 17;

/// The folder of the real kernel's `/proc`. The `/proc` of a machine is a folder that the harness makes.
pub const REAL_PROC: &str = "/machine/proc";

/// The folder in which programs find added libraries.
pub const LIBRARIES: &str = "/usr/lib";

/// The folder that has them.
pub const ADDED_LIBRARIES: &str = "/machine/made/lib";

/// The limits, and the files that are not on the simulated disk. Zeroes mean that programs have met none.
#[repr(C)]
pub struct Outside {
    /// The device number of [`REAL_PROC`].
    pub proc: u64,
    /// The device number of the file system with `/etc`, `/proc` and `/sys`.
    pub made: u64,
    /// The real inode of the file that is standard error.
    pub errors: u64,
    /// The soft and hard limits of each process, by position.
    pub(crate) limits: [[[usize; 2]; RLIM_NLIMITS]; PROCESSES],
    /// For a host whose programs see the times of the real files: that host, the real time at which its run began,
    /// and the simulated time that the files get which have changed since then.
    real_times: [u64; 3],
    /// The machine of a team's own test.
    pub test: TestHost,
    count: u64,
    /// The device, the real inode, and the number that programs see.
    inodes: [[u64; 3]; PLACES],
}

impl Outside {
    /// Lets the programs of a host see when the real files were modified, as build tools need it. A file that changes
    /// from the real time `began_ns` on has the time `changed_ns`.
    pub fn show_real_times(&mut self, host: u32, began_ns: u64, changed_ns: u64) {
        self.real_times = [host.into(), began_ns, changed_ns];
    }

    /// The time that a host sees for a real file, if it sees real times.
    pub(crate) fn modified_ns(&self, host: u32, real_ns: u64) -> Option<u64> {
        let [shown_to, began_ns, changed_ns] = self.real_times;
        let old_ns = || self.test.dates(host).unwrap_or_default().shown_ns(real_ns);
        (began_ns != 0 && shown_to == u64::from(host)).then(|| if real_ns < began_ns { old_ns() } else { changed_ns })
    }

    /// The inode that programs see. When the table is half full, further files show their real ones.
    pub fn inode(&mut self, device: u64, real: u64) -> u64 {
        let place = self.place(device, real);
        if self.inodes[place][2] == 0 {
            if self.count as usize >= PLACES / 2 {
                return real | 1 << 62;
            }
            self.count += 1;
            self.inodes[place] = [device, real, self.count + 1];
        }
        self.inodes[place][2]
    }

    /// Gives the next file with this real inode a new number.
    pub(crate) fn forget_inode(&mut self, device: u64, real: u64) {
        const NO_DEVICE: u64 = u64::MAX;
        // A used place stays used, because the search for other files may pass it.
        let place = self.place(device, real);
        self.inodes[place][0] = NO_DEVICE;
    }

    /// The place of a file in the table of inodes, or the free one that it would get.
    fn place(&self, device: u64, real: u64) -> usize {
        let mut place = (super::trace::mix(device, real) >> 8) as usize % PLACES;
        loop {
            let [known_device, known, number] = self.inodes[place];
            if number == 0 || (known_device, known) == (device, real) {
                return place;
            }
            place = (place + 1) % PLACES;
        }
    }
}
