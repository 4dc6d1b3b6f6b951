//! Recognises the stack check in the prologue of a Go function.

use crate::StackCheck;

/// The check at the beginning of this code. Functions without a frame, and those with `nosplit`, have none.
pub fn stack_check(code: &[u8]) -> Option<StackCheck> {
    // mov rcx, fs:[-8]
    let (is_in_register, code) = match code.strip_prefix(b"\x64\x48\x8b\x0c\x25\xf8\xff\xff\xff") {
        Some(rest) => (false, rest),
        None => (true, code),
    };
    let frame = match (is_in_register, code) {
        // cmp rsp, [GOROUTINE + 16]
        (true, [0x49, 0x3b, 0x66, 0x10, ..]) | (false, [0x48, 0x3b, 0x61, 0x10, ..]) => 0,
        // lea r12 or rax, [rsp - FRAME], and then the same comparison for that register
        (true, [0x4c, 0x8d, 0x64, 0x24, byte, 0x4d, 0x3b, 0x66, 0x10, ..])
        | (false, [0x48, 0x8d, 0x44, 0x24, byte, 0x48, 0x3b, 0x41, 0x10, ..]) => i32::from(*byte as i8),
        (true, [0x4c, 0x8d, 0xa4, 0x24, a, b, c, d, 0x4d, 0x3b, 0x66, 0x10, ..])
        | (false, [0x48, 0x8d, 0x84, 0x24, a, b, c, d, 0x48, 0x3b, 0x41, 0x10, ..])
        // mov r12, rsp; sub r12, FRAME; jb; cmp r12, [r14 + 16]
        | (true, [0x49, 0x89, 0xe4, 0x49, 0x81, 0xec, a, b, c, d, 0x72, _, 0x4d, 0x3b, 0x66, 0x10, ..])
        | (true, [0x49, 0x89, 0xe4, 0x49, 0x81, 0xec, a, b, c, d, 0x0f, 0x82, _, _, _, _, 0x4d, 0x3b, 0x66, 0x10, ..]) => {
            i32::from_le_bytes([*a, *b, *c, *d])
        }
        _ => return None,
    };
    Some(StackCheck { is_in_register, frame: frame.unsigned_abs() })
}
