// Writes bytes that differ in every run, in each way that a program can, and then exits with the status in its
// argument. The simulation does not control `rdrand` in a process that has one thread and no shared mapping yet.
#include <arpa/inet.h>
#include <fcntl.h>
#include <immintrin.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/sendfile.h>
#include <sys/uio.h>
#include <unistd.h>

static int create(const char *path) { return open(path, O_RDWR | O_CREAT, 0600); }

int main(int count, char **arguments) {
    unsigned long long token;
    while (!_rdrand64_step(&token)) {}

    write(create("/disk/constant"), "same", 4);
    int file = create("/disk/written");
    static char padding[5000];
    writev(file, (struct iovec[]){{padding, sizeof padding}, {&token, 8}}, 2);
    sendfile(create("/disk/copied"), file, &(off_t){sizeof padding}, 8);

    int mapped = create("/disk/mapped");
    ftruncate(mapped, 8);
    memcpy(mmap(0, 8, PROT_READ | PROT_WRITE, MAP_SHARED, mapped, 0), &token, 8);

    int ends[2];
    pipe(ends);
    write(ends[1], &token, 8);
    struct sockaddr_in own = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int udp = socket(AF_INET, SOCK_DGRAM, 0);
    bind(udp, (struct sockaddr *)&own, sizeof own);
    getsockname(udp, (struct sockaddr *)&own, &(socklen_t){sizeof own});
    sendto(udp, &token, 8, 0, (struct sockaddr *)&own, sizeof own);

    // With a second argument, the lengths of writes differ too, and so does the trace.
    for (int byte = 0; count > 2 && byte < 8; byte++) write(file, padding, token >> 8 * byte & 255);
    int status = atoi(arguments[1]);
    if (status != 0) printf("%020llu\n", token);
    return status;
}
