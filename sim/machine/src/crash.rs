//! Names the function in which a signal ends a process: the innermost one that belongs to the system under test.
//!
//! The faulting instruction is often in the C library, as in `abort` or `memcpy`, or in a handler that raises the
//! signal again. So this module walks up the stack. A function without a symbol gets no name, because its address
//! changes with each build.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    ops::Range,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use functions::stack::{self, Code, Registers};

use crate::{
    breakpoints::{is_of_system, is_runtime},
    isolate, root,
};

/// The most frames that are read. A stack that has overflowed has far more.
const FRAMES_MAX: usize = 64;

/// The size of a return address.
const WORD_BYTES: u64 = 8;

/// The names of the frames of crashed processes, by the position of the process.
pub type Stacks = BTreeMap<u32, Vec<String>>;

/// A mapping of a file with code.
pub struct Mapping {
    pub addresses: Range<u64>,
    pub offset: u64,
    pub is_private: bool,
    /// The path on its host, and the one by which the harness reaches the file.
    pub path: PathBuf,
    pub real: PathBuf,
}

/// Returns the name for a process whose running thread waits with these registers.
pub fn function(pid: u32, registers: Registers) -> Option<String> {
    let (program, mappings, memory) = open(pid)?;
    let frames = frames(&mappings, &memory, registers);
    for (mapping, offset) in frames.into_iter().filter(|(mapping, _)| is_of_system(&mapping.path, &program)) {
        match isolate::with_contents(&mapping.real, |file| stack::code_at(file, offset)).ok()? {
            Code::Named(name) => return Some(name),
            Code::Runtime => {}
            _ => return None,
        }
    }
    None
}

/// Describes an address in the code of a process: its function, if that has a name, and its place in its file.
pub fn place(pid: u32, address: u64) -> Option<String> {
    let (_, mappings, _) = open(pid).filter(|_| address != 0)?;
    let Some(mapping) = mappings.iter().find(|mapping| mapping.addresses.contains(&address)) else {
        return Some("code that it has generated".to_owned());
    };
    let offset = (address - mapping.addresses.start + mapping.offset) as usize;
    let place = format!("offset {offset:#x} of {}", mapping.path.display());
    Some(match isolate::with_contents(&mapping.real, |file| stack::code_at(file, offset)) {
        Ok(Code::Named(name)) => format!("`{name}`, at {place}"),
        _ => format!("the code at {place}"),
    })
}

/// Returns the frames of such a process for a report. One without a symbol has its file and its offset in that.
pub fn frame_names(pid: u32, registers: Registers) -> Option<Vec<String>> {
    let (_, mappings, memory) = open(pid)?;
    let name = |(mapping, offset): (&Mapping, usize)| {
        let file = Some(mapping.path.file_name()?.to_string_lossy()).filter(|file| !is_runtime(file))?;
        match isolate::with_contents(&mapping.real, |file| stack::code_at(file, offset)).ok()? {
            Code::Named(name) => Some(name),
            Code::Runtime => None,
            _ => Some(format!("{file}+{offset:#x}")),
        }
    };
    Some(frames(&mappings, &memory, registers).into_iter().filter_map(name).collect())
}

/// Returns the frames of a thread that waits in a call.
pub fn waiting_frames(pid: u32, [rip, rsp, rbp]: Registers) -> Option<Vec<String>> {
    // A call that came by a jump goes on in a stub: `cmp rax, …`, and a jump back into the program.
    let mut code = [0; 11];
    open(pid)?.2.read_exact_at(&mut code, rip).ok()?;
    let rip = match code {
        [0x48, 0x3d, _, _, _, _, 0xe9, distance @ ..] => {
            (rip + code.len() as u64).wrapping_add_signed(i32::from_le_bytes(distance).into())
        }
        _ => rip,
    };
    frame_names(pid, [rip, rsp, rbp])
}

/// The program of a process, its mappings with code, and its memory.
pub fn open(pid: u32) -> Option<(PathBuf, Vec<Mapping>, File)> {
    let process = root::real_folder(pid)?;
    let program = process.join("exe").read_link().ok()?;
    let maps = fs::read_to_string(process.join("maps")).ok()?;
    let mappings = maps.lines().filter_map(|line| Mapping::parse(line, &process, &program)).collect();
    Some((program, mappings, File::open(process.join("mem")).ok()?))
}

/// The place of each frame in its file, from the innermost one on. Those of signal handlers are left out.
fn frames<'a>(mappings: &'a [Mapping], memory: &File, mut registers: Registers) -> Vec<(&'a Mapping, usize)> {
    let read = |address| {
        let mut word = [0; WORD_BYTES as usize];
        memory.read_exact_at(&mut word, address).ok().map(|()| u64::from_le_bytes(word))
    };
    let (mut frames, mut is_interrupted) = (Vec::new(), true);
    for _ in 0..FRAMES_MAX {
        let [rip, rsp, rbp] = registers;
        // A return address lies behind its call, which may be the last instruction of the function.
        let address = if is_interrupted { rip } else { rip.wrapping_sub(1) };
        let Some(mapping) = mappings.iter().find(|mapping| mapping.addresses.contains(&address)) else {
            // A call through a bad pointer has left only its return address.
            let Some(caller) = read(rsp).filter(|_| is_interrupted) else { break };
            (registers, is_interrupted) = ([caller, rsp + WORD_BYTES, rbp], false);
            continue;
        };
        let offset = (address - mapping.addresses.start + mapping.offset) as usize;
        frames.push((mapping, offset));
        let caller = isolate::with_contents(&mapping.real, |file| stack::caller(file, offset, registers, &read));
        let Ok(Some(caller)) = caller else { break };
        (registers, is_interrupted) = (caller.registers, caller.is_interrupted);
        if is_interrupted {
            frames.clear();
        }
    }
    frames
}

impl Mapping {
    /// Reads a line of `maps`. `process` is the directory in `/proc`, and `program` the path of its program.
    fn parse(line: &str, process: &Path, program: &Path) -> Option<Self> {
        let hex = |text| u64::from_str_radix(text, 16).ok();
        let mut fields = line.split(' ');
        let ((start, end), rights, offset) = (fields.next()?.split_once('-')?, fields.next()?, fields.next()?);
        let path = &line[line.find('/').filter(|_| rights.contains('x'))?..];
        let is_program = Path::new(path) == program;
        let real = if is_program { process.join("exe") } else { process.join(format!("root{path}")) };
        let is_private = rights.ends_with('p');
        Some(Self { addresses: hex(start)?..hex(end)?, offset: hex(offset)?, is_private, path: path.into(), real })
    }
}
