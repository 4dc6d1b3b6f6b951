/* server MODE [MIB]: a server that logs CORRUPT if a fault has damaged its files. -DFIXED removes each bug.
 *
 * unsynced: replaces a file without syncing it.   lock: leaves a lock file behind unless it gets SIGTERM.
 * pair: updates two files in turn.                large: writes MIB of random data, and then behaves like `lock`.
 */
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#ifdef FIXED
static const int is_fixed = 1;
#else
static const int is_fixed = 0;
#endif

/* Returns -1 if the file is missing, and 0 if it is empty. */
static long load(const char *name) {
    long value = 0;
    int file = open(name, O_RDONLY);
    if (file < 0) return -1;
    if (read(file, &value, sizeof value) != sizeof value) value = 0;
    close(file);
    return value;
}

static void store(const char *name, long value, int syncs) {
    int file = open("new", O_CREAT | O_WRONLY | O_TRUNC, 0644);
    if (write(file, &value, sizeof value) != sizeof value || (syncs && fsync(file))) exit(1);
    close(file);
    rename("new", name);
    if (syncs) sync();
}

static void fill(int mib) {
    static unsigned long block[1 << 17];
    unsigned long x = 88172645463325252;
    int file = open("data", O_CREAT | O_EXCL | O_WRONLY, 0644);
    while (file >= 0 && mib--) {
        for (int i = 0; i < 1 << 17; i++) x ^= x << 13, x ^= x >> 7, block[i] = x ^= x << 17;
        if (write(file, block, sizeof block) != sizeof block) exit(1);
    }
    sync();
}

static void unlock(int signal) {
    (void)signal;
    unlink("lock");
    _exit(0);
}

int main(int argc, char **argv) {
    if (argc < 2) return 2;
    int is_pair = !strcmp(argv[1], "pair"), is_unsynced = !strcmp(argv[1], "unsynced"), is_corrupt;
    if (argc > 2) fill(atoi(argv[2]));
    if (is_pair) {
        is_corrupt = !is_fixed && load("first") != load("second");
    } else if (is_unsynced) {
        is_corrupt = load("first") == 0;
    } else {
        is_corrupt = !is_fixed && load("lock") > 0;
        signal(SIGTERM, unlock);
        store("lock", 1, 1);
    }
    if (is_corrupt) fputs("CORRUPT\n", stderr);
    for (long round = 1;; round++) {
        usleep(200000);
        store("first", round, !is_unsynced || is_fixed);
        usleep(50000);
        if (is_pair) store("second", round, 1);
    }
}
