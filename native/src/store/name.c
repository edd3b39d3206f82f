/* See name.h. The hash is keyed BLAKE3, after sections 2.2 to 2.4 of its specification. */
#include <string.h>

#include "store/name.h"

_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "words are copied from bytes");

enum { CHUNK_START = 1, CHUNK_END = 2, ROOT = 8, KEYED_HASH = 16, MESSAGE_BYTES = 64, ROUNDS = 7 };

void path_append(struct path *path, struct store_text text)
{
    if (text.size && path->size + text.size <= PATH_BYTES_MAX)
        memcpy(path->data + path->size, text.data, text.size);
    path->size += text.size;
}

void path_start(struct path *path, struct store_text account, struct store_text container)
{
    const struct store_text slash = {"/", 1};
    path->size = 0;
    path_append(path, account);
    path_append(path, slash);
    path_append(path, container);
    path_append(path, slash);
}

static inline uint32_t rotate(uint32_t word, int bits)
{
    return word >> bits | word << (32 - bits);
}

static inline void mix(uint32_t *state, int a, int b, int c, int d, const uint32_t *words)
{
    state[a] += state[b] + words[0];
    state[d] = rotate(state[d] ^ state[a], 16);
    state[c] += state[d];
    state[b] = rotate(state[b] ^ state[c], 12);
    state[a] += state[b] + words[1];
    state[d] = rotate(state[d] ^ state[a], 8);
    state[c] += state[d];
    state[b] = rotate(state[b] ^ state[c], 7);
}

static void compress(uint32_t *chain, const char *data, uint32_t size, uint32_t flags)
{
    static const uint8_t PERMUTATION[16] = {2, 6, 3, 10, 7, 0, 4, 13, 1, 11, 12, 5, 9, 14, 15, 8};
    uint32_t state[16] = {[8] = 0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0, 0, size, flags};
    uint32_t words[16] = {0}, permuted[16];
    memcpy(state, chain, 8 * sizeof *chain);
    memcpy(words, data, size);
    for (int round = 0; round < ROUNDS; round++) {
        for (int i = 0; i < 4; i++)
            mix(state, i, 4 + i, 8 + i, 12 + i, words + 2 * i);
        for (int i = 0; i < 4; i++)
            mix(state, i, 4 + (i + 1) % 4, 8 + (i + 2) % 4, 12 + (i + 3) % 4, words + 8 + 2 * i);
        for (int i = 0; i < 16; i++)
            permuted[i] = words[PERMUTATION[i]];
        memcpy(words, permuted, sizeof words);
    }
    for (int i = 0; i < 8; i++)
        chain[i] = state[i] ^ state[8 + i];
}

void path_prefix(const struct path *path, const uint8_t *salt, uint32_t policy, uint8_t *prefix)
{
    uint32_t chain[8], flags = KEYED_HASH | CHUNK_START;
    size_t at = 0;
    memcpy(chain, salt, sizeof chain);
    for (; path->size - at > MESSAGE_BYTES; at += MESSAGE_BYTES, flags = KEYED_HASH)
        compress(chain, path->data + at, MESSAGE_BYTES, flags);
    compress(chain, path->data + at, (uint32_t)(path->size - at), flags | CHUNK_END | ROOT);
    prefix[0] = (uint8_t)(policy >> 8);
    prefix[1] = (uint8_t)policy;
    memcpy(prefix + 2, chain, STORE_PREFIX_BYTES - 2);
}
