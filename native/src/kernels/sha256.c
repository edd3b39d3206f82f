/*
 * SHA-256 (FIPS 180-4) of several streams at once, for CPUs without SHA instructions. OpenSSL has
 * no public interface for that. It is faster for a single stream, so it still computes those.
 */
#define OPENSSL_API_COMPAT 10101 /* the newer interface hides the state of a hash */
#include <openssl/sha.h>
#include <string.h>

#include "kernels/kernels.h"
#include "kernels/lanes.h"

static void sha256_one(uint32_t *state, const uint8_t *data, size_t blocks)
{
    SHA256_CTX context;
    SHA256_Init(&context);
    memcpy(context.h, state, sizeof context.h);
    SHA256_Update(&context, data, blocks * BLOCK_BYTES);
    memcpy(state, context.h, sizeof context.h);
}

#if defined(__x86_64__)

#include "kernels/sha256.h"

enum { STREAMS_MIN = 3 }; /* eight lanes cost about as much as three single streams */

#define ROTATE(x, bits) ((x) >> (bits) | (x) << (32 - (bits)))

AVX2 static inline void compress(lanes *state, lanes *words)
{
    lanes a = state[0], b = state[1], c = state[2], d = state[3];
    lanes e = state[4], f = state[5], g = state[6], h = state[7];
    for (int first = 0; first < 64; first += BLOCK_WORDS) {
#pragma GCC unroll 16
        for (int i = 0; i < BLOCK_WORDS; i++) {
            if (first) {
                lanes x = words[(i + 1) % BLOCK_WORDS], y = words[(i + 14) % BLOCK_WORDS];
                words[i] += (ROTATE(x, 7) ^ ROTATE(x, 18) ^ x >> 3) + words[(i + 9) % BLOCK_WORDS] +
                            (ROTATE(y, 17) ^ ROTATE(y, 19) ^ y >> 10);
            }
            lanes t1 = h + ROOTS[first + i] + words[i] + (((f ^ g) & e) ^ g) +
                       (ROTATE(e, 6) ^ ROTATE(e, 11) ^ ROTATE(e, 25));
            lanes t2 = (ROTATE(a, 2) ^ ROTATE(a, 13) ^ ROTATE(a, 22)) + (((a ^ b) & (b ^ c)) ^ b);
            h = g, g = f, f = e, e = d + t1, d = c, c = b, b = a, a = t1 + t2;
        }
    }
    state[0] += a, state[1] += b, state[2] += c, state[3] += d;
    state[4] += e, state[5] += f, state[6] += g, state[7] += h;
}

AVX2 static void sha256_avx2(size_t count, struct hash_state *const *states,
                             const uint8_t *const *data, size_t blocks)
{
    const __m256i big_endian = _mm256_broadcastsi128_si256(
        _mm_setr_epi8(3, 2, 1, 0, 7, 6, 5, 4, 11, 10, 9, 8, 15, 14, 13, 12));
    const uint8_t *streams[LANES];
    lanes state[8], words[BLOCK_WORDS];
    for (size_t lane = 0; lane < LANES; lane++) { /* spare lanes repeat others */
        streams[lane] = data[lane % count];
        for (int word = 0; word < 8; word++)
            state[word][lane] = states[lane % count]->sha256[word];
    }
    for (size_t block = 0; block < blocks; block++) {
        for (int word = 0; word < BLOCK_WORDS; word += 4)
            load_across(words + word, streams, block * BLOCK_BYTES + 4 * word);
        for (int word = 0; word < BLOCK_WORDS; word++)
            words[word] = (lanes)_mm256_shuffle_epi8((__m256i)words[word], big_endian);
        compress(state, words);
    }
    for (size_t lane = 0; lane < count; lane++)
        for (int word = 0; word < 8; word++)
            states[lane]->sha256[word] = state[word][lane];
}

#endif

void sha256_blocks(int level, size_t count, struct hash_state *const *states,
                   const uint8_t *const *data, size_t blocks)
{
#if defined(__x86_64__)
    if (level >= LEVEL_AVX2 && count >= STREAMS_MIN) {
        sha256_avx2(count, states, data, blocks);
        return;
    }
#endif
    (void)level;
    for (size_t lane = 0; lane < count; lane++)
        sha256_one(states[lane]->sha256, data[lane], blocks);
}
