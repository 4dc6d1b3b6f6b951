//! Makes symbols readable, and finds the owner of a function by its name.

use cpp_demangle::{DemangleOptions, Symbol};

use crate::{Function, Language, Owner};

/// The crates and namespaces of standard libraries.
const STANDARD: [&str; 16] = [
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
    "__gnu_cxx",
    "__cxxabiv1",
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

/// The name of a symbol as its source has it, without parameters and hashes. Wrappers and parts of functions have none.
pub fn readable(symbol: &str) -> Option<(String, Language)> {
    if let Ok(name) = rustc_demangle::try_demangle(symbol).map(|name| format!("{name:#}"))
        && (symbol.starts_with("_R") || symbol.contains("17h"))
    {
        return (!name.contains("{{vtable.shim}}") && !name.contains("{shim:")).then(|| (plain(name), Language::Rust));
    }
    // GCC makes copies such as `name.isra.0`, and moves parts to `name.cold` and `name.part.0`.
    let (symbol, suffix) = symbol.split_once('.').unwrap_or((symbol, ""));
    let is_thunk = ["_ZTh", "_ZTv", "_ZTc"].iter().any(|prefix| symbol.starts_with(prefix));
    if is_thunk || suffix.split('.').any(|word| word == "cold" || word == "part") {
        return None;
    }
    let options = DemangleOptions::new().no_params().no_return_type();
    let name = symbol.starts_with("_Z").then(|| Symbol::new(symbol).ok()?.demangle_with_options(&options).ok());
    Some(name.flatten().map_or_else(|| (symbol.to_owned(), Language::C), |name| (name, Language::Cpp)))
}

/// `store::Log::clear` for `<store::Log>::clear`. Rust has two schemes of symbols, and one pattern must match in both.
fn plain(name: String) -> String {
    let parts = name.strip_prefix('<').and_then(|rest| rest.split_once(">::"));
    let is_path = |path: &str| path.contains("::") && path.chars().all(|c| c.is_alphanumeric() || "_:".contains(c));
    parts.filter(|(path, _)| is_path(path)).map(|(path, rest)| format!("{path}::{rest}")).unwrap_or(name)
}

/// The function with these readable names.
pub fn function(address: u64, offset: usize, mut named: Vec<(String, Language)>) -> Function {
    named.sort_by(|(one, _), (other, _)| (one.starts_with('_'), one).cmp(&(other.starts_with('_'), other)));
    named.dedup();
    let language = named.first().map_or(Language::C, |(_, language)| *language);
    let names = named.into_iter().map(|(name, _)| name).collect();
    Function { names, address, offset, language, owner: Owner::Program, source: None, stack_check: None }
}

/// Sets the owners of all functions of a file, other than those of Go.
pub fn find_owners(functions: Vec<&mut Function>, has_go: bool) {
    let of_rust = functions.iter().filter(|function| function.language == Language::Rust).flat_map(|it| &it.names);
    let main = of_rust.filter_map(|name| name.strip_suffix("::main")).find(|name| !name.contains("::"));
    let main = main.map(str::to_owned);
    for function in functions {
        let name = function.names.first().map_or("", String::as_str);
        function.owner = match function.language {
            Language::C if RESERVED.iter().any(|start| name.starts_with(start)) || START.contains(&name) => {
                Owner::Runtime
            }
            Language::C if main.is_some() && name == "main" => Owner::Runtime,
            Language::C if has_go || main.is_some() => Owner::Dependency,
            Language::C => Owner::Program,
            // Methods of primitive types, such as `<str>::trim`, have no path.
            Language::Rust if name.starts_with('<') && !path(name).contains("::") => Owner::Runtime,
            _ if STANDARD.contains(&path(name).split("::").next().unwrap_or_default()) => Owner::Runtime,
            _ if main.as_ref().is_some_and(|main| path(name).split("::").next() != Some(main)) => Owner::Dependency,
            _ => Owner::Program,
        };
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

    #[test]
    fn names_are_those_of_the_source() {
        let name = |symbol| readable(symbol).map(|(name, _)| name);
        assert_eq!(name("_ZN5store3Log5clear17h0123456789abcdefE").as_deref(), Some("store::Log::clear"));
        assert_eq!(name("_RNvMCs1234_5storeNtB2_3Log5clear").as_deref(), Some("store::Log::clear"));
        assert_eq!(name("_ZN7rocksdb6DBImpl5FlushEi").as_deref(), Some("rocksdb::DBImpl::Flush"));
        assert_eq!(name("merge.constprop.0.isra.0").as_deref(), Some("merge"));
        assert_eq!([name("merge.cold"), name("merge.part.0"), name("_ZThn8_N1A1fEv")], [None, None, None]);
    }

    #[test]
    fn a_program_owns_its_functions_with_one_underscore() {
        let names = ["_bt_split", "_start", "__libc_csu_init"];
        let mut all = names.map(|name| function(0, 0, vec![(name.to_owned(), Language::C)]));
        find_owners(all.iter_mut().collect(), false);
        assert_eq!(all.map(|function| function.owner), [Owner::Program, Owner::Runtime, Owner::Runtime]);
    }

    #[test]
    fn a_name_shows_its_package() {
        assert_eq!(module("<store::log::Log as core::ops::Drop>::drop"), "store::log");
        assert_eq!(module("store::compact::{{closure}}"), "store");
        assert_eq!(module("rocksdb::DBImpl::Flush"), "rocksdb::DBImpl");
        assert_eq!(["rdbSave", "heap_insert", "XLogFlush", "main"].map(first_word), ["rdb", "heap", "XLog", "main"]);
    }
}
