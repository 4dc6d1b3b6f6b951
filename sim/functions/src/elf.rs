//! Parses an ELF file for its code, and for the function entry points in its unwind tables and symbols.

use std::{borrow::Cow, collections::BTreeMap};

use gimli::{BaseAddresses, CieOrFde, EhFrame, LittleEndian, UnwindSection as _};
use object::{
    Architecture, Object as _, ObjectSection as _, ObjectSegment as _, ObjectSymbol as _, RelocationTarget,
    SectionKind, SymbolKind, read::elf::ElfFile64,
};

/// A file for x86-64.
pub struct Elf<'a> {
    file: ElfFile64<'a, object::LittleEndian>,
    code: Vec<Part<'a>>,
    segments: Vec<Part<'a>>,
}

/// A section or a segment.
#[derive(Clone, Copy)]
pub struct Part<'a> {
    pub address: u64,
    offset: usize,
    pub bytes: &'a [u8],
}

impl<'a> Part<'a> {
    fn from(&self, address: u64) -> Option<(usize, &'a [u8])> {
        let at = usize::try_from(address.checked_sub(self.address)?).ok()?;
        Some((self.offset + at, self.bytes.get(at..).filter(|rest| !rest.is_empty())?))
    }
}

impl<'a> Elf<'a> {
    pub fn parse(bytes: &'a [u8]) -> Option<Self> {
        let file = ElfFile64::parse(bytes).ok().filter(|file| file.architecture() == Architecture::X86_64)?;
        let is_stub = |name: &str| name.starts_with(".plt") || name == ".iplt";
        let code = file.sections().filter(|part| part.kind() == SectionKind::Text && !part.name().is_ok_and(is_stub));
        let code = code.filter_map(|part| {
            Some(Part { address: part.address(), offset: part.file_range()?.0 as usize, bytes: part.data().ok()? })
        });
        let segments = file.segments().filter_map(|part| {
            Some(Part { address: part.address(), offset: part.file_range().0 as usize, bytes: part.data().ok()? })
        });
        Some(Self { code: code.collect(), segments: segments.collect(), file })
    }

    /// The offset of an address in the file, and the code from there on.
    pub fn code_at(&self, address: u64) -> Option<(usize, &'a [u8])> {
        self.code.iter().find_map(|part| part.from(address))
    }

    /// The bytes from any address on.
    pub fn bytes_at(&self, address: u64) -> Option<&'a [u8]> {
        self.segments.iter().find_map(|part| part.from(address)).map(|(_, bytes)| bytes)
    }

    /// The address of a place in the file.
    pub fn address_of(&self, offset: usize) -> Option<u64> {
        let part = self.segments.iter().find(|part| (part.offset..part.offset + part.bytes.len()).contains(&offset))?;
        Some(part.address + (offset - part.offset) as u64)
    }

    /// The symbols of the function that contains an address.
    pub fn symbols_at(&self, address: u64) -> Vec<&'a str> {
        let symbols = self.file.symbols().chain(self.file.dynamic_symbols());
        let functions = symbols.filter(|symbol| symbol.kind() == SymbolKind::Text && symbol.is_definition());
        functions
            .filter(|symbol| address.checked_sub(symbol.address()).is_some_and(|inside| inside < symbol.size()))
            .filter_map(|symbol| symbol.name().ok())
            .collect()
    }

    pub fn section(&self, name: &str) -> Option<Part<'a>> {
        let part = self.file.section_by_name(name)?;
        Some(Part { address: part.address(), offset: part.file_range()?.0 as usize, bytes: part.data().ok()? })
    }

    /// The contents of a section that may be compressed. A missing one is empty.
    pub fn unpacked(&self, name: &str) -> Cow<'a, [u8]> {
        self.file.section_by_name(name).and_then(|part| part.uncompressed_data().ok()).unwrap_or_default()
    }

    /// The pointers that the loader of a position-independent file writes, by their own addresses.
    pub fn relocated(&self) -> BTreeMap<u64, u64> {
        let all = self.file.dynamic_relocations().into_iter().flatten();
        all.filter(|(_, it)| it.target() == RelocationTarget::Absolute)
            .map(|(at, it)| (at, it.addend() as u64))
            .collect()
    }

    /// The addresses of functions, each with its symbols.
    pub fn entries(&self) -> BTreeMap<u64, Vec<&'a str>> {
        let mut all: BTreeMap<u64, Vec<&str>> = self.unwound().into_iter().map(|(at, _)| (at, Vec::new())).collect();
        for symbol in self.file.symbols().chain(self.file.dynamic_symbols()) {
            // In assembly, a symbol without a size may mark data among the code.
            let is_function = symbol.size() > 0 || all.contains_key(&symbol.address());
            if symbol.kind() == SymbolKind::Text && symbol.is_definition() && is_function {
                all.entry(symbol.address()).or_default().extend(symbol.name());
            }
        }
        all
    }

    /// The address, the size and the name of each function that has a symbol.
    pub fn sized(&self) -> impl Iterator<Item = (u64, u64, &'a [u8])> {
        let all = self.file.symbols().chain(self.file.dynamic_symbols());
        all.filter(|symbol| symbol.kind() == SymbolKind::Text && symbol.is_definition() && symbol.size() > 0)
            .filter_map(|symbol| Some((symbol.address(), symbol.size(), symbol.name_bytes().ok()?)))
    }

    /// The address and the size of a function or a variable that the file exports.
    pub fn exported(&self, name: &str) -> Option<(u64, u64)> {
        let mut all = self.file.dynamic_symbols().chain(self.file.symbols());
        all.find(|it| it.is_definition() && it.name_bytes() == Ok(name.as_bytes())).map(|it| (it.address(), it.size()))
    }

    /// The address and the size of each function that the unwind tables describe.
    pub fn unwound(&self) -> Vec<(u64, u64)> {
        let Some(part) = self.section(".eh_frame") else { return Vec::new() };
        let (mut frames, mut all) = (EhFrame::new(part.bytes, LittleEndian), Vec::new());
        frames.set_address_size(8);
        let bases = BaseAddresses::default().set_eh_frame(part.address);
        let mut entries = frames.entries(&bases);
        while let Ok(Some(entry)) = entries.next() {
            // The range of a signal trampoline begins inside the instruction before it.
            if let CieOrFde::Fde(partial) = entry
                && let Ok(function) = partial.parse(EhFrame::cie_from_offset)
                && !function.is_signal_trampoline()
            {
                all.push((function.initial_address(), function.len()));
            }
        }
        all
    }
}
