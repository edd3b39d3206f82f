/* See turn.h. */
#include <poll.h>

#include "system/clock.h"
#include "volume/turn.h"

enum { POLL_US = 25 };

static _Thread_local struct turn {
    const struct volume_front *front; /* NULL outside of a round */
    int interrupt;
    atomic_int *is_over;
    int was_checked;
    uint64_t start_bytes;
    int64_t polled_us;
} turn;

static uint64_t total_bytes(const struct volume_front *front)
{
    const struct volume_totals *totals = front->counters->totals;
    return totals[VOLUME_OP_READ].size_bytes + totals[VOLUME_OP_WRITE].size_bytes + front->sliced_bytes;
}

void volume_turn_begin(const struct volume_front *front, int interrupt, atomic_int *is_over)
{
    turn = (struct turn){front, interrupt, is_over, 0, total_bytes(front), now_us()};
}

uint64_t volume_turn_end(void)
{
    uint64_t served_bytes = total_bytes(turn.front) - turn.start_bytes;
    turn.front = NULL;
    return served_bytes;
}

int volume_has_time(int64_t stop_us)
{
    int64_t time_us = now_us();
    if (!turn.front)
        return time_us < stop_us;
    int is_unserved = !turn.was_checked && total_bytes(turn.front) == turn.start_bytes;
    turn.was_checked = 1;
    if (is_unserved)
        return 1;
    if (turn.interrupt >= 0 && time_us >= turn.polled_us + POLL_US) {
        turn.polled_us = time_us;
        if (poll(&(struct pollfd){turn.interrupt, POLLIN, 0}, 1, 0) > 0)
            *turn.is_over = 1;
    }
    return time_us < stop_us && !*turn.is_over;
}

int volume_interrupt(void)
{
    return turn.front ? turn.interrupt : -1;
}
