// A key-value server without a disk, with one thread for each request. It speaks the protocol of the Raft server.
// The file that includes this one stores the values.
#include <arpa/inet.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define BUG(name) (!strcmp(PLANTED, name))
enum { KEYS = 4096, MAINTENANCE_MS = 500 };
typedef struct { char text[16]; } Value;

void put(int key, Value value);
Value get(int key);
void maintain(void);

// Writers take turns, which makes a compare-and-set atomic.
bool update(int key, Value value, const Value *expected) {
  static pthread_mutex_t writer = PTHREAD_MUTEX_INITIALIZER;
  pthread_mutex_lock(&writer);
  bool matches = !expected || !strcmp(get(key).text, expected->text);
  if (matches) put(key, value);
  pthread_mutex_unlock(&writer);
  return matches;
}

void *serve(void *argument) {
  int link = (intptr_t)argument, key = 0, size = 0, got;
  char line[96] = "", reply[32] = "no 0\n", op;
  Value value = {0}, old = {0};
  while (!strchr(line, '\n') && (got = read(link, line + size, sizeof line - 1 - size)) > 0) size += got;
  if (strchr(line, '\n') && sscanf(line, "%c %d %15s %15s", &op, &key, value.text, old.text) >= 2 && key < KEYS) {
    if (op == 'r') sprintf(reply, "ok %s\n", get(key).text);
    else sprintf(reply, "ok %d\n", update(key, value, op == 'c' ? &old : NULL));
  }
  send(link, reply, strlen(reply), MSG_NOSIGNAL);
  close(link);
  return NULL;
}

void *run_maintenance(void *unused) {
  for (;;) {
    usleep(MAINTENANCE_MS * 1000);
    maintain();
  }
  return unused;
}

int main(void) {
  pthread_t thread;
  struct sockaddr_in any = {AF_INET, htons(7000)};
  int listener = socket(AF_INET, SOCK_STREAM, 0);
  if (bind(listener, (void *)&any, sizeof any) || listen(listener, 64)) return 1;
  pthread_create(&thread, NULL, run_maintenance, NULL);
  for (;;) {
    intptr_t link = accept(listener, NULL, NULL);
    if (link >= 0 && !pthread_create(&thread, NULL, serve, (void *)link)) pthread_detach(thread);
  }
}
