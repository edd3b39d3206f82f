/*
 * What Python may call of the volumes' core: a page table over a log. It does no I/O. Whoever calls
 * it reads and writes what it asks for, so tests and production run the same code.
 *
 * native/volume.py checks all arguments. docs/design/volume-log.md has the formats.
 */
#ifndef ATOLL_VOLUME_H
#define ATOLL_VOLUME_H

#include <stddef.h>
#include <stdint.h>

/* `level` chooses among the kernels for checksums, as in kernels.h. */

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

/* Where a page has to be read from before the map can go on. */
struct volume_gap {
    uint64_t place;
    uint64_t address; /* the first block that it is about */
    int height;       /* 0: its words are places of blocks */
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

/*
 * Marks blocks as used, in a bitmap with VOLUME_SEGMENT_BLOCKS bits for each of the segments, whose
 * numbers ascend. Leaves in `places` those that were not marked before, and returns how many. Those
 * in none of the segments are left out.
 */
int64_t volume_mark(const uint32_t *segments, size_t segment_count, uint8_t *used, uint64_t *places,
                    size_t count);

struct volume_map;

/* A map whose top page is stored at a place, or of zeroes only. NULL if there is no memory. */
struct volume_map *volume_map_new(uint64_t root);
void volume_map_free(struct volume_map *map);

/* The same map as it is now, in O(1). They share pages until one changes. */
struct volume_map *volume_map_copy(struct volume_map *map);

/* Whether all pages are stored, and where the top one then is; 0 if all is zeroes. */
int volume_map_is_stored(const struct volume_map *map);
uint64_t volume_map_root(const struct volume_map *map);

/* How many pages of the map are in memory, shared ones too; or only those that are not stored. */
size_t volume_map_pages(const struct volume_map *map, int unstored);

/*
 * Tells whether a page is missing to read or change a range; to clear one, the pages that go whole
 * are not. If so, it has to be read and given to volume_map_load.
 */
int volume_map_gap(const struct volume_map *map, uint64_t address, uint64_t count, int clears,
                   struct volume_gap *gap);
int volume_map_load(struct volume_map *map, const struct volume_gap *gap, const uint8_t *page);

/* These three return 0, or -1 if the range has a gap or there is no memory. */
int volume_map_read(const struct volume_map *map, uint64_t address, size_t count,
                    uint64_t *places);
int volume_map_write(struct volume_map *map, uint64_t address, size_t count,
                     const uint64_t *places);
int volume_map_clear(struct volume_map *map, uint64_t address, uint64_t count);

/*
 * Does to the map what entries say, and returns how many were done: fewer than `count` if the next one
 * has a gap, -1 if there is no memory.
 */
int64_t volume_map_apply(struct volume_map *map, const struct volume_entry *entries, size_t count);

/*
 * Writes up to `room` pages that are not stored, lower ones first, as blocks that follow each other
 * in a segment, and remembers that they are there. Returns how many.
 */
size_t volume_map_store(int level, struct volume_map *map, uint32_t segment, uint32_t block,
                        size_t room, uint8_t *pages);

/* Forgets stored pages that nobody used since the last call. */
void volume_map_shrink(struct volume_map *map);

/*
 * The fast way to serve NBD: volume_serve answers what is quick and needs no decision, for a
 * moment, and leaves the rest to its caller. Only it and volume_gather do I/O.
 */
enum {
    VOLUME_FLUSHES = 256,          /* of one call */
    VOLUME_SYNC_ENTRIES = 64,      /* a flush of more is always left to the caller */
    VOLUME_FILES = 4096,           /* a file lies at its segment's number modulo this */
    VOLUME_SERVE_BYTES = 1 << 22   /* of each of the two buffers, which have more room for heads */
};

enum volume_outcome {
    VOLUME_IDLE,    /* the client has nothing more to ask for now */
    VOLUME_OTHER,   /* `received` begins with what the caller has to do */
    VOLUME_BLOCKED, /* the client takes no more answers for now; the caller sends the rest of `out` */
    VOLUME_GONE,    /* the client is gone */
    VOLUME_FAILED   /* a write or sync failed: the log must take no more; else as VOLUME_OTHER */
};

struct volume_file {
    uint32_t segment; /* 0: none */
    int descriptor;
    uint64_t offset;       /* of slot 0 */
    const uint16_t *slots; /* of each block, 0 if it is gone; NULL if each is in its own */
    uint64_t hits;         /* reads that the system's cache has answered */
};

/*
 * Reads the blocks that the system has in memory, unverified, and has the disk begin with the rest.
 * Returns how many are left, and their indexes in `missed`. Without that, it stops at the first.
 */
size_t volume_gather(struct volume_file *files, const uint64_t *places, size_t count, uint8_t *data,
                     uint64_t *missed);

/*
 * A connection to the one mirror that a flush needs beside the home copy. It carries appends: this
 * head, entries, and their blocks. The mirror syncs each, and answers with the head's `check`.
 */
struct volume_append {
    uint32_t check;         /* CRC-32C of the rest of the append */
    uint32_t index, count;  /* of the entries */
    uint32_t block, blocks;
};

struct volume_line {
    int socket;            /* -1 if a flush needs no mirror */
    int is_broken;         /* a part of an append was sent: nothing may follow */
    uint32_t sent, synced; /* entries; while they differ, an answer is owed */
    uint32_t check;        /* of the last append */
    int patience_us;       /* for the mirror; then the caller does the rest */
};

/* What volume_serve may use. The caller sets all of it before each call, but for the buffers. */
struct volume_front {
    struct volume_map *map;
    struct volume_file *files;
    uint64_t size_bytes;   /* of the volume */
    uint64_t data_offset;  /* of the first block in the segment that takes writes */
    int socket;
    int has_chunks;        /* whether reads get structured replies */
    int log;               /* the segment that takes writes, -1 if none may be taken */
    uint32_t segment, index, block, blocks; /* its number, its next entry and block, its size */
    uint64_t key;
    uint32_t lag;
    uint64_t start;      /* the position of the segment's first entry in the log */
    uint64_t *watermark; /* if not NULL, two positions: what is acknowledged, and what is flushed */
    uint8_t *received, *out;
    size_t received_length, out_length;
    uint64_t flushes[VOLUME_FLUSHES]; /* cookies, as they came, that the caller answers after a flush */
    size_t flush_count;
    int may_sync;                /* whether a flush may be done here, by syncing `log` and `line` */
    struct volume_line line;
    uint32_t synced, sync_count; /* `index` at the last of these syncs, and how many there were */
    int64_t sync_us_max;
    int is_brisk; /* whether the last request came so soon that it pays to stay awake for the next */
};

int volume_serve(int level, struct volume_front *front, int budget_us);

#endif
