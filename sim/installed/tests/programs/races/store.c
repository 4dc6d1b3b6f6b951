// A store with a race between two system calls, and the client of all three such stores.
//
// Writes go to a log. Twice a second, a thread merges the log into the table, and then takes the lock again to empty
// the log. A write in between is lost. `store mended` keeps it. `store ask KEY [VALUE]` is the client.
#include <arpa/inet.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

struct entry { char key[32], value[96]; };
static struct entry table[4096], journal[4096];
static int table_used, journal_used, is_mended;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

static inline __attribute__((always_inline)) int position_of(const char *key) {
    int at = 0;
    while (at < table_used && strcmp(table[at].key, key)) at++;
    return at;
}

void put(const struct entry *entry) {
    pthread_mutex_lock(&lock);
    journal[journal_used++] = *entry;
    pthread_mutex_unlock(&lock);
}

void get(struct entry *wanted) {
    pthread_mutex_lock(&lock);
    int at = position_of(wanted->key);
    if (at < table_used) *wanted = table[at];
    for (at = 0; at < journal_used; at++) if (!strcmp(journal[at].key, wanted->key)) *wanted = journal[at];
    pthread_mutex_unlock(&lock);
}

int merge_log(void) {
    pthread_mutex_lock(&lock);
    int merged = journal_used;
    for (int next = 0; next < merged; next++) {
        int at = position_of(journal[next].key);
        table[at] = journal[next];
        table_used += at == table_used;
    }
    pthread_mutex_unlock(&lock);
    return merged;
}

void clear_log(int merged) {
    pthread_mutex_lock(&lock);
    journal_used = is_mended ? journal_used - merged : 0;
    memmove(journal, journal + merged, journal_used * sizeof *journal);
    pthread_mutex_unlock(&lock);
}

void repair_log(void) { puts("no run calls this function"); }

void *compact(void *unused) {
    for (;;) {
        usleep(500000);
        clear_log(merge_log());
    }
    return unused;
}

void serve(int link) {
    char line[256] = "";
    struct entry entry = {0};
    int words = read(link, line, sizeof line - 1) > 0 ? sscanf(line, "%31s %95s", entry.key, entry.value) : 0;
    if (words == 2) put(&entry); else get(&entry);
    dprintf(link, "%s\n", entry.value);
    close(link);
}

int ask(int link, struct sockaddr_in address, const char *key, const char *value) {
    char answer[256] = "";
    inet_pton(AF_INET, "10.0.0.1", &address.sin_addr);
    if (connect(link, (void *)&address, sizeof address)) return 1;
    dprintf(link, "%s %s\n", key, value ? value : "");
    return read(link, answer, sizeof answer - 1) <= 0 || fputs(answer, stdout) < 0;
}

int main(int count, char **arguments) {
    pthread_t thread;
    struct sockaddr_in address = {AF_INET, htons(7000)};
    int own = socket(AF_INET, SOCK_STREAM, 0);
    if (count > 2) return ask(own, address, arguments[2], arguments[3]);
    is_mended = count > 1;
    setsockopt(own, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    if (bind(own, (void *)&address, sizeof address) || listen(own, 16)) return 1;
    pthread_create(&thread, 0, compact, 0);
    for (;;) serve(accept(own, 0, 0));
}
