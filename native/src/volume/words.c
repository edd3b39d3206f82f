/* A sparse array of words: a bitmap of those that are present, and their values without gaps. */
#include <stdlib.h>
#include <string.h>

#include "volume/words.h"

/* How many words before an index are present. */
static size_t rank(const struct words *words, size_t index)
{
    if (words->count == VOLUME_PAGE_WORDS)
        return index;
    size_t count = 0;
    for (size_t i = 0; i < index / 64; i++)
        count += (size_t)__builtin_popcountll(words->present[i]);
    if (index % 64)
        count += (size_t)__builtin_popcountll(words->present[index / 64] << (64 - index % 64));
    return count;
}

int words_cover(const struct words *words, size_t first, size_t count)
{
    return rank(words, first + count) - rank(words, first) == count;
}

void words_overlay(const struct words *words, size_t first, size_t count, uint64_t *out)
{
    size_t next = rank(words, first), stop = rank(words, first + count);
    if (stop - next == count) {
        memcpy(out, words->packed + next, count * sizeof *out);
        return;
    }
    for (size_t i = first; next < stop; i++)
        if (words->present[i / 64] >> i % 64 & 1)
            out[i - first] = words->packed[next++];
}

int words_set(struct words *words, size_t first, size_t count, const uint64_t *values)
{
    size_t start = rank(words, first), stop = rank(words, first + count);
    size_t added = count - (stop - start);
    if (added) {
        uint64_t *packed = realloc(words->packed, (words->count + added) * sizeof *packed);
        if (!packed)
            return -1;
        memmove(packed + stop + added, packed + stop, (words->count - stop) * sizeof *packed);
        words->packed = packed;
        words->count += added;
        if (words->count == VOLUME_PAGE_WORDS)
            memset(words->present, 0xff, sizeof words->present);
        else
            for (size_t i = first; i < first + count; i++)
                words->present[i / 64] |= (uint64_t)1 << i % 64;
    }
    if (values)
        memcpy(words->packed + start, values, count * sizeof *values);
    else
        memset(words->packed + start, 0, count * sizeof *values);
    return 0;
}

int words_copy(struct words *empty, const struct words *source)
{
    if (!source->count)
        return 0;
    uint64_t *packed = malloc(source->count * sizeof *packed);
    if (!packed)
        return -1;
    *empty = *source;
    empty->packed = memcpy(packed, source->packed, source->count * sizeof *packed);
    return 0;
}

void words_free(struct words *words)
{
    free(words->packed);
    memset(words, 0, sizeof *words);
}
