/* What hashes need to process eight streams at once, one in each lane of a vector. */
#ifndef ATOLL_LANES_H
#define ATOLL_LANES_H

#include <stddef.h>
#include <stdint.h>

enum { LANES = 8, BLOCK_WORDS = 16, BLOCK_BYTES = 64 };

typedef uint32_t lanes __attribute__((vector_size(4 * LANES)));

#if defined(__x86_64__)

#include <immintrin.h>

#define AVX2 __attribute__((target("avx2")))
#define AVX2_INLINE AVX2 __attribute__((always_inline)) static inline

/*
 * AVX-512 VL rotates, and combines three inputs, with one instruction each. Hashes use it at
 * LEVEL_AVX2 too, because the CPUs that have it but no SHA instructions also lack GFNI. Vectors
 * stay at 256 bits, since wider ones would lower the clock rate of those CPUs.
 */
#if defined(__clang__)
#define AVX512VL __attribute__((target("avx512f,avx512vl")))
#else
#define AVX512VL __attribute__((target("avx512f,avx512vl,prefer-vector-width=256")))
#endif

static inline int has_avx512vl(void)
{
    return __builtin_cpu_supports("avx512f") && __builtin_cpu_supports("avx512vl");
}

/* Loads four words of each stream, so that words[w] has word w of all of them. */
AVX2_INLINE void load_across(lanes *words, const uint8_t *const *streams, size_t at)
{
    __m256i rows[4];
    for (int row = 0; row < 4; row++)
        rows[row] = _mm256_loadu2_m128i((const void *)(streams[row + 4] + at),
                                        (const void *)(streams[row] + at));
    __m256i low01 = _mm256_unpacklo_epi32(rows[0], rows[1]);
    __m256i low23 = _mm256_unpacklo_epi32(rows[2], rows[3]);
    __m256i high01 = _mm256_unpackhi_epi32(rows[0], rows[1]);
    __m256i high23 = _mm256_unpackhi_epi32(rows[2], rows[3]);
    words[0] = (lanes)_mm256_unpacklo_epi64(low01, low23);
    words[1] = (lanes)_mm256_unpackhi_epi64(low01, low23);
    words[2] = (lanes)_mm256_unpacklo_epi64(high01, high23);
    words[3] = (lanes)_mm256_unpackhi_epi64(high01, high23);
}

#endif

#endif
