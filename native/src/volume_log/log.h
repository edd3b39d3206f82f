/* The entries of a log, and the locations of its blocks. No I/O. */
#ifndef ATOLL_VOLUME_LOG_H
#define ATOLL_VOLUME_LOG_H

#include <stddef.h>
#include <stdint.h>

enum {
    VOLUME_BLOCK_BYTES = 4096,
    VOLUME_SEGMENT_BLOCKS = 8192,
    VOLUME_PAGE_WORDS = 512,
    VOLUME_HEIGHT = 4,      /* of the map: 512^4 blocks are 256 TiB */
    VOLUME_ENTRY_BYTES = 16,
    VOLUME_LAG_MAX = 2047   /* of an entry: that many, or more, before it may not be synced */
};

/* What an entry of a segment's table says. */
enum volume_kind {
    VOLUME_DATA = 1,  /* a block of the volume */
    VOLUME_ZEROES,    /* a run of blocks that read as zeroes */
    VOLUME_PAGE,      /* a page of the table itself */
    VOLUME_START,     /* the first entry: how many the volume's log had before */
    VOLUME_NOTE       /* nothing; its lag tells that everything before it is synced */
};

/* An entry, opened. */
struct volume_entry {
    uint64_t address; /* the first block that changes; of VOLUME_START, the number of entries */
    uint64_t count;   /* blocks that change */
    uint64_t place;   /* where the block is; 0 for zeroes */
    uint32_t lag;     /* how many entries before this one were not known to be synced */
    uint32_t kind;    /* 0: no valid entry */
};

/*
 * A place is a word: 24 bits of segment, 13 of block, 27 of the block's checksum. So whoever reads a
 * block knows whether it is the right one, and not an older one or another's.
 */
uint64_t volume_place(int level, uint32_t segment, uint32_t block, const uint8_t *data);

/* The first of `count` blocks that is not what its place says; `count` if all are. 0 says nothing. */
size_t volume_verify(int level, const uint8_t *data, const uint64_t *places, size_t count);

/*
 * Writes entries, and the places of their blocks, for `count` blocks that follow each other in the
 * segment. Data blocks also follow each other in the volume, from `address` on.
 */
void volume_write_entries(int level, uint8_t *entries, uint64_t key, uint32_t segment,
                          uint32_t index, uint32_t kind, uint64_t address, uint32_t block,
                          uint32_t lag, const uint8_t *data, size_t count, uint64_t *places);

/* Writes an entry without a block: VOLUME_ZEROES, VOLUME_START or VOLUME_NOTE. */
void volume_write_mark(int level, uint8_t *entry, uint64_t key, uint32_t index, uint32_t kind,
                       uint64_t address, uint32_t count, uint32_t lag);

/* Opens entries from an index on. The kind is 0 if one was not written there under this key. */
void volume_read_entries(int level, const uint8_t *entries, uint64_t key, uint32_t segment,
                         uint32_t first, size_t count, struct volume_entry *opened);

#endif
