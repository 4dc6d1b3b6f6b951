//! Compiles this crate a second time, into the image that is loaded into each program.
//!
//! The image runs without a loader, so it is a flat binary that the machine maps at its link address. A build script
//! cannot pass a dependency to the compiler that it starts. So this one writes the constants from `linux-raw-sys` into
//! source files, which both compilations include.

use std::{
    env, fs,
    mem::offset_of,
    path::{Path, PathBuf},
    process::Command,
};

use linux_raw_sys::elf::{Elf_Ehdr, Elf_Phdr, PT_LOAD};

/// Takes the names from the table of calls.
macro_rules! calls {
    (
        answered { $($answered:ident => $handler:path, $support:expr $(, $mark:ident)*;)* }
        refused { $($($refused:ident)+ => $errno:ident, $reason:literal;)* }
        missing { $($missing:ident)* }
    ) => { calls!($($answered)* $($($refused)+)* $($missing)*); };
    ($($name:ident)*) => {
        pub const CALLS: &[(&str, u32)] = &[$((stringify!($name), linux_raw_sys::general::$name)),*];
    };
}

mod names;
#[path = "src/calls/table.rs"]
mod table;

fn main() {
    println!("cargo::rerun-if-changed=src");
    println!("cargo::rustc-check-cfg=cfg(image)");
    let target = env::var("TARGET").expect("Cargo sets TARGET");
    assert_eq!(target, "x86_64-unknown-linux-gnu", "the simulated machine does not run on this kind of computer");
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("Cargo sets OUT_DIR"));
    let write = |name: &str, bytes: &[u8]| fs::write(out.join(name), bytes).expect("Cargo's folder is writable");
    write("abi.rs", constants().as_bytes());
    write("call.rs", call_names().as_bytes());
    let (library, linked) = (out.join("libshim.a"), out.join("image.elf"));
    let mut compiler = Command::new(env::var_os("RUSTC").expect("Cargo sets RUSTC"));
    compiler.args(["src/lib.rs", "--crate-name=shim", "--crate-type=staticlib", "--edition=2024", "--cfg=image"]);
    // Cargo reports the warnings, when it compiles the same lines.
    compiler.args(["-Copt-level=3", "-Cpanic=abort", "-Ccodegen-units=1", "--cap-lints=allow", "--target", &target]);
    run(compiler.arg("-o").arg(&library), "compile the shim");
    // Rust links with the C compiler, too.
    let mut linker = Command::new(env::var_os("RUSTC_LINKER").unwrap_or_else(|| "cc".into()));
    linker.args(["-nostdlib", "-static", "-no-pie", "-Wl,--gc-sections", "-Wl,--build-id=none"]);
    run(linker.arg("-Wl,-T,src/image.ld").arg(&library).arg("-o").arg(&linked), "link the shim");
    write("image", &flat(&fs::read(&linked).expect("the linker made the file")));
}

/// The constants of the module `abi`.
fn constants() -> String {
    let calls = table::CALLS.iter().map(|(name, number)| (*name, "usize", i64::from(*number)));
    let constant = |(name, kind, value): (&str, &str, i64)| match kind {
        "Errno" | "Fd" => format!("pub const {name}: {kind} = {kind}({value});\n"),
        _ => format!("pub const {name}: {kind} = {value};\n"),
    };
    names::CONSTANTS.iter().copied().chain(calls).map(constant).collect()
}

/// The contents of the module `kernel::call`.
fn call_names() -> String {
    let (mut text, mut rows) = (String::new(), String::new());
    for (name, number) in table::CALLS {
        let name = name.trim_start_matches("__NR_");
        text += &format!("/// `{name}`\npub const {}: usize = {number};\n", name.trim_matches('_').to_uppercase());
        rows += &format!("({number}, {name:?}), ");
    }
    text + &format!("const NAMES: &[(usize, &str)] = &[{rows}];\n")
}

/// The segments of a program, as they lie in memory.
fn flat(program: &[u8]) -> Vec<u8> {
    let word = |at: usize| usize::from_le_bytes(program[at..at + 8].try_into().expect("eight bytes"));
    let (first, count) = (word(offset_of!(Elf_Ehdr, e_phoff)), word(offset_of!(Elf_Ehdr, e_phnum)) as u16);
    let segments = (0..count.into()).map(|index: usize| first + index * size_of::<Elf_Phdr>());
    let (mut image, mut start) = (Vec::new(), None);
    for segment in segments.filter(|segment| word(segment + offset_of!(Elf_Phdr, p_type)) as u32 == PT_LOAD) {
        let fields = [offset_of!(Elf_Phdr, p_offset), offset_of!(Elf_Phdr, p_vaddr), offset_of!(Elf_Phdr, p_filesz)];
        let [offset, address, bytes] = fields.map(|field| word(segment + field));
        image.resize(address - *start.get_or_insert(address), 0);
        image.extend_from_slice(&program[offset..offset + bytes]);
    }
    image
}

fn run(command: &mut Command, action: &str) {
    let program = Path::new(command.get_program()).display().to_string();
    let status = command.status();
    assert!(status.is_ok_and(|status| status.success()), "`{program}` cannot {action}; its messages are above");
}
