//! Finds the instructions in front of which the threads of a process can stall.
//!
//! They lie in the program and in its own libraries. Those of the distribution are left out, because a lock in there
//! would be one place for all its callers.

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
    breakpoints::is_of_system,
    crash, isolate,
    kernel::{
        places::{Kind, MAPPINGS, Mapping, Mappings, Place, Places},
        random::Random,
        trace::mix,
    },
};

/// In a larger file, the seed chooses functions with about so many bytes. That bounds the time for decoding them.
const DECODED_BYTES: usize = 1 << 20;

/// Programs with threads that only build or start tests.
const RUNNERS: [&str; 8] = ["cargo", "cargo-nextest", "rustc", "go", "ctest", "cmake", "make", "git"];

/// The directories of Python's modules that are not the project's own.
const OF_PYTHON: [&str; 3] = ["lib-dynload", "site-packages", "dist-packages"];

/// The files whose places a run has needed so far.
#[derive(Default)]
pub struct Finder {
    files: Vec<Found>,
    pub left_out: PrivatePlaces,
}

/// The places that have used only private memory in a recording run: for each file, their offsets in order.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PrivatePlaces(BTreeMap<String, Vec<u32>>);

impl PrivatePlaces {
    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.values().all(Vec::is_empty)
    }
}

struct Found {
    /// The device, the inode, the size and the time of its last change.
    key: [u64; 4],
    path: PathBuf,
    file: File,
    /// The ranges of its places and of its instructions `pause` in the table.
    places: Range<usize>,
    pauses: Range<usize>,
    /// See [`bodies::of_python`].
    interpreter: Option<Range<usize>>,
}

/// The fields are those of [`Found`].
#[derive(Default)]
struct Decoded {
    places: Vec<Place>,
    pauses: Vec<Place>,
    interpreter: Option<Range<usize>>,
}

impl Finder {
    /// Writes the mappings of a process into the answer of the table, and adds the places of new files.
    pub fn answer(&mut self, table: &mut Places, pid: u32, seed: u64) {
        let mut answer = Mappings::NONE;
        let (program, mappings) = crash::open(pid).map(|(program, all, _)| (program, all)).unwrap_or_default();
        for mapped in mappings.iter().filter(|it| it.is_private && has_places(&it.path, &program)) {
            let Some(found) = self.find(table, mapped, seed) else { continue };
            let (begin, end, offset) = (mapped.addresses.start as usize, mapped.addresses.end as usize, mapped.offset);
            let [places, pauses] = [&found.places, &found.pauses].map(|all| {
                let before = |at: u64| table.all[all.clone()].partition_point(|place| u64::from(place.offset) < at);
                [offset, offset + (end - begin) as u64].map(|at| all.start + before(at))
            });
            if (places[0] < places[1] || pauses[0] < pauses[1]) && answer.used < MAPPINGS {
                let mut mapping = Mapping::default();
                (mapping.addresses, mapping.offset) = ([begin, end], offset as usize);
                (mapping.places, mapping.pauses) = (places, pauses);
                (answer.all[answer.used], answer.used) = (mapping, answer.used + 1);
                if let Some(state) = &found.interpreter {
                    answer.interpreter = [state.start, state.end].map(|at| begin + at - offset as usize);
                }
            }
        }
        table.answer = answer;
    }

    /// Returns the file of a place, and its origin.
    pub fn source(&self, table: &Places, place: usize) -> Option<(&Path, Source)> {
        let found = self.files.iter().find(|found| found.places.contains(&place))?;
        let offset = table.all[place].offset as usize;
        Some((&found.path, isolate::with_open_contents(&found.file, |file| bodies::source(file, offset)).ok()?))
    }

    /// Returns the files and the offsets of some places.
    pub fn name(&self, table: &Places, places: &BTreeSet<usize>) -> PrivatePlaces {
        let offsets =
            |found: &Found| Vec::from_iter(places.range(found.places.clone()).map(|at| table.all[*at].offset));
        PrivatePlaces(
            self.files.iter().map(|found| (found.path.to_string_lossy().into_owned(), offsets(found))).collect(),
        )
    }

    fn find(&mut self, table: &mut Places, mapped: &crash::Mapping, seed: u64) -> Option<&Found> {
        let file = File::open(&mapped.real).ok()?;
        let key = file.metadata().map(|it| [it.dev(), it.ino(), it.size(), it.ctime_nsec() as u64]).ok()?;
        if let Some(known) = self.files.iter().position(|found| found.key == key) {
            return self.files.get(known);
        }
        let read = |bytes: &[u8]| if is_python(&mapped.path) { of_python(bytes) } else { of_file(bytes, seed) };
        let Decoded { mut places, pauses, interpreter } = isolate::with_open_contents(&file, read).ok()?;
        let left_out = self.left_out.0.get(&*mapped.path.to_string_lossy()).map_or(&[][..], Vec::as_slice);
        places.retain(|place| left_out.binary_search(&place.offset).is_err());
        let begin = self.files.last().map_or(0, |last| last.pauses.end);
        let (middle, end) = (begin + places.len(), begin + places.len() + pauses.len());
        table.all.get_mut(begin..end)?.copy_from_slice(&[places, pauses].concat());
        let path = mapped.path.clone();
        self.files.push(Found { key, path, file, places: begin..middle, pauses: middle..end, interpreter });
        self.files.last()
    }
}

fn is_python(file: &Path) -> bool {
    file.file_name().is_some_and(|name| ["python", "libpython"].iter().any(|it| name.to_string_lossy().starts_with(it)))
}

/// Whether a file that this program maps can have places.
fn has_places(file: &Path, program: &Path) -> bool {
    if is_python(program) {
        let is_installed = file.iter().any(|part| OF_PYTHON.iter().any(|folder| part == *folder));
        let is_beside = program.ancestors().nth(2).is_some_and(|prefix| file.starts_with(prefix.join("lib")));
        return is_python(file) || !is_installed && !is_beside && is_of_system(file, file);
    }
    is_of_system(file, program) && !RUNNERS.iter().any(|runner| program.ends_with(Path::new("bin").join(runner)))
}

fn of_file(file: &[u8], seed: u64) -> Decoded {
    let bodies = bodies::of(file);
    let bytes: usize = bodies.ranges.iter().map(Range::len).sum();
    let is_chosen =
        |body: &Range<usize>| Random::new(mix(seed, body.len() as u64)).below(bytes as u64) < DECODED_BYTES as u64;
    let chosen = bodies.ranges.iter().filter(|body| is_chosen(body) && u32::try_from(body.end).is_ok());
    let places = instructions::places(file, chosen.cloned(), bodies.is_go);
    Decoded {
        places,
        pauses: instructions::pauses(file, bodies.ranges.iter().chain(&bodies.library)),
        interpreter: None,
    }
}

fn of_python(file: &[u8]) -> Decoded {
    let Some([body, state]) = bodies::of_python(file) else { return Decoded::default() };
    let mut places = instructions::places(file, [body].into_iter(), false);
    places.iter_mut().for_each(|place| place.kind = Kind::Interpreter);
    Decoded { places, pauses: Vec::new(), interpreter: Some(state) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_python_only_the_interpreter_and_the_modules_of_the_project_have_places() {
        let has = |file: &str| has_places(Path::new(file), Path::new("/opt/conda/bin/python3.12"));
        assert!(has("/opt/conda/bin/python3.12") && has("/opt/conda/lib/libpython3.12.so") && has("/shop/fast.so"));
        assert!(!has("/opt/conda/lib/libssl.so.3") && !has("/shop/.venv/lib/python3.12/site-packages/numpy/core.so"));
    }
}
