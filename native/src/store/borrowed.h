/*
 * LMDB and xxHash, from the extension modules that Python has loaded. A process must not have a
 * second copy of LMDB: it would open the lock file again, and closing that drops the first one's locks.
 */
#ifndef ATOLL_STORE_BORROWED_H
#define ATOLL_STORE_BORROWED_H

#include "store/setup.h"

/* The part of LMDB's interface that is used. Its MDB_val has the size first. */
enum { LMDB_READ_ONLY = 0x20000, LMDB_SET_RANGE = 17, LMDB_NOT_FOUND = -30798 };

struct lmdb_value {
    size_t size;
    const void *data;
};

struct xxh3_128 {
    uint64_t low, high;
};

extern struct borrowed {
    int (*env_get_path)(void *env, const char **path);
    int (*txn_begin)(void *env, void *parent, unsigned flags, void **txn);
    int (*txn_renew)(void *txn);
    void (*txn_reset)(void *txn);
    void (*txn_abort)(void *txn);
    int (*dbi_open)(void *txn, const char *name, unsigned flags, unsigned *table);
    int (*get)(void *txn, unsigned table, struct lmdb_value *key, struct lmdb_value *value);
    int (*cursor_open)(void *txn, unsigned table, void **cursor);
    int (*cursor_renew)(void *txn, void *cursor);
    int (*cursor_get)(void *cursor, struct lmdb_value *key, struct lmdb_value *value, int operation);
    void (*cursor_close)(void *cursor);
    uint64_t (*xxh3_64)(const void *data, size_t size, uint64_t seed);
    struct xxh3_128 (*xxh3_128)(const void *data, size_t size, uint64_t seed);
} borrowed;

#endif
