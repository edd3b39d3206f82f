/*
 * CRC-32C with the CRC32 instruction of SSE4.2 and carry-less multiplication at once: they use
 * different units of the CPU. The instruction has a latency of three cycles, so it gets three lanes.
 * A chunk has the size of a volume's block: first the folded part, then the lanes.
 */
#if defined(__x86_64__)

#include <string.h>

#include "kernels/crc_fold.h"

#define SSE42 __attribute__((target("avx2,sse4.2,pclmul")))
#define SSE42_INLINE SSE42 __attribute__((always_inline)) static inline

enum {
    STEPS = 36,
    LANES = 3,
    LANE_BYTES = 16 * STEPS,
    FOLDED_BYTES = 64 * (STEPS + 1),
    CHUNK_BYTES = FOLDED_BYTES + LANES * LANE_BYTES
};

/* Factors that move a register past one, two and three lanes. */
static uint64_t past_lanes[LANES];

void crc32c_instruction_init(void)
{
    /*
     * The product comes out one power too high, and reducing its 64 bits with the instruction
     * multiplies by x^32: both are taken off in advance.
     */
    for (int i = 0; i < LANES; i++)
        past_lanes[i] = crc_power(&crc_models[CRC_32C], (i + 1) * LANE_BYTES * 8 - 33);
}

SSE42_INLINE uint64_t update_8(uint64_t state, const void *data)
{
    uint64_t word;
    memcpy(&word, data, sizeof word);
    return _mm_crc32_u64(state, word);
}

SSE42_INLINE uint64_t update_16(uint64_t state, const uint8_t *data)
{
    return update_8(update_8(state, data), data + 8);
}

SSE42_INLINE uint64_t product(uint64_t a, uint64_t b)
{
    return (uint64_t)_mm_cvtsi128_si64(_mm_clmulepi64_si128(
        _mm_cvtsi64_si128((long long)a), _mm_cvtsi64_si128((long long)b), 0x00));
}

SSE42_INLINE uint64_t update_chunk(const struct crc_model *model, uint64_t state, const uint8_t *data)
{
    __m128i by_64 = factors_128(model->fold_64), by_16 = factors_128(model->fold_16);
    __m128i sums[4] = {_mm_xor_si128(load_16(data), _mm_cvtsi64_si128((long long)state)),
                       load_16(data + 16), load_16(data + 32), load_16(data + 48)};
    uint64_t lanes[LANES] = {0};
    for (size_t step = 0; step < STEPS; step++) {
        /* The CPU does not predict such short streams. A prefetch past the data is harmless. */
        for (int i = 0; i < 2; i++)
            __builtin_prefetch((const void *)((uintptr_t)data + CHUNK_BYTES + 128 * step + 64 * i));
        for (int i = 0; i < 4; i++)
            sums[i] = fold_128(sums[i], by_64, load_16(data + 64 * (step + 1) + 16 * i));
        for (int i = 0; i < LANES; i++)
            lanes[i] = update_16(lanes[i], data + FOLDED_BYTES + i * LANE_BYTES + 16 * step);
    }
    for (int i = 1; i < 4; i++)
        sums[i] = fold_128(sums[i - 1], by_16, sums[i]);
    uint64_t moved = product(update_16(0, (const uint8_t *)&sums[3]), past_lanes[2]) ^
                     product(lanes[0], past_lanes[1]) ^ product(lanes[1], past_lanes[0]);
    return _mm_crc32_u64(0, moved) ^ lanes[2];
}

SSE42 uint64_t crc32c_instruction(const struct crc_model *model, uint64_t state,
                                  const uint8_t *data, size_t length)
{
    for (; length >= CHUNK_BYTES; data += CHUNK_BYTES, length -= CHUNK_BYTES)
        state = update_chunk(model, state, data);
    for (; length >= 8 && length < 128; data += 8, length -= 8) /* too short for folding to pay */
        state = update_8(state, data);
    return length ? crc_pclmul(model, state, data, length) : state;
}

#endif
