/* See borrowed.h. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>

#include "store/borrowed.h"

struct borrowed borrowed;

/* Prefers the variant that chooses its instructions at run time, which only x86 has. */
static void *find_hash(void *library, const char *name)
{
    char dispatching[64];
    snprintf(dispatching, sizeof dispatching, "%s_dispatch", name);
    void *function = dlsym(library, dispatching);
    return function ? function : dlsym(library, name);
}

/* py-lmdb contains LMDB 0.9 and 1.0 under these prefixes. Indexes have the format of 0.9. */
#define FIND_LMDB(name) (found.name = dlsym(lmdb, "mdb09_" #name))

int store_borrow(const char *lmdb_library, const char *xxhash_library)
{
    struct borrowed found;
    void *lmdb = dlopen(lmdb_library, RTLD_NOW | RTLD_NOLOAD);
    void *xxhash = dlopen(xxhash_library, RTLD_NOW | RTLD_NOLOAD);
    int has_all = lmdb && xxhash && FIND_LMDB(env_get_path) && FIND_LMDB(txn_begin) &&
                  FIND_LMDB(txn_renew) && FIND_LMDB(txn_reset) && FIND_LMDB(txn_abort) &&
                  FIND_LMDB(dbi_open) && FIND_LMDB(get) && FIND_LMDB(cursor_open) &&
                  FIND_LMDB(cursor_renew) && FIND_LMDB(cursor_get) && FIND_LMDB(cursor_close) &&
                  (found.xxh3_64 = find_hash(xxhash, "XXH3_64bits_withSeed")) &&
                  (found.xxh3_128 = find_hash(xxhash, "XXH3_128bits_withSeed"));
    if (has_all)
        borrowed = found;
    return has_all;
}
