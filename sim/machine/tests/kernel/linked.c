// A program without Rust, linked in both ways. It looks at what a program sees of its start and of its signal
// stack, as the runtime of Go does.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <time.h>
#include <ucontext.h>
#include <unistd.h>

#define STACK_BYTES 65536

static char *stack;
static volatile int on_stack, marked, others;
static sigjmp_buf place;

static int is_on_stack(void) {
    char here;
    return &here >= stack && &here < stack + STACK_BYTES;
}

static void look(int signal, siginfo_t *information, void *context) {
    stack_t now;
    sigaltstack(NULL, &now);
    on_stack += is_on_stack();
    marked += now.ss_flags == SS_ONSTACK && ((ucontext_t *)context)->uc_stack.ss_sp == stack;
    others += information->si_signo != signal;
}

static void step_over(int signal, siginfo_t *information, void *context) {
    look(signal, information, context);
    // The instruction that reads address zero has three bytes.
    ((ucontext_t *)context)->uc_mcontext.gregs[REG_RIP] += 3;
}

static void leave(int signal) {
    (void)signal;
    siglongjmp(place, 1);
}

static void handle(int signal, void (*handler)(int, siginfo_t *, void *), int flags) {
    struct sigaction action = {.sa_sigaction = handler, .sa_flags = SA_SIGINFO | flags};
    sigaction(signal, &action, NULL);
}

static void report(const char *what) {
    printf("%s: %d on the stack, %d marked, %d others\n", what, on_stack, marked, others);
    on_stack = marked = others = 0;
}

static void signals(void) {
    stack = mmap(NULL, STACK_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    stack_t wanted = {.ss_sp = stack, .ss_size = STACK_BYTES};
    printf("signal stack: %d\n", sigaltstack(&wanted, NULL));
    handle(SIGUSR1, look, SA_ONSTACK);
    raise(SIGUSR1);
    report("raised");
    handle(SIGUSR1, look, 0);
    raise(SIGUSR1);
    report("without SA_ONSTACK");

    // A timer ends a wait.
    handle(SIGALRM, look, SA_ONSTACK);
    struct itimerval soon = {.it_value = {.tv_usec = 10000}};
    int pipes[2];
    char byte;
    if (pipe(pipes)) return;
    setitimer(ITIMER_REAL, &soon, NULL);
    ssize_t count = read(pipes[0], &byte, 1);
    printf("read: %zd, %s\n", count, strerror(errno));
    report("alarm");

    handle(SIGSEGV, step_over, SA_ONSTACK);
    long value = 5;
    __asm__ volatile("xor %%ecx, %%ecx; mov (%%rcx), %%rax" : "+a"(value) : : "rcx", "memory");
    printf("behind the fault: %ld\n", value);
    report("fault");

    // Each jump leaves a handler that never returns.
    struct sigaction action = {.sa_handler = leave, .sa_flags = SA_ONSTACK};
    sigaction(SIGUSR2, &action, NULL);
    volatile int jumps = 0;
    while (jumps < 500) {
        if (sigsetjmp(place, 1) == 0) raise(SIGUSR2);
        else jumps++;
    }
    printf("%d jumps out of handlers\n", jumps);
}

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static int total;

static void *count(void *unused) {
    for (int i = 0; i < 100; i++) {
        pthread_mutex_lock(&lock);
        total++;
        pthread_mutex_unlock(&lock);
    }
    return unused;
}

static void threads(void) {
    pthread_t all[4];
    for (int i = 0; i < 4; i++) pthread_create(&all[i], NULL, count, NULL);
    for (int i = 0; i < 4; i++) pthread_join(all[i], NULL);
    printf("counted to %d\n", total);
    struct timespec before, after, pause = {.tv_nsec = 20000000};
    clock_gettime(CLOCK_MONOTONIC, &before);
    nanosleep(&pause, NULL);
    clock_gettime(CLOCK_MONOTONIC, &after);
    long slept = (after.tv_sec - before.tv_sec) * 1000000000 + after.tv_nsec - before.tv_nsec;
    printf("slept: %d, later than 2020: %d\n", slept >= 20000000, time(NULL) > 1577836800);
}

static void bad_addresses(void) {
    void *volatile nowhere = (void *)8;
    int opened = open(nowhere, O_RDONLY), why = errno;
    int slept = nanosleep(nowhere, NULL);
    printf("bad addresses: %d %s, %d %s\n", opened, strerror(why), slept, strerror(errno));
}

static void *start_again(void *program) {
    execl(program, program, "again", NULL);
    return NULL;
}

int main(int arguments, char **argument) {
    int has_name = strcmp((char *)getauxval(AT_EXECFN), argument[0]) == 0;
    printf("%d arguments, name %d, random bytes %d\n", arguments, has_name, getauxval(AT_RANDOM) != 0);
    fflush(stdout);
    if (arguments > 1) return 7;
    // The shim patches the calls of a process only after some hundred.
    for (int count = 0; count < 256; count++) close(-1);
    threads();
    signals();
    bad_addresses();
    fflush(stdout);
    // The second thread starts a program. It replaces the first one, which waits.
    if (fork() == 0) {
        execl("/missing", "missing", NULL);
        printf("no program: %s\n", strerror(errno));
        fflush(stdout);
        pthread_t second;
        pthread_create(&second, NULL, start_again, argument[0]);
        pthread_join(second, NULL);
        _exit(1);
    }
    int status;
    wait(&status);
    printf("the new program ends with %d\n", WEXITSTATUS(status));
    return 0;
}
