//! The inodes of pipes, sockets and files in memory.
//!
//! The real ones come from one counter of the whole computer. So programs get numbers in the order in which they first
//! meet them.

/// The places of the table. Only used pages take memory. When half of them are used, all files get new numbers.
const PLACES: usize = 1 << 22;

/// The first number, which no file with a name has.
const FIRST: u64 = 100_000_000;

#[repr(C)]
#[derive(Clone, Copy)]
struct Known {
    real: u64,
    number: u32,
    /// The place is free unless this is the round of the table, and one.
    round: u32,
}

/// The pipes and sockets that programs have met. Zeroes mean that there are none.
#[repr(C)]
pub struct Nameless {
    count: u32,
    round: u32,
    all: [Known; PLACES],
}

impl Nameless {
    /// The inode that programs see. `kind` is the type in the mode of the file: each may have a counter of its own.
    pub fn inode(&mut self, real: u64, kind: u32) -> u64 {
        let real = real ^ u64::from(kind) << 48;
        let mut place = real as usize % PLACES;
        while self.all[place].round == self.round + 1 && self.all[place].real != real {
            place = (place + 1) % PLACES;
        }
        if self.all[place].round != self.round + 1 {
            self.all[place] = Known { real, number: self.count, round: self.round + 1 };
            self.count += 1;
            self.round += u32::from((self.count as usize).is_multiple_of(PLACES / 2));
        }
        FIRST + u64::from(self.all[place].number)
    }

    /// Forgets all, because the machine starts again.
    pub fn clear(&mut self) {
        (self.count, self.round) = (0, self.round + 1);
    }
}
