/* A queue of direct reads into a ring buffer. That is one large page, so each read is one transfer. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "block/direct.h"

enum {
    READS = 128,
    RING_BYTES = 2 << 20,
    ALIGNMENT = 4096,
    DESCRIPTORS = 127,
    CACHESTAT = 451 /* the system call, which headers before Linux 6.5 lack */
};

struct direct_read {
    struct iocb request;
    size_t stop; /* its end in the ring */
    enum { PENDING, COMPLETE, FAILED } state;
};

struct direct_reader {
    aio_context_t context;
    uint8_t *mapping, *ring;
    size_t freed, used;             /* positions in the ring, which only grow */
    size_t taken, submitted, added; /* likewise in `reads` */
    struct direct_read reads[READS];
    struct block_descriptor descriptors[DESCRIPTORS];
};

struct direct_reader *direct_new(void)
{
    struct direct_reader *reader = calloc(1, sizeof *reader);
    if (!reader)
        return NULL;
    reader->mapping = mmap(NULL, 2 * RING_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (reader->mapping == MAP_FAILED || syscall(SYS_io_setup, READS, &reader->context)) {
        direct_free(reader);
        return NULL;
    }
    reader->ring = reader->mapping + -(uintptr_t)reader->mapping % RING_BYTES;
    madvise(reader->ring, RING_BYTES, MADV_HUGEPAGE);
    return reader;
}

void direct_free(struct direct_reader *reader)
{
    if (reader->context)
        syscall(SYS_io_destroy, reader->context);
    if (reader->mapping != MAP_FAILED)
        munmap(reader->mapping, 2 * RING_BYTES);
    direct_close_files(reader);
    free(reader);
}

void direct_close_files(struct direct_reader *reader)
{
    block_close_all(reader->descriptors, DESCRIPTORS);
}

int direct_has_capacity(const struct direct_reader *reader)
{
    return reader->added - reader->taken < READS &&
           reader->used - reader->freed + 2 * BLOCK_PART_BYTES <= RING_BYTES; /* it may skip the end */
}

static int open_direct(struct direct_reader *reader, uint64_t key, const char *path)
{
    uint64_t former_key = reader->descriptors[key % DESCRIPTORS].key;
    if (former_key && former_key != key)
        direct_submit(reader); /* queued reads may need the descriptor that is evicted */
    int file = block_open(reader->descriptors, DESCRIPTORS, key, path, 1);
    if (file < 0 || former_key == key || !fcntl(file, F_SETFL, O_DIRECT))
        return file;
    block_close(reader->descriptors, DESCRIPTORS, key);
    return -1;
}

int direct_add(struct direct_reader *reader, uint64_t key, const char *path, uint64_t offset,
               uint32_t length)
{
    uint64_t range[] = {offset, length}, pages[5]; /* the first counts the cached ones */
    int file = (offset | length) % ALIGNMENT ? -1 : open_direct(reader, key, path);
    if (file < 0 || syscall(CACHESTAT, file, range, pages, 0) || pages[0])
        return 0;
    if (reader->used % RING_BYTES + length > RING_BYTES)
        reader->used += -reader->used % RING_BYTES;
    size_t index = reader->added++ % READS;
    struct iocb request = {.aio_data = index, .aio_lio_opcode = IOCB_CMD_PREAD, .aio_fildes = (uint32_t)file,
                           .aio_buf = (uintptr_t)(reader->ring + reader->used % RING_BYTES),
                           .aio_nbytes = length, .aio_offset = (int64_t)offset};
    reader->used += length;
    reader->reads[index] = (struct direct_read){request, reader->used, PENDING};
    return 1;
}

void direct_submit(struct direct_reader *reader)
{
    struct iocb *requests[READS];
    long count = 0;
    for (; reader->submitted < reader->added; reader->submitted++)
        requests[count++] = &reader->reads[reader->submitted % READS].request;
    long started = count ? syscall(SYS_io_submit, reader->context, count, requests) : 0;
    for (long i = started < 0 ? 0 : started; i < count; i++)
        reader->reads[requests[i]->aio_data].state = FAILED;
}

static void collect(struct direct_reader *reader, long count_min)
{
    struct io_event events[READS];
    long count = syscall(SYS_io_getevents, reader->context, count_min, (long)READS, events, NULL);
    for (long i = 0; i < count; i++) {
        struct direct_read *read = &reader->reads[events[i].data];
        read->state = (uint64_t)events[i].res == read->request.aio_nbytes ? COMPLETE : FAILED;
    }
}

int direct_is_ready(struct direct_reader *reader)
{
    const struct direct_read *read = &reader->reads[reader->taken % READS];
    if (read->state == PENDING)
        collect(reader, 0);
    return read->state != PENDING;
}

const uint8_t *direct_take(struct direct_reader *reader)
{
    const struct direct_read *read = &reader->reads[reader->taken++ % READS];
    while (read->state == PENDING)
        collect(reader, 1);
    reader->freed = read->stop;
    return read->state == COMPLETE ? (const uint8_t *)(uintptr_t)read->request.aio_buf : NULL;
}
