//! Reads Go's function table, `pclntab`. The Go runtime needs this table, so even stripped programs contain it.
//!
//! No well-maintained crate reads it. Go's `runtime/symtab.go` and `debug/gosym` describe its four layouts.

mod bodies;
mod modules;
mod prologue;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

use memchr::memmem;

use self::modules::Modules;
use crate::{Function, Language, Role, elf::Elf};

/// A layout, by the first release that has it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Layout {
    Go2,
    Go16,
    Go18,
    Go20,
}

/// The table begins with one of these bytes, and then with [`MAGIC`].
const LAYOUTS: [(u8, Layout); 4] =
    [(0xfb, Layout::Go2), (0xfa, Layout::Go16), (0xf0, Layout::Go18), (0xf1, Layout::Go20)];
const MAGIC: &[u8] = b"\xff\xff\xff\0\0\x01\x08";

/// The positions of fields in the record of a function, in words of four bytes behind its entry.
const NAME: usize = 0;
const FILES: usize = 4;
const LINES: usize = 5;
const TABLES: usize = 6;
const UNIT: usize = 7;

/// The position of the table of inlined calls among the further tables of a function.
const INLINED_CALLS: usize = 2;

/// The words of `moduledata` that may be `gofunc`, the base of those tables. It is word 38 in Go 1.18, 40 in Go 1.20
/// and 43 in Go 1.27, although the layout of the table is the same. So the calls of some functions decide.
const BASES: RangeInclusive<u64> = 38..=52;
const SAMPLES: usize = 64;

/// The table of one program. Its parts are offsets in `bytes`.
pub struct Table<'a> {
    elf: &'a Elf<'a>,
    layout: Layout,
    bytes: &'a [u8],
    address: u64,
    count: usize,
    names: usize,
    units: usize,
    files: usize,
    values: usize,
    list: usize,
    records: usize,
    /// The pointers that the loader writes.
    relocated: BTreeMap<u64, u64>,
}

fn number(bytes: &[u8], at: usize, length: usize) -> Option<usize> {
    Some(bytes.get(at..at.checked_add(length)?)?.iter().rev().fold(0, |sum, byte| sum << 8 | usize::from(*byte)))
}

impl<'a> Table<'a> {
    pub fn find(elf: &'a Elf<'a>) -> Option<Self> {
        // An external linker merges the table of a position-independent program into the last of these sections.
        let names = [".gopclntab", ".data.rel.ro.gopclntab", ".data.rel.ro"];
        elf.section(".noptrdata")?;
        names.into_iter().filter_map(|name| elf.section(name)).find_map(|part| {
            let mut starts = memmem::find_iter(part.bytes, MAGIC).filter_map(|at| at.checked_sub(1));
            starts.find_map(|at| Self::at(elf, &part.bytes[at..], part.address.wrapping_add(at as u64)))
        })
    }

    fn at(elf: &'a Elf<'a>, bytes: &'a [u8], address: u64) -> Option<Self> {
        let layout = LAYOUTS.iter().find(|(first, _)| *first == bytes[0])?.1;
        let head = |position: usize| number(bytes, 8 + 8 * position, 8).filter(|value| *value <= bytes.len());
        let count = head(0)?;
        let (names, units, files, values, list, records) = match layout {
            Layout::Go2 => (0, 0, number(bytes, 24 + 16 * count, 4)?, 0, 16, 0),
            Layout::Go16 => (head(2)?, head(3)?, head(4)?, head(5)?, head(6)?, head(6)?),
            Layout::Go18 | Layout::Go20 => (head(3)?, head(4)?, head(5)?, head(6)?, head(7)?, head(7)?),
        };
        let relocated = elf.relocated();
        Some(Self { elf, layout, bytes, address, count, names, units, files, values, list, records, relocated })
    }

    /// Puts the functions of Go in the place of those that symbols have shown at their addresses.
    pub fn add_functions(&self, all: &mut BTreeMap<u64, Function>) {
        let (listed, modules) = self.listed();
        // `FuncIDWrapper` has another value in most releases, but always the greatest.
        let wrapper = listed.iter().filter_map(|(_, record)| self.id(*record)).max();
        for (address, record) in listed {
            let role = if wrapper.is_some() && self.id(record) == wrapper { Role::Wrapper } else { Role::Whole };
            all.remove(&address);
            all.extend(self.function(address, record, role, &modules).map(|function| (address, function)));
        }
    }

    /// The entry and the record of each function, in order, and the modules that own them.
    fn listed(&self) -> (Vec<(u64, usize)>, Modules<'a>) {
        // Since Go 1.26, only `moduledata` has the beginning of the code.
        let text = if self.layout < Layout::Go18 { Some(0) } else { self.module_word(22) };
        let listed = (0..self.count).map_while(|position| self.record(position));
        let listed: Vec<_> = listed.filter_map(|(entry, record)| Some((text?.wrapping_add(entry), record))).collect();
        let record_of = |name: &str| listed.iter().map(|(_, record)| *record).find(|it| self.name(*it) == Some(name));
        let modules = Modules::read(self, |name| self.source(record_of(name)?).map(|(file, _)| file));
        (listed, modules)
    }

    fn function(&self, address: u64, record: usize, role: Role, modules: &Modules<'_>) -> Option<Function> {
        let (name, (file, line), (offset, code)) =
            (self.name(record)?, self.source(record)?, self.elf.code_at(address)?);
        let is_wrapper = [".deferwrap", ".gowrap", "·dwrap·"].iter().any(|part| name.contains(part));
        if is_wrapper || file == "<autogenerated>" {
            return None;
        }
        let (package, owner) = (package(name), modules.owner(name, file));
        // The runtime dies if it is asked to preempt itself on a stack of its own.
        let can_yield = !package.starts_with("runtime") && !package.starts_with("internal/");
        Some(Function {
            names: vec![without_arguments(name)],
            spellings: vec![name.to_owned()],
            role,
            address,
            offset,
            language: Language::Go,
            owner,
            source: Some((file.to_owned(), line)),
            stack_check: prologue::stack_check(code).filter(|_| can_yield),
        })
    }

    /// The names of the functions that are inlined into others than their wrappers.
    pub fn inlined(&self) -> BTreeSet<String> {
        let records = (0..self.count).map_while(|position| self.record(position)).map(|(_, record)| record);
        let is_own = |record: &usize| self.source(*record).is_some_and(|(file, _)| file != "<autogenerated>");
        let callers: Vec<usize> = records.filter(is_own).filter(|record| self.last_call(*record).is_some()).collect();
        let fits = |base: &u64| {
            let trees = callers.iter().take(SAMPLES).filter_map(|record| self.inlined_into(*record, Some(*base)));
            trees.flatten().collect::<BTreeSet<_>>().len()
        };
        let base = BASES.filter_map(|position| self.module_word(position)).max_by_key(fits);
        let names = callers.iter().filter_map(|record| self.inlined_into(*record, base)).flatten();
        names.collect::<BTreeSet<_>>().into_iter().map(without_arguments).collect()
    }

    /// The number of fields that each record has.
    fn fields(&self) -> usize {
        match self.layout {
            Layout::Go2 => 8,
            Layout::Go16 | Layout::Go18 => 9,
            Layout::Go20 => 10,
        }
    }

    /// The `funcID` of a record. Only the releases with generic functions need it.
    fn id(&self, record: usize) -> Option<usize> {
        number(self.bytes, record + 4 * (self.fields() - 1), 1).filter(|id| self.layout >= Layout::Go18 && *id != 0)
    }

    /// The position of the last of a function's inlined calls.
    fn last_call(&self, record: usize) -> Option<usize> {
        self.field(record, TABLES).filter(|tables| *tables > INLINED_CALLS)?;
        usize::try_from(self.series(self.field(record, self.fields() + INLINED_CALLS)?).max()?).ok()
    }

    fn inlined_into(&self, record: usize, base: Option<u64>) -> Option<Vec<&'a str>> {
        let (fields, position) = (self.fields(), if self.layout == Layout::Go2 { 4 } else { 3 });
        let (tables, last) = (self.field(record, TABLES)?, self.last_call(record)?);
        number(self.bytes, record + 4 * fields - 1, 1).filter(|data| *data > position)?;
        let tree = if self.layout < Layout::Go18 {
            let at = (record + 4 * (fields + tables)).next_multiple_of(8) + 8 * position;
            self.pointer(self.address.wrapping_add(at as u64))?
        } else {
            base?.checked_add(self.field(record, fields + tables + position)? as u64)?
        };
        let (calls, (size, name)) =
            (self.elf.bytes_at(tree)?, if self.layout < Layout::Go20 { (20, 12) } else { (16, 4) });
        // Each name follows the end of another, except in the oldest layout.
        let is_name =
            |at: &usize| self.layout == Layout::Go2 || *at == self.names || self.bytes.get(at - 1) == Some(&0);
        let place = |call: usize| Some(self.names + number(calls, size * call + name, 4)?).filter(is_name);
        (0..=last).map(|call| self.text(place(call)?)).collect()
    }

    /// The entry of a function, and the place of the fields of its record.
    fn record(&self, position: usize) -> Option<(u64, usize)> {
        let width = if self.layout < Layout::Go18 { 8 } else { 4 };
        let at = self.list + 2 * width * position;
        let entry = match width {
            8 => self.pointer(self.address.wrapping_add(at as u64))?,
            _ => number(self.bytes, at, 4)? as u64,
        };
        Some((entry, self.records + number(self.bytes, at + width, 4)? + width))
    }

    fn field(&self, record: usize, position: usize) -> Option<usize> {
        number(self.bytes, record + 4 * position, 4)
    }

    fn name(&self, record: usize) -> Option<&'a str> {
        self.text(self.names + self.field(record, NAME)?)
    }

    /// The markers of the linker, such as `go:buildid`, have no source.
    fn source(&self, record: usize) -> Option<(&'a str, u32)> {
        let first = |field| usize::try_from(self.series(self.field(record, field)?).next()?).ok();
        Some((self.file(record, first(FILES)?)?, first(LINES)? as u32))
    }

    /// The source file that has a position in the table of a record.
    fn file(&self, record: usize, position: usize) -> Option<&'a str> {
        self.text(match self.layout {
            Layout::Go2 => number(self.bytes, self.files + 4 * position, 4)?,
            _ => self.files + number(self.bytes, self.units + 4 * (self.field(record, UNIT)? + position), 4)?,
        })
    }

    fn text(&self, at: usize) -> Option<&'a str> {
        let rest = self.bytes.get(at..)?;
        std::str::from_utf8(&rest[..memchr::memchr(0, rest)?]).ok()
    }

    /// The values that a table has for the instructions of a function.
    fn series(&self, offset: usize) -> impl Iterator<Item = i32> {
        self.stretches(offset).map(|(value, _)| value)
    }

    /// The same, each with the number of bytes for which it holds. The table has pairs of a change and a length.
    fn stretches(&self, offset: usize) -> impl Iterator<Item = (i32, u32)> {
        let mut bytes = self.bytes.get(self.values + offset..).filter(|_| offset != 0).unwrap_or_default().iter();
        let mut varint = move || {
            let mut sum = 0_u32;
            for shift in (0..32).step_by(7) {
                let byte = bytes.next()?;
                sum |= u32::from(byte & 0x7f) << shift;
                if byte & 0x80 == 0 {
                    return Some(sum);
                }
            }
            None
        };
        let (mut value, mut is_first) = (-1_i32, true);
        std::iter::from_fn(move || {
            let change = varint().filter(|change| std::mem::take(&mut is_first) | (*change != 0))?;
            value = value.wrapping_add(-((change & 1) as i32) ^ (change >> 1) as i32);
            varint().map(|length| (value, length))
        })
    }

    fn pointer(&self, address: u64) -> Option<u64> {
        self.relocated.get(&address).copied().or_else(|| Some(number(self.elf.bytes_at(address)?, 0, 8)? as u64))
    }

    /// A word of the runtime's `moduledata`, which begins with pointers to the table and to its names.
    fn module_word(&self, position: u64) -> Option<u64> {
        let parts = [".go.module", ".noptrdata"].into_iter().filter_map(|name| self.elf.section(name));
        let mut words =
            parts.flat_map(|part| (0..part.bytes.len() as u64).step_by(8).map(move |at| part.address.wrapping_add(at)));
        let wanted = [0, self.names as u64].map(|offset| Some(self.address.wrapping_add(offset)));
        let module =
            words.find(|at| self.pointer(*at) == wanted[0] && self.pointer(at.wrapping_add(8)) == wanted[1])?;
        self.pointer(module.wrapping_add(8 * position))
    }
}

/// The import path in the name of a function.
pub fn package(name: &str) -> &str {
    let plain = name.split(['[', '(']).next().unwrap_or(name);
    let last = plain.rfind('/').unwrap_or(0);
    &name[..plain[last..].find('.').map_or(plain.len(), |dot| last + dot)]
}

/// A name without its type arguments: `main.(*Stack).Push` for `main.(*Stack[go.shape.int]).Push`.
fn without_arguments(name: &str) -> String {
    match (name.split_once('['), name.rsplit_once(']')) {
        (Some((before, _)), Some((_, behind))) => format!("{before}{behind}"),
        _ => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_begins_with_its_import_path() {
        assert_eq!(package("go.etcd.io/etcd/wal.(*WAL).cut"), "go.etcd.io/etcd/wal");
        assert_eq!(package("slices.Sort[go.shape.[]example.com/a.T]"), "slices");
        assert_eq!(package("main.serve.func1"), "main");
    }
}
