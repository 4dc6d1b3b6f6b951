// A preloaded library that makes the host seem slow to Reenact's isolated processes: whenever they read the monotonic
// clock, another eleven minutes have passed.
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *now) {
    static _Atomic long readings;
    int result = syscall(SYS_clock_gettime, clock, now);
    if (clock == CLOCK_MONOTONIC && getenv("REENACT_MACHINE")) now->tv_sec += 11 * 60 * readings++;
    return result;
}
