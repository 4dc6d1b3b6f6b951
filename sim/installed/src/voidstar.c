// The library that the SDKs of Antithesis look for, and the program `ANTITHESIS_STOP_FAULTS`.
//
// Both use no C library, so that they work in every image. They write lines to the notes of the machine.

#include <stddef.h>
#include <stdint.h>

enum { WRITEV = 20, OPEN = 2, CLOSE = 3, EXIT_GROUP = 231, GETRANDOM = 318, WRITE_ONLY_CLOSE_ON_EXEC = 02000001 };

struct part {
    const char *at;
    size_t bytes;
};

static long call(long number, long first, long second, long third) {
    __asm__ volatile("syscall" : "+a"(number) : "D"(first), "S"(second), "d"(third) : "rcx", "r11", "memory");
    return number;
}

// One call writes the whole line, so no other thread comes between. A program may close descriptors that it does not
// know, so none stays open.
static void note(const struct part *parts, long count) {
    long file = call(OPEN, (long)"/machine/notes", WRITE_ONLY_CLOSE_ON_EXEC, 0);
    call(WRITEV, file, (long)parts, count);
    call(CLOSE, file, 0, 0);
}

#ifdef STOP_FAULTS

__asm__(".globl _start\n_start: mov %rsp, %rdi\ncall stop_faults");

// The stack begins with the number of arguments, and the arguments.
void stop_faults(char **stack) {
    const char *seconds = (long)stack[0] == 2 ? stack[2] : "";
    size_t digits = 0;
    while ((seconds[digits] >= '0' && seconds[digits] <= '9') || seconds[digits] == '.') digits++;
    if (digits == 0 || seconds[digits] != 0) call(EXIT_GROUP, 2, 0, 0);
    struct part parts[] = {{"{\"reenact_stop_faults\":\"", 24}, {seconds, digits}, {"\"}\n", 3}};
    note(parts, 3);
    call(EXIT_GROUP, 0, 0, 0);
}

#else

void fuzz_json_data(const char *message, size_t bytes) {
    struct part parts[] = {{message, bytes}, {"\n", 1}};
    note(parts, 2);
}

void fuzz_flush(void) {}

// The machine answers from the seed.
uint64_t fuzz_get_random(void) {
    uint64_t bits = 0;
    call(GETRANDOM, (long)&bits, sizeof bits, 0);
    return bits;
}

// Programs that report their coverage need these functions to start. The search does not use it.
size_t init_coverage_module(size_t edges, const char *symbols) { return 0; }
_Bool notify_coverage(size_t edge) { return 0; }
void __sanitizer_cov_trace_pc_guard_init(uint32_t *begin, uint32_t *end) {}
void __sanitizer_cov_trace_pc_guard_internal(uint32_t *guard, uint64_t address) {}
void __sanitizer_cov_trace_pc_guard(uint32_t *guard) {}

#endif
