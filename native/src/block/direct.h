/*
 * Reads past the page cache, many at once (io_submit(2)). For data that is read only once, new pages
 * cost more than the read itself. Whatever fails here can still be read in the usual way.
 */
#ifndef ATOLL_BLOCK_DIRECT_H
#define ATOLL_BLOCK_DIRECT_H

#include "block/block.h"

struct direct_reader;

/* NULL if the kernel has no asynchronous I/O to spare. Freeing it waits for the reads in flight. */
struct direct_reader *direct_new(void);
void direct_free(struct direct_reader *reader);
void direct_close_files(struct direct_reader *reader);

/* Whether one more read of any length can be added. */
int direct_has_capacity(const struct direct_reader *reader);

/* Queues a read for direct_submit. Returns 0 if it is not aligned, or may be cached. */
int direct_add(struct direct_reader *reader, uint64_t key, const char *path, uint64_t offset,
               uint32_t length);
void direct_submit(struct direct_reader *reader);

/* Whether the oldest read has ended. */
int direct_is_ready(struct direct_reader *reader);

/* Waits for the oldest read, and removes it. Returns its data, valid until direct_add; or NULL. */
const uint8_t *direct_take(struct direct_reader *reader);

#endif
