// Reacts to a failed sync or a short write, in the way that its argument names. Only `sync-again` is wrong.
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#define MODE(name) (strcmp(argv[1], name) == 0)

enum { PAGE = 4096, OFFSET = 2 * PAGE + 9 };
static char buffer[64 * PAGE];

static char *map(int file, int protection) { return mmap(0, sizeof buffer, protection, MAP_SHARED, file, 0); }

int main(int argc, char **argv) {
    setbuf(stdout, 0);
    int file = open("/disk/data", O_RDWR | O_CREAT, 0644);
    if (pread(file, buffer, 1, OFFSET) == 1) {
        printf("after the boot: %d\n", buffer[0]);
        if (MODE("sync-again") && buffer[0] != 7) puts("PANIC");
        pause();
    }
    write(file, buffer, sizeof buffer);
    sync();
    // The steps begin after one second.
    usleep(1500000);

    int other = open("/disk/data", O_RDWR);
    int target = open("/disk/target", O_RDWR | O_CREAT, 0644);
    if (MODE("copy")) {
        ssize_t count;
        while ((count = copy_file_range(other, 0, target, 0, sizeof buffer, 0)) > 0) {}
        if (count < 0) return puts("giving up");
    } else if (MODE("slow-write")) {
        write(target, buffer, 4 * PAGE);
        sleep(2);
        if (write(target, buffer, 2 * PAGE) < 0) return puts("giving up");
    } else if (MODE("sync-again")) {
        pwrite(file, "\7", 1, OFFSET);
        while (fsync(file) < 0) {}
    } else if (MODE("read-only")) {
        char *memory = map(file, PROT_READ);
        pwrite(file, "\7", 1, OFFSET);
        fsync(other);
        while (msync(memory, sizeof buffer, MS_SYNC) < 0) pwrite(file, "\7", 1, OFFSET);
    } else {
        if (MODE("map-later")) {
            pwrite(file, "\7", 1, OFFSET);
            fsync(file);
        }
        char *memory = map(file, PROT_READ | PROT_WRITE);
        memory[OFFSET] = 7;
        if (MODE("other-range")) msync(memory, PAGE, MS_SYNC);
        if (MODE("other-file")) fsync(other);
        while (msync(memory + 2 * PAGE, PAGE, MS_SYNC) < 0) memory[OFFSET] = 7;
    }
    pause();
}
