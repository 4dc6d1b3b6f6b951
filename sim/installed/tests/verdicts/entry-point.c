// Makes calls of entry points and servers, and prints what it sees. A second start prints what the first one has synced.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <linux/rtnetlink.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

static void grow_mapping(void) {
    int file = open("journal", O_RDWR | O_CREAT, 0644);
    char kept[6] = "";
    pread(file, kept, 5, 9000);
    printf("journal <%s>\n", kept);
    ftruncate(file, 40);
    char *mapping = mmap(0, 40, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    ftruncate(file, 10000);
    mapping = mremap(mapping, 40, 10000, MREMAP_MAYMOVE);
    strcpy(mapping + 9000, "grown");
    msync(mapping, 10000, MS_SYNC);
    sync();
}

static void share_port(void) {
    struct sockaddr_in any = {AF_INET, htons(7000)}, to = {AF_INET, htons(7000), {inet_addr("127.0.0.5")}};
    int receivers[2], counts[2] = {0}, on = 1, sender = socket(AF_INET, SOCK_DGRAM, 0);
    for (int i = 0; i < 2; i++) {
        receivers[i] = socket(AF_INET, SOCK_DGRAM, 0);
        setsockopt(receivers[i], SOL_SOCKET, SO_REUSEPORT, &on, sizeof on);
        setsockopt(receivers[i], IPPROTO_IP, IP_PKTINFO, &on, sizeof on);
        bind(receivers[i], (void *)&any, sizeof any);
    }
    for (int i = 0; i < 20; i++) sendto(sender, "x", 1, 0, (void *)&to, sizeof to);
    usleep(50000);
    struct in_pktinfo arrival = {0};
    for (int i = 0; i < 2; i++) {
        for (;; counts[i]++) {
            long control[8], byte;
            struct msghdr message = {0, 0, &(struct iovec){&byte, 1}, 1, control, sizeof control};
            if (recvmsg(receivers[i], &message, MSG_DONTWAIT) < 0) break;
            if (CMSG_FIRSTHDR(&message)) memcpy(&arrival, CMSG_DATA(CMSG_FIRSTHDR(&message)), sizeof arrival);
        }
    }
    printf("one socket has %d, sent to %s\n", counts[counts[0] == 0], inet_ntoa(arrival.ipi_addr));
}

// A `read` that a handler can cancel, as in musl. It then returns 77.
long cancellable_read(int, void *, long);
extern char at_call[], cancelled[];
__asm__(".text; cancellable_read: xor %eax, %eax; at_call: syscall; ret; cancelled: mov $77, %eax; ret");

static void cancel(int signal, siginfo_t *info, void *context) {
    greg_t *place = &((ucontext_t *)context)->uc_mcontext.gregs[REG_RIP];
    if (*place != (greg_t)at_call) _exit(1);
    *place = (greg_t)cancelled;
}

static void do_as_musl(void) {
    int links = socket(AF_NETLINK, SOCK_RAW, 0), ends[2], lock = 0;
    long answer[1024];
    struct { struct nlmsghdr head; int family; } question = {{sizeof question, RTM_GETLINK, NLM_F_DUMP | NLM_F_REQUEST}};
    send(links, &question, sizeof question, 0);
    printf("links at once %d\n", recv(links, answer, sizeof answer, MSG_DONTWAIT) > 0);
    printf("robust %ld\n", syscall(SYS_get_robust_list, 0, answer, answer + 1));
    printf("no inheritance %d\n", syscall(SYS_futex, &lock, FUTEX_LOCK_PI, 0, 0) < 0 && errno == ENOSYS);
    sigaction(SIGALRM, &(struct sigaction){.sa_sigaction = cancel, .sa_flags = SA_SIGINFO | SA_RESTART}, 0);
    pipe(ends);
    ualarm(10000, 0);
    printf("cancelled %ld\n", cancellable_read(ends[0], answer, 1));
}

int main(void) {
    printf("chroot %d %d\n", chroot("/"), chroot("/tmp"));
    gid_t group = 9;
    int count = getgroups(1, &group);
    printf("%d supplementary group: %d\n", count, group);
    grow_mapping();
    share_port();
    do_as_musl();
}
