// Code that is hard to run from a copy. Each check passes on Linux, so it must pass with the jump counter.
#define _GNU_SOURCE
#include <assert.h>
#include <dlfcn.h>
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { PAGE = 4096, RW = PROT_READ | PROT_WRITE, RX = PROT_READ | PROT_EXEC, ANONYMOUS = MAP_PRIVATE | MAP_ANONYMOUS };

static sigjmp_buf after_fault;
static gregset_t registers;
static char *fault_address;

static void on_fault(int signal, siginfo_t *info, void *context) {
    memcpy(registers, ((ucontext_t *)context)->uc_mcontext.gregs, sizeof registers);
    fault_address = info->si_addr;
    siglongjmp(after_fault, signal);
}

static int run(void *code) { return ((int (*)(void))code)(); }

static int faults_at(void *code, void *instruction) {
    if (sigsetjmp(after_fault, 1)) return registers[REG_RIP] == (long)instruction;
    run(code);
    return 0;
}

// mov eax, value; ret
static char *write_function(char *code, int value) {
    memcpy(code, "\xb8....\xc3", 6);
    memcpy(code + 1, &value, 4);
    return code;
}

extern char divide[], division[], write_code[], code_write[], call_null[], null_call[], keep_flags[], pop_argument[],
    far_return[], in_file[];
__asm__(".pushsection .text; .intel_syntax noprefix\n"
        "divide: lea rax, [rip + divide]; xor ecx, ecx; division: div ecx\n"
        "write_code: mov esi, 7; code_write: mov [rip + __ehdr_start], eax\n"
        "call_null: mov ecx, 8; null_call: call [rcx]\n"
        // The carry flag and the red zone survive many time slices.
        "keep_flags: mov ecx, 3000000; mov dword ptr [rsp - 8], 4; stc; 1: lea rdx, [rip + 2f]; jmp rdx\n"
        "2: loop 1b; rep stosb; mov eax, 0; adc eax, [rsp - 8]; ret\n"
        "pop_argument: push 6; call 1f; ret; 1: mov eax, [rsp + 8]; ret 8\n"
        "far_return: mov eax, cs; push rax; lea rax, [rip + 1f]; push rax; retfq; 1: mov eax, 9; ret\n"
        ".balign 16; in_file: mov eax, 1; ret\n"
        ".att_syntax; .popsection");

static void faults_have_true_registers(void) {
    assert(faults_at(divide, division) && fault_address == division && registers[REG_RAX] == (long)divide);
    assert(faults_at(write_code, code_write) && registers[REG_RSI] == 7);
    assert(faults_at(call_null, null_call) && registers[REG_RCX] == 8);
    assert(faults_at((void *)64, (void *)64));
}

static void generated_code_can_change_and_vanish(void) {
    char *code = mmap(0, 2 * PAGE, RW | RX, ANONYMOUS, -1, 0);
    for (int value = 0; value < 5; value++) assert(run(write_function(code, value)) == value);
    assert(run(write_function(code + PAGE - 2, 8)) == 8);
    munmap(code + PAGE, PAGE);
    assert(faults_at(code + PAGE - 2, code + PAGE - 2));
    assert(run(write_function(code + PAGE - 6, 9)) == 9);
    mprotect(code, PAGE, RW);
    assert(faults_at(code, code));
    mprotect(code, PAGE, RX);
    assert(run(code) == 4);
    char *moved = mremap(code, PAGE, PAGE, MREMAP_MAYMOVE | MREMAP_FIXED, code + PAGE);
    assert(run(moved) == 4 && faults_at(code, code));
}

static void code_can_change_through_another_mapping(void) {
    int file = memfd_create("code", 0);
    assert(ftruncate(file, PAGE) == 0);
    char *data = mmap(0, PAGE, RW, MAP_SHARED, file, 0), *code = mmap(0, PAGE, RX, MAP_SHARED, file, 0);
    char *private = mmap(0, PAGE, RX, MAP_PRIVATE, file, 0);
    for (int value = 0; value < 3; value++) {
        write_function(data, value);
        assert(run(code) == value && run(private) == value);
    }
}

static void the_program_can_rewrite_itself(void) {
    assert(run(in_file) == 1);
    mprotect((void *)((long)in_file & -PAGE), PAGE, RW | RX);
    for (int value = 2; value < 5; value++) assert(run(write_function(in_file, value)) == value);
}

static void a_library_can_be_loaded_again(void) {
    for (int round = 0; round < 2; round++) {
        void *library = dlopen("libm.so.6", RTLD_NOW);
        assert(((double (*)(double))dlsym(library, "cbrt"))(8) == 2);
        dlclose(library);
    }
}

// Each two-byte jump is a block, and there are more of them than the copy has room for.
static void the_copy_can_overflow(void) {
    enum { JUMPS = 1100000 };
    char *code = mmap(0, 2 * JUMPS + PAGE, RW | RX, ANONYMOUS, -1, 0);
    for (int jump = 0; jump < JUMPS; jump++) code[2 * jump] = 0xeb;
    write_function(code + 2 * JUMPS, 3);
    assert(run(code) == 3);
}

static void *nothing(void *unused) { return unused; }

int main(int count, char **words) {
    // A process counts from its first thread on.
    pthread_t thread;
    pthread_create(&thread, 0, nothing, 0);
    struct sigaction action = {.sa_sigaction = on_fault, .sa_flags = SA_SIGINFO};
    sigaction(SIGSEGV, &action, 0);
    sigaction(SIGFPE, &action, 0);

    char on_stack[6];
    assert(run(write_function(on_stack, 7)) == 7);
    assert(run(keep_flags) == 5 && run(pop_argument) == 6 && run(far_return) == 9);
    if (count > 1) the_copy_can_overflow();
    faults_have_true_registers();
    generated_code_can_change_and_vanish();
    code_can_change_through_another_mapping();
    the_program_can_rewrite_itself();
    a_library_can_be_loaded_again();
}
