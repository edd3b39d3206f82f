/*
 * The page table of a volume: a radix tree of pages with 512 words. A word of the lowest pages is the
 * place of a block, one above is the place of a page; 0 stands for zeroes, however large the range.
 *
 * Pages in memory are shared by all maps that have them, and copied by whoever changes one. A page
 * that is stored has only stored pages below it.
 */
#include <stdlib.h>
#include <string.h>

#include "volume.h"

enum { WORDS = VOLUME_PAGE_WORDS, WORD_BITS = 9, TOP = VOLUME_HEIGHT - 1 };

struct page {
    uint32_t owners;    /* pages and maps that point here */
    uint32_t is_used;   /* since the last volume_map_shrink */
    uint64_t place;     /* where it is stored as it is now; 0: nowhere */
    uint64_t words[WORDS];
    struct page *below[]; /* above the lowest pages: what is in memory, instead of its word */
};

/* A map is a pointer to a page, as a page has 512 of. */
struct volume_map {
    uint64_t word;
    struct page *top;
};

/* The last block that a page of this height is about, 0 being the first. */
static uint64_t last_of(int height)
{
    return ((uint64_t)1 << (WORD_BITS * (height + 1))) - 1;
}

static size_t size_of(int height)
{
    return sizeof(struct page) + (height ? WORDS * sizeof(struct page *) : 0);
}

static void release(struct page *page, int height)
{
    if (!page || --page->owners)
        return;
    for (int i = 0; height && i < WORDS; i++)
        release(page->below[i], height - 1);
    free(page);
}

/* The part of a range that the i-th word of a page is about, relative to that word. */
static void part(int height, int i, uint64_t first, uint64_t last, uint64_t *from, uint64_t *to)
{
    uint64_t step = last_of(height - 1) + 1, start = step * (uint64_t)i;
    *from = first > start ? first - start : 0;
    *to = last - start < step - 1 ? last - start : step - 1;
}

static int index_of(uint64_t address, int height)
{
    return address >> (WORD_BITS * height) & (WORDS - 1);
}

struct volume_map *volume_map_new(uint64_t root)
{
    struct volume_map *map = calloc(1, sizeof *map);
    if (map)
        map->word = root;
    return map;
}

void volume_map_free(struct volume_map *map)
{
    release(map->top, TOP);
    free(map);
}

struct volume_map *volume_map_copy(struct volume_map *map)
{
    struct volume_map *copy = volume_map_new(map->word);
    if (copy && map->top) {
        copy->top = map->top;
        copy->top->owners++;
    }
    return copy;
}

int volume_map_is_stored(const struct volume_map *map)
{
    return !map->top || map->top->place;
}

uint64_t volume_map_root(const struct volume_map *map)
{
    return map->top ? map->top->place : map->word;
}

static size_t count_pages(const struct page *page, int height, int unstored)
{
    if (!page || (unstored && page->place))
        return 0;
    size_t count = 1;
    for (int i = 0; height && i < WORDS; i++)
        count += count_pages(page->below[i], height - 1, unstored);
    return count;
}

size_t volume_map_pages(const struct volume_map *map, int unstored)
{
    return count_pages(map->top, TOP, unstored);
}

static int find_gap(uint64_t word, const struct page *page, int height, uint64_t first,
                    uint64_t last, int clears, struct volume_gap *gap)
{
    if (clears && first == 0 && last == last_of(height))
        return 0;
    if (!page) {
        gap->place = word;
        gap->height = height;
        gap->address = 0;
        return word != 0;
    }
    for (int i = index_of(first, height); height && i <= index_of(last, height); i++) {
        uint64_t from, to;
        part(height, i, first, last, &from, &to);
        if (find_gap(page->words[i], page->below[i], height - 1, from, to, clears, gap)) {
            gap->address += (last_of(height - 1) + 1) * (uint64_t)i;
            return 1;
        }
    }
    return 0;
}

int volume_map_gap(const struct volume_map *map, uint64_t address, uint64_t count, int clears,
                   struct volume_gap *gap)
{
    return find_gap(map->word, map->top, TOP, address, address + count - 1, clears, gap);
}

int volume_map_load(struct volume_map *map, const struct volume_gap *gap, const uint8_t *words)
{
    uint64_t word = map->word;
    struct page **at = &map->top;
    for (int height = TOP; *at && height > gap->height; height--) {
        int i = index_of(gap->address, height);
        word = (*at)->words[i];
        at = &(*at)->below[i];
    }
    if (*at || word != gap->place)
        return 0; /* the map went on while the page was read */
    struct page *page = calloc(1, size_of(gap->height));
    if (!page)
        return -1;
    memcpy(page->words, words, sizeof page->words);
    page->owners = page->is_used = 1;
    page->place = gap->place;
    *at = page;
    return 0;
}

/*
 * The page that a pointer leads to, made if there is none, as one that nobody else has. NULL if there
 * is no memory, or if the page is stored but was not loaded.
 */
static struct page *own(uint64_t *word, struct page **at, int height)
{
    struct page *page = *at;
    if (!page) {
        page = *word ? NULL : calloc(1, size_of(height));
        if (!page)
            return NULL;
        page->owners = 1;
    } else if (page->owners > 1) {
        struct page *copy = malloc(size_of(height));
        if (!copy)
            return NULL;
        memcpy(copy, page, size_of(height));
        copy->owners = 1;
        page->owners--;
        for (int i = 0; height && i < WORDS; i++)
            if (copy->below[i])
                copy->below[i]->owners++;
        page = copy;
    }
    page->is_used = 1;
    page->place = 0;
    *word = 0;
    return *at = page;
}

int volume_map_read(const struct volume_map *map, uint64_t address, size_t count,
                    uint64_t *places)
{
    while (count) {
        struct page *page = map->top;
        uint64_t word = map->word;
        for (int height = TOP; page && height; height--) {
            int i = index_of(address, height);
            page->is_used = 1;
            word = page->words[i];
            page = page->below[i];
        }
        if (!page && word)
            return -1;
        size_t from = address % WORDS, length = WORDS - from < count ? WORDS - from : count;
        if (page) {
            page->is_used = 1;
            memcpy(places, page->words + from, length * sizeof *places);
        } else {
            memset(places, 0, length * sizeof *places);
        }
        address += length;
        places += length;
        count -= length;
    }
    return 0;
}

int volume_map_write(struct volume_map *map, uint64_t address, size_t count,
                     const uint64_t *places)
{
    while (count) {
        struct page *page = own(&map->word, &map->top, TOP);
        for (int height = TOP; page && height; height--) {
            int i = index_of(address, height);
            page = own(&page->words[i], &page->below[i], height - 1);
        }
        if (!page)
            return -1;
        size_t from = address % WORDS, length = WORDS - from < count ? WORDS - from : count;
        memcpy(page->words + from, places, length * sizeof *places);
        address += length;
        places += length;
        count -= length;
    }
    return 0;
}

static int clear(uint64_t *word, struct page **at, int height, uint64_t first, uint64_t last)
{
    if (!*word && !*at)
        return 0;
    if (first == 0 && last == last_of(height)) {
        release(*at, height);
        *at = NULL;
        *word = 0;
        return 0;
    }
    struct page *page = own(word, at, height);
    if (!page)
        return -1;
    for (int i = index_of(first, height); i <= index_of(last, height); i++) {
        uint64_t from, to;
        if (!height) {
            page->words[i] = 0;
            continue;
        }
        part(height, i, first, last, &from, &to);
        if (clear(&page->words[i], &page->below[i], height - 1, from, to))
            return -1;
    }
    return 0;
}

int volume_map_clear(struct volume_map *map, uint64_t address, uint64_t count)
{
    return clear(&map->word, &map->top, TOP, address, address + count - 1);
}

int64_t volume_map_apply(struct volume_map *map, const struct volume_entry *entries, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct volume_entry *entry = &entries[i];
        int clears = entry->kind == VOLUME_ZEROES;
        struct volume_gap gap;
        if (!entry->count)
            continue;
        if (volume_map_gap(map, entry->address, entry->count, clears, &gap))
            return (int64_t)i;
        if (clears ? volume_map_clear(map, entry->address, entry->count)
                   : volume_map_write(map, entry->address, 1, &entry->place))
            return -1;
    }
    return (int64_t)count;
}

/* Where pages go that are to be stored. */
struct shelf {
    int level; /* of the CRC kernels */
    uint32_t segment, block;
    size_t done, room;
    uint8_t *pages;
};

static void store(struct shelf *shelf, struct page *page, int height)
{
    for (int i = 0; height && i < WORDS && shelf->done < shelf->room; i++)
        if (page->below[i] && !page->below[i]->place)
            store(shelf, page->below[i], height - 1);
    if (shelf->done == shelf->room)
        return; /* this page waits for those below it */
    uint8_t *out = shelf->pages + shelf->done * VOLUME_BLOCK_BYTES;
    memcpy(out, page->words, sizeof page->words);
    for (int i = 0; height && i < WORDS; i++)
        if (page->below[i])
            memcpy(out + i * sizeof(uint64_t), &page->below[i]->place, sizeof(uint64_t));
    page->place = volume_place(shelf->level, shelf->segment,
                               shelf->block + (uint32_t)shelf->done++, out);
}

size_t volume_map_store(int level, struct volume_map *map, uint32_t segment, uint32_t block,
                        size_t room, uint8_t *pages)
{
    struct shelf shelf = {level, segment, block, 0, room, pages};
    if (map->top && !map->top->place)
        store(&shelf, map->top, TOP);
    return shelf.done;
}

static void shrink(uint64_t *word, struct page **at, int height)
{
    struct page *page = *at;
    if (!page)
        return;
    if (page->place && !page->is_used) {
        *word = page->place;
        *at = NULL;
        release(page, height);
        return;
    }
    page->is_used = 0;
    for (int i = 0; height && i < WORDS; i++)
        shrink(&page->words[i], &page->below[i], height - 1);
}

void volume_map_shrink(struct volume_map *map)
{
    shrink(&map->word, &map->top, TOP);
}
