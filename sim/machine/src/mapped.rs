//! Tells the shim which pages of a large mapped file have data, so that it need not compare the holes.
//!
//! `lseek` gives the same answer on all hosts. `mincore` would need no descriptor, but misses pages that are in swap.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    ops::Range,
    os::unix::fs::MetadataExt as _,
    path::Path,
};

use rustix::fs::{SeekFrom, seek};

use crate::kernel::pages::Pages;

const PAGE_BYTES: u64 = 4096;

/// The most files that stay open. The other descriptors of the harness are for sockets.
const OPEN_MAX: usize = 256;

/// The files of which programs have made large writable mappings.
#[derive(Default)]
pub struct MappedFiles {
    open: BTreeMap<u64, Mapped>,
    /// The inodes of files for which the shim gets all pages. That never ends, because their history is unknown.
    whole: BTreeSet<u64>,
}

struct Mapped {
    file: File,
    /// The ranges of pages that have had data: the start of each, by its end. A page that becomes a hole again stays
    /// here, because the shim's copy has its bytes.
    extents: BTreeMap<u64, u64>,
}

impl MappedFiles {
    /// A program maps a file. The path leads to its descriptor.
    pub fn add(&mut self, inode: u64, path: &Path) {
        self.close_removed();
        if self.open.len() < OPEN_MAX
            && !self.open.contains_key(&inode)
            && !self.whole.contains(&inode)
            && let Ok(file) = File::open(path)
        {
            self.open.insert(inode, Mapped { file, extents: BTreeMap::new() });
        }
    }

    /// Closes the files that have no name any more, because they would keep their space.
    pub fn close_removed(&mut self) {
        let is_removed = |_: &u64, mapped: &mut Mapped| mapped.file.metadata().is_ok_and(|file| file.nlink() == 0);
        self.whole.extend(self.open.extract_if(.., is_removed).map(|(inode, _)| inode));
    }

    /// Answers the question of the shim.
    pub fn answer(&mut self, question: &mut Pages) {
        let range = question.range[0]..question.range[1];
        if let Some(mapped) = self.open.get_mut(&question.inode) {
            question.answer(mapped.data(range));
        } else {
            self.whole.insert(question.inode);
            question.answer(range);
        }
    }
}

impl Mapped {
    /// The pages of a range that have or had data.
    fn data(&mut self, Range { start, end }: Range<u64>) -> impl Iterator<Item = u64> {
        let mut at = start;
        while let Some(extent) = next_extent(&self.file, at).filter(|extent| extent.start < end) {
            at = extent.end;
            self.add(extent);
        }
        self.extents.range(start + 1..).flat_map(move |(to, from)| start.max(*from)..end.min(*to))
    }

    /// Joins an extent with those that it overlaps or touches.
    fn add(&mut self, Range { mut start, mut end }: Range<u64>) {
        while let Some((&other_end, &other_start)) = self.extents.range(start..).next().filter(|(_, it)| **it <= end) {
            self.extents.remove(&other_end);
            (start, end) = (start.min(other_start), end.max(other_end));
        }
        self.extents.insert(end, start);
    }
}

/// The first pages in a row that have data, from a page on.
fn next_extent(file: &File, page: u64) -> Option<Range<u64>> {
    let data = seek(file, SeekFrom::Data(page * PAGE_BYTES)).ok()?;
    let hole = seek(file, SeekFrom::Hole(data)).ok()?;
    Some(data / PAGE_BYTES..hole.div_ceil(PAGE_BYTES))
}
