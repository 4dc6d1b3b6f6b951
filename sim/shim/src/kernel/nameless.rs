//! The inodes and the owners of pipes, sockets and files in memory.
//!
//! The real ones come from one counter of the whole computer. So programs get numbers in the order in which they first
//! meet them.

use super::user::Owner;

/// The places of the table. Only used pages take memory. When half of them are used, all files get new numbers, and
/// belong to root.
const PLACES: usize = 1 << 22;

/// The first number, which no file with a name has.
const FIRST: u64 = 100_000_000;

#[repr(C)]
#[derive(Clone, Copy)]
struct Known {
    real: u64,
    /// The number that programs see, and one. Zero until a program asks for it.
    number: u32,
    /// The place is free unless this is the round of the table, and one.
    round: u32,
    owner: Owner,
}

/// The pipes and sockets that programs have met. Zeroes mean that there are none.
#[repr(C)]
pub struct Nameless {
    /// The files that have got a place.
    count: u32,
    /// The numbers that programs have got.
    numbers: u32,
    round: u32,
    all: [Known; PLACES],
}

impl Nameless {
    /// The inode that programs see. `kind` is the type in the mode of the file: each may have a counter of its own.
    pub fn inode(&mut self, real: u64, kind: u32) -> u64 {
        let place = self.add(real, kind);
        if self.all[place].number == 0 {
            self.numbers += 1;
            self.all[place].number = self.numbers;
        }
        FIRST + u64::from(self.all[place].number - 1)
    }

    /// The owner of a file.
    pub(crate) fn owner(&self, real: u64, kind: u32) -> Owner {
        self.find(key(real, kind)).map_or([0; 2], |place| self.all[place].owner)
    }

    /// Gives a file to an owner.
    pub(crate) fn give(&mut self, real: u64, kind: u32, owner: Owner) {
        let place = self.add(real, kind);
        self.all[place].owner = owner;
    }

    /// Gives the next file with this real inode a new number.
    pub(crate) fn forget(&mut self, real: u64, kind: u32) {
        if let Ok(place) = self.find(key(real, kind)) {
            self.all[place].number = 0;
        }
    }

    /// The place of a file, or the free one that it would get.
    fn find(&self, key: u64) -> Result<usize, usize> {
        let mut place = key as usize % PLACES;
        while self.all[place].round == self.round + 1 {
            if self.all[place].real == key {
                return Ok(place);
            }
            place = (place + 1) % PLACES;
        }
        Err(place)
    }

    fn add(&mut self, real: u64, kind: u32) -> usize {
        self.find(key(real, kind)).unwrap_or_else(|place| {
            self.all[place] = Known { real: key(real, kind), number: 0, round: self.round + 1, owner: [0; 2] };
            self.count += 1;
            self.round += u32::from((self.count as usize).is_multiple_of(PLACES / 2));
            place
        })
    }

    /// Forgets all, because the machine starts again.
    pub fn clear(&mut self) {
        (self.count, self.numbers, self.round) = (0, 0, self.round + 1);
    }
}

fn key(real: u64, kind: u32) -> u64 {
    real ^ u64::from(kind) << 48
}
