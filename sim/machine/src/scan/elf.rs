//! A minimal reader for 64-bit ELF files. It treats anything that is truncated or malformed as missing.

use std::ops::Range;

/// A little-endian integer at a fixed position in an ELF structure. The constants have their names from `<elf.h>`.
#[derive(Clone, Copy)]
struct Field {
    offset: usize,
    bytes: usize,
}

/// The field of the file header that names the CPU architecture.
const E_MACHINE: Field = Field { offset: 18, bytes: 2 };
/// The field of the file header with the file offset of the program header table.
const E_PHOFF: Field = Field { offset: 32, bytes: 8 };
/// The field of the file header with the file offset of the section header table.
const E_SHOFF: Field = Field { offset: 40, bytes: 8 };
/// The field of the file header with the number of program headers.
const E_PHNUM: Field = Field { offset: 56, bytes: 2 };
/// The field of the file header with the number of section headers.
const E_SHNUM: Field = Field { offset: 60, bytes: 2 };
/// The field of the file header with the index of the section that contains the section names.
const E_SHSTRNDX: Field = Field { offset: 62, bytes: 2 };
/// The value of [`E_MACHINE`] for x86-64.
const EM_X86_64: usize = 62;

/// The size of one entry in the section header table.
const SECTION_HEADER_BYTES: usize = 64;
/// The field of a section header with the offset of its name among the section names.
const SH_NAME: Field = Field { offset: 0, bytes: 4 };
/// The field of a section header with the section's type, such as [`SHT_PROGBITS`].
const SH_TYPE: Field = Field { offset: 4, bytes: 4 };
/// The field of a section header with the section's flags, such as [`SHF_EXECINSTR`].
const SH_FLAGS: Field = Field { offset: 8, bytes: 8 };
/// The field of a section header with the section's virtual address.
const SH_ADDR: Field = Field { offset: 16, bytes: 8 };
/// The field of a section header with the section's file offset.
const SH_OFFSET: Field = Field { offset: 24, bytes: 8 };
/// The field of a section header with the section's size in bytes.
const SH_SIZE: Field = Field { offset: 32, bytes: 8 };
/// The type of a section that contains the program's own code or data.
const SHT_PROGBITS: usize = 1;
/// The flag of a section that contains executable code.
const SHF_EXECINSTR: usize = 4;

/// The size of one entry in the program header table. Each entry describes a segment.
const PROGRAM_HEADER_BYTES: usize = 56;
/// The field of a program header with the segment's type, such as [`PT_LOAD`].
const P_TYPE: Field = Field { offset: 0, bytes: 4 };
/// The field of a program header with the segment's permissions, such as [`PF_X`].
const P_FLAGS: Field = Field { offset: 4, bytes: 4 };
/// The field of a program header with the segment's file offset.
const P_OFFSET: Field = Field { offset: 8, bytes: 8 };
/// The field of a program header with the segment's virtual address.
const P_VADDR: Field = Field { offset: 16, bytes: 8 };
/// The field of a program header with the segment's size in the file.
const P_FILESZ: Field = Field { offset: 32, bytes: 8 };
/// The type of a segment that is mapped into memory.
const PT_LOAD: usize = 1;
/// The flag of an executable segment.
const PF_X: usize = 1;

/// The size of one entry in a symbol table.
const SYMBOL_BYTES: usize = 24;
/// The field of a symbol with the offset of its name in the string table.
const ST_NAME: Field = Field { offset: 0, bytes: 4 };
/// The field of a symbol with its virtual address.
const ST_VALUE: Field = Field { offset: 8, bytes: 8 };

impl Field {
    /// Reads this field from the bytes of a structure. Returns `None` if they are too short.
    fn read(self, structure: &[u8]) -> Option<usize> {
        read_le(structure, self.offset, self.bytes)
    }
}

/// The contents of an ELF section or segment, with its position in the file and in memory.
pub struct Region<'a> {
    pub bytes: &'a [u8],
    /// The file offset of the first byte.
    pub offset: usize,
    /// The virtual address of the first byte, before relocation.
    pub address: usize,
}

impl<'a> Region<'a> {
    /// Returns the section that `header` describes, or `None` if it does not lie within `file`.
    fn from_section_header(file: &'a [u8], header: &[u8]) -> Option<Self> {
        Self::new(file, SH_OFFSET.read(header)?, SH_SIZE.read(header)?, SH_ADDR.read(header)?)
    }

    /// Returns the segment that `header` describes, or `None` if it does not lie within `file`.
    fn from_program_header(file: &'a [u8], header: &[u8]) -> Option<Self> {
        Self::new(file, P_OFFSET.read(header)?, P_FILESZ.read(header)?, P_VADDR.read(header)?)
    }

    /// Returns the `size` bytes at `offset` in `file`, or `None` if they do not lie within it.
    fn new(file: &'a [u8], offset: usize, size: usize, address: usize) -> Option<Self> {
        Some(Self { bytes: file.get(offset..)?.get(..size)?, offset, address })
    }
}

/// Whether `file` is a 64-bit ELF file for x86-64.
pub fn is_x86_64(file: &[u8]) -> bool {
    file.starts_with(b"\x7fELF\x02") && E_MACHINE.read(file) == Some(EM_X86_64)
}

/// Finds the section with this name, such as `.text`.
pub fn section<'a>(file: &'a [u8], name: &str) -> Option<Region<'a>> {
    let names_header = section_headers(file).nth(E_SHSTRNDX.read(file)?)?;
    let names = Region::from_section_header(file, names_header)?.bytes;
    let section_name = |header: &[u8]| names.get(SH_NAME.read(header)?..)?.split(|byte| *byte == 0).next();
    let header = section_headers(file).find(|header| section_name(header) == Some(name.as_bytes()))?;
    Region::from_section_header(file, header)
}

/// Returns the executable sections or, if the file lists none, the executable segments. Sections are preferred because
/// they are more precise: old linkers also put constants in executable segments.
pub fn code_regions(file: &[u8]) -> Vec<Region<'_>> {
    let has_flag = |field: Field, header: &[u8], flag: usize| field.read(header).is_some_and(|flags| flags & flag != 0);
    let sections: Vec<_> = section_headers(file)
        .filter(|header| SH_TYPE.read(header) == Some(SHT_PROGBITS) && has_flag(SH_FLAGS, header, SHF_EXECINSTR))
        .filter_map(|header| Region::from_section_header(file, header))
        .collect();
    if !sections.is_empty() {
        return sections;
    }
    header_table(file, E_PHOFF, E_PHNUM, PROGRAM_HEADER_BYTES)
        .filter(|header| P_TYPE.read(header) == Some(PT_LOAD) && has_flag(P_FLAGS, header, PF_X))
        .filter_map(|header| Region::from_program_header(file, header))
        .collect()
}

/// Returns the address of the first dynamic symbol called `name`, which must end with a zero byte. `symbol_names` is
/// the contents of `.dynstr`. The address is 0 for a symbol that the file only imports.
pub fn dynamic_symbol_address(file: &[u8], symbol_names: &[u8], name: &[u8]) -> Option<usize> {
    let has_name = |symbol: &&[u8]| {
        ST_NAME.read(symbol).and_then(|start| symbol_names.get(start..start + name.len())) == Some(name)
    };
    let symbol = section(file, ".dynsym")?.bytes.chunks_exact(SYMBOL_BYTES).find(has_name)?;
    ST_VALUE.read(symbol)
}

/// Returns the last function that starts at or before each of the sorted `addresses`, if there is one.
///
/// Each run scans its programs again, and sorting all their functions would take most of that time.
pub fn nearest_functions(file: &[u8], addresses: &[usize]) -> Vec<Option<Range<usize>>> {
    let mut nearest: Vec<Option<Range<usize>>> = vec![None; addresses.len()];
    if addresses.is_empty() {
        return nearest;
    }
    for function in function_ranges(file) {
        if let Some(slot) = nearest.get_mut(addresses.partition_point(|address| *address < function.start))
            && slot.as_ref().is_none_or(|known| known.start <= function.start)
        {
            *slot = Some(function);
        }
    }
    for next in 1..nearest.len() {
        if nearest[next].is_none() {
            nearest[next] = nearest[next - 1].clone();
        }
    }
    nearest
}

/// Returns the address ranges of the functions that have unwind information in `.eh_frame`, in no particular order.
///
/// It assumes the usual pointer encoding: a signed 32-bit distance from the field itself.
pub fn function_ranges(file: &[u8]) -> Vec<Range<usize>> {
    /// The offset within an entry of the field that points to the function's start.
    const START_FIELD: usize = 8;

    let Some(eh_frame) = section(file, ".eh_frame") else { return Vec::new() };
    let mut functions = Vec::new();
    let mut entry = 0;
    while let [Some(length @ 1..), Some(cie_pointer), Some(distance), Some(size)] =
        [0, 4, START_FIELD, 12].map(|field| read_le(eh_frame.bytes, entry + field, 4))
    {
        // An entry with a zero here is a CIE, which contains shared settings and describes no function.
        if cie_pointer != 0 {
            let field_address = eh_frame.address.wrapping_add(entry + START_FIELD);
            let start = field_address.wrapping_add_signed(distance as i32 as isize);
            functions.push(start..start.saturating_add(size));
        }
        // The length does not include its own four bytes.
        entry += 4 + length;
    }
    functions
}

/// Reads an unsigned little-endian integer of `length` bytes at `offset`. Returns `None` if it is out of bounds.
pub fn read_le(bytes: &[u8], offset: usize, length: usize) -> Option<usize> {
    let field = bytes.get(offset..offset.checked_add(length)?)?;
    Some(field.iter().rev().fold(0, |value, byte| value << 8 | usize::from(*byte)))
}

/// Returns the raw bytes of each entry in the file's section header table.
fn section_headers(file: &[u8]) -> impl Iterator<Item = &[u8]> {
    header_table(file, E_SHOFF, E_SHNUM, SECTION_HEADER_BYTES)
}

/// Returns the entries of the section or program header table, given the fields of the file header that contain the
/// table's offset and its number of entries.
fn header_table(file: &[u8], offset: Field, count: Field, entry_bytes: usize) -> impl Iterator<Item = &[u8]> {
    let table = offset.read(file).and_then(|offset| file.get(offset..)).unwrap_or_default();
    table.chunks_exact(entry_bytes).take(count.read(file).unwrap_or(0))
}
