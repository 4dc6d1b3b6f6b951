// GDBM behind three commands: `gdbm open`, `gdbm commit` and `gdbm read`. Only single records can
// be atomic, so each batch is a record, with the number of the batch as its key.
//
// cc -O -o gdbm gdbm.c -lgdbm
#include <gdbm.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static void check(int succeeds, const char *error) {
    if (!succeeds) {
        fprintf(stderr, "%s\n", error);
        exit(1);
    }
}

static char *pairs[100];

// Applies the lines of a batch: `key-NN VALUE`, or `key-NN ` to delete the key.
static void apply(char *line, const char *end) {
    while (line < end) {
        char *next = memchr(line, '\n', end - line);
        check(next != NULL, "half a record");
        pairs[atoi(line + 4) % 100] = next[-1] == ' ' ? NULL : strndup(line, next - line);
        line = next + 1;
    }
}

int main(int count, char **arguments) {
    const char *command = count > 1 ? arguments[1] : "";
    // Without `GDBM_NOMMAP`, GDBM writes through `mmap`. The machine cannot stop it between two
    // such writes.
    GDBM_FILE db = gdbm_open("db", 0, GDBM_WRCREAT | GDBM_SYNC | GDBM_NOMMAP, 0644, NULL);
    check(db != NULL, gdbm_strerror(gdbm_errno));
    if (!strcmp(command, "open")) {
        // The manual asks for this after a crash.
        check(!gdbm_recover(db, NULL, 0), gdbm_db_strerror(db));
    }
    int batches = 0;
    datum key = {(char *)&batches, sizeof batches};
    for (datum batch; (batch = gdbm_fetch(db, key)).dptr; batches++) {
        apply(batch.dptr, batch.dptr + batch.dsize);
    }
    check(gdbm_errno == GDBM_ITEM_NOT_FOUND, gdbm_db_strerror(db));
    if (!strcmp(command, "commit")) {
        static char text[1 << 20];
        datum batch = {text, fread(text, 1, sizeof text, stdin)};
        check(!gdbm_store(db, key, batch, GDBM_INSERT), gdbm_db_strerror(db));
    }
    for (int pair = 0; pair < 100 && !strcmp(command, "read"); pair++) {
        if (pairs[pair]) {
            puts(pairs[pair]);
        }
    }
    check(!gdbm_close(db), gdbm_strerror(gdbm_errno));
}
