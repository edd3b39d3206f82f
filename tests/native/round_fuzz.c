/* Runs random rounds over a stand-in for volume_serve, which spins until its turn is over. */
#include <assert.h>
#include <stdlib.h>
#include <sys/eventfd.h>

#include "system/clock.h"
#include "volume/round.h"
#include "volume/turn.h"

enum { FRONTS = 9, FOR_EVER_US = 2000000000 };

int volume_serve(int level, struct volume_front *front, int budget_us)
{
    int64_t stop_us = now_us() + budget_us;
    assert(volume_has_time(stop_us));
    while (front->is_brisk && volume_has_time(stop_us))
        continue;
    front->counters->totals[VOLUME_OP_READ].size_bytes += front->size_bytes;
    return level + (int)++front->index;
}

int main(void)
{
    int readable = eventfd(1, 0);
    for (int run = 0; run < 3000; run++) {
        struct volume_front *fronts[FRONTS];
        uint64_t served[FRONTS];
        int count = rand() % FRONTS, is_interrupted = rand() % 2;
        for (int i = 0; i < count; i++) {
            fronts[i] = calloc(1, sizeof **fronts);
            fronts[i]->counters = calloc(1, sizeof(struct volume_counters));
            fronts[i]->size_bytes = (uint64_t)rand();
            fronts[i]->is_brisk = rand() % 2;
        }
        volume_round(run, fronts, served, count, rand() % 6, is_interrupted ? FOR_EVER_US : rand() % 50,
                     is_interrupted ? readable : -1);
        for (int i = 0; i < count; i++) {
            assert(fronts[i]->outcome == run + 1 && served[i] == fronts[i]->size_bytes);
            free(fronts[i]->counters);
            free(fronts[i]);
        }
    }
}
