/* The words of one page of a map, of which only some may be in memory. */
#ifndef ATOLL_VOLUME_WORDS_H
#define ATOLL_VOLUME_WORDS_H

#include "volume_log/log.h"

/* All zeroes is a valid, empty value. With all words present, `packed` is the page itself. */
struct words {
    uint64_t *packed; /* the words that are present, in order */
    size_t count;
    uint64_t present[VOLUME_PAGE_WORDS / 64];
};

/* Whether all words of a range are present. */
int words_cover(const struct words *words, size_t first, size_t count);

/* Copies the words of a range that are present, and leaves the rest of `out` as it is. */
void words_overlay(const struct words *words, size_t first, size_t count, uint64_t *out);

/* These two return -1, and change nothing, if there is no memory. NULL `values` are zeroes. */
int words_set(struct words *words, size_t first, size_t count, const uint64_t *values);
int words_copy(struct words *empty, const struct words *source);

void words_free(struct words *words);

#endif
