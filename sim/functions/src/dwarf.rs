//! Reads the source lines of functions, and the names of inlined ones, from debug information.

use std::{collections::BTreeSet, convert::Infallible, path::PathBuf};

use gimli::{AttributeValue, DwarfSections, EndianSlice, FileEntry, LineProgramHeader, LittleEndian, UnitOffset};

use crate::{Description, Function, elf::Elf, names};

type Reader<'a> = EndianSlice<'a, LittleEndian>;
type Unit<'a> = gimli::UnitRef<'a, Reader<'a>>;

/// The most references that lead from an inlined call to the name of its function.
const REFERENCES_MAX: usize = 4;

/// Adds all that the debug information has. A damaged unit adds its beginning.
pub fn add(elf: &Elf<'_>, description: &mut Description) {
    let Ok(sections) = DwarfSections::load(|id| Ok::<_, Infallible>(elf.unpacked(id.name())));
    let dwarf = sections.borrow(|bytes| EndianSlice::new(bytes, LittleEndian));
    let mut headers = dwarf.units();
    let units: Vec<_> = std::iter::from_fn(|| headers.next().ok()?).filter_map(|it| dwarf.unit(it).ok()).collect();
    let units: Vec<Unit<'_>> = units.iter().map(|unit| unit.unit_ref(&dwarf)).collect();
    for unit in &units {
        let _ = add_lines(*unit, &mut description.functions);
        let _ = add_inlined(*unit, &units, &mut description.inlined);
    }
}

/// After a tail call, GCC leaves a row of the caller at the address of the next function. That row is no statement, or
/// its sequence ends there.
fn add_lines(unit: Unit<'_>, functions: &mut [Function]) -> gimli::Result<()> {
    let Some(mut rows) = unit.line_program.clone().map(|program| program.rows()) else { return Ok(()) };
    let mut first = None::<(usize, Option<(String, u32)>)>;
    while let Some((header, row)) = rows.next_row()? {
        if let Some((at, source)) = first.take_if(|(at, _)| functions[*at].address != row.address()) {
            functions[at].source = source;
        }
        if row.end_sequence() {
            first = None;
        } else if let Ok(at) = functions.binary_search_by_key(&row.address(), |function| function.address)
            && let (None, None, true, Some(file)) = (&first, &functions[at].source, row.is_stmt(), row.file(header))
        {
            first = Some((at, path(unit, header, file).zip(row.line().map(|line| line.get() as u32))));
        }
    }
    Ok(())
}

fn path<'a>(unit: Unit<'a>, header: &LineProgramHeader<Reader<'a>>, file: &FileEntry<Reader<'a>>) -> Option<String> {
    let directory = file.directory(header).and_then(|name| unit.attr_string(name).ok());
    let parts = [unit.comp_dir, directory, Some(unit.attr_string(file.path_name()).ok()?)];
    let path: PathBuf = parts.into_iter().flatten().map(|part| part.to_string_lossy().into_owned()).collect();
    path.components().collect::<PathBuf>().into_os_string().into_string().ok()
}

fn add_inlined<'a>(unit: Unit<'a>, units: &[Unit<'a>], inlined: &mut BTreeSet<String>) -> gimli::Result<()> {
    let mut entries = unit.entries();
    while let Some(entry) = entries.next_dfs()? {
        if entry.tag() == gimli::DW_TAG_inlined_subroutine {
            inlined.extend(name(unit, units, entry.offset()));
        }
    }
    Ok(())
}

/// The name of an entry, or of the one that it refers to.
fn name<'a>(mut unit: Unit<'a>, units: &[Unit<'a>], mut offset: UnitOffset) -> Option<String> {
    let mut plain = None;
    for _ in 0..REFERENCES_MAX {
        let entry = unit.entry(offset).ok()?;
        let text = |key| Some(unit.attr_string(entry.attr_value(key)?).ok()?.to_string_lossy().into_owned());
        if let Some(symbol) = text(gimli::DW_AT_linkage_name) {
            return names::readable(&symbol).map(|it| it.name);
        }
        plain = plain.or(text(gimli::DW_AT_name));
        match entry.attr_value(gimli::DW_AT_abstract_origin).or(entry.attr_value(gimli::DW_AT_specification)) {
            Some(AttributeValue::UnitRef(next)) => offset = next,
            Some(AttributeValue::DebugInfoRef(next)) => {
                let begins_before = |it: &Unit<'_>| it.header.debug_info_offset().is_some_and(|begin| begin <= next);
                unit = *units[..units.partition_point(begins_before)].last()?;
                offset = next.to_unit_offset(&unit.header)?;
            }
            _ => break,
        }
    }
    plain.map(|name| names::without_arguments(&name))
}
