/*
 * SHA-256 (FIPS 180-4) for CPUs without SHA instructions. Several streams share the lanes of
 * vectors, for which OpenSSL has no public interface. OpenSSL computes a single stream, unless the
 * CPU has AVX-512 VL.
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

/* Loads a block of each stream. */
AVX2_INLINE void load_blocks(lanes *words, const uint8_t *const *streams, size_t at)
{
    const __m256i big_endian = _mm256_broadcastsi128_si256(
        _mm_setr_epi8(3, 2, 1, 0, 7, 6, 5, 4, 11, 10, 9, 8, 15, 14, 13, 12));
    for (int word = 0; word < BLOCK_WORDS; word += 4)
        load_across(words + word, streams, at + 4 * word);
    for (int word = 0; word < BLOCK_WORDS; word++)
        words[word] = (lanes)_mm256_shuffle_epi8((__m256i)words[word], big_endian);
}

/* Replaces word i of the message schedule by word i + 16. */
AVX2_INLINE void advance_schedule(lanes *words, int i)
{
    lanes x = words[(i + 1) % BLOCK_WORDS], y = words[(i + 14) % BLOCK_WORDS];
    words[i] += (ROTATE(x, 7) ^ ROTATE(x, 18) ^ x >> 3) + words[(i + 9) % BLOCK_WORDS] +
                (ROTATE(y, 17) ^ ROTATE(y, 19) ^ y >> 10);
}

AVX2_INLINE void compress(lanes *state, lanes *words)
{
    lanes a = state[0], b = state[1], c = state[2], d = state[3];
    lanes e = state[4], f = state[5], g = state[6], h = state[7];
    for (int first = 0; first < 64; first += BLOCK_WORDS) {
#pragma GCC unroll 16
        for (int i = 0; i < BLOCK_WORDS; i++) {
            if (first)
                advance_schedule(words, i);
            lanes t1 = h + ROOTS[first + i] + words[i] + (((f ^ g) & e) ^ g) +
                       (ROTATE(e, 6) ^ ROTATE(e, 11) ^ ROTATE(e, 25));
            lanes t2 = (ROTATE(a, 2) ^ ROTATE(a, 13) ^ ROTATE(a, 22)) + (((a ^ b) & (b ^ c)) ^ b);
            h = g, g = f, f = e, e = d + t1, d = c, c = b, b = a, a = t1 + t2;
        }
    }
    state[0] += a, state[1] += b, state[2] += c, state[3] += d;
    state[4] += e, state[5] += f, state[6] += g, state[7] += h;
}

AVX2_INLINE void sha256_lanes(size_t count, struct hash_state *const *states,
                              const uint8_t *const *data, size_t blocks)
{
    const uint8_t *streams[LANES];
    lanes state[8], words[BLOCK_WORDS];
    for (size_t lane = 0; lane < LANES; lane++) { /* spare lanes repeat others */
        streams[lane] = data[lane % count];
        for (int word = 0; word < 8; word++)
            state[word][lane] = states[lane % count]->sha256[word];
    }
    for (size_t block = 0; block < blocks; block++) {
        load_blocks(words, streams, block * BLOCK_BYTES);
        compress(state, words);
    }
    for (size_t lane = 0; lane < count; lane++)
        for (int word = 0; word < 8; word++)
            states[lane]->sha256[word] = state[word][lane];
}

AVX2 static void sha256_avx2(size_t count, struct hash_state *const *states,
                             const uint8_t *const *data, size_t blocks)
{
    sha256_lanes(count, states, data, blocks);
}

AVX512VL static void sha256_avx512vl(size_t count, struct hash_state *const *states,
                                     const uint8_t *const *data, size_t blocks)
{
    sha256_lanes(count, states, data, blocks);
}

/*
 * A single stream. Each round computes a new `e` and a new `a` with the same kinds of operations,
 * so lane 0 of a vector does the first and lane 1 the second. Lane 1 runs two rounds behind. Then
 * each lane finds what it needs from the other one in the vector before the newest:
 *
 *     e[t+1] = S1(e[t])   + Ch(e[t], e[t-1], e[t-2])    + a[t-3] + e[t-3] + K[t] + W[t]
 *     a[t-1] = S0(a[t-2]) + Maj(a[t-2], a[t-3], a[t-4]) + e[t-1] - a[t-5]
 *
 * `ring` has the last four vectors. Lane 1 rests in steps 0 and 1, and lane 0 in steps 64 and 65.
 */
enum { E_LANE = 1, A_LANE = 2, XOR3 = 0x96, CHOOSE = 0xca, STEPS = 66 };

#define KEEP(value) __asm__("" : "+v"(value)) /* keeps the compiler from reordering a sum */

AVX512VL static inline void run_step(__m128i *ring, int t, uint32_t word)
{
    __m128i x0 = ring[t % 4], x1 = ring[(t + 3) % 4], x2 = ring[(t + 2) % 4];
    __m128i x3 = ring[(t + 1) % 4];
    __m128i sum = _mm_maskz_add_epi32(E_LANE, x3, _mm_set1_epi32(word));
    sum = _mm_mask_sub_epi32(sum, A_LANE, sum, x3);
    sum = _mm_add_epi32(sum, _mm_shuffle_epi32(x1, _MM_SHUFFLE(3, 2, 0, 1)));
    KEEP(sum);
    __m128i selector = _mm_mask_xor_epi32(x0, A_LANE, x0, x2); /* Maj(a, b, c) = Ch(a ^ c, b, c) */
    sum = _mm_add_epi32(sum, _mm_ternarylogic_epi32(selector, x1, x2, CHOOSE));
    KEEP(sum);
    __m128i sigma = _mm_ternarylogic_epi32(_mm_rorv_epi32(x0, _mm_setr_epi32(6, 2, 0, 0)),
                                           _mm_rorv_epi32(x0, _mm_setr_epi32(11, 13, 0, 0)),
                                           _mm_rorv_epi32(x0, _mm_setr_epi32(25, 22, 0, 0)), XOR3);
    ring[(t + 1) % 4] = t < 2     ? _mm_mask_add_epi32(x3, E_LANE, sum, sigma)
                        : t >= 64 ? _mm_mask_add_epi32(x3, A_LANE, sum, sigma)
                                  : _mm_add_epi32(sum, sigma);
}

/* Sets schedule[t] to K[t] + W[t] of eight consecutive blocks; it does not depend on the state. */
AVX512VL static void schedule_blocks(lanes *schedule, const uint8_t *data)
{
    const uint8_t *blocks[LANES];
    lanes words[BLOCK_WORDS];
    for (int lane = 0; lane < LANES; lane++)
        blocks[lane] = data + lane * BLOCK_BYTES;
    load_blocks(words, blocks, 0);
#pragma GCC unroll 64
    for (int t = 0; t < 64; t++) {
        if (t >= BLOCK_WORDS)
            advance_schedule(words, t % BLOCK_WORDS);
        schedule[t] = words[t % BLOCK_WORDS] + ROOTS[t];
    }
}

AVX512VL static void sha256_one_avx512vl(uint32_t *state, const uint8_t *data, size_t blocks)
{
    static const int WORDS[4][2] = {{4, 2}, {7, 1}, {6, 0}, {5, 3}}; /* of the state, in `ring` */
    __m128i ring[4];
    lanes schedule[64];
    for (int i = 0; i < 4; i++)
        ring[i] = _mm_setr_epi32(state[WORDS[i][0]], state[WORDS[i][1]], 0, 0);
    for (; blocks >= LANES; blocks -= LANES, data += LANES * BLOCK_BYTES) {
        schedule_blocks(schedule, data);
        for (int lane = 0; lane < LANES; lane++) {
            __m128i before[4] = {ring[0], ring[1], ring[2], ring[3]};
#pragma GCC unroll 66
            for (int t = 0; t < STEPS; t++)
                run_step(ring, t, t < 64 ? schedule[t][lane] : 0);
            for (int i = 0; i < 4; i++)
                ring[i] = _mm_add_epi32(ring[i], before[i]);
        }
    }
    for (int i = 0; i < 4; i++) {
        state[WORDS[i][0]] = _mm_extract_epi32(ring[i], 0);
        state[WORDS[i][1]] = _mm_extract_epi32(ring[i], 1);
    }
    sha256_one(state, data, blocks);
}

#endif

void sha256_blocks(int level, size_t count, struct hash_state *const *states,
                   const uint8_t *const *data, size_t blocks)
{
#if defined(__x86_64__)
    if (level >= LEVEL_AVX2 && count >= STREAMS_MIN) {
        (has_avx512vl() ? sha256_avx512vl : sha256_avx2)(count, states, data, blocks);
        return;
    }
    if (level >= LEVEL_AVX2 && has_avx512vl()) {
        for (size_t lane = 0; lane < count; lane++)
            sha256_one_avx512vl(states[lane]->sha256, data[lane], blocks);
        return;
    }
#endif
    (void)level;
    for (size_t lane = 0; lane < count; lane++)
        sha256_one(states[lane]->sha256, data[lane], blocks);
}
