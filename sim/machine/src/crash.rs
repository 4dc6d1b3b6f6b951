//! Unwinds the stacks of simulated processes, to name the function in which one crashed, hangs or loops.
//!
//! A crash is attributed to the innermost function that belongs to the system under test. The faulting instruction
//! itself is often in the C library, as in `abort` or `memcpy`, or in a handler that raises the signal again. A crash
//! in a function without a symbol gets no name, because the address changes with each build.
//!
//! The harness reads the process's memory through `/proc`, while the thread waits in the shim.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    ops::Range,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use functions::stack::{self, Code, Registers};

use crate::{
    breakpoints::{is_code_under_test, is_runtime_library},
    isolate,
    kernel::crash_handlers::OpenHandler,
    root,
};

/// The most stack frames to unwind. A stack that overflowed has far more.
const FRAMES_MAX: usize = 64;

/// The size of a return address.
const WORD_BYTES: u64 = 8;

/// The frame names of each crashed process, innermost first. The key is the process's index in the kernel model.
pub type Stacks = BTreeMap<u32, Vec<String>>;

/// A live process whose code mappings and memory the harness can read.
pub struct InspectedProcess {
    /// The path of its executable on its machine.
    pub program: PathBuf,
    /// Its executable file mappings.
    pub mappings: Vec<CodeMapping>,
    /// Its `/proc/PID/mem`.
    memory: File,
}

/// An executable mapping of a file, as listed in `/proc/PID/maps`.
pub struct CodeMapping {
    pub addresses: Range<u64>,
    /// The file offset of the first mapped byte.
    pub offset: u64,
    /// Whether the mapping is `MAP_PRIVATE`.
    pub is_private: bool,
    /// The file's path on the process's machine.
    pub path: PathBuf,
    /// The path below `/proc/PID` through which the harness can open the file.
    pub real_path: PathBuf,
}

/// Whether a thread is still inside a signal handler that it entered.
pub enum HandlerOnStack {
    Yes,
    No,
    /// The signal frame is intact, but the code below it has no unwind tables.
    Unknown,
}

/// The state of a thread in one of its stack frames.
#[derive(Clone, Copy)]
struct Position {
    registers: Registers,
    /// Whether `rip` points at an instruction that was interrupted, rather than being a return address.
    is_interrupted: bool,
}

impl Position {
    fn code_address(&self) -> u64 {
        let [rip, ..] = self.registers;
        // A return address points past its call, which may be the last instruction of the function.
        if self.is_interrupted { rip } else { rip.wrapping_sub(1) }
    }
}

/// A stack frame, identified by the position of its current instruction in a mapped file.
struct Frame<'a> {
    mapping: &'a CodeMapping,
    /// The instruction's offset in the file.
    offset: usize,
}

/// Returns the innermost function of the system under test on the stack of a crashed thread, which waits with these
/// registers. Returns `None` if there is no such function, or if it has no symbol.
pub fn crashed_function(pid: u32, registers: Registers) -> Option<String> {
    let process = InspectedProcess::open(pid)?;
    for frame in process.unwind(registers) {
        if !is_code_under_test(&frame.mapping.path, &process.program) {
            continue;
        }
        match frame.mapping.code_at(frame.offset)? {
            Code::Named(name) => return Some(name),
            Code::Runtime => {}
            _ => return None,
        }
    }
    None
}

/// Describes a code address of a process for an error message: its function if that has a symbol, its file, and its
/// offset in the file. Returns `None` if the address is zero, or if the process cannot be inspected.
pub fn describe_address(pid: u32, address: u64) -> Option<String> {
    let process = InspectedProcess::open(pid)?;
    if address == 0 {
        return None;
    }
    let Some(Frame { mapping, offset }) = process.frame_at(address) else {
        return Some("code that it has generated".to_owned());
    };
    let location = format!("offset {offset:#x} of {}", mapping.path.display());
    Some(match mapping.code_at(offset) {
        Some(Code::Named(name)) => format!("`{name}`, at {location}"),
        _ => format!("the code at {location}"),
    })
}

/// Returns a stack trace for a report, innermost frame first, of a thread that waits with these registers.
///
/// Frames in the language runtime are left out. A frame without a symbol is shown as `file+offset`. Returns `None` if
/// the process cannot be inspected.
pub fn frame_names(pid: u32, registers: Registers) -> Option<Vec<String>> {
    let process = InspectedProcess::open(pid)?;
    Some(process.unwind(registers).iter().filter_map(Frame::name).collect())
}

/// Returns the function names on the stack of a thread that is blocked in a system call, innermost first, as
/// [`frame_names`] does. Returns `None` if the process cannot be inspected.
pub fn blocked_frame_names(pid: u32, registers: Registers) -> Option<Vec<String>> {
    frame_names(pid, InspectedProcess::open(pid)?.outside_stub(registers))
}

impl InspectedProcess {
    /// Reads a process's executable path and mappings from `/proc`, and opens its memory. Returns `None` if any of that
    /// fails, for example because the process exited.
    pub fn open(pid: u32) -> Option<Self> {
        let proc_dir = root::real_proc_dir(pid)?;
        let program = proc_dir.join("exe").read_link().ok()?;
        let maps = fs::read_to_string(proc_dir.join("maps")).ok()?;
        let mappings = maps.lines().filter_map(|line| CodeMapping::parse(line, &proc_dir, &program)).collect();
        let memory = File::open(proc_dir.join("mem")).ok()?;
        Some(Self { program, mappings, memory })
    }

    /// Looks for a signal handler on the stack of a thread that is in a system call with these registers.
    pub fn find_handler(&self, registers: Registers, handler: &OpenHandler) -> HandlerOnStack {
        let mut last_rsp = 0;
        for Position { registers: [rip, rsp, _], .. } in self.positions(self.outside_stub(registers)) {
            if rip == handler.restorer && rsp == handler.frame + WORD_BYTES {
                return HandlerOnStack::Yes;
            }
            last_rsp = rsp;
        }
        let is_intact = handler.encloses(last_rsp) && self.read_word(handler.frame) == Some(handler.restorer);
        if is_intact { HandlerOnStack::Unknown } else { HandlerOnStack::No }
    }

    /// If the shim has patched a system call into a jump, the thread resumes in a stub outside the program's code. The
    /// stub ends with `cmp rax, imm32` and a `jmp rel32` back into the program, so unwinding starts at that target.
    fn outside_stub(&self, [rip, rsp, rbp]: Registers) -> Registers {
        let mut code = [0; 11];
        match self.memory.read_exact_at(&mut code, rip).map(|()| code) {
            Ok([0x48, 0x3d, _, _, _, _, 0xe9, distance @ ..]) => {
                [(rip + code.len() as u64).wrapping_add_signed(i32::from_le_bytes(distance).into()), rsp, rbp]
            }
            _ => [rip, rsp, rbp],
        }
    }

    /// Returns the frames of a stack, innermost first. Frames that belong to signal handlers are left out, so the first
    /// frame is the one that the signal interrupted.
    fn unwind(&self, registers: Registers) -> Vec<Frame<'_>> {
        let mut frames = Vec::new();
        for position in self.positions(registers) {
            if position.is_interrupted {
                frames.clear();
            }
            frames.extend(self.frame_at(position.code_address()));
        }
        frames
    }

    /// Walks up the stack from `registers`.
    fn positions(&self, registers: Registers) -> impl Iterator<Item = Position> {
        let innermost = Position { registers, is_interrupted: true };
        std::iter::successors(Some(innermost), |position| self.caller(position)).take(FRAMES_MAX)
    }

    fn caller(&self, position: &Position) -> Option<Position> {
        let Some(Frame { mapping, offset }) = self.frame_at(position.code_address()) else {
            // After a call through a bad pointer, the return address is still on top of the stack.
            let [_, rsp, rbp] = position.registers;
            let return_address = self.read_word(rsp).filter(|_| position.is_interrupted)?;
            return Some(Position { registers: [return_address, rsp + WORD_BYTES, rbp], is_interrupted: false });
        };
        let read_word = |address| self.read_word(address);
        let find_caller = |file: &[u8]| stack::caller(file, offset, position.registers, &read_word);
        let caller = isolate::with_mapped_path(&mapping.real_path, find_caller).ok()??;
        Some(Position { registers: caller.registers, is_interrupted: caller.is_interrupted })
    }

    fn read_word(&self, address: u64) -> Option<u64> {
        let mut word = [0; WORD_BYTES as usize];
        self.memory.read_exact_at(&mut word, address).ok()?;
        Some(u64::from_le_bytes(word))
    }

    /// Finds the file and the offset of a code address. Returns `None` if no code file is mapped there.
    fn frame_at(&self, address: u64) -> Option<Frame<'_>> {
        let mapping = self.mappings.iter().find(|mapping| mapping.addresses.contains(&address))?;
        Some(Frame { mapping, offset: (address - mapping.addresses.start + mapping.offset) as usize })
    }
}

impl Frame<'_> {
    /// Returns the function's name, or `file+offset` if it has no symbol. Returns `None` for a frame in the language
    /// runtime or in an unreadable file.
    fn name(&self) -> Option<String> {
        let file_name = self.mapping.path.file_name()?.to_string_lossy();
        if is_runtime_library(&file_name) {
            return None;
        }
        let offset = self.offset;
        match self.mapping.code_at(offset)? {
            Code::Named(name) => Some(name),
            Code::Runtime => None,
            _ => Some(format!("{file_name}+{offset:#x}")),
        }
    }
}

impl CodeMapping {
    /// Parses a line of `/proc/PID/maps`. Returns `None` unless it describes an executable mapping of a file.
    ///
    /// `proc_dir` is the process's directory in `/proc`, and `program` is the path of its executable.
    fn parse(line: &str, proc_dir: &Path, program: &Path) -> Option<Self> {
        let mut fields = line.split(' ');
        let (start, end) = fields.next()?.split_once('-')?;
        let permissions = fields.next()?;
        let offset = fields.next()?;
        if !permissions.contains('x') {
            return None;
        }

        let path = &line[line.find('/')?..];
        let is_program = Path::new(path) == program;
        let real_path = if is_program { proc_dir.join("exe") } else { proc_dir.join(format!("root{path}")) };
        let hex = |text| u64::from_str_radix(text, 16).ok();
        Some(Self {
            addresses: hex(start)?..hex(end)?,
            offset: hex(offset)?,
            is_private: permissions.ends_with('p'),
            path: path.into(),
            real_path,
        })
    }

    /// Looks up the function at an offset in the mapped file. Returns `None` if the file cannot be read.
    fn code_at(&self, offset: usize) -> Option<Code> {
        isolate::with_mapped_path(&self.real_path, |file| stack::code_at(file, offset)).ok()
    }
}
