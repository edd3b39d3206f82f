/* Reads files without waiting for their disk, and brings them into memory in a thread. */
#ifndef ATOLL_PAGE_CACHE_H
#define ATOLL_PAGE_CACHE_H

#include <stddef.h>
#include <stdint.h>

/* Returns a descriptor, or -1. Unless it may wait, errno is EAGAIN if the lookup needs the disk. */
int page_cache_open(const char *path, int may_wait);

/*
 * Reads all the bytes. Returns 0 or an error number: ENODATA if the file is too short. Unless it may
 * wait: EAGAIN if the disk has only begun to read them, and EOPNOTSUPP if the file system cannot tell.
 */
int page_cache_read(int descriptor, uint8_t *data, size_t size, uint64_t offset, int may_wait);

/* Has the disk begin to read a range. */
void page_cache_request(int descriptor, uint64_t offset, uint64_t size);

/* Waits until a range, or as much of it as the file has, is in memory. Returns 0 if the disk fails. */
int page_cache_fill(int descriptor, uint64_t offset, uint64_t size);

/* Returns a count of the disk input that this thread has caused, as atoll.world.Disk.misses has it. */
long page_cache_input(void);

#endif
