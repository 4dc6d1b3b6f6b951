// Lets each allocation of about 300 kB fail. plan.toml preloads it.
#include <errno.h>
#include <stddef.h>

void *__libc_malloc(size_t);

void *malloc(size_t size) { return size > 300000 && size < 310000 ? errno = ENOMEM, NULL : __libc_malloc(size); }
