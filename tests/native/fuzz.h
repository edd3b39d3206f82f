/* What all fuzzers share: seeded random numbers, and failing with the seed. */
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

static uint64_t seed, run_number, checked;

static uint64_t draw(uint64_t below)
{
    uint64_t z = seed += 0x9e3779b97f4a7c15u;
    z = (z ^ z >> 30) * 0xbf58476d1ce4e5b9u;
    z = (z ^ z >> 27) * 0x94d049bb133111ebu;
    z ^= z >> 31;
    return below ? z % below : z;
}

static void need(int condition, const char *what)
{
    if (condition)
        return;
    fprintf(stderr, "seed %llu: %s\n", (unsigned long long)run_number, what);
    exit(1);
}
