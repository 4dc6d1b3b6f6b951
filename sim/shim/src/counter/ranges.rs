//! Tracks which of a process's memory is executable, and whether the program can change the code in it.
//!
//! Only code in these ranges is copied. The CPU single-steps any other address in place, so a jump to unmapped memory
//! faults as it should, and code on an executable stack still works.

use core::ops::Range;

use super::list::List;

/// The most executable ranges in a process. Linux allows fewer mappings than this by default.
const RANGES_MAX: usize = 1 << 16;

/// Says who can change the code in a range of memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum CodeKind {
    /// Only the shim, which announces its changes. This is the ordinary code of programs and libraries.
    Fixed = 0,
    /// The program too, so the copy must check the original each time that it runs.
    Generated,
}

/// A range of executable memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CodeRange {
    pub start: usize,
    pub end: usize,
    pub kind: CodeKind,
}

/// The executable ranges of a process, sorted by address. There are none when it is zeroed.
pub struct CodeRanges<const CAPACITY: usize = RANGES_MAX>(List<CodeRange, CAPACITY>);

impl<const CAPACITY: usize> CodeRanges<CAPACITY> {
    /// Returns the executable range that contains `address`.
    pub fn find(&self, address: usize) -> Option<CodeRange> {
        self.0.get(self.first_ending_after(address)).copied().filter(|range| range.start <= address)
    }

    /// Marks memory as not executable. Returns whether any of it was.
    pub fn remove(&mut self, Range { start, end }: Range<usize>) -> bool {
        let mut was_executable = false;
        loop {
            let index = self.first_ending_after(start);
            let Some(&old) = self.0.get(index).filter(|old| old.start < end && start < end) else {
                return was_executable;
            };
            was_executable = true;
            self.0.remove(index);
            self.add(old.start..start, old.kind);
            self.add(end..old.end, old.kind);
        }
    }

    /// Marks memory as executable that currently is not. Neighbours of the same kind are merged, because an instruction
    /// can span their boundary.
    pub fn add(&mut self, Range { start, mut end }: Range<usize>, kind: CodeKind) {
        if start >= end {
            return;
        }
        let index = self.first_ending_after(start);
        if let Some(next) = self.0.get(index).filter(|next| next.start == end && next.kind == kind) {
            end = next.end;
            self.0.remove(index);
        }
        if let Some(previous) = self.0[..index].last_mut().filter(|range| range.end == start && range.kind == kind) {
            previous.end = end;
        } else if self.0.room() > 0 {
            self.0.insert(index, CodeRange { start, end, kind });
        }
    }

    fn first_ending_after(&self, address: usize) -> usize {
        self.0.partition_point(|range| range.end <= address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::random::Random;

    #[test]
    fn ranges_agree_with_a_table_of_all_addresses() {
        let mut ranges = CodeRanges::<32>(List::new(CodeRange { start: 0, end: 0, kind: CodeKind::Fixed }));
        let mut table = [None; 32];
        let mut random = Random::new(1);
        for _ in 0..2000 {
            let start = random.below(24) as usize;
            let range = start..start + random.below(9) as usize;
            let kind = [None, Some(CodeKind::Fixed), Some(CodeKind::Generated)][random.below(3) as usize];
            assert_eq!(ranges.remove(range.clone()), table[range.clone()].iter().any(Option::is_some));
            if let Some(kind) = kind {
                ranges.add(range.clone(), kind);
            }
            table[range].fill(kind);
            assert_eq!(core::array::from_fn(|address| ranges.find(address).map(|range| range.kind)), table);
            assert_eq!(ranges.0.len(), table.chunk_by(|a, b| a == b).filter(|run| run[0].is_some()).count());
        }
    }
}
