//! Demangles symbols, and uses a function's name to find its owner: the program, a dependency or the standard library.
//!
//! A *name* is what the author wrote, without generic arguments or compiler tags. A *spelling* keeps them. It selects
//! one instance of a generic function, and plans from earlier releases use it.

mod rust;

use cpp_demangle::{DemangleOptions, Symbol};

use crate::{Function, Language, Owner, Role};

/// The end of the name of a function's part.
pub const PART: &str = ".part";

/// The crates of Rust's standard library, and the namespaces of that of C++.
const NAMESPACES: [&str; 3] = ["std", "__gnu_cxx", "__cxxabiv1"];
const CRATES: [&str; 14] = [
    "std",
    "core",
    "alloc",
    "__rustc",
    "compiler_builtins",
    "panic_unwind",
    "panic_abort",
    "hashbrown",
    "addr2line",
    "adler2",
    "gimli",
    "miniz_oxide",
    "object",
    "rustc_demangle",
];

/// The names of compilers, loaders and C libraries begin like this. One `_` is not enough: PostgreSQL has `_bt_split`.
const RESERVED: [&str; 9] = ["__", "_dl", "_cgo", "x_cgo", "_GLOBAL_", "_IO_", "_Unwind_", "_Z", "_R"];

/// Compilers add these functions to each program.
const START: [&str; 8] = [
    "_start",
    "_start_c",
    "_init",
    "_fini",
    "frame_dummy",
    "register_tm_clones",
    "deregister_tm_clones",
    "rust_eh_personality",
];

/// The facts that a symbol has about its function.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name {
    pub name: String,
    pub spelling: String,
    language: Language,
    role: Role,
    /// The crates that may define a function of Rust: for a method, those of its type and of its trait.
    crates: Vec<String>,
}

/// Reads a symbol. Thunks and the cold parts of functions have no name.
pub fn readable(symbol: &str) -> Option<Name> {
    if let Ok(text) = rustc_demangle::try_demangle(symbol).map(|name| format!("{name:#}"))
        && (symbol.starts_with("_R") || symbol.contains("17h"))
    {
        return (!text.contains("{{vtable.shim}}") && !text.contains("{shim:")).then(|| rust::name(symbol, text));
    }
    // GCC makes copies such as `name.isra.0`, and moves parts to `name.cold` and `name.part.0`.
    let (symbol, suffix) = symbol.split_once('.').unwrap_or((symbol, ""));
    let has_suffix = |wanted| suffix.split('.').any(|word| word == wanted);
    if has_suffix("cold") || ["_ZTh", "_ZTv", "_ZTc"].iter().any(|thunk| symbol.starts_with(thunk)) {
        return None;
    }
    let options = DemangleOptions::new().no_params().no_return_type();
    let of_cpp = symbol.starts_with("_Z").then(|| Symbol::new(symbol).ok()?.demangle_with_options(&options).ok());
    let (name, spelling, language) = match of_cpp.flatten() {
        Some(text) => (without_arguments(&without_tags(&text)), text, Language::Cpp),
        None => (symbol.to_owned(), symbol.to_owned(), Language::C),
    };
    let (role, end) = match () {
        () if has_suffix("part") => (Role::Part, PART),
        () if has_suffix("resolver") => (Role::Wrapper, ""),
        () => (Role::Whole, ""),
    };
    Some(Name { name: name + end, spelling: spelling + end, language, role, crates: Vec::new() })
}

/// A name of C++ without `[abi:cxx11]` and `(anonymous namespace)::`.
fn without_tags(text: &str) -> String {
    let text = text.replace("(anonymous namespace)::", "");
    let mut pieces = text.split("[abi:");
    let first = pieces.next().unwrap_or_default().to_owned();
    pieces.fold(first, |all, piece| all + piece.split_once(']').map_or(piece, |(_, rest)| rest))
}

/// A name without its generic arguments. The brackets of `operator<<` are none.
pub fn without_arguments(text: &str) -> String {
    let (mut plain, mut rest) = (String::new(), text);
    while let Some(at) = rest.find('<') {
        plain.push_str(&rest[..at]);
        rest = &rest[at..];
        let operators = ["<=>", "<<=", "<<", "<=", "<"].into_iter().filter(|_| plain.ends_with("operator"));
        if let Some(operator) = operators.into_iter().find(|operator| rest.starts_with(operator)) {
            plain.push_str(operator);
            rest = &rest[operator.len()..];
            continue;
        }
        let Some(end) = closing(rest) else { break };
        plain.truncate(plain.trim_end_matches([':', ' ']).len());
        rest = &rest[end + 1..];
    }
    plain + rest
}

/// The position of the `>` that closes the `<` with which a text begins.
fn closing(text: &str) -> Option<usize> {
    let mut depth = 0_usize;
    let brackets = text.match_indices(['<', '>']).filter(|(at, _)| !text[..*at].ends_with('-'));
    brackets.map(|(at, bracket)| (at, bracket == "<")).find_map(|(at, opens)| {
        depth = if opens { depth + 1 } else { depth.saturating_sub(1) };
        (depth == 0).then_some(at)
    })
}

/// The crate that has the function `main` of a program in Rust.
pub fn main_crate<'a>(all: impl Iterator<Item = &'a Name>) -> Option<String> {
    let mains = all.filter(|it| it.language == Language::Rust).filter_map(|it| it.name.strip_suffix("::main"));
    mains.into_iter().find(|name| !name.contains("::")).map(str::to_owned)
}

/// The function with these names, in a file that may have a [`main_crate`], or code in Go.
pub fn function(address: u64, offset: usize, mut named: Vec<Name>, main: Option<&str>, has_go: bool) -> Function {
    // A linker may merge a part with a whole function.
    let role = named.iter().map(|it| it.role).min().unwrap_or(Role::Whole);
    named.retain(|it| it.role == role);
    named.sort_by(|one, other| {
        (one.spelling.starts_with('_'), &one.spelling).cmp(&(other.spelling.starts_with('_'), &other.spelling))
    });
    named.dedup();
    let spellings = named.iter().map(|it| it.spelling.clone()).collect();
    // If it has merged own code with that of others, the own name is the best one.
    named.sort_by_key(|it| it.owner(main, has_go));
    let of_unnamed = if has_go || main.is_some() { Owner::Dependency } else { Owner::Program };
    let (language, owner) = named.first().map_or((Language::C, of_unnamed), |it| (it.language, it.owner(main, has_go)));
    let mut names: Vec<String> = named.into_iter().map(|it| it.name).collect();
    names.dedup();
    Function { names, spellings, role, address, offset, language, owner, source: None, stack_check: None }
}

impl Name {
    fn owner(&self, main: Option<&str>, has_go: bool) -> Owner {
        let name = self.name.as_str();
        match self.language {
            Language::Rust if self.crates.iter().any(|it| Some(it.as_str()) == main) => Owner::Program,
            Language::Rust if self.crates.iter().all(|it| CRATES.contains(&it.as_str())) => Owner::Runtime,
            Language::Cpp if name.split_once("::").is_some_and(|(first, _)| NAMESPACES.contains(&first)) => {
                Owner::Runtime
            }
            Language::C if RESERVED.iter().any(|start| name.starts_with(start)) || START.contains(&name) => {
                Owner::Runtime
            }
            Language::C if main.is_some() && name == "main" => Owner::Runtime,
            Language::C if has_go => Owner::Dependency,
            _ if main.is_some() => Owner::Dependency,
            _ => Owner::Program,
        }
    }
}

/// The first path in a name of Rust or C++: `store::Log` in `<store::Log as core::ops::Drop>::drop`.
fn path(name: &str) -> &str {
    let mut paths = name.split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':');
    paths.find(|path| path.contains("::") && !path.starts_with(':')).unwrap_or_default().trim_matches(':')
}

/// The module or the class of such a name.
pub fn module(name: &str) -> String {
    let path = path(name);
    path.rsplit_once("::").map_or(if path.is_empty() { name } else { path }, |(module, _)| module).to_owned()
}

/// `rdb` of `rdbSave`, `heap` of `heap_insert`, and `XLog` of `XLogFlush`.
pub fn first_word(name: &str) -> &str {
    let bytes = name.as_bytes();
    let ends =
        |at: &usize| bytes[*at - 1].is_ascii_lowercase() && (bytes[*at] == b'_' || bytes[*at].is_ascii_uppercase());
    &name[..(1..bytes.len()).find(ends).unwrap_or(bytes.len())]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(symbol: &str) -> Function {
        function(0, 0, readable(symbol).into_iter().collect(), None, false)
    }

    #[test]
    fn names_are_those_of_the_source() {
        for (symbol, name) in [
            ("_ZN5store3Log5clear17h0123456789abcdefE", "store::Log::clear"),
            ("_RNvMCs1234_5storeNtB2_3Log5clear", "store::Log::clear"),
            ("_ZN7rocksdb6DBImpl5FlushEi", "rocksdb::DBImpl::Flush"),
            ("_ZN3Log4nameB5cxx11Ev", "Log::name"),
            ("_ZN12_GLOBAL__N_15flushEv", "flush"),
            ("_ZN5TableIiE5eraseERKi", "Table::erase"),
            ("_ZN5TableIiEltERKS0_", "Table::operator<"),
            ("_ZN5TableIiEptEv", "Table::operator->"),
            ("_ZN3LoglsIiEERS_T_", "Log::operator<<"),
            ("merge.constprop.0.isra.0", "merge"),
            ("merge.part.0.isra.0", "merge.part"),
        ] {
            assert_eq!(of(symbol).names, [name]);
        }
        assert_eq!(["merge.cold", "merge.part.0.cold", "_ZThn8_N1A1fEv"].map(readable), [None, None, None]);
        assert_eq!(of("_ZN3Log4nameB5cxx11Ev").spellings, ["Log::name[abi:cxx11]"]);
    }

    #[test]
    fn only_reserved_names_belong_to_the_runtime() {
        for own in ["_bt_split", "_ZN5TableISsE5eraseEv", "_ZN4core4Node4stopEv", "_ZN6object3getEv"] {
            assert_eq!(of(own).owner, Owner::Program, "{own}");
        }
        for other in ["_start", "__libc_csu_init", "_ZNSt6vectorI3LogSaIS0_EE5clearEv"] {
            assert_eq!(of(other).owner, Owner::Runtime, "{other}");
        }
    }

    #[test]
    fn a_name_shows_its_package() {
        assert_eq!(module("<store::log::Log as core::ops::Drop>::drop"), "store::log");
        assert_eq!(module("store::compact::{{closure}}"), "store");
        assert_eq!(module("rocksdb::DBImpl::Flush"), "rocksdb::DBImpl");
        assert_eq!(["rdbSave", "heap_insert", "XLogFlush", "main"].map(first_word), ["rdb", "heap", "XLog", "main"]);
    }
}
