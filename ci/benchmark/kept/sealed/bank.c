// A test in which two threads pay from one account. Each releases the lock between its check and its withdrawal.
#include <assert.h>
#include <pthread.h>
#include <string.h>
#include <unistd.h>

#define BUG(name) (!strcmp(PLANTED, name))
enum { PRICE = 10, TIMEOUT_SECONDS = 100 };
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static int balance = PRICE;

int read_balance(void) {
  pthread_mutex_lock(&lock);
  int seen = balance;
  pthread_mutex_unlock(&lock);
  return seen;
}

void withdraw(void) {
  pthread_mutex_lock(&lock);
  if (BUG("overdraft") || balance >= PRICE) balance -= PRICE;
  pthread_mutex_unlock(&lock);
}

void *pay(void *unused) {
  if (read_balance() >= PRICE) withdraw();
  return unused;
}

int main(void) {
  pthread_t threads[2];
  alarm(TIMEOUT_SECONDS);
  for (int at = 0; at < 2; at++) pthread_create(&threads[at], NULL, pay, NULL);
  for (int at = 0; at < 2; at++) pthread_join(threads[at], NULL);
  assert(balance >= 0);
}
