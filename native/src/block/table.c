/* Translates the places of blocks into extents of files. No I/O. */
#include "block/block.h"
#include "volume_log/log.h"

enum { BLOCK = VOLUME_BLOCK_BYTES, SEGMENT_SHIFT = 40, SUM_BITS = 27 };
enum { SUM_MASK = (1 << SUM_BITS) - 1, SUM_OF_ZEROES = 0x98f94189 & SUM_MASK };

static uint64_t min(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

void block_table_add(struct block_table *table, struct block_location *location)
{
    struct block_location **bucket = &table->buckets[location->segment % BLOCK_BUCKETS];
    location->next = *bucket;
    *bucket = location;
}

void block_table_remove(struct block_table *table, struct block_location *location)
{
    struct block_location **link = &table->buckets[location->segment % BLOCK_BUCKETS];
    while (*link != location)
        link = &(*link)->next;
    *link = location->next;
}

/* How many stored blocks precede a block; -1 if it is not stored. */
static int rank(const struct block_location *location, int block)
{
    if (!location->bitmap)
        return block;
    uint64_t word = location->bitmap[block / 64], bit = (uint64_t)1 << block % 64;
    return word & bit ? location->ranks[block / 64] + __builtin_popcountll(word & (bit - 1)) : -1;
}

/* The extent from an offset of the payload to the end of its piece. */
static struct block_extent find_piece(struct block_location *location, uint64_t offset)
{
    uint64_t files = location->file_count, stripe_bytes = files * location->piece_bytes;
    uint64_t stripe = offset / stripe_bytes, within = offset % stripe_bytes;
    uint64_t rest_bytes = location->size_bytes - stripe * stripe_bytes;
    uint64_t piece_bytes = min(location->piece_bytes, (rest_bytes + files - 1) / files);
    const struct block_file *file = &location->files[within / piece_bytes];
    uint64_t skip = within % piece_bytes;
    return (struct block_extent){file->channel ? file : NULL,
                                 file->offset + stripe * location->piece_bytes + skip,
                                 min(piece_bytes - skip, location->size_bytes - offset), location};
}

/* A payload that has left its pack reads as zeroes there, so this checksum would prove nothing. */
static int may_be_hole(const struct block_file *file, uint64_t place)
{
    return file && file->offset && (place & SUM_MASK) == SUM_OF_ZEROES;
}

struct block_extent block_table_find(const struct block_table *table, const uint64_t *places,
                                     size_t count, size_t at)
{
    size_t first = at / BLOCK, skip = at % BLOCK, run = 1;
    uint64_t place = places[first], segment = place >> SEGMENT_SHIFT;
    int block = place >> SUM_BITS & (VOLUME_SEGMENT_BLOCKS - 1);
    struct block_location *location = table->buckets[segment % BLOCK_BUCKETS];
    while (location && location->segment != segment)
        location = location->next;
    int slot = place && location ? rank(location, block) : -1;
    uint64_t offset = slot < 0 ? 0 : location->offset + (uint64_t)slot * BLOCK + skip;
    struct block_extent unknown = {NULL, 0, BLOCK - skip, NULL};
    if (slot < 0 || offset >= location->size_bytes)
        return unknown;
    struct block_extent extent = find_piece(location, offset);
    if (may_be_hole(extent.file, place))
        return unknown;
    size_t run_max = min(min(count - first, BLOCK_PART_BYTES / BLOCK), VOLUME_SEGMENT_BLOCKS - block);
    while (run < run_max && places[first + run] >> SUM_BITS == (place >> SUM_BITS) + run &&
           rank(location, block + (int)run) >= 0 && !may_be_hole(extent.file, places[first + run]))
        run++;
    extent.length = min(extent.length, run * BLOCK - skip);
    return extent;
}
