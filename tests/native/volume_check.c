/*
 * Random changes to a map and to copies of it, against plain arrays. What is stored goes to a disk
 * in memory, from where pages come back. Built with sanitizers and run by test_volume_core.py.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kernels/kernels.h"
#include "volume/volume.h"

enum { BLOCKS = 3000, COPIES = 4, DISK_BLOCKS = 8192, SPREAD = 7919 };

static uint64_t seed;
static uint8_t disk[DISK_BLOCKS][VOLUME_BLOCK_BYTES];
static uint32_t used;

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

/* Reads what the map needs for a range. */
static void fill(struct volume_map *map, uint64_t address, uint64_t count, int clears)
{
    struct volume_gap gap;
    while (volume_map_gap(map, address, count, clears, &gap)) {
        const uint8_t *page = disk[gap.place >> 27 & (DISK_BLOCKS - 1)];
        need(volume_verify(0, page, &gap.place, 1) == 1, "a page is not what its place says");
        for (uint32_t times = draw(2) + 1; times; times--) /* two may have missed it at once */
            need(!volume_map_load(map, &gap, page), "no memory");
    }
}

/* Blocks lie far apart, so that the map has pages of every height. */
static uint64_t address_of(uint32_t i)
{
    return (uint64_t)(i / 10) * SPREAD * 512 + i % 10;
}

static void compare(struct volume_map *map, const uint64_t *expected)
{
    for (uint32_t i = 0; i < BLOCKS; i += 10) {
        uint64_t words[10];
        fill(map, address_of(i), 10, 0);
        need(!volume_map_read(map, address_of(i), 10, words), "a gap was not filled");
        need(!memcmp(words, expected + i, sizeof words), "a map tells another place");
    }
}

static void store(struct volume_map *map)
{
    while (!volume_map_is_stored(map)) {
        size_t room = 1 + draw(20);
        need(used + room <= DISK_BLOCKS, "the test's disk is full");
        used += (uint32_t)volume_map_store(0, map, 1, used, room, disk[used]);
    }
}

static void change(struct volume_map *map, uint64_t *expected)
{
    uint32_t i = draw(BLOCKS), count = 1 + draw(10 - i % 10);
    if (draw(4)) {
        for (uint32_t k = 0; k < count; k++)
            expected[i + k] = (uint64_t)1 << 62 | seed >> 8 | k;
        fill(map, address_of(i), count, 0);
        need(!volume_map_write(map, address_of(i), count, expected + i), "no memory");
    } else {
        uint32_t tens = draw(30), last = i / 10 + tens < BLOCKS / 10 ? i / 10 + tens : BLOCKS / 10 - 1;
        uint64_t stop = address_of(last * 10) + 10;
        memset(expected + i, 0, (last * 10 + 10 - i) * sizeof *expected);
        fill(map, address_of(i), stop - address_of(i), 1);
        need(!volume_map_clear(map, address_of(i), stop - address_of(i)), "no memory");
    }
}

static void run(void)
{
    static uint64_t expected[COPIES][BLOCKS];
    struct volume_map *maps[COPIES];
    memset(expected, 0, sizeof expected);
    for (int i = 0; i < COPIES; i++)
        need((maps[i] = volume_map_new(0)) != NULL, "no memory");
    used = 0;
    for (int step = 0; step < 300; step++) {
        uint32_t one = draw(COPIES), other = draw(COPIES);
        switch (draw(24)) {
        case 0:
            volume_map_free(maps[one]);
            if (one == other) { /* from its root alone */
                need((maps[one] = volume_map_new(0)) != NULL, "no memory");
                memset(expected[one], 0, sizeof expected[one]);
                break;
            }
            need((maps[one] = volume_map_copy(maps[other])) != NULL, "no memory");
            memcpy(expected[one], expected[other], sizeof expected[one]);
            break;
        case 1:
            if (used + 2000 < DISK_BLOCKS) {
                store(maps[one]);
                uint64_t root = volume_map_root(maps[one]);
                volume_map_free(maps[one]);
                need((maps[one] = volume_map_new(root)) != NULL, "no memory");
            }
            break;
        case 2:
            volume_map_shrink(maps[one]);
            break;
        default:
            change(maps[one], expected[one]);
        }
    }
    for (int i = 0; i < COPIES; i++) {
        compare(maps[i], expected[i]);
        volume_map_free(maps[i]);
    }
}

int main(int count, char **arguments)
{
    kernels_init();
    int runs = count > 1 ? atoi(arguments[1]) : 100;
    for (int i = 0; i < runs; i++) {
        seed = (uint64_t)i;
        run();
    }
    return 0;
}
