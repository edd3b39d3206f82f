/* The hash that places a name; see storage/model/path.py. */
#ifndef ATOLL_STORE_NAME_H
#define ATOLL_STORE_NAME_H

#include "store/setup.h"

/* One chunk of BLAKE3. Python reads the few objects with a longer path. */
enum { PATH_BYTES_MAX = 1024 };

/* Account, container and object, joined by slashes. */
struct path {
    size_t size; /* more than PATH_BYTES_MAX if it is too long */
    char data[PATH_BYTES_MAX];
};

void path_append(struct path *path, struct store_text text);

/* Starts a path anew, up to the slash before the object's name. */
void path_start(struct path *path, struct store_text account, struct store_text container);

/* Writes the prefix of the keys of a path's records. The path must not be too long. */
void path_prefix(const struct path *path, const uint8_t *salt, uint32_t policy, uint8_t *prefix);

#endif
