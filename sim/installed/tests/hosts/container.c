// Prints what a program sees of its container. Docker and Reenact must give the same lines.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <netdb.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define SEE(format, ...) printf("sees " format "\n", __VA_ARGS__)
#define EACH(name, ...) for (const char **name = (const char *[]){__VA_ARGS__, NULL}; *name; name++)

static const char *result(int returned) { return returned < 0 ? strerror(errno) : "ok"; }

static void process(char **arguments) {
    for (; *arguments; arguments++) SEE("argument <%s>", *arguments);
    EACH(name, "HOME", "PATH", "HOSTNAME", "OF_IMAGE", "REPLACED", "EMPTY", "TERM", "USER", "LANG") {
        SEE("variable %s <%s>", *name, getenv(*name) ?: "not set");
    }
    char text[256] = "";
    SEE("directory %s", getcwd(text, sizeof text));
    gethostname(text, sizeof text);
    SEE("host %s, umask %o, user %d %d", text, umask(022), getuid(), getgid());
    for (gid_t group = 0; group < 2000; group++) if (group_member(group)) SEE("group %d", group);
    sigset_t blocked;
    sigprocmask(SIG_BLOCK, NULL, &blocked);
    for (int number = 1; number < 32; number++) {
        struct sigaction action;
        sigaction(number, NULL, &action);
        if (action.sa_handler != SIG_DFL || sigismember(&blocked, number)) SEE("signal %d is changed", number);
    }
    for (int fd = 0; fd < 3; fd++) {
        struct stat status;
        fstat(fd, &status);
        SEE("descriptor %d: type %o, terminal %d", fd, status.st_mode & S_IFMT, isatty(fd));
    }
    SEE("input gives %zd", read(0, text, 1));
    SEE("program %.*s", (int)readlink("/proc/self/exe", text, sizeof text), text);
}

static void files(void) {
    EACH(path, "/data", "/data/first", "/fresh", "/scratch", "/tmp", "/dev/shm", "/config", "/etc/hostname") {
        struct stat status = {0};
        const char *found = result(stat(*path, &status));
        SEE("%s: %s, mode %o, owner %d %d", *path, found, status.st_mode, status.st_uid, status.st_gid);
    }
    EACH(path, "/data/first", "/config", "/run/secrets/key", "/bound/note", "/etc/hostname", "/etc/private") {
        char text[64] = "";
        int fd = open(*path, O_RDONLY);
        SEE("reading %s: %s", *path, fd < 0 ? strerror(errno) : read(fd, text, 63) > 0 ? strtok(text, "\n") : "");
    }
    EACH(path, "/data/new", "/fresh/new", "/scratch/new", "/tmp/new", "/dev/shm/new", "/bound/new", "/etc/new") {
        SEE("creating %s: %s", *path, result(open(*path, O_WRONLY | O_CREAT, 0644)));
    }
    EACH(path, "/dev/null", "/dev/zero", "/dev/urandom", "/dev/stdout", "/dev/stderr", "/dev/fd/1", "/etc/hosts") {
        SEE("writing %s: %s", *path, result(open(*path, O_WRONLY | O_APPEND)));
    }
    SEE("rename to another mount: %s", result(rename("/tmp/new", "/scratch/other")));
    SEE("chown: %s", result(chown("/data/first", 5, 5)));
}

static void names(void) {
    EACH(name, "localhost", "probe", "peer", "alias") {
        struct addrinfo *found;
        SEE("name %s: %d", *name, getaddrinfo(*name, NULL, &(struct addrinfo){.ai_family = AF_INET}, &found));
    }
}

int main(int count, char **arguments) {
    if (count == 1) return pause();
    process(arguments);
    files();
    names();
    SEE("becoming another user: %s", result(setgroups(0, NULL) | setgid(7) | setuid(7)));
    SEE("becoming root: %s", result(setuid(0)));
    SEE("%s", "the end");
}
