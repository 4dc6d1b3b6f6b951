// Loops that make hardly any system call. Each one ends on Linux, except for `computes`, `beside`, `rarely`
// and `faults`.
#define _GNU_SOURCE
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#include <x86intrin.h>

static volatile sig_atomic_t rang;

static void ring(int signal) { rang = signal; }

static long now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000000000L + time.tv_nsec;
}

// As .NET does, it doubles a loop until that takes a microsecond.
static int calibrates(void) {
    for (long calls = 16; calls <= 1 << 20; calls *= 2) {
        long began = now();
        for (long call = 0; call < calls; call++) sched_getcpu();
        if (now() - began > 1000) return 0;
    }
    return 1;
}

__attribute__((noinline)) void count_for_ever(void) {
    for (volatile unsigned long count = 0;; count++) {}
}

__attribute__((noinline)) void count_with_rare_calls(void) {
    for (volatile unsigned long count = 0;; count++) {
        if (count % (1 << 28) == 0) getppid();
    }
}

static void *ring_later(void *unused) {
    sleep(1);
    rang = 1;
    return unused;
}

// The other thread is ready to run when the loop begins.
__attribute__((noinline)) void count_beside_thread(int waits) {
    pthread_t thread;
    pthread_create(&thread, 0, ring_later, 0);
    for (volatile unsigned long count = 0; !(waits && rang); count++) {}
    pause();
}

__attribute__((noinline)) void count_in_handler(int signal) {
    for (volatile int count = 0; count < signal; count++) {}
}

// Each attempt counts as a whole time slice, but faults at once, so the limit of ticks is cheap to reach.
static void fault_for_ever(void) {
    signal(SIGSEGV, count_in_handler);
    __asm__ volatile("rep stosb" : : "D"(0L), "c"(1L << 30));
}

int main(int count, char **words) {
    const char *loop = words[count - 1];
    if (!strcmp(loop, "calibrates")) return calibrates();
    if (!strcmp(loop, "computes")) count_for_ever();
    if (!strcmp(loop, "faults")) fault_for_ever();
    if (!strcmp(loop, "faults-until-alarm")) {
        signal(SIGALRM, _exit);
        alarm(5);
        fault_for_ever();
    }
    if (!strcmp(loop, "rarely")) count_with_rare_calls();
    if (!strcmp(loop, "beside") || !strcmp(loop, "waits")) count_beside_thread(loop[0] == 'w');
    signal(SIGALRM, ring);
    alarm(1);
    for (long round = 0; !rang && round < 3000000; round++) {
        if (!strcmp(loop, "cycles")) __rdtsc();
        else time(0);
    }
    return !rang;
}
