//! Checks that the simulated vDSO functions accept the same callers as those of Linux, including ones with an unaligned
//! stack.

use crate::{
    compilers::built,
    outcome::{Sign::Passed, expect},
};

/// Calls each function with every alignment of the stack, and exits with 1 if one fails or leaves its result unset.
const SOURCE: &str = r#"#include <dlfcn.h>
    long shifted(void *first, void *second, void *function, long shift);
    __asm__("shifted: push %rbx; mov %rsp, %rbx; sub %rcx, %rsp; call *%rdx; mov %rbx, %rsp; pop %rbx; ret");
    int main(void) {
        void *vdso = dlopen("linux-vdso.so.1", RTLD_LAZY | RTLD_NOLOAD);
        int out[4];
        struct { char *name; void *first, *second; } calls[] = {
            {"__vdso_clock_gettime", 0, out}, {"__vdso_clock_getres", 0, out},
            {"__vdso_gettimeofday", out, 0}, {"__vdso_time", out, 0}, {"__vdso_getcpu", out, 0},
        };
        for (int call = 0; call < 5; call++)
            for (long shift = 0; shift < 16; shift++) {
                out[0] = -1;
                if (shifted(calls[call].first, calls[call].second, dlsym(vdso, calls[call].name), shift) < 0) return 1;
                if (out[0] == -1) return 1;
            }
    }"#;

#[test]
fn the_vdso_accepts_an_unaligned_stack() {
    let folder = built(("clocks.c", SOURCE), "cc", &["-ldl"]);
    folder.write("system.toml", "[test]\ncommand = './server'\n");
    expect(folder.line("run system.toml --seed 1"), 0, &[Passed(1)]);
}
