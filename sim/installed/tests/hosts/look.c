// Prints what a program learns about its computer by instructions and calls that the shell cannot make.
#define _GNU_SOURCE
#include <cpuid.h>
#include <dirent.h>
#include <netdb.h>
#include <pthread.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/shm.h>
#include <time.h>
#include <unistd.h>

static void *rest(void *nothing) {
    pause();
    return nothing;
}

int main(void) {
    unsigned a, b, c, d;
    __cpuid(1, a, b, c, d);
    printf("processor %x, rdrand %u\n", a, !!(c & bit_RDRND));
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    printf("monotonic %ld\n", now.tv_sec);
    struct addrinfo *found, six = {.ai_family = AF_INET6};
    printf("nosuch: %s\n", gai_strerror(getaddrinfo("nosuch", NULL, NULL, &found)));
    printf("localhost has IPv6: %d\n", !getaddrinfo("localhost", NULL, &six, &found));
    unsigned char page = 0;
    struct shmid_ds segment = {.shm_ctime = 1};
    mincore(mmap(NULL, 4096, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0), 4096, &page);
    shmctl(shmget(IPC_PRIVATE, 4096, 0600), IPC_STAT, &segment);
    printf("page in memory %d, segment made at %ld\n", page, segment.shm_ctime);
    pthread_t thread;
    char name[16] = "";
    pthread_create(&thread, NULL, rest, NULL);
    pthread_setname_np(thread, "second");
    pthread_getname_np(thread, name, sizeof name);
    int threads = 0;
    DIR *folder = opendir("/proc/self/task");
    for (struct dirent *entry; (entry = readdir(folder));) threads += entry->d_name[0] != '.';
    printf("%d threads, one is %s\n", threads, name);
}
