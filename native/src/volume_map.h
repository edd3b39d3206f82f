/* A page table over a log. No I/O: the caller reads and writes the pages. */
#ifndef ATOLL_VOLUME_MAP_H
#define ATOLL_VOLUME_MAP_H

#include "volume_log.h"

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

#endif
