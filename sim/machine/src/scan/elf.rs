//! Finds the sections, symbols and functions of an ELF file. It treats anything that is malformed as missing.

use std::ops::Range;

use object::{
    LittleEndian as LE,
    elf::{EM_X86_64, FileHeader64, PF_X, PT_LOAD, SHF_EXECINSTR, SHT_PROGBITS, SectionHeader64, Sym64},
    read::elf::{FileHeader as _, ProgramHeader as _, SectionHeader as _, Sym as _},
};

/// The contents of an ELF section or segment, with its position in the file and in memory.
pub struct Region<'a> {
    pub bytes: &'a [u8],
    /// The file offset of the first byte.
    pub offset: usize,
    /// The virtual address of the first byte, before relocation.
    pub address: usize,
}

impl<'a> Region<'a> {
    fn from_section(file: &'a [u8], section: &SectionHeader64<LE>) -> Option<Self> {
        Self::new(file, section.file_range(LE)?, section.sh_addr(LE))
    }

    fn new(file: &'a [u8], (offset, size): (u64, u64), address: u64) -> Option<Self> {
        let offset = offset as usize;
        Some(Self { bytes: file.get(offset..)?.get(..size as usize)?, offset, address: address as usize })
    }
}

fn header(file: &[u8]) -> Option<&FileHeader64<LE>> {
    FileHeader64::parse(file).ok()
}

/// Whether `file` is a 64-bit ELF file for x86-64.
pub fn is_x86_64(file: &[u8]) -> bool {
    header(file).is_some_and(|header| header.e_machine(LE) == EM_X86_64)
}

/// Finds the section with this name, such as `.text`.
pub fn section<'a>(file: &'a [u8], name: &str) -> Option<Region<'a>> {
    let (_, section) = header(file)?.sections(LE, file).ok()?.section_by_name(LE, name.as_bytes())?;
    Region::from_section(file, section)
}

/// Returns the executable sections or, if the file lists none, the executable segments. Sections are preferred because
/// they are more precise: old linkers also put constants in executable segments.
pub fn code_regions(file: &[u8]) -> Vec<Region<'_>> {
    let Some(header) = header(file) else { return Vec::new() };
    let sections = header.section_headers(LE, file).unwrap_or_default().iter();
    let sections: Vec<_> = sections
        .filter(|section| section.sh_type(LE) == SHT_PROGBITS && section.sh_flags(LE).contains(SHF_EXECINSTR))
        .filter_map(|section| Region::from_section(file, section))
        .collect();
    if !sections.is_empty() {
        return sections;
    }
    let segments = header.program_headers(LE, file).unwrap_or_default().iter();
    segments
        .filter(|segment| segment.p_type(LE) == PT_LOAD && segment.p_flags(LE).contains(PF_X))
        .filter_map(|segment| Region::new(file, segment.file_range(LE), segment.p_vaddr(LE)))
        .collect()
}

/// Returns the address of the first dynamic symbol called `name`, which must end with a zero byte. `symbol_names` is
/// the contents of `.dynstr`. The address is 0 for a symbol that the file only imports.
pub fn dynamic_symbol_address(file: &[u8], symbol_names: &[u8], name: &[u8]) -> Option<usize> {
    let symbols: &[Sym64<LE>] = object::slice_from_all_bytes(section(file, ".dynsym")?.bytes).ok()?;
    let has_name =
        |symbol: &&Sym64<LE>| symbol_names.get(symbol.st_name(LE) as usize..).is_some_and(|it| it.starts_with(name));
    Some(symbols.iter().find(has_name)?.st_value(LE) as usize)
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
/// It assumes the usual pointer encoding, a signed 32-bit distance from the field itself, so that it need not parse the
/// entries as `gimli` does.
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
