/*
 * The steps of SHA-256 (FIPS 180-4) by the CPU's own instructions, for md5.c, which runs them
 * between those of MD5. Other CPUs use sha256.c, which needs only the constants.
 */
#ifndef ATOLL_SHA256_H
#define ATOLL_SHA256_H

#include <immintrin.h>
#include <stdint.h>

#define SHA __attribute__((target("sha,sse4.1")))
#define SHA_INLINE SHA __attribute__((always_inline)) static inline

/* The first 32 bits behind the point of the cube roots of the first primes. */
static const uint32_t ROOTS[64] = {
    0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5,
    0xd807aa98, 0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174,
    0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da,
    0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967,
    0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85,
    0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070,
    0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f, 0x682e6ff3,
    0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7, 0xc67178f2,
};

/* A hash within a block. The instructions want its words a to h in this order. */
struct sha256 {
    __m128i abef, cdgh, abef_before, cdgh_before, words[4];
};

SHA_INLINE struct sha256 sha256_load(const uint32_t *h)
{
    return (struct sha256){.abef = _mm_set_epi32(h[0], h[1], h[4], h[5]),
                           .cdgh = _mm_set_epi32(h[2], h[3], h[6], h[7])};
}

SHA_INLINE void sha256_store(const struct sha256 *hash, uint32_t *h)
{
    __v4su abef = (__v4su)hash->abef, cdgh = (__v4su)hash->cdgh;
    h[0] = abef[3], h[1] = abef[2], h[4] = abef[1], h[5] = abef[0];
    h[2] = cdgh[3], h[3] = cdgh[2], h[6] = cdgh[1], h[7] = cdgh[0];
}

/* Four rounds. A block takes the steps 0 to 15. */
SHA_INLINE void sha256_step(struct sha256 *hash, const uint8_t *block, int step)
{
    const __m128i big_endian = _mm_setr_epi8(3, 2, 1, 0, 7, 6, 5, 4, 11, 10, 9, 8, 15, 14, 13, 12);
    __m128i *words = hash->words, next;
    if (step == 0)
        hash->abef_before = hash->abef, hash->cdgh_before = hash->cdgh;
    if (step < 4) {
        next = _mm_shuffle_epi8(_mm_loadu_si128((const __m128i *)block + step), big_endian);
    } else {
        __m128i last = words[(step + 3) % 4];
        next = _mm_sha256msg1_epu32(words[step % 4], words[(step + 1) % 4]);
        next = _mm_add_epi32(next, _mm_alignr_epi8(last, words[(step + 2) % 4], 4));
        next = _mm_sha256msg2_epu32(next, last);
    }
    words[step % 4] = next;
    next = _mm_add_epi32(next, _mm_loadu_si128((const __m128i *)ROOTS + step));
    hash->cdgh = _mm_sha256rnds2_epu32(hash->cdgh, hash->abef, next);
    hash->abef = _mm_sha256rnds2_epu32(hash->abef, hash->cdgh, _mm_srli_si128(next, 8));
    if (step == 15) {
        hash->abef = _mm_add_epi32(hash->abef, hash->abef_before);
        hash->cdgh = _mm_add_epi32(hash->cdgh, hash->cdgh_before);
    }
}

#endif
