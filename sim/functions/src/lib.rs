//! Finds the functions in an x86-64 ELF file, even if it is stripped.
//!
//! Entry points come from the unwind tables and from Go's function table, and names come from symbols. A damaged table
//! yields fewer functions instead of an error, because the kernel still runs such a file.
//!
//! | module | contents |
//! |---|---|
//! | `elf` | a file's code, and the entry points in its unwind tables and symbols |
//! | `names` | demangled names, their packages, and the owners of functions |
//! | `go` | Go's function table |
//! | `dwarf` | source lines and inlined functions for C, C++ and Rust |
//! | `pattern` | name patterns, and suggestions for a pattern that matches nothing |
//! | `bodies` | the address ranges in which threads can stall, and the source line of an instruction |
//! | `stack` | the function at a code offset, and its caller |

pub mod bodies;
mod dwarf;
mod elf;
mod go;
mod names;
mod pattern;
pub mod stack;

use std::collections::{BTreeMap, BTreeSet};

use self::elf::Elf;
pub use self::pattern::{detour, matches, near, select};

/// A function with an entry of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Function {
    /// Its readable names, the best one first. Linkers merge equal functions, and a stripped program may have no name.
    pub names: Vec<String>,
    /// The same as its symbols spell them, with generic arguments and the tags of the compiler.
    pub spellings: Vec<String>,
    /// Whether it is a function of the source, or one that the compiler has made.
    pub role: Role,
    /// The address of its entry, as debuggers show it.
    pub address: u64,
    /// The place of the entry in the file.
    pub offset: usize,
    /// Its language, by its name.
    pub language: Language,
    /// Its owner.
    pub owner: Owner,
    /// Its source file and first line. Only [`describe`] reads those of other languages than Go.
    pub source: Option<(String, u32)>,
    /// The check at which a goroutine can yield.
    pub stack_check: Option<StackCheck>,
}

/// The relation of compiled code to the function of the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// The function itself, or an instance of it.
    Whole,
    /// Its body without its first tests, which GCC has inlined into the callers. The name ends with `.part`.
    Part,
    /// Code that only leads to it: a wrapper of a generic function of Go, or the resolver of `target_clones`.
    Wrapper,
}

/// The language of a function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Language {
    /// C, assembly, or an unknown one.
    C,
    /// C++.
    Cpp,
    /// Rust.
    Rust,
    /// Go.
    Go,
}

/// The part of a program to which a function belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Owner {
    /// The program itself: the module or crate that has `main`, and all C and C++.
    Program,
    /// Another module or crate.
    Dependency,
    /// The runtime and the standard library of the language.
    Runtime,
}

/// The comparison with `stackguard0` with which most functions of Go begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StackCheck {
    /// Whether r14 has the goroutine, as since Go 1.17. Otherwise `fs:-8` has it.
    pub is_in_register: bool,
    /// The check fails unless the stack pointer is more than so many bytes above the guard.
    pub frame: u32,
}

/// All that a file says about its functions.
#[derive(Clone, Debug, Default)]
pub struct Description {
    /// Those of [`entries`], with their sources.
    pub functions: Vec<Function>,
    /// The names of the functions that the compiler has inlined somewhere. Their code can run without an entry.
    pub inlined: BTreeSet<String>,
}

/// The functions of a file, by address. Wrappers are left out, unless the name of one looks like a function's.
pub fn entries(file: &[u8]) -> Vec<Function> {
    Elf::parse(file).map(|elf| read(&elf, None)).unwrap_or_default()
}

/// The same without the mangled functions that none of these patterns can match, whose names it need not demangle.
pub fn entries_for(file: &[u8], patterns: &[impl AsRef<str>]) -> Vec<Function> {
    let words: Option<Vec<&str>> = patterns.iter().map(|it| pattern::word_in_symbols(it.as_ref())).collect();
    Elf::parse(file).map(|elf| read(&elf, words.as_deref())).unwrap_or_default()
}

/// The same with all that debug information adds. That takes far longer.
pub fn describe(file: &[u8]) -> Description {
    let Some(elf) = Elf::parse(file) else { return Description::default() };
    let mut description = Description { functions: read(&elf, None), inlined: BTreeSet::new() };
    match go::Table::find(&elf) {
        Some(table) => description.inlined = table.inlined(),
        None => dwarf::add(&elf, &mut description),
    }
    let parts = description.functions.iter().filter(|it| it.role == Role::Part).flat_map(|it| &it.names);
    description.inlined.extend(parts.filter_map(|name| name.strip_suffix(names::PART)).map(str::to_owned));
    description
}

/// With `words`, leaves out the functions of C++ and Rust whose symbols contain none of them.
fn read(elf: &Elf<'_>, words: Option<&[&str]>) -> Vec<Function> {
    let is_unwanted = |symbol: &&str| {
        let is_mangled = symbol.starts_with("_Z") || symbol.starts_with("_R");
        is_mangled && words.is_some_and(|words| !words.iter().any(|word| symbol.contains(word)))
    };
    let entry = |(address, symbols): (u64, Vec<&str>)| {
        if !symbols.is_empty() && symbols.iter().all(is_unwanted) {
            return None;
        }
        let named: Vec<_> = symbols.iter().filter_map(|symbol| names::readable(symbol)).collect();
        let (offset, _) = elf.code_at(address).filter(|_| symbols.is_empty() || !named.is_empty())?;
        Some((address, offset, named))
    };
    let entries: Vec<_> = elf.entries().into_iter().filter_map(entry).collect();
    let (table, main) = (go::Table::find(elf), names::main_crate(entries.iter().flat_map(|(_, _, named)| named)));
    let mut all = BTreeMap::new();
    for (address, offset, named) in entries {
        all.insert(address, names::function(address, offset, named, main.as_deref(), table.is_some()));
    }
    table.inspect(|table| table.add_functions(&mut all));
    all.into_values().collect()
}

impl Function {
    /// Whether it belongs to one of these Rust crates.
    pub fn is_in_crates(&self, crates: &[String]) -> bool {
        !crates.is_empty()
            && self.language == Language::Rust
            && self.package().split("::").next().is_some_and(|name| crates.iter().any(|it| it == name))
    }

    /// Its package, crate and module, or namespace. In C, its source file, or else the first word of its name.
    pub fn package(&self) -> String {
        let name = self.names.first().map_or("", String::as_str);
        match (self.language, &self.source) {
            (Language::Go, _) => go::package(name).to_owned(),
            (Language::Rust | Language::Cpp, _) if name.contains("::") => names::module(name),
            (_, Some((file, _))) => file.clone(),
            (_, None) => format!("{}*", names::first_word(name)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_file_causes_no_panic() {
        let whole = std::fs::read("/lib64/ld-linux-x86-64.so.2").expect("the C library has a loader");
        assert!(entries(&whole).iter().any(|function| function.names.iter().any(|name| name == "__tls_get_addr")));
        for at in (16..1024).chain(whole.len() - 2048..whole.len()).step_by(7) {
            let mut file = whole.clone();
            file[at] = 0xff;
            describe(&file);
            describe(&file[..at]);
        }
    }
}
