//! Finds the address ranges of the functions in which threads can stall, and maps an instruction to its source line.
//!
//! Every run asks for these ranges, so this module reads only what it needs, and does not demangle names to find them.

use std::{convert::Infallible, ops::Range};

use gimli::{DwarfSections, EndianSlice, LittleEndian};
use memchr::memmem;

use crate::{elf::Elf, go, names};

/// The crates and namespaces of the standard libraries of Rust and C++. Their many steps would drown those of the
/// program, and a stall in front of a call into them has the same effect.
const STANDARD: [&[u8]; 10] = [
    b"core",
    b"alloc",
    b"std",
    b"hashbrown",
    b"gimli",
    b"addr2line",
    b"miniz_oxide",
    b"rustc_demangle",
    b"getopts",
    b"__gnu_cxx",
];

/// Parts of the names of their functions into which compilers inline closures and destructors of the program.
const CARRIERS: [&[u8]; 7] =
    [b"begin_short_backtrace", b"call_once", b"scope", b"catch_unwind", b"drop_in_place", b"_M_run", b"_M_invoke"];

/// The directories of the sources of these libraries.
const STANDARD_SOURCES: [&str; 3] = ["/rustc/", "/rustlib/src/", "/include/c++/"];

/// The functions of a file outside of the standard library of its language.
#[derive(Default)]
pub struct Bodies {
    /// Their positions in the file, in order.
    pub ranges: Vec<Range<usize>>,
    /// The same for the functions of the library of Rust or C++ that the file contains.
    pub library: Vec<Range<usize>>,
    /// Whether they are in Go.
    pub is_go: bool,
}

/// The origin of an instruction, as far as the file tells it.
#[derive(Clone, Debug, Default)]
pub struct Source {
    /// The readable name of its function.
    pub function: Option<String>,
    /// Its source file and its line.
    pub line: Option<(String, u32)>,
}

/// Returns the functions of a file. Those of a stripped file come from its unwind tables, and include the library.
pub fn of(file: &[u8]) -> Bodies {
    of_crates(file, &[])
}

/// Like [`of`], but if the file has any of these Rust crates, all other code counts as the library.
pub fn of_crates(file: &[u8], crates: &[String]) -> Bodies {
    let Some(elf) = Elf::parse(file) else { return Bodies::default() };
    let table = go::Table::find(&elf);
    let all = table.as_ref().map_or_else(|| with_library(&elf, crates), |table| [table.bodies(), Vec::new()]);
    let [ranges, library] = all.map(|some| some.into_iter().filter_map(|it| in_file(&elf, it)).collect());
    Bodies { ranges, library, is_go: table.is_some() }
}

/// If a file has CPython, returns the position of the loop that interprets bytecode, and that of its runtime's state.
/// The latter counts as if the file was mapped as a whole at the place of its code.
pub fn of_python(file: &[u8]) -> Option<[Range<usize>; 2]> {
    let elf = Elf::parse(file)?;
    let ((code, code_bytes), (state, bytes)) = (elf.exported("_PyEval_EvalFrameDefault")?, elf.exported("_PyRuntime")?);
    let body = in_file(&elf, code..code.checked_add(code_bytes)?)?;
    let state = body.start + usize::try_from(state.checked_sub(code)?).ok()?;
    Some([body, state..state.checked_add(bytes as usize)?])
}

/// Returns the origin of the instruction at a position of a file.
pub fn source(file: &[u8], offset: usize) -> Source {
    let Some((elf, address)) = Elf::parse(file).and_then(|elf| elf.address_of(offset).map(|at| (elf, at))) else {
        return Source::default();
    };
    if let Some(table) = go::Table::find(&elf) {
        return table.source_at(address).unwrap_or_default();
    }
    let Source { function, line } = of_debug_information(&elf, address).unwrap_or_default();
    let of_symbol = || elf.symbols_at(address).into_iter().find_map(names::readable).map(|it| it.name);
    Source { function: function.or_else(of_symbol), line }
}

fn in_file(elf: &Elf<'_>, addresses: Range<u64>) -> Option<Range<usize>> {
    let (offset, code) = elf.code_at(addresses.start)?;
    Some(offset..offset + code.get(..(addresses.end - addresses.start) as usize)?.len())
}

/// The addresses of the program's own functions, and of those of the library.
fn with_library(elf: &Elf<'_>, crates: &[String]) -> [Vec<Range<u64>>; 2] {
    let is_listed =
        |symbol: &[u8]| first_name(symbol).is_some_and(|name| crates.iter().any(|it| it.as_bytes() == name));
    let has_listed = !crates.is_empty() && elf.sized().any(|(_, _, name)| is_listed(name));
    let is_own = |symbol: &[u8]| if has_listed { is_listed(symbol) } else { !is_standard(symbol) };
    let named = elf.sized().map(|(address, bytes, name)| (address, is_own(name), bytes));
    let mut all: Vec<_> = named.chain(elf.unwound().into_iter().map(|(at, bytes)| (at, true, bytes))).collect();
    all.sort_unstable();
    let mut end = 0;
    // Only the first of several functions at the same addresses counts.
    all.retain(|(address, _, bytes)| {
        let is_new = *address >= end;
        end = if is_new { address.saturating_add(*bytes) } else { end };
        is_new
    });
    [true, false].map(|wanted| {
        let some = all.iter().filter(|(_, is_own, _)| *is_own == wanted);
        some.map(|(at, _, bytes)| *at..at.saturating_add(*bytes)).collect()
    })
}

/// Whether a symbol is a function of a standard library that has no code of the program.
fn is_standard(symbol: &[u8]) -> bool {
    let is_of_cpp = [&b"_ZSt"[..], b"_ZNSt", b"_ZNKSt"].iter().any(|prefix| symbol.starts_with(prefix));
    (is_of_cpp || first_name(symbol).is_some_and(|name| STANDARD.contains(&name)))
        && !CARRIERS.iter().any(|part| memmem::find(symbol, part).is_some())
}

/// The first crate or namespace in a symbol of Rust or C++.
fn first_name(symbol: &[u8]) -> Option<&[u8]> {
    let rest = match symbol {
        [b'_', b'Z', b'N', rest @ ..] => rest,
        // A crate is `Cs`, a hash, `_` and its name.
        [b'_', b'R', rest @ ..] => rest[memmem::find(rest, b"Cs")?..].splitn(2, |byte| *byte == b'_').nth(1)?,
        _ => return None,
    };
    let (digits, rest) = rest.split_at(rest.iter().position(|byte| !byte.is_ascii_digit())?);
    let name = rest.get(..std::str::from_utf8(digits).ok()?.parse().ok()?)?;
    // `<core::option::Option<T> as Trait>` is `_$LT$core..option..Option`.
    name.strip_prefix(b"_$LT$").unwrap_or(name).split(|byte| *byte == b'.').next()
}

/// The innermost of the inlined functions at an address that does not belong to a standard library.
fn of_debug_information(elf: &Elf<'_>, address: u64) -> Option<Source> {
    let Ok(sections) = DwarfSections::load(|id| Ok::<_, Infallible>(elf.unpacked(id.name())));
    let context = addr2line::Context::from_dwarf(sections.borrow(|it| EndianSlice::new(it, LittleEndian))).ok()?;
    let mut frames = context.find_frames(address).skip_all_loads().ok()?;
    let sources = std::iter::from_fn(|| frames.next().ok()?).map(|frame| Source {
        function: frame.function.and_then(|it| names::readable(&it.name.to_string_lossy())).map(|it| it.name),
        line: frame.location.and_then(|it| Some((it.file?.to_owned(), it.line?))),
    });
    let is_standard = |file: &str| STANDARD_SOURCES.iter().any(|folder| file.contains(folder));
    sources.min_by_key(|source| source.line.as_ref().is_none_or(|(file, _)| is_standard(file)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_standard_library_is_left_out_unless_it_carries_code_of_the_program() {
        for (symbol, is_left_out) in [
            ("_ZN4core4sync6atomic11atomic_load17h0123456789abcdefE", true),
            ("_ZN66_$LT$core..option..Option$LT$T$GT$$u20$as$u20$core..fmt..Debug$GT$3fmt17h0123456789abcdefE", true),
            ("_RNvNtCs1234abcd_3std6thread5sleep", true),
            ("_ZNSt6vectorIiE9push_backEOi", true),
            ("_ZN3std3sys9backtrace28__rust_begin_short_backtrace17h0123456789abcdefE", false),
            ("_ZN9core_math3add17h0123456789abcdefE", false),
            ("_RNvCs1234abcd_4shop3pay", false),
            ("main", false),
        ] {
            assert_eq!(is_standard(symbol.as_bytes()), is_left_out, "{symbol}");
        }
    }
}
