//! Unwinds a thread's stack and names its functions, so that different crashes can be told apart.
//!
//! It uses the unwind tables, and tracks only `rip`, `rsp` and `rbp`, because compilers address a frame through `rsp`
//! or `rbp`.

use gimli::{
    BaseAddresses, CfaRule, EhFrame, EhFrameHdr, LittleEndian, RegisterRule, UnwindContext, UnwindSection as _, X86_64,
};

use crate::{Owner, elf::Elf, names};

/// The places of `rip`, `rsp` and `rbp` in a `ucontext_t`.
const IN_CONTEXT: [u64; 3] = [168, 160, 120];

/// The functions of the C library through which a program ends itself. A static program contains them.
const RAISING: [&str; 6] = ["abort", "raise", "gsignal", "kill", "tgkill", "pthread_kill"];

/// The values of `rip`, `rsp` and `rbp`.
pub type Registers = [u64; 3];

/// The frame above another one.
#[derive(Clone, Copy, Debug)]
pub struct Caller {
    /// Its registers.
    pub registers: Registers,
    /// Whether a signal has interrupted it. All frames below then belong to the handler.
    pub is_interrupted: bool,
}

/// The kinds of code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Code {
    /// A function of the program or of a dependency, with its readable name.
    Named(String),
    /// The runtime or the standard library of the language.
    Runtime,
    /// The file has no symbol for it.
    Unknown,
}

/// Returns the caller of a frame that is at an offset of a file. `read` loads a word of the thread's memory.
pub fn caller(file: &[u8], offset: usize, frame: Registers, read: &dyn Fn(u64) -> Option<u64>) -> Option<Caller> {
    let (elf, [_, rsp, rbp]) = (Elf::parse(file)?, frame);
    let (address, part) = (elf.address_of(offset)?, elf.section(".eh_frame")?);
    let mut frames = EhFrame::new(part.bytes, LittleEndian);
    frames.set_address_size(8);
    let bases = BaseAddresses::default().set_eh_frame(part.address);
    let function = match elf.section(".eh_frame_hdr") {
        Some(index) => {
            let bases = bases.clone().set_eh_frame_hdr(index.address);
            let index = EhFrameHdr::new(index.bytes, LittleEndian).parse(&bases, 8).ok()?;
            index.table()?.fde_for_address(&frames, &bases, address, EhFrame::cie_from_offset).ok()?
        }
        None => frames.fde_for_address(&bases, address, EhFrame::cie_from_offset).ok()?,
    };
    if function.is_signal_trampoline() {
        let [rip, rsp, rbp] = IN_CONTEXT.map(|place| read(rsp.wrapping_add(place)));
        return Some(Caller { registers: [rip?, rsp?, rbp?], is_interrupted: true });
    }
    let mut context = Box::new(UnwindContext::new());
    let row = function.unwind_info_for_address(&frames, &bases, &mut context, address).ok()?;
    let top = match *row.cfa() {
        CfaRule::RegisterAndOffset { register: X86_64::RSP, offset } => rsp.wrapping_add_signed(offset),
        CfaRule::RegisterAndOffset { register: X86_64::RBP, offset } => rbp.wrapping_add_signed(offset),
        _ => return None,
    };
    let saved = |register| match row.register(register) {
        Some(RegisterRule::Offset(offset)) => read(top.wrapping_add_signed(offset)),
        _ => None,
    };
    Some(Caller { registers: [saved(X86_64::RA)?, top, saved(X86_64::RBP).unwrap_or(rbp)], is_interrupted: false })
}

/// Returns the code at an offset of a file. That of Go is unknown, because its runtime prints the stack itself.
pub fn code_at(file: &[u8], offset: usize) -> Code {
    let elf = Elf::parse(file).filter(|elf| elf.section(".gopclntab").is_none());
    let symbols = elf.and_then(|elf| Some(elf.symbols_at(elf.address_of(offset)?))).unwrap_or_default();
    // Compilers move the code that leads to `abort` to a part such as `name.cold`.
    let whole = |symbol| [".cold", ".part"].iter().fold(symbol, |it: &str, part| it.split(part).next().unwrap_or(it));
    let named = symbols.into_iter().map(whole).filter_map(names::readable).collect();
    let function = names::function(0, offset, named, None, false);
    match function.spellings.into_iter().next() {
        None => Code::Unknown,
        Some(name) if function.owner == Owner::Runtime || RAISING.contains(&&name[..]) => Code::Runtime,
        Some(name) => Code::Named(name),
    }
}
