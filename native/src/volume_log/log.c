/* Entries of a segment's table, and the places of blocks. */
#include <string.h>

#include "kernels/kernels.h"
#include "volume_log/log.h"

/*
 * An entry is 16 bytes, little-endian:
 *   what   kind 4 | lag 11 | block 13 | address 36
 *   sum    CRC-32C of the block; without a block, a count or the upper half of a number
 *   check  CRC-32C over the key of the segment's opening, the entry's index, `what` and `sum`
 *
 * Segments lie in recycled files. What the former owner wrote there fails the check, for its key was
 * another one.
 */
struct entry {
    uint64_t what;
    uint32_t sum;
    uint32_t check;
};

_Static_assert(sizeof(struct entry) == VOLUME_ENTRY_BYTES, "entries are packed");
_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "the formats are little-endian");

enum { LAG_SHIFT = 4, BLOCK_SHIFT = 15, ADDRESS_SHIFT = 28, SUM_BITS = 27, SEGMENT_SHIFT = 40 };

static uint32_t sum_of(int level, const void *data, size_t length)
{
    return (uint32_t)crc_update(level, CRC_32C, 0, data, length);
}

static uint64_t place_of(uint32_t segment, uint32_t block, uint32_t sum)
{
    return (uint64_t)segment << SEGMENT_SHIFT | (uint64_t)block << SUM_BITS |
           (sum & ((1u << SUM_BITS) - 1));
}

static uint32_t check_of(int level, const struct entry *entry, uint64_t key, uint32_t index)
{
    uint64_t covered[4] = {key, index, entry->what, entry->sum};
    return sum_of(level, covered, sizeof covered);
}

static void put_entry(int level, uint8_t *out, uint64_t key, uint32_t index, uint64_t what,
                      uint32_t sum)
{
    struct entry entry = {.what = what, .sum = sum};
    entry.check = check_of(level, &entry, key, index);
    memcpy(out, &entry, sizeof entry);
}

uint64_t volume_place(int level, uint32_t segment, uint32_t block, const uint8_t *data)
{
    return place_of(segment, block, sum_of(level, data, VOLUME_BLOCK_BYTES));
}

size_t volume_verify(int level, const uint8_t *data, const uint64_t *places, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (!places[i])
            continue;
        uint32_t sum = sum_of(level, data + i * VOLUME_BLOCK_BYTES, VOLUME_BLOCK_BYTES);
        if ((places[i] ^ sum) & ((1u << SUM_BITS) - 1))
            return i;
    }
    return count;
}

void volume_write_entries(int level, uint8_t *entries, uint64_t key, uint32_t segment,
                          uint32_t index, uint32_t kind, uint64_t address, uint32_t block,
                          uint32_t lag, const uint8_t *data, size_t count, uint64_t *places)
{
    for (uint32_t i = 0; i < count; i++) {
        uint32_t sum = sum_of(level, data + (size_t)i * VOLUME_BLOCK_BYTES, VOLUME_BLOCK_BYTES);
        uint32_t behind = lag + i < VOLUME_LAG_MAX ? lag + i : VOLUME_LAG_MAX;
        uint64_t at = kind == VOLUME_DATA ? address + i : 0;
        uint64_t what = kind | (uint64_t)behind << LAG_SHIFT |
                        (uint64_t)(block + i) << BLOCK_SHIFT | at << ADDRESS_SHIFT;
        put_entry(level, entries + (size_t)i * VOLUME_ENTRY_BYTES, key, index + i, what, sum);
        places[i] = place_of(segment, block + i, sum);
    }
}

void volume_write_mark(int level, uint8_t *entry, uint64_t key, uint32_t index, uint32_t kind,
                       uint64_t address, uint32_t count, uint32_t lag)
{
    uint32_t behind = lag < VOLUME_LAG_MAX ? lag : VOLUME_LAG_MAX;
    uint64_t what = kind | (uint64_t)behind << LAG_SHIFT | address << ADDRESS_SHIFT;
    uint32_t sum = kind == VOLUME_START ? (uint32_t)(address >> (64 - ADDRESS_SHIFT)) : count;
    put_entry(level, entry, key, index, what, sum);
}

static void open_entry(const struct entry *entry, uint32_t segment, struct volume_entry *opened)
{
    opened->kind = entry->what & 15;
    opened->lag = entry->what >> LAG_SHIFT & VOLUME_LAG_MAX;
    opened->address = entry->what >> ADDRESS_SHIFT;
    if (opened->kind == VOLUME_START) {
        opened->address |= (uint64_t)entry->sum << (64 - ADDRESS_SHIFT);
    } else if (opened->kind == VOLUME_ZEROES) {
        opened->count = entry->sum;
    } else if (opened->kind != VOLUME_NOTE) {
        uint32_t block = entry->what >> BLOCK_SHIFT & (VOLUME_SEGMENT_BLOCKS - 1);
        opened->count = opened->kind == VOLUME_DATA;
        opened->place = place_of(segment, block, entry->sum);
    }
}

void volume_read_entries(int level, const uint8_t *entries, uint64_t key, uint32_t segment,
                         uint32_t first, size_t count, struct volume_entry *opened)
{
    memset(opened, 0, count * sizeof *opened);
    for (uint32_t i = 0; i < count; i++) {
        struct entry entry;
        memcpy(&entry, entries + (size_t)i * sizeof entry, sizeof entry);
        if (entry.check == check_of(level, &entry, key, first + i))
            open_entry(&entry, segment, &opened[i]);
    }
}

/* The index of a segment, or `count` if it is none of them. */
static size_t find(const uint32_t *segments, size_t count, uint32_t segment)
{
    size_t from = 0, to = count;
    while (from < to) {
        size_t middle = (from + to) / 2;
        if (segments[middle] < segment)
            from = middle + 1;
        else
            to = middle;
    }
    return from < count && segments[from] == segment ? from : count;
}

int64_t volume_mark(const uint32_t *segments, size_t segment_count, uint8_t *used, uint64_t *places,
                    size_t count)
{
    size_t at = 0, fresh = 0;
    for (size_t i = 0; i < count; i++) {
        uint32_t segment = (uint32_t)(places[i] >> SEGMENT_SHIFT);
        uint32_t block = places[i] >> SUM_BITS & (VOLUME_SEGMENT_BLOCKS - 1);
        if (!places[i])
            continue;
        if (at == segment_count || segments[at] != segment)
            at = find(segments, segment_count, segment);
        if (at == segment_count)
            continue;
        uint8_t *byte = used + at * (VOLUME_SEGMENT_BLOCKS / 8) + block / 8, bit = 1 << block % 8;
        if (!(*byte & bit))
            places[fresh++] = places[i];
        *byte |= bit;
    }
    return (int64_t)fresh;
}
