// A server that saves a file ten times a second. Its argument says what it does after an error, or which bug it has.
//
// The file `drop` asks it to drop its buffer. With `races`, that may happen between `is_kept` and `save`.
#include <arpa/inet.h>
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

static const char *mode;
static volatile int has_buffer = 1, is_saving, beats;
static int is(const char *name) { return !strcmp(mode, name); }

static int failed(const char *call) {
    if (is("silent") || is("chatty")) exit(1);
    if (is("catches")) puts("caught a segmentation fault"), exit(1);
    if (is("heap")) puts("PANIC malloc(): corrupted top size"), sleep(9);
    if (is("dies")) puts("fatal: cannot save"), abort();
    if (is("stumbles")) usleep(50000), puts("fatal: bad state"), abort();
    if (is("careful")) printf("%s; aborting to avoid corruption\n", strerror(errno)), abort();
    printf("%s%s: %s\n", is("alarms") ? "PANIC " : "", call, strerror(errno));
    if (is("lingers")) sleep(3), puts("error: bad index"), exit(1);
    if (is("drains")) sleep(3), puts("shutdown complete"), exit(1);
    if (is("exits")) exit(1);
    if (is("aborts")) abort();
    if (is("asserts")) assert(!"saved");
    if (is("crashes")) *(volatile int *)0 = 0;
    return -1;
}

void save(void) {
    int file = open("state.tmp", O_WRONLY | O_CREAT | O_EXCL, 0600);
    if (file < 0 && errno == EEXIST) puts("STUCK");
    if (file < 0) return (void)failed("open");
    int result = write(file, "x", 1) < 0 ? failed("write") : fsync(file) ? failed("sync") : 0;
    close(file);
    if (!result && rename("state.tmp", "state")) result = failed("rename");
    if (result && !is("leaves")) unlink("state.tmp");
}

// Makes each other kind of call that can fail.
static void others(void) {
    char byte;
    struct addrinfo *found;
    struct sockaddr_in own = {AF_INET, htons(7000), {htonl(INADDR_LOOPBACK)}};
    int file = open("state", O_RDONLY), shared = shm_open("/saver", O_RDWR | O_CREAT, 0600);
    int link = socket(AF_INET, SOCK_DGRAM, 0);
    if (read(file, &byte, 1) < 0) failed("read");
    if ((errno = posix_fallocate(shared, 0, 4096))) failed("fallocate");
    if (mmap(0, 4096, PROT_READ, MAP_SHARED, shared, 0) == MAP_FAILED) failed("map");
    void *volatile memory = malloc(64 << 20);
    if (!memory) failed("allocate");
    if (connect(link, (void *)&own, sizeof own)) failed("connect");
    if (getaddrinfo("db", 0, 0, &found)) puts("lookup: failed");
    free(memory), close(file), close(shared), close(link), shm_unlink("/saver");
}

int is_kept(void) { return has_buffer; }

static void *watch(void *unused) {
    for (int last = -1, still = 0;; usleep(100000)) {
        still = beats == last ? still + 1 : 0, last = beats;
        if (is("watchdog") && still > 15) puts("error: the saver is stalled"), exit(1);
        if (is("reaps") && still > 5) has_buffer = 0;
        if (!access("drop", F_OK) && (is("races") || !is_saving)) has_buffer = unlink("drop");
    }
    return unused;
}

int main(int count, char **arguments) {
    pthread_t thread;
    mode = arguments[count - 1];
    setbuf(stdout, 0);
    unlink("state.tmp");
    pthread_create(&thread, 0, watch, 0);
    for (;; usleep(100000), beats++) {
        if (is("chatty")) puts("saving"), usleep(1000);
        is_saving = has_buffer = 1;
        if (is_kept() && !has_buffer) puts("error: the buffer is gone"), exit(1);
        save();
        is_saving = 0;
        if (is("all")) others();
    }
}
