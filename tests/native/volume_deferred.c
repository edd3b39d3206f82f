/*
 * A map as a volume uses it, against plain arrays: changes without their leaves, checkpoints in
 * small steps, late page loads and eviction. After each checkpoint, the disk keeps only the pages
 * that the new root leads to. Built with sanitizers and run by test_volume_core.py.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kernels/kernels.h"
#include "volume/volume.h"

enum { WORDS = VOLUME_PAGE_WORDS, SPAN = 3 * WORDS, SPANS = 4, MAPS = 4, DISK = 8192, BATCH = 5 };

static uint64_t seed, disk[DISK][WORDS];
static uint8_t is_kept[DISK];
static uint32_t used;
static struct state {
    struct volume_map *map;
    uint64_t expected[SPANS][SPAN];
} states[MAPS], *live; /* those before `live` wait to be stored */

static uint32_t draw(uint32_t below)
{
    seed = seed * 6364136223846793005u + 1442695040888963407u;
    return (uint32_t)((seed >> 33) % below);
}

static void need(int condition, const char *what)
{
    if (condition)
        return;
    fprintf(stderr, "%s\n", what);
    exit(1);
}

static uint32_t block_of(uint64_t location)
{
    return location >> 27 & (DISK - 1);
}

/* Each span crosses the boundary between two upper pages. */
static uint64_t address_of(uint32_t span)
{
    return ((uint64_t)(span + 1) << 26) - WORDS;
}

static size_t load(struct volume_map *map, uint64_t address, uint64_t count, int skips)
{
    struct volume_gap gaps[BATCH];
    uint64_t pages[BATCH][WORDS];
    size_t found = volume_map_gaps(map, address, count, skips, gaps, 1 + draw(BATCH));
    for (size_t i = 0; i < found; i++) {
        need(is_kept[block_of(gaps[i].place)], "a map needs a page that was deleted");
        need(gaps[i].height || !(skips & VOLUME_SKIP_LEAVES), "a change needs a leaf");
        memcpy(pages[i], disk[block_of(gaps[i].place)], sizeof pages[i]);
    }
    need(!volume_map_load_all(map, gaps, found, (uint8_t *)pages, (int)draw(2)), "no memory");
    return found;
}

static void compare(struct volume_map *map, const struct state *state, uint32_t span,
                    uint32_t first, uint32_t count)
{
    uint64_t words[SPAN];
    while (volume_map_read(map, address_of(span) + first, count, words))
        need(load(map, address_of(span) + first, count, 0) > 0, "a read fails without a gap");
    need(!memcmp(words, state->expected[span] + first, count * sizeof *words), "wrong location");
}

static void keep(uint64_t location, int height)
{
    if (!location)
        return;
    is_kept[block_of(location)] = 1;
    for (int i = 0; height && i < WORDS; i++)
        keep(disk[block_of(location)][i], height - 1);
}

static void store_some(void)
{
    struct volume_map *map = states[0].map;
    load(map, 0, (uint64_t)1 << 36, VOLUME_SKIP_STORED);
    for (size_t n = volume_map_store(0, map, 1, used, 1 + draw(8), (uint8_t *)disk[used]); n; n--)
        is_kept[used++] = 1;
    if (!volume_map_is_stored(map))
        return;
    struct volume_map *opened = volume_map_new(volume_map_root(map));
    for (uint32_t span = 0; span < SPANS; span++)
        compare(opened, &states[0], span, 0, SPAN);
    volume_map_free(opened);
    for (struct state *later = states + 1; later <= live; later++)
        volume_map_rebase(later->map, map);
    memset(is_kept, 0, sizeof is_kept);
    keep(volume_map_root(map), VOLUME_HEIGHT - 1);
    volume_map_free(map);
    memmove(states, states + 1, (size_t)(live-- - states) * sizeof *states);
}

static void change(uint32_t span, uint32_t first, uint32_t count)
{
    uint64_t address = address_of(span) + first, *words = live->expected[span] + first;
    int clears = !draw(5);
    while (load(live->map, address, count, VOLUME_SKIP_LEAVES | VOLUME_SKIP_COVERED))
        continue;
    for (uint32_t i = 0; i < count; i++)
        words[i] = clears ? 0 : seed + i;
    need(!(clears ? volume_map_clear(live->map, address, count)
                  : volume_map_write(live->map, address, count, words)), "a change failed");
}

static void run(void)
{
    struct volume_gap late = {0};
    memset(live = states, 0, sizeof states);
    live->map = volume_map_new(0);
    used = 0;
    for (int step = 0; step < 1000; step++) {
        uint32_t span = draw(SPANS), first = draw(SPAN - 4), choice = draw(16);
        uint32_t count = 1 + draw(draw(4) ? 4 : SPAN - first);
        if (choice == 0 && live < states + MAPS - 1) {
            live[1] = live[0];
            live->map = volume_map_copy(live->map);
            live++;
        } else if (choice == 1) {
            compare(live->map, live, span, first, count);
        } else if (choice == 2) {
            if (late.place)
                volume_map_load(live->map, &late, (uint8_t *)disk[block_of(late.place)]);
            volume_map_gap(live->map, address_of(span) + first, count, 0, &late);
        } else if (choice < 6) {
            volume_map_shrink(live->map);
        } else if (choice < 11 && live > states) {
            store_some();
        } else {
            change(span, first, count);
        }
    }
    while (live > states)
        store_some();
    volume_map_clear(live->map, 0, (uint64_t)1 << 36);
    need(!volume_map_bytes(live->map), "an empty map is charged for memory");
    volume_map_free(live->map);
}

int main(int count, char **arguments)
{
    kernels_init();
    for (int i = 0; i < (count > 1 ? atoi(arguments[1]) : 100); i++) {
        seed = (uint64_t)i;
        run();
    }
    return 0;
}
