// A read that misses the cache loads the value and then caches it, even if a write has replaced it in between.
#include "threaded.h"

static Value table[KEYS], cache[KEYS];
static bool is_cached[KEYS];
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

void put(int key, Value value) {
  pthread_mutex_lock(&lock);
  table[key] = value;
  is_cached[key] = false;
  pthread_mutex_unlock(&lock);
}

void fill_cache(int key, Value value) {
  pthread_mutex_lock(&lock);
  if (BUG("stale-cache-fill") || !strcmp(table[key].text, value.text)) {
    cache[key] = value;
    is_cached[key] = true;
  }
  pthread_mutex_unlock(&lock);
}

Value get(int key) {
  pthread_mutex_lock(&lock);
  bool is_hit = is_cached[key];
  Value value = is_hit ? cache[key] : table[key];
  pthread_mutex_unlock(&lock);
  if (!is_hit) fill_cache(key, value);
  return value;
}

// Evicts one key after the other.
void maintain(void) {
  static int next;
  pthread_mutex_lock(&lock);
  is_cached[next++ % KEYS] = false;
  pthread_mutex_unlock(&lock);
}
