// Loops without system calls. The argument chooses one. Each ends on Linux, except for `forever`.
#include <assert.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/times.h>
#include <time.h>
#include <unistd.h>

static atomic_int stop, lock;
static volatile long rounds;
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;

static void *count(void *unused) {
    while (!stop) rounds++;
    return unused;
}

__attribute__((noinline)) void *wait_for_stop(void *unused) {
    while (!stop) {}
    return unused;
}

// It holds the lock at its only backward jump.
static void *wait_with_lock(void *unused) {
    __asm__ volatile("jmp 2f; 1: movl $0, %0; nop; 2: lock btsl $0, %0; jc 2b; cmpl $0, %1; je 1b" : "+m"(lock) : "m"(stop));
    return unused;
}

// These two have the same general registers and flags in every round, but they are working.
static void *work(void *unused) {
    for (double x = 0; x < 1; x += 1e-7) __asm__ volatile("" : "+x"(x));
    rounds = 10000000L << 8;
    __asm__ volatile("1: subq $256, %0; jnz 1b" : "+m"(rounds));
    return unused;
}

// It holds the mutex for half of its ticks.
static void *poll_under_mutex(void *length) {
    while (!stop) {
        pthread_mutex_lock(&mutex);
        for (volatile long tick = 0; tick < (long)length; tick++) rounds++;
        pthread_mutex_unlock(&mutex);
        for (volatile long tick = 0; tick < (long)length; tick++) rounds++;
    }
    return 0;
}

static void take_mutex_from_poller(long length) {
    pthread_t thread;
    stop = 0;
    pthread_create(&thread, 0, poll_under_mutex, (void *)length);
    usleep(1000);
    long before = rounds;
    pthread_mutex_lock(&mutex);
    assert(rounds - before < 8000000);
    stop = 1;
    pthread_mutex_unlock(&mutex);
    pthread_join(thread, 0);
}

static void *fill(void *unused) {
    static char buffer[1 << 20];
    while (!stop) {
        char *next = buffer;
        long left = sizeof buffer;
        __asm__ volatile("rep stosb" : "+D"(next), "+c"(left) : "a"(0) : "memory");
        assert(++rounds < 5000);
    }
    return unused;
}

static void on_signal(int signal) { stop = signal; }

static void stop_after(void *(*loop)(void *), useconds_t delay) {
    pthread_t thread;
    pthread_create(&thread, 0, loop, 0);
    usleep(delay);
    time_t began = time(0);
    while (atomic_exchange(&lock, 1)) {}
    assert(time(0) - began < 2);
    stop = 1;
    lock = 0;
    pthread_join(thread, 0);
}

int main(int words_count, char **words) {
    const char *name = words[1];
    if (!strcmp(name, "count")) stop_after(count, 5000);
    if (!strcmp(name, "lock")) stop_after(wait_with_lock, 100000000);
    if (!strcmp(name, "fill")) stop_after(fill, 5000);
    if (!strcmp(name, "mutex")) {
        for (long length = 100; length < 140; length++) take_mutex_from_poller(length);
    }
    if (!strcmp(name, "short")) stop_after(wait_for_stop, 50000);
    if (!strcmp(name, "minutes")) stop_after(wait_for_stop, 600000000);
    if (!strcmp(name, "forever")) wait_for_stop(0);
    if (!strcmp(name, "work")) {
        time_t began = time(0);
        stop_after(work, 0);
        struct tms used = {.tms_utime = 1000};
        times(&used);
        assert(time(0) - began < 2 && used.tms_utime < 200);
    }
    if (!strcmp(name, "signal")) {
        signal(SIGTERM, on_signal);
        if (!fork()) return usleep(5000), kill(getppid(), SIGTERM);
        wait_for_stop(0);
    }
    if (!strcmp(name, "allocate")) {
        signal(SIGCHLD, on_signal);
        if (!fork()) return usleep(50000);
        while (!stop) {
            if (++rounds % (1 << 24) == 0) sbrk(4096);
        }
        assert(rounds < 1 << 30);
    }
    printf("%ld rounds\n", rounds);
}
