//! Chooses the functions of a file that get a breakpoint: those that a pattern matches, and those that are counted.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    path::{Path, PathBuf},
    sync::OnceLock,
};

use functions::{Description, Function, Owner, Role};
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    isolate,
    kernel::breakpoints::{Goroutine, Point},
    scan,
};

/// Programs that only run the code of others, or that start servers. Digits and dots may follow these names.
const TOOLS: &str = "sh ash dash bash busybox python pypy perl ruby node java beam.smp tini dumb-init gosu su-exec \
                     env sleep cat tee tail grep sed mawk gawk find tar ls cp mv rm mkdir chmod chown touch id seq \
                     date dirname basename readlink uname cut tr head sort mktemp sync ln getent \
                     hostname wc xargs nproc expr";

/// The directories of the libraries that all programs of a distribution share, and the libraries of the C runtime.
const SHARED: [&str; 6] =
    ["/lib", "/lib64", "/usr/lib", "/usr/lib64", "/lib/x86_64-linux-gnu", "/usr/lib/x86_64-linux-gnu"];
const RUNTIME: [&str; 7] = ["ld-", "libc.", "libm.", "libpthread.", "libgcc_s.", "libstdc++.", "libvoidstar."];

/// Instructions that the shim replaces or answers, so that no single step can pass them: `syscall` and `int3`.
const UNFIT: [&[u8]; 2] = [b"\x0f\x05", b"\xcc"];

/// The patterns of a run, and the files that its programs have mapped.
#[derive(Default)]
pub struct Lister {
    /// One for each watch.
    pub patterns: Vec<String>,
    /// If entries are counted: the patterns of further files in which they are.
    pub further: Option<Vec<String>>,
    pub files: Vec<CodeFile>,
    /// The file of each point, by position, its name, its address and its owner.
    pub points: Vec<(usize, String, u64, Owner)>,
    /// The patterns that match a function, with one bit for each.
    pub matched: u64,
    /// For some patterns: how calls pass by their functions.
    pub detours: BTreeMap<usize, String>,
}

/// A program or a library that a process has mapped.
#[non_exhaustive]
pub struct CodeFile {
    /// Its path on its host, without links.
    pub path: PathBuf,
    /// Whether it is code of the system under test, and no tool, interpreter or library of the distribution.
    pub is_counted: bool,
    file: File,
    hash: OnceLock<u64>,
}

impl CodeFile {
    /// Its length. Images may have different files at one path.
    pub fn bytes(&self) -> u64 {
        self.file.metadata().map_or(0, |file| file.len())
    }

    /// The last part of its path.
    pub fn name(&self) -> String {
        self.path.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// Whether it is the loader, or a library of the runtime of C or C++.
    pub fn is_runtime(&self) -> bool {
        is_runtime(&self.name()) || self.path.starts_with(crate::SYSTEM)
    }

    /// The functions that can have a breakpoint, with their sources, and the inlined ones.
    pub fn describe(&self) -> Description {
        let describe = |bytes: &[u8]| {
            let mut description = functions::describe(bytes);
            keep_fit(&mut description.functions, bytes);
            description
        };
        isolate::with_open_contents(&self.file, describe).unwrap_or_default()
    }

    /// The name by which steps know a function. One without a symbol has its address and a hash of the file, as in
    /// `server+0x1a40@5c1f09e2`, because another build may have another function there.
    pub fn name_of(&self, function: &Function) -> String {
        function.names.first().cloned().unwrap_or_else(|| {
            let hash = self.hash.get_or_init(|| isolate::with_open_contents(&self.file, xxh3_64).unwrap_or_default());
            format!("{}+{:#x}@{:08x}", self.name(), function.address, *hash as u32)
        })
    }
}

impl Lister {
    /// The points of a file that a program maps. Both paths are links in `/proc`.
    pub fn add(&mut self, program: &Path, link: &Path) -> Vec<Point> {
        let (Ok(file), Ok(path), Ok(program)) = (File::open(link), link.read_link(), program.read_link()) else {
            return Vec::new();
        };
        let mut file = CodeFile { is_counted: false, path, file, hash: OnceLock::new() };
        let is_named = |further: &[String]| further.iter().any(|pattern| functions::matches(pattern, &file.name()));
        file.is_counted = self.further.as_ref().is_some_and(|it| is_named(it) || is_of_system(&file.path, &program));
        let is_wanted = file.is_counted || !self.patterns.is_empty();
        let points = is_wanted.then(|| isolate::with_open_contents(&file.file, |bytes| self.points(&file, bytes)).ok());
        self.files.push(file);
        points.flatten().unwrap_or_default()
    }

    fn points(&mut self, file: &CodeFile, bytes: &[u8]) -> Vec<Point> {
        let (mut all, mut functions) = (Vec::new(), functions::entries(bytes));
        keep_fit(&mut functions, bytes);
        functions.sort_by_key(|function| function.offset);
        let selected: Vec<_> = self.patterns.iter().map(|pattern| functions::select(pattern, &functions)).collect();
        for (watch, pattern) in self.patterns.iter().enumerate() {
            self.detours.extend(functions::detour(pattern, &functions).map(|detour| (watch, detour)));
        }
        for (position, function) in functions.iter().enumerate() {
            let (mut point, name) = (Point::default(), file.name_of(function));
            let mut shown = name.as_str();
            for (watch, pattern) in self.patterns.iter().enumerate() {
                let is_address = || function.names.is_empty() && functions::matches(pattern, &name);
                if let Some(known) = selected[watch][position].or_else(|| is_address().then_some(&name)) {
                    (point.watches, shown) = (point.watches | 1 << watch, known);
                }
            }
            point.is_counted = file.is_counted && function.owner != Owner::Runtime && function.role != Role::Wrapper;
            if point.watches == 0 && !point.is_counted {
                continue;
            }
            (point.offset, point.byte) = (function.offset as u32, bytes[function.offset]);
            self.matched |= point.watches;
            if let Some(check) = function.stack_check {
                point.goroutine = if check.is_in_register { Goroutine::Register } else { Goroutine::Local };
                point.frame = check.frame;
            }
            self.points.push((self.files.len(), shown.to_owned(), function.address, function.owner));
            all.push(point);
        }
        all
    }
}

/// Removes the functions of a file whose first instruction the shim needs for itself.
fn keep_fit(functions: &mut Vec<Function>, bytes: &[u8]) {
    let changed: BTreeSet<u32> = scan::changes(bytes).into_iter().map(|(offset, _)| offset).collect();
    functions.retain(|function| {
        let is_unchanged = u32::try_from(function.offset).is_ok_and(|offset| !changed.contains(&offset));
        is_unchanged && !UNFIT.iter().any(|unfit| bytes[function.offset..].starts_with(unfit))
    });
}

/// Whether a file that this program maps is code of the system under test.
pub fn is_of_system(file: &Path, program: &Path) -> bool {
    let name = |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let stem = name(program).trim_end_matches(|c: char| c.is_ascii_digit() || c == '.').to_owned();
    let is_shared = file.parent().is_some_and(|folder| SHARED.iter().any(|shared| folder == Path::new(shared)));
    // People call their own servers `node` or `sync`, too.
    let is_installed = program.parent().is_some_and(|folder| ["bin", "sbin", ""].contains(&&name(folder)[..]));
    let is_tool = is_installed && TOOLS.split_whitespace().any(|tool| tool == stem);
    !is_tool && !is_shared && !is_runtime(&name(file)) && !file.starts_with(crate::SYSTEM)
}

/// Whether a file with this name is the loader, or a library of the runtime of C or C++.
pub fn is_runtime(name: &str) -> bool {
    RUNTIME.iter().any(|prefix| name.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tools_and_the_libraries_of_the_distribution_are_not_of_the_system() {
        let is = |file: &str, program: &str| is_of_system(Path::new(file), Path::new(program));
        assert!(is("/usr/bin/etcd", "/usr/bin/etcd") && is("/usr/lib/postgresql/15/lib/plpgsql.so", "/bin/postgres"));
        assert!(!is("/usr/lib/x86_64-linux-gnu/libssl.so.3", "/bin/postgres") && !is("/opt/libc.so.6", "/opt/db"));
        assert!(!is("/usr/bin/python3.11", "/usr/bin/python3.11") && !is("/jdk/lib/libjvm.so", "/jdk/bin/java"));
        assert!(is("/here/node", "/here/node") && !is("/usr/bin/node", "/usr/bin/node") && !is("/tini", "/tini"));
    }
}
