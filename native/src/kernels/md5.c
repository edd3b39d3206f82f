/*
 * MD5 (RFC 1321) of several streams at once. Each step of a hash needs the one before, so a single
 * stream leaves most of the CPU idle. In vectors, eight streams take less time than two. And
 * a single stream has room for its SHA-256, which other units of the CPU compute meanwhile.
 */
#include <endian.h>
#include <string.h>

#include "kernels/kernels.h"
#include "kernels/lanes.h"

/* floor(2^32 * |sin(step + 1)|) */
static const uint32_t SINES[64] = {
    0xd76aa478, 0xe8c7b756, 0x242070db, 0xc1bdceee, 0xf57c0faf, 0x4787c62a, 0xa8304613, 0xfd469501,
    0x698098d8, 0x8b44f7af, 0xffff5bb1, 0x895cd7be, 0x6b901122, 0xfd987193, 0xa679438e, 0x49b40821,
    0xf61e2562, 0xc040b340, 0x265e5a51, 0xe9b6c7aa, 0xd62f105d, 0x02441453, 0xd8a1e681, 0xe7d3fbc8,
    0x21e1cde6, 0xc33707d6, 0xf4d50d87, 0x455a14ed, 0xa9e3e905, 0xfcefa3f8, 0x676f02d9, 0x8d2a4c8a,
    0xfffa3942, 0x8771f681, 0x6d9d6122, 0xfde5380c, 0xa4beea44, 0x4bdecfa9, 0xf6bb4b60, 0xbebfbc70,
    0x289b7ec6, 0xeaa127fa, 0xd4ef3085, 0x04881d05, 0xd9d4d039, 0xe6db99e5, 0x1fa27cf8, 0xc4ac5665,
    0xf4292244, 0x432aff97, 0xab9423a7, 0xfc93a039, 0x655b59c3, 0x8f0ccc92, 0xffeff47d, 0x85845dd1,
    0x6fa87e4f, 0xfe2ce6e0, 0xa3014314, 0x4e0811a1, 0xf7537e82, 0xbd3af235, 0x2ad7d2bb, 0xeb86d391,
};
/* By round: the rotations, and the word of step i, which is (FIRST + i * STRIDE) % 16. */
static const int TURNS[4][4] = {{7, 12, 17, 22}, {5, 9, 14, 20}, {4, 11, 16, 23}, {6, 10, 15, 21}};
static const int FIRST[4] = {0, 1, 5, 0}, STRIDE[4] = {1, 5, 3, 7};

/*
 * One block, for words and for vectors of them. Only b is new in each step, so all that does not
 * need it is summed up first; KEEP stops the compiler from ordering the sum otherwise. BESIDE
 * is other work for step i.
 */
#define COMPRESS(type, state, words, KEEP, BESIDE)                                                 \
    do {                                                                                           \
        type a = state[0], b = state[1], c = state[2], d = state[3];                               \
        _Pragma("GCC unroll 64") for (int i = 0; i < 64; i++) {                                    \
            int round = i / 16, turn = TURNS[round][i % 4];                                        \
            type sum = a + SINES[i] + words[(FIRST[round] + i * STRIDE[round]) % BLOCK_WORDS];     \
            type old = round == 3 ? ~d : round == 1 ? d : c ^ d;                                   \
            if (round == 1)                                                                        \
                sum += c & ~d;                                                                     \
            KEEP(sum);                                                                             \
            KEEP(old);                                                                             \
            sum += round == 0   ? (b & old) ^ d                                                    \
                   : round == 1 ? b & old                                                          \
                   : round == 2 ? b ^ old                                                          \
                                : (b | old) ^ c;                                                   \
            BESIDE;                                                                                \
            a = d, d = c, c = b;                                                                   \
            b += sum << turn | sum >> (32 - turn);                                                 \
        }                                                                                          \
        state[0] += a, state[1] += b, state[2] += c, state[3] += d;                                \
    } while (0)

#define KEEP_WORD(value) __asm__("" : "+r"(value))
#define KEEP_VECTOR(value) __asm__("" : "+x"(value))

static void md5_one(uint32_t *kept, const uint8_t *data, size_t blocks)
{
    uint32_t state[4] = {kept[0], kept[1], kept[2], kept[3]}, words[BLOCK_WORDS];
    for (; blocks; blocks--, data += BLOCK_BYTES) {
        memcpy(words, data, BLOCK_BYTES);
        for (int word = 0; word < BLOCK_WORDS; word++)
            words[word] = le32toh(words[word]);
        COMPRESS(uint32_t, state, words, KEEP_WORD, (void)0);
    }
    for (int word = 0; word < 4; word++)
        kept[word] = state[word];
}

#if defined(__x86_64__)

#include "kernels/sha256.h"

AVX2_INLINE void md5_lanes(size_t count, struct hash_state *const *states,
                           const uint8_t *const *data, size_t blocks)
{
    const uint8_t *streams[LANES];
    lanes state[4], words[BLOCK_WORDS];
    for (size_t lane = 0; lane < LANES; lane++) { /* spare lanes repeat others */
        streams[lane] = data[lane % count];
        for (int word = 0; word < 4; word++)
            state[word][lane] = states[lane % count]->md5[word];
    }
    for (size_t block = 0; block < blocks; block++) {
        for (int word = 0; word < BLOCK_WORDS; word += 4)
            load_across(words + word, streams, block * BLOCK_BYTES + 4 * word);
        COMPRESS(lanes, state, words, KEEP_VECTOR, (void)0);
    }
    for (size_t lane = 0; lane < count; lane++)
        for (int word = 0; word < 4; word++)
            states[lane]->md5[word] = state[word][lane];
}

AVX2 static void md5_avx2(size_t count, struct hash_state *const *states,
                          const uint8_t *const *data, size_t blocks)
{
    md5_lanes(count, states, data, blocks);
}

AVX512VL static void md5_avx512vl(size_t count, struct hash_state *const *states,
                                  const uint8_t *const *data, size_t blocks)
{
    md5_lanes(count, states, data, blocks);
}

SHA static void md5_with_sha256(struct hash_state *kept, const uint8_t *data, size_t blocks)
{
    uint32_t state[4] = {kept->md5[0], kept->md5[1], kept->md5[2], kept->md5[3]};
    struct sha256 hash = sha256_load(kept->sha256);
    for (; blocks; blocks--, data += BLOCK_BYTES) {
        uint32_t words[BLOCK_WORDS];
        memcpy(words, data, BLOCK_BYTES);
        COMPRESS(uint32_t, state, words, KEEP_WORD, {
            if (i % 4 == 0) {
                sha256_step(&hash, data, i / 4);
                /* or the compiler would put one hash behind the other */
                __asm__("" : "+r"(sum), "+x"(hash.abef));
            }
        });
    }
    for (int word = 0; word < 4; word++)
        kept->md5[word] = state[word];
    sha256_store(&hash, kept->sha256);
}

/* Two streams, which may be the same: each uses the time in which the other waits for a result. */
SHA static void sha256_pair(uint32_t *first, const uint8_t *first_data, uint32_t *second,
                            const uint8_t *second_data, size_t blocks)
{
    struct sha256 one = sha256_load(first), other = sha256_load(second);
    for (size_t at = 0; at < blocks * BLOCK_BYTES; at += BLOCK_BYTES) {
#pragma GCC unroll 16
        for (int step = 0; step < 16; step++) {
            sha256_step(&one, first_data + at, step);
            sha256_step(&other, second_data + at, step);
        }
    }
    sha256_store(&one, first);
    sha256_store(&other, second);
}

static void sha256_in_pairs(size_t count, struct hash_state *const *states,
                            const uint8_t *const *data, size_t blocks)
{
    size_t wanted[LANES], found = 0;
    for (size_t lane = 0; lane < count; lane++)
        if (states[lane]->has_sha256)
            wanted[found++] = lane;
    for (size_t i = 0; i < found; i += 2) {
        size_t one = wanted[i], other = wanted[i + 1 < found ? i + 1 : i];
        sha256_pair(states[one]->sha256, data[one], states[other]->sha256, data[other], blocks);
    }
}

#endif

void md5_blocks(int level, size_t count, struct hash_state *const *states,
                const uint8_t *const *data, size_t blocks)
{
#if defined(__x86_64__)
    if (level >= LEVEL_AVX2 && count > 1) {
        (has_avx512vl() ? md5_avx512vl : md5_avx2)(count, states, data, blocks);
        sha256_in_pairs(count, states, data, blocks);
        return;
    }
#endif
    (void)level;
    for (size_t lane = 0; lane < count; lane++) {
#if defined(__x86_64__)
        if (states[lane]->has_sha256) {
            md5_with_sha256(states[lane], data[lane], blocks);
            continue;
        }
#endif
        md5_one(states[lane]->md5, data[lane], blocks);
    }
}
