# Lets gdb show the stack of a program on a simulated machine. A waiting thread is inside the shim, which has stacks of
# its own and no unwind tables. The registers of the program lie at the end of one of these stacks; see `frames` and
# `patches` of the shim.
python
import struct

import gdb.unwinder

SHIM, STACKS, STACK_BYTES, JUMP_BYTES, RED_ZONE = 0x670000000000, 0x670200000000, 1 << 17, 1 << 16, 128
OF_JUMP = "r15 r14 r13 r12 rbp rbx r9 r8 r10 rdx rsi rdi rip rsp".split()
OF_SIGNAL = "r8 r9 r10 r11 r12 r13 r14 r15 rdi rsi rbp rbx rdx rax rcx rsp rip".split()


def words(address, count):
    return list(struct.unpack(f"<{count}Q", gdb.selected_inferior().read_memory(address, 8 * count)))


def saved(sp):
    middle = sp - sp % STACK_BYTES + JUMP_BYTES
    if sp < middle:
        return dict(zip(OF_JUMP, words(middle - 8 * len(OF_JUMP), len(OF_JUMP)))), True
    # The context of a signal has the address and the size of its stack just before the registers.
    top = words(middle, JUMP_BYTES // 8)
    at = max(at for at in range(len(top) - 2) if top[at] == middle and top[at + 2] == STACK_BYTES - JUMP_BYTES)
    registers = dict(zip(OF_SIGNAL, top[at + 3 :]))
    if not SHIM <= registers["rip"] < STACKS:
        return registers, False
    return {**registers, "rip": words(registers["rsp"], 1)[0], "rsp": registers["rsp"] + 8 + RED_ZONE}, True


def behind_stub(address):
    """A call that came by a jump goes on in a stub, which compares the result and jumps back into the program."""
    code = gdb.selected_inferior().architecture().disassemble(address, count=4)
    jumps = [line["asm"].split()[1] for line in code if line["asm"].startswith("jmp")]
    return int(jumps[0], 16) if jumps and jumps[0].startswith("0x") else address


class Id:
    def __init__(self, sp, pc):
        self.sp, self.pc = sp, pc


class Shim(gdb.unwinder.Unwinder):
    def __call__(self, frame):
        pc, sp = frame.read_register("rip"), frame.read_register("rsp")
        if not SHIM <= int(pc) < STACKS <= int(sp) < STACKS + (1 << 32):
            return None
        registers, is_of_jump = saved(int(sp))
        if is_of_jump:
            registers["rip"] = behind_stub(registers["rip"])
        info = frame.create_unwind_info(Id(sp, pc))
        for name, value in registers.items():
            info.add_saved_register(name, gdb.Value(struct.pack("<Q", value), frame.read_register(name).type))
        return info


gdb.unwinder.register_unwinder(None, Shim("shim"), replace=True)
gdb.invalidate_cached_frames()
end
