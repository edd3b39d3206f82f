/*
 * The page table of a volume: a radix tree of pages with 512 words. A word of the lowest pages is the
 * place of a block, one above is the place of a page; 0 stands for zeroes, however large the range.
 *
 * Pages in memory are shared by all maps that have them, and copied by whoever changes one. A page
 * that is stored has only stored pages below it.
 *
 * A write does not load its leaf. The leaf then has only the changed words, and the location of its
 * *base*, the stored page with the others. The base is needed to read those, or to store the leaf.
 */
#include <stdlib.h>
#include <string.h>

#include "volume/volume.h"
#include "volume/words.h"

enum { WORDS = VOLUME_PAGE_WORDS, WORD_BITS = 9, TOP = VOLUME_HEIGHT - 1 };

/* The memory of a map and all its copies. */
struct account {
    size_t maps, bytes;
};

struct page {
    struct account *account;
    uint32_t owners;    /* pages and maps that point here */
    uint32_t is_used;   /* since the last volume_map_shrink */
    uint64_t place;     /* where it is stored as it is now; 0: nowhere */
    uint64_t base;      /* has the words that are absent; 0: they are zeroes */
    struct words words; /* only a leaf may lack some */
    struct page *below[]; /* above the lowest pages: what is in memory, instead of its word */
};

/* A map is a pointer to a page, as a page has 512 of. */
struct volume_map {
    uint64_t word;
    struct page *top;
    struct account *account;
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

static int set_words(struct page *page, size_t first, size_t count, const uint64_t *values)
{
    size_t before = page->words.count;
    if (words_set(&page->words, first, count, values))
        return -1;
    page->account->bytes += (page->words.count - before) * sizeof *values;
    if (page->words.count == WORDS)
        page->base = 0;
    return 0;
}

static void drop_words(struct page *page)
{
    page->account->bytes -= page->words.count * sizeof(uint64_t);
    words_free(&page->words);
}

static void release(struct page *page, int height)
{
    if (!page || --page->owners)
        return;
    for (int i = 0; height && i < WORDS; i++)
        release(page->below[i], height - 1);
    drop_words(page);
    page->account->bytes -= size_of(height);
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
    if (!map || !(map->account = calloc(1, sizeof *map->account))) {
        free(map);
        return NULL;
    }
    map->account->maps = 1;
    map->word = root;
    return map;
}

void volume_map_free(struct volume_map *map)
{
    release(map->top, TOP);
    if (!--map->account->maps)
        free(map->account);
    free(map);
}

struct volume_map *volume_map_copy(struct volume_map *map)
{
    struct volume_map *copy = malloc(sizeof *copy);
    if (!copy)
        return NULL;
    *copy = *map;
    copy->account->maps++;
    if (copy->top)
        copy->top->owners++;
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

size_t volume_map_bytes(const struct volume_map *map)
{
    return map->account->bytes;
}

struct search {
    int skips;
    size_t count, capacity;
    size_t leaves; /* that were visited; with VOLUME_SKIP_STORED, `capacity` limits them too */
    struct volume_gap *gaps;
};

/* `first` and `last` are relative to `address`, where the page begins. */
static void find_gaps(struct search *search, uint64_t word, const struct page *page, int height,
                      uint64_t address, uint64_t first, uint64_t last)
{
    if (search->skips & VOLUME_SKIP_COVERED && first == 0 && last == last_of(height))
        return;
    if (search->skips & VOLUME_SKIP_STORED) {
        if (!page || page->place)
            return;
        search->leaves += !height;
    }
    if (page)
        word = page->base && !words_cover(&page->words, first, last + 1 - first) ? page->base : 0;
    if (word)
        search->gaps[search->count++] = (struct volume_gap){word, address, height};
    if (!page || height == (search->skips & VOLUME_SKIP_LEAVES ? 1 : 0))
        return;
    for (int i = index_of(first, height); i <= index_of(last, height); i++) {
        uint64_t from, to;
        if (search->count == search->capacity || search->leaves == search->capacity)
            return;
        part(height, i, first, last, &from, &to);
        find_gaps(search, page->words.packed[i], page->below[i], height - 1,
                  address + (last_of(height - 1) + 1) * (uint64_t)i, from, to);
    }
}

size_t volume_map_gaps(const struct volume_map *map, uint64_t address, uint64_t count, int skips,
                       struct volume_gap *gaps, size_t capacity)
{
    struct search search = {.skips = skips, .capacity = capacity, .gaps = gaps};
    find_gaps(&search, map->word, map->top, TOP, 0, address, address + count - 1);
    return search.count;
}

int volume_map_gap(const struct volume_map *map, uint64_t address, uint64_t count, int skips,
                   struct volume_gap *gap)
{
    return (int)volume_map_gaps(map, address, count, skips, gap, 1);
}

/* A page with the words of `source`; without one, an empty leaf or an upper page of zeroes. */
static struct page *new_page(struct account *account, int height, uint64_t base,
                             const struct page *source)
{
    struct page *page = calloc(1, size_of(height));
    if (!page || (source ? words_copy(&page->words, &source->words)
                         : height && words_set(&page->words, 0, WORDS, NULL))) {
        free(page);
        return NULL;
    }
    account->bytes += size_of(height) + page->words.count * sizeof(uint64_t);
    page->account = account;
    page->owners = 1;
    page->base = base;
    return page;
}

static int load(struct volume_map *map, const struct volume_gap *gap, const uint8_t *stored,
                int is_used)
{
    uint64_t word = map->word, merged[WORDS];
    struct page **at = &map->top;
    for (int height = TOP; *at && height > gap->height; height--) {
        int i = index_of(gap->address, height);
        word = (*at)->words.packed[i];
        at = &(*at)->below[i];
    }
    if ((*at ? (*at)->base : word) != gap->place)
        return 0; /* the map went on while the page was read */
    memcpy(merged, stored, sizeof merged);
    if (*at)
        words_overlay(&(*at)->words, 0, WORDS, merged);
    else if ((*at = new_page(map->account, gap->height, word, NULL)))
        (*at)->place = word;
    /* In place, even if the page is shared: its content stays the same. */
    if (!*at || set_words(*at, 0, WORDS, merged))
        return -1;
    (*at)->is_used = (uint32_t)is_used;
    return 0;
}

int volume_map_load(struct volume_map *map, const struct volume_gap *gap, const uint8_t *page)
{
    return load(map, gap, page, 1);
}

int volume_map_load_all(struct volume_map *map, const struct volume_gap *gaps, size_t count,
                        const uint8_t *pages, int keeps)
{
    for (size_t i = 0; i < count; i++)
        if (load(map, &gaps[i], pages + i * VOLUME_BLOCK_BYTES, keeps))
            return -1;
    return 0;
}

/*
 * The page that a pointer leads to, made if there is none, as one that nobody else has. NULL if there
 * is no memory, or if a page above the leaves is stored but was not loaded.
 */
static struct page *own(struct account *account, uint64_t *word, struct page **at, int height)
{
    struct page *page = *at;
    if (!page) {
        page = *word && height ? NULL : new_page(account, height, *word, NULL);
        if (!page)
            return NULL;
    } else if (page->owners > 1) {
        struct page *copy = new_page(account, height, page->base, page);
        if (!copy)
            return NULL;
        page->owners--;
        for (int i = 0; height && i < WORDS; i++)
            if ((copy->below[i] = page->below[i]))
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
            word = page->words.packed[i];
            page = page->below[i];
        }
        if (!page && word)
            return -1;
        size_t from = address % WORDS, length = WORDS - from < count ? WORDS - from : count;
        memset(places, 0, length * sizeof *places);
        if (page) {
            if (page->base && !words_cover(&page->words, from, length))
                return -1;
            page->is_used = 1;
            words_overlay(&page->words, from, length, places);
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
        struct page *page = own(map->account, &map->word, &map->top, TOP);
        for (int height = TOP; page && height; height--) {
            int i = index_of(address, height);
            page = own(map->account, &page->words.packed[i], &page->below[i], height - 1);
        }
        size_t from = address % WORDS, length = WORDS - from < count ? WORDS - from : count;
        if (!page || set_words(page, from, length, places))
            return -1;
        address += length;
        places += length;
        count -= length;
    }
    return 0;
}

static int clear(struct account *account, uint64_t *word, struct page **at, int height,
                 uint64_t first, uint64_t last)
{
    if (!*word && !*at)
        return 0;
    if (first == 0 && last == last_of(height)) {
        release(*at, height);
        *at = NULL;
        *word = 0;
        return 0;
    }
    struct page *page = own(account, word, at, height);
    if (!page)
        return -1;
    if (!height)
        return set_words(page, first, last + 1 - first, NULL);
    for (int i = index_of(first, height); i <= index_of(last, height); i++) {
        uint64_t from, to;
        part(height, i, first, last, &from, &to);
        if (clear(account, &page->words.packed[i], &page->below[i], height - 1, from, to))
            return -1;
    }
    return 0;
}

int volume_map_clear(struct volume_map *map, uint64_t address, uint64_t count)
{
    return clear(map->account, &map->word, &map->top, TOP, address, address + count - 1);
}

int64_t volume_map_apply(struct volume_map *map, const struct volume_entry *entries, size_t count,
                         int skips)
{
    for (size_t i = 0; i < count; i++) {
        const struct volume_entry *entry = &entries[i];
        int clears = entry->kind == VOLUME_ZEROES;
        struct volume_gap gap;
        if (!entry->count)
            continue;
        if (volume_map_gap(map, entry->address, entry->count,
                           skips | (clears ? VOLUME_SKIP_COVERED : 0), &gap))
            return (int64_t)i;
        if (clears ? volume_map_clear(map, entry->address, entry->count)
                   : volume_map_write(map, entry->address, 1, &entry->place))
            return -1;
    }
    return (int64_t)count;
}

/* Where pages go that are to be stored. */
struct output {
    int level; /* of the CRC kernels */
    uint32_t segment, block;
    size_t done, capacity;
    uint8_t *pages;
};

/* Returns whether the page is stored: not if the output is full, or a leaf needs its base. */
static int store(struct output *output, struct page *page, int height)
{
    if (!page || page->place)
        return 1;
    for (int i = 0; height && i < WORDS; i++)
        if (!store(output, page->below[i], height - 1))
            return 0;
    if (output->done == output->capacity || page->base)
        return 0;
    uint64_t words[WORDS] = {0};
    words_overlay(&page->words, 0, WORDS, words);
    for (int i = 0; height && i < WORDS; i++)
        if (page->below[i])
            words[i] = page->below[i]->place;
    uint8_t *out = memcpy(output->pages + output->done * VOLUME_BLOCK_BYTES, words, sizeof words);
    page->place = volume_place(output->level, output->segment,
                               output->block + (uint32_t)output->done++, out);
    if (!height && !page->is_used) { /* or a checkpoint would hold all its leaves in memory */
        drop_words(page);
        page->base = page->place;
    }
    return 1;
}

size_t volume_map_store(int level, struct volume_map *map, uint32_t segment, uint32_t block,
                        size_t capacity, uint8_t *pages)
{
    struct output output = {level, segment, block, 0, capacity, pages};
    store(&output, map->top, TOP);
    return output.done;
}

static void rebase(struct page *page, uint64_t word, const struct page *stored, int height)
{
    if (!page || page->place)
        return;
    if (page->base)
        page->base = stored ? stored->place : word;
    /* If `stored` is not in memory, `page` was loaded from it, and its leaves are up to date. */
    for (int i = 0; height && stored && i < WORDS; i++)
        rebase(page->below[i], stored->words.packed[i], stored->below[i], height - 1);
}

void volume_map_rebase(struct volume_map *map, const struct volume_map *stored)
{
    rebase(map->top, stored->word, stored->top, TOP);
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
        shrink(&page->words.packed[i], &page->below[i], height - 1);
}

void volume_map_shrink(struct volume_map *map)
{
    shrink(&map->word, &map->top, TOP);
}
