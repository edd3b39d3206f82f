/* A page table over a log. No I/O: the caller reads and writes the pages. */
#ifndef ATOLL_VOLUME_MAP_H
#define ATOLL_VOLUME_MAP_H

#include "volume_log/log.h"

/* Where a page has to be read from before the map can go on. */
struct volume_gap {
    uint64_t place;
    uint64_t address; /* the first block that it is about */
    int height;       /* 0: its words are places of blocks */
};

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

/* The memory of a map together with all its copies, in O(1). */
size_t volume_map_bytes(const struct volume_map *map);

/* Pages that a search for gaps ignores. A read needs all. */
enum volume_skip {
    VOLUME_SKIP_COVERED = 1, /* those wholly inside the range: to clear it */
    VOLUME_SKIP_LEAVES = 2,  /* to change the range */
    VOLUME_SKIP_STORED = 4   /* all but the bases of the next leaves to be stored */
};

/* Finds the first missing page of a range, or up to `capacity` > 0 of them; returns how many. */
int volume_map_gap(const struct volume_map *map, uint64_t address, uint64_t count, int skips,
                   struct volume_gap *gap);
size_t volume_map_gaps(const struct volume_map *map, uint64_t address, uint64_t count, int skips,
                       struct volume_gap *gaps, size_t capacity);

/* Takes the pages of gaps. Without `keeps`, leaves are dropped again when they are stored. */
int volume_map_load(struct volume_map *map, const struct volume_gap *gap, const uint8_t *page);
int volume_map_load_all(struct volume_map *map, const struct volume_gap *gaps, size_t count,
                        const uint8_t *pages, int keeps);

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
int64_t volume_map_apply(struct volume_map *map, const struct volume_entry *entries, size_t count,
                         int skips);

/*
 * Writes up to `room` pages that are not stored, lower ones first, as blocks that follow each other
 * in a segment, and remembers that they are there. Returns how many. It stops at a leaf with a gap.
 */
size_t volume_map_store(int level, struct volume_map *map, uint32_t segment, uint32_t block,
                        size_t room, uint8_t *pages);

/*
 * Must follow the storing of an earlier copy of `map`, before the pages that it has replaced are
 * deleted. Copies are stored in the order in which they were made.
 */
void volume_map_rebase(struct volume_map *map, const struct volume_map *stored);

/* Forgets stored pages that nobody used since the last call. */
void volume_map_shrink(struct volume_map *map);

#endif
