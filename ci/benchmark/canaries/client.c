// Replaces the Python client of the Raft server (-DLOG=0) or of the partitioned log (-DLOG=1), at a lower CPU cost.
// Without arguments, it serves the keys like `run` in reenact.py. With one, it is the dump or an admin command.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <netdb.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { OK, REFUSED, UNKNOWN };
static char reply[65536], *words;

static double now(void) { struct timespec t; clock_gettime(CLOCK_REALTIME, &t); return t.tv_sec + t.tv_nsec / 1e9; }

// The number at the end of a machine's name, or 0 for the controller.
static int slot(const char *node) { char last = node[strlen(node) - 1]; return last > '3' ? 0 : last - '0'; }

// Sends a line, and leaves the answer in `reply`. `words` points behind its status.
static int exchange(const char *node, const char *line) {
  static struct addrinfo *addresses[4];
  static int sockets[4];
  struct addrinfo **address = &addresses[slot(node)];
  int *fd = &sockets[slot(node)], size = 0;
  if (!*fd) {
    if (!*address && getaddrinfo(node, "7000", &(struct addrinfo){.ai_family = AF_INET}, address)) return REFUSED;
    struct pollfd ready = {*fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0), POLLOUT};
    if ((connect(*fd, (*address)->ai_addr, 16) && errno != EINPROGRESS) || poll(&ready, 1, 1000) != 1 ||
        ready.revents != POLLOUT)
      return close(*fd), *fd = 0, REFUSED;
  }
  send(*fd, line, strlen(line), MSG_NOSIGNAL);
  do {
    int ready = poll(&(struct pollfd){*fd, POLLIN}, 1, LOG ? 4500 : 1000);
    int got = ready == 1 ? recv(*fd, reply + size, sizeof reply - 1 - size, 0) : 0;
    if (got <= 0) return close(*fd), *fd = 0, UNKNOWN;
    size += got;
  } while (reply[size - 1] != '\n');
  if (!LOG) close(*fd), *fd = 0;
  reply[size - 1] = 0, words = reply + 2 + (reply[2] == ' ');
  return OK;
}

// Asks this machine, and then the leader that it names.
static int ask(const char *node, const char *format, ...) {
  char line[200], leader[40];
  va_list rest;
  va_start(rest, format), vsprintf(line, format, rest), strcat(line, "\n");
  int status = exchange(node, line);
  if (!status && *reply == 'n' && *words && *words != '0')
    sprintf(leader, LOG ? "%s" : "db-%s", words), status = exchange(leader, line);
  return status ?: *reply == 'n' ? REFUSED : *reply == 'o' ? OK : UNKNOWN;
}

#define MUST(...) (ask(__VA_ARGS__) ? puts("no answer"), exit(1), NULL : strdup(words))

static void pairs(char *text) {
  for (char *key = strtok(text, " "); key; key = strtok(0, " ")) printf("%s %s\n", key, strtok(0, " "));
}

// Copies a string field of a JSON object. A missing or null field gives the empty string.
static void field(const char *object, const char *name, char *out) {
  const char *at = strstr(object, name);
  *out = 0;
  if (at) sscanf(at + strlen(name), "\":\"%39[^\"]", out);
}

typedef struct { char kind[40], key[40], value[40], old[40], node[40]; } Request;

// Performs a request, prints its history, and returns whether it succeeded.
static int operate(Request *r, const char *node) {
  char value[100], kind = !strcmp(r->kind, "remove") ? 'w' : *r->kind;
  const char *name = kind == 'w' ? "write" : r->kind;
  const char *shape = "{\"type\":\"%s\",\"f\":\"%s\",\"key\":\"%s\",\"value\":%s%s}\n";
  if (kind == 'c') sprintf(value, "[\"%s\",\"%s\"]", r->old, r->value);
  else sprintf(value, *r->value ? "\"%s\"" : "null", r->value);
  printf(shape, "invoke", name, r->key, value, "");
  int sum = 0;
  for (char *c = r->key; *c; c++) sum += *c;
  int status = LOG ? ask(node, "%s %d %s %s", kind == 'r' ? "lookup" : "produce", sum % 2, r->key, r->value)
                   : ask(node, "%c %s %s %s", kind, r->key + 1, r->value, r->old);
  const char *error = status ? ",\"error\":\"no answer\"" : "";
  if (!status && kind == 'c' && *words != '1')
    status = REFUSED, error = ",\"error\":\"Refused: the key has another value\"";
  if (!status && kind == 'r') sprintf(value, *words ? "\"%s\"" : "null", words);
  printf(shape, !status ? "ok" : status == REFUSED || kind == 'r' ? "fail" : "info", name, r->key, value, error);
  return !status;
}

// Carries out each order, a line of JSON, until the line `null`.
static void work(void) {
  static Request all[65536];
  double avoided[4] = {0};
  char *line = NULL;
  size_t size;
  FILE *orders = fopen(getenv("REENACT_ORDERS"), "r");
  setvbuf(stdout, NULL, _IOLBF, 0);
  printf("{\"reenact\":\"imported\"}\n{\"reenact\":\"can\",\"kinds\":[\"write\",\"read\",\"remove\"%s]}\n",
         LOG ? "" : ",\"cas\"");
  for (;;) {
    if (getline(&line, &size, orders) < 0) { clearerr(orders), usleep(20000); continue; }
    if (*line == 'n') return;
    double pause = atof(line + 9), until = atof(strstr(line, "until") + 7), end = until ?: 1e301;
    int count = 0, is_impatient = until && getenv("REENACT_IMPATIENT");
    for (char *it = strtok(strchr(line, '['), "}"); it && strchr(it, '{'); it = strtok(0, "}")) {
      if (count == sizeof all / sizeof *all) abort();
      Request *r = &all[count++];
      field(it, "kind", r->kind), field(it, "key", r->key), field(it, "value", r->value);
      field(it, "old", r->old), field(it, "node", r->node);
    }
    if (end - now() < pause) pause = end - now();
    if (pause > 0) usleep(pause * 1e6);
    double began;
    for (int at = 0; at < count && (began = now()) < end; at++) {
      char *node = all[at].node;
      for (int other = 0; is_impatient && avoided[slot(node)] >= began && other < count; other++)
        if (avoided[slot(all[other].node)] < began) node = all[other].node;
      if (!operate(&all[at], node) && !until) break;
      if (is_impatient && now() - began >= 1) avoided[slot(node)] = began + 4 * (now() - began);
    }
    puts("{\"reenact\":\"done\"}");
  }
}

static char *leader(int partition) { return MUST("controller", "leader %d", partition); }

static void export(void) {
  int end = atoi(MUST(leader(2), "barrier 2"));
  MUST(leader(3), "commit 3 export %d", end + 1);
}

static void reassign(int set) {
  char *seen = MUST("controller", "reassignments");
  MUST("controller", "reassign %d %s", set, seen);
}

static void await_in_sync(const char *node) {
  for (int partition = 0; partition < 4; partition++)
    for (double end = now() + 10; *reply = 0, ask(node, "in-sync %d", partition); usleep(300000))
      if (!*reply || now() > end) exit(1);
}

int main(int count, char **arguments) {
  char *node = getenv("NODE");
#define IS(name) !strcmp(arguments[1], name)
  if (count < 2) work();
  else if (!LOG) pairs(MUST(node, "d"));
  else if (IS("dump")) {
    char *a = MUST(node, "barrier 0"), *b = MUST(node, "barrier 1");
    a = MUST(node, "table 0 %s", a), b = MUST(node, "table 1 %s", b), pairs(a), pairs(b);
  } else if (IS("setup")) await_in_sync("broker-1"), await_in_sync("broker-2"), await_in_sync("broker-3"), export();
  else if (IS("table-leader")) puts(leader(0));
  else if (IS("events-leader")) puts(leader(2));
  else if (IS("export")) export();
  else if (IS("exported")) printf("%d\n", atoi(MUST(leader(3), "lookup 3 export")));
  else if (IS("compact")) MUST(node, "compact");
  else if (IS("elect")) MUST("controller", "elect");
  else if (IS("drain")) reassign(7 & ~(1 << slot(node) >> 1));
  else if (IS("refill")) reassign(7);
  else await_in_sync(node);
}
