// What the unrelated edits of the C programs call. Errors are ignored, so that an edit adds no bug of its own.
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdio.h>
#include <sys/random.h>
#include <unistd.h>

static inline void draw_number(void) {
  long number;
  getrandom(&number, sizeof number, 0);
}

static inline void write_pid_file(const char *path) {
  int file = open(path, O_WRONLY | O_CREAT | O_TRUNC, 0644);
  dprintf(file, "%d\n", getpid());
  close(file);
}
