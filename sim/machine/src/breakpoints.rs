//! Chooses the functions that get a breakpoint at their entry.
//!
//! A function needs one for either of two reasons: a plan step waits for a function with a matching name, or the run
//! counts how often the functions of the system under test are entered. The shim asks for the list when a process maps
//! a code file for the first time in a run, and then sets the breakpoints itself.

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

/// Shells, interpreters, init wrappers and standard utilities. These only start servers or run other people's code, so
/// they are not part of the system under test. A name may be followed by a version, as in `python3.11`.
const UTILITIES: &str = "sh ash dash bash busybox python pypy perl ruby node java beam.smp tini dumb-init gosu su-exec \
                         env sleep cat tee tail grep sed mawk gawk find tar ls cp mv rm mkdir chmod chown touch id seq \
                         date dirname basename readlink uname cut tr head sort mktemp sync ln getent \
                         hostname wc xargs nproc expr";

/// The directories with the distribution's shared libraries, which are not part of the system under test.
const DISTRIBUTION_LIBRARY_DIRS: [&str; 6] =
    ["/lib", "/lib64", "/usr/lib", "/usr/lib64", "/lib/x86_64-linux-gnu", "/usr/lib/x86_64-linux-gnu"];

/// File name prefixes of the dynamic loader, the C and C++ runtime libraries, and Antithesis's `libvoidstar`.
const RUNTIME_LIBRARY_PREFIXES: [&str; 7] =
    ["ld-", "libc.", "libm.", "libpthread.", "libgcc_s.", "libstdc++.", "libvoidstar."];

/// The encodings of `syscall` and `int3`. The shim replaces or emulates these instructions, so it cannot single-step
/// over them to continue from a breakpoint.
const UNSTEPPABLE_INSTRUCTIONS: [&[u8]; 2] = [b"\x0f\x05", b"\xcc"];

/// Chooses the function breakpoints in each code file that a run's programs map, and remembers the function that each
/// breakpoint belongs to.
#[derive(Default)]
pub struct BreakpointSelector {
    /// The function name pattern of each *watch*, which is a plan step that waits for a function to be entered.
    pub patterns: Vec<String>,
    /// Name patterns for the files in which function entries are counted, in addition to the system under test's own
    /// files. `None` if the run counts no entries at all.
    pub extra_counted_files: Option<Vec<String>>,
    /// The Rust crates whose functions are counted, in a file that has any of them.
    pub crates: Vec<String>,
    /// Every code file that was mapped so far, including those without breakpoints.
    pub files: Vec<CodeFile>,
    /// For each breakpoint, in the order of the shim's table: the index of its file in `files`, and the function's
    /// name, address and owner.
    pub points: Vec<(usize, String, u64, Owner)>,
    /// Bit `n` is set if `patterns[n]` matched at least one function.
    pub matched_watches: u64,
    /// Hints for the user, by pattern index. Each explains how calls can bypass the functions that the pattern matches,
    /// for example because of inlining, and what to wait for instead.
    pub detours: BTreeMap<usize, String>,
}

/// An executable or a shared library that a process has mapped.
pub struct CodeFile {
    /// The file's path on its machine, with symlinks resolved.
    pub path: PathBuf,
    /// Whether entries of its functions are counted. That applies to the system under test's own code, but not to
    /// utilities, interpreters or the distribution's libraries, unless the run asks for them by name.
    pub is_counted: bool,
    file: File,
    /// The hash of the contents, computed when a function without a symbol first needs a name.
    hash: OnceLock<u64>,
}

impl CodeFile {
    /// The file's size. It helps to tell apart files that have the same path in different container images.
    pub fn bytes(&self) -> u64 {
        self.file.metadata().map_or(0, |metadata| metadata.len())
    }

    /// The last component of the file's path.
    pub fn name(&self) -> String {
        file_name(&self.path)
    }

    /// Whether the file is the dynamic loader, a C or C++ runtime library, or one of the simulator's own files.
    pub fn is_runtime(&self) -> bool {
        is_runtime_library(&self.name()) || self.path.starts_with(crate::MACHINE_DIR)
    }

    /// Lists the functions that can have a breakpoint, with their source locations, and the functions that were
    /// inlined.
    pub fn describe(&self) -> Description {
        let describe = |contents: &[u8]| {
            let mut description = functions::describe(contents);
            retain_breakable(&mut description.functions, contents);
            description
        };
        isolate::with_mapped_file(&self.file, describe).unwrap_or_default()
    }

    /// Returns the name by which plan steps refer to a function in this file.
    ///
    /// A function without a symbol is named by its address and the file's hash, as in `server+0x1a40@5c1f09e2`, because
    /// another build may have a different function at that address.
    pub fn name_of(&self, function: &Function) -> String {
        if let Some(name) = function.names.first() {
            return name.clone();
        }
        let hash = self.hash.get_or_init(|| isolate::with_mapped_file(&self.file, xxh3_64).unwrap_or_default());
        format!("{}+{:#x}@{:08x}", self.name(), function.address, *hash as u32)
    }
}

impl BreakpointSelector {
    /// Registers a code file that a process is mapping, and returns its breakpoints in the order of their offsets.
    ///
    /// `program_link` is the process's `/proc/PID/exe`, and `file_link` is the file's `/proc/PID/fd/N`.
    pub fn add_file(&mut self, program_link: &Path, file_link: &Path) -> Vec<Point> {
        let (Ok(file), Ok(path), Ok(program)) =
            (File::open(file_link), file_link.read_link(), program_link.read_link())
        else {
            return Vec::new();
        };
        let is_counted = self.counts_entries_in(&path, &program);
        let code_file = CodeFile { path, is_counted, file, hash: OnceLock::new() };

        let points = if is_counted || !self.patterns.is_empty() {
            let choose = |contents: &[u8]| self.choose_points(&code_file, contents);
            isolate::with_mapped_file(&code_file.file, choose).unwrap_or_default()
        } else {
            Vec::new()
        };
        self.files.push(code_file);
        points
    }

    /// Whether the run counts function entries in `file`, which the executable `program` maps.
    fn counts_entries_in(&self, file: &Path, program: &Path) -> bool {
        let Some(extra_files) = &self.extra_counted_files else { return false };
        extra_files.iter().any(|pattern| functions::matches(pattern, &file_name(file)))
            || is_code_under_test(file, program)
    }

    /// Returns a breakpoint for each function in `file` that matches a pattern or whose entries are counted, and
    /// appends its description to `self.points`. The caller must add `file` to `self.files` next.
    fn choose_points(&mut self, file: &CodeFile, contents: &[u8]) -> Vec<Point> {
        let mut functions = if file.is_counted {
            functions::entries(contents)
        } else {
            functions::entries_for(contents, &self.patterns)
        };
        retain_breakable(&mut functions, contents);
        functions.sort_by_key(|function| function.offset);
        if functions.iter().any(|function| function.is_in_crates(&self.crates)) {
            for function in &mut functions {
                function.owner = if function.is_in_crates(&self.crates) { Owner::Program } else { Owner::Runtime };
            }
        }

        // For each pattern and each function: the name under which the pattern matches the function, if it does.
        let matched_names: Vec<_> =
            self.patterns.iter().map(|pattern| functions::select(pattern, &functions)).collect();
        for (watch, pattern) in self.patterns.iter().enumerate() {
            if let Some(detour) = functions::detour(pattern, &functions) {
                self.detours.insert(watch, detour);
            }
        }

        let mut points = Vec::new();
        for (index, function) in functions.iter().enumerate() {
            let mut point = Point::default();
            let name = file.name_of(function);
            let mut reported_name = name.as_str();
            for (watch, pattern) in self.patterns.iter().enumerate() {
                if let Some(matched_name) = matched_names[watch][index] {
                    point.watches |= 1 << watch;
                    reported_name = matched_name;
                } else if function.names.is_empty() && functions::matches(pattern, &name) {
                    // The function has no symbol, and the pattern matches the name made from its address.
                    point.watches |= 1 << watch;
                    reported_name = &name;
                }
            }
            point.is_counted = file.is_counted && function.owner != Owner::Runtime && function.role != Role::Wrapper;
            if point.watches == 0 && !point.is_counted {
                continue;
            }

            point.offset = function.offset as u32;
            point.byte = contents[function.offset];
            if let Some(check) = function.stack_check {
                point.goroutine = if check.is_in_register { Goroutine::Register } else { Goroutine::Local };
                point.frame = check.frame;
            }
            self.matched_watches |= point.watches;
            self.points.push((self.files.len(), reported_name.to_owned(), function.address, function.owner));
            points.push(point);
        }
        points
    }
}

/// Keeps only the functions that can have a breakpoint. A function cannot if the shim patches or emulates its first
/// instruction, or if its offset does not fit in 32 bits.
fn retain_breakable(functions: &mut Vec<Function>, contents: &[u8]) {
    let patched_offsets: BTreeSet<u32> = scan::find_patches(contents).into_iter().map(|(offset, _)| offset).collect();
    functions.retain(|function| {
        let is_unpatched = u32::try_from(function.offset).is_ok_and(|offset| !patched_offsets.contains(&offset));
        let starts_with = |instruction: &&[u8]| contents[function.offset..].starts_with(instruction);
        is_unpatched && !UNSTEPPABLE_INSTRUCTIONS.iter().any(starts_with)
    });
}

/// Guesses from the paths whether `file`, which the executable `program` maps, belongs to the system under test.
///
/// It does not if `program` is a shell, an interpreter or a standard utility, or if `file` is one of the distribution's
/// libraries, a runtime library or one of the simulator's own files.
pub fn is_code_under_test(file: &Path, program: &Path) -> bool {
    let program_name = file_name(program);
    let unversioned_name = program_name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.');
    // The directory matters, because people also call their own servers `node` or `sync`.
    let is_installed = program.parent().is_some_and(|dir| ["bin", "sbin", ""].contains(&file_name(dir).as_str()));
    let is_utility = is_installed && UTILITIES.split_whitespace().any(|utility| utility == unversioned_name);

    let is_distribution_library =
        file.parent().is_some_and(|dir| DISTRIBUTION_LIBRARY_DIRS.iter().any(|known| dir == Path::new(known)));
    !is_utility
        && !is_distribution_library
        && !is_runtime_library(&file_name(file))
        && !file.starts_with(crate::MACHINE_DIR)
}

/// Whether a file with this name is the dynamic loader, or a C or C++ runtime library.
pub fn is_runtime_library(name: &str) -> bool {
    RUNTIME_LIBRARY_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// Returns the last component of `path`, or an empty string for `/`.
fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utilities_and_distribution_libraries_are_not_code_under_test() {
        let is_tested = |file: &str, program: &str| is_code_under_test(Path::new(file), Path::new(program));
        assert!(is_tested("/usr/bin/etcd", "/usr/bin/etcd"));
        assert!(is_tested("/usr/lib/postgresql/15/lib/plpgsql.so", "/bin/postgres"));
        assert!(is_tested("/here/node", "/here/node"));

        assert!(!is_tested("/usr/lib/x86_64-linux-gnu/libssl.so.3", "/bin/postgres"));
        assert!(!is_tested("/opt/libc.so.6", "/opt/db"));
        assert!(!is_tested("/usr/bin/python3.11", "/usr/bin/python3.11"));
        assert!(!is_tested("/jdk/lib/libjvm.so", "/jdk/bin/java"));
        assert!(!is_tested("/usr/bin/node", "/usr/bin/node"));
        assert!(!is_tested("/tini", "/tini"));
    }
}
