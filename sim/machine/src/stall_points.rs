//! Finds a process's *stall points*: the instructions before which its threads can be stalled to expose races.
//!
//! Stall points lie in the executable and in its own libraries. The distribution's libraries are left out, because a
//! lock function in one of them would be a single stall point for all of its callers.
//!
//! Each file is decoded once per run, when the shim first asks for the stall points of a process that maps it. The shim
//! then chooses among them, and sets the breakpoints.

mod instructions;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    ops::Range,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use functions::bodies::{self, Source};
use serde::{Deserialize, Serialize};

use crate::{
    breakpoints::is_code_under_test,
    crash::{self, InspectedProcess},
    isolate,
    kernel::{
        random::Random,
        stall_points::{Kind, MAPPINGS_MAX, Mapping, Mappings, StallPoint, StallPointTable},
        trace::mix,
    },
};

/// The approximate amount of code that is decoded per file. In a larger file, the seed chooses functions that add up to
/// about this size, which bounds the time for decoding.
const DECODED_BYTES: usize = 1 << 20;

/// Multithreaded programs that only build or launch tests, so their threads are not stalled between instructions to
/// look for races.
const BUILD_TOOLS: [&str; 8] = ["cargo", "cargo-nextest", "rustc", "go", "ctest", "cmake", "make", "git"];

/// The directories with Python's standard and third-party modules. Threads are not stalled in the native modules there,
/// because they are not part of the user's project.
const PYTHON_PACKAGE_DIRS: [&str; 3] = ["lib-dynload", "site-packages", "dist-packages"];

/// Decodes the code files of a run's processes to find the instructions before which threads can stall. It adds them to
/// the table that it shares with the shim, and remembers which part of that table belongs to which file.
#[derive(Default)]
pub struct StallPointFinder {
    /// The files that were decoded so far, in the order of their entries in the table.
    files: Vec<IndexedFile>,
    /// Stall points to leave out of the table, because an earlier run showed that they touch no shared memory.
    pub excluded: PrivateStallPoints,
    /// The Rust crates in which threads stall, in a file that has any of them.
    pub crates: Vec<String>,
}

/// The instructions that accessed only thread-private memory in a run that recorded their accesses. They are unlikely
/// to be part of a race, so threads need not stall there. It maps each file's path to the sorted offsets of those
/// instructions.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PrivateStallPoints(BTreeMap<String, Vec<u32>>);

impl PrivateStallPoints {
    /// Whether it lists no stall point in any file.
    pub fn is_empty(&self) -> bool {
        self.0.values().all(Vec::is_empty)
    }
}

/// A code file whose stall points (the instructions before which threads can stall) were added to the table that the
/// shim reads.
struct IndexedFile {
    /// Identifies this version of the file: its device, inode, size, and the nanoseconds of its ctime.
    key: [u64; 4],
    /// The file's path on its machine.
    path: PathBuf,
    file: File,
    /// The table indices of its stall points.
    points: Range<usize>,
    /// The table indices of its `pause` instructions, which directly follow its stall points.
    pauses: Range<usize>,
    /// If the file contains CPython, the position of the interpreter's runtime state, relative to the file's code.
    python_state: Option<Range<usize>>,
}

/// The instructions in a code file before which threads can stall, before they are added to the table that the shim
/// reads.
#[derive(Default)]
struct DecodedFile {
    /// The stall points, sorted by offset.
    points: Vec<StallPoint>,
    /// The `pause` instructions, which mark spin loops, sorted by offset.
    pauses: Vec<StallPoint>,
    /// If the file contains CPython, the position of the interpreter's runtime state, relative to the file's code.
    python_state: Option<Range<usize>>,
}

impl StallPointFinder {
    /// Tells the shim before which instructions the threads of process `pid` can stall. It adds these stall points for
    /// any new files to `table`, and writes the process's mappings there, each with the range of points that lie in it.
    /// In a large file, `seed` chooses the functions that are decoded.
    pub fn handle_request(&mut self, table: &mut StallPointTable, pid: u32, seed: u64) {
        let mut response = Mappings::NONE;
        let (program, code_mappings) =
            InspectedProcess::open(pid).map(|process| (process.program, process.mappings)).unwrap_or_default();
        for code in code_mappings.iter().filter(|code| code.is_private && can_stall_in(&code.path, &program)) {
            let Some(file) = self.index_file(table, code, seed) else { continue };
            let start = code.addresses.start as usize;
            let end = code.addresses.end as usize;
            let mapped_offsets = code.offset..code.offset + (end - start) as u64;
            let points = indices_within(table, &file.points, &mapped_offsets);
            let pauses = indices_within(table, &file.pauses, &mapped_offsets);
            if (points.is_empty() && pauses.is_empty()) || response.count >= MAPPINGS_MAX {
                continue;
            }

            let mapping = Mapping {
                addresses: [start, end],
                offset: code.offset as usize,
                point_range: [points.start, points.end],
                pause_range: [pauses.start, pauses.end],
            };
            response.entries[response.count] = mapping;
            response.count += 1;
            if let Some(state) = &file.python_state {
                response.python_runtime = [state.start, state.end].map(|offset| start + offset - code.offset as usize);
            }
        }
        table.response = response;
    }

    /// Returns the file that contains the stall point at `index` in `table`, and the point's function and source line.
    /// Returns `None` if there is no such point, or if the file cannot be read.
    pub fn source(&self, table: &StallPointTable, index: usize) -> Option<(&Path, Source)> {
        let file = self.files.iter().find(|file| file.points.contains(&index))?;
        let offset = table.points[index].offset as usize;
        let source = isolate::with_mapped_file(&file.file, |contents| bodies::source(contents, offset)).ok()?;
        Some((&file.path, source))
    }

    /// Converts `indices` into `table`, which are valid only in this run, to paths and offsets that other runs can use.
    pub fn offsets_by_file(&self, table: &StallPointTable, indices: &BTreeSet<usize>) -> PrivateStallPoints {
        let path_and_offsets = |file: &IndexedFile| {
            let offsets = indices.range(file.points.clone()).map(|index| table.points[*index].offset).collect();
            (file.path.to_string_lossy().into_owned(), offsets)
        };
        PrivateStallPoints(self.files.iter().map(path_and_offsets).collect())
    }

    /// Returns the entry for a mapped file. If the file is new, this first decodes it and appends its stall points to
    /// `table`. Returns `None` if the file cannot be read, or if its points do not fit in the table.
    fn index_file(
        &mut self,
        table: &mut StallPointTable,
        code: &crash::CodeMapping,
        seed: u64,
    ) -> Option<&IndexedFile> {
        let file = File::open(&code.real_path).ok()?;
        let metadata = file.metadata().ok()?;
        let key = [metadata.dev(), metadata.ino(), metadata.size(), metadata.ctime_nsec() as u64];
        if let Some(position) = self.files.iter().position(|known| known.key == key) {
            return self.files.get(position);
        }

        let decode = |contents: &[u8]| {
            if is_python(&code.path) { decode_python(contents) } else { decode_native(contents, seed, &self.crates) }
        };
        let DecodedFile { mut points, pauses, python_state } = isolate::with_mapped_file(&file, decode).ok()?;
        if let Some(excluded) = self.excluded.0.get(&*code.path.to_string_lossy()) {
            points.retain(|point| excluded.binary_search(&point.offset).is_err());
        }

        let points_start = self.files.last().map_or(0, |last| last.pauses.end);
        let pauses_start = points_start + points.len();
        let end = pauses_start + pauses.len();
        table.points.get_mut(points_start..end)?.copy_from_slice(&[points, pauses].concat());
        self.files.push(IndexedFile {
            key,
            path: code.path.clone(),
            file,
            points: points_start..pauses_start,
            pauses: pauses_start..end,
            python_state,
        });
        self.files.last()
    }
}

/// Narrows a range of `indices` into `table`, whose entries are sorted by file offset, to the entries within `offsets`.
fn indices_within(table: &StallPointTable, indices: &Range<usize>, offsets: &Range<u64>) -> Range<usize> {
    let entries = &table.points[indices.clone()];
    let first_from = |offset: u64| indices.start + entries.partition_point(|entry| u64::from(entry.offset) < offset);
    first_from(offsets.start)..first_from(offsets.end)
}

/// Whether the file's name is that of a Python executable or of `libpython`.
fn is_python(file: &Path) -> bool {
    let Some(name) = file.file_name() else { return false };
    ["python", "libpython"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix))
}

/// Whether threads may stall in the code of `file`, when the executable `program` maps it.
///
/// In Python, that applies to the interpreter and to the project's own native modules. In other programs, it applies to
/// the code of the system under test, unless the program is a build tool.
fn can_stall_in(file: &Path, program: &Path) -> bool {
    if is_python(program) {
        let is_installed_module = file.iter().any(|component| PYTHON_PACKAGE_DIRS.iter().any(|dir| component == *dir));
        // The executable is `PREFIX/bin/python`, and the libraries that came with it are in `PREFIX/lib`.
        let is_bundled_library = program.ancestors().nth(2).is_some_and(|prefix| file.starts_with(prefix.join("lib")));
        return is_python(file) || (!is_installed_module && !is_bundled_library && is_code_under_test(file, file));
    }
    is_code_under_test(file, program) && !BUILD_TOOLS.iter().any(|tool| program.ends_with(Path::new("bin").join(tool)))
}

/// Finds the instructions before which threads can stall in a compiled program or library. If it has more than
/// [`DECODED_BYTES`] of code, `seed` chooses the functions. `pause` instructions are collected from all functions,
/// including those of the standard library.
fn decode_native(contents: &[u8], seed: u64, crates: &[String]) -> DecodedFile {
    let bodies = bodies::of_crates(contents, crates);
    let code_bytes: usize = bodies.ranges.iter().map(Range::len).sum();
    let is_chosen = |body: &Range<usize>| {
        let mut random = Random::new(mix(seed, body.len() as u64));
        random.below(code_bytes as u64) < DECODED_BYTES as u64
    };
    let chosen = bodies.ranges.iter().filter(|body| is_chosen(body) && u32::try_from(body.end).is_ok());
    DecodedFile {
        points: instructions::find_stall_points(contents, chosen.cloned(), bodies.is_go),
        pauses: instructions::find_pauses(contents, bodies.ranges.iter().chain(&bodies.library)),
        python_state: None,
    }
}

/// Finds the instructions before which threads can stall in CPython. They all lie in the function that interprets
/// bytecode. Finds none if the file does not contain that function.
fn decode_python(contents: &[u8]) -> DecodedFile {
    let Some([eval_loop, state]) = bodies::of_python(contents) else { return DecodedFile::default() };
    let mut points = instructions::find_stall_points(contents, [eval_loop].into_iter(), false);
    for point in &mut points {
        point.kind = Kind::Interpreter;
    }
    DecodedFile { points, pauses: Vec::new(), python_state: Some(state) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn python_stalls_only_in_the_interpreter_and_the_projects_own_modules() {
        let can_stall = |file: &str| can_stall_in(Path::new(file), Path::new("/opt/conda/bin/python3.12"));
        assert!(can_stall("/opt/conda/bin/python3.12"));
        assert!(can_stall("/opt/conda/lib/libpython3.12.so"));
        assert!(can_stall("/shop/fast.so"));
        assert!(!can_stall("/opt/conda/lib/libssl.so.3"));
        assert!(!can_stall("/shop/.venv/lib/python3.12/site-packages/numpy/core.so"));
    }
}
