/* Exits with 0 if the behaviour that the argument names is that of Linux. */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <sys/wait.h>
#include <unistd.h>
#define IS(name) !strcmp(argv[1], name)
static _Alignas(16) char bytes[65536];
static int word;
static void ignore(int number) {}
static int times_out(void *unused) {
    return syscall(SYS_futex, &word, FUTEX_WAIT_PRIVATE, 0, &(struct timespec){5}) && errno == ETIMEDOUT;
}
int main(int argc, char **argv) {
    int number;
    if (IS("futex")) { /* Processes that share all memory share their futexes. */
        clone(times_out, bytes + sizeof bytes, CLONE_VM | SIGCHLD, 0);
        usleep(100000);
        word = 1;
        syscall(SYS_futex, &word, FUTEX_WAKE_PRIVATE, 1);
        return wait(&number), number != 0;
    }
    if (IS("timer")) { /* A timer is never writable. */
        struct pollfd timer = {timerfd_create(CLOCK_MONOTONIC, 0), POLLOUT};
        return poll(&timer, 1, 0) != 0 || write(timer.fd, &(long){1}, 8) != -1;
    }
    if (IS("chown")) { /* Every chown clears the set-user-ID bit. */
        struct stat about;
        int file = creat("file", 0755);
        fchmod(file, 04755), fchown(file, -1, -1), fstat(file, &about), unlink("file");
        return (about.st_mode & S_ISUID) != 0;
    }
    struct sockaddr_in address = {AF_INET, 0, {htonl(INADDR_LOOPBACK)}};
    socklen_t size = sizeof address;
    int listener = socket(AF_INET, SOCK_STREAM, 0), out = socket(AF_INET, SOCK_STREAM, 0);
    if (bind(listener, (void *)&address, size) || getsockname(listener, (void *)&address, &size)) return 2;
    if (listen(listener, 1) || connect(out, (void *)&address, size)) return 2;
    int in = accept(listener, 0, 0);
    if (IS("no-urgent")) return send(out, "abc", 3, MSG_OOB) != -1 || errno != EOPNOTSUPP; /* The host lacks it. */
    if (IS("urgent") || IS("unread")) { /* MSG_WAITALL and FIONREAD stop at the urgent mark. */
        send(out, "abc", 3, MSG_OOB), send(out, "de", 2, 0), usleep(100000);
        return IS("urgent") ? recv(in, bytes, 4, MSG_WAITALL) != 2 : (ioctl(in, FIONREAD, &number), number != 2);
    }
    write(out, "ab", 2);
    if (!fork()) return sleep(2), write(out, "cd", 2), 0;
    if (IS("peek")) return recv(in, bytes, 4, MSG_WAITALL | MSG_PEEK) != 4;
    /* A signal ends a read that already has some bytes, even with SA_RESTART. */
    sigaction(SIGALRM, &(struct sigaction){.sa_handler = ignore, .sa_flags = SA_RESTART}, 0);
    ualarm(500000, 0);
    return recv(in, bytes, 4, MSG_WAITALL) != 2;
}
