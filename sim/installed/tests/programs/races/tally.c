// Tests with races that no system call interrupts. The first argument names one, and a second one mends it.
#include <linux/futex.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

void add(volatile int *tally, int is_mended);

#ifndef WITHOUT_ADD
void add(volatile int *tally, int is_mended) {
    if (is_mended) { __sync_fetch_and_add(tally, 1); return; }
    int before = *tally;
    *tally = before + 1; // The window
}
#endif

#ifndef ONLY_ADD
static int is_mended, is_ready;

static void *work(void *tally) {
    add(tally, is_mended);
    return 0;
}

static int in_threads(void *(*task)(void *)) {
    static int tally;
    pthread_t all[2];
    for (int at = 0; at < 2; at++) pthread_create(&all[at], 0, task, &tally);
    for (int at = 0; at < 2; at++) pthread_join(all[at], 0);
    return tally != 2;
}

static int in_processes(void) {
    int *tally = mmap(0, 4, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    for (int at = 0; at < 2; at++) if (!fork()) _exit(work(tally) != 0);
    while (wait(0) > 0) {}
    return *tally != 2;
}

static void *get_ready(void *unused) {
    sleep(2);
    __atomic_store_n(&is_ready, 1, __ATOMIC_SEQ_CST);
    syscall(SYS_futex, &is_ready, FUTEX_WAKE, 1);
    return unused;
}

static int trusts_a_wake_up(void) {
    pthread_t thread;
    pthread_create(&thread, 0, get_ready, 0);
    do syscall(SYS_futex, &is_ready, FUTEX_WAIT, 0, 0);
    while (is_mended && !__atomic_load_n(&is_ready, __ATOMIC_SEQ_CST));
    return !__atomic_load_n(&is_ready, __ATOMIC_SEQ_CST);
}

// Its waits count their rounds, so no state repeats.
static void *work_with_spin_lock(void *tally) {
    static volatile int lock, rounds;
    while (__sync_lock_test_and_set(&lock, 1)) { rounds++; __builtin_ia32_pause(); }
    work(tally);
    __sync_lock_release(&lock);
    return 0;
}

static void *read_clocks(void *tally) {
    struct timespec now;
    for (int round = 0; round < 30000; round++) clock_gettime(CLOCK_MONOTONIC, &now);
    add(tally, 1);
    return 0;
}

// Fails if `add` gets a breakpoint. Unless it is mended, it has a second thread.
static int reads_its_code(void) {
    char before[48];
    pthread_t thread;
    memcpy(before, add, sizeof before);
    if (!is_mended) pthread_create(&thread, 0, get_ready, 0);
    getppid();
    return memcmp(before, add, sizeof before) != 0;
}

int main(int count, char **words) {
    is_mended = count > 2;
    if (!strcmp(words[1], "threads")) return in_threads(work);
    if (!strcmp(words[1], "spin-lock")) return in_threads(work_with_spin_lock);
    if (!strcmp(words[1], "clocks")) return in_threads(read_clocks);
    if (!strcmp(words[1], "processes")) return in_processes();
    return strcmp(words[1], "wake-up") ? reads_its_code() : trusts_a_wake_up();
}
#endif
