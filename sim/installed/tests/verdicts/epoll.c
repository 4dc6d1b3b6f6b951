// One thread waits for an empty epoll set, and the other adds a descriptor that is ready. On Linux, the wait ends.
#include <pthread.h>
#include <sys/epoll.h>
#include <unistd.h>

static int set;

static void *add(void *ends) {
    usleep(100000);
    epoll_ctl(set, EPOLL_CTL_ADD, ((int *)ends)[1], &(struct epoll_event){.events = EPOLLOUT});
    return (void *)(long)pause();
}

int main(void) {
    int ends[2];
    pthread_t thread;
    struct epoll_event event;
    set = epoll_create1(0);
    if (pipe(ends) || pthread_create(&thread, 0, add, ends)) return 2;
    return epoll_wait(set, &event, 1, -1) != 1;
}
