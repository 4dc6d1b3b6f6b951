// Writes go to a journal. A thread merges it into the table, and then clears it, so a write in between is lost.
#include "threaded.h"

static Value table[KEYS];
static struct { int key; Value value; } journal[1 << 16];
static int used;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

void put(int key, Value value) {
  pthread_mutex_lock(&lock);
  journal[used].key = key;
  journal[used++].value = value;
  pthread_mutex_unlock(&lock);
}

Value get(int key) {
  pthread_mutex_lock(&lock);
  Value value = table[key];
  for (int at = 0; at < used; at++) if (journal[at].key == key) value = journal[at].value;
  pthread_mutex_unlock(&lock);
  return value;
}

int merge_journal(void) {
  pthread_mutex_lock(&lock);
  int merged = used;
  for (int at = 0; at < merged; at++) table[journal[at].key] = journal[at].value;
  pthread_mutex_unlock(&lock);
  return merged;
}

void clear_journal(int merged) {
  pthread_mutex_lock(&lock);
  used = BUG("journal-cleared") ? 0 : used - merged;
  memmove(journal, journal + merged, used * sizeof *journal);
  pthread_mutex_unlock(&lock);
}

void maintain(void) { clear_journal(merge_journal()); }
