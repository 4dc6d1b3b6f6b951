//! Compiles `src/voidstar.c` into the library that Antithesis SDKs load, and into the `stop-faults` program. Every
//! simulated machine gets both.

use std::{env, path::PathBuf, process::Command};

fn main() {
    println!("cargo::rerun-if-changed=src/voidstar.c");
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("Cargo sets OUT_DIR"));
    let library = ["-shared", "-fPIC", "-Wl,-soname,libvoidstar.so,--hash-style=both"];
    for (name, flags) in [("libvoidstar.so", library), ("stop-faults", ["-static", "-no-pie", "-DSTOP_FAULTS"])] {
        // Rust links with the C compiler, too.
        let mut compiler = Command::new(env::var_os("RUSTC_LINKER").unwrap_or_else(|| "cc".into()));
        compiler.args(["-O1", "-s", "-nostdlib", "-ffreestanding", "-fno-stack-protector", "-Wl,--build-id=none"]);
        let status = compiler.args(flags).arg("src/voidstar.c").arg("-o").arg(out.join(name)).status();
        assert!(
            status.is_ok_and(|status| status.success()),
            "the C compiler cannot make {name}; its messages are above"
        );
    }
}
