/* A server that crashes one second after its first start. Its argument says what the signal handler does next. */
#include <fcntl.h>
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

static const char *mode;
static char **arguments;
static sigjmp_buf back;
static int *volatile table;
static volatile int has_crashed, is_probing;

static int is(const char *name) { return !strcmp(mode, name); }

static void handle(int signal) {
    if (is("fetches")) sleep(15), mode = "repairs";
    if (is("repairs")) return (void)mprotect(table, 1, PROT_WRITE);
    if (is("jumps") || is_probing) siglongjmp(back, 1);
    dprintf(2, "please send us this log\n");
    if (is("probes") && !sigsetjmp(back, 1)) is_probing = 1, ++*table;
    if (is("succeeds")) exit(0);
    if (is("kills")) kill(getpid(), SIGKILL);
    if (is("executes")) execv(arguments[0], arguments);
    if (is("ends-thread")) pthread_exit(0);
    has_crashed = is("tells");
    while (is("hangs") || is("tells")) pause();
    _exit(1);
}

/* It exits further down the stack than the fault was, and leaves the old signal frame intact. */
static void give_up(void) {
    volatile char unused[1 << 16];
    unused[0] = 0;
    _exit(1);
}

static void *look_up(void *unused) {
    sleep(1);
    if (is("aborts")) abort();
    if (is("repairs") || is("fetches")) table = mmap(0, 1, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (!sigsetjmp(back, 1)) ++*table;
    give_up();
    return unused;
}

int main(int argc, char **argv) {
    mode = argv[1], arguments = argv;
    struct sigaction action = {.sa_handler = handle, .sa_flags = is("probes") ? SA_NODEFER : 0};
    sigaction(SIGSEGV, &action, 0);
    sigaction(SIGABRT, &action, 0);
    pthread_t thread;
    if (open("started", O_CREAT | O_EXCL, 0600) >= 0) {
        sleep(1);
        pthread_create(&thread, 0, look_up, 0);
    }
    while (!has_crashed) usleep(200000);
    return 1;
}
