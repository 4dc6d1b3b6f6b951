// LevelDB behind three commands: `leveldb open`, `leveldb commit` and `leveldb read`.
//
// cc -O -o leveldb leveldb.c -lleveldb
#include <leveldb/c.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static void check(const char *error) {
    if (error) {
        fprintf(stderr, "%s\n", error);
        exit(1);
    }
}

// Each line of the input is a key and its new value. A line without a value deletes the key.
static void commit(leveldb_t *db) {
    static char line[1 << 16], key[1 << 16], value[1 << 16];
    char *error = NULL;
    leveldb_writebatch_t *batch = leveldb_writebatch_create();
    while (fgets(line, sizeof line, stdin)) {
        if (sscanf(line, "%s %s", key, value) == 2) {
            leveldb_writebatch_put(batch, key, strlen(key), value, strlen(value));
        } else {
            leveldb_writebatch_delete(batch, key, strlen(key));
        }
    }
    leveldb_writeoptions_t *options = leveldb_writeoptions_create();
    leveldb_writeoptions_set_sync(options, 1);
    leveldb_write(db, options, batch, &error);
    check(error);
}

static void print_all(leveldb_t *db) {
    char *error = NULL;
    leveldb_readoptions_t *options = leveldb_readoptions_create();
    leveldb_readoptions_set_verify_checksums(options, 1);
    leveldb_iterator_t *pair = leveldb_create_iterator(db, options);
    for (leveldb_iter_seek_to_first(pair); leveldb_iter_valid(pair); leveldb_iter_next(pair)) {
        size_t key_bytes, value_bytes;
        const char *key = leveldb_iter_key(pair, &key_bytes), *value = leveldb_iter_value(pair, &value_bytes);
        printf("%.*s %.*s\n", (int)key_bytes, key, (int)value_bytes, value);
    }
    leveldb_iter_get_error(pair, &error);
    check(error);
    leveldb_iter_destroy(pair);
}

int main(int count, char **arguments) {
    char *error = NULL;
    const char *command = count > 1 ? arguments[1] : "";
    leveldb_options_t *options = leveldb_options_create();
    leveldb_options_set_create_if_missing(options, 1);
    leveldb_options_set_write_buffer_size(options, 1 << 16);
    leveldb_t *db = leveldb_open(options, ".", &error);
    check(error);
    if (!strcmp(command, "commit")) {
        commit(db);
    } else if (!strcmp(command, "read")) {
        print_all(db);
    }
    leveldb_close(db);
}
